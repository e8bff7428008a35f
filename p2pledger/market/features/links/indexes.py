"""The indexes of crossings by height, and of links by the asset that leaves through them."""

from __future__ import annotations

from typing import Final

from p2pledger.market.features.links.rules import Crossing, Link
from p2pledger.market.reading.asset_indexes import by_asset
from p2pledger.market.reading.indexes import Index, at_height

CROSSINGS: Final = Index(15, Crossing, lambda books, key, row: (at_height(row.height),))
"""The index of crossings by height. The core computes the same entries (``native/market/instruction_indexes.c``)."""
LINKS_BY_ASSET: Final = by_asset(55, Link, lambda books, key, row: (key[8:] + key[:4],), 20)
