"""The views of offerings and campaigns."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
lazy from p2pledger.primitives.responses.offerings import Campaign, Draw, OfferingLine, Offerings, Subscriptions


class OfferingViews(Views):
    @checks_arguments
    async def offerings(self, security: AssetName = b"", *, after: bytes = b"") -> Viewed[Offerings]:
        """Return the offerings and campaigns, or those of one security, in pages of up to 250."""
        return await self.view(Offerings, "offerings", security, after)

    @checks_arguments
    async def offering(self, offering: Reference) -> Viewed[OfferingLine]:
        """Return the terms and results of an offering or a campaign."""
        return await self.view(OfferingLine, "offering", offering)

    @checks_arguments
    async def campaign(self, campaign: Reference) -> Viewed[Campaign]:
        """Return a campaign with its money, milestones and votes."""
        return await self.view(Campaign, "campaign", campaign)

    @checks_arguments
    async def subscriptions(
        self, offering: Reference = b"", party: Account = b"", *, after: bytes = b""
    ) -> Viewed[Subscriptions]:
        """Return a page of up to 250 subscriptions.

        They are an offering's, or a party's to that offering or to all running offerings.
        """
        return await self.view(Subscriptions, "subscriptions", offering, party, after)

    @checks_arguments
    async def lottery(self, offering: Reference, *, after: bytes = b"") -> Viewed[Draw]:
        """Return the secrets of a finished lottery, and its entries and winners in pages of up to 5,000."""
        return await self.view(Draw, "draw", offering, after)
