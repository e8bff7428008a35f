"""The rulebook: the authorisation rules common to all networks.

Each operation declares its *article*. An article has a name, which refusals carry, and grants the operation
to roles or to the keeper of the register concerned. An article without grants admits anyone who can sign for the
accounts that the operation's rule names. Further requirements (being a party to the trade, holding the lock) are in
that rule.

Networks narrow the rulebook with permissions (``permissions.py``). A vote may change the roles of an article that is
not fixed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import groupby
from types import MappingProxyType
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import operation_name


@dataclass(frozen=True, slots=True)
class Article:
    """A rulebook article: a group of operations, and the roles or the register's keeper that may perform them.

    A ``fixed`` article cannot be changed by a vote or narrowed by a permission.
    """

    name: str
    operations: tuple[str, ...]
    roles: tuple[Role, ...] = ()
    keeper: bool = False
    fixed: bool = False

    @property
    def open_to_all(self) -> bool:
        return not self.roles and not self.keeper

    def exists_in(self, rules_version: int) -> bool:
        """Return whether any of the article's operations exists in a rules version."""
        kinds = [kind for kind in OPERATIONS.values() if kind.exists_in(rules_version)]
        return any(operation_name(kind) in self.operations for kind in kinds)


_LISTED_LAST: Final = frozenset({18, 22, 57, 58, 59, 67, 68, 69, 98, 99, 100, 101, 124, 168})
"""The codes of the operations that come last in their article's list; all others are in code order.

This keeps the order that the released view ``rulebook`` has.
"""


def _articles() -> Iterator[Article]:
    kinds = sorted(OPERATIONS.values(), key=lambda kind: (kind.article, kind.code in _LISTED_LAST, kind.code))
    for terms, own in groupby(kinds, lambda kind: kind.article):
        yield Article(terms.name, tuple(map(operation_name, own)), terms.roles, terms.keeper, terms.fixed)


ARTICLES: Final = tuple(_articles())
"""All articles, by number. Together they name every operation once."""

BOOK: Final[Mapping[str, Article]] = MappingProxyType(
    {operation: article for article in ARTICLES for operation in article.operations}
)
"""Maps each operation's name to its rulebook article."""


@dataclass(frozen=True, slots=True)
class ArticleRow(PartRow):
    """The roles to which a vote has granted a rulebook article, keyed by the article's name."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 3

    roles: tuple[str, ...]


def as_voted(books: Books, article: Article) -> Article:
    """Return the article with the roles that a vote has set, if any.

    The compiled core needs no such look-up, because it never evaluates an article that names roles.
    """
    row = books.row(ArticleRow, ArticleRow.key(article.name.encode())) if article.roles else None
    return article if row is None else replace(article, roles=tuple(map(Role, row.roles)))


def name_of(code: int) -> str | None:
    """Return the name of the operation with this code, or None."""
    kind = OPERATIONS.get(code)
    return None if kind is None else operation_name(kind)


@cache
def article_of(code: int) -> Article:
    """Return the article that governs an operation. Raise AssertionError if it has none."""
    name = name_of(code) or ""
    assert name in BOOK, f"the rulebook says nothing about operation {code} ({name})"
    return BOOK[name]
