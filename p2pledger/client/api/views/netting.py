"""The views of netting cycles."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checked
from p2pledger.primitives.responses.netting import CycleLegs, CycleNets, NettingMarket


class NettingViews(Views):
    @checked
    async def netting(self, market: str) -> Viewed[NettingMarket]:
        """The netting terms of a market, its newest 200 cycles, and its members with their caps and cover."""
        return await self.view(NettingMarket, "netting", market)

    @checked
    async def cycle_nets(
        self, market: str, cycle: int = 0, *, party: bytes = b"", after: bytes = b""
    ) -> Viewed[CycleNets]:
        """Gross and net of a cycle by asset and account, a page of up to 5,000. Cycle 0 is the newest."""
        return await self.view(CycleNets, "cycle_nets", market, cycle, party, after)

    @checked
    async def cycle_legs(
        self, market: str, cycle: int = 0, *, removed: bool = False, after: bytes = b"", party: bytes = b""
    ) -> Viewed[CycleLegs]:
        """The legs of a cycle, or only those that it removed, of all or of one party: a page of about 1,000."""
        if party:
            return await self.view(CycleLegs, "party_legs", party, market, cycle, int(removed), after)
        return await self.view(CycleLegs, "cycle_legs", market, cycle, int(removed), after)
