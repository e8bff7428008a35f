"""Netting markets: their terms, members, and settlement attempt times.

A market is a calendar. Without a ``MarketRow`` it settles gross. The core reads the cycle, mode and times from the same
row (``native/market/calendars.c``): keep both in sync.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key, require_calendar
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.holdings.buckets import Bucket, Spot
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.names import object_id

__all__ = [
    "MOST_MEMBERS",
    "MarketRow",
    "Member",
    "first_attempt_ms",
    "market_key_of",
    "market_of",
    "member_of",
    "next_cycle_ms",
    "operator_of",
]

MOST_MEMBERS: Final = 1_024
"""Members of one market. The cover of one of them is shared among all others in one block."""
MAX_MARKETS: Final = 256
"""Markets with terms of netting, from rules version 5 on. The end of a record date reads them all."""
DEFAULT_KIND: Final = 10
"""The kind of a default's row (``features/netting/defaults.py``), which settlement and the core test for."""
_COVER: Final = b"netting cover".ljust(16, b"\0")
_CYCLE: Final = b"netting cycle".ljust(16, b"\0")


@dataclass(frozen=True, slots=True)
class MarketRow(PartRow):
    """Under the key of its calendar: the fields of ``set_netting``, the version of these ``terms``, the number of its
    newest ``cycle``, and how many ``members`` it has."""

    table: ClassVar[Table] = Table.NETTING
    kind: ClassVar[int] = 1

    cycle: int
    mode: NettingMode
    times: tuple[int, ...]
    name: str
    money: bytes
    central_counterparty: bytes
    eligible: tuple[Eligible, ...]
    publishers: tuple[bytes, ...]
    greatest_age: int
    terms: int = 1
    members: int = 0

    @property
    def id(self) -> bytes:
        """The 16 bytes with which the keys of its rows begin."""
        return calendar_key(self.name)

    @property
    def cover_spot(self) -> Spot:
        return Spot(Bucket.PLEDGED, self.id + _COVER)

    @property
    def pay_in_spot(self) -> Spot:
        """Where net debits lie while a cycle closes. The scheduled task of its cycles has the same reference."""
        return Spot(Bucket.PAID_IN, self.id + _CYCLE)


@dataclass(frozen=True, slots=True)
class Member(PartRow):
    """Under a market and an account that has agreed to its terms."""

    table: ClassVar[Table] = Table.NETTING
    kind: ClassVar[int] = 2

    cap: int
    is_in_default: bool = False


@dataclass(frozen=True, slots=True)
class WrittenOff(PartRow):
    """Under the identifier of a clearing obligation: the sum that its creditor has written off, which is a loss."""

    table: ClassVar[Table] = Table.NETTING
    kind: ClassVar[int] = 13

    amount: int


def written_off(books: Books, obligation: bytes) -> int:
    row = books.row(WrittenOff, WrittenOff.key(obligation))
    return 0 if row is None else row.amount


def note_write_off(books: Books, obligation: bytes, amount: int) -> None:
    books.put(WrittenOff, WrittenOff.key(obligation), WrittenOff(min(written_off(books, obligation) + amount, U64_MAX)))


def default_id(market: MarketRow, account: bytes) -> bytes:
    return object_id(DeclareDefault.code, account, market.id)


def has_defaulted(books: Books, market: MarketRow, account: bytes) -> bool:
    """Return whether an account was ever declared in default in this market."""
    key = bytes((DEFAULT_KIND,)) + Member.key(default_id(market, account))[1:]
    return books.read(Table.NETTING, key) is not None


def market_key_of(reference: bytes) -> bytes:
    """The key of the market that has a spot of this reference. Any other reference gives the key of no row."""
    return MarketRow.key(reference[:16] if reference[16:] in (_COVER, _CYCLE) else reference)


def market_of(books: Books, name: str) -> MarketRow | None:
    """The terms of the market of a calendar; None where nobody has set any."""
    return books.row(MarketRow, MarketRow.key(calendar_key(name))) if name else None


def member_of(books: Books, market: MarketRow, account: bytes) -> Member | None:
    return books.row(Member, Member.key(market.id, account)) if market.members else None


def operator_of(books: Books, market: MarketRow) -> bytes:
    """Who admits members, closes cycles and declares defaults: the central counterparty, else the calendar's owner."""
    return acting_for(books, market.central_counterparty or require_calendar(books, market.name).owner)


def next_cycle_ms(books: Books, calendar: CalendarRow, day: int, time_ms: int) -> int:
    """The first settlement time or close of a cycle that is before neither ``time_ms`` nor ``day``."""
    latest_ms = calendar.next_settlement_ms(day, time_ms)
    market = market_of(books, calendar.name)
    if market is None:
        return latest_ms
    first = calendar.business_day_from(max(day, calendar.day_of(time_ms)))
    for each in (first, calendar.business_day_from(first + 1)):
        cut_off = calendar.minutes_of(each)[1]
        for minute in market.times:
            if calendar.opening_minute <= minute < cut_off and calendar.time_ms(each, minute) >= time_ms:
                return min(latest_ms, calendar.time_ms(each, minute))
    return latest_ms


def first_attempt_ms(books: Books, calendar: CalendarRow, day: int, time_ms: int) -> int:
    """When an instruction for ``day`` that is matched now is tried: at once where cash alone is netted."""
    market = market_of(books, calendar.name)
    if market is not None and market.mode is NettingMode.CASH:
        return max(time_ms, calendar.opening_ms(day))
    return next_cycle_ms(books, calendar, day, time_ms)
