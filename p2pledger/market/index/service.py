"""Answers queries about the past from the index (docs/reference/protocol/queries.md).

Clients use the same kind of session as with the node, and the same admission rules apply. ``Reader``
(``market/reading/readers.py``) decides who may read an account's data, by the index's newest state.

The query ``at`` wraps a node's state query, and answers it for the state after any block. ``moment`` finds the block
for a time or a day.

A query for events may wait until there are some. A session may have a limited number of open queries, and an answer
holds at most one page. So a slow reader costs nothing: its unread events stay in the index.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import trio

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.books import Readable, validators_in_force
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH
from p2pledger.engine.network.admission import NON_MEMBER_REFUSAL, Admission
from p2pledger.engine.network.events import CLIENT, Event, Identity, Received, SessionClosed, SessionOpened
from p2pledger.engine.network.queries import answer_or_fail
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.market.history.execution_streams import account_stream
from p2pledger.market.index.executions import stream_page
from p2pledger.market.index.newest_state import NewestState
from p2pledger.market.index.node_access import NodeAccess
from p2pledger.market.index.past import NotKept, Past
from p2pledger.market.index.record_proofs import part_of
from p2pledger.market.index.store import Index
from p2pledger.market.reading.access import NoView
from p2pledger.market.reading.budget import Budgeted
from p2pledger.market.reading.readers import OutdatedRights
from p2pledger.market.serving.queries import OF_ANY_STATE, answer_about
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, Query, decode_message
from p2pledger.primitives.codec import U64_MAX, Fields, Value
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.history import (
    MAX_EVENTS,
    MAX_OUTCOMES,
    BlockEntries,
    EventsAnswer,
    IndexStatus,
    Moment,
    OutcomeLine,
    OutcomesAnswer,
    Position,
    RetiredPart,
    without_cause_details,
)
from p2pledger.primitives.responses.queries import Reply, ViewAnswer
from p2pledger.primitives.responses.storage import Pruned

_MAX_OPEN: Final = 64
"""The maximum number of open queries per session. Further ones are refused with ``busy``."""
_MAX_WAIT_MS: Final = 20_000
"""The longest time for which a query waits for events."""
_REVIEW_INTERVAL_S: Final = 2.0
_MAX_LAG_S: Final = 3.5
"""The lag up to which the index's own rights count."""
_SAMPLE_INTERVAL_S: Final = 0.5
_STREAM_KINDS: Final = ("events", "explained_events", "executions")
_PUBLIC_KINDS: Final = ("index_status", "reach", "outcomes", "moment")
_POINT_KINDS: Final = ("holdings", "party")
"""The state queries that read the rows of one account. They usually cost less than handing them to a worker."""
_MAX_POINT_ROWS: Final = 128
"""The rows after which such a query leaves the event loop, and starts again in a worker. An asset costs two."""
_TIMEOUT_S: Final = 5.0
"""The seconds that a query waits for a height that the client has seen on another node, since this one may lag."""
_SHORT_TIMEOUT_S: Final = 1.0
"""The seconds that a query waits for a block that is not final yet, and so may never come."""
_MAX_ARGUMENTS: Final = 16
_MAX_WORKERS: Final = 2
"""The maximum number of queries about past states that are computed at once."""
_OUTCOMES_AT_ONCE: Final = 128
"""The number of transactions looked up before yielding to other queries."""
_MOVEMENT: Final = 0
_EVERYBODY: Final = bytes(32)
_ANY_BLOCK: Final = b""
"""The placeholder stream key under which readers wait for any new block."""


class _NoAnswer(Exception):
    def __init__(self, code: str, sentence: str) -> None:
        self.code, self.sentence = code, sentence


@dataclass(frozen=True, slots=True)
class _State:
    """A past state, with the interface through which a node's queries read the newest one."""

    final_height: int
    final_version: Readable


