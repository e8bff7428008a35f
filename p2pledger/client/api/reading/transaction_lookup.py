"""Looks up the outcome of a transaction whose receipt has left the state, in an index or in the blocks."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import astuple, field, replace
from itertools import filterfalse
from typing import Final

import trio

from p2pledger import core
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.validity import first_valid_ms, has_expired, is_deadline
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason

_REASONS_WITHOUT_RECEIPT: Final = (Reason.EXPIRED, Reason.TOO_FAR_AHEAD, Reason.DUPLICATE, Reason.BLOCK_FULL)
"""Receipt codes that do not show whether the transaction was executed in another block."""
_MAX_LOOKUPS: Final = 4_096
_INDEX_TIMEOUT_S: Final = 5.0
type _Receipt = tuple[bytes, int, int, int]
"""Identifier, code, operation and ``valid_until`` of a transaction."""


@dataclass(slots=True)
class _Scan:
    """The results so far of a search for a fixed set of transactions."""

    wanted: frozenset[bytes] = frozenset()
    final_height: int = 0
    times_ms: dict[int, int] = field(default_factory=dict)
    """The times of some blocks, by height."""
    index_height: int = 0
    from_index: dict[bytes, Outcome] = field(default_factory=dict)
    heights_read: set[int] = field(default_factory=set)
    from_blocks: dict[bytes, list[Outcome]] = field(default_factory=dict)


class OutcomeSearch:
    """Searches the index and the blocks for outcomes, and reads each block once for all ``unfinished`` transactions.

    After a restart, an application may repeat its calls in bulk, concurrently or one by one. Final blocks never change,
    so the reads of the first call serve the others, even if that call times out.
    """

    def __init__(self, client: Queries, unfinished: Callable[[], Iterable[bytes]] = tuple) -> None:
        self._client, self._unfinished = client, unfinished
        self._scan, self._lock = _Scan(), trio.Lock()

    def reset(self) -> None:
        """Forget all results."""
        self._scan = _Scan()

    async def find(self, identifier: bytes, signed: bytes) -> Outcome:
        """Return a transaction's outcome, or ``expired`` at height 0 if no block has executed it.

        That has ``open_until`` unless a final block has passed the transaction's deadline.
        """
        valid_until = SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction.valid_until
        return await self.find_by_id(identifier, valid_until)

    async def find_by_id(self, identifier: bytes, valid_until: int) -> Outcome:
        """Like ``find``, for a caller that lacks the transaction's bytes."""
        async with self._lock:
            if identifier not in self._scan.wanted:
                self._scan = _Scan(frozenset((identifier, *self._unfinished())))
            scan = self._scan
            try:
                return await self._continue_scan(scan, identifier, valid_until)
            except RequestFailed, ConnectionLost:
                scan.final_height = 0  # The next attempt may reach an index that has what this node has pruned.
                scan.times_ms.clear()
                raise

    async def _continue_scan(self, scan: _Scan, identifier: bytes, valid_until: int) -> Outcome:
        client = self._client
        if not scan.final_height or not await self._is_past(scan, valid_until):
            scan.index_height, scan.from_index = await outcomes_from_index(client, scan.wanted)
            scan.final_height = await client.final_height()
        indexed = scan.from_index.get(identifier, Outcome(identifier, 0, 0, int(Reason.EXPIRED), WHOLE_TRANSACTION))
        if indexed.ok:
            return indexed
        if is_deadline(valid_until):
            last = await self._last_height_until(scan, valid_until)
            floor = await self._last_height_until(scan, first_valid_ms(valid_until) - 1)
            if floor > scan.index_height and not await self._time_of(scan, floor):
                floor -= 1  # It is pruned, and may have had the transaction. Reading it reports that.
            if indexed.code == Reason.EXPIRED and not await self._is_past(scan, valid_until):
                indexed = replace(indexed, open_until=valid_until)
        else:
            last, floor = valid_until, valid_until - client.genesis.parameters.replay_window - 1
        heights = range(min(last, scan.final_height), max(scan.index_height, floor), -1)
        found = scan.from_blocks.setdefault(identifier, [])
        for height in filterfalse(scan.heights_read.__contains__, heights):
            if any(outcome.ok for outcome in found):
                break
            for key, outcome in (await outcomes_in_block(client, height, scan.wanted)).items():
                scan.from_blocks.setdefault(key, []).append(outcome)
            scan.heights_read.add(height)
        candidates = [outcome for outcome in found if outcome.ok or outcome.height in heights]
        return min(candidates, key=lambda outcome: (not outcome.ok, outcome.height), default=indexed)

    async def _is_past(self, scan: _Scan, valid_until: int) -> bool:
        time_ms = await self._time_of(scan, scan.final_height) if is_deadline(valid_until) else 0
        return has_expired(valid_until, scan.final_height, time_ms)

    async def _last_height_until(self, scan: _Scan, time_ms: int) -> int:
        """Return the last final block that is not after a time. One that the index covers counts as earlier."""
        low, high = scan.index_height, scan.final_height
        while low < high:
            middle = (low + high + 1) // 2
            low, high = (middle, high) if await self._time_of(scan, middle) <= time_ms else (low, middle - 1)
        return low

    async def _time_of(self, scan: _Scan, height: int) -> int:
        if height not in scan.times_ms:
            scan.times_ms[height] = await fetch_block_time_ms(self._client, height)
        return scan.times_ms[height]


