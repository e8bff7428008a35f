"""Reads an application's earlier states, through one session with an index."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.index import IndexClient, connect_index, parse_moment
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer

_TIMEOUT_S: Final = 30.0
_NO_INDEX_HINT: Final = "An application's earlier states and old events need one ('p2pledger docs history')"


class PastStates:
    """The states of an index. The session opens at the first read, and again after it was lost.

    ``max_wait_s`` is how long to wait for silent nodes, if those that answer have no index.
    """

    def __init__(self, client: Client, max_wait_s: float = 0.0) -> None:
        self._client, self.max_wait_s = client, max_wait_s
        self._index: IndexClient | None = None
        self._opening = trio.Lock()

    async def resolve_height(self, at: str | int) -> int:
        """Return the height for a height, a time or a date. Raises InvalidInput ``unknown_height`` for a later one."""
        kind, number = parse_moment(str(at))
        moment = await self._ask(lambda index: index.resolve_moment(at))
        if kind == "height" and moment.height != number:
            what = f"height {number:,} is not final; the newest is {moment.height:,}"
            raise InvalidInput(what, hint="Give the height of an earlier result", code="unknown_height")
        return moment.height

    async def view[T](self, height: int, kind: type[T], name: str, *arguments: Value) -> T:
        """Return the response of a view for the state after a block that the index has."""
        query = "at", height, "view", (name, arguments)
        answer = await self._ask(lambda index: index._query_and_decode(ViewAnswer, *query))
        return unpack(kind, answer.statement)

    async def _ask[T](self, request: Callable[[IndexClient], Awaitable[T]]) -> T:
        async with self._opening:
            try:
                index = self._index = self._index or await connect_index(self._client, max_wait_s=self.max_wait_s)
            except RequestFailed as error:
                if error.code == "no_index":
                    error.hint = _NO_INDEX_HINT
                raise
        with trio.move_on_after(_TIMEOUT_S):
            try:
                return await request(index)
            except ConnectionLost:
                pass
        if self._index is index:
            self.close()
        raise ConnectionLost(f"the index of node {index.node.name} does not answer")

    def close(self) -> None:
        if self._index is not None:
            self._index.end_node_session()
            self._index = None

    def __del__(self) -> None:
        if self._index is not None:
            self._index.end_node_session_soon()
