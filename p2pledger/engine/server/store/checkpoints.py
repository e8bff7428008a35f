"""A node's state on disk: where a start finds it, when checkpoints are written, and the stop after damage."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from typing import Any, Final

import trio

from p2pledger import core
from p2pledger.engine.application import Application
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.node.archive import Archive, OnFinal, Recovery
from p2pledger.engine.node.replay import verified_states
from p2pledger.engine.server.loop.resources import state_cache_bytes
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.running import PeerInterface, as_standard_peer
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore
from p2pledger.engine.server.store.anchor import max_start_height
from p2pledger.engine.server.store.archive import load_recovery
from p2pledger.engine.server.store.snapshots import load_newest_snapshot
from p2pledger.engine.storage.errors import DamagedStore, SnapshotFailed, StorageFailed
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import NodeStopped, leaf_exceptions

STATE_DAMAGED: Final = "state_damaged"
_PEER_REPLAY_BLOCKS: Final = 8
"""The last blocks of a replay, which the peer executes itself. It holds their first state throughout."""


@contextmanager
def open_state_store(config: ServerConfig, network_id: bytes) -> Iterator[StateStore]:
    """Yield the node's state store. An unreadable page ends the block with StorageFailed ``state_damaged``."""
    states = StateStore(config.directory / STATE_FOLDER, network_id, state_cache_bytes(config.state_cache_mib))
    with closing(states):
        try:
            yield states
        except BaseException as error:
            causes = leaf_exceptions(error)
            unreadable = next((one for one in causes if isinstance(one, core.StateUnreadable)), None)
            stop = next((one for one in causes if isinstance(one, NodeStopped)), None)
            if unreadable is not None or (stop is not None and stop.code == "foreign_state_root"):
                states.discard_checkpoint(is_damaged=unreadable is not None)
            if unreadable is None:
                raise
            raise stop or StorageFailed(
                "the state on disk cannot be read",
                where=str(states.directory),
                why=str(unreadable.strerror),
                hint="Check the disk, and start the node again: it rebuilds the state",
                code=STATE_DAMAGED,
            ) from None


@contextmanager
def undoing_failed_rebuild(states: StateStore) -> Iterator[None]:
    """Delete a newly rebuilt state if the disk fails a step of the start. An earlier release may need the space."""
    try:
        yield
    except StorageFailed, SnapshotFailed, OSError:
        if states.is_rebuilt:
            with suppress(OSError):
                states.remove_pages()
        raise


def load_checkpoint(
    store: Store, snapshots: Snapshots, recovery: Recovery, states: StateStore, *, is_read_only: bool = False
) -> Recovery | None:
    """Add the checkpoint's state, if it is on this chain and no intact snapshot is newer. Raises StateUnreadable."""
    found, last = states.read_checkpoint(), min(recovery.final_height, max_start_height(store))
    if not found or not store.first_height <= found.height <= last or store.final_id(found.height) != found.block_id:
        return None
    for height in (height for height in snapshots.heights() if found.height < height <= last):
        with suppress(DamagedStore):
            if snapshots.check(snapshots.path_of(height)).block_id == store.final_id(height):
                return None
    return replace(recovery, state=states.resume(found, is_read_only=is_read_only), state_height=found.height)


def _restart_point(peer: PeerInterface) -> tuple[int, bytes, core.Version]:
    """Return the height, block and state for a checkpoint.

    Proofs need the state whose root the last header has. If that block changed it, a start must execute the block.
    """
    if (standard := as_standard_peer(peer)) is not None and standard.node.certified is not None:
        outcome, height = standard.node.certified
        if outcome.state_root != peer.final_version.root():
            return height, standard.node.final_block.header.parent, outcome.version
    return peer.final_height, peer.status().final_block, peer.final_version


