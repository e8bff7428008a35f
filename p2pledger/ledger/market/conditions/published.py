"""Published prices and rates. A publisher can give only one value for a name and day."""

from __future__ import annotations

import hashlib
from typing import ClassVar, Final

from p2pledger.contracts.decimals import number_of
from p2pledger.contracts.moments import DAY
from p2pledger.contracts.observed import Observed, UnnamedValue
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.needed import first_kept_day
from p2pledger.ledger.tables import PartRow, Table
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import day_text

__all__ = ["Published", "PublishedValue", "published_key"]

_LAST_DAY: Final = 2**32 - 1


@dataclass(frozen=True, slots=True)
class PublishedValue(PartRow):
    """Under a publisher, the SHA-256 of a name, and a day, counted backwards: so the newest comes first."""

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 4

    name: str
    day: int
    value: str


def published_key(publisher: bytes, name: str, day: int) -> bytes:
    """The key of what a publisher says of a day."""
    return PublishedValue.key(series_of(publisher, name), _backwards(day))


def series_of(publisher: bytes, name: str) -> bytes:
    """Return the 64 bytes under which a publisher's values of one name stand."""
    return publisher + name_digest(name)


def newest_value(books: Books, series: bytes, day: int) -> PublishedValue | None:
    """Return the newest value of a series up to a day, however old."""
    after = PublishedValue.key(series, _backwards(day + 1))
    return next((row for _, row in books.rows(PublishedValue, PublishedValue.prefix(series), after)), None)


def name_digest(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()


def _backwards(day: int) -> bytes:
    return (_LAST_DAY - day).to_bytes(4, "big")


@dataclass(frozen=True, slots=True)
class Published(Observed):
    """What a contract is told on the ledger: by the first of its publishers who is not silent."""

    books: Books | None = None
    publishers: tuple[bytes, ...] = ()
    greatest_age: int = 0
    """In days."""

    def value(self, code: str, moment: int, term: str) -> int:
        """The newest value up to the day of a moment. InvalidInput ``not_observed`` if none is young enough."""
        assert self.books is not None, "nothing is told without books"
        day = moment // DAY
        for publisher in self.publishers:
            if not isinstance(code, str):
                raise UnnamedValue(term)
            series = series_of(publisher, code)
            if 0 <= day < first_kept_day(self.books, series):
                break  # This publisher may have had a value, so the next one must not answer.
            row = newest_value(self.books, series, day)
            if row is not None and row.day + self.greatest_age >= day:
                return number_of(row.value)
        raise InvalidInput(f"{code} of {day_text(day)}", why=f"{term} names it", code="not_observed")
