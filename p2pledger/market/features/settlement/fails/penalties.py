"""Penalties: quantity x reference price x daily rate, for each business day on which one side made a trade fail.

    pending    settlement was attempted between opening and cut-off, and a participant's obstacle stopped it
    late       the cut-off has passed; the next block shows whether the network was running (``outages.py``)
    dropped    the trade was settled, locked or cancelled by the cut-off, or could not have settled that day
    unpriced   no fresh reference price exists; rechecked after each cut-off
    lapsed     before ``Gate.PENALTIES_NEVER_LAPSE``: no price arrived within 20 business days
    charged    the amount is known, rounded half up. ``collection.py`` moves the money

A failing trade is reviewed once on each business day, and again when its obstacle changes, so the number of attempts
never matters. A day without a timely block costs nothing and needs no declared outage. ``late_matching.py`` adds the
days before a match, and ``corrections.py`` restates amounts.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.debts import unreserved
from p2pledger.market.conditions.exemptions import PastExemption, cannot_move, could_not_move, had_ended_freeze
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.conditions.order_effects import rows_over
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.credit.usage import commitments_of, committed_to
from p2pledger.market.features.settlement.fails.barred_sides import is_still_barred
from p2pledger.market.features.settlement.fails.blame import CoverCheck, checked_holdings, follow_balance, take_checks
from p2pledger.market.features.settlement.fails.collection import after_cut_off_ms, note_debt
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus, day_prefix
from p2pledger.market.features.settlement.fails.pricing import reference_price, with_amount
from p2pledger.market.features.settlement.legs.charges import legs_to_fund, principal_legs
from p2pledger.market.features.settlement.legs.description import opposing_parties
from p2pledger.market.features.settlement.queue.listing import deliveries_of, wait_for_rule
from p2pledger.market.features.settlement.queue.rows import QueuedTrade, queued_trade
from p2pledger.market.features.settlement.rows import (
    EXPIRY_BUSINESS_DAYS,
    InstructionRow,
    IsoReason,
    LegRow,
    TradeId,
    legs_of,
    participants_of,
    put_instruction,
)
from p2pledger.market.features.settlement.timing.outages import is_lost, start_watch, watch_due_ms, with_another_day
from p2pledger.market.features.settlement.timing.settings import daily_rate, fail_rules_of, open_day
from p2pledger.market.features.settlement.trade.obstacles import (
    Obstacle,
    ObstacleKind,
    obstacle_of,
    owners_of,
    removal_of,
)
from p2pledger.market.features.settlement.trade.parts import Allocator
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.pacing import SLOT_MS, free_slot_ms
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.fails import SetFailRules
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.rates import NO_RATE

_YEAR_DAYS: Final = 360


def note_fail(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, short_leg: int | None
) -> None:
    """Fine the deliverer of the short leg, or else the holders if there are any, as before rules version 9."""
    if short_leg is None:
        obstacle = Obstacle(ObstacleKind.HOLD, IsoReason.NONE, "")
    else:
        obstacle = Obstacle(
            ObstacleKind.UNITS, IsoReason.NONE, "", short_leg, legs_of(books, identifier)[short_leg].giver
        )
    note_obstacle(books, block, identifier, row, obstacle)


def note_obstacle(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, obstacle: Obstacle
) -> None:
    """After a failed attempt, replace today's pending penalties by those of the obstacle's owners."""
    rules = fail_rules_of(books, row.calendar)
    if rules is None or row.affirmed != row.participants:
        return
    calendar = require_calendar(books, row.calendar)
    day = open_day(calendar, block.time_ms)
    if day is None or day < row.effective_day:
        return
    earlier = list(books.rows(Penalty, day_prefix(identifier, day)))
    if any(penalty.status is not PenaltyStatus.PENDING for _, penalty in earlier):
        return  # The cut-off was moved after it had passed. No day is charged twice.
    for key, _ in earlier:
        books.put(Penalty, key, None)
    if earlier:
        take_checks(books, identifier, day)
    legs = legs_of(books, identifier)
    if _is_blocked(books, block, legs):
        if queued_trade(books, identifier) is not None:  # The exemption may end before the cut-off.
            wait_for_rule(books, block, identifier, row)
        return
    at_fault = owners_of(books, identifier, obstacle)
    penalties = list(_pending_penalties(books, block, rules, row, legs, at_fault, day))
    if block.has(Gate.RECORDED_OBSTACLES) and (obstacle.cause is ObstacleKind.HOLD or not penalties):
        party_of = opposing_parties(books, block, legs)
        for account, sides in _sides_of_outsiders(books, block, identifier, legs, at_fault):
            for penalty in _pending_penalties(books, block, rules, row, legs, sides, day):
                is_payee = party_of(penalty.creditor) == party_of(account)
                creditor = penalty.debtor if is_payee else penalty.creditor
                penalties.append(replace(penalty, debtor=account, creditor=creditor, is_delivery=False))
    for penalty in penalties:
        books.put(Penalty, penalty.key_under(identifier), penalty)
        _assess_after_cut_off(books, block, identifier, calendar.cut_off_ms(day) + 1)
        if block.has(Gate.NO_FAULT_NO_PENALTY):
            start_watch(books, block, calendar, day)
    if penalties and obstacle.is_shortfall and block.has(Gate.PENALTIES_BY_DATE):
        _add_checks(books, block, identifier, row, day, checked_holdings(books, block, legs, legs[obstacle.leg]))


def _sides_of_outsiders(
    books: Books, block: BlockContext, identifier: TradeId, legs: Sequence[LegRow], at_fault: Sequence[bytes]
) -> Iterator[tuple[bytes, list[bytes]]]:
    """Yield each account that is at fault without being a side, with the sides in whose place it pays.

    A venue that holds a trade is an example: it delivers nothing and receives no securities, so no leg would fine it.
    It pays as the deliverers would. A block account pays as the account to which it has allocated.
    """
    party_of, principal = opposing_parties(books, block, legs), principal_legs(legs)
    deliveries = [leg for leg in principal if require_asset(books, leg.asset).kind is not AssetKind.MONEY]
    sides = {*(party_of(leg.giver) for leg in principal), *(party_of(leg.taker) for leg in deliveries)}
    for account in {party_of(each): each for each in at_fault if party_of(each) not in sides}.values():
        if allocator := books.row(Allocator, Allocator.key(identifier, holder_of(books, account))):
            yield account, [allocator.heir]
        else:
            yield account, [leg.giver for leg in deliveries or principal]


def _pending_penalties(
    books: Books,
    block: BlockContext,
    rules: SetFailRules,
    row: InstructionRow,
    legs: Sequence[LegRow],
    at_fault: Sequence[bytes],
    day: int,
) -> Iterator[Penalty]:
    for penalty in penalties_for(books, block, rules, legs, at_fault, day):
        is_transformed = row.transformed_ms and block.has(Gate.PENALTIES_BY_DATE)
        yield replace(penalty, transformed_ms=row.transformed_ms) if is_transformed else penalty


def _add_checks(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, day: int, holdings: Sequence[bytes]
) -> None:
    """Note what each of these holdings pays if it is short at the cut-off."""
    holdings = _checkable_holdings(books, block, identifier, row, holdings) if holdings else ()
    if not holdings or (rules := fail_rules_of(books, row.calendar)) is None:
        return
    legs, commitments = legs_of(books, identifier), commitments_of(books, identifier, row)
    owed = deliveries_of(legs)
    for position, holding in enumerate(holdings):
        commitment, committed = commitments.get(holding, (b"", 0))
        needed, is_complete = min(owed[holding], U64_MAX), len(holdings) == len(owed)
        penalties = tuple(_pending_penalties(books, block, rules, row, legs, [holding[16:]], day))
        balance = follow_balance(books, block, holding, commitment, row.calendar, day)
        check = CoverCheck(balance, needed, penalties, is_complete, min(committed, U64_MAX))
        books.put(CoverCheck, CoverCheck.key(identifier, day.to_bytes(4), bytes((position,))), check)


def _checkable_holdings(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, holdings: Sequence[bytes]
) -> Sequence[bytes]:
    """Leave out the holdings whose balance proves no fault, because their market nets them."""
    market = market_of(books, row.calendar)
    if market is None or market.mode is NettingMode.GROSS:
        return holdings
    if not block.has(Gate.RECORDED_OBSTACLES) or removal_of(books, identifier) is not None:
        return ()
    return [each for each in holdings if market.mode is NettingMode.BOTH or each[:16] != market.money]


def _may_differ_from_cut_off(books: Books, identifier: TradeId) -> bool:
    """Return False if the present state is enough to assess a trade, which is cheaper."""
    return not (
        books.is_empty(Table.ORDERS_OVER)
        and books.is_empty(Table.FAILS, PastExemption.prefix())
        and books.is_empty(Table.FAILS, CoverCheck.prefix(identifier))
    )


def _apply_cut_offs(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Make a trade's pending penalties of past days follow the balances and exemptions at their cut-offs."""
    penalties = books.rows(Penalty, Penalty.prefix(identifier))
    pending = {key: each.day for key, each in penalties if each.status is PenaltyStatus.PENDING}
    for day, keys in groupby(pending, pending.__getitem__):
        cut_off_ms = require_calendar(books, row.calendar).cut_off_ms(day)
        if block.as_of_ms <= cut_off_ms:
            continue
        checks = take_checks(books, identifier, day)
        short = [check for check, available in checks if available < check.needed]
        is_exempt = _was_blocked(books, replace(block, time_ms=cut_off_ms), legs_of(books, identifier))
        if short or is_exempt or any(check.is_complete for check, _ in checks):
            for key in keys:
                books.put(Penalty, key, None)
        if short and not is_exempt:
            for penalty in short[0].penalties:
                books.put(Penalty, penalty.key_under(identifier), penalty)


