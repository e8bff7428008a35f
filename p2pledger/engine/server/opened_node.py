"""The open files and the peer of a node, with the tasks that need no sockets. The server and the simulator run them."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

import trio

from p2pledger.engine.application import Application
from p2pledger.engine.directory.config import (
    ServerConfig,
)
from p2pledger.engine.directory.restore_detection import (
    ORIGINAL_MARKER_FILE,
    record_later_vote,
    require_newest_votes,
)
from p2pledger.engine.server.addresses import AddressBookFile
from p2pledger.engine.server.integrity.scrubbing import Scrubber
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.observability.latencies import Latencies
from p2pledger.engine.server.running import PeerInterface, as_standard_peer
from p2pledger.engine.server.shaper import Shaper
from p2pledger.engine.server.store.checkpoints import CheckpointWriter
from p2pledger.engine.server.store.pruning import Pruner, run_in_background
from p2pledger.engine.server.store.retention import RetainingArchive
from p2pledger.engine.server.store.snapshots import SnapshotWriter
from p2pledger.engine.server.tracing import Tracer
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair

if TYPE_CHECKING:
    from p2pledger.engine.server.feed.index_feed import IndexFeed
    from p2pledger.engine.server.signer_watch import WatchedSigner

_POLL_S: Final = 0.01
_VOTE_PROGRESS_INTERVAL_S: Final = 2.0


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenNode:
    """The open resources of a running node."""

    config: ServerConfig
    application: Application[Any]
    journal: Journal
    clock: Clock
    genesis: Genesis
    keypair: Keypair
    shaper: Shaper
    store: Store
    archive: RetainingArchive
    pruner: Pruner
    scrubber: Scrubber
    peer: PeerInterface
    snapshots: SnapshotWriter
    checkpoints: CheckpointWriter
    addresses: AddressBookFile | None
    """The address book, if the node discovers its peers."""
    tracer: Tracer | None
    signer: WatchedSigner | None
    latencies: Latencies
    feed: IndexFeed | None = None

    def start_storage_tasks(self, nursery: trio.Nursery) -> None:
        """Start the tasks that need no sockets."""
        nursery.start_soon(self._rebuild_validator_proofs_on_demand)
        nursery.start_soon(self.scrubber.run, self.journal)
        if self.store.has_complete_vote_log and not self.config.read_only:
            nursery.start_soon(self._record_vote_progress)
        if self.config.keep_blocks and self.store.anchor_height:
            self.snapshots.is_writing = True
            nursery.start_soon(self._prune_after_start)

    def after_steps(self, nursery: trio.Nursery, *, polls_writes: bool = True) -> None:
        """Let the storage follow the peer: give up an incomplete vote log, and start the writes that are due."""
        peer = as_standard_peer(self.peer)
        if peer is not None and peer.is_vote_log_incomplete and self.store.has_complete_vote_log:
            self.store.may_vote = self.store.has_complete_vote_log = False
            with suppress(OSError):  # The node asks its peers again at its next start.
                record_later_vote(self.store.directory, self.keypair.public_key)
        if not polls_writes:
            return
        if self.snapshots.is_due(self.peer):
            nursery.start_soon(self.snapshots.write, self.peer, self._prune, self._wait_until_stored)
        self.checkpoints.start_if_due(nursery, self.peer, self._wait_until_stored)

    async def _record_vote_progress(self) -> None:
        """Record the progress of the vote log, so that a copy from earlier in this run is recognised after a crash."""
        while (self.config.directory / ORIGINAL_MARKER_FILE).exists():
            await trio.sleep(_VOTE_PROGRESS_INTERVAL_S)
            with suppress(OSError, P2PLedgerError):  # The vote log's own writes report a failing disk.
                await trio.to_thread.run_sync(
                    lambda: require_newest_votes(self.config.directory, *self.store.vote_log_position())
                )

    async def _wait_until_stored(self, height: int) -> None:
        """Wait until the final block at this height is stored in ``chain.db``."""
        while self.store.final_height < height:
            await trio.sleep(_POLL_S)
            with suppress(P2PLedgerError):
                await trio.to_thread.run_sync(self.store.transfer_log)

    async def _prune(self) -> None:
        self.archive.close_snapshots()
        if self.pruner.damaged_anchor:
            await run_in_background(self.pruner.replace_anchor, self.store, self.journal)
        if self.config.keep_blocks:
            await run_in_background(self.pruner.prune, self.store, self.journal)

    async def _prune_after_start(self) -> None:
        await self._prune()
        self.snapshots.is_writing = False

    async def _rebuild_validator_proofs_on_demand(self) -> None:
        while True:
            await self.archive.validator_proofs_requested.wait()
            self.archive.validator_proofs_requested = trio.Event()
            await run_in_background(self.pruner.rebuild_validator_proofs, self.store, self.journal)
