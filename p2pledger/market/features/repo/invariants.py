"""Invariants of repos."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.reorganisations import converting_among
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow, RepoRow, RepoUnder
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.due import DueKind, is_scheduled
from p2pledger.primitives.market.buckets import Bucket


def check_repos(state: Readable) -> Iterator[str]:
    """Check that agreements list and count their open repos, and that each next step and each debt is scheduled."""
    books = Books(state)
    repos = [row for _, row in books.rows(RepoRow) if row.is_open]
    if {RepoUnder.key(row.agreement, row.id) for row in repos} != {key for key, _ in books.rows(RepoUnder)}:
        yield "the agreements do not list the open repos"
    counts = Counter(row.agreement for row in repos)
    for _, agreement in books.rows(AgreementRow):
        if agreement.open_count != counts[agreement.terms.id]:
            yield f"agreement {agreement.terms.id.hex()} has miscounted its open repos"
    for row in repos:
        if row.due_day and not is_scheduled(books, row.next_ms, DueKind.REPO, row.id):
            yield f"repo {row.id.hex()} lacks its scheduled task"
    pledged = Counter[tuple[bytes, bytes, bytes]]()
    for row in repos:
        if row.is_running and not row.passes_title and not converting_among(books, row.collateral):
            pledged.update({(asset, row.seller, row.pledged_under): units for asset, units in row.collateral.items()})
    for (asset, seller, reference), units in pledged.items():
        if amount_in(books, asset, seller, Spot(Bucket.PLEDGED, reference)) != units:
            yield f"the units pledged under {reference.hex()} differ from the collateral of its repos"
    for _, debt in books.rows(DebtRow):
        if not is_scheduled(books, debt.next_ms, DueKind.REPO_DEBT, debt.id):
            yield f"debt {debt.id.hex()} lacks its scheduled task"
