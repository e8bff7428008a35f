"""Invariants of the settlement queue. Above all, no wake-up is lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.settlement.queue.listing import deliveries_of
from p2pledger.market.features.settlement.queue.rows import (
    ENTRY_ROWS,
    HoldingQueue,
    QueuedTrade,
    QueueTurn,
    StoppedDelivery,
    StoppedTotal,
    WaitByRank,
    WaitBySize,
    WaitForRule,
    free_units,
    queued_trade,
)
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.features.settlement.trade.obstacles import Obstacle, obstacle_of
from p2pledger.market.features.settlement.upgrades.retry_lists import has_parts_left
from p2pledger.market.holdings.due import DueKind, is_scheduled


def check_queue(state: Readable) -> Iterator[str]:
    """Check that each funded trade in the queue will be tried, and that the lists agree with the trades."""
    books, owned = Books(state), set[bytes]()
    queues = {key[1:49]: row for key, row in books.rows(HoldingQueue)}
    waits = dict(books.rows(WaitByRank))
    covered = {key for key, entry in waits.items() if entry.needed <= free_units(books, key[1:49])}
    for key, queued in books.rows(QueuedTrade):
        owned.update(queued.entries)
        if problem := _problem_of(books, key[1:33], queued, covered):
            yield f"queued trade {key[1:33].hex()} {problem}"
    if not owned.issuperset(key for kind in ENTRY_ROWS for key, _ in books.rows(kind)):
        yield "an entry of the queue belongs to no trade"
    if any(queued_trade(books, key[1:33]) is None for key, _ in books.rows(Obstacle)):
        yield "an obstacle belongs to no queued trade"
    stopped = Counter[bytes]()
    for key, delivery in books.rows(StoppedDelivery):
        stopped[key[1:49]] += delivery.units
    if stopped != Counter({key[1:49]: int.from_bytes(total.units) for key, total in books.rows(StoppedTotal)}):
        yield "the totals of stopped trades are not their sums"
    by_size = sorted((key[1:49], row.rank, int.from_bytes(key[49:57])) for key, row in books.rows(WaitBySize))
    if by_size != [(key[1:49], row.rank, row.needed) for key, row in waits.items()]:
        yield "the queue's lists by size and by rank differ"
    if queues.keys() != {key[1:49] for key in waits}:
        yield "the holdings with a queue are not those with entries"
        return
    turns = {key[1:33]: row.holding for key, row in books.rows(QueueTurn)}
    if turns != {queue.task: holding for holding, queue in queues.items() if queue.task}:
        yield "the turns are not those of the queues"
    for key, entry in waits.items():
        queue = queues[key[1:49]]
        has_turn = queue.task and is_scheduled(books, queue.due_ms, DueKind.SERVE_QUEUE, queue.task)
        if not has_turn and (key in covered or entry.needed <= queue.threshold):
            yield f"no credit wakes queued trade {entry.instruction.hex()}"


def _problem_of(books: Books, identifier: bytes, queued: QueuedTrade, covered: set[bytes]) -> str:
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open:
        return "has ended"
    if queued.retry_ms:
        return "" if is_scheduled(books, queued.retry_ms, DueKind.RETRY_QUEUED, identifier) else "lacks its retry"
    if row.holds or market_of(books, row.calendar):
        return ""  # A release or a cycle tries it.
    if obstacle_of(books, identifier) is None and not has_parts_left(books, identifier):
        return ""  # It failed before rules version 9, and its review tries it.
    if any(key in covered or key[0] == WaitForRule.kind for key in queued.entries):
        return ""
    owed = deliveries_of(legs_of(books, identifier))
    is_funded = all(free_units(books, holding) >= amount for holding, amount in owed.items())
    return "is funded, but waits for nothing that will come" if is_funded else ""
