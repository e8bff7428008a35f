"""Follows an application's events, from any number on.

Events have consecutive numbers, and each page says which of them its state has. So the stream's only position is a
number, and it can change between nodes and indexes at any page without a gap or a repeat. It asks the node first. If
the node no longer has the next event, it reads the newest past state that has it, to that state's last event.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterable
from math import inf
from typing import Final, Self

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.code.application_past import PastStates
from p2pledger.client.api.code.application_results import ApplicationEvent, checked_range, event_names, event_of
from p2pledger.client.api.reading.index import TOO_FEW_INDEXES
from p2pledger.client.api.reading.own_node_wait import OwnNodeWait
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed, TimedOut
from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S
from p2pledger.engine.rpc.staleness import StaleAnswer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.responses.application_reads import EVENT_HEIGHT_VIEW, EventHeight, EventSelection
from p2pledger.primitives.responses.freshness import Staleness

_PAUSE_S: Final = 0.25
_POLL_S: Final = 0.05
_PASSING_CODES: Final = "busy", "index_behind", "index_starting", "pruned", "unknown_height"
_INDEX_RETURN_S: Final = 30.0
"""How long to wait for a node with an index, if the nodes that answer have none."""


class ApplicationEvents:
    """The stream of ``Ledger.follow_application_events``. It holds one page of events at a time."""

    def __init__(self, client: Client, after: int, names: Iterable[str | type], until: int | str | None) -> None:
        after, until = checked_range(after, until)
        self._client = client
        self._past = PastStates(client, _INDEX_RETURN_S if len(client.failover_endpoints()) > 1 else 0.0)
        self._after, self._names, self._until = after, event_names(names), until
        self._past_height: int | None = None
        """The height of the past state that is being read, if any."""
        self._node_height, self._times_restored = 0, client.times_restored
        self._is_cursor_checked = False
        self._own_node_wait = OwnNodeWait(client, is_endless=until is None)
        self._unread = deque[ApplicationEvent]()
        self.stale: Staleness | None = None
        """Set while the stream has no current node. An absence of events then proves nothing."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> ApplicationEvent:
        if not self._unread:
            self._unread.extend(await self.page())
        if not self._unread:
            raise StopAsyncIteration
        return self._unread.popleft()

    async def page(self) -> list[ApplicationEvent]:
        """Wait for an event, and return up to 500. The result is empty at the end of the stream."""
        if self._unread:
            return [self._unread.popleft() for _ in range(len(self._unread))]
        while not (isinstance(self._until, int) and self._after >= self._until):
            try:
                page = await self._fetch_page()
            except (CannotConnect, NodeRefused, ConnectionLost, StaleAnswer, TimedOut, RequestFailed) as error:
                await self._outwait(error)
                continue
            if self._client.times_restored != self._times_restored:
                what = "the network was restored to an earlier state, so it may use the numbers of events again"
                raise InvalidInput(
                    what, hint="Read the state with a query, and go on from there", code="foreign_cursor"
                )
            self._set_staleness(None)
            self._own_node_wait.note_page()
            numbers = [self._after, *(line.number for line in page.lines)]
            has_gap = not self._names and len(page.lines) != page.through - self._after
            if has_gap or numbers != sorted(set(numbers)) or page.through < numbers[-1]:
                raise PeerFault("the node has skipped events, or sent them out of order", code="malformed")
            last = self._until if isinstance(self._until, int) else page.through
            events, self._after = [event_of(line) for line in page.lines if line.number <= last], page.through
            if events:
                return events
        self.close()
        return []

    async def _fetch_page(self) -> EventSelection:
        """Return the next page. It is empty if nothing has happened for a while."""
        if self._past_height is None:
            page = await self._fetch_from_node()
            if page.first_event <= self._after + 1:
                self._past.close()
                return page
            self._past_height = await self._find_past_height(page.first_event)
        height, arguments = self._past_height, (self._after, self._names)
        self._past_height = None  # After any failure, another index may answer.
        page = await self._past.view(height, EventSelection, "application_event_selection", *arguments)
        if page.through <= self._after:
            raise PeerFault(f"the index has no event {self._after + 1:,} at the height that it names", code="malformed")
        if page.through < page.last_event:
            self._past_height = height
        return page

    async def _fetch_from_node(self) -> EventSelection:
        until_s = trio.current_time() + FAILOVER_TIMEOUT_S
        while True:
            answer = await self._client.application_event_selection(after=self._after, names=self._names)
            page, self._node_height = answer.statement, answer.height
            if self._is_cursor_checked or self._after <= page.last_event:
                break
            if trio.current_time() > until_s:  # Until then, this node may only be behind the consumer's last one.
                what = f"there is no event {self._after:,}; the newest is {page.last_event:,}"
                raise InvalidInput(what, hint="The number may be from another network", code="foreign_cursor")
            await self._await_block()
        self._is_cursor_checked = True
        if self._until == "now":
            self._until = page.last_event
        elif page.last_event <= self._after:
            self._set_staleness(None)
            await self._await_block()
        return page

    async def _await_block(self) -> None:
        if await self._client.next_block(self._node_height) <= self._node_height:
            await trio.sleep(_POLL_S)  # A node answers at once if too many queries wait there.

    async def _find_past_height(self, node_first_event: int) -> int:
        try:
            newest = await self._past.resolve_height(self._node_height)
            found = await self._past.view(newest, EventHeight, EVENT_HEIGHT_VIEW, self._after + 1)
        except RequestFailed as error:
            if error.code not in ("events_pruned", "no_index", TOO_FEW_INDEXES):
                raise
            what = f"the node no longer has the events from {self._after + 1:,} to {node_first_event - 1:,}"
            hint = error.hint or "Use a node with an older index, or read the state with a query"
            raise InvalidInput(what, why=error.what, hint=hint, code="events_pruned") from None
        self._past.max_wait_s = inf  # There is an index, so wait for its node to return.
        return found.height

    async def _outwait(self, error: P2PLedgerError) -> None:
        """Pause after a failure that passes, and raise any other."""
        self._past.close()
        is_refusal = isinstance(error, RequestFailed) and error.code not in _PASSING_CODES
        if self._client.is_closed or (is_refusal and not await self._own_node_wait.is_passing(error)):
            raise error
        unreachable = Staleness(self._client.node.name, "unreachable", self._node_height)
        self._set_staleness(error.mark if isinstance(error, StaleAnswer) else unreachable)
        await trio.sleep(_PAUSE_S)
        await self._client._renew_session()

    def _set_staleness(self, mark: Staleness | None) -> None:
        if (mark is None) != (self.stale is None):
            words = "events are current again" if mark is None else f"events are delayed: {mark}"
            logging.getLogger("p2pledger").warning("%s", words)
        self.stale = mark

    def close(self) -> None:
        """Close the session with an index, as ending or dropping the stream does. Reading again opens a new one."""
        self._past.close()
