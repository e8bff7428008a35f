"""Admission of instructions to a netting cycle.

An instruction is validated as for a lock, except that the deliverers need not have the units yet. Netting must not
bypass a guard that would stop a leg, so an instruction subject to a regulatory order, or in a halted asset, is not
netted. An unnetted instruction is attempted gross, and that attempt reports the reason for any failure.

Only the principal legs enter a cycle. The charges are paid or owed after its pay-out (``closing.py``).
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.markets import member_of, next_cycle_ms
from p2pledger.market.conditions.orders import orders_over
from p2pledger.market.conditions.parties import beneficial_owner_of
from p2pledger.market.conditions.reorganisations import closed_before, converting_among
from p2pledger.market.features.netting.cover import Prices, order_on_cover
from p2pledger.market.features.netting.cycles import (
    GATHERING_PIECE,
    STOPPED,
    Cycle,
    Entry,
    Phase,
    effect_of,
    rank_of,
)
from p2pledger.market.features.netting.defaults import close_out, waiting_trade
from p2pledger.market.features.netting.guarantees import novate_within_caps, renewed
from p2pledger.market.features.netting.novation import MAX_NETTED_LEGS, PrincipalTrade, has_guarantee
from p2pledger.market.features.settlement.credit.usage import committed_to, draw_commitments
from p2pledger.market.features.settlement.legs.former_legs import outturn_assets
from p2pledger.market.features.settlement.legs.inferred_labels import has_split_price
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    Moment,
    TradeId,
    affirmation_key,
    put_instruction,
    require_instruction,
)
from p2pledger.market.features.settlement.settling.attempts import as_of_cut_off_before_closure, settle_due
from p2pledger.market.features.settlement.settling.finality import mark_final, settle_instruction
from p2pledger.market.features.settlement.settling.locking import as_locked
from p2pledger.market.features.settlement.settling.validation import validate_instruction
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.features.settlement.timing.settings import open_day
from p2pledger.market.features.settlement.trade.obstacles import LegRefused
from p2pledger.market.features.settlement.versions import RECORD_FAILURE
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.due import Due, DueItem, DueKind, due_key, postpone
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset, require_no_overflow
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason

_NOT_NETTED: Final = STOPPED | int(AssetFlag.MATURED | AssetFlag.ORDERED | AssetFlag.RESTRICTED)
_COUNTED: Final = int(AssetFlag.HOLDERS)
_ORDERED: Final = int(AccountFlag.ORDERED)


def is_nettable(books: Books, block: BlockContext, trade: PrincipalTrade) -> bool:
    """Return whether only missing units could keep an instruction from settling at this time."""
    if len(trade.legs) > MAX_NETTED_LEGS or has_split_price(books, trade.row, trade.legs):
        return False
    try:
        is_guarded = validate_instruction(books, block, trade.row, trade.legs, trade.identifier)
    except Refused:
        return False
    if not is_guarded:
        return True
    is_stopped = any(require_asset(books, leg.asset).flags & _NOT_NETTED for leg in trade.principal)
    return not is_stopped and not _is_ordered(books, trade.principal)


def _is_ordered(books: Books, legs: Sequence[LegRow]) -> bool:
    """Return whether a regulatory order over a deliverer covers an asset that it delivers in these legs."""
    return any(
        require_account(books, leg.giver).flags & _ORDERED and orders_over(books, leg.asset, leg.giver) for leg in legs
    )


# Both net -------------------------------------------------------------------------------------------------------------


def gather(cycle: Cycle) -> None:
    """Phase: takes the market's instructions out of the queue. All are validated as of the start of the close."""
    books, until = cycle.books, cycle.row.until_ms.to_bytes(8, "big")
    context = replace(cycle.block, time_ms=cycle.row.closing.time_ms)
    settle = partial(_settle_during_close, cycle)
    if cycle.block.has(Gate.SHORT_GATHERING):
        cycle.budget = min(cycle.budget, GATHERING_PIECE)
    for key in [key for key, _ in islice(books.rows(Due, after=cycle.row.cursor), cycle.budget)]:
        if key[:8] > until:
            break
        trade = waiting_trade(books, cycle.market, key)
        if trade is not None and (closed := _closed_register(cycle, trade)):
            books.put(Due, key, None)
            postpone(books, DueItem.of(key), closed)
        elif trade is not None and not close_out(books, cycle.block, cycle.market, trade, settle):
            _admit(cycle, context, trade._replace(row=require_instruction(books, trade.identifier)))
        cycle.cost += 1 if trade is None else len(trade.legs)
        if cycle.is_spent:
            cycle.row = replace(cycle.row, cursor=key)
            return
    cycle.begin(Phase.PAYING_IN)


