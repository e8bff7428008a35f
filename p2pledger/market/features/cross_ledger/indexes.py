"""The index of open trades with other ledgers, by the securities that this ledger has set aside."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.cross_ledger import CrossTradeRow
from p2pledger.market.reading.asset_indexes import by_asset, without_money


def _securities_if_open(books: Books, key: bytes, row: CrossTradeRow) -> Iterable[bytes]:
    return without_money(books, *(units.asset for units in row.units)) if row.is_open else ()


TRADES_BY_ASSET: Final = by_asset(51, CrossTradeRow, _securities_if_open)
