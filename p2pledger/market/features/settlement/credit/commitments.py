"""Committed positions: units of one holding set aside for one venue, in the bucket COMMITTED.

A position has three parts:

    used       to be delivered by the venue's open trades; held until those trades end
    reserved   reserved by the venue for future trades; held until it releases them or the day ends
    unused     the holder may withdraw them at any time

A position committed by the holder is *capped*: the venue's trades can use only these units. A position created only by
the venue's reservations is uncapped, and keeps no unused units. It binds only while the venue has authority.

A regulatory order that seizes committed units ends the position and frees all its units. Open trades still count as
used, so ``used`` may exceed the balance; they settle from free units, or fail.
"""

from __future__ import annotations

from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.reading.indexes import request_indexing
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import OBJECT_TAG, tagged_hash
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class CommitmentRow(PartRow):
    """The counters of a committed position in the table CREDIT, keyed by account, asset and venue.

    ``peak`` is the maximum of ``used`` so far, and ``freed`` the total that ended trades have released.
    """

    table: ClassVar[Table] = Table.CREDIT
    kind: ClassVar[int] = 4

    reference: bytes
    is_capped: bool = False
    reserved: int = 0
    used: int = 0
    peak: int = 0
    freed: int = 0
    ends_ms: int = 0
    """The time from which the position accepts no new trades."""

    @property
    def spot(self) -> Spot:
        return Spot(Bucket.COMMITTED, self.reference)

    def is_consent(self, block: BlockContext) -> bool:
        """Return whether the venue may use these units without the account's authority."""
        return self.is_capped or not block.has(Gate.REVOKED_AUTHORITY_ENDS)


@dataclass(frozen=True, slots=True)
class Position(PartRow):
    """Identifies a committed position: account, asset and venue. It is stored in CREDIT under its spot's reference."""

    table: ClassVar[Table] = Table.CREDIT
    kind: ClassVar[int] = 5

    account: bytes
    asset: bytes
    venue: bytes

    @property
    def reference(self) -> bytes:
        return tagged_hash(OBJECT_TAG, bytes((CommitUnits.code,)) + self.account + self.asset + self.venue)

    def read(self, books: Books) -> CommitmentRow | None:
        return books.row(CommitmentRow, CommitmentRow.key(self.account, self.asset, self.venue))

    def write(self, books: Books, row: CommitmentRow) -> None:
        books.put(CommitmentRow, CommitmentRow.key(self.account, self.asset, self.venue), row)

    def units(self, books: Books, row: CommitmentRow) -> int:
        """Return all units in the position's spot."""
        return amount_in(books, self.asset, self.account, row.spot)

    def available(self, books: Books, row: CommitmentRow) -> int:
        """Return the units available for new trades: the reserved and the unused ones."""
        return max(0, self.units(books, row) - row.used)

    def unused(self, books: Books, row: CommitmentRow) -> int:
        return max(0, self.available(books, row) - row.reserved)

    def draw(self, books: Books, row: CommitmentRow, amount: int, leg: int | None = None) -> tuple[CommitmentRow, int]:
        """Return the row after a new trade has used its reservation, and the part of the amount that is covered.

        Refuse with ``over_limit`` if a part is uncovered although the position is capped.
        """
        part = min(amount, self.available(books, row))
        if part < amount and row.is_capped:
            where = "committed position in " if leg is None else f"leg {leg}: committed position in "
            raise Refused(Reason.OVER_LIMIT, where + asset_text(self.asset))
        return replace(row, reserved=max(0, row.reserved - part)), part

    def set_aside(self, books: Books, block: BlockContext, row: CommitmentRow, amount: int, operation: int) -> None:
        """Move free units into the position. It refuses as ``move`` does."""
        account = self.account
        move(books, block, Movement(self.asset, account, FREE_SPOT, account, row.spot, amount, Cause.OWNER, operation))

    def give_back(self, books: Books, block: BlockContext, row: CommitmentRow, amount: int, operation: int) -> None:
        """Return units from the position to the holder's free units. No guard refuses that."""
        if amount:
            asset, account = self.asset, self.account
            move(books, block, Movement(asset, account, row.spot, account, FREE_SPOT, amount, Cause.RETURN, operation))


def new_position(books: Books, block: BlockContext, position: Position) -> CommitmentRow:
    """Return the first row of a position, for the caller to write."""
    books.put(Position, Position.key(position.reference), position)
    request_indexing(books, block, CommitmentRow.table)
    return CommitmentRow(position.reference)


def open_position(
    books: Books, block: BlockContext, position: Position, calendar_name: str, operation: int
) -> CommitmentRow:
    """Return a position's row for today, for the caller to write. An open position keeps its end time."""
    calendar = require_calendar(books, calendar_name)
    row = position.read(books)
    if row is None:
        row = new_position(books, block, position)
    elif block.time_ms < row.ends_ms:
        return row
    else:  # Scheduled tasks may have a backlog, but yesterday's units must not carry over.
        row = return_unused(books, block, position, row, operation)
    midnight_ms = calendar.time_ms(calendar.day_of(block.time_ms) + 1, 0)
    ends_ms = min(max(midnight_ms, block.time_ms + 1), U64_MAX)
    schedule(books, ends_ms, DueKind.RETURN_COMMITTED, row.reference)
    return replace(row, ends_ms=ends_ms)


def return_unused(
    books: Books, block: BlockContext, position: Position, row: CommitmentRow, operation: int
) -> CommitmentRow:
    """Write a position's row, and release its unused units unless it is capped.

    The position ends if its day is over, or if it is neither capped nor has a reservation.
    """
    if block.time_ms >= row.ends_ms or not (row.is_capped or row.reserved):
        row = _ended(books, row)
    position.write(books, row)
    if not row.is_capped:
        position.give_back(books, block, row, position.unused(books, row), operation)
    return row


def _ended(books: Books, row: CommitmentRow) -> CommitmentRow:
    unschedule(books, row.ends_ms, DueKind.RETURN_COMMITTED, row.reference)
    return replace(row, is_capped=False, reserved=0, ends_ms=0)


def _named(books: Books, reference: bytes) -> tuple[Position, CommitmentRow]:
    position = books.row(Position, Position.key(reference))
    assert position is not None, "the state is broken: committed units belong to no position"
    row = position.read(books)
    assert row is not None, "the state is broken: a position has no counters"
    return position, row


def return_due(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: returns unused units when the day ends, or a trade ends without taking them."""
    return_unused(books, block, *_named(books, reference), 0)
    return 1


def end_position(books: Books, block: BlockContext, position: Position, row: CommitmentRow) -> None:
    """End a position before its day does. Only the units of its open trades stay."""
    return_unused(books, block, position, _ended(books, row), 0)


def end_for_order(books: Books, block: BlockContext, reference: bytes) -> None:
    """End a position from which a regulatory order takes units. All of its units become free."""
    position, row = _named(books, reference)
    position.write(books, _ended(books, row))
    position.give_back(books, block, row, position.units(books, row), Order.code)
