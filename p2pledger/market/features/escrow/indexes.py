"""The indexes of escrows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.reading.asset_indexes import by_asset, without_money
from p2pledger.market.reading.indexes import Index, at_height


def _fulfillers_if_open(books: Books, key: bytes, row: EscrowRow) -> Iterator[bytes]:
    if row.status is EscrowStatus.OPEN:
        yield from (row.beneficiary, *row.signers)


def _height_if_fulfilled(books: Books, key: bytes, row: EscrowRow) -> Iterator[bytes]:
    if row.status is EscrowStatus.FULFILLED:
        yield at_height(row.ended_height)


def _securities_held(books: Books, key: bytes, row: EscrowRow) -> Iterator[bytes]:
    return without_money(books, *(asset for asset, _ in row.contents))


OPEN_ESCROWS: Final = Index(11, EscrowRow, _fulfillers_if_open)
FULFILLED_ESCROWS: Final = Index(12, EscrowRow, _height_if_fulfilled)
ESCROWS_BY_ASSET: Final = by_asset(41, EscrowRow, _securities_held)
