"""The value that passes in the close-out of a contract is the balance of docs/reference/protocol/contracts.md."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from fractions import Fraction
from functools import partial
from typing import TYPE_CHECKING

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus, MarginRow, Owed
from p2pledger.market.features.obligations.rows import DebtCause
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.names import asset_id, asset_text
from tests.market.walk.books.prices import close_out_price, price_of
from tests.market.walk.books.records import Task, published
from tests.market.walk.books.schedules import MAX_SHIFT_DAYS

if TYPE_CHECKING:
    from tests.market.walk.books.contracts import Deal

Range = tuple[Fraction, Fraction]
"""The least and the most that the side ``by`` may get. The books know only bounds for a penalty."""


def check_close_out(
    task: Task, deal: Deal, paid: Mapping[bytes, int], short: set[bytes], counts: Counter[str]
) -> Iterator[str]:
    """``paid`` went to the side ``by``; ``short`` are the sides that could not pay."""
    books, agreed, today = task.before, deal.agreed, task.local_day(deal.terms.calendar)
    margin, is_forward = books.row(MarginRow, MarginRow.key(task.reference)), deal.terms.contractType == "FXOUT"
    money = margin.terms.money if margin else asset_id(deal.terms.currency2 if is_forward else deal.terms.currency)
    price, owed = partial(price_of, books, agreed, money, today), Counter()
    late_price = price
    if task.rules_version >= 9:
        price = partial(close_out_price, books, agreed, money, today, since_ms=task.time_ms)
        due_day = task.after.row(ContractRow, ContractRow.key(task.reference)).owed_at // 86_400
        due_ms = require_calendar(books, deal.terms.calendar.removeprefix("NC")).settlement_ms(due_day)
        late_price = partial(price, since_ms=due_ms)
    for row, change in task.debts:
        if row.reference == task.reference and row.cause in (DebtCause.CONTRACT, DebtCause.COLLATERAL):
            owed[row.asset] += change if row.creditor == agreed.by else -change
    if margin and margin.terms.mark:
        mark = published(books, agreed, margin.terms.mark, today) or 0
        last = [(each.total if each.payer == agreed.other else -each.total) for each in _open(task)]
        ranges = [(each, each) for each in (mark * 10 ** books.asset(money).decimals, *last)]
        ranges += [_with_fine(deal, each, deal.terms.statusDate // 86_400, today) for each in last]
    elif deal.schedule is None or (is_forward and margin):
        return
    elif not is_forward:
        ranges = list(_loan_balances(deal, money, today))
    elif books.asset(security := asset_id(deal.terms.currency)).flags & AssetFlag.MATURED:
        return
    elif price(security) is None:
        if task.rules_version >= 7 and not _is_dissolved(task):
            yield from _unpriced_forward(deal, paid, owed, today)
        elif any(owed.values()):
            yield "a forward without a price left an obligation"
        return
    else:
        ranges = list(_forward_losses(task, deal, late_price, short, today))
    got = Counter(paid)
    got.update(owed)
    if unpriced := [asset_text(asset) for asset, units in got.items() if units and price(asset) is None]:
        yield f"collateral without a price passed for good: {unpriced}"
        return
    value = sum(units * price(asset) for asset, units in got.items() if units)
    counts["close-outs of contracts whose value the books computed"] += bool(value)
    if not any(least - 2 - len(got) <= value <= most + 2 + len(got) for least, most in ranges):
        wanted = sorted({(round(least), round(most)) for least, most in ranges})
        yield f"a close-out is worth {float(value):.2f} instead of one of {wanted}"


def _is_dissolved(task: Task) -> bool:
    return task.after.row(ContractRow, ContractRow.key(task.reference)).status is ContractStatus.DISSOLVED


def _unpriced_forward(deal: Deal, paid: Mapping[bytes, int], owed: Counter[bytes], today: int) -> Iterator[str]:
    """Both legs are paid or stay owed."""
    (exchange,) = deal.schedule
    for asset, amount in exchange.amounts.items():
        if abs(paid.get(asset, 0) + owed[asset] - amount) > 1 + deal.max_fine(amount, exchange.day, today):
            yield f"a forward without a price lost its leg in {asset_text(asset)}"


def _open(task: Task) -> tuple[Owed, ...]:
    return task.after.row(ContractRow, ContractRow.key(task.reference)).owed


def _with_fine(deal: Deal, amount: Fraction, since: int, today: int) -> Range:
    fine = deal.max_fine(amount, since, today) * (deal.payer_of(amount) in deal.late)
    return (amount, amount + fine) if amount > 0 else (amount - fine, amount)


def _loan_balances(deal: Deal, money: bytes, today: int) -> Iterator[Range]:
    """Yield the balance for each run of events that may be late: these, the principal, and its interest until today."""
    schedule = deal.schedule
    last_day = min(today, schedule[-1].day)
    for start in deal.positions:
        if not start:  # The loan was never paid out.
            yield Fraction(0), Fraction(0)
            continue
        for end in range(start, len(schedule) + 1):
            late, after = schedule[start:end], schedule[end - 1]
            if late and after.day > today + MAX_SHIFT_DAYS * deal.may_precede:
                break
            amount = sum(each.amounts[money] for each in late)
            least, most = _with_fine(deal, amount, late[0].day, today) if late else (0, 0)
            # Nothing accrues while the lender is late, or beyond a maturity that the calendar has moved forward.
            days = max(0, last_day - after.day) * (amount * after.principal >= 0)
            for count in range(days + 1) if deal.may_precede else (days,):
                outstanding = after.principal * (1 + deal.daily_rate * count) + after.accrued
                yield least + outstanding, most + outstanding


def _forward_losses(task: Task, deal: Deal, price, short: set[bytes], today: int) -> Iterator[Range]:
    """Yield the loss of the side that did not default, at the published price."""
    if _is_dissolved(task) and task.rules_version < 7:
        yield Fraction(0), Fraction(0)
        return
    (exchange,) = deal.schedule
    worth = sum(amount * price(asset) for asset, amount in exchange.amounts.items())
    fine = deal.max_fine(min(exchange.amounts.values()), exchange.day, today)
    least, most = worth - fine * (deal.agreed.by in deal.late), worth + fine * (deal.agreed.other in deal.late)
    if _is_dissolved(task):
        yield least, most
        return
    for defaulter in short:
        bound = max if defaulter == deal.agreed.other else min
        yield bound(0, least), bound(0, most)
