"""The cash flows of corporate actions: announced ones, and those that the terms of serviced bonds will announce."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from p2pledger.market.conditions.bonus_issues import claimed_bonus
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    OpenAction,
    brings_claim,
    open_actions_of,
    payable,
    require_action,
)
from p2pledger.market.conditions.own_accounts import is_own_account
from p2pledger.market.conditions.reorganisations import Involved
from p2pledger.market.contracts.running import State
from p2pledger.market.feature import CashFlow, UnknownFlows, direction
from p2pledger.market.features.contracts.terms import FAULTS, calendar_of, resumed
from p2pledger.market.features.corporate_actions import forecast_outturns
from p2pledger.market.features.corporate_actions.bonds import FIXINGS, BondRow, action_for, next_event
from p2pledger.market.features.corporate_actions.forecast_units import UnitsForecast
from p2pledger.market.features.corporate_actions.views import units_due, unpaid_actions
from p2pledger.market.features.settlement.indexes import MARKET_CLAIMS
from p2pledger.market.features.settlement.views.reports import matched_legs
from p2pledger.market.reading import days
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind


def unannounced_actions(read: Reading, asset: bytes) -> tuple[list[ActionRow], bool]:
    """Return the actions that a serviced bond will announce until its next fixing, and whether that is all of them."""
    books, row = read.books, read.books.row(BondRow, BondRow.key(asset))
    if row is None or not row.next_ms:
        return [], True
    opened = (require_action(books, each).terms for each in open_actions_of(books, asset))
    redeemed_day = next((each.payment_day for each in opened if each.kind is ActionKind.REDEMPTION), None)
    found: list[ActionRow] = []
    try:
        state = State.decode(row.state)
        contract = resumed(books, read.block, row.terms, state, row.progress, row.rules_version)
        calendar = calendar_of(books, contract.terms)
        while step := next_event(contract, state):
            event, state, is_payment = step
            if event.type in FIXINGS:
                return found, False
            if is_payment:
                action = action_for(books, read.block, row, calendar, event)
                if redeemed_day and (event.type == "MD" or action.terms.record_day >= redeemed_day):
                    break  # The bond is called.
                found.append(action)
                row = replace(row, announced=row.announced + 1)
    except FAULTS:
        return found, False
    return found, True


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow | UnknownFlows]:
    """Yield the income and market claims of these accounts, and their payments as issuers.

    A matched trade that has not settled moves the income of its units to the side that will be entitled to it.
    """
    yield from forecast_outturns.cash_flows(read, accounts)
    books, calendar = read.books, days.calendar_of(read.version)
    with_actions = {key[1:17] for kind in (OpenAction, Involved, BondRow) for key, _ in books.rows(kind)}
    trades = list(matched_legs(read, accounts, with_actions))
    traded = {leg.asset for _, leg in trades}
    actions = {asset: [require_action(books, each) for each in open_actions_of(books, asset)] for asset in traded}
    unpaid = [row for _, row in unpaid_actions(read)]
    for key, bond in books.rows(BondRow):
        asset = key[1:17]
        if bond.terms.by in accounts or asset in traded or any(books.holding(asset, each).total for each in accounts):
            later, is_complete = unannounced_actions(read, asset)
            unpaid += later
            actions.setdefault(asset, []).extend(later)
            if not is_complete:
                yield UnknownFlows(asset, "bond")

    def flow(row: ActionRow, amount: int, source: str, earliest_day: int = 0) -> CashFlow:
        is_overdue = not row.ended_ms and bool(row.missing) and not row.total and row.pay_ms <= read.block.time_ms
        own_calendar = require_calendar(books, row.terms.calendar)
        planned = own_calendar.day_of(row.pay_ms)
        following, _ = own_calendar.moved_on(planned)  # The payment date may have been closed at short notice.
        day = max(earliest_day, calendar.day_of(row.pay_ms) + following - planned)
        return CashFlow(row.terms.money, day, amount, source, amount < 0 or not is_overdue)

    forecasts = {row.terms.id: UnitsForecast(read, row) for row in unpaid}
    unpaid = [forecasts[row.terms.id].action for row in unpaid]
    income = Counter({row.terms.id: _income(read, forecasts[row.terms.id], row, accounts) for row in unpaid})
    reorganised = [row for row in unpaid if forecasts[row.terms.id].earlier]
    for key, claim in read.indexed(MARKET_CLAIMS, accounts):
        row = require_action(books, key[37:69])
        sign = direction(accounts, claim.creditor, claim.debtor)
        if row.terms.kind is ActionKind.REORGANISATION:
            for asset, amount in claimed_bonus(books, row.terms.asset, row.terms.id, claim.units).items():
                yield CashFlow(asset, calendar.day_of(row.record_ms), sign * amount, "market_claim")
        elif row.status is not ActionStatus.WITHDRAWN:
            forecast = forecasts.get(row.terms.id)
            terms, units = (
                (forecast.action.terms, forecast.claimed(claim.units)) if forecast else (row.terms, claim.units)
            )
            yield flow(row, sign * payable(terms, units), "market_claim")
    for trade, leg in trades:
        for row in (*actions[leg.asset], *(each for each in reorganised if each.terms.asset != leg.asset)):
            forecast = forecasts.get(row.terms.id)
            units = forecast.traded(leg.asset, leg.amount, trade.trade_day) if forecast else leg.amount
            terms = forecast.action.terms if forecast else row.terms
            if units and _goes_to_receiver(row, trade.trade_day, trade.settle_day):
                amount = direction(accounts, leg.taker, leg.giver) * payable(terms, units)
                is_in_time = row.status is ActionStatus.ANNOUNCED and trade.settle_day <= row.terms.record_day
                if is_in_time or row.terms.kind is ActionKind.REDEMPTION:
                    income[row.terms.id] += amount
                else:
                    yield flow(row, amount, "market_claim", trade.settle_day)
    for row in unpaid:
        yield flow(row, income[row.terms.id], "income")
        if row.terms.by in accounts:
            yield flow(
                row, row.paid_in - row.paid - still_to_pay(read, forecasts[row.terms.id], row, accounts), "issuer"
            )


def _income(read: Reading, forecast: UnitsForecast, row: ActionRow, accounts: Iterable[bytes]) -> int:
    return sum(payable(row.terms, units_due(read, forecast, row, account)) for account in accounts)


def still_to_pay(read: Reading, forecast: UnitsForecast, row: ActionRow, accounts: Iterable[bytes]) -> int:
    """Return the total that an action has yet to pay, without the amounts that have become obligations.

    Before the record date it is an estimate.
    """
    if row.terms.kind is ActionKind.REDEMPTION or row.status < ActionStatus.RECORDED:
        own = (each for each in accounts if is_own_account(read.books, read.block, row.terms, each))
        return payable(row.terms, forecast.supply() - sum(map(forecast.held, own)))
    return row.total_due - int.from_bytes(row.served, "big") if row.total else row.due - row.paid


def _goes_to_receiver(row: ActionRow, trade_day: int, settle_day: int) -> bool:
    """Return whether an action's payment goes to an open trade's receiver, as holder of record or by a market claim."""
    if row.terms.kind is ActionKind.REDEMPTION:
        return not row.ended_ms and settle_day <= row.terms.payment_day
    return brings_claim(replace(row, status=ActionStatus.RECORDED), trade_day, settle_day, row.record_ms)
