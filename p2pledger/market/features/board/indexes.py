"""The index of postings by security. A quote ends with its standing offer, so it is not listed."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.postings import PostingRow
from p2pledger.market.reading.asset_indexes import by_asset

POSTINGS_BY_ASSET: Final = by_asset(40, PostingRow, lambda books, key, row: () if row.is_firm else (row.security,))
