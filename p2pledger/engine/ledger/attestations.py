"""The ledger rows for elastic capacity that a validator reads in order to attest its latency (``node/attester.py``)."""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.deferred import dataclass

PERIOD_MS: Final = 600_000


@dataclass(frozen=True, slots=True)
class Period(PartRow):
    """The current period of elastic capacity: the block after which it began, and counts of the blocks since.

    The row is absent unless capacity is elastic.
    """

    table: ClassVar[Table] = Table.CAPACITY
    kind: ClassVar[int] = 1

    height: int = 0
    time_ms: int = 0
    blocks: int = 0
    full_blocks: int = 0
    percent_sum: int = 0


@dataclass(frozen=True, slots=True)
class Attested(PartRow):
    """The latency that a validator last attested in the current period. The row's key is the validator's node key."""

    table: ClassVar[Table] = Table.CAPACITY
    kind: ClassVar[int] = 2

    latency_ms: int


def current_period(books: Books) -> Period:
    """Return the current period of elastic capacity. Its fields are all zero unless capacity is elastic."""
    return books.row(Period, Period.key()) or Period()