def _closed_register(cycle: Cycle, trade: PrincipalTrade) -> bytes:
    """Return the asset whose closed register makes a trade wait outside the cycle; empty if there is none."""
    if not cycle.block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        return b""
    assets = [leg.asset for leg in trade.legs]
    return converting_among(cycle.books, assets) or closed_before(cycle.books, assets, trade.row.due_ms)


def _admit(cycle: Cycle, context: BlockContext, trade: PrincipalTrade) -> None:
    books, row = cycle.books, moved_on(cycle.books, trade.row)
    if context.time_ms > row.expires_ms:
        row = renewed(books, cycle.block, cycle.market, trade._replace(row=row))
    if row is not trade.row:
        trade = trade._replace(row=row)
    context = as_of_missed_cycle(books, context, trade.identifier, row) or context
    if is_nettable(books, context, trade) and (_settles_committed(cycle, trade) or enter(cycle, trade)):
        return
    if row.due_ms > cycle.block.time_ms:
        return  # The cycle closes early, and the instruction keeps its time.
    if (stopping := _stopping_members(cycle, context, trade)) and (sides := novate_in(cycle, trade, stopping)):
        cycle.row = replace(cycle.row, novated=cycle.row.novated + 1)
        for side in sides.values():
            cycle.cost += len(side.legs)
            _admit(cycle, context, side)
        return
    books.put(Due, due_key(row.due_ms, DueKind(row.due_kind), trade.identifier), None)
    stored = require_instruction(books, trade.identifier)
    if (later := renewed(books, cycle.block, cycle.market, trade._replace(row=stored))) != stored:
        put_instruction(books, trade.identifier, later)
    settle_due(books, cycle.block, trade.identifier, RECORD_FAILURE)


def as_of_missed_cycle(
    books: Books, closing: BlockContext, identifier: TradeId, row: InstructionRow
) -> BlockContext | None:
    """Return the context of a trade's own cut-off, if its cycle is late and the next one follows a reorganisation.

    ``closing`` has the time at which the close began. While the market is open, the trade needs no such context.
    """
    if not closing.has(Gate.BOUNDS_DECIDE_NOTHING):
        return None
    is_open = open_day(require_calendar(books, row.calendar), closing.as_of_ms) is not None
    return None if is_open else as_of_cut_off_before_closure(books, closing, identifier, row)


def novate_in(cycle: Cycle, trade: PrincipalTrade, failing: Collection[bytes]) -> dict[bytes, PrincipalTrade]:
    """Novate a trade of a cycle to the central counterparty at today's prices. Return each account's side, or {}."""
    books, block, market = cycle.books, cycle.block, cycle.market
    prices = Prices.at(books, block, market)
    return novate_within_caps(books, block, market, trade, prices, failing, partial(_settle_during_close, cycle))


def _settle_during_close(cycle: Cycle, side: PrincipalTrade) -> None:
    """Settle a side gross, or raise Refused. Its charges wait for the pay-out, as its account's net comes first."""
    row = require_instruction(cycle.books, side.identifier)
    cycle.return_surplus(side)
    settle_instruction(cycle.books, cycle.block, side.identifier, row, 0, pays_added_charges=False)
    cycle.defer_charges(side.identifier, row.added_charges)


def _settles_committed(cycle: Cycle, trade: PrincipalTrade) -> bool:
    """Try to settle a venue's trade gross if units are committed to it, and return whether it settled.

    In the netting cycle, an older trade could take those units.
    """
    books, (identifier, row, _) = cycle.books, trade
    if row.origin is not Origin.VENUE or not committed_to(books, identifier, row):
        return False
    mark = books.savepoint()
    try:
        settle_instruction(books, cycle.block, identifier, row, 0)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True


