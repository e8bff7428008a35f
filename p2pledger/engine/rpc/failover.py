"""Keeps a client at a node that is current, and moves it when its node is not.

A client looks for another node when an answer is marked stale, when its node takes no submissions, and when its node
has been silent for some seconds. It asks the other nodes over sessions of their own, and leaves its node only for one
that is current, so it keeps its session when the whole network lacks a quorum. An answer from below a height that the
client has already seen counts as stale.

A read whose session is lost tries each known node once, and is repeated there. Use ``read_with_retry`` for calls that
must also survive a restart of their only node.

At a node that the client does not trust, each read is answered by its witnesses instead (``witnesses.py``).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from math import inf
from typing import Any, Final, Protocol

import trio

from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.engine.rpc.connection import (
    Connection,
    ConnectionLost,
    Endpoint,
    PendingRequest,
    RequestFailed,
    TimedOut,
    Unconfirmed,
)
from p2pledger.engine.rpc.staleness import accept_stale, is_stale_allowed
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query, Submitted
from p2pledger.primitives.codec import Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.responses.freshness import CURRENT_STATE_QUERIES, READ_INDEX_QUERY, Staleness

FAILOVER_TIMEOUT_S: Final = 6.0
"""How long a read searches for a current node."""
SILENCE_TIMEOUT_S: Final = 3.0
"""How long a node may leave a request unanswered before the client suspects that it hangs.

It is longer than a node itself waits for a quorum's confirmation.
"""
_MAX_LAG_S: Final = 1.0
"""How long an up-to-date node is given to reach a height that the client has already seen at another node."""
_SEARCH_TIMEOUT_S: Final = 5.0
_STAGGER_S: Final = 0.1
"""The delay between dialling one node and the next, in a search for an up-to-date node."""
_SEARCH_PAUSE_S: Final = 1.0
_STALE_BACKOFF_S: Final = Backoff(0.01, 0.25)
_RECONNECT_BACKOFF_S: Final = Backoff(0.02, _SEARCH_PAUSE_S)
_DISCOVERY_INTERVAL_S: Final = 60.0
_MAX_SESSION_LOSSES: Final = 3
"""The maximum number of reconnections for one read, since a node may accept each session and then drop it."""
type _Answer = Answer | MarkedAnswer
_are_reads_private: ContextVar[bool] = ContextVar("are_reads_private", default=False)


@contextmanager
def private_reads() -> Iterator[None]:
    """Within this block, send no query to a node or an index that the client does not trust, even after a failover.

    Such a read raises RequestFailed ``untrusted_node``.
    """
    token = _are_reads_private.set(True)
    try:
        yield
    finally:
        _are_reads_private.reset(token)


def require_public_read() -> None:
    """Call this before asking an untrusted node. Raises RequestFailed ``untrusted_node`` within ``private_reads``."""
    if _are_reads_private.get():
        what = "the query is private, and would go to a node that you have not chosen"
        raise RequestFailed(what, hint="Name a running node with --node or node=", code="untrusted_node")


@dataclass(frozen=True, slots=True)
class NodeFreshness:
    """A node's final height, its staleness report if it is not up to date, and whether it takes submissions."""

    height: int
    mark: Staleness | None
    takes_submissions: bool


class Confirmer(Protocol):
    """The part of ``Witnesses`` that a read needs."""

    def trusts(self, node_key: bytes) -> bool: ...

    def confirms(self, kind: str) -> bool: ...

    async def read(
        self, kind: str, arguments: tuple[Value, ...], min_height: int
    ) -> tuple[_Answer, Staleness | None]: ...


