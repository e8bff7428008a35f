"""The views of order books and trading orders."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
lazy from p2pledger.primitives.responses.trading import (
    BookDepth,
    BookList,
    Traders,
    TradingOrderLine,
    TradingOrders,
    VenueStanding,
)


class TradingViews(Views):
    @checks_arguments
    async def books(
        self, *, venue: Account = b"", security: AssetName = b"", symbol: str = "", after: bytes = b""
    ) -> Viewed[BookList]:
        """Return the order books with their terms and tickers, in pages of up to 250. The filters combine."""
        return await self.view(BookList, "books", venue, security, symbol, after)

    @checks_arguments
    async def book(self, book: Reference, *, levels: int = 10) -> Viewed[BookDepth]:
        """Return an order book with up to 1,000 levels of each side, and the indicative price of its next auction."""
        return await self.view(BookDepth, "book", book, levels)

    @checks_arguments
    async def trading_order(self, order: Reference) -> Viewed[TradingOrderLine]:
        """Return a trading order. An order that ended before yesterday (UTC) comes from an index."""
        return await self.view(TradingOrderLine, "trading_order", order)

    @checks_arguments
    async def trading_orders(
        self, party: Account, *, book: Reference = b"", after: bytes = b""
    ) -> Viewed[TradingOrders]:
        """Return the open trading orders of a party or an account, or those in one book, in pages of up to 1,000."""
        return await self.view(TradingOrders, "trading_orders", party, book, after)

    @checks_arguments
    async def book_orders(self, book: Reference, *, after: bytes = b"") -> Viewed[TradingOrders]:
        """Return the open trading orders in a venue's book, bids first and by priority, in pages of up to 1,000."""
        return await self.view(TradingOrders, "book_orders", book, after)

    @checks_arguments
    async def traders(self, venue: Account, *, after: bytes = b"") -> Viewed[Traders]:
        """Return the parties that a venue has admitted to its members-only books, in pages of up to 1,000."""
        return await self.view(Traders, "traders", venue, after)

    @checks_arguments
    async def venue_standing(self, venue: Account, accounts: Sequence[Account] = ()) -> Viewed[VenueStanding]:
        """Return whether a venue is expelled, and which of up to 256 accounts have authorised it."""
        return await self.view(VenueStanding, "venue_standing", venue, tuple(accounts))
