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
from p2pledger.primitives.schema.schemas import SchemaRecord

EVERY_SUBJECT: Final = b""


@dataclass(frozen=True, slots=True)
class Need(SchemaRecord):
    """The first day from which open business still needs a subject's records.

    The subject is an asset, a publisher, or the hash of a published value's name.
    """

    subject: bytes
    day: int


@dataclass(frozen=True, slots=True)
class Needed(PartRow):
    """The old records that open business still needs, as found by the last retention survey.

    All records from ``day`` on are needed. ``earlier`` lists the subjects that need older ones. New business must not
    need a day before ``limit_day``, which a survey raises when it starts.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 70

    limit_day: int = 0
    day: int = 0
    earlier: tuple[Need, ...] = ()


@dataclass(frozen=True, slots=True)
class FirstKept(PartRow):
    """The first day that is still stored of a series of daily records, keyed by the series.

    Earlier days have been retired, and cannot be entered again.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 72

    day: int


def needed(books: Books) -> Needed:
    """Return the result of the last retention survey. Before the first survey, all records count as needed."""
    return books.row(Needed, Needed.key()) or Needed()


def first_needed_day(books: Books, *subjects: bytes) -> int:
    """Return the first day for which open or future business may read a record of any of these subjects."""
    row = needed(books)
    return min([row.day, *(need.day for need in row.earlier if need.subject in subjects)])


def first_kept_day(books: Books, series: bytes) -> int:
    row = books.row(FirstKept, FirstKept.key(series))
    return 0 if row is None else row.day


def keep_from(books: Books, series: bytes, day: int) -> None:
    """Set the first stored day of a series, so that earlier days are retired. The day never moves back."""
    if day > first_kept_day(books, series):
        books.put(FirstKept, FirstKept.key(series), FirstKept(day))
