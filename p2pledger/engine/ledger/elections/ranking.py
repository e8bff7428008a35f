"""The dpos candidates sorted by stake, so that an election reads only the top of the list (rules version 5).

Anybody can put a stake behind a new key, so the number of candidates is unlimited. The ranking is a sorted copy of
table STAKED, without the keys reported in EVIDENCE. The first blocks under these rules build it a page at a time. Until
it is complete, elections keep the current delegates. Each change of a stake ranks one more key, so that new stakes
cannot keep the ranking unfinished.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import PartRow, Staked, Table
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass

KEYS_PER_PAGE: Final = 1_024


@dataclass(frozen=True, slots=True)
class Ranked(PartRow):
    """A ranking row. Its key is 2^64 - 1 minus the candidate's stake, followed by the candidate's key."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 145


@dataclass(frozen=True, slots=True)
class Ranking(PartRow):
    """The single row that records how far the ranking of candidates has been built.

    All keys up to ``after`` are ranked, and so is every key whose stake has changed since the ranking began.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 146

    after: bytes = b""
    is_complete: bool = False


_PROGRESS_KEY: Final = Ranking.key()


def _rank_key(key: bytes, amount: int) -> bytes:
    return Ranked.key((U64_MAX - amount).to_bytes(8, "big"), key)


def rerank(books: Books, key: bytes, before: int) -> None:
    """Update the ranking, if there is one, after a key's stake has changed or evidence was reported against it.

    ``before`` is the key's earlier stake.
    """
    if books.row(Ranking, _PROGRESS_KEY) is not None:
        _update_rank(books, key, before)
        rank_next_keys(books, 1)


def _update_rank(books: Books, key: bytes, before: int) -> None:
    books.put(Ranked, _rank_key(key, before), None)
    if (amount := books.staked(key).amount) and not books.has_evidence_against(key):
        books.put(Ranked, _rank_key(key, amount), Ranked())


def rank_next_keys(books: Books, count: int = 0) -> None:
    """Rank the next ``count`` keys, by default a page, unless the ranking is complete."""
    count = count or KEYS_PER_PAGE
    row = books.row(Ranking, _PROGRESS_KEY) or Ranking()
    if row.is_complete:
        return
    page = list(islice(books.rows(Staked, after=row.after or None), count))
    books.put(Ranking, _PROGRESS_KEY, Ranking(page[-1][0]) if len(page) == count else Ranking(is_complete=True))
    for key, staked in page:
        _update_rank(books, key, staked.amount)


def is_ranking_in_progress(books: Books) -> bool:
    """Return whether the ranking is begun and not complete."""
    return (row := books.row(Ranking, _PROGRESS_KEY)) is not None and not row.is_complete


def candidates(books: Books) -> Iterator[bytes]:
    """Yield the keys that have a stake and no evidence against them, by descending stake and then by key."""
    if (books.row(Ranking, _PROGRESS_KEY) or Ranking()).is_complete:
        return (key[9:41] for key, _ in books.rows(Ranked))
    stakes = sorted((-row.amount, key) for key, row in books.rows(Staked))
    return (key for _, key in stakes if not books.has_evidence_against(key))


def check_ranking(version: Readable) -> list[str]:
    """Return a message if the ranking contradicts the tables STAKED and EVIDENCE.

    An unfinished ranking is first completed in memory.
    """
    books = Books(version)
    expected = set()
    if books.row(Ranking, _PROGRESS_KEY) is not None:
        while not (books.row(Ranking, _PROGRESS_KEY) or Ranking()).is_complete:
            rank_next_keys(books)
        expected = {
            _rank_key(key, row.amount) for key, row in books.rows(Staked) if not books.has_evidence_against(key)
        }
    return (
        [] if {key for key, _ in books.rows(Ranked)} == expected else ["the candidates are not ranked by their stakes"]
    )
