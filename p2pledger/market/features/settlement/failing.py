"""Turns the refusal of an attempt into the trade's obstacle, its place in the queue and its pending penalty."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.barred_sides import barred_side
from p2pledger.market.features.settlement.fails.penalties import note_obstacle
from p2pledger.market.features.settlement.obstacles import (
    CapRefused,
    CycleRefused,
    Obstacle,
    ObstacleKind,
    iso_reason_of,
    put_obstacle,
    short_leg_of,
    unfunded_leg_of,
)
from p2pledger.market.features.settlement.queue.listing import enqueue_fail
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of, with_due
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason


def record_failure(
    books: Books,
    block: BlockContext,
    identifier: bytes,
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
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, refusal: Refused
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
