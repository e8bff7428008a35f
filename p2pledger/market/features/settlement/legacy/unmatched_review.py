"""Gives a timeout to the unmatched instructions from before rules version 7, counted from the upgrade.

One pass over the distant part of the task queue finds them.
"""

from __future__ import annotations

from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, put_instruction
from p2pledger.market.holdings.due import Due, DueItem, DueKind, due_key, schedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.deferred import dataclass
lazy from p2pledger.market.features.settlement.lifecycle.expiry import timeout_ms, with_expiry

PAGE_TASKS: Final = 256


@dataclass(frozen=True, slots=True)
class UnmatchedReview(PartRow):
    """The progress of the pass over older instructions: the last key of DUE that it read, or b"" once it is over."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 176

    after: bytes


def schedule_review(books: Books, block: BlockContext) -> None:
    """Begin the pass over older instructions, unless it has begun or could find none."""
    if books.is_empty(Table.INSTRUCTIONS):
        return
    after = due_key(timeout_ms(block), DueKind.UNMATCHED_TIMEOUT, b"\xff" * 32)
    if books.scan_stored(Table.DUE, b"", after, 1) and books.row(UnmatchedReview, UnmatchedReview.key()) is None:
        books.put(UnmatchedReview, UnmatchedReview.key(), UnmatchedReview(after))
        schedule(books, block.time_ms, DueKind.REVIEW_UNMATCHED, bytes(32))


def review_unmatched(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: gives a timeout to the unmatched instructions in the next page of the task queue."""
    review = books.row(UnmatchedReview, UnmatchedReview.key())
    if review is None or not review.after:
        return 1
    keys, cost = [key for key, _ in islice(books.rows(Due, after=review.after), PAGE_TASKS)], 1
    for item in map(DueItem.of, keys):
        if item.kind is DueKind.INSTRUCTION_EXPIRY and (row := books.row(InstructionRow, item.reference)):
            put_instruction(books, item.reference, with_expiry(books, block, TradeId(item.reference), row))
            cost += 1
    has_more = len(keys) == PAGE_TASKS
    books.put(UnmatchedReview, UnmatchedReview.key(), UnmatchedReview(keys[-1] if has_more else b""))
    if has_more:
        schedule(books, block.time_ms + 1, DueKind.REVIEW_UNMATCHED, reference)
    return cost
