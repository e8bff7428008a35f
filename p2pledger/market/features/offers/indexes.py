"""The index of offers by asset. The core computes the same entries (``native/market/instruction_indexes.c``)."""

from __future__ import annotations

from typing import Final

from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.reading.asset_indexes import by_asset, without_money

OFFERS_BY_ASSET: Final = by_asset(33, OfferRow, lambda books, key, row: without_money(books, row.gives, row.takes))
