"""Executions: the events of trading orders, as a node's index stores and sends them (docs/integrating/history.md)."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.trading import MAX_REFERENCE_BYTES, MAX_SYMBOL_BYTES, Side, TimeInForce
from p2pledger.primitives.reasons import MAX_RULE_BYTES
from p2pledger.primitives.schema.field_types import AssetName, Digest
from p2pledger.primitives.schema.schemas import within

_OptionalId = Annotated[bytes, within(0, 32)]
_OwnReference = Annotated[str, within(0, MAX_REFERENCE_BYTES)]


class ExecutionKind(IntEnum):
    """What happened to a trading order."""

    ACCEPTED = 0
    REPLACED = 1
    """The order replaced an earlier one. No separate execution reports the end of the earlier order."""
    FILL = 2
    CANCELLED = 3
    EXPIRED = 4


class Liquidity(IntEnum):
    """The role of a trading order in a fill: resting in the book, incoming, or part of an auction."""

    NONE = 0
    RESTING = 1
    INCOMING = 2
    AUCTION = 3


@dataclass(frozen=True, slots=True)
class ExecutionEntry:
    """One event of a trading order. Amounts are in smallest units, and prices in 10^-8 of a currency unit.

    ``transaction``, ``number`` and ``trade`` count the block's transactions, executions and trades from 1; 0 means a
    scheduled task, or no trade. ``filled`` and ``value`` are the order's totals after this event, and include the
    orders that it replaced. ``reason`` and ``rule`` say why the ledger cancelled it.
    """

    transaction: int
    number: int
    kind: ExecutionKind
    book: Digest
    order: Digest
    account: Digest
    side: Side
    price: int
    quantity: int
    time_in_force: TimeInForce
    expires_ms: int
    reference: _OwnReference
    is_by_venue: bool
    filled: int
    value: int
    trade: int = 0
    fill_quantity: int = 0
    fill_price: int = 0
    fill_value: int = 0
    liquidity: Liquidity = Liquidity.NONE
    counterparty: _OptionalId = b""
    replaces: _OptionalId = b""
    replaced_reference: _OwnReference = ""
    reason: int = 0
    rule: Annotated[str, within(0, MAX_RULE_BYTES)] = ""

    @property
    def remaining(self) -> int:
        """The quantity that is open after this event."""
        return 0 if self.kind in (ExecutionKind.CANCELLED, ExecutionKind.EXPIRED) else self.quantity - self.filled

    @property
    def cancelled_by(self) -> str:
        """Who cancelled the order: ``owner``, ``venue`` or ``ledger``; empty if this event is no cancellation.

        A venue that signed the order for its owner counts as ``owner``.
        """
        if self.kind is not ExecutionKind.CANCELLED:
            return ""
        return "ledger" if self.reason else "venue" if self.rule else "owner"


@dataclass(frozen=True, slots=True)
class BookLabel:
    """The terms of an order book that are needed to interpret its executions.

    A response appends them to each execution.
    """

    venue: Digest
    symbol: Annotated[str, within(1, MAX_SYMBOL_BYTES)]
    security: AssetName
    money: AssetName
    tick: int
    quoted_per: int


LABEL_FIELD_COUNT: Final = 6
MAX_INTERVAL_S: Final = 366 * 86_400


def trade_id(height: int, trade: int) -> str:
    """Return the identifier of a trade. It has only digits and a letter, as MiFIR's transaction reports require."""
    return f"{height}T{trade}"


def execution_id(height: int, number: int) -> str:
    return f"{height}E{number}"


@dataclass(frozen=True, slots=True)
class TapeLine:
    """A trade of a book, without its parties. Numbers are exact decimal texts, as in ``trading.py``.

    ``incoming`` is the side of the order that met a resting one, or ``auction``.
    """

    trade_id: str
    height: int
    time_ms: int
    price: str
    quantity: str
    value: str
    incoming: str


@dataclass(frozen=True, slots=True)
class BookTrades:
    """A page of a book's trades, the newest first."""

    book: bytes
    symbol: str
    lines: tuple[TapeLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Bar:
    """A price bar (open, high, low, close, volume) for the interval that begins at ``time_ms``.

    Intervals count from 1970, in UTC.
    """

    time_ms: int
    open: str
    high: str
    low: str
    close: str
    volume: str
    turnover: str
    trades: int


@dataclass(frozen=True, slots=True)
class BookBars:
    """A page of a book's bars, the newest first. An interval without trades has none.

    ``is_cut`` means that the page ended at the limit on a query's work, so the next page may continue its last bar.
    """

    book: bytes
    symbol: str
    interval_s: int
    lines: tuple[Bar, ...]
    is_cut: bool
    next: bytes
