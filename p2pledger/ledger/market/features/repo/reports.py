"""The entries of repos in tasks, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.market.feature import (
    CashFlow,
    Receivable,
    direction,
)
from p2pledger.ledger.market.features.repo.cover import pledges_of
from p2pledger.ledger.market.features.repo.delivery import Delivery
from p2pledger.ledger.market.features.repo.legs import step, with_late_days
from p2pledger.ledger.market.features.repo.rows import (
    AgreementOf,
    AgreementRow,
    DebtRow,
    calendar_under,
    debts_under,
    repos_under,
)
from p2pledger.ledger.market.features.repo.views import repo_tasks
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield failed deliveries, margin calls, unpaid debts and missing prices."""
    for item in read.scheduled(DueKind.REPO, DueKind.REPO_MARGIN, DueKind.REPO_DEBT):
        yield from repo_tasks(read, item, accounts)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the cash and the equivalent securities of running repos, their pledges, and debts."""
    books = read.books
    for _, agreement in books.rows(AgreementRow):
        terms = agreement.terms
        if not read.scope.may_read_any((terms.by, terms.other)):
            continue
        repos = [repo for repo in repos_under(books, terms.id) if repo.is_running]
        for repo in repos:
            yield Receivable(repo.buyer, repo.seller, repo.money, "loans", repo.cash)
            if repo.passes_title:
                yield Receivable(repo.seller, repo.buyer, repo.asset, "loans", repo.units)
        for pledge in pledges_of(books, terms, repos):
            creditor = terms.other if pledge.account == terms.by else terms.by
            yield Receivable(creditor, pledge.account, pledge.asset, "secured", pledge.units)
    for _, debt in books.rows(DebtRow):
        if read.scope.may_read_any((debt.payer, debt.payee)):
            yield Receivable(
                debt.payee, debt.payer, debt.money, "overdue" if debt.delay.why else "payments", debt.amount
            )


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the remaining legs of open repos, and debts. A repo without an end date has no repurchase yet."""
    books = read.books
    keys = (key for account in accounts for key, _ in books.rows(AgreementOf, AgreementOf.prefix(account)))
    for agreement in sorted({key[33:65] for key in keys}):
        calendar = calendar_under(books, agreement)
        today = calendar.day_of(read.place.time_ms)
        for row in repos_under(books, agreement):
            row = with_late_days(row, today)
            while row.due_day:
                day, delivery = calendar.business_day_from(max(row.due_day, today)), Delivery()
                row = step(read.place, row, day, delivery)[-1]
                for (asset, account), amount in delivery.owned.items():
                    if account in accounts:
                        yield CashFlow(asset, day, amount, "repo")
        for debt in debts_under(books, agreement):
            day = 0 if debt.delay.why else calendar.day_of(debt.next_ms)
            yield CashFlow(debt.money, day, direction(accounts, debt.payee, debt.payer) * debt.amount, "repo")
