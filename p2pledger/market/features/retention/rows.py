"""The rows of the sweep that retires finished records.

They hold its progress, the time at which it first saw a finished row, and a Merkle root of the rows that a block
retired.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.schemas import since


@dataclass(frozen=True, slots=True)
class Sweep(PartRow):
    """The schedule of the retention sweep: when its next pass over each kind of row is due.

    The row also keeps the two network parameters from which that schedule was computed.

    While a round is in progress ``started_ms`` is not 0, and it retires rows that finished by ``before_ms``. Its
    current pass has reached the key ``after``, and has kept no row that finished before ``earliest_ms``.
    ``row_count`` is the number of rows in the swept tables after the round's latest block.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 62

    retention_days: int
    duplicate_window_days: int
    due_ms: tuple[int, ...]
    started_ms: int = 0
    before_ms: int = 0
    earliest_ms: int = 0
    after: bytes = b""
    row_count: Annotated[int, since(9)] = 0


@dataclass(frozen=True, slots=True)
class Bookmark(PartRow):
    """The position after which the further ordered passes of a UTC day start. The key is the table of their rows.

    The rows up to it are long overdue, because other records need them.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 68

    day: int = 0
    after: bytes = b""


@dataclass(frozen=True, slots=True)
class Sighting(PartRow):
    """A finished row that has no finish time of its own, and when the sweep first saw it. The key is the row's hash."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 63

    row_table: int
    row_key: bytes
    time_ms: int


@dataclass(frozen=True, slots=True)
class RetiredRoot(PartRow):
    """The latest block that retired rows, their number, and the Merkle root (RFC 9162) over their sorted leaves.

    No record that finished after ``until_ms`` has retired, whatever the retention period was.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 64

    height: int
    count: int
    root: bytes
    until_ms: int


@dataclass(frozen=True, slots=True)
class Remnant(PartRow):
    """Marks a retired instruction whose legs, affirmations or successors are still in the state.

    The successors are its first ``pieces`` parts and allocations, and its ``sides`` with a central counterparty.
    ``pair`` joins the identifiers of its followers.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 66

    pair: bytes
    trade_day: int
    pieces: int = 0
    sides: tuple[bytes, ...] = ()


def leaf_of(table: int, key: bytes, value: bytes) -> bytes:
    """Return the leaf of a retired row. The table fixes the width of the key."""
    return bytes((table,)) + key + value


def sighting_key(table: int, key: bytes, value: bytes) -> bytes:
    """Return the key of a row's ``Sighting``. The key hashes the row's value too, so a changed row counts as newly
    seen.
    """
    return Sighting.key(sha256(leaf_of(table, key, value)).digest())
