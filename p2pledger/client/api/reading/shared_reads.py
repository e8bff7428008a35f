"""Small reads, which concurrent calls send together as the query ``several``.

Sharing never changes a result. A caller asks again alone if the node lacks that query, leaves its part unanswered, or
is staler than the caller accepts.

A call that can guess its later reads names them in a ``ReadAhead``. They travel with its first one, so the call makes
one round trip for all of them. A wrong guess only wastes a read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from contextvars import ContextVar
from typing import Final, TypeAlias, TypeVar

import trio

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.batching import MAX_BYTES, Batcher
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import decode_reply, request_error
from p2pledger.engine.rpc.read_barrier import ReadBarriers
from p2pledger.engine.rpc.staleness import accept_stale, allow_stale, is_stale_allowed
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.responses.queries import (
    MAX_BATCHED_QUERIES,
    PRIORITY_READS_QUERY,
    SMALL_VIEWS,
    Reply,
    SeveralAnswer,
    ViewAnswer,
)

_ReplyT = TypeVar("_ReplyT", bound=Reply)
ReadRequest: TypeAlias = tuple[str, tuple[Value, ...]]
"""The kind and the arguments of a query."""
_BUSY_PAUSE_S: Final = 0.02
READ_AHEAD_TTL_S: Final = 1.0
"""How long a call may use an answer that it has read ahead.

The limit matters because a passphrase prompt can delay the call.
"""


class _SharedAnswer:
    """The code and the result of an answer, which is decoded once for all the calls that share it."""

    __slots__ = ("_reply", "code", "result")

    def __init__(self, code: str, result: tuple[Value, ...]) -> None:
        self.code, self.result = code, result
        self._reply: Reply | None = None

    def reply(self, kind: type[_ReplyT], name: str) -> _ReplyT | RequestFailed:
        if self.code:
            return request_error(name, self.code, self.result)
        if not isinstance(reply := self._reply, kind):
            reply = self._reply = decode_reply(kind, name, self.result)
        return reply


class ReadAhead:
    """A ``with`` block that prefetches: its first shared read also sends the queries in ``predicted_queries``.

    Each prefetched answer serves one later read.
    """

    __slots__ = ("_token", "answers", "client", "expires_s", "predicted_queries")

    def __init__(self, client: SharedReads) -> None:
        self.client = client
        self.predicted_queries: list[ReadRequest] = []
        self.answers: dict[bytes, _SharedAnswer] = {}
        self.expires_s = 0.0

    def __enter__(self) -> list[ReadRequest]:
        self._token = _active_read_ahead.set(self)
        return self.predicted_queries

    def __exit__(self, *_: object) -> None:
        _active_read_ahead.reset(self._token)


_active_read_ahead: ContextVar[ReadAhead | None] = ContextVar("ahead", default=None)


class SharedReads(Queries, ReadBarriers):
    """The part of the client whose reads share requests."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._read_batcher = Batcher(self, self._read_batch, max_items=MAX_BATCHED_QUERIES, max_in_flight=1)

    async def read_shared(self, kind: type[_ReplyT], queries: Sequence[ReadRequest]) -> list[_ReplyT | RequestFailed]:
        """Return the reply or the refusal of each query.

        No answer is older than the start of this call, or of its ``ReadAhead`` block.
        """
        try:
            keys = [encode(query) for query in queries]
        except (TypeError, ValueError) as error:
            raise InvalidInput(
                "the request cannot be encoded as one message", why=str(error), code="bad_arguments"
            ) from None
        if (ahead := _active_read_ahead.get()) is None or ahead.client is not self:
            ahead = ReadAhead(self)
        answers = ahead.answers if trio.current_time() < ahead.expires_s else {}
        known = {key: answers.pop(key) for key in keys if key in answers}
        if wanted := {key: query for key, query in zip(keys, queries, strict=True) if key not in known}:
            items = [*({encode(guess): guess for guess in ahead.predicted_queries} | wanted).items()]
            if ahead.predicted_queries:
                ahead.predicted_queries.clear()
                ahead.expires_s = trio.current_time() + READ_AHEAD_TTL_S
            shared: list[tuple[_SharedAnswer | None, Staleness | None]] = []
            for part, size_bytes in _split_queries(items):
                shared += await self._read_batcher.run(part, size_bytes)
            for (key, query), (answered, mark) in zip(items, shared, strict=True):
                if key not in wanted:
                    if answered is not None and mark is None:
                        ahead.answers[key] = answered
                    continue
                if answered is None or (mark is not None and not is_stale_allowed()):
                    answered = await self._read_unbatched(*query)
                elif answered.code == "not_entitled" and self._has_left_own_node:
                    answered = await self._read_unbatched(*query)  # Only a query of its own is passed to that node.
                elif mark is not None:
                    accept_stale(mark)
                known[key] = answered
        return [known[key].reply(kind, name) for key, (name, _) in zip(keys, queries, strict=True)]

    async def _shared_reply(self, kind: type[_ReplyT], name: str, *arguments: Value) -> _ReplyT:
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
