"""The views of reorganisations."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, Reference
lazy from p2pledger.primitives.responses.reorganisations import Outturns, ReorganisationStatus


class ReorganisationViews(Views):
    @checks_arguments
    async def reorganisation(self, action: Reference) -> Viewed[ReorganisationStatus]:
        """Return a split, merger, tender or other reorganisation: its options, elections, funding and progress."""
        return await self.view(ReorganisationStatus, "reorganisation", action)

    @checks_arguments
    async def outturns(self, party: Account, *, after: bytes = b"") -> Viewed[Outturns]:
        """Return a party's elections and expected proceeds from announced reorganisations, in pages of up to 1,000."""
        return await self.view(Outturns, "outturns", party, after)
