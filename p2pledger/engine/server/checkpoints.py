"""A node's state on disk: where a start finds it, when checkpoints are written, and the stop after damage."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Final

import trio

from p2pledger import core
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.server.anchor import max_start_height
from p2pledger.engine.server.archive import load_recovery
from p2pledger.engine.server.journal import Journal
from p2pledger.engine.server.resources import state_cache_bytes
from p2pledger.engine.server.running import PeerInterface
from p2pledger.engine.server.snapshots import load_newest_snapshot
from p2pledger.engine.storage.errors import SnapshotFailed, StorageFailed
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.state_store import STATE_FOLDER, StateStore
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.errors import NodeStopped, leaf_exceptions

STATE_DAMAGED: Final = "state_damaged"


@contextmanager
def open_state_store(config: ServerConfig, network_id: bytes) -> Iterator[StateStore]:
    """Yield the node's state store. An unreadable page ends the block with StorageFailed ``state_damaged``."""
    states = StateStore(config.directory / STATE_FOLDER, network_id, state_cache_bytes(config.state_cache_mib))
    states.cpu_s = time.process_time  # The simulator replaces this module's clock.
    with closing(states):
        try:
            yield states
        except BaseException as error:
            causes = leaf_exceptions(error)
            unreadable = next((one for one in causes if isinstance(one, core.StateUnreadable)), None)
            stop = next((one for one in causes if isinstance(one, NodeStopped)), None)
            if unreadable is not None or (stop is not None and stop.code == "foreign_state_root"):
                states.discard_checkpoint()
            if unreadable is None:
                raise
            raise stop or StorageFailed(
                "the state on disk cannot be read",
                where=str(states.directory),
                why=str(unreadable.strerror),
                hint="Check the disk, and start the node again: it rebuilds the state from a snapshot and the blocks",
                code=STATE_DAMAGED,
            ) from None


class CheckpointWriter:
    """Restores a node from its checkpoint, and writes the next ones in a thread, one at a time."""

    def __init__(self, states: StateStore, store: Store, every: int, journal: Journal) -> None:
        self.states, self._store, self._every, self._journal = states, store, every, journal
        self._is_writing = False

    def restore(
        self, snapshots: Snapshots, genesis_state: core.Version, restore_peer: Callable[[Recovery], PeerInterface]
    ) -> PeerInterface:
        """Restore the peer from the checkpoint. Without a usable one, begin at the newest snapshot or the genesis."""
        store, states = self._store, self.states
        store.update_may_vote()
        recovery = load_recovery(store)
        last = min(recovery.final_height, max_start_height(store))
        first = max((store.first_height, *(height for height in snapshots.heights() if height <= last)))
        try:
            found = states.read_checkpoint()
            if found is not None and first <= found.height <= last and store.final_id(found.height) == found.block_id:
                self._log_start("checkpoint", found.height, recovery)
                return restore_peer(replace(recovery, state=states.resume(found), state_height=found.height))
        except (core.StateUnreadable, NodeStopped) as error:
            if isinstance(error, NodeStopped) and error.code != "foreign_state_root":
                raise
            why = error.what if isinstance(error, NodeStopped) else error.strerror
            self._journal.write("warning", STATE_DAMAGED, (("sentence", f"The state on disk is rebuilt: {why}"),))
        recovery = load_newest_snapshot(store, snapshots, recovery, self._journal, states)
        self._log_start("genesis" if recovery.state is None else "snapshot", recovery.state_height, recovery)
        if recovery.state is None:
            recovery = replace(recovery, state=states.adopt(genesis_state))
        peer = restore_peer(recovery)
        self.write_now(peer)
        return peer

    def _log_start(self, source: str, height: int, recovery: Recovery) -> None:
        fields = ("source", source), ("height", height), ("blocks_to_replay", recovery.final_height - height)
        self._journal.write("info", "state_loaded", fields)

    def start_if_due(
        self, nursery: trio.Nursery, peer: PeerInterface, stored: Callable[[int], Awaitable[None]]
    ) -> None:
        """Start a checkpoint if one is due. ``stored`` waits until ``chain.db`` has a height."""
        height, version = peer.final_height, peer.final_version
        if self.states.is_due(height, version, self._every) and not self._is_writing:
            self._is_writing = True
            nursery.start_soon(self._write, height, peer.status().final_block, version, stored)

    async def _write(
        self, height: int, block_id: bytes, version: core.Version, stored: Callable[[int], Awaitable[None]]
    ) -> None:
        await stored(height)
        with self._logging(height):
            await trio.to_thread.run_sync(self.states.save, height, block_id, version, trio.from_thread.check_cancelled)
        self._is_writing = False

    def write_now(self, peer: PeerInterface) -> None:
        """Write the checkpoint of a peer that is not running, so that its next start replays nothing."""
        if self.states.holds(peer.final_version) and self.states.height < peer.final_height:
            self._store.transfer_log()
            if peer.final_height <= max_start_height(self._store):
                with self._logging(peer.final_height):
                    self.states.save(peer.final_height, peer.status().final_block, peer.final_version)

    @contextmanager
    def _logging(self, height: int) -> Iterator[None]:
        try:
            yield
        except SnapshotFailed as error:  # Nothing is lost: the next start replays more.
            self._journal.write("error", "checkpoint_failed", (("sentence", str(error)),))
        else:
            self._journal.write("debug", "checkpoint", (("height", height),))
