"""Stores the markers of opening holdings (``primitives/market/opening_holdings.py``).

Anybody can compute a marker's identifier from a guessed holding, and can learn whether an account exists. So a marker
is not an account. Only the issuer's ``open`` and the query ``party`` read its row.
"""

from __future__ import annotations

from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import require_asset
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.opening_holdings import find_opening_issue


@dataclass(frozen=True, slots=True)
class MarkerRow(PartRow):
    """A marker, keyed by the identifier that its account would have."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 140

    holder: bytes
    asset: bytes
    poster: bytes
    """The account that posted the holding as a draft, and must recognise it in its next import; or empty."""


def make_marker(books: Books, operation: Open) -> MarkerRow | None:
    """Return the row for an operation that marks the opening holding at the end of its transaction, or else None."""
    last = books.signed.transaction.operations[-3:] if books.signed else ()
    issue = find_opening_issue(last) if operation in last else None
    if issue is None or operation.opener != require_asset(books, issue.asset).issuer:
        return None
    return MarkerRow(issue.target, issue.asset, books.draft_poster)


def sees_marker(books: Books, reader: Reader, identifier: bytes) -> bool:
    """Return whether a marker exists, and the reader may read its holding or its poster."""
    row = books.row(MarkerRow, MarkerRow.key(identifier))
    if row is None:
        return False
    return bool(reader.may_read(row.holder, row.asset) or (row.poster and reader.may_read(row.poster)))
