"""The sum of all stakes under pos, and its moving average (rules version 5).

The difficulty adapts to the stake only as blocks are made, so a chain that loses its stake too fast stalls. The moving
average estimates the stake to which the difficulty has adapted: each block moves it towards the sum by 1 /
``difficulty_window`` of the difference. A withdrawal is refused unless a sixteenth of the average stays staked. Some
stakes have no running node, so the same limit also applies to the stake of the recent producers alone.

Stakes win by coin-age, which a withdrawal can reduce much more than it reduces the amount. So the row also records the
coin-age that the newest block withdrew, from which ``pos.py`` lowers the difficulty.

Anybody can put a stake behind a new key, so the first blocks under these rules add up STAKED a page at a time. Each new
stake advances the sum by one more key, so that new stakes cannot keep the sum unfinished.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import ClassVar, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import PartRow, Staked, Table
from p2pledger.primitives.deferred import dataclass

KEYS_PER_PAGE: Final = 1_024
MAX_SLOWDOWN: Final = 16
_RECENT_BLOCKS: Final = 64


@dataclass(frozen=True, slots=True)
class StakeTotal(PartRow):
    """A single row. Until it is complete, ``amount`` covers only the keys up to ``after``, and there is no average."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 216

    amount: int = 0
    average: int = 0
    after: bytes = b""
    is_complete: bool = False
    withdrawn: bytes = b""
    """The coin-age withdrawn in the newest block: 32 bytes, big-endian, or empty for 0."""
    withdrawn_amount: int = 0
    """The total amount of the stakes that were withdrawn in the newest block."""
    producers: tuple[bytes, ...] = ()
    """The keys that made the last 64 blocks, oldest first."""
    producing: int = 0
    """The total stake on the keys in ``producers``."""
    producing_average: int = 0

    @property
    def withdrawn_coin_age(self) -> int:
        return int.from_bytes(self.withdrawn, "big")

    @property
    def has_too_few_producers(self) -> bool:
        """Whether too few producers are recorded to show which stakes are active.

        A list that is one entry short counts as full, because a simulated block records no producer.
        """
        return len(self.producers) < _RECENT_BLOCKS - 1


_KEY: Final = StakeTotal.key()


def stake_total(books: Books) -> StakeTotal | None:
    """Return the row with the total stake; None before rules version 5, and under engines other than pos."""
    return books.row(StakeTotal, _KEY)


def advance_total(branch: core.Branch, window: int, producer: bytes | None = None) -> None:
    """Update the total stake at the start of a block: record its producer, and move the averages.

    While the total is still being built, another page of staked keys is added to it.
    """
    books = Books(branch)
    row = stake_total(books) or StakeTotal()
    producers = row.producers[1 - _RECENT_BLOCKS :] + (() if producer is None else (producer,))
    producing = _sum_stakes(books, producers)
    average = _next_moving_average(row.producing_average, producing, window)
    row = replace(
        row,
        withdrawn=b"",
        withdrawn_amount=0,
        producers=producers,
        producing=producing,
        producing_average=max(average, producing) if row.has_too_few_producers else average,
    )
    if row.is_complete:
        row = replace(row, average=_next_moving_average(row.average, row.amount, window))
    books.put(StakeTotal, _KEY, row if row.is_complete else _add_next_keys(books, row, KEYS_PER_PAGE))
    books.post(branch)


def _sum_stakes(books: Books, keys: tuple[bytes, ...]) -> int:
    return sum(books.staked(key).amount for key in set(keys))


def _next_moving_average(average: int, amount: int, window: int) -> int:
    window = max(2, window)  # A block lowers the difficulty to a sixth at most.
    rest = abs(average - amount) * (window - 1) // window
    return amount + (rest if average > amount else -rest)


def add_to_total(books: Books, key: bytes, change: int, withdrawn_coin_age: int = 0) -> None:
    """Update the total stake, if it is kept, after the stake on a key has changed by ``change``."""
    if (row := stake_total(books)) is None:
        return
    if withdrawn_coin_age:
        withdrawn = (row.withdrawn_coin_age + withdrawn_coin_age).to_bytes(32, "big")
        row = replace(row, withdrawn=withdrawn, withdrawn_amount=row.withdrawn_amount - change)
    if key in row.producers:
        row = replace(row, producing=row.producing + change)
    if row.is_complete or key <= row.after:
        row = replace(row, amount=row.amount + change)
    books.put(StakeTotal, _KEY, row if row.is_complete else _add_next_keys(books, row, 1))


def _add_next_keys(books: Books, row: StakeTotal, count: int) -> StakeTotal:
    page = list(islice(books.rows(Staked, after=row.after or None), count))
    amount = row.amount + sum(staked.amount for _, staked in page)
    if len(page) == count:
        return replace(row, amount=amount, after=page[-1][0])
    return replace(row, amount=amount, average=amount, after=b"", is_complete=True)


def check_total(version: Readable) -> list[str]:
    """Report a sum that differs from STAKED."""
    books = Books(version)
    if (row := stake_total(books)) is None:
        return []
    if (producing := _sum_stakes(books, row.producers)) != row.producing:
        return [f"the stake on recent producers is {row.producing}, but their stakes add up to {producing}"]
    amount = sum(staked.amount for key, staked in books.rows(Staked) if row.is_complete or key <= row.after)
    return [] if amount == row.amount else [f"the total stake is {row.amount}, but the stakes add up to {amount}"]