class CheckpointWriter:
    """Restores a node from its checkpoint, and writes the next ones in a thread, one at a time."""

    def __init__(self, states: StateStore, store: Store, every: int, journal: Journal) -> None:
        self.states, self._store, self._every, self._journal = states, store, every, journal
        self._is_writing = False
        self.has_repaired = False
        """Whether this start has replaced a damaged state."""

    def restore(
        self,
        genesis: Genesis,
        application: Application[Any],
        archive: Archive,
        snapshots: Snapshots,
        restore_peer: Callable[[Recovery], PeerInterface],
        on_final: OnFinal | None = None,
    ) -> PeerInterface:
        """Restore the peer from the checkpoint. Without a usable one, begin at the newest snapshot or the genesis."""
        store, states = self._store, self.states
        store.update_may_vote()
        records = replace(load_recovery(store), on_final=on_final)
        recovery: Recovery | None = None

        def replay_from(source: str) -> PeerInterface:
            nonlocal recovery  # No other variable may hold the first state, whose pages could then not be deleted.
            assert recovery is not None
            assert recovery.state is not None
            heights = range(recovery.state_height + 1, records.final_height + 1)
            fields = ("source", source), ("height", recovery.state_height), ("blocks_to_replay", len(heights))
            self._journal.write("info", "state_loaded", fields)
            if early := heights[:-_PEER_REPLAY_BLOCKS]:
                for block, state in verified_states(genesis, archive, application, recovery.state, early, on_final):
                    recovery = replace(records, state=state, state_height=block.height)
                    if states.is_due(block.height, state, self._every):
                        self._save(block.height, block.id, state)
            return restore_peer(recovery)

        try:
            if recovery := load_checkpoint(store, snapshots, records, states):
                return replay_from("checkpoint")
        except (core.StateUnreadable, NodeStopped) as error:
            if isinstance(error, NodeStopped) and error.code != "foreign_state_root":
                raise
            why = error.what if isinstance(error, NodeStopped) else error.strerror
            self._journal.write("warning", STATE_DAMAGED, (("sentence", f"The state on disk is rebuilt: {why}"),))
            self.has_repaired = True
        recovery = load_newest_snapshot(store, snapshots, records, self._journal, states)
        if recovery.state is None:
            recovery = replace(records, state=states.adopt(application.genesis_state(genesis)))
        peer = replay_from("snapshot" if recovery.state_height else "genesis")
        self.write_now(peer)
        return peer

    def start_if_due(
        self, nursery: trio.Nursery, peer: PeerInterface, stored: Callable[[int], Awaitable[None]]
    ) -> None:
        """Start a checkpoint if one is due. ``stored`` waits until ``chain.db`` has a height."""
        height, version = peer.final_height - 1, peer.final_version  # The restart point may be that low.
        if self.states.is_due(height, version, self._every) and not self._is_writing:
            self._is_writing = True
            nursery.start_soon(self._write, *_restart_point(peer), stored)

    async def _write(
        self, height: int, block_id: bytes, version: core.Version, stored: Callable[[int], Awaitable[None]]
    ) -> None:
        await stored(height)
        with self._logging(height):
            await trio.to_thread.run_sync(self.states.save, height, block_id, version, trio.from_thread.check_cancelled)
        self._is_writing = False

    def write_now(self, peer: PeerInterface) -> None:
        """Write the checkpoint of a peer that is not running."""
        if self.states.holds(peer.final_version):
            self._store.transfer_log()
            height, block_id, version = _restart_point(peer)
            if self.states.height < height <= max_start_height(self._store):
                self._save(height, block_id, version)

    def _save(self, height: int, block_id: bytes, version: core.Version) -> None:
        with self._logging(height):
            self.states.save(height, block_id, version)

    @contextmanager
    def _logging(self, height: int) -> Iterator[None]:
        try:
            yield
        except SnapshotFailed as error:  # Nothing is lost: the next start replays more.
            self._journal.write("error", "checkpoint_failed", (("sentence", str(error)),))
        else:
            self._journal.write("debug", "checkpoint", (("height", height),))