async def fetch_block_time_ms(client: Queries, height: int) -> int:
    """Return the time of a final block, or 0 if the node has pruned it."""
    try:
        return Block.decode((await client.block(height)).block).header.time_ms
    except RequestFailed as refusal:
        if refusal.code != "pruned":
            raise
        return 0


async def is_past(client: Queries, valid_until: int, height: int) -> bool:
    """Return whether the final block of this height proves that no later one can execute a transaction."""
    time_ms = await fetch_block_time_ms(client, height) if is_deadline(valid_until) else 0
    return has_expired(valid_until, height, time_ms)


async def classify_refusal(
    client: Queries, outcome: Outcome, signed: bytes, search: OutcomeSearch | None = None
) -> Outcome:
    """Return the outcome, with ``open_until`` set if the transaction was refused but may still settle.

    If another submission of the same transaction was executed earlier or later, return that outcome instead.
    """
    if outcome.ok or not outcome.height or outcome.code == Reason.ALREADY_DONE:  # A repeat is always recorded.
        return outcome
    search = search or OutcomeSearch(client)
    if outcome.code == Reason.EXPIRED:
        earlier = await search.find(outcome.id, signed)
        return earlier if earlier.height or earlier.open_until else outcome
    valid_until = SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction.valid_until
    answer = await client.lookup([(valid_until, outcome.id)])
    if any(line is not None and line.height > outcome.height for line in answer.lines):
        return await search.find(outcome.id, signed)
    if answer.lines != (None,):
        return outcome
    if not await is_past(client, valid_until, answer.height):
        return replace(outcome, open_until=valid_until)
    latest = await search.find(outcome.id, signed)  # The state may have forgotten a later copy already.
    return latest if latest.height > outcome.height else outcome


async def outcomes_from_index(client: Queries, wanted: Collection[bytes]) -> tuple[int, dict[bytes, Outcome]]:
    """Return the height of the node's index, and the outcomes that it has, by id.

    The height is 0 if there is no index, or it does not answer promptly.
    """
    from p2pledger.client.api.reading.index import connect_index

    ids, found, height = tuple(wanted), dict[bytes, Outcome](), 0
    with trio.move_on_after(_INDEX_TIMEOUT_S), allow_stale():  # The caller reads the blocks above that height.
        try:
            await client.index_port()
            index = await connect_index(client)
        except RequestFailed, CannotConnect, NodeRefused:
            return 0, {}
        try:
            for start in range(0, len(ids), _MAX_LOOKUPS):
                part = ids[start : start + _MAX_LOOKUPS]
                answer = await index.outcomes_so_far(part)
                height = min(height or answer.height, answer.height)
                for identifier, line in zip(part, answer.lines, strict=True):
                    if line is not None and line.code not in _REASONS_WITHOUT_RECEIPT:
                        found[identifier] = Outcome(identifier, *astuple(line))
        except RequestFailed, ConnectionLost:  # The blocks still tell.
            return 0, found
        finally:
            index.end_node_session()
        return height, found
    return 0, found


