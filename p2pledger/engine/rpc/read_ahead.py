"""Pipelines a sequential reader's queries to one node, so that a long download does not cost a round trip per item.

As in a file system's read-ahead, the reader asks for one item at a time. While it continues a run, each round trip
fetches twice as many of the following items. Only final, immutable data is read ahead, and the reader still verifies
all of it. A refusal of a speculative query is ignored.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import Final

import trio

from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.rpc.queries import NodeQueries, decode_reply
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.responses.queries import BlockAnswer
from p2pledger.primitives.responses.storage import MAX_PIPELINED_QUERIES, ChunkAnswer, TurnsAnswer

type _Values = tuple[Value, ...]
_WINDOW_BYTES: Final = 3 * 1_048_576
"""The expected bytes of one round's answers. They fit the smallest send queue that a node may have."""


def next_window(count: int, largest_bytes: int) -> int:
    """Return how many queries to send at once after ``count`` answers, given the size of the largest."""
    return max(1, min(2 * count, MAX_PIPELINED_QUERIES, _WINDOW_BYTES // max(1, largest_bytes)))


async def fetch_together[T](requests: Sequence[Callable[[], Awaitable[T]]], timeout_s: float) -> list[T]:
    """Run requests concurrently, and return their results up to the first failure.

    Raises the first request's error, or TimedOut if ``timeout_s`` passes without any answer.
    """
    results: dict[int, T] = {}
    errors: dict[int, P2PLedgerError] = {}
    answered = [trio.Event() for _ in requests]

    async def run(index: int) -> None:
        try:
            results[index] = await requests[index]()
        except P2PLedgerError as error:
            errors[index] = error
        answered[len(results) + len(errors) - 1].set()

    async with trio.open_nursery() as nursery:
        for index in range(len(requests)):
            nursery.start_soon(run, index)
        for event in answered:
            with trio.move_on_after(timeout_s):
                await event.wait()
            if not event.is_set():
                nursery.cancel_scope.cancel()
                break
    if len(results) + len(errors) < len(requests):
        raise TimedOut(f"the node gave no answer in {timeout_s:g} s")
    if 0 in errors:
        raise errors[0]
    return [results[index] for index in takewhile(results.__contains__, range(len(requests)))]


def _size_bytes(result: _Values) -> int:
    return sum(len(value) for value in result if isinstance(value, bytes))


class ReadAhead:
    """Reads blocks, their batches, snapshot chunks and validator-set proofs ahead. Other queries pass through."""

    def __init__(self, client: NodeQueries, timeout_s: float) -> None:
        self._client, self._timeout_s = client, timeout_s
        self._results: dict[str, dict[_Values, _Values]] = {}
        """The results of the last round of each kind of query, by their arguments."""
        self.received_bytes = 0

    async def block(self, height: int) -> BlockAnswer:
        return decode_reply(BlockAnswer, "block", await self.query("block", height))

    async def query(self, kind: str, *arguments: Value) -> _Values:
        """Return a query's result, as ``NodeQueries.query`` does. Raises TimedOut if the node is silent."""
        last = self._results.get(kind, {})
        if arguments in last:
            return last[arguments]
        wanted = self._predict(kind, arguments)[
            : next_window(len(last), max(map(_size_bytes, last.values()), default=0))
        ]
        results = await fetch_together([partial(self._client.query, kind, *one) for one in wanted], self._timeout_s)
        self.received_bytes += sum(map(_size_bytes, results))
        match kind, arguments:
            case "snapshot", (height, _):
                wanted = [arguments, *((height, decode_reply(ChunkAnswer, kind, one).cursor) for one in results)]
            case "turns", (int(epoch), insists):
                results = [((proof,),) for proof in decode_reply(TurnsAnswer, kind, results[0]).turns]
                wanted = [(epoch + at, insists) for at in range(len(results))]
        if kind in ("block", "batch", "snapshot", "turns"):
            self._results[kind] = dict(zip(wanted, results, strict=False))
        return results[0]

    def _predict(self, kind: str, arguments: _Values) -> list[_Values]:
        """Return the arguments of this query, and of those that probably follow it."""
        blocks, ahead = self._results.get("block", {}), range(MAX_PIPELINED_QUERIES)
        match kind, arguments:
            case "snapshot", _:
                return [(*arguments, skip) for skip in ahead]
            case "block", (int(height),) if (height - 1,) in blocks:
                return [(height + at,) for at in ahead]
            case "block", (int(height),) if (height + 1,) in blocks:
                return [(height - at,) for at in ahead[: height + 1]]
            case "batch", (bytes(digest),):
                digests: list[bytes] = []
                with suppress(PeerFault):  # The reader reports a malformed block.
                    for result in blocks.values():
                        digests += Block.decode(decode_reply(BlockAnswer, "block", result).block).digests
                if digest in digests:
                    return [(each,) for each in digests[digests.index(digest) :]]
        return [arguments]
