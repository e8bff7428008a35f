"""Asks the node about a reader, since a lagging index may lack the block that withdrew the reader's access."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf
from typing import Final

import trio

from p2pledger.engine.rpc.failover import Failover
from p2pledger.market.reading.readers import Reader, is_closed
from p2pledger.primitives.errors import P2PLedgerError

_VALID_S: Final = 1.0
_TIMEOUT_S: Final = 3.0
_MAX_READERS: Final = 4_096


@dataclass(frozen=True, slots=True)
class AccessLimit:
    """The most that the node grants a reader. It never adds to the rights in the index."""

    is_admitted: bool = True
    reads_all: bool = True
    is_confirmed: bool = False
    """Whether the node has just answered."""
    needed_height: int = 0
    """The height below which the index's rights are too old to count without the node's confirmation."""

    def confirms(self, reader: Reader, *, needs_admission: bool) -> bool:
        """Return whether a reader may use a lagging index. The node cannot confirm rights to single accounts."""
        if reader.is_guest or (any(reader.key) and is_closed(reader.books)):
            return self.is_confirmed and self.reads_all
        return self.is_confirmed or not needs_admission


NO_LIMIT: Final = AccessLimit()


class NodeAccess:
    """``session`` returns the session with the node, or None. While the node is away, its last refusals stand."""

    def __init__(self, session: Callable[[], Awaitable[Failover | None]]) -> None:
        self._session = session
        self._limits: dict[tuple[bytes, str], tuple[float, AccessLimit]] = {}

    async def limit_of(self, key: bytes, name: str) -> AccessLimit:
        until_s, limit = self._limits.get((key, name), (-inf, NO_LIMIT))
        if until_s <= trio.current_time():
            limit = replace(limit, is_confirmed=False)
            with trio.move_on_after(_TIMEOUT_S), suppress(P2PLedgerError):
                if (node := await self._session()) is not None:
                    answer = await node.query_connected_node("access", key, name)
                    if not answer.code:
                        limit = AccessLimit(bool(answer.result[0]), bool(answer.result[1]), is_confirmed=True)
            if len(self._limits) >= _MAX_READERS:
                self._limits.clear()
            self._limits[key, name] = trio.current_time() + _VALID_S, limit
        return limit
