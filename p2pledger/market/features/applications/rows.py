"""The rows of an application. They share the table of programs, with kinds from 32 on."""

from __future__ import annotations

from typing import Annotated, ClassVar, NamedTuple

from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.applications import STORE_KIND
from p2pledger.primitives.schema.schemas import since


@dataclass(frozen=True, slots=True)
class StoreRow(PartRow):
    """A value of the application's store, under its encoded key."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = STORE_KIND

    value: bytes


@dataclass(frozen=True, slots=True)
class ApplicationVersion(PartRow):
    """A version that is or was in force, keyed by its number in 4 bytes. ``height`` is that of its first block."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 34

    name: str
    digest: bytes
    height: int


@dataclass(frozen=True, slots=True)
class ScheduledCall(PartRow):
    """A waiting wake-up, keyed by its reference (``wake_ups.py``). One without a number has no ``time_ms`` either."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 35

    method: str
    arguments: bytes
    time_ms: Annotated[int, since(10)] = 0


@dataclass(frozen=True, slots=True)
class LastWakeUp(PartRow):
    """The number of the newest wake-up, and how many numbered ones are waiting. There is at most one such row."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 40

    number: int
    waiting: int


@dataclass(frozen=True, slots=True)
class ApplicationEvent(PartRow):
    """One of the newest events, keyed by its number in 8 bytes."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 36

    height: int
    time_ms: int
    transaction: bytes
    name: str
    fields: bytes


@dataclass(frozen=True, slots=True)
class LastEvent(PartRow):
    """The number of the newest event, and how many events the state has beyond its window. There is at most one."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 37

    number: int
    excess: Annotated[int, since(10)] = 0


@dataclass(frozen=True, slots=True)
class CallResultRow(PartRow):
    """The result of a recent call. It is keyed by height (8 bytes), transaction, and the call's place in that (1).

    A transaction's only operation has no row if it has returned None.
    """

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 38

    time_ms: int
    value: bytes
    caller: Annotated[bytes, since(10)] = b""


@dataclass(frozen=True, slots=True)
class KeyedResultRow(PartRow):
    """Like ``CallResultRow``, but kept longer: for a call with an idempotency key, or of a draft or a request."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 39

    time_ms: int
    value: bytes
    caller: Annotated[bytes, since(10)] = b""


@dataclass(frozen=True, slots=True)
class SavedValue(PartRow):
    """The row of the store that an unfinished migration has replaced, under the same key. Empty if there was none."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 46

    row: bytes


class ApplicationPayment(NamedTuple):
    """The purpose of a movement to or from the application's account."""

    method: str
