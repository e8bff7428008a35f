"""Views of late trades: a market's rules, a party's penalties, and the resulting tasks."""

from __future__ import annotations

from collections.abc import Iterator
from operator import attrgetter

from p2pledger.engine.ledger.tables import PART_KEY_WIDTH
from p2pledger.market.conditions.calendars import calendar_key, require_calendar
from p2pledger.market.conditions.quotes import currency_of, price_name
from p2pledger.market.features.settlement.fails.collection import after_cut_off_ms, debts_of, responsible_broker
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus, day_prefix
from p2pledger.market.features.settlement.fails.pricing import reference_price, with_amount
from p2pledger.market.features.settlement.indexes import MANDATES, PENALTIES, UNPRICED_PENALTIES
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement, legs_of, require_instruction
from p2pledger.market.features.settlement.timing.outages import running_days_after
from p2pledger.market.features.settlement.timing.settings import CategoryRow, FailRulesRow, fail_rules_of
from p2pledger.market.features.settlement.views.firm_sides import side_reference
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import Pager
from p2pledger.market.reading.indexes import EVERYBODY
from p2pledger.market.reading.terms import units_text
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.fails import (
    CategoryLine,
    FailRules,
    Penalties,
    PenaltyDetail,
    PenaltyDetails,
    PenaltyLine,
)
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import rate_text


def fail_rules(read: Reading, fields: Fields) -> FailRules:
    """A market's rules for late trades: penalty rates, retries and the buy-in day."""
    calendar = fields.text("calendar", most=16)
    rules = fail_rules_of(read.books, calendar)
    if rules is None:
        raise NoView("no_fail_rules", f"calendar {calendar} does not exist, or has no rules for settlement fails")
    named: dict[str, list[bytes]] = {}
    for key, row in read.books.rows(CategoryRow, CategoryRow.prefix(calendar_key(calendar))):
        named.setdefault(row.category, []).append(key[17:33])
    categories = tuple(
        CategoryLine(each.category, rate_text(each.rate), each.cfi, tuple(named.get(each.category, ())))
        for each in rules.rates
    )
    return FailRules(
        calendar, rules.by, rules.money, rules.publishers, categories, rate_text(rules.cash_rate), rules.greatest_age,
        rules.buy_in_days, rules.retry_minutes,
    )  # fmt: skip


def penalties(read: Reading, fields: Fields) -> Penalties:
    """A page of the penalties that a party pays or gets, and of those on the trades that it instructed."""
    page = penalty_details(read, fields)
    return Penalties(page.accounts, tuple(line.penalty for line in page.lines), page.next)


def penalty_details(read: Reading, fields: Fields) -> PenaltyDetails:
    """A page of a party's penalties, each with its cause and the party's own reference."""
    party, after = fields.binary("party", 32), optional(fields, "after", PART_KEY_WIDTH)
    listed = tuple(read.accounts_for("the penalties of", party))
    listed += tuple([each for each in read.managed(listed) if any(read.indexed(PENALTIES, {each}))])
    accounts, lines = set(listed), list[PenaltyDetail]()
    pager = Pager(read, 4)
    rows = (
        read.indexed(PENALTIES, accounts, after) if read.has_indexes else read.books.rows(Penalty, after=after or None)
    )
    for key, penalty in pager.rows(rows):
        row = require_instruction(read.books, key[1:33])
        if not accounts.isdisjoint((penalty.debtor, penalty.creditor, row.by)):
            line = _line(read, key[1:33], row, penalty)
            lines.append(PenaltyDetail(line, penalty.cause, side_reference(read.books, key[1:33], accounts)))
            if len(lines) == PAGE:
                return PenaltyDetails(listed, tuple(lines), key)
    return PenaltyDetails(listed, tuple(lines), pager.next)


def estimate_penalty(read: Reading, line: PenaltyLine) -> int | None:
    """Return the amount of a pending penalty at the prices published so far; None if it has no price or is charged."""
    if line.status != "pending":
        return None
    rows = (row for _, row in read.books.rows(Penalty, day_prefix(line.instruction, line.day)))
    wanted = line.debtor, line.creditor, line.asset, line.quantity
    penalty = next(row for row in rows if (row.debtor, row.creditor, row.asset, row.quantity) == wanted)
    block = replace(read.block, prices={})  # An estimate must not fix the price of any task.
    calendar = require_calendar(read.books, line.calendar)
    try:
        price, _ = reference_price(read.books, block, calendar, line.instruction, penalty)
    except InvalidInput:
        return None
    return with_amount(penalty, price).amount


