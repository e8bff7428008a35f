"""The index of order books by security. Unlike ``BookOfSecurity``, it keeps a delisted book, which may have orders."""

from __future__ import annotations

from typing import Final

from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.reading.asset_indexes import by_asset

BOOKS_BY_ASSET: Final = by_asset(54, BookRow, lambda books, key, row: (row.security,))
