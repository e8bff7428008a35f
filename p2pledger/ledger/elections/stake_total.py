"""The sum of all stakes under pos, and its moving average (rules version 5).

The difficulty follows the stake only as blocks are made, so a chain that loses its stake too fast stalls. The average
stands for the stake to which the difficulty has adapted: each block closes one ``difficulty_window``-th of its distance
from the sum. A withdrawal must leave a sixteenth of it.

Anybody can put a stake behind a new key, so the first blocks under these rules add up STAKED a page at a time. Each new
stake adds up one more key, so that new stakes cannot keep the sum unfinished.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import ClassVar, Final

from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.tables import PartRow, Staked, Table
from p2pledger.primitives.deferred import dataclass

KEY_PAGE: Final = 1_024


@dataclass(frozen=True, slots=True)
class StakeTotal(PartRow):
    """A single row. Until it is complete, ``amount`` covers only the keys up to ``after``, and there is no average."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 216

    amount: int = 0
    average: int = 0
    after: bytes = b""
    is_complete: bool = False


_KEY: Final = StakeTotal.key()


def stake_total(books: Books) -> StakeTotal | None:
    """Return the row, or None under earlier rules and other engines."""
    return books.row(StakeTotal, _KEY)


def advance_total(books: Books, window: int) -> None:
    """At the start of a block, add up the next page of keys, or move the average towards the sum."""
    row = stake_total(books) or StakeTotal()
    if not row.is_complete:
        books.put(StakeTotal, _KEY, _with_next_keys(books, row, KEY_PAGE))
    elif distance := row.average - row.amount:
        rest = abs(distance) * (window - 1) // window
        books.put(StakeTotal, _KEY, replace(row, average=row.amount + (rest if distance > 0 else -rest)))


def add_to_total(books: Books, key: bytes, change: int) -> None:
    """Update the sum, if there is one, after a key's row in STAKED has changed by this amount."""
    if (row := stake_total(books)) is None:
        return
    if row.is_complete or key <= row.after:
        row = replace(row, amount=row.amount + change)
    books.put(StakeTotal, _KEY, row if row.is_complete else _with_next_keys(books, row, 1))


def _with_next_keys(books: Books, row: StakeTotal, count: int) -> StakeTotal:
    page = list(islice(books.rows(Staked, after=row.after or None), count))
    amount = row.amount + sum(staked.amount for _, staked in page)
    return StakeTotal(amount, after=page[-1][0]) if len(page) == count else StakeTotal(amount, amount, is_complete=True)


def check_total(version: Readable) -> list[str]:
    """Report a sum that differs from STAKED."""
    books = Books(version)
    if (row := stake_total(books)) is None:
        return []
    amount = sum(staked.amount for key, staked in books.rows(Staked) if row.is_complete or key <= row.after)
    return [] if amount == row.amount else [f"the total stake is {row.amount}, but the stakes add up to {amount}"]
