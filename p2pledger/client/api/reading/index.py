"""Queries a node's index: the outcome of any transaction, the events of an account, and the state after any block.

The index is a separate process beside a node, with its own port, which the node reports. An index does not know whether
its node is current, so the client also keeps a session with the node.

The answers of an untrusted node's index are confirmed by the indexes of other validators (``engine/rpc/witnesses.py``).
"""

from __future__ import annotations

import logging
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from copy import copy
from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

import trio

from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import Connection, ConnectionLost, Endpoint, NodeRefused, RequestFailed
from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S, SILENCE_TIMEOUT_S, require_public_read
from p2pledger.engine.rpc.staleness import StaleAnswer, accept_stale, is_stale_allowed
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.primitives.chain.messages import MAX_MESSAGE_BYTES
from p2pledger.primitives.codec import Value
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.executions import Bar, BookBars, BookTrades
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.responses.history import (
    EventsAnswer,
    IndexStatus,
    Moment,
    OutcomesAnswer,
    Position,
    RetiredPart,
)
from p2pledger.primitives.text.typed_times import read_day, read_time

if TYPE_CHECKING:
    from p2pledger.engine.rpc.witnesses import Witnesses


_PAGE_SIZE: Final = min(1_000, MAX_MESSAGE_BYTES // 1_024)
"""The number of entries that one request asks for. Each entry is smaller than a kilobyte."""
_PAUSE_S: Final = 0.1
"""The pause before asking again a node whose index is starting."""
_STALE_PAUSE_S: Final = 1.0
_CATCH_UP_TIMEOUT_S: Final = 15.0
"""How long to retry an index that refuses a session because it has not reached the block that admits the key."""
_START_TIMEOUT_S: Final = 10.0
"""How long to believe an untrusted node which says that its index is starting."""
_KEEP_S: Final = 10.0
"""How long a session with an index serves further reads. A new one is then chosen, perhaps at a better node."""
_RECHECK_INTERVAL_MS: Final = 100
_CLOSED_PORT_HINT: Final = "Open its port, or wait: an index that is behind does not know later members"
TOO_FEW_INDEXES: Final = "too_few_indexes"
_STATE_QUERIES: Final = ("holdings", "holders", "assets", "party", "rows", "supply", "view")
"""The state queries that an index can answer for earlier heights."""


class IndexClient(Queries):
    """A session with the index of a node. ``connect_index`` opens it."""

    _source: tuple[Connection, Queries] | None = None
    """The client that opened this session, and its session with the index's node."""
    _witnesses: Witnesses | None

    def end_node_session(self) -> None:
        super().end_node_session()
        if self._source is not None:
            self._source[1].end_node_session()
        if self._witnesses is not None:
            self._witnesses.close()

    async def needed_height(self) -> tuple[int, Staleness | None]:
        """Return the height that the index must reach to be current, and a ``Staleness`` if its node is not current."""
        if self._source is None:
            return 0, None
        client, node = self._source
        if self._witnesses is not None and (witnesses := _witnesses_of(client)):  # Its node could name any height.
            _, mark = await witnesses.read("current", (), client.seen_height)
            return client.seen_height, mark
        with trio.move_on_after(2 * SILENCE_TIMEOUT_S):
            standing = await node.standing()
            return max(standing.height, client.seen_height), standing.mark
        return 0, Staleness(self.node.name, "unreachable", client.seen_height)

    async def _catch_up(self) -> None:
        """Wait until the index is current. Raises StaleAnswer outside of ``allow_stale`` if it does not get there."""
        needed, mark = await self.needed_height()
        until_s = trio.current_time() + FAILOVER_TIMEOUT_S
        while mark is None:
            if self._trusts_node:
                reached = (await self.index_status()).final_height
            else:
                reached = (await self._query_and_decode(Moment, "moment", "height", needed, b"")).height
            if reached >= needed:
                break
            if trio.current_time() > until_s:
                mark = Staleness(self.node.name, "index_behind", reached)
            if self._trusts_node:
                await self.wait_for_height(needed, wait_ms=_RECHECK_INTERVAL_MS)
            else:
                await trio.sleep(_PAUSE_S)
        if mark is not None:
            accept_stale(mark)

    async def index_status(self) -> IndexStatus:
        """Return the height of the index and its size on disk."""
        return await self._query_and_decode(IndexStatus, "index_status")

    async def wait_for_height(self, height: int, *, wait_ms: int = 5_000) -> IndexStatus:
        """Return the status as soon as the index has a height, or else after ``wait_ms`` (at most 20,000)."""
        return await self._query_and_decode(IndexStatus, "reach", height, wait_ms)

    async def outcomes_so_far(self, ids: Sequence[bytes]) -> OutcomesAnswer:
        """Return the outcomes of up to 4,096 transactions, in the order of their identifiers.

        A line is None if no block up to the answer's ``height`` has the transaction.
        """
        return await self._query_and_decode(OutcomesAnswer, "outcomes", tuple(ids))

    async def account_events(
        self, account: bytes, position: Position, *, asset: bytes = b"", limit: int = _PAGE_SIZE, wait_ms: int = 0
    ) -> EventsAnswer:
        """Return a page of an account's events after a position; with ``asset``, only movements of that asset.

        If there is none yet, it waits up to ``wait_ms`` (at most 20,000).
        """
        place = position.height, position.block, position.skip
        return await self._query_and_decode(EventsAnswer, "events", account, asset, *place, limit, wait_ms)

    async def explained_events(
        self, account: bytes, position: Position, *, asset: bytes = b"", limit: int = _PAGE_SIZE, wait_ms: int = 0
    ) -> EventsAnswer:
        """Like ``account_events``, with a ``CauseEntry`` after each movement."""
        place = position.height, position.block, position.skip
        return await self._query_and_decode(EventsAnswer, "explained_events", account, asset, *place, limit, wait_ms)

    async def executions(
        self, account: bytes, position: Position, *, limit: int = _PAGE_SIZE, wait_ms: int = 0
    ) -> EventsAnswer:
        """Return a page of an account's order executions after a position, waiting as ``account_events`` does.

        Each entry has its position, an ``ExecutionEntry`` and a ``BookLabel``.
        """
        place = position.height, position.block, position.skip
        return await self._query_and_decode(EventsAnswer, "executions", account, *place, limit, wait_ms)

    async def record_proof_part(self, identifier: bytes, number: int = 0) -> RetiredPart:
        """Return a part of the proof of a retired record, counted from 0. ``Client.record_proof`` joins them."""
        return await self._query_and_decode(RetiredPart, "retired", identifier, number)

    async def resolve_moment(self, at: str | int, *, register: bytes = b"") -> Moment:
        """Return the block for a height, a time with its UTC offset, or the end of a date.

        A time means the last block that is not later. The result is limited to the first and the newest final block. A
        day ends by the calendar of ``register`` (4 bytes). Raises InvalidInput ``bad_time``, or RequestFailed
        ``index_behind`` if the index has not reached a final block.
        """
        kind, number = parse_moment(str(at))
        if (
            kind == "height"
            and (found := await self._query_and_decode(Moment, "moment", kind, number, register)).height >= number
        ):
            return found
        await self._catch_up()  # The index waits for the rest itself.
        return await self._query_and_decode(Moment, "moment", kind, number, register)


class Earlier(IndexClient):
    """A node's queries, answered for the state after the earlier block ``of``. ``open_historical`` opens it."""

    of: Moment

    async def query(self, kind: str, *arguments: Value) -> tuple[Value, ...]:
        """Like ``Queries.query``, for the state after the block ``of``."""
        if kind in _STATE_QUERIES:
            return await super().query("at", self.of.height, kind, arguments)
        return await super().query(kind, *arguments)

    async def view[T](self, kind: type[T], name: str, *arguments: Value) -> Viewed[T]:
        """Like ``Queries.view``, with the block's time. A retired record comes from the last state that had it."""
        found = await super().view(kind, name, *arguments)
        return replace(
            found,
            time_ms=(self.of if found.height == self.of.height else await self.resolve_moment(found.height)).time_ms,
        )

    async def book_trades(self, book: bytes, *, limit: int = 100, after: bytes = b"") -> Viewed[BookTrades]:
        """Return a page of up to 1,000 anonymous trades of a book, the newest first."""
        return await self.view(BookTrades, "book_trades", book, limit, after)

    async def book_bars(self, book: bytes, *, interval_s: int = 0, limit: int = 100) -> Viewed[BookBars]:
        """Return up to 1,000 whole bars of a book's trades, the newest first.

        Without an interval, the index chooses the shortest that fits the recent trades into ``limit`` bars.
        """
        first = await self.view(BookBars, "book_bars", book, interval_s, limit, b"")
        page, bars = first.statement, list(first.statement.lines)
        while page.is_cut and len(bars) <= limit:
            page = (await self.view(BookBars, "book_bars", book, page.interval_s, limit, page.next)).statement
            for bar in page.lines:
                bars.append(_merge_bars(bar, bars.pop()) if bar.time_ms == bars[-1].time_ms else bar)
        return replace(first, statement=replace(page, lines=tuple(bars[:limit]), is_cut=False, next=b""))


def _merge_bars(earlier: Bar, later: Bar) -> Bar:
    """Join two parts of one bar."""
    volume = EXACT.add(Decimal(earlier.volume), Decimal(later.volume))
    turnover = EXACT.add(Decimal(earlier.turnover), Decimal(later.turnover))
    high, low = max(earlier.high, later.high, key=Decimal), min(earlier.low, later.low, key=Decimal)
    count = earlier.trades + later.trades
    return Bar(later.time_ms, earlier.open, high, low, later.close, f"{volume:f}", f"{turnover:f}", count)


def parse_moment(at: str) -> tuple[str, int]:
    """Parse ``at``, and return its kind (height, time or day) and its number."""
    text = at.strip()
    if re.fullmatch(r"[0-9]{1,18}", text):
        return "height", int(text)
    kind, read = ("time", read_time) if ":" in text else ("day", read_day)
    try:
        return kind, read(text)
    except ValueError as error:
        why = str(error)
    hint = "Give a height, a day such as 2026-03-02, or a time such as 2026-03-02T17:00+08:00"
    raise InvalidInput(f"{at!r} is not a height or a time", why=why, hint=hint, code="bad_time")


@asynccontextmanager
async def open_historical(client: Connection, at: str | int, *, register: bytes = b"") -> AsyncIterator[Earlier]:
    """Query the state at a height, time or date, as ``IndexClient.resolve_moment`` reads it.

    Errors are those of ``connect_index``.
    """
    async with borrow_index(client, lambda past: past.resolve_moment(at, register=register)) as past:
        yield past


@dataclass(frozen=True, slots=True)
class _KeptIndex:
    """A session with an index, and the client's counts of restores and lost sessions when it was opened."""

    session: Earlier
    generation: tuple[int, int]
    expires_s: float


_idle: Final = WeakKeyDictionary[Connection, _KeptIndex]()


@asynccontextmanager
async def borrow_index(client: Connection, choose: Callable[[Earlier], Awaitable[Moment]]) -> AsyncIterator[Earlier]:
    """Query the state at the block that ``choose`` returns. Errors are those of ``connect_index``.

    Opening a session costs two handshakes, far more than a query. So the client keeps one for its next read, until
    ``_KEEP_S`` after it was opened. If a kept session fails to name the block, the nodes are searched again.
    """
    kept, moment = _idle.pop(client, None), None
    try:
        if kept and _is_usable(kept, client):
            if kept.session._witnesses is not None:
                require_public_read()
            kept.session.seen_height = max(kept.session.seen_height, client.seen_height)
            with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
                moment = await choose(kept.session)
        if kept is None or moment is None:
            if kept:
                kept.session.end_node_session()
            generation = client.times_restored, client.times_lost
            kept = _KeptIndex(await open_index(client, Earlier), generation, trio.current_time() + _KEEP_S)
            client.start_task(partial(_expire, client, kept))
            moment = await choose(kept.session)
        past = copy(kept.session)  # It shares the session. After the block it must not answer for another block.
        past.of = moment
        try:
            yield past
        except RequestFailed:  # The index has answered.
            kept = _return_index(client, kept)
            raise
        finally:
            past._is_lost = True
        kept = _return_index(client, kept)
    finally:
        if kept:
            kept.session.end_node_session()


def _is_usable(kept: _KeptIndex, client: Connection) -> bool:
    is_open = kept.session._session.close_reason is None and trio.current_time() < kept.expires_s
    return is_open and kept.generation == (client.times_restored, client.times_lost)


def _return_index(client: Connection, kept: _KeptIndex) -> _KeptIndex | None:
    """Keep a session for the client's next read. Return it if it must be ended instead."""
    return None if _is_usable(kept, client) and _idle.setdefault(client, kept) is kept else kept


async def _expire(client: Connection, kept: _KeptIndex) -> None:
    try:
        await trio.sleep_until(kept.expires_s)
    finally:
        if _idle.get(client) is kept:
            _idle.pop(client).session.end_node_session()


async def connect_index(client: Connection, *, max_wait_s: float = 0.0) -> IndexClient:
    """Open a session with the index of a known node. It ends with the client.

    It waits for an index that is starting or behind, and ``max_wait_s`` for a silent node. Raises RequestFailed
    ``no_index`` or ``too_few_indexes``, CannotConnect, or StaleAnswer if no node with an index is current.
    """
    return await open_index(client, IndexClient, max_wait_s)


async def open_index[IndexT: IndexClient](client: Connection, kind: type[IndexT], max_wait_s: float = 0.0) -> IndexT:
    """Open a session with an index as ``connect_index`` does, but as an instance of the given class."""
    until_s, witnesses = trio.current_time() + max_wait_s, _witnesses_of(client)
    while True:
        index = await find_index(client, kind, max_wait_s)
        if witnesses is None or witnesses.trusts(index.node.node_key):
            return index
        others = index._witnesses = witnesses.for_index()
        try:
            require_public_read()
            if await others.are_enough_reachable():
                return index
        except BaseException:
            index.end_node_session()
            raise
        name = index.node.name
        what = f"too few validators have a history index to confirm that of node {name}"
        index.end_node_session()
        if not others.is_any_index_away or trio.current_time() >= until_s:
            hint = f"Keep an index at your own node, or trust {name} by naming it with --node or node="
            raise RequestFailed(what, hint=f"{hint} ('p2pledger docs trust')", code=TOO_FEW_INDEXES)
        await trio.sleep(_STALE_PAUSE_S)


def _witnesses_of(client: Connection) -> Witnesses | None:
    return getattr(client, "_witnesses", None)


def _is_trusted(client: Connection, endpoint: Endpoint) -> bool:
    witnesses = _witnesses_of(client)
    return witnesses is None or endpoint.node_key is None or witnesses.trusts(endpoint.node_key)


async def find_index[IndexT: IndexClient](client: Connection, kind: type[IndexT], max_wait_s: float = 0.0) -> IndexT:
    """Open a session with the first index that is current. Nobody confirms its answers: ``open_index`` adds that."""
    began_s, refused_s, away_s = trio.current_time(), None, 0.0
    while True:
        refusal: P2PLedgerError = CannotConnect("no node is running")
        answered, is_starting = set[bytes | None](), False
        of_index: Exception | None = None
        stale: list[tuple[Endpoint, Staleness]] = []
        own_node = client.own_node if isinstance(client, Queries) else None  # Only its index may show everything.
        for place in (endpoints := sorted(client.failover_endpoints(), key=lambda each: each != own_node)):
            try:
                index = await _connect_index_at(client, kind, place)
            except StaleAnswer as error:
                stale.append((place, error.mark))
            except (CannotConnect, NodeRefused, ConnectionLost) as error:
                if client.is_closed:
                    raise
                if error.hint == _CLOSED_PORT_HINT:
                    of_index = error
                refusal = refusal if answered or refusal.code == "stranger" else error
            except P2PLedgerError as error:
                is_trusted = _is_trusted(client, place)
                if error.code not in ("no_index", "index_starting"):
                    if is_trusted:
                        raise
                    refusal = refusal if answered else error  # One faulty node must not hide the others' indexes.
                    continue
                answered.add(place.node_key)
                refusal = error
                if error.code == "index_starting":
                    if is_trusted or trio.current_time() < began_s + max(max_wait_s, _START_TIMEOUT_S):
                        is_starting = True
                    else:
                        refusal = RequestFailed(error.what, hint="Ask again later", code="no_index")
            else:
                return index
        waited_s = trio.current_time() - began_s
        if stale and (is_stale_allowed() or waited_s >= away_s + FAILOVER_TIMEOUT_S):
            place, mark = max(stale, key=lambda each: each[1].height)
            accept_stale(mark)
            return await _connect_index_at(client, kind, place, may_be_stale=True)
        node_count = max(len(client.genesis.validators), len({place.node_key for place in endpoints}))
        if isinstance(of_index, NodeRefused):
            refused_s = waited_s if refused_s is None else refused_s
            is_starting = is_starting or waited_s < refused_s + _CATCH_UP_TIMEOUT_S
        if not (stale or is_starting):
            if not (0 < len(answered) < node_count and waited_s < max_wait_s):
                raise of_index or refusal
            if not away_s:
                logging.getLogger("p2pledger").warning("no reachable node has an index: waiting for the other nodes")
            away_s = waited_s
        await trio.sleep(_STALE_PAUSE_S if stale else _PAUSE_S)


async def _connect_index_at[IndexT: IndexClient](
    client: Connection, kind: type[IndexT], endpoint: Endpoint, *, may_be_stale: bool = False
) -> IndexT:
    node = await client.open_secondary(Queries, endpoint)
    try:
        with trio.move_on_after(2 * SILENCE_TIMEOUT_S) as waiting:
            port = await _index_port_of(node)
            mark = None if may_be_stale else (await node.standing()).mark
        if waiting.cancelled_caught:
            raise CannotConnect(f"node {node.node.name} does not answer")
        if mark is not None:
            raise StaleAnswer(mark)
        try:
            index = await client.open_secondary(kind, replace(endpoint, port=port, node_key=node.node.node_key))
        except (CannotConnect, NodeRefused) as error:
            error.hint = _CLOSED_PORT_HINT
            raise
    except BaseException:
        node.end_node_session()
        raise
    index._source = client, node
    return index


async def _index_port_of(node: Queries) -> int:
    try:
        return await node.index_port()
    except RequestFailed as error:
        if error.code != DamagedStore.code:
            raise
        raise CannotConnect(error.what, where=node.node.name) from None  # It repairs its store before it starts.
