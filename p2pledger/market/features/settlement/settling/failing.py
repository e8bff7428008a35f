"""Turns the refusal of an attempt into the trade's status, its obstacle, its place in the queue and its penalty.

the trade                                  becomes
is not locked                              failing; it is tried again when its obstacle goes
is not locked, and has expired             cancelled; it expires 20 business days after its settlement date
is locked, and held by an order            pending; it is tried again until it settles, as under a quarantine
is locked, and an order has seized units   cancelled; the other reserved units are returned
"""

from __future__ import annotations

from collections.abc import Callable

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.fails.barred_sides import barred_side
from p2pledger.market.features.settlement.fails.penalties import note_obstacle
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.queue.listing import enqueue_fail
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    Processing,
    Settlement,
    TradeId,
    legs_of,
    put_instruction,
    with_due,
)
from p2pledger.market.features.settlement.settling.movements import is_fully_reserved, return_reserved
from p2pledger.market.features.settlement.timing.closures import without_closed_days
from p2pledger.market.features.settlement.timing.outages import extended, start_watch
from p2pledger.market.features.settlement.timing.settings import open_day
from p2pledger.market.features.settlement.trade.obstacles import (
    CapRefused,
    CycleRefused,
    Obstacle,
    ObstacleKind,
    iso_reason_of,
    put_obstacle,
    short_leg_of,
    unfunded_leg_of,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason

type RecordFailure = Callable[[Books, BlockContext, TradeId, InstructionRow, Refused, Obstacle | None], InstructionRow]
"""``record_failure``, or its frozen predecessor."""


def mark_failing(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    refusal: Refused,
    record: RecordFailure,
    removal: Obstacle | None = None,
) -> None:
    """Record why a trade could not settle and schedule its retry, or cancel it. Write its row.

    Every failed automatic attempt ends here. It never refuses. ``record_failure`` explains ``removal``.
    """
    row, calendar = without_closed_days(books, block, extended(books, row)), require_calendar(books, row.calendar)
    if block.cut_off_ms:
        block = replace(block, time_ms=block.cut_off_ms)  # No units move from here on.
    if row.is_locked and not is_fully_reserved(books, identifier):
        return_reserved(books, block, identifier)
        _cancel(books, block, identifier, row, "an order took what was reserved")
        return
    if not row.is_locked and block.time_ms > row.expires_ms:
        _cancel(books, block, identifier, row, f"not settled in time: {row.reason}")
        return

    is_fail = not row.is_locked and refusal.reason is not Reason.TOO_EARLY
    if is_fail:
        row = replace(row, settlement=Settlement.FAILING)
    elif row.is_locked:
        row = replace(row, settlement=Settlement.PENDING)
    row = record(books, block, identifier, row, refusal, removal)
    if is_fail and block.has(Gate.NO_FAULT_NO_PENALTY):
        day = open_day(calendar, block.time_ms)
        if day is not None and row.expires_ms <= calendar.cut_off_ms(day):
            start_watch(books, block, calendar, day)  # It is the last day, so an outage before the cut-off must count.
    put_instruction(books, identifier, row)


def _cancel(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, why: str) -> None:
    terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, why)


def record_failure(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    refusal: Refused,
    removal: Obstacle | None,
) -> InstructionRow:
    """Record a failed attempt, and schedule the trade's review. Return its row, unwritten.

    ``removal`` is given for a gross retry of a trade that its last cycle has removed. The side that the cycle named
    then answers for any shortfall, since the other side had to fund only its net.
    """
    obstacle = _find_obstacle(books, block, identifier, row, refusal)
    if isinstance(refusal, CycleRefused):
        removal = obstacle
    elif removal is not None and removal.owner and obstacle.is_shortfall:
        obstacle = replace(removal, leg=obstacle.leg)
    review_ms = enqueue_fail(books, block, identifier, row, obstacle)
    if row.is_agreed:
        put_obstacle(books, identifier, obstacle, removal)
    if not row.is_locked and refusal.reason is not Reason.TOO_EARLY:
        note_obstacle(books, block, identifier, row, obstacle)
    row = with_due(books, identifier, row, DueKind.RECYCLE, review_ms)
    return replace(row, reason=obstacle.reason, rule=obstacle.rule)


def _find_obstacle(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, refusal: Refused
) -> Obstacle:
    reason = iso_reason_of(refusal, is_locked=row.is_locked)
    number = None if row.is_locked else unfunded_leg_of(refusal)
    if number is None and row.holds:
        return Obstacle(ObstacleKind.HOLD, reason, refusal.rule)
    if number is None:
        owner = b"" if row.is_locked else barred_side(books, block, row, legs_of(books, identifier), refusal)
        return Obstacle(ObstacleKind.RULE, reason, refusal.rule, owner=owner)
    if short_leg_of(refusal) is None:
        return Obstacle(ObstacleKind.FROZEN, reason, refusal.rule, number)
    cause = ObstacleKind.CAP if isinstance(refusal, CapRefused) else ObstacleKind.UNITS
    return Obstacle(cause, reason, refusal.rule, number, legs_of(books, identifier)[number].giver)
