"""A payment is finished when it is settled, cancelled or returned."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.payments.rules import Payment, PaymentStatus
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.text.dates import DAY_MS


def _finished_ms(books: Books, key: bytes, row: Payment) -> int | None:
    return None if row.status is PaymentStatus.WAITING else row.end_ms


def _retire(books: Books, block: BlockContext, key: bytes, row: Payment) -> int:
    books.put(Payment, key, None)
    remember(books, block, key, row.expires_ms // DAY_MS)  # If it names that expiry, it is refused afterwards too.
    return 1


RETENTIONS: Final = (Retention(Payment, _finished_ms, _retire),)
