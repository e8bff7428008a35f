"""Collects obligations from the debtor's free units, oldest first."""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.custody import allocated
from p2pledger.ledger.market.conditions.omnibus import credit_customer
from p2pledger.ledger.market.features.obligations.rows import (
    Collection,
    Obligation,
    OwedBy,
    collect_at,
    obligation,
    reduce,
    wake,
)
from p2pledger.ledger.market.holdings.buckets import FREE_SPOT
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.move import move
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace

_BATCH: Final = 32
_RETRY_MS: Final = (60_000, 600_000, 3_600_000, 21_600_000)


def pay(books: Books, place: BlockContext, identifier: bytes, row: Obligation, amount: int, operation: int) -> None:
    """Pay at most the open amount from the debtor's free units. Raises the refusals of ``move``."""
    move(
        books,
        place,
        Movement(row.asset, row.debtor, FREE_SPOT, row.creditor, FREE_SPOT, amount, Cause.OWNER, operation),
    )
    if row.customer:
        credit_customer(books, row.creditor, row.asset, row.customer, amount)
    reduce(books, identifier, row, amount)
    if amount == row.amount:
        wake(books, place, row.creditor, row.asset)


def collect_debts(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: collects the next obligations of a queue. The cost is their number."""
    queue = books.row(Collection, Collection.key(reference))
    if queue is None:
        return 1
    debtor, asset = queue.debtor, queue.asset
    batch = list(islice(books.rows(OwedBy, OwedBy.prefix(debtor, asset), queue.after or None), _BATCH))
    after = batch[-1][0] if len(batch) == _BATCH else b""
    for _, entry in batch:
        row = obligation(books, entry.obligation)
        assert row is not None, "the state is broken: a queue lists no obligation"
        amount = min(row.amount, books.holding(asset, debtor).free - allocated(books, debtor, asset))
        if amount <= 0:
            after = b""
            break
        mark = books.mark()
        try:
            pay(books, place, entry.obligation, row, amount, 0)
        except Refused:
            books.back_to(mark)
    queue = books.row(Collection, Collection.key(reference))
    if queue is not None:
        interval_ms = _RETRY_MS[min(queue.rounds, len(_RETRY_MS) - 1)]
        again_ms = place.time_ms if after else (place.time_ms // interval_ms + 1) * interval_ms
        collect_at(books, reference, replace(queue, after=after, rounds=queue.rounds + (not after)), again_ms)
    return len(batch)
