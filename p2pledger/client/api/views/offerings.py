"""The views of offerings and campaigns."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checked
from p2pledger.primitives.responses.offerings import Campaign, Draw, OfferingLine, Offerings, Subscriptions
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference


class OfferingViews(Views):
    @checked
    async def offerings(self, security: AssetName = b"", *, after: bytes = b"") -> Viewed[Offerings]:
        """The offerings and campaigns, or those of one security, in pages of up to 250."""
        return await self.view(Offerings, "offerings", security, after)

    @checked
    async def offering(self, offering: Reference) -> Viewed[OfferingLine]:
        """The terms and results of an offering or a campaign."""
        return await self.view(OfferingLine, "offering", offering)

    @checked
    async def campaign(self, campaign: Reference) -> Viewed[Campaign]:
        """A campaign with its money, milestones and votes."""
        return await self.view(Campaign, "campaign", campaign)

    @checked
    async def subscriptions(
        self, offering: Reference = b"", party: Account = b"", *, after: bytes = b""
    ) -> Viewed[Subscriptions]:
        """An offering's subscriptions; or a party's, to that offering or to all running ones. Pages have up to 250."""
        return await self.view(Subscriptions, "subscriptions", offering, party, after)

    @checked
    async def lottery(self, offering: Reference, *, after: bytes = b"") -> Viewed[Draw]:
        """The secrets of a finished lottery, and its entries and winners in pages of up to 5,000."""
        return await self.view(Draw, "draw", offering, after)
