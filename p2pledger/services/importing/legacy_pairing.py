"""Pairing for networks under rules before version 9, whose ledger finds a venue's trade by its reference alone.

The importer therefore compares the terms itself, and gives a row the reference of an equal trade.
"""

from __future__ import annotations

from p2pledger.primitives.responses.bookings import FirmTrade
from p2pledger.services.importing.booking import Trade
from p2pledger.services.importing.pairing import Pairing
from p2pledger.services.importing.sending import Sender


class LegacyPairing(Pairing):
    def _is_compared_here(self, line: FirmTrade) -> bool:
        return line.source == "venue" or super()._is_compared_here(line)

    def _may_repeat(self, trade: Trade, line: FirmTrade) -> bool:
        if line.source == "venue":
            return not (line.reference and trade.common_reference)
        return super()._may_repeat(trade, line)

    async def _ask_about_venue_trades(self, sender: Sender, retired_day: int) -> None:
        """Ask nothing: these trades are compared with the other firms' bookings."""

    async def _ask_about_pairs(self) -> None:
        """Ask nothing: a row counts as paired with the trade whose terms it has."""
