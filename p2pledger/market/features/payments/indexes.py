"""The indexes of payments."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.payments.rules import Payment, PaymentStatus
from p2pledger.market.reading.indexes import Index, at_height


def _accounts_if_waiting(books: Books, key: bytes, row: Payment) -> Iterator[bytes]:
    if row.status is PaymentStatus.WAITING:
        yield from (row.payer, row.payee)
        if (money := books.asset(row.source_asset)) is not None:
            yield money.issuer


def _height_if_settled(books: Books, key: bytes, row: Payment) -> Iterator[bytes]:
    if row.status is PaymentStatus.SETTLED:
        yield at_height(row.end_height)


WAITING_PAYMENTS: Final = Index(13, Payment, _accounts_if_waiting)
SETTLED_PAYMENTS: Final = Index(14, Payment, _height_if_settled)
