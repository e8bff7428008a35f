"""The entries of repos in tasks, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.corporate_actions import open_actions_of, payable, require_action
from p2pledger.market.feature import (
    CashFlow,
    Receivable,
    direction,
)
from p2pledger.market.features.corporate_actions.forecast import unannounced_actions
from p2pledger.market.features.repo.cover import margin_of, pledges_of
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.indexes import LATE_REPOS, REPO_DEBTS, WAITING_AGREEMENTS
from p2pledger.market.features.repo.legs import step, with_closed_days, with_late_days
from p2pledger.market.features.repo.rows import (
    AgreementOf,
    AgreementRow,
    RepoRow,
    calendar_under,
    debts_under,
    repos_under,
    require_agreement,
)
from p2pledger.market.features.repo.views import repo_tasks
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.indexes import Index
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.repos import IncomeTo
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield failed deliveries, margin calls, unpaid debts and missing prices."""
    indexes: dict[DueKind, Index[Any]] = {
        DueKind.REPO: LATE_REPOS,
        DueKind.REPO_MARGIN: WAITING_AGREEMENTS,
        DueKind.REPO_DEBT: REPO_DEBTS,
    }
    for kind, index in indexes.items():
        for key, row in read.queued(index, accounts, kind):
            yield from repo_tasks(read, DueItem(row.next_ms, kind, key[1:33]), accounts)


def agreements_of(read: Reading, accounts: Iterable[bytes]) -> list[bytes]:
    keys = (key for account in accounts for key, _ in read.books.rows(AgreementOf, AgreementOf.prefix(account)))
    return sorted({key[33:65] for key in keys})


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the cash and the equivalent securities of running repos, their pledges, and debts."""
    books = read.books
    own = (require_agreement(books, identifier) for identifier in agreements_of(read, read.subjects))
    for agreement in own if read.subjects else (row for _, row in books.rows(AgreementRow)):
        terms = agreement.terms
        if not read.scope.may_read_any((terms.by, terms.other)):
            continue
        repos = [repo for repo in repos_under(books, terms.id) if repo.is_running]
        for repo in repos:
            yield Receivable(repo.buyer, repo.seller, repo.money, "loans", repo.cash)
            for asset, units in repo.collateral.items() if repo.passes_title else ():
                yield Receivable(repo.seller, repo.buyer, asset, "loans", units)
        for pledge in pledges_of(books, terms, repos):
            creditor = terms.other if pledge.account == terms.by else terms.by
            yield Receivable(creditor, pledge.account, pledge.asset, "secured", pledge.units)
    for _, debt in read.indexed(REPO_DEBTS, read.subjects or None):
        if read.scope.may_read_any((debt.payer, debt.payee)):
            yield Receivable(
                debt.payee, debt.payer, debt.money, "overdue" if debt.delay.why else "payments", debt.total
            )


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the remaining legs, margin, income and debts of open repos. One without an end date has no repurchase."""
    books = read.books
    for agreement in agreements_of(read, accounts):
        calendar = calendar_under(books, agreement)
        today = calendar.business_day_from(calendar.day_of(read.block.time_ms))
        last_days = []
        for row in repos_under(books, agreement):
            yield from _manufactured_income(read, calendar, row, accounts)
            row, day = with_late_days(row, today), 0
            while row.due_day:
                day, delivery = calendar.business_day_from(max(row.due_day, today)), Delivery()
                row = step(read.block, with_closed_days(read.block, calendar, row, day), day, delivery)[-1]
                for (asset, account), amount in delivery.owned.items():
                    if account in accounts:
                        yield CashFlow(asset, day, amount, "repo")
            last_days.append(0 if row.is_open else day)
        yield from _margin(read, calendar, require_agreement(books, agreement), last_days, accounts)
        for debt in debts_under(books, agreement):
            day = 0 if debt.delay.why else calendar.day_of(debt.next_ms)
            yield CashFlow(debt.money, day, direction(accounts, debt.payee, debt.payer) * debt.total, "repo")


def _margin(
    read: Reading, calendar: CalendarRow, row: AgreementRow, last_days: list[int], accounts: set[bytes]
) -> Iterator[CashFlow]:
    """Yield the margin calls, which the ledger takes in money at their deadlines. Margin returns with the last repo."""
    last_day = max(last_days) if last_days and all(last_days) else 0
    for call in row.open_calls:
        called_day = calendar.day_of(call.deadline_ms)
        if call.debtor in accounts and not 0 < last_day < called_day:
            yield CashFlow(row.terms.money, called_day, -call.amount, "margin")
            if last_day:
                yield CashFlow(row.terms.money, last_day, call.amount, "margin")
    for pledge in margin_of(read.books, row.terms) if last_day else ():
        if pledge.account in accounts:
            yield CashFlow(pledge.asset, last_day, pledge.units, "margin")


def _manufactured_income(
    read: Reading, calendar: CalendarRow, row: RepoRow, accounts: set[bytes]
) -> Iterator[CashFlow]:
    """Yield the expected income of the collateral that is not a debt yet.

    The forecast of corporate actions credits this income to today's holder, and these cash flows pass it on to the
    other side. Under a transfer of title it goes to the seller, even if the repo ends before the record date.
    """
    if not row.is_running or not (row.passes_title or row.income is IncomeTo.BUYER):
        return
    payer, payee = (row.buyer, row.seller) if row.passes_title else (row.seller, row.buyer)
    actions = [
        require_action(read.books, each) for asset in row.collateral for each in open_actions_of(read.books, asset)
    ]
    actions += [each for asset in row.collateral for each in unannounced_actions(read, asset)[0]]
    last_day = row.roll_to or row.end_day
    for action in actions:
        has_ended = not row.passes_title and last_day and calendar.settlement_ms(last_day) < action.record_ms
        if action.terms.kind is not ActionKind.REDEMPTION and row.noted_ms < action.record_ms and not has_ended:
            amount = direction(accounts, payee, payer) * payable(action.terms, row.collateral[action.terms.asset])
            yield CashFlow(action.terms.money, calendar.day_of(action.pay_ms), amount, "repo")
