"""Settlement: an instruction becomes irrevocable, then final.

**Lock** performs all validation: the instruction is matched, affirmed and not on hold; the calendar; the permissions of
its makers and deliverers; the venue; each asset's holder conditions. If all pass, every leg is reserved gross (delivery
versus payment, model 1): the units move from the deliverer's free units to the bucket SETTLING, under the instruction's
identifier, and count toward the receiver's holder limits from then on. The calendar's times and the rules version are
stored in the instruction. Of a charge, only the part that the payer's proceeds do not cover is reserved
(``charges.py``).

**Settle** moves only reserved units, all legs or none, subject only to regulatory orders. Anything that expires, is
disabled or changes between lock and settlement affects new instructions only. Hence *simulate equals execute*: an
unlocked instruction gets the receipt of the block in which it executes, and a locked one has only one possible receipt.

Settling an unlocked instruction does both in one step, and writes nothing if either fails.

**Settlement is automatic**: each matched instruction has a scheduled task (``holdings/due.py``) at the settlement time
of its settlement date. If it cannot settle, it is *failing*, with a reason. It is retried when its obstacle goes
(``obstacles.py``), and cancelled after 20 business days. A locked instruction that an order stops stays *pending* and
is retried every business day until it settles; if an order seized its reserved units, the rest is returned. A
quarantine may hold it likewise. If a side is short and all consent, the ledger settles the largest possible part. See
``fails/`` for parts, penalties and outages, ``queue/`` for retries, and ``conditions/markets.py`` for the first attempt
of a trade that matches late or in a real-time market.

The core settles unlocked instructions that pass validation, on the same rows (``native/market/settlement.c``): keep
both in sync.

The cut-off is enforced by block time: an automatic attempt after the day's cut-off is late like any other. From rules
version 5 on, in a market with rules for fails, an attempt that only waited in a backlog is evaluated as of that cut-off
(``BlockContext.as_of_ms``). From version 6 on, so is one that any delay would carry past a reorganisation, and from
version 8 on, one that the last block before the cut-off has scheduled. From version 9 on, the reorganisation may also
be that of rights on which the trade brings a market claim.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.markets import gross_attempt_ms, last_attempt_ms
from p2pledger.market.conditions.money import require_not_held
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.conditions.reorganisations import Closure, Involved
from p2pledger.market.conditions.trades import check_trade
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.settlement.added_charges import owe_charge, pay_or_owe_charges
from p2pledger.market.features.settlement.agreement import terminate
from p2pledger.market.features.settlement.charges import in_settlement_order, legs_to_fund, principal_legs
from p2pledger.market.features.settlement.closures import is_postponed, moved_on
from p2pledger.market.features.settlement.credit.usage import draw_commitments, free_credit
from p2pledger.market.features.settlement.description import describe_instruction
from p2pledger.market.features.settlement.early_locks import require_earlier_trades_covered
from p2pledger.market.features.settlement.failing import record_failure
from p2pledger.market.features.settlement.fails.outages import (
    as_of_cut_off,
    extended,
    note_delay,
    start_watch,
    with_another_day,
)
from p2pledger.market.features.settlement.fails.parts import (
    SplittableTrade,
    cut_off_part,
    greatest_part,
    may_allow_parts,
    trade_of,
)
from p2pledger.market.features.settlement.fails.penalties import note_part
from p2pledger.market.features.settlement.fails.settings import open_day
from p2pledger.market.features.settlement.former_legs import agreed_legs, outturn_assets
from p2pledger.market.features.settlement.legacy.queueing import list_failure
from p2pledger.market.features.settlement.market_claims import claimed_rights, note_claims
from p2pledger.market.features.settlement.obstacles import LegRefused, Obstacle, short_leg_of, unfunded_leg_of
from p2pledger.market.features.settlement.queue.floods import defer_refused
from p2pledger.market.features.settlement.queue.listing import free_units_needed, leave_queue
from p2pledger.market.features.settlement.queue.pauses import pause_after_part
from p2pledger.market.features.settlement.real_time import has_settled_early
from p2pledger.market.features.settlement.rows import (
    EXPIRY_BUSINESS_DAYS,
    RULES_VERSION,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Moment,
    Processing,
    Settlement,
    legs_of,
    principal_of,
    put_instruction,
    require_instruction,
    require_open,
    require_participant,
    settlement_day,
    waiting_reason,
    with_due,
)
from p2pledger.market.features.settlement.transformation import with_redemptions
from p2pledger.market.features.settlement.unusual import charge_legs, note_settlement
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Note
from p2pledger.market.move import force, move
from p2pledger.market.reading.causes import Original
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instructions import Affirm, Instruct, LockInstruction, Origin, Settle
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation

type Attempt = Callable[[Books, BlockContext, bytes, InstructionRow], Refused | None]
"""Tries to settle an instruction. On failure it writes nothing, and returns the refusal."""


# Lock -----------------------------------------------------------------------------------------------------------------


def _require_ready(block: BlockContext, row: InstructionRow) -> None:
    """Refuse unless the instruction is complete, matched, fully affirmed, not on hold and not expired."""
    require_open(row)
    if row.processing is not Processing.ACCEPTED:
        raise Refused(Reason.BAD_LEGS, f"{row.legs_there} of {row.leg_count} legs are there")
    if row.matched is not Matched.MATCHED or row.affirmed != row.participants:
        raise Refused(Reason.NOT_MATCHED, f"{row.affirmed} of {row.participants} have affirmed")
    if row.holds:
        raise Refused(Reason.ON_HOLD)
    if block.as_of_ms > row.expires_ms:
        raise Refused(Reason.LATE, f"{EXPIRY_BUSINESS_DAYS} business days after the settlement day")


def _locked_day(calendar: CalendarRow, row: InstructionRow, block: BlockContext) -> int:
    """Return the settlement date of an instruction locked now: its own, or a later one if that is past or a holiday."""
    day = max(row.effective_day, calendar.day_of(block.as_of_ms))
    return settlement_day(calendar, calendar.business_day_from(day), block.as_of_ms, block.rules_version)


def _validate_senders(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, legs: Sequence[LegRow]
) -> bool:
    """Check the venue and the permissions of senders and deliverers. Return whether any guard applies.

    Senders need permission to *instruct* the instruction's total of each asset, and deliverers to *affirm* their own
    part. A transformed trade is checked as it was agreed, because its sides have not chosen the outturns.
    """
    present = {leg.asset for leg in legs}
    agreed = (block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) and agreed_legs(books, identifier, row)) or legs
    given: dict[tuple[bytes, bytes], int] = {}
    totals: dict[bytes, int] = {}
    for leg in agreed:
        if leg.asset not in present:
            holders.require_entitled(books, block, leg.asset, leg.giver, leg.taker)
        given[leg.giver, leg.asset] = given.get((leg.giver, leg.asset), 0) + leg.amount
        totals[leg.asset] = totals.get(leg.asset, 0) + leg.amount
    makers = (row.by, require_instruction(books, row.pair).by) if row.pair else (row.by,)
    if row.origin is Origin.VENUE and not has_role(books, row.by, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "venues alone instruct as venues")
    flags = 0
    for account in dict.fromkeys(account for leg in legs for account in (leg.giver, leg.taker)):
        flags |= require_account(books, account).flags
    for asset in sorted(present - totals.keys()):
        flags |= require_asset(books, asset).flags
    for asset, amount in totals.items():
        entry = require_asset(books, asset)
        flags |= entry.flags
        if row.origin is Origin.VENUE and entry.kind is AssetKind.SECURITY and asset in present:
            require_on(books, asset, holder_of(books, row.by))
        for maker in makers:
            permissions.require(books, block, maker, Instruct.code, asset=asset, amount=amount)
    for (deliverer, asset), amount in given.items():
        if deliverer not in makers:
            permissions.require(books, block, deliverer, Affirm.code, asset=asset, amount=amount)
    check_trade(books, block, describe_instruction(row, agreed))
    if block.has(Gate.CLAIMS_NEVER_LAPSE):  # The flag may stay for good, and no guard has it.
        flags &= ~AssetFlag.CLAIMS.value
    return flags != 0


def _require_lockable(books: Books, block: BlockContext, row: InstructionRow) -> tuple[CalendarRow, int]:
    """Return the calendar and the settlement date for a lock made now, after all checks that need no legs."""
    _require_ready(block, row)
    calendar = require_calendar(books, row.calendar)
    return calendar, _locked_day(calendar, row, block)


def validate_instruction(
    books: Books, block: BlockContext, row: InstructionRow, legs: Sequence[LegRow], identifier: bytes = bytes(32)
) -> bool:
    """Raise Refused unless the instruction may settle now, ignoring holdings. Return whether any guard applies.

    Without its identifier, legs that a reorganisation has replaced are checked as if they had been agreed.
    """
    calendar, day = _require_lockable(books, block, row)
    _require_opened(block, row.calendar, calendar.opening_ms(day))
    return _validate_senders(books, block, identifier, row, legs)


def lock_instruction(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, operation: int
) -> tuple[InstructionRow, list[LegRow]]:
    """Validate and reserve, or raise Refused. Return the new row, for the caller to write, and its legs."""
    row = moved_on(books, row)
    calendar, day = _require_lockable(books, block, row)
    row = with_redemptions(books, block, identifier, row)
    legs = legs_of(books, identifier)
    guarded = _validate_senders(books, block, identifier, row, legs)
    draw_commitments(books, block, identifier, row, operation)
    _reserve(books, block, identifier, legs, operation)
    if guarded:
        # The guards check each leg after the earlier legs have moved, as in settlement; then all is undone.
        mark = books.savepoint()
        _move_legs(books, block, identifier, legs, Cause.OWNER, operation, outturn_assets(books, identifier, row, legs))
        books.roll_back_to(mark)
        for leg in legs:
            holders.promise(books, leg.asset, leg.taker, leg.amount)
    leave_queue(books, block, identifier)
    settle_from_ms = calendar.opening_ms(day)
    if (due_ms := gross_attempt_ms(books, calendar, day, block.time_ms, block.rules_version)) is None:
        due_ms = calendar.next_settlement_ms(day, max(block.time_ms, settle_from_ms))
        if block.has(Gate.RECORDED_OBSTACLES) and due_ms > calendar.cut_off_ms(day):
            due_ms = last_attempt_ms(calendar, day, block.time_ms)
    row = with_due(books, identifier, row, DueKind.SETTLE, due_ms)
    locked = replace(
        row,
        settlement=Settlement.PENDING,
        reason=waiting_reason(calendar, replace(row, effective_day=day), block.time_ms),
        rule="",
        effective_day=day,
        settle_from_ms=settle_from_ms,
        irrevocable=Moment(block.height, block.time_ms),
        rules_version=RULES_VERSION,
        calendar_version=calendar.version,
    )
    return locked, legs


def as_locked(books: Books, row: InstructionRow, locked_ms: int, irrevocable: Moment) -> InstructionRow:
    """Return an instruction's row with the fields that locking it at ``locked_ms`` would set."""
    calendar = require_calendar(books, row.calendar)
    day = calendar.day_of(locked_ms)
    return replace(
        row,
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        irrevocable=irrevocable,
        rules_version=RULES_VERSION,
        calendar_version=calendar.version,
        due_kind=0,
    )


