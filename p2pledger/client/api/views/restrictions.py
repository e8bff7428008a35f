"""The views of transfer restrictions and sales."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
lazy from p2pledger.primitives.responses.restrictions import Restrictions, SaleLine, Sales


class RestrictionViews(Views):
    @checks_arguments
    async def restrictions(self, asset: AssetName) -> Viewed[Restrictions]:
        """Return the transfer restrictions of a share."""
        return await self.view(Restrictions, "restrictions", asset)

    @checks_arguments
    async def sale(self, sale: Reference) -> Viewed[SaleLine]:
        """Return a sale of restricted shares, or a drag-along."""
        return await self.view(SaleLine, "sale", sale)

    @checks_arguments
    async def sales(self, party: Account, *, after: bytes = b"") -> Viewed[Sales]:
        """Return a page of up to 250 open sales in which a party is the seller or buyer, or may have a right."""
        return await self.view(Sales, "sales", party, after)
