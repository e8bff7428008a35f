"""Records when this node accepted, notarised and finalised each block, by its own clock (docs/start/explorer.md).

A node with an index records these times for the explorer. They are not part of the ledger, so nothing waits for them,
and write errors are ignored. The file is a ring of at most 16 MiB, with one slot per height. Each slot names its block,
so a slot from another height or chain is ignored.

The cost is one small write per final block, and nothing per transaction.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BatchRecord, BlockRecord, CertificateRecord, FinalRecord, Record
from p2pledger.primitives.chain.votes import VoteKind

TIMINGS_FILE: Final = "timings.bin"
_FORMAT: Final = 1
_MAX_BATCHES_PER_BLOCK: Final = 12
"""The number of batches per block whose times are kept."""
_SLOT: Final = struct.Struct(f">B7s{3 + _MAX_BATCHES_PER_BLOCK}Q")
_SLOT_COUNT: Final = 131_072
_MAX_PENDING_TIMINGS: Final = 4_096
"""The most timings kept for blocks that are not final. The oldest are dropped, and their steps are not shown."""


@dataclass(frozen=True, slots=True)
class Timing:
    """A block's times in Unix milliseconds; 0 for a step that this node did not see.

    ``batches_ms`` has each batch's arrival.
    """

    accepted_ms: int = 0
    notarised_ms: int = 0
    final_ms: int = 0
    batches_ms: tuple[int, ...] = ()


class TimingsWriter:
    """Records block times as the node passes the corresponding records to its disk."""

    def __init__(self, directory: Path, now_ms: Callable[[], int]) -> None:
        self._path, self._now_ms = directory / TIMINGS_FILE, now_ms
        self._times: BoundedMap[Hashable, int] = BoundedMap(limit=_MAX_PENDING_TIMINGS)
        self._blocks: BoundedMap[Hashable, bytes] = BoundedMap(limit=_MAX_PENDING_TIMINGS)

    def record_times(self, records: Sequence[Record]) -> None:
        now_ms = self._now_ms()
        for record in records:
            match record:
                case BatchRecord():
                    _put_if_new(self._times, (BatchRecord, record.digest), now_ms)
                case BlockRecord():
                    _put_if_new(self._times, (BlockRecord, record.id), now_ms)
                    _put_if_new(self._blocks, record.id, record.data)
                case CertificateRecord() if record.kind == VoteKind.NOTARISE:
                    _put_if_new(self._times, (CertificateRecord, record.block), now_ms)
                case FinalRecord():
                    self._write(record, now_ms)

    def _write(self, final: FinalRecord, now_ms: int) -> None:
        steps = [self._times.pop((kind, final.block), 0) for kind in (BlockRecord, CertificateRecord)]
        data = self._blocks.pop(final.block, None)
        held = [self._times.pop((BatchRecord, digest), 0) for digest in (Block.decode(data).digests if data else ())]
        slot = _SLOT.pack(
            _FORMAT, final.block, *steps, now_ms, *(held + [0] * _MAX_BATCHES_PER_BLOCK)[:_MAX_BATCHES_PER_BLOCK]
        )
        with suppress(OSError):
            file = os.open(self._path, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                os.pwrite(file, slot, final.height % _SLOT_COUNT * _SLOT.size)
            finally:
                os.close(file)


def _put_if_new[V](pending: BoundedMap[Hashable, V], key: Hashable, value: V) -> None:
    if key not in pending:
        pending.put(key, value)


def read_timing(directory: Path, height: int, block: bytes) -> Timing:
    """Return when the node in this directory accepted, notarised and finalised a block; all 0 if unrecorded."""
    try:
        with (directory / TIMINGS_FILE).open("rb", buffering=0) as file:
            slot = _SLOT.unpack(os.pread(file.fileno(), _SLOT.size, height % _SLOT_COUNT * _SLOT.size))
    except OSError, struct.error:
        return Timing()
    version, named, accepted_ms, notarised_ms, final_ms, *batches_ms = slot
    if version != _FORMAT or not block.startswith(named):
        return Timing()
    return Timing(accepted_ms, notarised_ms, final_ms, tuple(batches_ms))