def _reserve(books: Books, block: BlockContext, identifier: bytes, legs: Sequence[LegRow], operation: int) -> None:
    """Reserve the units to deliver, once for each deliverer and asset. A refusal names the short leg."""
    funded = legs_to_fund(legs)
    principal = {index: leg for index, leg in funded.items() if not leg.is_charge}
    if len(principal) == len(funded):
        _reserve_legs(books, block, identifier, funded, operation)
        return
    mark = books.savepoint()
    try:
        _reserve_legs(books, block, identifier, funded, operation)
    except LegRefused:
        books.roll_back_to(mark)
        _reserve_legs(books, block, identifier, principal, operation)  # A short principal leg is blamed first.
        raise


def _reserve_legs(
    books: Books, block: BlockContext, identifier: bytes, legs: Mapping[int, LegRow], operation: int
) -> None:
    spot = Spot(Bucket.SETTLING, identifier)
    given: dict[tuple[bytes, bytes], list[int]] = {}
    for index, leg in legs.items():
        given.setdefault((leg.giver, leg.asset), []).append(index)
    for (deliverer, asset), indexes in given.items():
        amount = sum(legs[index].amount for index in indexes)
        try:
            move(books, block, Movement(asset, deliverer, FREE_SPOT, deliverer, spot, amount, Cause.OWNER, operation))
        except Refused as refusal:
            at = _short_leg(books, legs, indexes) if refusal.reason is Reason.INSUFFICIENT_FREE else indexes[0]
            raise LegRefused(refusal, at, require_asset(books, asset).kind) from None


