"""Invariants of obligations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Account
from p2pledger.market.conditions.debts import Collection, Payable, collection_id
from p2pledger.market.features.obligations.rows import Claimable, DebtCause, Obligation, OwedBy, OwedTo, held_spot
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.holdings.flags import AccountFlag


def check_obligations(state: Readable) -> Iterator[str]:
    """Check that each obligation has an amount and two parties, and that the indexes and queues list exactly these."""
    books = Books(state)
    rows = {key[1:33]: row for key, row in books.rows(Obligation)}
    for identifier, row in rows.items():
        if not row.amount or row.debtor == row.creditor:
            yield f"obligation {identifier.hex()} is empty"
        if amount_in(books, row.asset, row.debtor, held_spot(identifier)) != row.amount * (row.cause is DebtCause.HELD):
            yield f"the money that is held for obligation {identifier.hex()} differs from it"
    if dict(books.rows(OwedBy)) != {row.queue_key: OwedBy(identifier) for identifier, row in rows.items()}:
        yield "the index of debtors differs from the obligations"
    if set(dict(books.rows(OwedTo))) != {OwedTo.key(row.creditor, row.asset, each) for each, row in rows.items()}:
        yield "the index of creditors differs from the obligations"
    counts = Counter((row.debtor, row.asset) for row in rows.values())
    held = Counter((row.debtor, row.asset) for row in rows.values() if row.cause is DebtCause.HELD)
    queues = {(queue.debtor, queue.asset): (queue.count, queue.held) for _, queue in books.rows(Collection)}
    if queues != {each: (count, held[each]) for each, count in counts.items()}:
        yield "the queues differ from the obligations"
    yield from _check_sums(books, rows.values())


def _check_sums(books: Books, rows: Iterable[Obligation]) -> Iterator[str]:
    sums, debtors = Counter[bytes](), set[bytes]()
    for row in rows:
        if row.cause is DebtCause.INCOME:
            sums[Collection.key(collection_id(row.debtor, row.asset))] += row.amount
        if row.is_summed:
            sums[Payable.key(row.debtor, row.asset)] += row.amount
            sums[Claimable.key(row.creditor, row.asset)] += row.amount
            debtors.add(row.debtor)
    stored = {key: queue.income for key, queue in books.rows(Collection) if queue.income}
    stored |= {key: debts.total for key, debts in books.rows(Payable)}
    stored |= {key: claims.total for key, claims in books.rows(Claimable)}
    if {key: int.from_bytes(total, "big") for key, total in stored.items()} != dict(sums):
        yield "the sums differ from the obligations"
    if {key for key, account in books.rows(Account) if account.flags & AccountFlag.INDEBTED} != debtors:
        yield "the flags of debtors differ from the obligations"
