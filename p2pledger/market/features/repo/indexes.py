"""The indexes of repos, master agreements and debts: those that await an action, and open ones by asset."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow, RepoRow
from p2pledger.market.reading.asset_indexes import by_asset, without_money
from p2pledger.market.reading.indexes import Index


def _sides_if_late(books: Books, key: bytes, row: RepoRow) -> Iterator[bytes]:
    if row.next_ms and row.delay.why:
        yield from (row.seller, row.buyer)


def _accounts_if_waiting(books: Books, key: bytes, row: AgreementRow) -> Iterator[bytes]:
    if row.next_ms and row.called:
        yield from (row.terms.by, row.terms.other)
    if row.next_ms and row.untold:
        yield from row.terms.publishers


def _collateral_if_open(books: Books, key: bytes, row: RepoRow) -> Iterator[bytes]:
    if row.is_open:
        yield from row.collateral


def _accepted_assets(books: Books, key: bytes, row: AgreementRow) -> Iterator[bytes]:
    yield row.terms.money
    yield from (each.asset for each in (*row.terms.eligible, *row.received))


LATE_REPOS: Final = Index(19, RepoRow, _sides_if_late)
WAITING_AGREEMENTS: Final = Index(20, AgreementRow, _accounts_if_waiting)
REPO_DEBTS: Final = Index(21, DebtRow, lambda books, key, row: (row.payer, row.payee), 32)
BY_ASSET: Final = (
    by_asset(45, RepoRow, _collateral_if_open),
    by_asset(46, AgreementRow, _accepted_assets),
    by_asset(47, DebtRow, lambda books, key, row: without_money(books, row.money), 32),
)
