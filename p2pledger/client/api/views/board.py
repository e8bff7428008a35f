"""The views of the over-the-counter board."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, AssetName
lazy from p2pledger.primitives.responses.board import Postings


class BoardViews(Views):
    @checks_arguments
    async def board(self, security: AssetName = b"", *, after: bytes = b"") -> Viewed[Postings]:
        """Return a page of up to 250 indications and requests open to everybody, optionally for one security."""
        return await self.view(Postings, "board", security, after)

    @checks_arguments
    async def negotiations(self, party: Account, *, after: bytes = b"") -> Viewed[Postings]:
        """Return the open indications, requests and quotes by a party or to it, in pages of up to 250."""
        return await self.view(Postings, "negotiations", party, after)
