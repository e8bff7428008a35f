"""Snapshots of the newest final state: written now and then, and read at the start instead of executing everything."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import Final, Self

import trio

from p2pledger.ledger.snapshot import export_chunks, import_chunks
from p2pledger.node.archive import Recovery
from p2pledger.primitives.errors import NodeStopped, PeerFault
from p2pledger.server.journal import Journal
from p2pledger.server.running import PeerFace
from p2pledger.storage.errors import SnapshotFailed
from p2pledger.storage.snapshots import Snapshots
from p2pledger.storage.store import Store

__all__ = ["SnapshotWriter", "with_snapshot"]

_IMPORTED_STATES: Final = 3
"""Most snapshots that are tried before everything is executed again."""


@dataclass(slots=True)
class SnapshotWriter:
    """Every so many final heights the newest final state goes to disk, in a thread, one at a time."""

    snapshots: Snapshots
    every: int
    last_height: int
    journal: Journal
    is_writing: bool = False

    @classmethod
    def after_newest(cls, snapshots: Snapshots, every: int, final_height: int, journal: Journal) -> Self:
        """Goes on after the newest snapshot that lies there."""
        newest = max(snapshots.heights(), default=0)
        return cls(snapshots, every, min(newest, final_height), journal)

    def is_due(self, peer: PeerFace) -> bool:
        return not self.is_writing and peer.final_height - self.last_height >= self.every

    async def write(
        self,
        peer: PeerFace,
        afterwards: Callable[[], Awaitable[None]] | None = None,
        stored: Callable[[int], Awaitable[None]] | None = None,
    ) -> None:
        """``stored`` waits until ``chain.db`` has a height. No snapshot is written or removed during ``afterwards``."""
        if self.is_writing:
            return
        self.is_writing = True
        height, version, block_id = peer.final_height, peer.final_version, peer.status().final_block
        if stored is not None:
            await stored(height)
        began_s = trio.current_time()
        try:
            await trio.to_thread.run_sync(
                lambda: self.snapshots.write(height, block_id, version.root(), export_chunks(version))
            )
            took_ms = round(1_000 * (trio.current_time() - began_s))
            self.journal.write("info", "snapshot", (("height", height), ("took_ms", took_ms)))
        except SnapshotFailed as error:  # Nothing is lost: the next start replays more.
            self.journal.write("error", error.code, (("sentence", str(error)),))
        self.last_height = height
        if afterwards is not None:
            await afterwards()
        self.is_writing = False


def with_snapshot(store: Store, snapshots: Snapshots, recovery: Recovery, journal: Journal) -> Recovery:
    """The newest snapshot that is whole, on this chain, and what it says it is; damaged ones are passed over."""
    at_most = recovery.final_height
    for _ in range(_IMPORTED_STATES):
        if at_most < 1:
            break
        snapshot, notes = snapshots.newest(at_most_height=at_most)
        for note in notes:
            journal.write("warning", "snapshot_damaged", (("sentence", note),))
        if snapshot is None:
            break
        stored = store.block_at(snapshot.height)
        if stored is not None and stored.id == snapshot.block_id:
            try:
                state = import_chunks(snapshot.rows(), root=snapshot.state_root)
                return replace(recovery, state=state, state_height=snapshot.height)
            except PeerFault as fault:
                journal.write("warning", "snapshot_damaged", (("height", snapshot.height), ("sentence", str(fault))))
        else:
            sentence = "its block is not the final one of its height here"
            journal.write("warning", "snapshot_foreign", (("height", snapshot.height), ("sentence", sentence)))
        at_most = snapshot.height - 1
    if store.first_height > 1:
        raise NodeStopped(
            f"no usable snapshot is left, and this node keeps blocks only from height {store.first_height} on",
            where=str(snapshots.directory),
            hint="Put the snapshots back, or move chain.db away (never votes.db); under simplex set from_snapshot then",
            code="no_snapshot",
        )
    return recovery