def _line(read: Reading, identifier: bytes, row: InstructionRow, penalty: Penalty) -> PenaltyLine:
    return PenaltyLine(
        identifier, row.name, row.calendar, penalty.day, rate_text(penalty.rate), penalty.rate_days,
        penalty.debtor, penalty.creditor, penalty.asset, read.decimals(penalty.asset), penalty.quantity,
        penalty.money, read.decimals(penalty.money), penalty.value, penalty.amount, penalty.paid,
        penalty.reported_status,
    )  # fmt: skip


def buy_in_tasks(
    read: Reading, identifier: bytes, row: InstructionRow, about: str, accounts: set[bytes]
) -> Iterator[TaskLine]:
    """If the seller was at fault last, yield the buyer's task to buy in, and a warning for the seller."""
    books = read.books
    rules = fail_rules_of(books, row.calendar) if row.settlement is Settlement.FAILING else None
    if rules is None or not rules.buy_in_days:
        return
    found = [penalty for _, penalty in books.rows(Penalty, Penalty.prefix(identifier))]
    late = [each for each in found if each.day == found[-1].day and each.is_delivery]
    late = [each for each in late if each.debtor in accounts or each.creditor in accounts]
    if not late:
        return
    calendar, legs = require_calendar(books, row.calendar), legs_of(books, identifier)
    day = running_days_after(books, calendar, row.effective_day, rules.buy_in_days)
    for each in late:
        units = f"{units_text(read, legs[each.leg].amount, each.asset)} for {about} by the cut-off of {day_text(day)}"
        if each.creditor in accounts:
            what = f"unless {read.called(each.debtor)} delivers {units}, buy them elsewhere and cancel it"
            yield TaskLine("buy_in", identifier, each.creditor, calendar.cut_off_ms(day), what)
        if each.debtor in accounts:
            what = f"deliver {units}, or {read.called(each.creditor)} buys them in"
            yield TaskLine("deliver", identifier, each.debtor, calendar.cut_off_ms(day), what)


def unpriced_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Return tasks for the missing reference prices that these accounts must publish.

    If none of the accounts is a publisher, no penalty is read.
    """
    if not any(accounts.intersection(row.terms.publishers) for _, row in read.books.rows(FailRulesRow)):
        return iter(())
    if not read.block.has(Gate.VIEW_INDEXES):
        return price_tasks(read, read.scheduled(DueKind.ASSESS_PENALTIES), accounts)
    items, unpriced = [], read.queued(UNPRICED_PENALTIES, {EVERYBODY}, DueKind.ASSESS_PENALTIES)
    for identifier in {key[1:33]: None for key, _ in unpriced}:
        calendar = require_calendar(read.books, require_instruction(read.books, identifier).calendar)
        items.append(DueItem(after_cut_off_ms(calendar, read.block.time_ms), DueKind.ASSESS_PENALTIES, identifier))
    return price_tasks(read, sorted(items, key=attrgetter("time_ms")), accounts)


def price_tasks(read: Reading, items: list[DueItem], accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield one task for each reference price that penalties lack. It names no trade: publishers may not read it."""
    missing: dict[tuple[bytes, bytes, bytes, int], int] = {}
    for item in items:
        row = read.books.row(InstructionRow, item.reference)
        rules = None if row is None else fail_rules_of(read.books, row.calendar)
        for publisher in accounts.intersection(rules.publishers if rules else ()):
            for _, penalty in read.books.rows(Penalty, Penalty.prefix(item.reference)):
                if penalty.status is PenaltyStatus.UNPRICED:
                    missing.setdefault((publisher, penalty.asset, penalty.money, penalty.day), item.time_ms)
    for (publisher, asset, money, day), time_ms in missing.items():
        has_currency = read.block.has(Gate.PRICES_HAVE_CURRENCIES)
        name = price_name(read.books, asset, money, currency_of(money)) if has_currency else asset_text(asset)
        what = f"penalties wait for the price of {name} on {day_text(day)}"
        yield TaskLine("publish_value", asset, publisher, time_ms, what)


def debt_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a task for the penalties that an account owes, with the reason why they are unpaid."""
    for key, mandate in read.indexed(MANDATES, accounts):
        owed = sum(penalty.amount - penalty.paid for _, _, penalty in debts_of(read.books, key[1:33]))
        if not owed:
            continue
        if not mandate.daily_limit and responsible_broker(read.books, read.block, mandate.account):
            task, why = "authorise_penalties", "the sub-account has no mandate, and none of its broker has paid them"
        elif not mandate.daily_limit:
            task, why = "authorise_penalties", "there is no mandate to debit them"
        elif mandate.debited >= mandate.daily_limit:
            task, why = "authorise_penalties", "the daily limit of the mandate is used up"
        else:
            task, why = "cover", "the money is missing or blocked; it is tried after the next cut-off"
        what = f"penalties of {units_text(read, owed, mandate.money)} are owed in {mandate.calendar}: {why}"
        yield TaskLine(task, key[1:33], mandate.account, 0, what)