def _stopping_members(cycle: Cycle, context: BlockContext, trade: PrincipalTrade) -> set[bytes]:
    """Return the members that hold a guaranteed trade or are under a regulatory order, if it is otherwise valid."""
    books, row = cycle.books, trade.row
    if not has_guarantee(books, cycle.market, trade):
        return set()
    stated = {
        leg.giver: books.row(AffirmationRow, affirmation_key(trade.identifier, leg.giver)) for leg in trade.principal
    }
    holders = {deliverer for deliverer, each in stated.items() if each is not None and each.held}
    try:
        validate_instruction(books, context, replace(row, holds=row.holds - len(holders)), trade.legs, trade.identifier)
    except Refused:
        return set()
    return holders | {leg.giver for leg in trade.principal if _is_ordered(books, [leg])}


def enter(cycle: Cycle, trade: PrincipalTrade, *, is_forecast: bool = False) -> bool:
    """Move an instruction from the queue into the cycle. If a limit forbids that, change nothing and return False."""
    books, (identifier, row, _), legs = cycle.books, trade, trade.principal
    # A mark copies the journal, which in a forecast holds the whole cycle.
    is_reversible = not is_forecast and cycle.block.has(Gate.COMMITTED_THROUGH_CYCLE)
    mark = books.savepoint() if is_reversible and committed_to(books, identifier, row) else None
    if not _promise(books, cycle.block, trade):
        return False
    if not cycle.add(legs):
        withdraw_promises(books, legs)
        return False
    if mark is None:
        draw_commitments(books, cycle.block, identifier, row, 0)
    elif not cycle.pay_in_committed(identifier, row):
        books.roll_back_to(mark)
        return False
    rank, entry = rank_of(identifier, row), Entry(tuple(legs))
    cycle.put_entry(rank, entry)
    cycle.index(rank, entry, True)
    cycle.row = replace(cycle.row, entered=cycle.row.entered + 1)
    books.put(Due, due_key(row.due_ms, DueKind(row.due_kind), identifier), None)
    put_instruction(books, identifier, replace(row, due_kind=int(DueKind.CYCLE)))
    return True


def _promise(books: Books, block: BlockContext, trade: PrincipalTrade) -> bool:
    """Count a trade's receipts towards the holder limits, and return whether they fit.

    Its deliveries are not deducted, because the trade may yet be removed from the cycle.
    """
    legs, outturns = trade.principal, outturn_assets(books, *trade)
    for index, leg in enumerate(legs):
        if require_asset(books, leg.asset).flags & _COUNTED:
            holder = beneficial_owner_of(books, leg.taker)
            try:
                # Nobody needs to have these units. A sum that stopped at 2^64 would lose other promises with them.
                require_no_overflow(
                    holders.sum_of(books, leg.asset, holder).promised + leg.amount, circulating(books, leg.asset)
                )
                # The deliverer may stay a holder through other trades, so an account that holds nothing stands in for
                # it.
                receipt = leg.asset, holder, leg.amount, b"\xff" * 32
                holders.validate(books, block, *receipt, is_outturn=leg.asset in outturns, is_unbacked=True)
            except Refused:
                withdraw_promises(books, legs[:index])
                return False
            holders.promise(books, leg.asset, leg.taker, leg.amount)
    return True


def withdraw_promises(books: Books, legs: Sequence[LegRow]) -> None:
    for leg in legs:
        if require_asset(books, leg.asset).flags & _COUNTED:
            holders.withdraw(books, leg.asset, leg.taker, leg.amount)


# Cash net -------------------------------------------------------------------------------------------------------------


def settle_against_cap(cycle: Cycle, trade: PrincipalTrade) -> bool:
    """Deliver a trade's securities at once, and add its cash to the open cycle, within the members' net debit caps.

    If that fails, change nothing and return False.
    """
    return may_use_credit(cycle, trade) and deliver_on_credit(cycle, trade) is None


