"""The lists of failing instructions that rules versions 5 to 7 kept, before the queue replaced them.

An instruction that failed before the upgrade stays on them until its next attempt. ``legacy/waiting.py`` explains them.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.debts import unreserved
from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.market.features.settlement.rows import InstructionRow, MatchingUpgrade, TradeId, legs_of
from p2pledger.market.features.settlement.timing.settings import fail_rules_of, open_day
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.names import object_id

_LAST_CHECK_MS: Final = 60_000


_MAX_PARTS: Final = 16
"""Before rules version 9, an instruction with so many parts waits for its full amount."""


@dataclass(frozen=True, slots=True)
class Waiting(PartRow):
    """A failing instruction that waits until a holding has enough free units.

    The key is the ``holding_id``, ``until_ms`` (8 bytes), ``needed`` (8 bytes) and ``instruction``.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 8

    instruction: bytes
    asset: bytes
    account: bytes
    needed: int
    until_ms: int

    def is_funded(self, books: Books, block: BlockContext) -> bool:
        return unreserved(books, block, self.account, self.asset) >= self.needed


@dataclass(frozen=True, slots=True)
class Blocked(PartRow):
    """An instruction of a real-time market that may become able to settle without new units, keyed by its id."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 226


def has_parts_left(books: Books, identifier: bytes) -> bool:
    return (books.row(Pieces, Pieces.key(identifier)) or Pieces()).parts < _MAX_PARTS


def holding_id(asset: bytes, account: bytes) -> bytes:
    return object_id(Settle.code, account, asset)


def forget_blocked(books: Books, identifier: TradeId) -> None:
    if books.row(Blocked, Blocked.key(identifier)) is not None:
        books.put(Blocked, Blocked.key(identifier), None)


def retry_released(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Have a failing instruction retried in the next block, because a hold on it was released."""
    if block.has(Gate.SETTLEMENT_QUEUE) and not _has_failed_before_queue(books, identifier, row):
        return
    if (until_ms := waits_until_ms(books, block, row)) is not None:
        leg = legs_of(books, identifier)[0]
        add_waiting(books, block, Waiting(identifier, leg.asset, leg.giver, 0, until_ms))


def _has_failed_before_queue(books: Books, identifier: TradeId, row: InstructionRow) -> bool:
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key()) or MatchingUpgrade()
    return row.entry.height < upgrade.height and queued_trade(books, identifier) is None


def waits_until_ms(books: Books, block: BlockContext, row: InstructionRow) -> int | None:
    calendar = require_calendar(books, row.calendar)
    if not block.has(Gate.RETRY_WHEN_FUNDED) or not (calendar.real_time or fail_rules_of(books, row.calendar)):
        return None
    day = open_day(calendar, block.time_ms)
    return None if day is None else calendar.cut_off_ms(day)


def add_waiting(books: Books, block: BlockContext, waiting: Waiting) -> None:
    holding, until_ms = holding_id(waiting.asset, waiting.account), min(waiting.until_ms, U64_MAX - 1)
    key = Waiting.key(holding, until_ms.to_bytes(8, "big"), waiting.needed.to_bytes(8, "big"), waiting.instruction)
    books.put(Waiting, key, replace(waiting, until_ms=until_ms))
    for time_ms in (block.time_ms, max(block.time_ms, until_ms - _LAST_CHECK_MS), until_ms, until_ms + 1):
        schedule(books, time_ms, DueKind.RETRY_FUNDED, holding)
