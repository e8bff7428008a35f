"""The executions of trading orders and the trades of a book, from any height on and then live.

    async for execution in ledger.executions("broker-1", after=cursor):
        print(execution.kind, execution.reference, execution.fill_quantity, execution.fill_price)

These are streams like those of ``events.py``: each entry arrives once and in order, from final blocks only, and its
``cursor`` is valid at every node with an index.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction

from p2pledger.client.api.features.events import Event, Stream, read_entry
from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.reading.index import IndexClient
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.trading import Side, TimeInForce
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.executions import (
    LABEL_FIELD_COUNT,
    BookLabel,
    ExecutionEntry,
    execution_id,
    trade_id,
)
from p2pledger.primitives.responses.history import BlockEntries, EventsAnswer
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.prices import PRICE_SCALE, price_text


@dataclass(frozen=True, slots=True)
class Execution(Event):
    """An event of a trading order. Quantities and money are in units of their assets.

    ``kind``: ``accepted``, ``replaced``, ``fill``, ``cancelled`` or ``expired``. ``execution_id`` is unique in the
    network, and the same in every stream. ``book`` and ``order`` have 32 bytes. ``price`` is the order's limit or cap,
    and ``reference`` its own reference. ``is_by_venue``: the venue signed it for the account.

    ``filled``, ``value`` (the money paid or received) and ``remaining`` are the order's totals after this event. They
    include the orders that it replaced. A replacement is one execution, of the new order; ``replaces`` and
    ``replaced_reference`` name the old one. ``average_price`` is that of all these fills, rounded to 8 decimals.

    A fill has the ``trade_id`` of its other side, and a ``liquidity``: ``resting``, ``incoming`` or ``auction``. Its
    ``transaction`` is that of the incoming order, or None in a scheduled task.

    ``cancelled_by``: ``owner`` (or the venue that signed the order for it), ``venue`` or ``ledger``. The ledger gives a
    ``reason``, such as ``not_filled`` or ``self_trade``, and may name a ``rule``.
    """

    kind: str
    execution_id: str
    book: bytes
    venue: str
    symbol: str
    security: str
    money: str
    order: bytes
    account: str
    side: Side
    price: Decimal
    quantity: Decimal
    time_in_force: TimeInForce
    expires_ms: int
    reference: str
    is_by_venue: bool
    filled: Decimal
    value: Decimal
    remaining: Decimal
    trade_id: str
    fill_quantity: Decimal
    fill_price: Decimal
    fill_value: Decimal
    liquidity: str
    counterparty: str
    replaces: bytes
    replaced_reference: str
    cancelled_by: str
    reason: str
    rule: str
    average_price: Decimal


class Executions(Stream[Execution]):
    """The stream of ``Ledger.executions``. It waits, fails over and raises like ``Events``."""

    async def _fetch(self, index: IndexClient, account: bytes, asset: bytes, wait_ms: int) -> EventsAnswer:
        return await index.executions(account, self._position, wait_ms=wait_ms)

    async def _events_of(self, account: bytes, block: BlockEntries, answer: EventsAnswer) -> list[Execution]:
        ids, named, found = dict(block.ids), f"{block.height}-{block.block[:8].hex()}", []
        behind = answer.height - block.height
        entries = [
            (
                place,
                read_entry(ExecutionEntry, fields[:-LABEL_FIELD_COUNT]),
                read_entry(BookLabel, fields[-LABEL_FIELD_COUNT:]),
            )
            for place, *fields in block.entries
        ]
        accounts = [each for _, entry, book in entries for each in (book.venue, entry.account, entry.counterparty)]
        await self._ensure_names(accounts, [each for _, _, book in entries for each in (book.security, book.money)])
        for place, entry, book in entries:
            common = block.height, block.time_ms, ids.get(entry.transaction), f"{named}-{place}", behind
            found.append(to_execution(entry, book, common, self._account_names.__getitem__, self._assets.__getitem__))
        return found


def to_execution(
    entry: ExecutionEntry,
    book: BookLabel,
    common: tuple[int, int, bytes | None, str, int],
    called: Callable[[bytes], str],
    asset_of: Callable[[bytes], tuple[str, int]],
) -> Execution:
    """Build an ``Execution``. ``common`` has the fields of ``Event``; the callbacks are as in ``events_of``."""
    height = common[0]
    (security, unit_decimals), (money, money_decimals) = asset_of(book.security), asset_of(book.money)
    quantity, filled, remaining, fill_quantity = (
        amount_of(each, unit_decimals) for each in (entry.quantity, entry.filled, entry.remaining, entry.fill_quantity)
    )
    value, fill_value = (amount_of(each, money_decimals) for each in (entry.value, entry.fill_value))
    price, fill_price = (Decimal(price_text(each, book.tick)) for each in (entry.price, entry.fill_price))
    paid = entry.value * book.quoted_per * PRICE_SCALE * 10**unit_decimals
    average = round(Fraction(paid, entry.filled * 10**money_decimals)) if entry.filled else 0
    return Execution(
        *common,
        entry.kind.name.lower(), execution_id(height, entry.number),
        entry.book, called(book.venue), book.symbol, security, money,
        entry.order, called(entry.account), entry.side, price, quantity, entry.time_in_force,
        entry.expires_ms, entry.reference, entry.is_by_venue, filled, value, remaining,
        trade_id(height, entry.trade) if entry.trade else "", fill_quantity, fill_price, fill_value,
        entry.liquidity.name.lower() if entry.trade else "", called(entry.counterparty) if entry.trade else "",
        entry.replaces, entry.replaced_reference, entry.cancelled_by,
        Reason(entry.reason).title if entry.reason else "", entry.rule if entry.reason else "",
        Decimal(price_text(average)),
    )  # fmt: skip


class ExecutionCalls(LedgerBase):
    """The methods of ``Ledger`` for executions."""

    def executions(self, account: str, *, after: str | int = "", until: str | int | None = None) -> Executions:
        """Like ``events``, for the executions of an account's trading orders, and of all orders in a venue's books."""
        return Executions(
            self.client, self._stream_names(account), account, "", after, until, look_up=self._first_names
        )
