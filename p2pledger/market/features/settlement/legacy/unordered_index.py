"""The index of unmatched instructions before ``Gate.ORDERED_MATCHING``.

An instruction is indexed under two digests. One covers the mandatory fields; of its first 256 rows the nearest cash
amount wins, then an identical reference, then the smaller identifier. The other covers only the parties, and finds near
matches, so that both sides learn which field differs.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import TradeId
from p2pledger.market.features.settlement.search.terms import (
    MAX_COUNTERPARTS,
    Statement,
)


def find(books: Books, mine: Statement) -> bytes | None:
    """Return the counterparty's matching instruction, or None."""
    best: tuple[int, bool, bytes] | None = None
    for looked_at, (key, other) in enumerate(books.rows(Statement, mine.exact_digest(reverse=True))):
        if looked_at == MAX_COUNTERPARTS:
            break
        if mine.agrees(other, "amounts") and mine.agrees(other, "reference"):
            apart = sum(abs(one - two) for one, two in zip(mine.amounts, other.amounts, strict=True))
            found = apart, mine.reference != other.reference, key[32:]
            best = found if best is None else min(best, found)
            if best[:2] == (0, False):
                break  # Later identifiers cannot be better.
    return None if best is None else best[2]


def wait(books: Books, identifier: TradeId, mine: Statement) -> None:
    """Add an unmatched instruction to MATCHING, where its counterpart will look for it."""
    for digest in mine.digests():
        books.put(Statement, digest + identifier, mine)


def strike_counterpart(books: Books, identifier: bytes, mine: Statement) -> None:
    """Remove the counterpart that ``find`` has found from MATCHING. Its mandatory fields equal those of ``mine``."""
    for digest in mine.digests(reverse=True):
        books.put(Statement, digest + identifier, None)
