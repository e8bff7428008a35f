"""The rows of MATCHING that an instruction has if it has waited since before rules version 5.

They stay until a task has moved them into the ordered index. ``legacy/unordered_index.py`` explains their keys.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.search.terms import MATCHING_FIELDS, MAX_NEIGHBOURS, Statement


def strike(books: Books, identifier: bytes, mine: Statement) -> None:
    """Remove an instruction from MATCHING, because it is matched or cancelled."""
    for digest in mine.digests():
        books.put(Statement, digest + identifier, None)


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
