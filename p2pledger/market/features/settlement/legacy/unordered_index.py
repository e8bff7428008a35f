"""The index of unmatched instructions before ``Gate.ORDERED_MATCHING``.

An instruction is indexed under two digests. One covers the mandatory fields; of its first 256 rows the nearest cash
amount wins, then an identical reference, then the smaller identifier. The other covers only the parties, and finds near
matches, so that both sides learn which field differs.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.matching.terms import (
    MATCHING_FIELDS,
    MAX_COUNTERPARTS,
    MAX_NEIGHBOURS,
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


def nearest(books: Books, mine: Statement) -> tuple[bytes, str] | None:
    """Return the counterparty's waiting instruction that agrees in most fields, with an ISO reason; None if none waits.

    The reason is that of the first field that differs.
    """
    best: tuple[int, bytes, str] | None = None
    for looked_at, (key, other) in enumerate(books.rows(Statement, mine.parties_digest(reverse=True))):
        if looked_at == MAX_NEIGHBOURS:
            break
        differing = [field for field in MATCHING_FIELDS if not mine.agrees(other, field.name)]
        if differing and (best is None or len(differing) < best[0]):
            best = len(differing), key[32:], differing[0].iso_reason
    return None if best is None else best[1:]


def wait(books: Books, identifier: bytes, mine: Statement) -> None:
    """Add an unmatched instruction to MATCHING, where its counterpart will look for it."""
    for digest in mine.digests():
        books.put(Statement, digest + identifier, mine)


def strike(books: Books, identifier: bytes, mine: Statement) -> None:
    """Remove an instruction from MATCHING, because it is matched or cancelled."""
    for digest in mine.digests():
        books.put(Statement, digest + identifier, None)


def strike_counterpart(books: Books, identifier: bytes, mine: Statement) -> None:
    """Remove the counterpart that ``find`` has found from MATCHING. Its mandatory fields equal those of ``mine``."""
    for digest in mine.digests(reverse=True):
        books.put(Statement, digest + identifier, None)
