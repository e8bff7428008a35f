"""The identifiers of retired records, which stay for the duplicate window.

The window begins at the *horizon*, a UTC day that the sweep advances and that never moves back. An identifier is
refused until its day falls before the horizon, and a record dated before the horizon is refused too. A retired record
therefore cannot be entered again with its own date, whatever later votes do to the window.

The core checks the same rows (``native/market/retirement.c``): keep both in sync.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.engine.ledger.trade_records import has_records
from p2pledger.market.holdings.packed import MAX_ENTRIES, Page
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS, day_text

LAST_DAY: Final = 2**32 - 1
MAX_RETIRED_ENTRIES: Final = 24
"""The limit on a page of identifiers once trades have records. These pages are then the largest cost of retirement."""


@dataclass(frozen=True, slots=True)
class RetiredIds(Page):
    """A page of the set of retired records' identifiers.

    An entry's key is the first 16 bytes of an identifier. Its value is the day from which that identifier's duplicate
    window is counted.
    """

    kind: ClassVar[int] = 60
    key_width: ClassVar[int] = 16
    value_width: ClassVar[int] = 4

    entries: bytes


@dataclass(frozen=True, slots=True)
class Horizon(PartRow):
    """The first day of the window in which duplicate identifiers are refused. It exists once retention was enabled."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 61

    day: int


@dataclass(frozen=True, slots=True)
class Cancellation(PartRow):
    """Lists a cancelled or rejected instruction for the sweep. The key is the time of its end, and its identifier.

    ``trade_day`` distinguishes it from a later instruction that reuses the identifier.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 67

    trade_day: int


_HORIZON: Final = Horizon.key()


def list_cancellation(books: Books, block: BlockContext, identifier: bytes, trade_day: int, time_ms: int = 0) -> None:
    """Write a ``Cancellation`` for ``time_ms``, by default the block's time.

    None is needed if retention was never on, because the sweep's first pass reads every instruction.
    """
    if block.has(Gate.ORDERED_SWEEP) and books.row(Horizon, _HORIZON) is not None:
        key = Cancellation.key((time_ms or block.time_ms).to_bytes(8), identifier)
        books.put(Cancellation, key, Cancellation(trade_day))


def day_key(time_ms: int, days_before: int = 0) -> bytes:
    """Return the UTC day of a time, less ``days_before``, as 4 big-endian bytes.

    Rows with this key prefix sort by day, so that expired ones can be deleted as a range.
    """
    return max(0, min(time_ms // DAY_MS, LAST_DAY) - days_before).to_bytes(4, "big")


def horizon_day(books: Books) -> int:
    """Return the first day of the window in which duplicate identifiers are refused; 0 if retention was never on."""
    row = books.row(Horizon, _HORIZON)
    return 0 if row is None else row.day


def remember(books: Books, block: BlockContext, identifier: bytes, day: int = 0) -> None:
    """Keep an identifier for the duplicate window, counted from today or from the record's date if that is later."""
    day = min(max(day, block.time_ms // DAY_MS), LAST_DAY)
    max_entries = MAX_RETIRED_ENTRIES if has_records(books.state) else MAX_ENTRIES
    RetiredIds.add(books, identifier[: RetiredIds.key_width], day.to_bytes(4, "big"), max_entries)


def is_retired(books: Books, identifier: bytes) -> bool:
    """Return whether a record with this identifier was retired within the duplicate window."""
    horizon = books.row(Horizon, _HORIZON)
    day = None if horizon is None else RetiredIds.find(books, identifier[: RetiredIds.key_width])
    return horizon is not None and day is not None and int.from_bytes(day, "big") >= horizon.day


def require_not_retired(books: Books, identifier: bytes) -> None:
    """Refuse a new record with ``identifier_used`` if a retired one had its identifier."""
    if is_retired(books, identifier):
        raise Refused(Reason.IDENTIFIER_USED, "by a retired record")


def use_identifier(books: Books, block: BlockContext, identifier: bytes) -> None:
    """Register the identifier of an operation that stores no row, or refuse a repeat with ``identifier_used``.

    If retention is off, the identifier is remembered for ever.
    """
    day = RetiredIds.find(books, identifier[: RetiredIds.key_width])
    if day is not None and int.from_bytes(day, "big") >= horizon_day(books):
        raise Refused(Reason.IDENTIFIER_USED)
    remember(books, block, identifier)


def require_in_window(books: Books, day: int) -> None:
    """Refuse a new record with ``before_window`` if it is too old to be checked for a duplicate."""
    if day < (horizon := horizon_day(books)):
        raise Refused(Reason.BEFORE_WINDOW, f"the duplicate window begins on {day_text(horizon)}")


def missing(books: Books, identifier: bytes, unknown: Reason) -> Refused:
    """Return the refusal for an operation on a record that is not in the state.

    The reason is ``retired`` if the record was retired within the duplicate window, and otherwise ``unknown``.
    """
    return Refused(Reason.RETIRED if is_retired(books, identifier) else unknown)