def may_use_credit(cycle: Cycle, trade: PrincipalTrade) -> bool:
    """Return whether a trade's cash can be added to the open cycle."""
    return has_room(cycle, trade) and is_nettable(cycle.books, cycle.block, trade)


def has_room(cycle: Cycle, trade: PrincipalTrade) -> bool:
    cash = [leg for leg in trade.principal if leg.asset == cycle.market.money]
    return bool(cash) and _is_within_caps(cycle, cash)


def deliver_on_credit(cycle: Cycle, trade: PrincipalTrade) -> Refused | None:
    """Settle a trade that may use credit. On failure, change nothing and return the refusal."""
    books, block, market, (identifier, row, legs) = cycle.books, cycle.block, cycle.market, trade
    cash = [leg for leg in trade.principal if leg.asset == market.money]
    mark = books.savepoint()
    try:
        draw_commitments(books, block, identifier, row, 0)
        _deliver(books, block, trade, market.money)
        if not cycle.add(cash):
            raise Refused(Reason.OVERFLOW)
    except Refused as refusal:
        books.roll_back_to(mark)
        refusal.__context__ = None  # As in ``attempt_gross``.
        return refusal.with_traceback(None)
    cycle.put_entry(rank_of(identifier, row), Entry(tuple(cash)))
    cycle.row = replace(cycle.row, entered=cycle.row.entered + 1)
    if not cycle.row.due_ms:
        cycle.set_due(next_cycle_ms(books, require_calendar(books, market.name), 0, block.time_ms))
    cycle.save()
    locked = as_locked(books, row, block.as_of_ms, Moment(block.height, block.time_ms))
    mark_final(books, block, identifier, locked, legs)
    cycle.defer_charges(identifier, trade.charges)
    return None


def try_delivery(cycle: Cycle, trade: PrincipalTrade) -> Refused | None:
    """Return the refusal that a trade's securities alone would meet. Nothing is written."""
    books = cycle.books
    mark = books.savepoint()
    try:
        draw_commitments(books, cycle.block, trade.identifier, trade.row, 0)
        _deliver(books, cycle.block, trade, cycle.market.money)
    except Refused as refusal:
        refusal.__context__ = None  # As in ``attempt_gross``.
        return refusal.with_traceback(None)
    finally:
        books.roll_back_to(mark)
    return None


def _is_within_caps(cycle: Cycle, cash: Sequence[LegRow]) -> bool:
    """Return whether all payers and payees are members, and no net debit would exceed its cap or its cover."""
    books, market = cycle.books, cycle.market
    if require_asset(books, market.money).flags & _COUNTED:
        return False
    for position, amount in effect_of(cash).items():
        account, debit = position[16:], -cycle.net(position).net - amount
        member = member_of(books, market, account)
        if member is None or member.is_in_default or (amount < 0 and debit > member.cap):
            return False
        if amount < 0 < debit and order_on_cover(books, cycle.block, market, account):
            return False
        needs_prices = amount < 0 and debit > amount_in(books, market.money, account, market.cover_spot)
        if needs_prices and debit > Prices.at(books, cycle.block, market).cover_value(account):
            return False
    return True


def _deliver(books: Books, block: BlockContext, trade: PrincipalTrade, money: bytes) -> None:
    """Deliver all principal legs of a trade that are not in the market's money.

    The units pass through the bucket SETTLING under the instruction's identifier, so that account statements can name
    the instruction.
    """
    spot, outturns = Spot(Bucket.SETTLING, trade.identifier), outturn_assets(books, *trade)
    for number, leg in enumerate(trade.legs):
        if leg.is_charge or leg.asset == money:
            continue
        route, is_outturn = (leg.giver, spot, leg.taker, FREE_SPOT), leg.asset in outturns
        try:
            move(books, block, Movement(leg.asset, leg.giver, FREE_SPOT, leg.giver, spot, leg.amount, Cause.OWNER, 0))
            move(books, block, Movement(leg.asset, *route, leg.amount, Cause.OWNER, 0, is_outturn=is_outturn))
        except Refused as refusal:
            raise LegRefused(refusal, number, require_asset(books, leg.asset).kind) from None
