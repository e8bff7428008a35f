"""Settles failing trades of real-time markets that are covered together, such as a purchase and its onward sale.

The group is found as for contracts (``conditions/gridlock.py``). Each leg then moves in full, after the legs that fund
it, so guards and statements see ordinary deliveries. Nothing is set off: somebody must have each asset.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.gridlock import Candidates, DueStep, covered_steps, gather_steps, usable_units
from p2pledger.market.conditions.money import require_not_held
from p2pledger.market.conditions.reorganisations import closed_before
from p2pledger.market.features.settlement.credit.usage import committed_to, draw_commitments
from p2pledger.market.features.settlement.legs.charges import in_settlement_order, principal_legs
from p2pledger.market.features.settlement.legs.former_legs import outturn_assets
from p2pledger.market.features.settlement.queue.listing import MAX_HOLDINGS, deliveries_of, wait_for_rule, wait_on
from p2pledger.market.features.settlement.queue.rows import (
    DeferredAttempt,
    ExpectedReceipt,
    QueuedTrade,
    WaitByRank,
    free_units,
    is_paused,
    queued_trade,
)
from p2pledger.market.features.settlement.queue.serving import gives_way
from p2pledger.market.features.settlement.rows import Moment, TradeId, legs_of, require_instruction, with_due
from p2pledger.market.features.settlement.settling.finality import mark_settled
from p2pledger.market.features.settlement.settling.locking import as_locked
from p2pledger.market.features.settlement.settling.validation import validate_instruction
from p2pledger.market.features.settlement.timing.outages import as_of_cut_off
from p2pledger.market.features.settlement.upgrades.retry_lists import has_parts_left
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket

_Shortfalls = dict[tuple[bytes, bytes], int]
"""Missing units, by account and asset."""
_MAX_GROUPS: Final = 3
"""The most groups that one search tries. Each leaves out the trade that stopped the one before."""


def resolve_gridlock(books: Books, block: BlockContext, identifier: TradeId, due_ms: int) -> int:
    """Settle a trade that has just failed together with those that fund it, if possible. Return the cost."""
    queued = queued_trade(books, identifier) or QueuedTrade()
    lacking = [key[1:49] for key in queued.entries if key[0] == WaitByRank.kind]
    if not any(any(books.rows(ExpectedReceipt, ExpectedReceipt.prefix(each))) for each in lacking):
        return 0
    if any(key[0] == DeferredAttempt.kind for key in queued.entries):
        return 0  # It has given way in a flood.
    if is_paused(queued, block.time_ms):
        return 0  # The attempt after its pause searches.
    if not block.has(Gate.RECORDED_OBSTACLES) and not has_parts_left(books, identifier):
        return 0  # Further wake-ups would settle further parts.
    row = require_instruction(books, identifier)
    block = as_of_cut_off(books, block, row.calendar, due_ms)
    if (first := _step_of(books, block, identifier)) is None:
        return 0
    steps, cost = gather_steps(first, partial(_expected_trades, books, block), partial(_short_debits, books, block))
    for _ in range(_MAX_GROUPS):
        group, shortfalls = _find_group(books, block, steps)
        if not group:
            _wait_for_shortfalls(books, block, identifier, shortfalls)
            break
        debits = sum((deliveries_of(legs_of(books, step.id)) for step in group), Counter[bytes]())
        if gives_way(books, block, identifier, row, debits):
            break
        cost += sum(len(step.movements) for step in group)
        mark = books.savepoint()
        stopped, shortfalls = _settle_group(books, block, group)
        if stopped is None:
            break
        books.roll_back_to(mark)
        if shortfalls:
            _wait_for_shortfalls(books, block, identifier, shortfalls)
        else:
            wait_for_rule(books, block, identifier, row)
        if stopped is first:
            break
        steps.remove(stopped)
    return cost


def _wait_for_shortfalls(books: Books, block: BlockContext, identifier: TradeId, shortfalls: _Shortfalls) -> None:
    row = require_instruction(books, identifier)
    balances = {asset + who: free_units(books, asset + who) + units for (who, asset), units in shortfalls.items()}
    wait_on(books, block, identifier, row, balances)
    if any(usable_units(books, block, who, asset) < free_units(books, asset + who) for who, asset in shortfalls):
        wait_for_rule(books, block, identifier, row)


def _find_group(books: Books, block: BlockContext, steps: Sequence[DueStep]) -> tuple[list[DueStep], _Shortfalls]:
    """Return a covered group with the first step, or else the smallest shortfalls that prevented one.

    Pairs are tried too, because a trade that cannot settle may crowd a covered one out of the whole group.
    """
    first, smallest = steps[0], _Shortfalls()
    for candidates in (steps, *([first, other] for other in steps[1:])):
        group, shortfalls = covered_steps(books, block, candidates)
        if group and group[0] is first:
            return group, {}
        for debit, units in shortfalls.items():
            smallest[debit] = min(units, smallest.get(debit, units))
    return [], smallest


def _expected_trades(books: Books, block: BlockContext, account: bytes, asset: bytes) -> Candidates:
    def read(identifier: bytes) -> DueStep | None:
        step = _step_of(books, block, identifier)
        # A trade that is covered alone settles in its own turn, and the queue decides who gets its units.
        return step if step and _short_debits(books, block, step) else None

    for _, entry in books.rows(ExpectedReceipt, ExpectedReceipt.prefix(asset, account)):
        yield entry.instruction, partial(read, entry.instruction)


def _short_debits(books: Books, block: BlockContext, step: DueStep) -> list[tuple[bytes, bytes]]:
    owed = deliveries_of(legs_of(books, step.id))
    return [(who, asset) for who, asset in step.debits() if usable_units(books, block, who, asset) < owed[asset + who]]


def _step_of(books: Books, block: BlockContext, identifier: bytes) -> DueStep | None:
    """Return a trade's legs, and the release of its committed units. Return None if it cannot join a group."""
    row = require_instruction(books, identifier)
    if row.is_locked or row.leg_count > MAX_HOLDINGS or not require_calendar(books, row.calendar).real_time:
        return None
    legs = legs_of(books, identifier)
    if closed_before(books, [leg.asset for leg in legs], U64_MAX):
        return None

    def record() -> None:
        unscheduled = with_due(books, identifier, row, None, 0)
        locked = as_locked(books, unscheduled, block.as_of_ms, Moment(block.height, block.time_ms))
        mark_settled(books, block, TradeId(identifier), locked, legs)

    outturns, movements = outturn_assets(books, identifier, row, legs), []
    for _, leg in in_settlement_order(legs):
        route = leg.giver, FREE_SPOT, leg.taker, FREE_SPOT
        movements.append(Movement(leg.asset, *route, leg.amount, Cause.OWNER, 0, is_outturn=leg.asset in outturns))
    for (deliverer, asset), units in committed_to(books, identifier, row).items():
        route = deliverer, Spot(Bucket.COMMITTED, identifier), deliverer, FREE_SPOT
        movements.append(Movement(asset, *route, units, Cause.RETURN, 0))
    return DueStep(identifier, movements, record)


