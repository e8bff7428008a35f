"""Small reads, which concurrent calls send together as the query ``several``.

Sharing never changes a result. A caller asks again alone if the node lacks that query, leaves its part unanswered, or
is staler than the caller accepts.

Calls that have all begun can also form a ``ReadGroup``, which reads each query once. The queries that it expects travel
with its next request, so the calls make one round trip for all of them. A wrong guess only wastes a read.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

import trio
from trio.lowlevel import current_task

from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed, to_viewed
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.batching import MAX_BYTES, Batcher
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.engine.rpc.read_barrier import ReadBarriers
from p2pledger.engine.rpc.staleness import accept_stale, allow_stale, is_stale_allowed, watch_staleness
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.responses.queries import (
    MAX_BATCHED_QUERIES,
    PRIORITY_READS_QUERY,
    SMALL_VIEWS,
    Reply,
    SeveralAnswer,
    ViewAnswer,
)

type ReadRequest = tuple[str, tuple[Value, ...]]
"""The kind and the arguments of a query."""
_BUSY_PAUSE_S: Final = 0.02
MAX_MERGED_ITEMS: Final = 256
"""The most items that ``read_merged`` combines."""


class _SharedAnswer:
    """The code and the result of an answer, which is decoded once for all the calls that share it."""

    __slots__ = ("_reply", "_viewed", "code", "result")

    def __init__(self, code: str, result: tuple[Value, ...]) -> None:
        self.code, self.result = code, result
        self._reply: Reply | None = None
        self._viewed: Viewed[Any] | None = None

    def reply[ReplyT: Reply](self, kind: type[ReplyT], name: str) -> ReplyT:
        if not isinstance(reply := self._reply, kind):
            reply = self._reply = decode_reply(kind, name, self.result)
        return reply

    def viewed[Result](self, kind: type[Result]) -> Viewed[Result]:
        if self._viewed is None or type(self._viewed.statement) is not kind:
            self._viewed = to_viewed(kind, self.reply(ViewAnswer, "view"))
        return self._viewed


class ReadGroup:
    """The answers that some calls share. A task takes part within ``with group:``, but the tasks that it starts do not.

    All the calls must have begun before the group's first read. An answer from a stale node is never kept.
    """

    __slots__ = ("_members", "answers", "expected", "in_flight")

    def __init__(self, client: SharedReads) -> None:
        self._members = client._read_groups
        self.answers: dict[bytes, _SharedAnswer] = {}
        self.expected: list[ReadRequest] = []
        """Small queries to send with the next request."""
        self.in_flight: dict[bytes, trio.Event] = {}
        """The queries that a member is reading in a request of their own."""

    def __enter__(self) -> None:
        self._members[current_task()] = self

    def __exit__(self, *_: object) -> None:
        del self._members[current_task()]


class SharedReads(Queries, ReadBarriers):
    """The part of the client whose reads share requests."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._read_batcher = Batcher(self, self._read_batch, max_items=MAX_BATCHED_QUERIES, max_in_flight=1)
        self._read_groups: dict[trio.lowlevel.Task, ReadGroup] = {}
        self._mergers: dict[object, Batcher[Any, Any]] = {}

    async def read_shared[ReplyT: Reply](
        self, kind: type[ReplyT], queries: Sequence[ReadRequest]
    ) -> list[ReplyT | RequestFailed]:
        """Return the reply or the refusal of each query.

        No answer is older than the start of this call, or than its ``ReadGroup``.
        """
        self.check_loop()
        keys, group = [*map(_encode_query, queries)], self._read_groups.get(current_task()) or ReadGroup(self)
        wanted = {key: query for key, query in zip(keys, queries, strict=True) if key not in group.answers}
        found = await self._read_wanted(wanted, group) if wanted else {}
        answers = [found.get(key) or group.answers[key] for key in keys]
        return [
            self._refusal_error(name, each.code, each.result) if each.code else each.reply(kind, name)
            for each, (name, _) in zip(answers, queries, strict=True)
        ]

    async def _read_view[Result](self, kind: type[Result], name: str, arguments: tuple[Value, ...]) -> Viewed[Result]:
        """A group reads and decodes each view once."""
        if (group := self._read_groups.get(current_task())) is None:
            return await super()._read_view(kind, name, arguments)
        key = _encode_query(query := ("view", (name, arguments)))
        answer = group.answers.get(key) or (await self._read_wanted({key: query}, group))[key]
        if answer.code:
            raise self._refusal_error("view", answer.code, answer.result)
        return answer.viewed(kind)

    async def _read_wanted(self, wanted: dict[bytes, ReadRequest], group: ReadGroup) -> dict[bytes, _SharedAnswer]:
        """Return an answer to each query. The group gets those that are current, and the ones that it expects."""
        small = {key: query for query in group.expected if (key := encode(query)) not in group.answers}
        small |= {key: query for key, query in wanted.items() if _is_small(*query)}
        group.expected, found = [], {}
        for part, size_bytes in _split_queries([*small.items()]) if small else ():
            for (key, _), (answer, mark) in zip(part, await self._read_batcher.run(part, size_bytes), strict=True):
                if answer is None or (answer.code == "not_entitled" and self._has_left_own_node):
                    continue  # Only a query of its own is passed to that node.
                if mark is None:
                    found[key] = group.answers[key] = answer
                elif key in wanted and is_stale_allowed():
                    accept_stale(mark)
                    found[key] = answer
        for key, query in wanted.items():
            if key not in found:
                found[key] = await self._read_once_for(group, key, query)
        return found

    async def _read_once_for(self, group: ReadGroup, key: bytes, query: ReadRequest) -> _SharedAnswer:
        """Send a query in a request of its own, unless another member of the group gets a current answer first."""
        while key in group.in_flight:
            await group.in_flight[key].wait()
        if key in group.answers:
            return group.answers[key]
        group.in_flight[key] = trio.Event()
        try:
            with watch_staleness() as marks:
                answer = await self._read_unbatched(*query)
            if not marks:
                group.answers[key] = answer
            return answer
        finally:
            group.in_flight.pop(key).set()

    async def read_merged[Item, Result](
        self, fetch: Callable[[Queries, Sequence[Item]], Awaitable[Sequence[Result]]], items: Sequence[Item]
    ) -> Sequence[Result]:
        """Return ``fetch(self, items)``, which has a result for each item. Concurrent calls merge their items.

        If the merged read fails or is stale, each caller reads alone, and so gets only its own error.
        """
        if fetch not in self._mergers:
            send = partial(self._fetch_merged, fetch)
            self._mergers[fetch] = Batcher(self, send, max_items=MAX_MERGED_ITEMS, max_in_flight=1)
        results = await self._mergers[fetch].run(items, 0)
        return results if results and results[0] is not None else await fetch(self, items)

    async def _fetch_merged(self, fetch: Callable[..., Awaitable[Sequence[Any]]], items: list[Any]) -> Sequence[Any]:
        with allow_stale() as marks, suppress(P2PLedgerError):
            results = await fetch(self, items)
            if not marks:
                return results
        return [None] * len(items)

    async def _shared_reply[ReplyT: Reply](self, kind: type[ReplyT], name: str, *arguments: Value) -> ReplyT:
        [reply] = await self.read_shared(kind, [(name, arguments)])
        if isinstance(reply, RequestFailed):
            raise reply
        return reply

    async def _view_answer(self, name: str, arguments: tuple[Value, ...]) -> ViewAnswer:
        if name in SMALL_VIEWS:
            return await self._shared_reply(ViewAnswer, "view", name, arguments)
        return await super()._view_answer(name, arguments)

    async def _read_batch(
        self, items: list[tuple[bytes, ReadRequest]]
    ) -> list[tuple[_SharedAnswer | None, Staleness | None]]:
        distinct, found = dict(items), dict[bytes, _SharedAnswer]()
        with allow_stale() as marks, suppress(InvalidInput):
            whole = None
            if self._view_lock.locked():  # A payment must not wait for a task list.
                whole = await self._read_unbatched(PRIORITY_READS_QUERY, tuple(distinct.values()))
            if whole is not None and not whole.code:
                found = _split_answers(distinct, whole)
            elif len(distinct) == 1:
                found[items[0][0]] = await self._read_unbatched(*items[0][1])
            else:
                whole = await self._read_unbatched("several", tuple(distinct.values()))
                found = _split_answers(distinct, whole)
        return [(found.get(key), marks[-1] if marks else None) for key, _ in items]

    async def _read_unbatched(self, kind: str, arguments: tuple[Value, ...]) -> _SharedAnswer:
        if kind in ("view", "several"):
            async with self._view_lock:
                answer = await self._read(kind, arguments)
                while answer.code == "busy":  # The node is still computing the view of a call that was cancelled.
                    await trio.sleep(_BUSY_PAUSE_S)
                    answer = await self._read(kind, arguments)
        else:
            answer = await self._read(kind, arguments)
        return _SharedAnswer(answer.code, answer.result)