async def outcomes_in_block(client: Queries, height: int, wanted: Collection[bytes]) -> dict[bytes, Outcome]:
    """Return the outcomes of the wanted transactions in the block of a height, by id."""
    answer = await client.block(height)
    block = Block.decode(answer.block)
    found: dict[bytes, Outcome] = {}
    refused: list[tuple[int, bytes]] = []
    if not block.digests:
        return found
    # In a closed network batches and all their receipts are not for everybody. Who can name a transaction is told its.
    is_whole = bool(answer.codes)
    reported = (
        _receipts_from_batches(client, block, answer.codes, wanted)
        if is_whole
        else _receipts_by_id(client, height, tuple(wanted))
    )
    async with aclosing(reported) as receipts:
        async for identifier, code, operation, valid_until in receipts:
            if code not in _REASONS_WITHOUT_RECEIPT:
                found[identifier] = Outcome(identifier, height, block.header.time_ms, code, operation)
                if code:
                    refused.append((valid_until, identifier))
    return {**found, **await _add_rule_names(client, found, refused)}


async def _receipts_from_batches(
    client: Queries, block: Block, codes: bytes, wanted: Collection[bytes]
) -> AsyncGenerator[_Receipt]:
    """Return the receipts of the wanted transactions by searching a block's batches."""
    at = 0
    for digest in block.digests:
        data, limits = await client.batch(digest), limits_of(client.genesis.parameters)
        columns = core.scan_batch(data, client.genesis.network_id, limits)
        if len(codes) < 4 * (at + columns.count):
            raise RequestFailed(f"the node has no receipts of block {block.height}", code="unknown_receipts")
        ids = columns.ids
        for index in range(columns.count):
            identifier = ids[32 * index : 32 * index + 32]
            if identifier in wanted:
                receipt = codes[4 * (at + index) : 4 * (at + index) + 4]
                code, operation = int.from_bytes(receipt[:2], "big"), int.from_bytes(receipt[2:], "big")
                yield identifier, code, operation, columns.valid_until(index)
        at += columns.count


async def _receipts_by_id(client: Queries, height: int, wanted: Sequence[bytes]) -> AsyncGenerator[_Receipt]:
    """Like ``_receipts_from_batches``, but let the node find the transactions by their identifiers."""
    for start in range(0, len(wanted), _MAX_LOOKUPS):
        first = 0
        while True:
            page = await client.transactions(height, wanted[start : start + _MAX_LOOKUPS], first=first)
            for line in page.lines:
                valid_until = 0  # it is not known of a transaction that concerns others, nor which rule refused it
                if line.signed:
                    signed = SignedTransaction.decode(line.signed, limit_bytes=len(line.signed))
                    valid_until = signed.transaction.valid_until
                yield line.id, line.code, line.operation, valid_until
            first = page.next
            if not first:
                break


async def _add_rule_names(
    client: Queries, found: Mapping[bytes, Outcome], refused: Sequence[tuple[int, bytes]]
) -> dict[bytes, Outcome]:
    """Add the refusing rules' names to outcomes.

    Only the state stores them, so this fails silently once the receipts expire.
    """
    named: dict[bytes, Outcome] = {}
    for start in range(0, len(refused), _MAX_LOOKUPS):
        part = refused[start : start + _MAX_LOOKUPS]
        for (_, identifier), line in zip(part, (await client.lookup(part)).lines, strict=True):
            if line is not None and line.height == found[identifier].height:
                named[identifier] = replace(found[identifier], rule=line.rule)
    return named