def _short_leg(books: Books, legs: Mapping[int, LegRow], indexes: Sequence[int]) -> int:
    """Return the first leg at which its deliverer's free units run out."""
    left = books.holding(legs[indexes[0]].asset, legs[indexes[0]].giver).free
    for index in indexes:
        left -= legs[index].amount
        if left < 0:
            return index
    return indexes[-1]


# Settle ---------------------------------------------------------------------------------------------------------------


def _move_legs(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    legs: Sequence[LegRow],
    cause: Cause,
    operation: int,
    outturns: Collection[bytes] = (),
) -> None:
    """Move the reserved units to the receivers' free units, and pay the charges.

    ``cause`` is OWNER for the trial of a lock. If an order reaches the proceeds only after that, the charge is owed.
    """
    spot = Spot(Bucket.SETTLING, identifier)
    for index, leg in in_settlement_order(legs):
        route = leg.giver, spot, leg.taker, FREE_SPOT
        try:
            require_not_held(books, leg.asset)
            unpaid = _reserve_proceeds(books, block, spot, leg, operation) if leg.is_charge else 0
            if unpaid and cause is Cause.OWNER:
                raise Refused(Reason.ORDER_STOPS, "an order holds the proceeds")
            if amount := leg.amount - unpaid:
                move(
                    books,
                    block,
                    Movement(leg.asset, *route, amount, cause, operation, is_outturn=leg.asset in outturns),
                )
        except Refused as refusal:
            raise LegRefused(refusal, index, require_asset(books, leg.asset).kind) from None
        if unpaid:
            holders.withdraw(books, leg.asset, leg.taker, unpaid)
            owe_charge(books, block, identifier, leg, unpaid)


