"""Records which old published values and corporate actions open business may still read.

No row lists its readers: a late trade claims any income since its dates, and a contract reads the newest value up to
any of its days. A periodic survey (``features/retention/survey.py``) therefore reads all open business, and records
the first day that it needs. Older needs are kept by *subject*, so that one forgotten trade holds back only the actions
of its own asset.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.forms import Formed

EVERY_SUBJECT: Final = b""


@dataclass(frozen=True, slots=True)
class Need(Formed):
    """The first day from which a subject's records are needed.

    The subject is an asset, a publisher, or a name's digest.
    """

    subject: bytes
    day: int


@dataclass(frozen=True, slots=True)
class Needed(PartRow):
    """The result of the last survey: all records from ``day`` on are needed, and the older ones in ``earlier``.

    New business must not need a day before ``limit_day``, which a survey raises when it starts.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 70

    limit_day: int = 0
    day: int = 0
    earlier: tuple[Need, ...] = ()


@dataclass(frozen=True, slots=True)
class FirstKept(PartRow):
    """Keyed by a series of daily records: its first kept day. Earlier days have retired, and cannot be stated again."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 72

    day: int


def needed(books: Books) -> Needed:
    """Return the result of the last survey. Before the first one, everything is needed."""
    return books.row(Needed, Needed.key()) or Needed()


def first_needed_day(books: Books, *subjects: bytes) -> int:
    """Return the first day for which open or future business may read a record of any of these subjects."""
    row = needed(books)
    return min([row.day, *(need.day for need in row.earlier if need.subject in subjects)])


def first_kept_day(books: Books, series: bytes) -> int:
    row = books.row(FirstKept, FirstKept.key(series))
    return 0 if row is None else row.day


def keep_from(books: Books, series: bytes, day: int) -> None:
    """Record that a series' days before ``day`` retire."""
    if day > first_kept_day(books, series):
        books.put(FirstKept, FirstKept.key(series), FirstKept(day))
