"""The views of netting cycles."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
lazy from p2pledger.primitives.responses.netting import CycleLegs, CycleNets, NettingMarket


class NettingViews(Views):
    @checks_arguments
    async def netting(self, market: str) -> Viewed[NettingMarket]:
        """Return the netting terms of a market, its newest 200 cycles, and its members with their caps and cover."""
        return await self.view(NettingMarket, "netting", market)

    @checks_arguments
    async def cycle_nets(
        self, market: str, cycle: int = 0, *, party: bytes = b"", after: bytes = b""
    ) -> Viewed[CycleNets]:
        """Return a cycle's gross and net amounts by asset and account, in pages of up to 5,000.

        Cycle 0 is the newest.
        """
        return await self.view(CycleNets, "cycle_nets", market, cycle, party, after)

    @checks_arguments
    async def cycle_legs(
        self, market: str, cycle: int = 0, *, removed: bool = False, after: bytes = b"", party: bytes = b""
    ) -> Viewed[CycleLegs]:
        """Return a page of about 1,000 legs of a netting cycle.

        Filters select the removed legs, or those of one party.
        """
        if party:
            return await self.view(CycleLegs, "party_legs", party, market, cycle, int(removed), after)
        return await self.view(CycleLegs, "cycle_legs", market, cycle, int(removed), after)
