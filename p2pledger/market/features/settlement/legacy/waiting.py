"""Failing instructions that wait for units until today's cut-off, in markets with real time or rules for fails.

This is the rule of versions 5 to 7, which ``queue/`` replaces. Its rows and tasks run out after an upgrade.

A failed attempt lists the instruction under the holding that was short. The task ``RETRY_FUNDED`` (``retries.py``)
checks one holding. It is scheduled

* after the failed attempt, so that it runs when the instructions due at the same time have settled;
* by a retry, for the holdings that the retry may credit, so that a chain settles link by link;
* at the end of a block, for the funded ones among a bounded sample of the listed holdings;
* by a pass over all of them, if there are more (``reviews.py``);
* a minute before the cut-off, for holdings that the samples missed;
* at the cut-off, for receipts that waited in a backlog, and after it, to delete the rows or follow a later cut-off.

No movement of units reads these rows, so the bulk path is unaffected.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice, takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.debts import unreserved
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, legs_of
from p2pledger.market.features.settlement.timing.settings import next_attempt_ms, open_day
from p2pledger.market.features.settlement.trade.parts import require_consent, trade_of
from p2pledger.market.features.settlement.upgrades.retry_lists import (
    Blocked,
    Waiting,
    add_waiting,
    has_parts_left,
    waits_until_ms,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.names import object_id

MAX_SAMPLED: Final = 16


def queue_heads(books: Books, holding: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, Waiting]]:
    """Yield the waiting instruction that needs the fewest units, for each holding and cut-off, the earliest cut-off
    first.
    """
    while (head := next(books.rows(Waiting, Waiting.prefix(holding), after), None)) is not None:
        yield head
        after = head[0][:41] + b"\xff" * 40


def list_for_retry(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, short_leg: int | None
) -> int:
    """List an instruction after a failed attempt, and return the time of its next one."""
    calendar = require_calendar(books, row.calendar)
    if short_leg is not None and not row.is_locked:
        wait_for_units(books, block, identifier, row, short_leg)
    if calendar.real_time and open_day(calendar, block.time_ms) is not None:
        note_blocked(books, identifier, row, short_leg)
    return next_attempt_ms(books, calendar, row.effective_day, block.time_ms)


def wait_for_units(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, short_leg: int) -> None:
    """List an instruction under the holding that was short."""
    if (until_ms := waits_until_ms(books, block, row)) is None:
        return
    legs = legs_of(books, identifier)
    deliverer, asset = legs[short_leg].giver, legs[short_leg].asset
    needed = sum(leg.amount for leg in legs if (leg.giver, leg.asset) == (deliverer, asset))
    needed += allocated(books, deliverer, asset) - committed_to(books, identifier, row).get((deliverer, asset), 0)
    free = unreserved(books, block, deliverer, asset)
    if _allows_parts(books, identifier, row):
        needed = min(needed, 2 * free + 1)  # Doubling bounds the retries that end below a minimum quantity.
    # A retry needs new units, so retries cannot loop.
    if (needed := max(needed, free + 1)) <= U64_MAX:
        add_waiting(books, block, Waiting(identifier, asset, deliverer, needed, until_ms))


def note_blocked(books: Books, identifier: TradeId, row: InstructionRow, short_leg: int | None) -> None:
    """List a failed instruction for review, unless only units, a release or an affirmation can cure it."""
    if row.holds or not row.is_agreed:
        return
    if short_leg is not None:  # An omnibus account can also cure a shortfall by changing its customers' shares.
        leg = legs_of(books, identifier)[short_leg]
        if not allocated(books, leg.giver, leg.asset) or not has_parts_left(books, identifier):
            return
    books.put(Blocked, Blocked.key(identifier), Blocked())


def keep_waiting(books: Books, block: BlockContext, waiting: Waiting) -> None:
    """Put an instruction back on its waiting list if a calendar change has moved that day's cut-off to a later time."""
    row = books.row(InstructionRow, waiting.instruction)
    until_ms = waits_until_ms(books, block, row) if row is not None and row.is_open else None
    if row is not None and until_ms is not None and until_ms > waiting.until_ms:
        calendar = require_calendar(books, row.calendar)
        if calendar.day_of(until_ms) == calendar.day_of(waiting.until_ms):
            add_waiting(books, block, replace(waiting, until_ms=until_ms))


def _allows_parts(books: Books, identifier: TradeId, row: InstructionRow) -> bool:
    try:
        trade = trade_of(books, identifier, row)
        require_consent(books, identifier, row, trade.sides, trade.delivery.asset, trade.delivery.amount - 1)
    except Refused:
        return False
    return has_parts_left(books, identifier)


def schedule_funded(books: Books, block: BlockContext) -> bool:
    """At the end of a block, schedule retries for the holdings that now have the units which an instruction waits for.

    Only a bounded sample of the holdings is examined. The block's height determines where the sample starts.
    Return whether the sample has certainly covered them all.
    """
    if not block.has(Gate.RETRY_WHEN_FUNDED) or next(queue_heads(books), None) is None:
        return True
    start = Waiting.key(object_id(Settle.code, bytes(32), block.height.to_bytes(16, "big")))
    wrapped = takewhile(lambda head: head[0] <= start, queue_heads(books))
    heads = list(islice(chain(queue_heads(books, after=start), wrapped), MAX_SAMPLED))
    check_heads(books, block, heads)
    return len(heads) < MAX_SAMPLED


def check_heads(books: Books, block: BlockContext, heads: Iterable[tuple[bytes, Waiting]]) -> None:
    """Schedule a retry for each funded one among these results of ``queue_heads``."""
    for key, waiting in heads:
        if block.time_ms <= waiting.until_ms and waiting.is_funded(books, block):
            schedule(books, block.time_ms, DueKind.RETRY_FUNDED, key[1:33])
