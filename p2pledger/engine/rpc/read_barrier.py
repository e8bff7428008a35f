"""Read barriers: linearizable reads, and reads at or after a height (docs/integrating/stale-answers.md).

A barrier raises the client's ``seen_height``. Each later read rejects an unmarked answer from below that height,
whichever node or index gives it, so the reads themselves need nothing new.
"""

from __future__ import annotations

from typing import Final

import trio

from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.batching import MAX_QUEUED, Batcher
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.rpc.staleness import StaleAnswer, is_stale_allowed
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.freshness import NOT_LINEARIZABLE, READ_INDEX_QUERY, Staleness
from p2pledger.primitives.responses.queries import CurrentAnswer

_POLL_INTERVAL_S: Final = 0.02


class ReadBarriers(NodeQueries):
    """The part of the client that sets a lower bound for the height of its reads."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self.barrier_height = 0
        """The height that the last barrier saw. A cache that was filled below it must not answer a read."""
        # A call never joins a request that has left, which could miss a block that was final before the call.
        self._barriers = Batcher(self, self._request_read_index, max_items=MAX_QUEUED, max_in_flight=1)

    @checks_arguments
    async def read_barrier(self, *, min_height: int | None = None, timeout_s: float = 15.0) -> int:
        """Make later reads include every block that is final now, and return a height that they will reach.

        A barrier followed by a read is a linearizable read. With ``min_height`` it only waits for that block.

        Raises StaleAnswer or TimedOut if no node gets there, RequestFailed ``not_linearizable`` if the node cannot give
        the guarantee, and InvalidInput ``stale_allowed`` within ``allow_stale``.
        """
        self.check_loop()
        if is_stale_allowed():
            hint = "Call it outside of the block"
            raise InvalidInput("allow_stale() would defeat a read barrier", hint=hint, code="stale_allowed")
        if timeout_s < 0:
            raise RequestFailed(f"timeout_s is {timeout_s}", why="it must not be negative", code="bad_arguments")
        try:
            if min_height is None:
                await read_with_retry([self], lambda: self._barriers.run([None], 0), timeout_s)
            else:
                await self._reach_height(min_height, timeout_s)
        except StaleAnswer as error:
            error.hint = "Try again, or ask another node"
            raise
        self.barrier_height = self.seen_height
        return self.seen_height

    @checks_arguments
    async def _reach_height(self, min_height: int, timeout_s: float) -> None:
        """Wait until a node has the height. Adopting it unseen would let a wrong height fail all later reads."""
        with trio.move_on_after(timeout_s):
            while self.seen_height < min_height:
                if await read_with_retry([self], lambda: self.next_block(min_height - 1), timeout_s) < min_height:
                    await trio.sleep(_POLL_INTERVAL_S)  # A node answers at once if too many queries wait there.
            return
        raise StaleAnswer(Staleness(self.node.name, "behind", self.seen_height))

    async def _request_read_index(self, calls: list[None]) -> list[None]:
        try:
            await self._query_and_decode(CurrentAnswer, READ_INDEX_QUERY)
        except RequestFailed as error:
            if error.code != NOT_LINEARIZABLE:
                raise
            raise RequestFailed(
                f"node {self.node.name} cannot serve a linearizable read",
                why=error.why or error.what,
                hint="Give the height of an outcome as min_height instead",
                code=NOT_LINEARIZABLE,
            ) from None
        return calls