class Failover(Connection):
    """A connection that reads only from up-to-date nodes, and moves to another node when necessary."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self.discover_endpoints: Callable[[Failover], Awaitable[None]] | None = None
        """A callback that asks a node for the addresses of the others, and adds them to ``failover_endpoints``."""
        self._discovery_due_s = trio.current_time() + _DISCOVERY_INTERVAL_S
        self._search_lock = trio.Lock()
        self._search_due_s = -inf
        self._failover_count = 0
        self._witnesses: Confirmer | None = None
        """None trusts every node, as is right if the caller has given all the addresses."""
        self._unconfirmed_reason = ""
        """Why the last read could not be confirmed, if it could not."""

    @property
    def _trusts_node(self) -> bool:
        return self._witnesses is None or self._witnesses.trusts(self.node.node_key)

    @property
    def delay_reason(self) -> str:
        """Return the known reason why transactions are not becoming final, or ""."""
        return " | ".join(filter(None, (super().delay_reason, self._unconfirmed_reason)))

    async def query_connected_node(self, kind: str, *arguments: Value) -> _Answer:
        """Return the answer of this client's node, current or not, and unconfirmed. The client stays with the node."""
        await self._resume_session()
        return self._validate_answer(await self._wait_for_response(self._send_request(Query, kind, arguments)))

    async def standing(self) -> NodeFreshness:
        """Ask this client's node whether it is current."""
        await self._resume_session()
        name = self.node.name
        answer = await self.query_connected_node("current")
        if not isinstance(answer, MarkedAnswer):
            raise self._protocol_error("the node's answer does not say whether the node is up to date")
        return NodeFreshness(answer.height, _staleness_of(name, answer), answer.result[1:2] == (True,))

    async def _note_first_height(self) -> None:
        """Read the node's final height, so that ``_known_height`` has one before any other request."""
        with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
            if self._trusts_node:
                self._first_height = await self._status_height()
            else:
                await self._read_once("current", (), 0)
                self._first_height = self.seen_height

    @property
    def _known_height(self) -> int | None:
        """The greatest height that this client knows to be final; None if it has seen none."""
        return max(self.seen_height, self._first_height or 0) or self._first_height

    async def _status_height(self) -> int:
        match (await self.query_connected_node("status")).result:
            case (_, int(height), *_):
                return height
        raise self._protocol_error("the node's status has no height")

    def _validate_answer(self, answer: Submitted | _Answer) -> _Answer:
        if not isinstance(answer, Answer | MarkedAnswer):
            raise self._protocol_error("the node replied to a query with a message that is not an answer")
        return answer

    async def _read(self, kind: str, arguments: tuple[Value, ...]) -> _Answer:
        """Return the answer of a current node. Raises ``StaleAnswer`` outside of ``allow_stale`` if there is none."""
        began_s, pause_s, losses = trio.current_time(), _STALE_BACKOFF_S.first, 0
        while True:
            moves, seen = self._failover_count, self.seen_height
            try:
                answer, mark = await self._read_once(kind, arguments, seen)
            except ConnectionLost as error:
                if self.is_closed or isinstance(error, Unconfirmed):
                    raise
                if moves == self._failover_count:
                    losses += 1
                    if losses > _MAX_SESSION_LOSSES or not (self._has_endpoints or self._other_endpoints()):
                        raise
                    if not await self._renew_session():
                        raise
                continue
            if mark is None:
                return answer
            waited_s = trio.current_time() - began_s
            is_lagging = mark.height < seen and not getattr(answer, "stale", "") and waited_s < _MAX_LAG_S
            if not is_lagging:
                if waited_s < 2 * FAILOVER_TIMEOUT_S and await self._fail_over(moves):
                    continue
                if is_stale_allowed() or waited_s >= FAILOVER_TIMEOUT_S:
                    accept_stale(mark)
                    return answer
            await trio.sleep(pause_s)
            pause_s = _STALE_BACKOFF_S.after(pause_s)

    async def _read_once(self, kind: str, arguments: tuple[Value, ...], seen: int) -> tuple[_Answer, Staleness | None]:
        await self._resume_session()
        is_trusted = self._trusts_node
        if not is_trusted:
            require_public_read()
        if not is_trusted and self._witnesses is not None and self._witnesses.confirms(kind):
            if self._is_lost:
                raise self.connection_lost_error()
            return await self._witnesses.read(kind, arguments, seen)
        session, is_present = self._session, kind in CURRENT_STATE_QUERIES
        answer = self._validate_answer(await self._wait_with_watchdog(self._send_request(Query, kind, arguments)))
        is_present = is_present or (kind == READ_INDEX_QUERY and not answer.code)
        if not is_present:
            return answer, None
        height, mark = 0, None  # An answer without a mark proves no height.
        if isinstance(answer, MarkedAnswer):
            height, mark = answer.height, _staleness_of(session.identity.name, answer)
        if is_trusted:
            self.seen_height = max(self.seen_height, height)
        if (
            self.discover_endpoints is not None
            and trio.current_time() >= self._discovery_due_s
            and self._nursery is not None
        ):
            self._discovery_due_s = trio.current_time() + _DISCOVERY_INTERVAL_S
            self._nursery.start_soon(self._discover_endpoints_from, self)
        return answer, mark or (Staleness(session.identity.name, "behind", height) if height < seen else None)

    async def _wait_with_watchdog(self, request: PendingRequest) -> Submitted | _Answer:
        """Wait for an answer. Raises ConnectionLost if the session ends, or the client leaves a hanging node."""
        while not request.done.is_set():
            await self._wait_or_fail_over(request.done.wait)
        if request.answer is None:
            raise self.connection_lost_error()
        return request.answer

    async def _wait_or_fail_over(
        self, wait: Callable[[], Awaitable[Any]], *, to_submit: bool = False, timeout_s: float = inf
    ) -> None:
        """Run ``wait`` for at most ``timeout_s``. Meanwhile, move away from a node that hangs or is not current."""
        with trio.move_on_after(SILENCE_TIMEOUT_S):
            await wait()
            return

        async def monitor_node() -> None:
            while True:
                await self.fail_over_if_needed(to_submit=to_submit)
                await trio.sleep(SILENCE_TIMEOUT_S)

        with trio.move_on_after(max(0, timeout_s - SILENCE_TIMEOUT_S)):
            async with background_tasks() as nursery:
                nursery.start_soon(monitor_node)
                await wait()

    async def fail_over_if_needed(self, *, to_submit: bool = False) -> None:
        """Move to another node unless this one is current and, with ``to_submit``, takes submissions."""
        moves = self._failover_count
        if self.discover_endpoints is None and not self._other_endpoints():
            return
        with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
            if _is_usable(await self.standing(), to_submit):
                return
        await self._fail_over(moves, to_submit=to_submit)

    async def _fail_over(self, moves: int, *, to_submit: bool = False) -> bool:
        """Move the client to an up-to-date node. Return False if none is found.

        ``moves`` is the client's count of moves as the caller last saw it. If another task has moved the client since,
        this does nothing and returns True.
        """
        async with self._search_lock:
            if moves != self._failover_count:
                return True
            if self._session_factory is None or trio.current_time() < self._search_due_s:
                return False
            place = await self._find_usable_node(to_submit)
            if place is None:
                self._search_due_s = trio.current_time() + _SEARCH_PAUSE_S
                return False
            self._failover_count, self._preferred_endpoint, self._discovery_due_s = moves + 1, place, -inf
            self.suspend_session()
            return True

    async def replace_key(self, old: bytes, new: Keypair) -> None:
        """Sign with ``new`` wherever the key ``old`` is given, and move its sessions to it, as in a failover."""
        keys = self.key_replacements
        given = [self._local_end and self._local_end.keypair, *(each.keypair for each in self.failover_endpoints())]
        used = {each.public_key: keys.session_key(each).public_key for each in given if each}
        moved = [first for first, present in used.items() if present == old]
        if moved or old in keys.used_spares:
            await trio.to_thread.run_sync(new.unlock, abandon_on_cancel=True)
            keys.used_spares.discard(old)
            keys.move_sessions(moved, new)
            self._failover_count += 1
            self.suspend_session()
            for connection in self._secondary_connections:
                connection.end_node_session()
        keys.successors[old] = new

    def _other_endpoints(self) -> list[Endpoint]:
        places = self.failover_endpoints()
        if len(places) == 1 and places[0].node_key is None:  # The address at which the client began.
            return []
        return [place for place in places if place.node_key != self.node.node_key]

    async def _find_usable_node(self, to_submit: bool) -> Endpoint | None:
        """Return the first other node that is suitable. Unsuitable ones are asked for further addresses."""
        found: list[Endpoint] = []
        requested: set[Endpoint] = set()

        def probe_others() -> None:
            for number, place in enumerate([place for place in self._other_endpoints() if place not in requested]):
                requested.add(place)
                nursery.start_soon(probe_endpoint, place, number * _STAGGER_S)

        async def discover_and_probe(node: Failover) -> None:
            with trio.move_on_after(SILENCE_TIMEOUT_S):
                await self._discover_endpoints_from(node)
            probe_others()

        async def probe_endpoint(endpoint: Endpoint, delay_s: float) -> None:
            await trio.sleep(delay_s)
            with suppress(P2PLedgerError):
                other = await self.open_secondary(Failover, endpoint)
                try:
                    if _is_usable(await other.standing(), to_submit) and other.node.node_key != self.node.node_key:
                        found.append(endpoint)
                        nursery.cancel_scope.cancel()
                    await discover_and_probe(other)
                finally:
                    other.end_node_session()

        with trio.move_on_after(_SEARCH_TIMEOUT_S):
            async with trio.open_nursery() as nursery:
                probe_others()
                await discover_and_probe(self)
        return found[0] if found else None

    async def _discover_endpoints_from(self, node: Failover) -> None:
        if self.discover_endpoints is not None and not node._is_lost:
            with suppress(P2PLedgerError):
                await self.discover_endpoints(node)


