"""Invariants of interbank payments."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.payments.rules import Payment, PaymentStatus, Waiting, waiting_key
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.primitives.market.buckets import Bucket


def check_payments(state: Readable) -> Iterator[str]:
    """Check that exactly the waiting payments are queued, each with its money set aside."""
    books = Books(state)
    waiting = {key: row for key, row in books.rows(Payment) if row.status is PaymentStatus.WAITING}
    expected = {waiting_key(row.source_asset, row.position, key): Waiting(row.amount) for key, row in waiting.items()}
    if expected != dict(books.rows(Waiting)):
        yield "the payment queue does not list the waiting payments"
    for key, row in waiting.items():
        if amount_in(books, row.source_asset, row.payer, Spot(Bucket.PENDING, key)) != row.amount:
            yield f"the money set aside for payment {key.hex()} is not its amount"
