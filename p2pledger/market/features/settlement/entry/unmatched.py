"""Limits how long an instruction stays unmatched, however distant its settlement date.

As in T2S, an unmatched instruction expires 20 business days after its settlement date. Its sender chooses that date,
so from rules version 7 on it also times out ``MAX_UNMATCHED_DAYS`` after it was sent. ``expires_ms`` does not change,
because it applies again once the instruction is matched. A venue's instruction is matched on entry, and has the same
time to collect its affirmations.

Older instructions get the same time from the upgrade on. One pass over the distant part of the task queue finds them.
"""

from __future__ import annotations

from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.agreement import close_unmatched, terminate
from p2pledger.market.features.settlement.rows import (
    MAX_UNMATCHED_DAYS,
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    put_instruction,
    with_due,
)
from p2pledger.market.holdings.due import Due, DueItem, DueKind, due_key, schedule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.text.dates import DAY_MS

PAGE_TASKS: Final = 256


@dataclass(frozen=True, slots=True)
class UnmatchedReview(PartRow):
    """The progress of the pass over older instructions: the last key of DUE that it read, or b"" once it is over."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 176

    after: bytes


def _timeout_ms(place: BlockContext) -> int:
    return place.time_ms + MAX_UNMATCHED_DAYS * DAY_MS


def with_expiry(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> InstructionRow:
    """Schedule an unmatched instruction's expiry or timeout, whichever is earlier. Return the row, unwritten."""
    if place.has(Gate.UNMATCHED_WAIT_IS_LIMITED) and _timeout_ms(place) <= row.expires_ms:
        return with_due(books, identifier, row, DueKind.UNMATCHED_TIMEOUT, _timeout_ms(place))
    return with_due(books, identifier, row, DueKind.INSTRUCTION_EXPIRY, row.expires_ms + 1)


def time_out_unaffirmed(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: cancels a venue's instruction that still lacks an affirmation. The cost is the number of legs."""
    row = books.row(InstructionRow, reference)
    if row is None or not row.is_open or row.affirmed == row.participants:
        return 1
    if not 0 < row.entry.time_ms <= place.time_ms - MAX_UNMATCHED_DAYS * DAY_MS:
        return 1  # It reuses the identifier of a retired instruction.
    terminate(books, place, reference, row, Processing.CANCELLED, IsoReason.CANS, "not affirmed in time")
    return row.leg_count


def time_out_unmatched(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends an instruction that has stayed unmatched for too long. The cost is the number of legs."""
    row = books.row(InstructionRow, reference)
    if row is None or not row.is_open or row.matched is Matched.MATCHED:
        return 1
    close_unmatched(books, place, reference, row)
    return max(1, row.legs_there)


def schedule_review(books: Books, place: BlockContext) -> None:
    """Begin the pass over older instructions, unless it has begun or could find none."""
    if not place.has(Gate.UNMATCHED_WAIT_IS_LIMITED) or books.is_empty(Table.INSTRUCTIONS):
        return
    after = due_key(_timeout_ms(place), DueKind.UNMATCHED_TIMEOUT, b"\xff" * 32)
    if books.scan_stored(Table.DUE, b"", after, 1) and books.row(UnmatchedReview, UnmatchedReview.key()) is None:
        books.put(UnmatchedReview, UnmatchedReview.key(), UnmatchedReview(after))
        schedule(books, place.time_ms, DueKind.REVIEW_UNMATCHED, bytes(32))


def review_unmatched(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: gives a timeout to the unmatched instructions in the next page of the task queue."""
    review = books.row(UnmatchedReview, UnmatchedReview.key())
    if review is None or not review.after:
        return 1
    keys, cost = [key for key, _ in islice(books.rows(Due, after=review.after), PAGE_TASKS)], 1
    for item in map(DueItem.of, keys):
        if item.kind is DueKind.INSTRUCTION_EXPIRY and (row := books.row(InstructionRow, item.reference)):
            put_instruction(books, item.reference, with_expiry(books, place, item.reference, row))
            cost += 1
    has_more = len(keys) == PAGE_TASKS
    books.put(UnmatchedReview, UnmatchedReview.key(), UnmatchedReview(keys[-1] if has_more else b""))
    if has_more:
        schedule(books, place.time_ms + 1, DueKind.REVIEW_UNMATCHED, reference)
    return cost