def penalties_for(
    books: Books, block: BlockContext, rules: SetFailRules, legs: Sequence[LegRow], at_fault: Sequence[bytes], day: int
) -> Iterator[Penalty]:
    """Yield one day's pending penalties of the accounts at fault."""
    for index, debtor, creditor, is_for_cash in _late_legs(books, block, legs, at_fault):
        leg = legs[index]
        rate = max(NO_RATE, rules.cash_rate) if is_for_cash else daily_rate(books, block, rules, leg.asset)
        rate_days = _YEAR_DAYS if is_for_cash else 1
        is_delivery = creditor == leg.taker and not is_for_cash
        yield Penalty(day, index, debtor, creditor, leg.asset, leg.amount, is_delivery, rate, rate_days, rules.money)


def _assess_after_cut_off(books: Books, block: BlockContext, identifier: TradeId, time_ms: int) -> None:
    if block.has(Gate.SETTLEMENT_QUEUE):
        if (queued := queued_trade(books, identifier)) is not None:
            if queued.assessed_from_ms == time_ms:
                return
            books.put(QueuedTrade, QueuedTrade.key(identifier), replace(queued, assessed_from_ms=min(time_ms, U64_MAX)))
        # The first slot is left to the check for an outage, for which the assessment would have to wait.
        time_ms = free_slot_ms(books, time_ms + SLOT_MS, DueKind.ASSESS_PENALTIES)
    schedule(books, time_ms, DueKind.ASSESS_PENALTIES, identifier)


