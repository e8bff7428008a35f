"""Streams an account's executions. The node pushes them as blocks become final, and an index supplies older ones.

Both sources have the same entries at the same positions. A node keeps only its newest executions.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.features.events import Stream, read_entry
from p2pledger.client.api.reading.index import IndexClient
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.codec import Value
from p2pledger.primitives.responses.executions import LABEL_FIELD_COUNT, BookLabel, ExecutionEntry, ExecutionKind
from p2pledger.primitives.responses.history import WHOLE_BLOCK, BlockEntries, EventsAnswer, Position
from p2pledger.primitives.text.prices import PRICE_SCALE, price_text
from p2pledger.services.fix.gateway.market import Market

MAX_PAGE: Final = 512
"""The maximum number of executions in one transaction of the store. It bounds the pause for other tasks."""
_MAX_BOOKS: Final = 4_096
_REACH_MS: Final = 1_000
_PAUSE_S: Final = 0.05
"""The pause after an empty answer.

It prevents a busy loop, since a node with too many waiting queries answers at once.
"""
_SAVE_S: Final = 60.0
"""The interval at which the stream's cursor is passed to ``save``."""
_TYPES: Final = (
    *(int, int, int, int, bytes, bytes, bytes, int, int, int, int, int, str, bool, int, int),
    *(int, int, int, int, int, bytes, bytes, str, int, str),
)
"""The field types of a position and an ``ExecutionEntry``.

Checking these types is ten times faster than validating the schema.
"""


class Book(NamedTuple):
    """A ``BookLabel`` with the names and the decimals of its assets."""

    venue: bytes
    symbol: str
    security: str
    unit_decimals: int
    money: str
    money_decimals: int
    tick: int
    quoted_per: int


class Execution:
    """The fields of an ``ExecutionEntry``, with plain numbers for its enumerations, and with its block and book."""

    __slots__ = (
        *("account", "block", "book", "book_id", "counterparty", "expires_ms", "fill_price", "fill_quantity"),
        *("fill_value", "filled"),
        *("is_by_venue", "kind", "liquidity", "number", "order", "place", "price", "quantity", "reason", "reference"),
        *("remaining", "replaced_reference", "replaces", "rule", "side", "time_in_force", "trade", "transaction"),
        "value",
    )

    def __init__(self, entry: Sequence[Any], book: Book, block: BlockEntries, transaction: bytes | None) -> None:
        (
            self.place, _, self.number, self.kind, self.book_id, self.order, self.account, self.side, self.price,
            self.quantity, self.time_in_force, self.expires_ms, self.reference, self.is_by_venue, self.filled,
            self.value, self.trade, self.fill_quantity, self.fill_price, self.fill_value, self.liquidity,
            self.counterparty, self.replaces, self.replaced_reference, self.reason, self.rule,
        ) = entry  # fmt: skip
        self.book, self.block, self.transaction = book, block, transaction
        self.remaining = self.quantity - self.filled if self.kind < ExecutionKind.CANCELLED else 0

    @property
    def cursor(self) -> str:
        return f"{self.block.height}-{self.block.block[:8].hex()}-{self.place}"

    @property
    def average_price(self) -> int:
        """The price of all the order's fills, rounded half to even."""
        if not self.filled:
            return 0
        book = self.book
        divisor = self.filled * 10**book.money_decimals
        price, rest = divmod(self.value * book.quoted_per * PRICE_SCALE * 10**book.unit_decimals, divisor)
        return int(price + (2 * rest + price % 2 > divisor))


@lru_cache(maxsize=4_096)
def amount_text(amount: int, decimals: int) -> str:
    """Format an amount given in units of 10^-decimals, with exactly ``decimals`` decimal places."""
    whole, fraction = divmod(amount, 10**decimals)
    return f"{whole}.{fraction:0{decimals}}" if decimals else str(whole)


cached_price_text: Final = lru_cache(maxsize=4_096)(price_text)


