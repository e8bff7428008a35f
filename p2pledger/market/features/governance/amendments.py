"""The present terms of the records that governance changes amend."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.amendments import TermsReader, if_present
from p2pledger.market.conditions.cross_ledger import LedgerLink, LinkStatus
from p2pledger.market.conditions.permissions import Permission, permission_key
from p2pledger.market.conditions.rulebook import ARTICLES, as_voted
from p2pledger.market.features.governance.rows import BylawRow, voting_rule
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.changes import (
    Change,
    LinkLedger,
    SeatValidator,
    SetArticle,
    SetBylaw,
    SetPermission,
    SetRoles,
    SetVotingRule,
)
from p2pledger.primitives.market.parties import RoleNumber
from p2pledger.primitives.schema.amendments import WithState


def permission_terms(books: Books, name: str) -> Sequence[object]:
    return if_present(books.row(Permission, permission_key(name)))


def _seat_terms(books: Books, name: str) -> Sequence[object]:
    return [seat for seat in books.validators_in_force(U64_MAX).members if seat.name == name][:1]


def _link_terms(books: Books, ledger: bytes) -> Sequence[object]:
    if (row := books.row(LedgerLink, LedgerLink.key(ledger))) is None:
        return ()
    limits = row.trust_period_ms // 1_000, row.max_open, row.max_per_party, row.caps
    terms = LinkLedger(row.name, ledger, row.epoch_blocks, (), 0, *limits, row.restarts)
    is_as_admitted = row.status is LinkStatus.OPEN and not row.reseatings
    return (terms if is_as_admitted else WithState(terms, (int(row.status), row.reseatings)),)


def role_numbers(names: Iterable[str]) -> tuple[RoleNumber, ...]:
    return tuple(sorted(RoleNumber[name.upper()] for name in names))


def _member_terms(books: Books, member: bytes) -> Sequence[object]:
    row = books.row(Party, member)
    return () if row is None else (SetRoles(member, role_numbers(row.roles)),)


def _article_terms(books: Books, name: str) -> Sequence[object]:
    articles = [as_voted(books, article) for article in ARTICLES if article.name == name and article.roles]
    return [SetArticle(name, role_numbers(article.roles)) for article in articles]


CHANGE_TERMS: Final[Mapping[type[Change], TermsReader]] = {
    SeatValidator: _seat_terms,
    SetArticle: _article_terms,
    SetBylaw: lambda books, name: if_present(books.row(BylawRow, BylawRow.key(name.encode()))),
    SetPermission: permission_terms,
    SetRoles: _member_terms,
    SetVotingRule: lambda books, question: (voting_rule(books, question),),
    LinkLedger: _link_terms,
}
