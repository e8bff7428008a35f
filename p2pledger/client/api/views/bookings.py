"""The views with which a firm compares its books with the ledger."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, Day
lazy from p2pledger.primitives.responses.bookings import BookedTradeLists, BookingWarnings, FirmTrades, UnpairedBookings


class BookingViews(Views):
    @checks_arguments
    async def unpaired_bookings(self, party: Account, *, after: bytes = b"") -> Viewed[UnpairedBookings]:
        """Return a page of the deals that only a firm's counterparties have booked by posted drafts."""
        return await self.view(UnpairedBookings, "unpaired_bookings", party, after)

    @checks_arguments
    async def booked_trade_lists(
        self, party: Account, first_day: Day, last_day: Day, *, after: bytes = b""
    ) -> Viewed[BookedTradeLists]:
        """Return a page of the lists of trades that a firm and its counterparties have booked without drafts."""
        return await self.view(BookedTradeLists, "booked_trade_lists", party, first_day, last_day, after)

    @checks_arguments
    async def firm_trades(
        self, party: Account, first_day: Day, last_day: Day, *, after: bytes = b"", all: bool = True
    ) -> Viewed[FirmTrades]:
        """Return a page of a firm's trades and unmatched instructions within a range of trade dates.

        Without ``all``, trades of both sides and the ordinary sides of its main account are omitted.
        """
        return await self.view(FirmTrades, "firm_trades", party, first_day, last_day, after, all)

    @checks_arguments
    async def booking_warnings(self, party: Account, operations: Sequence[bytes]) -> Viewed[BookingWarnings]:
        """Return the deals among these operations (canonical arrays) that a firm may have booked already."""
        return await self.view(BookingWarnings, "booking_warnings", party, tuple(operations))
