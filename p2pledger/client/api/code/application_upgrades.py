"""Waits for an upgrade of the network's application."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.changes import UpgradeApplication
from p2pledger.primitives.responses.applications import ApplicationStatus, UpgradePhase

_POLL_S: Final = 0.05


async def wait_for_migration(client: Queries) -> None:
    """Wait until the application takes calls and queries again."""
    await _poll_status(client, lambda status: status.phase not in (UpgradePhase.MIGRATING, UpgradePhase.UNDOING))


async def wait_for_upgrade(client: Queries, change: UpgradeApplication, decided_height: int) -> int:
    """Wait for the end of an upgrade whose proposal has been enacted, and return the version's first height.

    Raises P2PLedgerError ``upgrade_failed``.
    """
    status = await _poll_status(client, lambda status: not status.phase.is_running or status.digest != change.digest)
    for line in (await client.application()).statement.versions:
        if (line.name, line.digest) == (change.name, change.digest) and line.height > decided_height:
            return line.height
    raise P2PLedgerError(
        f"{change.name}.migrate has failed, so the old version stays",
        why=status.reason if status.digest == change.digest else "",
        hint="The nodes' logs have the traceback. 'p2pledger application install' repeats it",
        code="upgrade_failed",
    )


async def _poll_status(client: Queries, is_awaited: Callable[[ApplicationStatus], bool]) -> ApplicationStatus:
    while True:
        if is_awaited(status := (await client.application_status()).statement):
            return status
        await trio.sleep(_POLL_S)
