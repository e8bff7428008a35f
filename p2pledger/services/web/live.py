"""Blocks, account events and an application's events as resumable Server-Sent Events.

An event's identifier is a position in the chain. A client that reconnects with ``Last-Event-ID`` gets every later event
once, in order. Nothing is buffered for a slow client, since events come from the index. The event ``stale`` reports
that the node is not current, so silence means nothing; ``current`` reports its recovery.

When all streams are taken, each client address is limited to an equal share: a newcomer displaces the newest stream of
the address that has most. So one client cannot shut others out, and many behind one address can still use free streams.
"""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import asdict, dataclass
from functools import partial
from typing import Any, Final

import trio
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from p2pledger.client.api.features.events import parse_cursor
from p2pledger.market.features.applications.events import last_event
from p2pledger.market.index.node_access import NO_LIMIT, AccessLimit
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.responses.history import Position
from p2pledger.primitives.schema.fields import Account
from p2pledger.services.web.applications import application_events
from p2pledger.services.web.chain import block_line
from p2pledger.services.web.freshness import Watch
from p2pledger.services.web.guests import guest_party
from p2pledger.services.web.members import happened
from p2pledger.services.web.node_files import Shelf
from p2pledger.services.web.problems import Problematic, problem_of
from p2pledger.services.web.records import json_of
from p2pledger.services.web.resources import parameters_of
from p2pledger.services.web.tokens import Token

MAX_STREAMS: Final = 256
_MAX_GUEST_STREAMS: Final = 64
_MAX_STREAMS_PER_GUEST: Final = 8
_POLL_INTERVAL_S: Final = 0.1
_HEARTBEAT_S: Final = 15.0
_BLOCKS: Final = 200
"""The maximum number of blocks in one read."""
_EVENTS: Final = 1_000
_WHOLE_BLOCK: Final = 2**32
"""A position after all of an account's entries in a block."""


@dataclass(frozen=True, slots=True)
class _Subscription:
    """The account whose events are requested, if any, the reader's token, and its party if it is a guest."""

    account: bytes
    token: Token | None
    guest: bytes = b""


type _Write = Callable[[str], Awaitable[None]]


class _Stream(Response):
    """A streaming response. It sends what ``tell`` writes, until that returns or the reader disconnects."""

    def __init__(self, report: Callable[[_Write], Awaitable[None]], place: AbstractContextManager[None]) -> None:
        self._place = place
        self.status_code, self.media_type, self._report = 200, "text/event-stream", report
        # Without these HAProxy may compress the events and nginx buffers them. Both would delay them.
        self.init_headers({"Cache-Control": "no-store, no-transform", "X-Accel-Buffering": "no"})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def until_disconnect() -> None:
            with suppress(Problematic):
                while (await receive())["type"] != "http.disconnect":
                    pass
            nursery.cancel_scope.cancel()

        async def write(text: str) -> None:
            await send({"type": "http.response.body", "body": text.encode(), "more_body": bool(text)})

        with self._place:
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            async with trio.open_nursery() as nursery:
                nursery.start_soon(until_disconnect)
                if scope["method"] != "HEAD":
                    await self._report(write)
                await write("")
                nursery.cancel_scope.cancel()