def add_late_penalty(books: Books, block: BlockContext, identifier: TradeId, penalty: Penalty) -> None:
    """Write a penalty for a day before a late match, and schedule its assessment."""
    books.put(Penalty, penalty.key_under(identifier), penalty)
    due_ms = free_slot_ms(books, (block.time_ms // SLOT_MS + 1) * SLOT_MS, DueKind.ASSESS_PENALTIES)
    schedule(books, due_ms, DueKind.ASSESS_PENALTIES, identifier)


def keep_past_penalties(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Before a trade is cancelled, confirm that it was late on the days that still await their assessment."""
    _apply_cut_offs(books, block, identifier, row)
    for key, penalty in list(books.rows(Penalty, Penalty.prefix(identifier))):
        calendar = require_calendar(books, row.calendar)
        is_past = penalty.status is PenaltyStatus.PENDING and calendar.cut_off_ms(penalty.day) < block.as_of_ms
        if is_past and _was_late(calendar, row, penalty.day):
            books.put(Penalty, key, replace(penalty, status=PenaltyStatus.LATE))


def _is_blocked(books: Books, block: BlockContext, legs: Sequence[LegRow]) -> bool:
    """Return whether the trade could not settle now, whatever units its sides obtained. Charges exempt nobody."""
    legs = principal_legs(legs)
    if any(cannot_move(books, leg.asset) for leg in legs):
        return True
    if books.is_empty(Table.ORDERS_OVER):
        return False
    holdings = dict.fromkeys((leg.asset, leg.giver) for leg in legs)
    return block.has(Gate.NO_FAULT_NO_PENALTY) and any(_is_frozen(books, block, *each) for each in holdings)


def _was_blocked(books: Books, then: BlockContext, legs: Sequence[LegRow]) -> bool:
    """Return whether the trade was exempt at an earlier time."""
    holdings = dict.fromkeys((leg.asset, leg.giver) for leg in principal_legs(legs))
    if any(could_not_move(books, asset, then.time_ms) for asset, _ in holdings):
        return True
    if books.is_empty(Table.ORDERS):
        return False
    return any(_is_frozen(books, then, *each) or had_ended_freeze(books, *each, then.time_ms) for each in holdings)


def _is_frozen(books: Books, block: BlockContext, asset: bytes, account: bytes) -> bool:
    """Return whether a regulatory order holds all free units of a holding, later credits included."""
    for identifier, _, _, over in rows_over(books, asset, account):
        if over.holds_everything:
            order = books.row(OrderRow, identifier)
            if order is None or (block.has(Gate.PENALTIES_BY_DATE) and order.entered_ms > block.time_ms):
                continue
            if order.stands_at(block.time_ms) and Bucket.FREE in order.buckets:
                return True
    return False


def _late_legs(
    books: Books, block: BlockContext, legs: Sequence[LegRow], at_fault: Sequence[bytes]
) -> Iterator[tuple[int, bytes, bytes, bool]]:
    """Yield (leg number, debtor, creditor, whether the cash rate applies) for each leg that bears a penalty.

    A party at fault is penalised on the legs in which it delivers securities. If it delivers none, it is penalised on
    the securities that it receives. If it receives none either, it is penalised on its payments. Charges do not count.
    """
    party_of = opposing_parties(books, block, legs)
    delivers: dict[bytes, list[int]] = {}
    receives: dict[bytes, list[int]] = {}
    pays: dict[bytes, list[int]] = {}
    for index, leg in enumerate(legs):
        deliverer, receiver = party_of(leg.giver), party_of(leg.taker)
        if deliverer == receiver or leg.is_charge:
            continue
        if require_asset(books, leg.asset).kind is AssetKind.MONEY:
            pays.setdefault(deliverer, []).append(index)
        else:
            delivers.setdefault(deliverer, []).append(index)
            receives.setdefault(receiver, []).append(index)
    for party, debtor in {party_of(account): account for account in at_fault}.items():
        if party in delivers:
            yield from ((index, debtor, legs[index].taker, False) for index in delivers[party])
        elif party in receives:
            yield from ((index, debtor, legs[index].giver, party in pays) for index in receives[party])
        else:
            yield from ((index, debtor, legs[index].taker, True) for index in pays.get(party, ()))


def note_part(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Reduce today's pending penalties to the remaining quantity after a part has settled."""
    legs, day = legs_of(books, identifier), require_calendar(books, row.calendar).day_of(block.time_ms)
    for key, penalty in list(books.rows(Penalty, day_prefix(identifier, day))):
        if penalty.status is PenaltyStatus.PENDING:
            books.put(Penalty, key, replace(penalty, quantity=legs[penalty.leg].amount))
    _add_checks(books, block, identifier, row, day, [check.holding for check, _ in take_checks(books, identifier, day)])


def assess_penalties(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: drops or prices an instruction's penalties after a cut-off. The cost is their number."""
    identifier = TradeId(reference)
    if (row := books.row(InstructionRow, identifier)) is None:
        return 1  # It had no penalty left, and retired while this task was delayed.
    calendar = require_calendar(books, row.calendar)
    is_blocked = False
    if block.has(Gate.PENALTIES_BY_DATE) and _may_differ_from_cut_off(books, identifier):
        _apply_cut_offs(books, block, identifier, row)
    elif block.has(Gate.NO_FAULT_NO_PENALTY):
        is_blocked = _is_blocked(books, block, legs_of(books, identifier))
    penalties = list(books.rows(Penalty, Penalty.prefix(identifier)))
    for key, penalty in penalties:
        if penalty.matched_ms and penalty.status is PenaltyStatus.LATE:
            following = replace(penalty, day=calendar.business_day_from(penalty.day + 1))
            is_new = books.row(Penalty, following.key_under(identifier)) is None
            if is_new and calendar.cut_off_ms(following.day) < penalty.matched_ms:
                add_late_penalty(books, block, identifier, following)
        if penalty.status is PenaltyStatus.PENDING and block.time_ms <= calendar.cut_off_ms(penalty.day):
            _assess_after_cut_off(books, block, identifier, calendar.cut_off_ms(penalty.day) + 1)
        elif penalty.status is PenaltyStatus.PENDING and (is_blocked or not _was_late(calendar, row, penalty.day)):
            books.put(Penalty, key, None)
        elif penalty.status is PenaltyStatus.PENDING and _is_held_up(books, block, calendar, identifier, row, penalty):
            books.put(Penalty, key, None)
            if row.is_open and row.expires_ms < block.time_ms:
                put_instruction(books, identifier, with_another_day(calendar, block, row))
        elif penalty.status in (PenaltyStatus.PENDING, PenaltyStatus.LATE):
            books.put(Penalty, key, _confirmed(books, block, calendar, identifier, penalty))
        elif penalty.status is PenaltyStatus.UNPRICED:
            books.put(Penalty, key, _charged(books, block, calendar, identifier, penalty))
    return len(penalties)


def _is_held_up(
    books: Books, block: BlockContext, calendar: CalendarRow, identifier: TradeId, row: InstructionRow, penalty: Penalty
) -> bool:
    """Return whether a backlog has lasted since the cut-off, and the debtor has delivered or is ready to."""
    if block.has(Gate.SETTLEMENT_QUEUE) and row.is_locked and row.effective_day <= penalty.day:
        return True  # It settled as of that cut-off. A paced assessment may come after the backlog has ended.
    backlog = backlog_of(books)
    if backlog is None or backlog.first_ms > calendar.cut_off_ms(penalty.day):
        return False
    if row.is_locked:
        return True
    party_of = opposing_parties(books, block, legs_of(books, identifier))
    party, needed = party_of(penalty.debtor), Counter[tuple[bytes, bytes]]()
    if any(
        affirmation.held and party_of(account) == party for account, affirmation in participants_of(books, identifier)
    ):
        return False
    obstacle = obstacle_of(books, identifier) if block.has(Gate.BOUNDS_DECIDE_NOTHING) else None
    if obstacle and obstacle.cause is ObstacleKind.RULE and obstacle.owner == penalty.debtor:
        # The backlog may also have delayed the retry after the bar has ended.
        if is_still_barred(books, block, row, legs_of(books, identifier), obstacle.owner):
            return False
    for leg in legs_to_fund(legs_of(books, identifier)).values():
        if party_of(leg.giver) == party:
            needed[leg.giver, leg.asset] += leg.amount
    committed = committed_to(books, identifier, row)
    return all(
        unreserved(books, block, deliverer, asset) + committed.get((deliverer, asset), 0)
        >= amount + allocated(books, deliverer, asset)
        for (deliverer, asset), amount in needed.items()
    )


def _confirmed(
    books: Books, block: BlockContext, calendar: CalendarRow, identifier: TradeId, penalty: Penalty
) -> Penalty | None:
    """Return a late trade's penalty: charged if the day's checks for an outage have ended, else marked as late.

    Return None if the day was lost to an outage.
    """
    if is_lost(books, calendar, penalty.day):
        return None
    if (due_ms := watch_due_ms(books, calendar, penalty.day)) is not None:
        schedule(books, due_ms + 1, DueKind.ASSESS_PENALTIES, identifier)
        return replace(penalty, status=PenaltyStatus.LATE)
    return _charged(books, block, calendar, identifier, penalty)


def _was_late(calendar: CalendarRow, row: InstructionRow, day: int) -> bool:
    if not calendar.is_business_day(day):
        return False
    return row.irrevocable.time_ms > calendar.cut_off_ms(day) if row.is_locked else row.is_open


def _charged(
    books: Books, block: BlockContext, calendar: CalendarRow, identifier: TradeId, penalty: Penalty
) -> Penalty:
    """Return the penalty as charged with its amount, or as unpriced if there is no reference price."""
    try:
        price, _ = reference_price(books, block, calendar, identifier, penalty)
    except InvalidInput:
        is_overdue = calendar.day_of(block.time_ms) >= calendar.business_days_after(penalty.day, EXPIRY_BUSINESS_DAYS)
        if is_overdue and not block.has(Gate.PENALTIES_NEVER_LAPSE):
            return replace(penalty, status=PenaltyStatus.LAPSED)
        _assess_after_cut_off(books, block, identifier, after_cut_off_ms(calendar, block.time_ms))
        return replace(penalty, status=PenaltyStatus.UNPRICED)
    charged = with_amount(penalty, price)
    if charged.amount:
        note_debt(books, block, calendar.name, identifier, charged)
    return charged
