"""The index of guaranteed sides by security."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.netting.guarantees import Guarantee
from p2pledger.market.reading.asset_indexes import ANY_ASSET, by_asset, without_money


def _securities(books: Books, key: bytes, row: Guarantee) -> Iterable[bytes]:
    return without_money(books, *row.assets) if row.assets else (ANY_ASSET,)


GUARANTEES_BY_ASSET: Final = by_asset(53, Guarantee, _securities, 54)