class Live:
    """Serves the streams. ``run`` wakes them for new blocks."""

    def __init__(self, shelf: Shelf, watch: Watch | None = None) -> None:
        self._shelf = shelf
        self._watch = watch
        self._mark: Staleness | None = None
        self._limiter = trio.CapacityLimiter(1)
        self._guest_limiter = trio.CapacityLimiter(1)
        self._guest_streams: list[bytes] = []
        """The party of each stream of a guest."""
        self._news = trio.Event()
        self._streams: dict[str, list[trio.CancelScope]] = {}
        """The open streams by client address, oldest first."""
        self._opened = trio.lowlevel.ParkingLot()
        self._is_over = False

    async def run(self) -> None:
        """Poll for new blocks while a stream is open."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._poll_blocks)
            nursery.start_soon(self._poll_marks)

    async def mark(self) -> Staleness | None:
        """Return why the newest state may be out of date; None if it is current."""
        return None if self._watch is None else await self._watch.mark()

    async def reach(self, height: int, seen: int) -> int:
        """Wait a few seconds at most for the index to reach ``height``, and return its height (see ``Watch.reach``)."""
        return seen if self._watch is None else await self._watch.reach(height, seen)

    async def limit_of(self, token: Token | None) -> AccessLimit:
        return NO_LIMIT if self._watch is None else await self._watch.limit_of(token)

    async def _pause(self) -> None:
        """Sleep until the next poll. If no stream is open, first wait until one opens."""
        if not self._streams:
            self._mark = None
            await self._opened.park()
        await trio.sleep(_POLL_INTERVAL_S)

    async def _poll_marks(self) -> None:
        while True:
            await self._pause()
            before, self._mark = self._mark, await self.mark() if self._streams else None
            if (before is None) != (self._mark is None):
                self._report()

    async def _poll_blocks(self) -> None:
        newest = -1
        while True:
            await self._pause()
            if self._streams:
                height = await trio.to_thread.run_sync(self._shelf.height, limiter=self._limiter)
                if height != newest:
                    newest = height
                    self._report()

    def end(self) -> None:
        """End all streams, so that the process can exit."""
        self._is_over = True
        self._report()

    def _report(self) -> None:
        news, self._news = self._news, trio.Event()
        news.set()

    async def stream(self, request: Request, token: Token | None, client: str = "") -> Response:
        """Answer a request for an event stream.

        The first events are read before responding, so that a refusal becomes an HTTP status.
        """
        given = parameters_of(request)
        for name in given:
            if name not in ("account", "after"):
                raise InvalidInput(
                    f"there is no parameter {name[:80]!r}",
                    hint="The parameters are account and after",
                    code="unknown_field",
                )
        after = request.headers.get("last-event-id") or given.get("after", "now")
        who = given.get("account", "")
        requested, position = await trio.to_thread.run_sync(self._begin, who, after, token, limiter=self._limiter)
        await self.mark()  # It finds out whether the rights in the index are current.
        first, position = await self._page(requested, position)
        # Whoever loses the stream before its first event resumes from here, and not from a later "now".
        first = first or f"id: {position.height if after == 'now' else after.strip()}\n\n"
        place = self._guest_place(requested.guest) if requested.guest else self._place(client)
        return _Stream(partial(self._follow, partial(self._page, requested), first, position), place)

    async def stream_application(self, request: Request, token: Token | None, client: str = "") -> Response:
        """Answer a request for a stream of the application's events. An event's identifier is its number."""
        given = parameters_of(request)
        for name in given.keys() - {"names", "after"}:
            hint = "The parameters are names and after"
            raise InvalidInput(f"there is no parameter {name[:80]!r}", hint=hint, code="unknown_field")
        start = request.headers.get("last-event-id") or given.get("after", "now")
        if not re.fullmatch("now|[0-9]{1,18}", start):
            raise InvalidInput(f"{start[:80]!r} is not the number of an event", code="bad_cursor")

        def read(after: int | None, limit: AccessLimit) -> tuple[str, int | None]:
            with self._shelf.past() as past:
                context = self._shelf.context_for(past, past.index.height, token, limit=limit)
                newest = last_event(context.read.books)
                page = application_events(
                    context, 1 + (newest if after is None else after), 500, given.get("names", "")
                )
                if page.next_start - 1 > newest:
                    what = f"there is no event {after:,}; the newest is {newest:,}"
                    raise InvalidInput(what, hint="Try again, or ask another node", code="foreign_cursor")
                parts = [_event("event", str(line.number), json_of(line, context)) for line in page.lines]
            through = page.next_start - 1
            is_silent = through != (page.lines[-1].number if page.lines else after)
            return "".join(parts) + f"id: {through}\n\n" * is_silent, through

        async def read_page(after: int | None) -> tuple[str, int | None]:
            return await trio.to_thread.run_sync(read, after, await self.limit_of(token), limiter=self._limiter)

        await self.mark()  # It finds out whether the rights in the index are current.
        first, position = await read_page(None if start == "now" else int(start))
        first = first or f"id: {position}\n\n"  # By the standard, a reader forgets its identifier in a new stream.
        return _Stream(partial(self._follow, read_page, first, position), self._place(client))

    @contextmanager
    def _guest_place(self, party: bytes) -> Iterator[None]:
        """Like ``_place``. All guests count as one client, whose share has a limit."""
        streams = self._guest_streams
        if len(streams) >= _MAX_GUEST_STREAMS or streams.count(party) >= _MAX_STREAMS_PER_GUEST:
            raise Problematic("too many streams are open", hint="Read the events in pages", code="busy")
        streams.append(party)
        try:
            with self._place("guests"):
                yield
        finally:
            streams.remove(party)

    @contextmanager
    def _place(self, client: str) -> Iterator[None]:
        """Hold a stream slot, until the ``with`` block ends or another client's share needs it.

        Raises Problematic ``busy``.
        """
        if sum(map(len, self._streams.values())) >= MAX_STREAMS:
            most = max(self._streams.values(), key=len)
            if len(most) < len(self._streams.get(client, ())) + 2:
                hint = (
                    f"This address has used up its share of the {MAX_STREAMS} streams: close one, or read the events "
                    "in pages"
                )
                raise Problematic("too many streams are open", hint=hint, code="busy")
            most.pop().cancel()
        with trio.CancelScope() as scope:
            own = self._streams.setdefault(client, [])
            own.append(scope)
            self._opened.unpark_all()
            try:
                yield
            finally:
                if scope in own:
                    own.remove(scope)
                    if not own:
                        del self._streams[client]

    async def _follow[PositionT](
        self,
        read_page: Callable[[PositionT], Awaitable[tuple[str, PositionT]]],
        part: str,
        position: PositionT,
        write: _Write,
    ) -> None:
        await write(f"retry: 1000\n\n{part}")
        is_marked = False
        while not self._is_over:
            news, mark = self._news, self._mark
            if is_marked != (mark is not None):
                is_marked = mark is not None
                await write(_event("current", "", {}) if mark is None else _event("stale", "", asdict(mark)))
            try:
                part, position = await read_page(position)
            except P2PLedgerError as error:
                if error.code != "index_behind":
                    await write(_event("problem", "", asdict(problem_of(error))))
                    return
                part = ""
            if not part:
                with trio.move_on_after(_HEARTBEAT_S):
                    await news.wait()
                part = "" if news.is_set() else ": nothing new\n\n"
            if part:
                await write(part)

    async def _page(self, requested: _Subscription, position: Position) -> tuple[str, Position]:
        limit = await self.limit_of(requested.token)
        limiter = self._guest_limiter if requested.guest else self._limiter
        return await trio.to_thread.run_sync(self._read, requested, position, limit, limiter=limiter)

    def _begin(self, who: str, after: str, token: Token | None) -> tuple[_Subscription, Position]:
        with self._shelf.past() as past:
            context = self._shelf.context_for(past, past.index.height, token)
            account = context.value(Account("account"), who) if who else b""
            if account:
                context.require("the events of", account)
            position = Position(context.height, b"", _WHOLE_BLOCK) if after == "now" else parse_cursor(after)
            return _Subscription(account, token, guest_party(context.scope)), position

    def _read(self, requested: _Subscription, position: Position, limit: AccessLimit) -> tuple[str, Position]:
        """Return the events after a position as text, and the new position."""
        with self._shelf.past() as past:
            newest = past.index.height
            if newest < position.height:
                return "", position
            past.require_state(position.height)
            there = (past.index.block_at(position.height) or b"").hex()
            if not there.startswith(position.block.hex()):
                what = f"event {position.height}-{position.block.hex()} does not belong to this chain"
                hint = "Reconnect without Last-Event-ID"
                raise InvalidInput(
                    what, why=f"block {position.height} is {there[:16]}", hint=hint, code="foreign_cursor"
                )
            if newest == position.height and position.skip >= _WHOLE_BLOCK:
                return "", position
            context = self._shelf.context_for(past, newest, requested.token, limit=limit)
            parts: list[str] = []
            events = []
            if requested.account:
                context.require("the events of", requested.account)
                events = happened(context, requested.account, position, _EVENTS)
            is_whole = len(events) < _EVENTS
            first = position.height + (position.skip >= _WHOLE_BLOCK)
            for height in range(first, min(newest, first + _BLOCKS - 1) + 1):
                while events and events[0].height == height:
                    event = events.pop(0)
                    position = parse_cursor(event.cursor)
                    values = {"event": type(event).__name__.lower(), **json_of(event, context)}
                    parts.append(_event(values["event"], event.cursor, values))
                if not events and not is_whole:
                    break  # There may be more of this block.
                block = past.index.block_at(height) or b""
                cursor = f"{height}-{block[:8].hex()}-{_WHOLE_BLOCK}"
                parts.append(_event("block", cursor, json_of(block_line(context, height), context)))
                position = parse_cursor(cursor)
            return "".join(parts), position


def _event(name: str, cursor: str, data: Any) -> str:
    id_line = f"id: {cursor}\n" if cursor else ""
    return f"event: {name}\n{id_line}data: {json.dumps(data, ensure_ascii=False)}\n\n"
