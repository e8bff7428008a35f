"""Invariants of obligations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.market.features.obligations.rows import Collection, Obligation, OwedBy, OwedTo


def check_obligations(state: Readable) -> Iterator[str]:
    """Check that each obligation has an amount and two parties, and that the indexes and queues list exactly these."""
    books = Books(state)
    rows = {key[1:33]: row for key, row in books.rows(Obligation)}
    for identifier, row in rows.items():
        if not row.amount or row.debtor == row.creditor:
            yield f"obligation {identifier.hex()} is empty"
    if dict(books.rows(OwedBy)) != {row.queue_key: OwedBy(identifier) for identifier, row in rows.items()}:
        yield "the index of debtors differs from the obligations"
    if set(dict(books.rows(OwedTo))) != {OwedTo.key(row.creditor, row.asset, each) for each, row in rows.items()}:
        yield "the index of creditors differs from the obligations"
    counts = Counter((row.debtor, row.asset) for row in rows.values())
    if {(queue.debtor, queue.asset): queue.count for _, queue in books.rows(Collection)} != dict(counts):
        yield "the queues differ from the obligations"
