"""Who pays if several sides are short at the cut-off: securities are checked before money (rules version 8).

A failing trade is retried only when the holding that it lacks is funded. A holding that is checked earlier may run
short meanwhile. The attempt therefore notes what each of those would pay, and their balances are copied after every
block until the cut-off. The assessment reads the copies, however late it runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, require_asset
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import calendar_key, require_calendar
from p2pledger.market.features.settlement.fails.outages import as_of_cut_off
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.queue.listing import MAX_HOLDINGS, deliveries_of
from p2pledger.market.features.settlement.queue.rows import free_units
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind


@dataclass(frozen=True, slots=True)
class CutOffBalance(PartRow):
    """A holding's free units, until a day's cut-off. The key is the holding, the calendar and the day (4 bytes)."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 21

    calendar: str
    day: int
    free: int
    checks: int
    """The number of rows that refer to it."""


@dataclass(frozen=True, slots=True)
class CoverCheck(PartRow):
    """The penalties that replace a day's pending ones, if a holding has fewer than ``needed`` units at the cut-off.

    The key is the instruction, the day (4 bytes) and the position of the check (1 byte).
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 22

    balance: bytes
    """The key of its ``CutOffBalance``."""
    needed: int
    penalties: tuple[Penalty, ...]

    @property
    def holding(self) -> bytes:
        return self.balance[1:49]


def checked_before(books: Books, legs: Sequence[LegRow], short: LegRow) -> list[bytes]:
    """Return the delivering holdings that are checked before a leg's: securities first, then in the legs' order."""
    if short is legs[0] and require_asset(books, short.asset).kind is not AssetKind.MONEY:
        return []
    holdings = sorted(deliveries_of(legs), key=lambda each: require_asset(books, each[:16]).kind is AssetKind.MONEY)
    return holdings[: holdings.index(short.asset + short.giver)][:MAX_HOLDINGS]


def follow_balance(books: Books, holding: bytes, calendar: str, day: int) -> bytes:
    """Have a holding's balance copied until a day's cut-off, for one more check. Return the key of the copy."""
    key = CutOffBalance.key(holding, calendar_key(calendar), day.to_bytes(4))
    checks = earlier.checks if (earlier := books.row(CutOffBalance, key)) else 0
    books.put(CutOffBalance, key, CutOffBalance(calendar, day, free_units(books, holding), checks + 1))
    return key


def copy_balance(before: Books, books: Books, place: BlockContext, holding: bytes) -> None:
    """After a block, update the copies of a balance whose cut-off has not passed, or still waits for a backlog."""
    due_ms = min(next_due_ms(before.state) or place.time_ms, place.time_ms)
    for key, row in list(books.rows(CutOffBalance, CutOffBalance.prefix(holding))):
        now_ms = as_of_cut_off(before, place, row.calendar, due_ms).as_of_ms
        if now_ms <= require_calendar(books, row.calendar).cut_off_ms(row.day):
            books.put(CutOffBalance, key, replace(row, free=free_units(books, holding)))


def take_checks(books: Books, identifier: bytes, day: int) -> list[tuple[CoverCheck, int]]:
    """Delete a trade's checks for a day. Return them in order, each with its holding's balance."""
    taken = []
    for key, check in list(books.rows(CoverCheck, CoverCheck.prefix(identifier, day.to_bytes(4)))):
        balance = books.row(CutOffBalance, check.balance)
        assert balance is not None, "the state is broken: a check without its balance"
        rest = replace(balance, checks=balance.checks - 1)
        books.put(CutOffBalance, check.balance, rest if rest.checks else None)
        books.put(CoverCheck, key, None)
        taken.append((check, balance.free))
    return taken
