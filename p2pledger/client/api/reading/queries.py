"""A client's queries about the final state (docs/reference/protocol/queries.md)."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.generated.views import FeatureViews
from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.responses.directory import Directory, Readers, Signers
from p2pledger.primitives.responses.identifiers import Identifiers


class Queries(FeatureViews, Views):
    """The queries of a client: those of any node, and the views of the market.

    The views that every client needs are here. The others are in ``views/``.
    """

    @checks_arguments
    async def identifiers(self, kind: str, digits: str) -> Viewed[Identifiers]:
        """Return up to 10 records of a kind, such as ``repo``, whose identifiers begin with ``digits`` (at least 4)."""
        return await self.view(Identifiers, "identifiers", kind, digits)

    @checks_arguments
    async def directory(self, *, after: bytes = b"") -> Viewed[Directory]:
        """Return a page of parties with their accounts."""
        return await self.view(Directory, "directory", after)

    async def readers(self) -> Viewed[Readers]:
        """Return whether the network is open or closed to readers, and each register keeper's decision on that."""
        return await self.view(Readers, "readers")

    @checks_arguments
    async def signers(self, operations: Sequence[bytes]) -> Viewed[Signers]:
        """Return the accounts that must sign these operations (canonical arrays) in the current state."""
        return await self.view(Signers, "signers", tuple(operations))