def _encode_query(query: ReadRequest) -> bytes:
    try:
        return encode(query)
    except (TypeError, ValueError) as error:
        raise InvalidInput(
            "the request cannot be encoded as one message", why=str(error), code="bad_arguments"
        ) from None


def _is_small(kind: str, arguments: tuple[Value, ...]) -> bool:
    """Return whether ``several`` takes a query. It refuses all of its queries if one is not small."""
    return arguments[0] in SMALL_VIEWS if kind == "view" else kind != "rows" or arguments[-1] == 1


def _split_answers(keys: Iterable[bytes], whole: _SharedAnswer) -> dict[bytes, _SharedAnswer]:
    """Return the answers to a batch by their queries' keys. A refusal has none, and a long batch lacks the last."""
    answers = () if whole.code else decode_reply(SeveralAnswer, "several", whole.result).answers
    found = {}
    for key, data in zip(keys, answers, strict=False):
        fields = Fields(decode(data, limit_bytes=len(data), what="answer"), what="answer", count=2)
        found[key] = _SharedAnswer(fields.text("code"), fields.array("result", most=len(data)))
    return found


def _split_queries(items: list[tuple[bytes, ReadRequest]]) -> Iterator[tuple[list[tuple[bytes, ReadRequest]], int]]:
    """Yield parts that each fit one request, with their sizes in bytes."""
    start = size_bytes = 0
    for at, (key, _) in enumerate(items):
        if at > start and (at - start == MAX_BATCHED_QUERIES or size_bytes + len(key) > MAX_BYTES):
            yield items[start:at], size_bytes
            start, size_bytes = at, 0
        size_bytes += len(key)
    yield items[start:], size_bytes
