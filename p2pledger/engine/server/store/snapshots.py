"""Snapshots of the newest final state: whole copies for new nodes, for pruning, and for rebuilding damaged pages.

A snapshot costs in proportion to the state, and saves a rebuild the work since the last one. The node's CPU time is an
upper bound on that work. So a snapshot is due after ``every`` heights or 30 s of CPU time. For a large state, the node
must also have used 20 times the CPU time of the last snapshot, so that snapshots take 5 % of its work at most. A random
delay keeps validators from writing at the same time.
"""

from __future__ import annotations

import random
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import Final, Self

import trio

from p2pledger import core
from p2pledger.engine.ledger.snapshot import export_chunks
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.server.loop.pacing import Pacer, iterate_with_pauses
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.running import PeerInterface
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.server.store.anchor import max_start_height
from p2pledger.engine.storage.errors import SnapshotFailed
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.errors import NodeStopped, PeerFault

_MAX_LOAD_ATTEMPTS: Final = 3
"""The most snapshots that a starting node tries to load, before it replays all blocks instead."""
_MAX_WORK_S: Final = 30.0
_WORK_PER_COST: Final = 20
_CACHE_PER_STATE: Final = 4
"""A cache this many times the size of the rows holds the whole state and an old version of it."""
_MAX_STRETCH: Final = 1.5
_COST_PER_BYTE_S: Final = 2e-8
_WORK_PER_BLOCK_S: Final = 0.002
_SMALL_STATE_BYTES: Final = 4 * 1_048_576
"""The size of keys and values up to which a state's snapshots are too cheap to space out."""


@dataclass(slots=True)
class Schedule:
    """When the next snapshot is due. ``cpu_s`` is the processor time of the node."""

    cpu_s: Callable[[], float] = time.process_time
    since_s: float = 0.0
    """The value of ``cpu_s`` at the last snapshot. A rebuild would repeat the work since then."""
    min_work_s: float = 0.0
    stretch: float = 1.0

    def resume(self, heights: int, version: core.Version) -> None:
        """Estimate the cost of a large snapshot that an earlier run wrote, and the work of the ``heights`` since."""
        if (state_bytes := _size_bytes(version)) > _SMALL_STATE_BYTES:
            self.min_work_s = _WORK_PER_COST * _COST_PER_BYTE_S * state_bytes
            self.since_s -= heights * _WORK_PER_BLOCK_S

    def is_due(self, heights: int, every: int) -> bool:
        """Return whether a snapshot is due. ``heights`` is the number of blocks finalised since the last one."""
        if heights <= 0:
            return False
        work_s = (self.cpu_s() - self.since_s) / self.stretch
        return work_s >= self.min_work_s and (heights >= every * self.stretch or work_s >= _MAX_WORK_S)

    def record_write(self, state_bytes: int, cost_s: float) -> None:
        """Record that a snapshot has finished or failed, after ``cost_s`` of CPU time."""
        self.since_s += cost_s
        self.min_work_s = 0.0 if state_bytes <= _SMALL_STATE_BYTES else _WORK_PER_COST * cost_s
        self.add_jitter(state_bytes)

    def add_jitter(self, state_bytes: int) -> None:
        """Delay the next snapshot of a large state by a random factor, so that validators do not write at once."""
        self.stretch = 1.0 if state_bytes <= _SMALL_STATE_BYTES else random.uniform(1.0, _MAX_STRETCH)


