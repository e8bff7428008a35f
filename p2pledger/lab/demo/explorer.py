"""The explorer of a demonstration."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from p2pledger.cluster.local import Cluster
from p2pledger.lab.demo.live import EXPLORER, View
from p2pledger.services.web.launcher import explorer_beside


@asynccontextmanager
async def explored(cluster: Cluster, view: View, *, is_wanted: bool) -> AsyncIterator[None]:
    """Serve the explorer during the ``with`` block, and show its address."""
    async with explorer_beside(cluster.directory, is_wanted=is_wanted) as address:
        if address:
            view.echo(f"{EXPLORER}{address}")
        yield