class Service:
    """Answers queries in ``nursery``. ``send`` and ``hang_up`` act on a session, and ``deliver`` takes its events.

    ``on_wait`` is called when a reader begins to wait for new blocks. ``on_failure`` is called when a file cannot be
    read for a query, and may raise to end the service.
    """

    def __init__(
        self,
        genesis: Genesis,
        own_key: bytes,
        finals: FinalBlockReader,
        index: Index,
        nursery: trio.Nursery,
        send: Callable[[int, bytes], bool],
        hang_up: Callable[[int, str, str], None],
        *,
        serves_parties: bool = False,
        on_wait: Callable[[], None] = lambda: None,
        on_failure: Callable[[DamagedStore | StorageFailed], None] = lambda error: None,
        access: NodeAccess | None = None,
    ) -> None:
        self._access = access
        self._on_wait, self._on_failure = on_wait, on_failure
        self._own_key = own_key
        self._finals = finals
        self._index = index
        self._newest = NewestState(index)
        self._past = Past(genesis, own_key, finals, index, self._newest)
        self._workers = trio.CapacityLimiter(_MAX_WORKERS)
        self._guest_workers = trio.CapacityLimiter(1)
        self._nursery = nursery
        self._send = send
        self._hang_up = hang_up
        self._admission = Admission(genesis, own_key, self._is_validator, self._newest, serves_parties=serves_parties)
        self._clients: dict[int, Identity] = {}
        self._open: Counter[int] = Counter()
        self._running: dict[int, set[trio.CancelScope]] = {}
        self._news: dict[bytes, trio.Event] = {}
        """For each account or stream that readers wait for, an event that is set when it has new entries."""
        self._samples = deque[tuple[float, int]](maxlen=16)
        """Recent times, each with the node's final height."""

    async def watch_lag(self) -> None:
        """Sample the node's height until cancelled. Block times would not do, since a ledger's clock may be shifted."""
        while True:
            self._samples.append((trio.current_time(), self._finals.newest_height()))
            await trio.sleep(_SAMPLE_INTERVAL_S)

    def _needed_height(self) -> int:
        since_s = trio.current_time() - _MAX_LAG_S
        recent = [height for at_s, height in self._samples if at_s >= since_s]
        return min(recent) if recent else self._finals.newest_height()

    def _is_validator(self, key: bytes) -> bool:
        return validators_in_force(self._newest(), U64_MAX).signer_index(key) is not None

    def admit(self, identity: Identity) -> tuple[str, str] | None:
        """Return None if this identity is admitted, else the code and the message of the refusal."""
        if identity.role != CLIENT:
            return "no_node", "this is the index of a node, which talks to clients only"
        try:
            return self._admission.check_identity(identity)
        except (DamagedStore, StorageFailed) as error:
            return self._explain_failure(error)

    def _explain_failure(self, error: DamagedStore | StorageFailed) -> tuple[str, str]:
        """Report a failed read, and return the code and the message for the client."""
        if error.code == "index_starting":
            return error.code, f"{error.what}: ask again"
        self._on_failure(error)
        return error.code, f"{error.what} on this node: ask another one"

    def guest_of(self, identity: Identity) -> bytes:
        """Return the party of an admitted guest; empty for other callers."""
        try:
            return self._admission.guest_of(identity)
        except DamagedStore, StorageFailed:  # Its queries report the failure.
            return identity.node_key

    def _workers_for(self, reader: Identity) -> trio.CapacityLimiter:
        return self._guest_workers if self.guest_of(reader) else self._workers

    @property
    def has_waiting_readers(self) -> bool:
        return bool(self._news)

    def notify(self, accounts: Iterable[bytes]) -> None:
        """Wake the readers that wait for these accounts or streams, which have entries in new blocks."""
        touched = {_ANY_BLOCK, *accounts}
        for account in list(self._news) if _EVERYBODY in touched else touched & self._news.keys():
            self._news.pop(account).set()

    async def deliver(self, events: Sequence[Event]) -> None:
        for event in events:
            match event:
                case SessionOpened(session, identity):
                    self._clients[session] = identity
                    self._running[session] = set()
                case SessionClosed(session):
                    self._clients.pop(session, None)
                    self._open.pop(session, None)
                    for scope in self._running.pop(session, ()):
                        scope.cancel()
                case Received(session, payload):
                    self._receive(session, payload)

    def _receive(self, session: int, payload: bytes) -> None:
        try:
            message = decode_message(payload)
            if not isinstance(message, Query):
                raise PeerFault("the index accepts only queries: submit to the node", code="malformed")
        except PeerFault as fault:
            self._hang_up(session, fault.code, str(fault))
            return
        if self._open[session] >= _MAX_OPEN:
            sentence = f"this session already has {_MAX_OPEN} queries in progress"
            self._send(session, Answer(message.request, "busy", (sentence,)).encode())
            return
        self._open[session] += 1
        self._nursery.start_soon(self._answer_while_connected, session, self._clients[session], message)

    async def _answer_while_connected(self, session: int, reader: Identity, query: Query) -> None:
        """Answer a query, unless its session ends first. Otherwise reconnecting would evade the limit on queries."""
        if (scopes := self._running.get(session)) is not None:
            with trio.CancelScope() as scope:
                scopes.add(scope)
                await self._answer(session, reader, query)
            scopes.discard(scope)

    async def _answer(self, session: int, reader: Identity, query: Query) -> None:
        try:
            self._require_admitted(reader)
            kind = _KINDS.get(query.kind)
            if kind is None:
                known = ", ".join(_KINDS)
                raise _NoAnswer("unknown_query", f"the index has no query {query.kind!r}; the queries are: {known}")
            count, respond = kind
            if not await self._confirm_access(reader, query.kind):
                await self._wait_for(self._needed_height(), _TIMEOUT_S)
                await self._require_access(reader, query.kind)
            reply = await respond(self, reader, Fields(query.arguments, what=query.kind, count=count))
            self._require_admitted(reader)  # It may have waited.
            await self._require_access(reader, query.kind)
            answer = Answer(query.request, "", reply.values() if isinstance(reply, Reply) else reply)
        except _NoAnswer as refusal:
            answer = Answer(query.request, refusal.code, (refusal.sentence,))
        except (Pruned, OutdatedRights) as refusal:
            answer = Answer(query.request, refusal.code, (str(refusal),))
        except NotEntitled as refusal:
            answer = Answer(query.request, "not_entitled", (str(refusal),))
        except PeerFault as fault:
            answer = Answer(query.request, "bad_arguments", (str(fault),))
        except (DamagedStore, StorageFailed) as error:
            code, sentence = self._explain_failure(error)
            answer = Answer(query.request, code, (sentence,))
        if session in self._clients:
            self._open[session] -= 1
            if answer.code == "index_behind" and query.kind in _STREAM_KINDS:
                # A refusal would end a client's stream. After a lost session it resumes.
                self._hang_up(session, answer.code, str(answer.result[0]))
            else:
                self._send(session, answer.encode())

    def _require_admitted(self, reader: Identity) -> None:
        """Refuse a reader whose key was withdrawn after its session began."""
        if refusal := self.admit(reader):
            raise _NoAnswer(*refusal)

    async def _confirm_access(self, reader: Identity, kind: str) -> bool:
        """Return whether the reader's rights are known to be current. Refuse one that the node no longer admits."""
        if self._access is None:
            return True
        self._past.needed_height = self._needed_height()
        if self._index.height >= self._past.needed_height:
            return True
        rights = self._past.reader(reader.node_key, reader.name)
        limit = await self._access.limit_of(reader.node_key, reader.name)
        if not limit.is_admitted:
            raise _NoAnswer(*NON_MEMBER_REFUSAL)
        if kind in _PUBLIC_KINDS or reader.node_key == self._own_key:
            return True
        return limit.reads_all and limit.confirms(rights, needs_admission=not self._admission.is_open)

    async def _require_access(self, reader: Identity, kind: str) -> None:
        if not await self._confirm_access(reader, kind):
            raise OutdatedRights

    def _require_entitled(self, reader: Identity, what: str, account: bytes, asset: bytes | None = None) -> None:
        self._require_admitted(reader)
        self._past.reader(reader.node_key, reader.name).require(what, [account], asset)

    async def _status(self, reader: Identity, fields: Fields) -> IndexStatus:
        index = self._index
        return IndexStatus(index.height, index.block, self._finals.newest_durable_height(), index.size_bytes)

    async def _reached(self, reader: Identity, fields: Fields) -> IndexStatus:
        height, wait_ms = fields.integer("height", most=2**62), fields.integer("wait_ms", most=_MAX_WAIT_MS)
        await self._wait_for(height, wait_ms / 1_000)
        return await self._status(reader, fields)

    async def _outcomes(self, reader: Identity, fields: Fields) -> OutcomesAnswer:
        ids = fields.binaries("transactions", most=MAX_OUTCOMES)
        if any(len(identifier) != 32 for identifier in ids):
            raise PeerFault("a transaction's identifier must have 32 bytes", code="malformed")
        height, lines = self._index.height, list[OutcomeLine | None]()
        for start in range(0, len(ids), _OUTCOMES_AT_ONCE):
            lines += self._index.outcomes(ids[start : start + _OUTCOMES_AT_ONCE])
            if self._index.height < height:
                raise _NoAnswer("index_starting", "the index is being rebuilt: ask again")
            await trio.lowlevel.checkpoint()  # Others have questions, too.
        # An index that begins with a snapshot cannot say up to which height a transaction is in no block.
        return OutcomesAnswer(0 if self._index.base else height, tuple(lines))

    async def _moment(self, reader: Identity, fields: Fields) -> Moment:
        kind, number = fields.text("kind", most=8), fields.integer("number", most=2**62)
        register = fields.binary("register", most=4)
        if kind not in ("height", "time", "day"):
            raise PeerFault(f"a point in history must be a height, a time or a day, not {kind!r}", code="malformed")
        if kind == "height" and number <= self._index.height:
            final = number  # The node's own height would change nothing, and takes a read of its record log.
        else:
            final = self._finals.newest_durable_height()
            await self._reach(number if kind == "height" else final)
        try:
            return self._past.moment(kind, number, register, final=final)
        except NotKept as error:
            raise _NoAnswer("index_behind", f"{error}: ask again when it has caught up") from None

    async def _reach(self, height: int) -> None:
        """Wait a few seconds at most for the index to reach a height that is final, or soon will be."""
        await self._wait_for(height, _TIMEOUT_S if height <= self._finals.newest_height() else _SHORT_TIMEOUT_S)

    async def _wait_for(self, height: int, max_wait_s: float) -> None:
        with trio.move_on_after(max_wait_s):
            while self._index.height < height:
                await self._happened_to(_ANY_BLOCK)

    async def _at(self, reader: Identity, fields: Fields) -> tuple[Value, ...]:
        height, kind = fields.integer("height", most=2**62), fields.text("kind", most=64)
        query = Query(0, kind, fields.array("arguments", most=_MAX_ARGUMENTS))
        if kind not in (*OF_ANY_STATE, "view"):
            known = ", ".join((*OF_ANY_STATE, "view"))
            raise _NoAnswer("unknown_query", f"query {kind!r} cannot read an earlier state; these queries can: {known}")

        def answer(max_rows: int = 0) -> Answer:
            return answer_or_fail(query, lambda: self._answer_at(height, query, reader, max_rows))

        found = answer(_MAX_POINT_ROWS) if kind in _POINT_KINDS else None
        if found is None or found.code == "too_many_rows":
            found = await trio.to_thread.run_sync(answer, limiter=self._workers_for(reader))
        if found.code:
            raise _NoAnswer(found.code, str(found.result[0]))
        return found.result

    def _answer_at(self, height: int, query: Query, reader: Identity, max_rows: int) -> Answer:
        """Answer a query about a past state: in the event loop within ``max_rows``, or in a thread if that is 0."""
        past, key, session = self._past, reader.node_key, reader.name
        try:
            past.block_context(height)
            if query.kind != "view":
                rows = self._index.at(height)
                state = _State(height, Budgeted(rows, query.kind, max_rows) if max_rows else rows)
                return answer_about(state, self._root_after(height), query, past.reader(key, session))
            fields = Fields(query.arguments, what="query view", count=2)
            name, arguments = fields.text("name", most=64), fields.array("arguments", most=_MAX_ARGUMENTS)
            height, statement = past.view_at(name, arguments, height, past.reader(key, session))
            return Answer(0, "", ViewAnswer(height, self._root_after(height), statement).values())
        except NotKept as error:
            return Answer(0, "unknown_height", (str(error),))
        except NoView as refusal:
            return Answer(0, refusal.code, (str(refusal),))

    async def _retired(self, reader: Identity, fields: Fields) -> RetiredPart:
        identifier, number = fields.binary("identifier", most=PART_KEY_WIDTH), fields.integer("part", most=2**32)
        until = trio.current_time() + _TIMEOUT_S
        while True:
            height, scope = self._index.height, self._past.reader(reader.node_key, reader.name)
            try:
                return await trio.to_thread.run_sync(
                    part_of, self._past, scope, identifier, number, limiter=self._workers_for(reader)
                )
            except NoView as refusal:
                if refusal.code != "not_ready" or trio.current_time() > until:
                    raise _NoAnswer(refusal.code, str(refusal)) from None
            await self._wait_for(height + 1, _SHORT_TIMEOUT_S)

    def _root_after(self, height: int) -> bytes:
        """Return the state root after the block at a height."""
        if (newest := self._index.state_root) is not None and newest.height == height:
            return newest.root
        return self._past.header(height + 1).parent_state_root

    async def _explained_events(self, reader: Identity, fields: Fields) -> EventsAnswer:
        return await self._events(reader, fields, explained=True)

    async def _events(self, reader: Identity, fields: Fields, *, explained: bool = False) -> EventsAnswer:
        account, asset = fields.binary("account", 32), fields.binary("asset", most=16)
        authorise = partial(self._require_entitled, reader, "the events of", account, asset or None)

        def read(position: Position, limit: int) -> EventsAnswer:
            answer = self._page(account, asset, position, limit, explained)
            if explained and not self._past.reader(reader.node_key, reader.name).may_read(account):
                answer = replace(answer, blocks=tuple(map(without_cause_details, answer.blocks)))
            return answer

        return await self._follow(account, fields, read, authorise)

    async def _executions(self, reader: Identity, fields: Fields) -> EventsAnswer:
        account = fields.binary("account", 32)
        authorise = partial(self._require_entitled, reader, "the executions of", account)
        stream = account_stream(account)
        return await self._follow(stream, fields, partial(stream_page, self._index, stream), authorise)

    async def _follow(
        self,
        stream: bytes,
        fields: Fields,
        read: Callable[[Position, int], EventsAnswer],
        authorise: Callable[[], None],
    ) -> EventsAnswer:
        """Return the page of a stream that the query's cursor and limit ask for.

        If there are no new entries, wait for some for up to the query's ``wait_ms``. ``authorise`` is repeated
        meanwhile, since the reader may lose its right.
        """
        authorise()
        position = Position(
            fields.integer("height", most=2**62), fields.binary("block", most=32), fields.integer("skip")
        )
        limit = fields.integer("limit", least=1, most=MAX_EVENTS)
        wait_ms = fields.integer("wait_ms", most=_MAX_WAIT_MS)
        timeout = trio.current_time() + _TIMEOUT_S
        while position.height > self._finals.newest_height():
            if trio.current_time() > timeout:
                raise _NoAnswer("foreign_cursor", f"height {position.height} is not final here")
            await self._wait_for(self._index.height + 1, _SHORT_TIMEOUT_S)
        answer = EventsAnswer(min(self._index.height, position.height), position, ())
        with trio.move_on_after(wait_ms / 1_000):
            while True:
                if self._index.height >= position.height:
                    self._require_own_chain(position)
                    answer = read(position, limit)
                    if answer.blocks or answer.next != position:
                        authorise()
                        return answer
                with trio.move_on_after(_REVIEW_INTERVAL_S):
                    await self._happened_to(stream)
                    continue
                authorise()
        return answer

    async def _happened_to(self, account: bytes) -> None:
        """Wait until the account or stream has new entries."""
        news = self._news.setdefault(account, trio.Event())
        self._on_wait()
        try:
            await news.wait()
        finally:
            if not news.statistics().tasks_waiting and self._news.get(account) is news:
                del self._news[account]

    def _require_own_chain(self, position: Position) -> None:
        index, height = self._index, position.height
        if position.block and height >= index.base:
            there = index.block_at(height) or b""
            if not there.startswith(position.block):
                named, found = position.block.hex()[:16], there.hex()[:16]
                sentence = (
                    f"the cursor names block {named} at height {height}, but the final block there is {found}: it "
                    "comes from another network, or from a chain that was rolled back"
                )
                raise _NoAnswer("foreign_cursor", sentence)

    def _page(self, account: bytes, asset: bytes, position: Position, limit: int, explained: bool) -> EventsAnswer:
        index, blocks = self._index, []
        newest = index.height  # First: a stream with an end stops if there is nothing up to this height.
        for block in index.entries(account, position.height, position.skip, limit, explained=explained):
            position = Position(block.height, block.block, block.entries[-1][0])
            some = [entry for entry in block.entries if not asset or (entry[2] == _MOVEMENT and entry[3] == asset)]
            if some:
                blocks.append(BlockEntries(block.height, block.block, block.time_ms, tuple(some), block.ids))
        return EventsAnswer(newest, position, tuple(blocks))


_Respond = Callable[[Service, Identity, Fields], Awaitable[Reply | tuple[Value, ...]]]
_KINDS: Final[dict[str, tuple[int, _Respond]]] = {
    "index_status": (0, Service._status),
    "reach": (2, Service._reached),
    "outcomes": (1, Service._outcomes),
    "events": (7, Service._events),
    "explained_events": (7, Service._explained_events),
    "executions": (6, Service._executions),
    "moment": (3, Service._moment),
    "at": (3, Service._at),
    "retired": (2, Service._retired),
}
"""Maps each kind of query to (number of arguments, function that answers it)."""