async def _query_node(client: Client, account: bytes, position: Position) -> EventsAnswer:
    place = position.height, position.block, position.skip
    with allow_stale():  # Entries are final, and the client leaves a stale node if it knows a better one.
        return decode_reply(
            EventsAnswer, "recent", await client.query("recent", "executions", account, *place, MAX_PAGE)
        )


async def begin_window(client: Client, account: bytes) -> None:
    """Make the node keep the executions of all later blocks. It starts to do so at the first query for them."""
    with suppress(RequestFailed):  # No window has this position, so the node does not wait.
        await _query_node(client, account, Position())


class LiveExecutions(Stream[Any]):
    """A stream of an account's executions.

    ``page`` returns the next ``Execution`` objects after a cursor. It waits and fails over like ``Executions``.
    ``save`` is called with the current cursor periodically, even if there are no executions. Otherwise the saved cursor
    of an idle account could point to a block that the index has pruned.
    """

    def __init__(
        self, market: Market, account: bytes, cursor: str, save: Callable[[str], None] = lambda cursor: None
    ) -> None:
        super().__init__(market.client, market.names_of_assets, account.hex(), "", cursor)
        self._node = market.client
        self._books: dict[tuple[Value, ...], Book] = {}
        self._has_window = self._is_connected = True
        self._save, self._saved_height, self._saved_s = save, self._position.height, trio.current_time()

    def _save_progress(self) -> None:
        """Save the cursor periodically. A caller that asks for another page has handled all executions up to it."""
        at, now_s = self._position, trio.current_time()
        if at.height > self._saved_height and now_s >= self._saved_s + _SAVE_S:
            self._save(f"{at.height}-{at.block[:8].hex()}-{at.skip}" if at.block else str(at.height))
            self._saved_height, self._saved_s = at.height, now_s

    async def _request_page(self, account: bytes, asset: bytes) -> EventsAnswer:
        self._save_progress()
        if not self._is_connected:
            await self._node.reconnect()
        if not self._node._trusts_node:  # Each node has a window of its own, so only indexes confirm each other.
            self._is_connected, self._has_window = True, False
            return await super()._request_page(account, asset)
        self._is_connected, asked_s = False, trio.current_time()
        try:
            answer = await _query_node(self._node, account, self._position)
        except RequestFailed as refusal:
            if refusal.code != "not_recent":
                raise
            self._is_connected = self._has_window = True
            return await super()._request_page(account, asset)
        self._is_connected = True
        self._set_staleness(None)
        self.close()
        if not answer.blocks:
            await trio.sleep_until(asked_s + _PAUSE_S)
        return answer

    async def _fetch(self, index: IndexClient, account: bytes, asset: bytes, wait_ms: int) -> EventsAnswer:
        position = self._position
        answer = await index.executions(account, position, limit=MAX_PAGE, wait_ms=0 if self._has_window else wait_ms)
        if answer.blocks or not self._has_window:
            return answer
        if (answer.height, WHOLE_BLOCK) > (position.height, position.skip):
            return EventsAnswer(answer.height, Position(answer.height, b"", WHOLE_BLOCK), ())
        await index.wait_for_height(answer.height + 1, wait_ms=_REACH_MS)
        return answer

    async def _events_of(self, account: bytes, block: BlockEntries, answer: EventsAnswer) -> list[Execution]:
        ids, found = dict(block.ids), []
        for entry in block.entries:
            own, label = entry[: len(_TYPES)], entry[-LABEL_FIELD_COUNT:]
            if tuple(map(type, own)) != _TYPES or own[3] not in range(len(ExecutionKind)):
                read_entry(ExecutionEntry, own[1:])  # It names the fault.
            book = self._books.get(label) or await self._book(label)
            found.append(Execution(own, book, block, ids.get(own[1])))
        return found

    async def _book(self, values: tuple[Value, ...]) -> Book:
        label = read_entry(BookLabel, values)
        await self._ensure_names((), (label.security, label.money))
        if len(self._books) >= _MAX_BOOKS:
            self._books.clear()
        assets = *self._assets[label.security], *self._assets[label.money]
        book = self._books[values] = Book(label.venue, label.symbol, *assets, label.tick, label.quoted_per)
        return book