@dataclass(slots=True)
class SnapshotWriter:
    """Writes the newest final state to disk when that is due, in a thread, one at a time."""

    snapshots: Snapshots
    every: int
    last_height: int
    journal: Journal
    is_writing: bool = False
    schedule: Schedule = field(default_factory=lambda: Schedule(since_s=time.process_time()))
    is_wanted: bool = False
    """Whether a damaged snapshot must be replaced. The limit on the cost of snapshots still applies."""
    states: StateStore | None = None

    @classmethod
    def resume_from_newest(cls, snapshots: Snapshots, every: int, final_height: int, journal: Journal) -> Self:
        """Resume the schedule from the newest snapshot on disk."""
        newest = max(snapshots.heights(), default=0)
        return cls(snapshots, every, min(newest, final_height), journal)

    def is_due(self, peer: PeerInterface) -> bool:
        heights, schedule = peer.final_height - self.last_height, self.schedule
        if self.is_wanted and not self.is_writing:
            return peer.final_height > 0 and schedule.is_due(1, 0)
        if self.is_writing or not schedule.is_due(heights, self.every):
            return False
        if schedule.stretch == 1.0:  # The state may have become large, on all validators at the same height.
            schedule.add_jitter(_size_bytes(peer.final_version))
        return schedule.is_due(heights, self.every)

    async def write(
        self,
        peer: PeerInterface,
        afterwards: Callable[[], Awaitable[None]] | None = None,
        stored: Callable[[int], Awaitable[None]] | None = None,
    ) -> None:
        """Write a snapshot of the final state, unless one is being written.

        ``stored`` waits until ``chain.db`` has a height. No snapshot is written or removed during ``afterwards``.
        """
        if self.is_writing:
            return
        self.is_writing, self.is_wanted = True, False
        # The export takes the only reference: an old version keeps all rows that have been replaced since.
        height, held, block_id = peer.final_height, [peer.final_version], peer.status().final_block
        self.schedule.since_s = self.schedule.cpu_s()
        if stored is not None:
            await stored(height)
        began_s = trio.current_time()
        try:
            cost_s = await trio.to_thread.run_sync(self._export, height, block_id, held)
            took_ms, cpu_ms = round(1_000 * (trio.current_time() - began_s)), round(1_000 * cost_s)
            self.journal.write("info", "snapshot", (("height", height), ("took_ms", took_ms), ("cpu_ms", cpu_ms)))
        except SnapshotFailed as error:  # Nothing is lost: the next start replays more.
            self.journal.write("error", error.code, (("sentence", str(error)),))
        self.last_height = height
        if afterwards is not None:
            await afterwards()
        self.is_writing = False

    def _export(self, height: int, block_id: bytes, held: list[core.Version]) -> float:
        """Write the snapshot, and return the CPU time used. A stopping node abandons a large snapshot."""
        began_s, root, size_bytes = time.thread_time(), held[0].root(), _size_bytes(held[0])
        try:
            if self.states is not None and self.states.holds(held[0]):
                held.append(self.states.save(height, block_id, held[0], trio.from_thread.check_cancelled))
                # The copy on disk spares the cache, but costs a read and a hash for each page.
                del held[1 if _CACHE_PER_STATE * size_bytes < self.states.cache_bytes else 0]
            chunks = iterate_with_pauses(export_chunks(held.pop()), Pacer(trio.from_thread.check_cancelled))
            self.snapshots.write(height, block_id, root, chunks)
        finally:
            cost_s = time.thread_time() - began_s
            self.schedule.record_write(size_bytes, cost_s)
        return cost_s


def _size_bytes(version: core.Version) -> int:
    return sum(version.size(table)[1] for table in Table)


def load_newest_snapshot(
    store: Store, snapshots: Snapshots, recovery: Recovery, journal: Journal, states: StateStore | None = None
) -> Recovery:
    """Load the newest snapshot that is intact, is on this chain and matches its root. Damaged ones are skipped.

    Its pages go to ``states``, or else to temporary files.
    """
    at_most = min(recovery.final_height, max_start_height(store))
    for _ in range(_MAX_LOAD_ATTEMPTS):
        if at_most < 1:
            break
        snapshot, notes = snapshots.newest(at_most_height=at_most)
        for note in notes:
            journal.write("warning", "snapshot_damaged", (("sentence", note),))
        if snapshot is None:
            break
        if store.final_id(snapshot.height) == snapshot.block_id:
            try:
                state = (states or StateStore.temporary(store.directory)).load_snapshot(snapshot)
                return replace(recovery, state=state, state_height=snapshot.height)
            except PeerFault as fault:
                journal.write("warning", "snapshot_damaged", (("height", snapshot.height), ("sentence", str(fault))))
        else:
            sentence = "its block is not this node's final block at that height"
            journal.write("warning", "snapshot_foreign", (("height", snapshot.height), ("sentence", sentence)))
        at_most = snapshot.height - 1
    if store.first_height > 1:
        raise NodeStopped(
            f"no usable snapshot is left, and this node keeps blocks only from height {store.first_height} on",
            where=str(snapshots.directory),
            hint="Put the snapshots back, or add a peer that has one",
            code="no_snapshot",
        )
    return recovery