def _reserve_proceeds(books: Books, block: BlockContext, spot: Spot, charge: LegRow, operation: int) -> int:
    """Reserve the rest of a charge from the proceeds. Return the amount that a regulatory order has kept from it.

    The charge ranks before the payer's older debts, since the proceeds would not exist without it.
    """
    payer, money = charge.giver, charge.asset
    missing = max(0, charge.amount - amount_in(books, money, payer, spot))
    if amount := missing and min(missing, disposable(books, block, money, payer)):
        force(books, block, Movement(money, payer, FREE_SPOT, payer, spot, amount, Cause.OWNER, operation))
    return missing - amount


def _require_opened(block: BlockContext, calendar: str, settle_from_ms: int) -> None:
    if block.time_ms < settle_from_ms:
        raise Refused(Reason.TOO_EARLY, f"calendar {calendar}" if calendar else "no calendar")


def settle_instruction(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    operation: int,
    *,
    pays_added_charges: bool = True,
) -> None:
    """Settle an instruction and write its row, locking it first if necessary.

    A refusal may leave it half done, so the caller must discard the books.
    """
    require_open(row)
    row = moved_on(books, row)
    if row.is_locked:
        _require_opened(block, row.calendar, row.settle_from_ms)
        legs = legs_of(books, identifier)
    else:
        # The date is checked before the legs are read: that is cheap, and asked often.
        calendar, day = _require_lockable(books, block, row)
        _require_opened(block, row.calendar, calendar.opening_ms(day))
        row, legs = lock_instruction(books, block, identifier, row, operation)
    _move_legs(books, block, identifier, legs, Cause.SETTLEMENT, operation)
    if pays_added_charges:
        mark_settled(books, block, identifier, row, legs)
    else:
        mark_final(books, block, identifier, row, legs)


def mark_settled(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, legs: Sequence[LegRow]
) -> None:
    """Make an instruction final after all its legs have moved, and pay or owe its added charges. It never refuses."""
    mark_final(books, block, identifier, row, legs)
    pay_or_owe_charges(books, block, identifier, row.added_charges)


def mark_final(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, legs: Sequence[LegRow]
) -> None:
    """Note a settled instruction's market claims, remove its task, and write its row.

    Every way of settling ends here. It never refuses.
    """
    leave_queue(books, block, identifier)
    free_credit(books, identifier, row)
    note_claims(books, block, identifier, row, legs)
    row = with_due(books, identifier, row, None, 0)
    final = Moment(block.height, block.time_ms)
    put_instruction(
        books, identifier, replace(row, settlement=Settlement.SETTLED, final=final, reason=IsoReason.NONE, rule="")
    )


