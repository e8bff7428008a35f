"""The index of crossings, by height. The core computes the same entries (``native/market/instruction_indexes.c``)."""

from __future__ import annotations

from typing import Final

from p2pledger.market.features.links.rules import Crossing
from p2pledger.market.reading.indexes import Index, at_height

CROSSINGS: Final = Index(15, Crossing, lambda books, key, row: (at_height(row.height),))
