"""The state of the latest market-wide stop (``features/orders/stop.py``), for the rules that must allow for it."""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.deferred import dataclass

CURE_MS: Final = 3_600_000
"""The grace period, in milliseconds, after a market-wide stop that lasted more than a minute.

A deadline within this period counts as missed because of the stop.
"""


@dataclass(frozen=True, slots=True)
class MarketStop(PartRow):
    """The latest market-wide stop, in a single row.

    ``until_ms`` is the stop's last moment. ``resumed_ms`` is 0 until the postponed tasks have been queued again.

    Stops that follow each other closely share ``began_ms``, and those less than a day apart share ``series_ms``.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 213

    order: bytes
    began_ms: int
    until_ms: int
    series_ms: int
    resumed_ms: int = 0

    @property
    def is_long(self) -> bool:
        return self.until_ms - self.began_ms > MIN_PAUSE_MS

    def hits(self, deadline_ms: int) -> bool:
        """Return whether a deadline falls in the stop or shortly after it.

        "Shortly" is an hour if the stop lasted more than a minute, and otherwise the stop's own length.
        """
        if self.is_long:
            return self.began_ms < deadline_ms < (self.resumed_ms or self.until_ms) + CURE_MS
        return self.began_ms < deadline_ms <= 2 * self.until_ms - self.began_ms


STOP_KEY: Final = MarketStop.key()


def current_stop(books: Books) -> MarketStop | None:
    row = books.row(MarketStop, STOP_KEY)
    return None if row is None or row.resumed_ms else row


def is_stopped(state: Readable) -> bool:
    return state.get(MarketStop.table, STOP_KEY) is not None and current_stop(Books(state)) is not None


def stopped_ms(books: Books, block: BlockContext, due_ms: int) -> int:
    """Return the milliseconds since the latest market-wide stop began, if it delayed a task due at ``due_ms``.

    Return 0 if the stop did not delay the task, or has not ended.
    """
    row = books.row(MarketStop, STOP_KEY)
    if row is None or not row.resumed_ms:
        return 0
    return block.time_ms - row.began_ms if row.hits(due_ms) or (row.is_long and due_ms <= row.began_ms) else 0


def resumed_ms(books: Books) -> int:
    """Return when business resumed after the latest stop; 0 if there was none, or it is in force."""
    row = books.row(MarketStop, STOP_KEY)
    return 0 if row is None else row.resumed_ms


def is_hit(books: Books, deadline_ms: int) -> bool:
    """Return whether a deadline falls in the latest stop, which may be in force, or just after it."""
    row = books.row(MarketStop, STOP_KEY)
    return row is not None and row.hits(deadline_ms)
