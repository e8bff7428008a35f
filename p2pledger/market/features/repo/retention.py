"""A repo is finished when it has ended, was cancelled, replaced or closed out. Its master agreement stays."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import needs_of_action
from p2pledger.market.conditions.needed import Need
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.repo.rows import DebtRow, RepoRow, repos_under
from p2pledger.market.rule import BlockContext


def _finished_ms(books: Books, key: bytes, row: RepoRow) -> int | None:
    return None if row.is_open else 0


def _retire(books: Books, block: BlockContext, key: bytes, row: RepoRow) -> int:
    """Delete a finished repo, unless a successor or the rest of a partial delivery still pledges under its identifier.

    Regulatory orders find such a pledge through this row.
    """
    others = repos_under(books, row.agreement) if row.pledged_under == row.id and not row.passes_title else []
    if all(each.pledged_under != row.id for each in others):
        books.put(RepoRow, key, None)
        remember(books, block, row.id, row.start_day)
    return 1 + len(others)


def needs_of_debt(books: Books, block: BlockContext, key: bytes, row: DebtRow) -> Iterator[Need]:
    """Yield the need to retain the corporate action behind a debt of manufactured income. Collection reads its
    terms.
    """
    return needs_of_action(books, row.action)


RETENTIONS: Final = (Retention(RepoRow, _finished_ms, _retire),)