async def read_with_retry[T](
    clients: Sequence[Connection],
    query: Callable[[], Awaitable[T]],
    timeout_s: float = 60.0,
    *,
    has_sent: bool = False,
) -> T:
    """Return the result of ``query``, which must only read. After a lost session it waits for a node and asks again.

    With ``has_sent``, a timeout's message says that the preceding transaction is already final.
    """
    for client in clients:
        client.check_loop()
    pause_s = 0.0
    with trio.move_on_after(timeout_s):
        while True:
            try:
                return await query()
            except ConnectionLost:
                if not all([await client._renew_session() for client in clients]):
                    await trio.sleep(pause_s := _RECONNECT_BACKOFF_S.after(pause_s))
    why = " | ".join(filter(None, (client.delay_reason for client in clients)))
    hint = "The transaction is final: do not send it again" if has_sent else "Try again: nothing was sent"
    raise TimedOut(f"no node answered within {timeout_s:g} s", why=why, hint=hint)


def _is_usable(freshness: NodeFreshness, to_submit: bool) -> bool:
    return freshness.mark is None and (freshness.takes_submissions or not to_submit)


def _staleness_of(name: str, answer: MarkedAnswer) -> Staleness | None:
    return Staleness(name, answer.stale, answer.height, answer.age_ms or None) if answer.stale else None
