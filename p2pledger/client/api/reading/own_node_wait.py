"""Lets a stream outlast the absence of its institution's node.

In a closed network only that node shows the institution everything. The other nodes refuse with ``not_entitled``.
"""

from __future__ import annotations

from typing import Final

import trio

from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.primitives.errors import P2PLedgerError

_INDEX_RETURN_S: Final = 30.0
"""How long the index of a node may take to answer again after the node has returned."""


class OwnNodeWait:
    """Decides whether a stream waits after a refusal. One that has an end waits only once it has read a page."""

    def __init__(self, client: NodeQueries, *, is_endless: bool) -> None:
        self._client, self._may_wait = client, is_endless
        self._until_s: float | None = None

    @property
    def is_waiting(self) -> bool:
        """Whether the stream has been refused since its last page."""
        return self._until_s is not None

    def note_page(self) -> None:
        self._may_wait, self._until_s = True, None

    async def is_passing(self, error: P2PLedgerError) -> bool:
        """Return whether the return of the institution's node can end this refusal."""
        if error.code != "not_entitled" or self._client.own_node is None or not self._may_wait:
            return False
        if self._until_s is None or not await self._client.reaches_own_node():
            self._until_s = trio.current_time() + _INDEX_RETURN_S
        return trio.current_time() < self._until_s