def _settle_group(books: Books, block: BlockContext, group: Sequence[DueStep]) -> tuple[DueStep | None, _Shortfalls]:
    """Settle all trades, or return one that prevents it and any missing units. The caller must then roll back."""
    principal, charges = list[tuple[DueStep, Movement]](), list[tuple[DueStep, Movement]]()
    for step in group:
        moved = [(step, each) for each in step.movements if each.source_spot == FREE_SPOT]
        count = len(principal_legs(legs_of(books, step.id)))
        principal += moved[:count]
        charges += moved[count:]
    try:
        for step in group:
            row = require_instruction(books, step.id)
            validate_instruction(books, block, row, legs_of(books, step.id), TradeId(step.id))
            draw_commitments(books, block, step.id, row, 0)
        while unmoved := principal or charges:  # A rebate never funds a principal leg.
            if (at := _first_funded(books, block, unmoved)) is None:
                return unmoved[-1][0], _missing_units(books, block, [leg for _, leg in unmoved])
            step, movement = unmoved.pop(at)
            spot = Spot(Bucket.SETTLING, step.id)  # Statements name the instruction by it.
            require_not_held(books, movement.asset)
            move(books, block, replace(movement, target=movement.source, target_spot=spot, is_outturn=False))
            move(books, block, replace(movement, source_spot=spot))
    except Refused:
        return step, {}
    for step in group:
        step.record()
    return None, {}


def _missing_units(books: Books, block: BlockContext, legs: Sequence[Movement]) -> _Shortfalls:
    """Return the smallest credit to each holding that would let one of these legs move."""
    missing = _Shortfalls()
    for leg in legs:
        if leg.source and (units := leg.amount - usable_units(books, block, leg.source, leg.asset)) > 0:
            missing[leg.source, leg.asset] = min(units, missing.get((leg.source, leg.asset), units))
    return missing


def _first_funded(books: Books, block: BlockContext, unmoved: Sequence[tuple[DueStep, Movement]]) -> int | None:
    """Return the position of the first leg that can move. A trade's legs from one holding keep their order."""
    seen = set()
    for at, (step, leg) in enumerate(unmoved):
        if leg.source and (step.id, leg.source, leg.asset) not in seen:
            if usable_units(books, block, leg.source, leg.asset) >= leg.amount:
                return at
            seen.add((step.id, leg.source, leg.asset))
    return None