def settle_part(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    trade: SplittableTrade,
    quantity: int,
    operation: int,
) -> None:
    """Settle ``quantity`` units of an unlocked trade, and write the remainder. It refuses as ``settle_instruction``."""
    _require_ready(block, row)
    # A limit on the size of a trade applies to the whole trade, not to the part.
    _validate_senders(books, block, identifier, row, trade.legs)
    part = cut_off_part(books, identifier, row, trade, quantity)
    books.report_entries.append(Note(part, Original(identifier, tuple(trade.numbers_in_piece(quantity)))))
    settle_instruction(books, block, part, require_instruction(books, part), operation)
    note_part(books, block, identifier, row)


def _require_part(books: Books, identifier: bytes, account: bytes) -> None:
    """Refuse unless the account is a participant. A venue is one only in the instructions that it has sent."""
    try:
        require_participant(books, identifier, account)
    except Refused as refusal:
        if has_role(books, account, Role.VENUE):
            raise Refused(refusal.reason, "venues settle trades of their own only") from None
        raise


class LockInstructionRule:
    """Validates an instruction and reserves all of its units, which makes it irrevocable.

    who may     a participant; a venue for its own instructions only
    signed by   by, and agreed_by
    needs       an accepted, matched instruction that all participants have affirmed and none holds; a cut-off that has
                not passed; permission, venue and eligibility for every leg; enough free units of every deliverer;
                from rules version 9 on, the signature of each deliverer whose trades with an earlier date need them
    changes     the units move from free to settling; the time, rules version and calendar times are recorded;
                settlement is scheduled. Nothing, if it has settled in a real-time market
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, irrevocable, instruction_closed,
                bad_legs, not_matched, on_hold, late, venue_off, not_permitted, insufficient_free, block_full,
                the guards
    """

    def must_sign(self, books: Books, operation: LockInstruction) -> Iterator[bytes]:
        yield operation.by
        yield from operation.agreed_by

    def execute(self, books: Books, operation: LockInstruction, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        identifier, row = principal_of(books, operation.instruction)
        _require_part(books, identifier, operation.by)
        if has_settled_early(books, block, row):
            return
        if row.is_open and row.is_locked:
            raise Refused(Reason.IRREVOCABLE)
        taken = free_units_needed(books, identifier, row) if block.has(Gate.LOCKS_RESPECT_DATES) else {}
        locked, _ = lock_instruction(books, block, identifier, row, operation.code)
        put_instruction(books, identifier, locked)
        require_earlier_trades_covered(books, block, operation, locked, taken)


class SettleRule:
    """Settles all legs of an instruction atomically, locking it first if necessary.

    who may     a participant; a venue for its own instructions only
    signed by   by
    needs       the requirements of *lock_instruction*, unless it is locked; the market has opened on its settlement
                date
    changes     all units move to their receivers; the instruction is settled, and final. Nothing, if it has already
                settled in a real-time market
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, as
                *lock_instruction*, too_early, quarantined, the guard of regulatory orders
    """

    def must_sign(self, books: Books, operation: Settle) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Settle, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        identifier, row = principal_of(books, operation.instruction)
        _require_part(books, identifier, operation.by)
        note_settlement(books, block, identifier, row)
        if has_settled_early(books, block, row):
            return
        charge_legs(block.effort, row)
        settle_instruction(books, block, identifier, row, operation.code)


# Scheduled tasks ------------------------------------------------------------------------------------------------------


def attempt_gross(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> Refused | None:
    """Try to settle an instruction. On failure, write nothing and return the refusal."""
    mark = books.savepoint()
    try:
        settle_instruction(books, block, identifier, row, 0)
    except Refused as refusal:
        books.roll_back_to(mark)
        # Its tracebacks would form a cycle with the caller's frame, which keeps this block's whole state in memory.
        refusal.__context__ = None
        return refusal.with_traceback(None)
    return None


def settle_due(books: Books, block: BlockContext, reference: bytes, attempt: Attempt = attempt_gross) -> int:
    """Scheduled task: one settlement attempt. The cost is the number of legs."""
    row = books.row(InstructionRow, reference)
    if row is None or not row.is_open or not row.is_principal:
        return 1
    if is_postponed(books, block, reference, row):
        return 1
    stored, row = row, moved_on(books, with_redemptions(books, block, reference, row))
    refusal = attempt(books, block, reference, row)
    if refusal is not None:  # Only then, because the core settles without noting delays.
        if row is stored and defer_refused(books, block, reference, row, refusal.reason, unfunded_leg_of(refusal)):
            return 1
        note_delay(books, block, row.calendar, row.due_ms)
        block = block if row.is_locked else as_of_cut_off(books, block, row.calendar, row.due_ms)
        later = extended(books, row)
        if row.due_ms <= later.expires_ms < block.as_of_ms and not row.is_locked and backlog_of(books) is not None:
            later = with_another_day(require_calendar(books, row.calendar), block, later)  # It had no chance.
        if block.cut_off_ms or row.expires_ms < block.time_ms <= later.expires_ms:
            row, refusal = later, attempt(books, block, reference, later)
    if refusal is None:
        return row.leg_count
    cost, unscheduled = row.leg_count, replace(row, due_kind=0, due_ms=0)
    if (earlier := _as_of_day_before_closure(books, block, reference, row)) is not None:
        if (short := attempt(books, earlier, reference, row)) is None:
            return cost
        hides_shortfall = short_leg_of(refusal) is None and short_leg_of(short) is not None and not row.is_locked
        may_settle_part = hides_shortfall and block.has(Gate.DELAYED_RIGHTS_PASS_ON)
        if may_settle_part and _settles_in_part(books, earlier, reference, unscheduled):
            cost, unscheduled = 2 * cost, require_instruction(books, reference)
    return cost + fail_after_part(books, block, reference, unscheduled, refusal, attempt)


def _as_of_day_before_closure(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow
) -> BlockContext | None:
    """Return the context of a delayed trade's own cut-off, if the delay would carry the trade past a reorganisation.

    By the next business day, traded rights would have lapsed, and the buyer would have missed the deadline for
    elections. Rights that the seller must pass on would have lapsed too, and the seller would owe their value.
    """
    cut_off_ms = (calendar := require_calendar(books, row.calendar)).cut_off_ms(calendar.day_of(row.due_ms))
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) or not row.due_ms <= cut_off_ms < block.as_of_ms:
        return None
    legs, next_ms = legs_of(books, identifier), calendar.next_settlement_ms(0, block.time_ms)
    assets = [leg.asset for leg in legs]
    if block.has(Gate.DELAYED_RIGHTS_PASS_ON):
        assets += claimed_rights(books, identifier, row, legs, next_ms)
    closes_ms = (each for asset in dict.fromkeys(assets) for each in _closing_times(books, asset))
    is_overtaken = any(row.due_ms <= each <= next_ms for each in closes_ms)
    return replace(block, cut_off_ms=cut_off_ms) if is_overtaken else None


def _closing_times(books: Books, asset: bytes) -> Iterator[int]:
    """Yield the time at which an asset's register closed, if it is closed, and the record times of its announced
    reorganisations.
    """
    if (closure := books.row(Closure, Closure.key(asset))) is not None:
        yield closure.record_ms
    actions = (require_action(books, key[17:49]) for key, _ in books.rows(Involved, Involved.prefix(asset)))
    yield from (x.record_ms for x in actions if x.terms.asset == asset and x.status is ActionStatus.ANNOUNCED)


def fail_after_part(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    refusal: Refused,
    attempt: Attempt = attempt_gross,
    removal: Obstacle | None = None,
) -> int:
    """Settle the covered part gross if the sides allow it, and mark any rest as failing. Return the added cost."""
    if row.is_locked or short_leg_of(refusal) is None or not _settles_in_part(books, block, identifier, row):
        mark_failing(books, block, identifier, row, refusal, removal)
        return 0
    # The rest is tried at once, to learn who is short of it. That need not be the same side.
    rest = require_instruction(books, identifier)
    if (short := attempt(books, block, identifier, rest)) is not None:
        mark_failing(books, block, identifier, rest, short, removal)
        if block.has(Gate.RECORDED_OBSTACLES):
            pause_after_part(books, block, identifier)
    return row.leg_count


def _settles_in_part(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> bool:
    """Settle the largest part that is covered and allowed, and return whether there was one."""
    if books.is_empty(Table.FAILS):
        return False
    if block.has(Gate.SETTLEMENT_QUEUE) and not may_allow_parts(books, _first_deliverer(books, identifier)):
        return False
    mark = books.savepoint()
    try:
        trade = trade_of(books, identifier, row)
        settle_part(books, block, identifier, row, trade, greatest_part(books, identifier, row, trade, block), 0)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True


def _first_deliverer(books: Books, identifier: bytes) -> bytes:
    return principal_legs(legs_of(books, identifier))[0].giver


def mark_failing(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    refusal: Refused,
    removal: Obstacle | None = None,
) -> None:
    """Record why an instruction could not settle, and schedule its retry; or cancel it if it has expired.

    Every failed automatic attempt ends here. A ``LegRefused`` names the leg, and so the side, that is short. It never
    refuses. ``record_failure`` explains ``removal``.
    """
    row, calendar = extended(books, row), require_calendar(books, row.calendar)
    if block.cut_off_ms:
        block = replace(block, time_ms=block.cut_off_ms)  # No units move from here on.
    if row.is_locked:
        if not _is_whole(books, identifier):
            _give_back(books, block, identifier)
            terminate(
                books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, "an order took what was reserved"
            )
            return
        row = replace(row, settlement=Settlement.PENDING)
    elif block.time_ms > row.expires_ms:
        terminate(
            books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, f"not settled in time: {row.reason}"
        )
        return
    elif refusal.reason is not Reason.TOO_EARLY:
        row = replace(row, settlement=Settlement.FAILING)
    if block.has(Gate.RECORDED_OBSTACLES):
        row = record_failure(books, block, identifier, row, refusal, removal)
    else:
        row = list_failure(books, block, identifier, row, refusal)
    if not row.is_locked and refusal.reason is not Reason.TOO_EARLY:
        day = open_day(calendar, block.time_ms)
        if block.has(Gate.NO_FAULT_NO_PENALTY) and day is not None and row.expires_ms <= calendar.cut_off_ms(day):
            start_watch(books, block, calendar, day)
    put_instruction(books, identifier, row)


def _reserved(books: Books, identifier: bytes) -> dict[tuple[bytes, bytes], tuple[int, int]]:
    """Return the amount of the principal legs and the amount reserved, by (deliverer, asset)."""
    moved: dict[tuple[bytes, bytes], int] = {}
    for leg in legs_of(books, identifier):
        moved[leg.giver, leg.asset] = moved.get((leg.giver, leg.asset), 0) + (0 if leg.is_charge else leg.amount)
    spot = Spot(Bucket.SETTLING, identifier)
    return {side: (amount, amount_in(books, side[1], side[0], spot)) for side, amount in moved.items()}


def _is_whole(books: Books, identifier: bytes) -> bool:
    return all(amount <= there for amount, there in _reserved(books, identifier).values())


def _give_back(books: Books, block: BlockContext, identifier: bytes) -> None:
    """Return the remaining reserved units to their owners. No regulatory order prevents that."""
    spot = Spot(Bucket.SETTLING, identifier)
    for (deliverer, asset), (_, there) in _reserved(books, identifier).items():
        if there:
            move(books, block, Movement(asset, deliverer, spot, deliverer, FREE_SPOT, there, Cause.RETURN, 0))
    for leg in legs_of(books, identifier):
        holders.withdraw(books, leg.asset, leg.taker, leg.amount)


@dataclass(frozen=True, slots=True)
class SettlementForecast:
    """The result of settling an instruction at ``time_ms``: ``reason`` and ``rule`` as in a receipt."""

    reason: Reason
    rule: str
    time_ms: int


def simulate_settlement(
    version: Readable,
    instruction: bytes,
    spec: Chainspec,
    *,
    height: int = 0,
    time_ms: int = 0,
    rules_version: int,
) -> SettlementForecast:
    """Return the result of ``settle`` on the instruction's settlement date, or at ``time_ms`` if that is later.

    For a locked instruction this is certain, unless a regulatory order intervenes. For any other it assumes that the
    state stays as it is. Nothing is written.
    """
    books = Books(version)
    try:
        identifier, row = principal_of(books, instruction)
    except Refused as refusal:
        return SettlementForecast(refusal.reason, refusal.rule, time_ms)
    time_ms = max(time_ms, moved_on(books, row).settle_from_ms)
    try:
        settle_instruction(books, BlockContext(height, time_ms, spec, rules_version), identifier, row, Settle.code)
    except Refused as refusal:
        return SettlementForecast(refusal.reason, refusal.rule, time_ms)
    return SettlementForecast(Reason.OK, "", time_ms)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {LockInstruction: LockInstructionRule(), Settle: SettleRule()}
)
