"""Gives rows their place of trade. Only a side can carry one (``api/preparing/places.py`` reads the texts).

A file states it in one of three ways:

    ``OPTION``        for all rows. It must name a place
    ``COLUMN``        in the column place_of_trade. A cell that names none gets a warning
    ``DESCRIPTION``   in a column such as Venue or MIC

A description may name an unknown place, and never turns a row of both sides into a side.

A new row that names a venue in any of these ways is refused if its payment may include charges. It would not equal
the venue's trade, so a side would wait for ever, and a row of both sides would settle beside that trade.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from p2pledger.client.api.preparing.places import StatedPlace, fetch_venues, read_place
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.matching import VenueName
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.services.importing.booking import DERIVED_REFERENCE, ImportedTrade
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.staging import BadCell
from p2pledger.services.importing.vocabulary import DESCRIPTION, OPTION, PLACE_OF_TRADE
from p2pledger.services.trade_amounts import CHARGES_AT_A_VENUE, STATE_CHARGES_HINT

_MAX_NAMED: Final = 10
_HAS_CHARGES: Final = (
    "charge",
    (
        f"the payment may include it, but {CHARGES_AT_A_VENUE}. "
        'In a mapping, set charges = "separate", and ignore an amount that includes them. If no other amount is left, '
        f"also set price_type. {STATE_CHARGES_HINT}"
    ),
)


class Places:
    """``codes`` is a mapping's table ``values.place_of_trade``."""

    def __init__(self, market: Market, codes: Mapping[str, str]) -> None:
        self._market, self._codes = market, codes
        self._venues: dict[bytes, Sequence[VenueName]] = {}
        self._unknown: dict[str, None] = {}

    async def apply(self, trade: ImportedTrade, texts: Sequence[str], source: str) -> ImportedTrade:
        """Return a row with the place that its texts name. Raises ``BadCell``."""
        if source == DESCRIPTION and not trade.own:
            return trade
        place = await self._read(trade.asset, texts)
        if not place.is_stated:
            if source == OPTION:
                known = ", ".join([*(each.name for each in self._venues.get(trade.asset, ())), "OTC"])
                what = f"{texts[0]!r} is no place of trade for {asset_text(trade.asset)}"
                raise BadCell(PLACE_OF_TRADE, what + f". Known: {known}" * self._is_security(trade.asset))
            if len(self._unknown) <= _MAX_NAMED:
                self._unknown[" / ".join(text[:35] for text in texts)] = None
            return trade
        if place.venue and source != DESCRIPTION and not self._can_be_side(trade):
            cause = "only one firm's side can name a venue. Give --own-side and --party, and each row a reference"
            raise BadCell(PLACE_OF_TRADE, cause)
        if place.venue and trade.has_charges:
            trade = trade._replace(doubt=trade.doubt or _HAS_CHARGES)
        return trade._replace(venue=place.venue, otc=place.otc, is_place_explicit=source != DESCRIPTION)

    def declare_separate(self, trade: ImportedTrade) -> ImportedTrade:
        """Return a row that ``--separate`` declares to be no venue's trade, unless it names its venue."""
        return trade._replace(otc=True) if self._is_security(trade.asset) and not trade.venue else trade

    def warnings(self) -> Iterator[str]:
        if unknown := list(self._unknown):
            shown = escape_invisible(", ".join(unknown[:_MAX_NAMED])) + " and more" * (len(unknown) > _MAX_NAMED)
            yield (
                f"the rows with {shown} have no place of trade, since that is no venue of their security on the "
                "ledger. A mapping translates codes under [values.place_of_trade]"
            )

    async def _read(self, asset: bytes, texts: Sequence[str]) -> StatedPlace:
        if not self._is_security(asset):
            return StatedPlace()
        if asset not in self._venues:
            self._venues[asset] = await fetch_venues(self._market.client, asset)
        return read_place(texts, self._venues[asset], self._codes)

    def _is_security(self, asset: bytes) -> bool:
        return self._market.assets[asset].kind == AssetKind.SECURITY

    def _can_be_side(self, trade: ImportedTrade) -> bool:
        if trade.by:
            return True
        is_between_firms = self._market.firm(trade.seller) != self._market.firm(trade.buyer)
        return bool(trade.own) and is_between_firms and not DERIVED_REFERENCE.fullmatch(trade.reference)
