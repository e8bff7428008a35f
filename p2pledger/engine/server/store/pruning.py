"""Pruning: first the proof that the node can do without the old blocks (``anchor.py``), then their deletion.

A node prunes when it starts and after each snapshot. The work runs in a thread and lets go of the disk between slices.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.engine.application import Application, application_or_default
from p2pledger.engine.directory.applications import allow_installed
from p2pledger.engine.directory.config import (
    SNAPSHOTS_FOLDER,
    ServerConfig,
    load_config,
    load_genesis,
    load_keypair,
)
from p2pledger.engine.directory.restore_detection import check_vote_position
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.finality import build_validator_proof
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.node.engines import PAST_BLOCKS
from p2pledger.engine.server.loop.pacing import Pacer
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.safety_stop import stop_in_force
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.server.store.anchor import check_blocks, final_block, scan_stored_batch, verify_snapshot
from p2pledger.engine.storage.damaged_rows import is_structural, request_rebuild
from p2pledger.engine.storage.database import translate_errors
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.file_pruning import delete_unused_files
from p2pledger.engine.storage.files import VOTES_FILE
from p2pledger.engine.storage.holds import lowest_hold
from p2pledger.engine.storage.reserve import fill_reserve, is_disk_short, reserved_bytes, using_reserve
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import ValidatorProofRecord
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import P2PLedgerError, PeerFault

_BETWEEN_SLICES_S: Final = 0.005
_MAX_INDEX_WAITS: Final = 10
"""How many times the replacement of a damaged anchor snapshot is put off for a stalled index: about five minutes."""


class Pruner:
    """Prunes one open store. ``pause`` is called between small steps, and may raise to end the work."""

    def __init__(
        self,
        config: ServerConfig,
        genesis: Genesis,
        store: Store,
        snapshots: Snapshots,
        pause: Callable[[], None] = lambda: None,
        application: Application[Any] | None = None,
    ) -> None:
        self._application = application_or_default(application)
        self._config, self._genesis, self._store, self._snapshots = config, genesis, store, snapshots
        self._pause = pause
        self._validators = ValidatorChain(genesis) if genesis.engine == "simplex" else None
        self._has_rebuilt = False
        self._index_waits = 0, 0
        self.is_paced = False
        """Whether a node is running too, so that proving a snapshot must be throttled."""
        self.damaged_anchor = 0
        """The height of an anchor that the scrub has found damaged."""
        self.report_damage: Callable[[str, int], None] = lambda kind, height: None
        """Called with the snapshot or block whose damage may have made a proof fail."""

    def prune(self) -> int:
        """Delete the old blocks that ``keep_blocks``, the snapshots and the holds allow, and return their number.

        Raises P2PLedgerError ``pruning_refused`` if the anchor snapshot cannot be proved, and ``pruning_waits`` if a
        hold leaves nothing to prune. Raises ``old_vote_log`` if pruning could hide that votes are missing. Nothing is
        deleted in these cases.
        """
        store, keep = self._store, self._config.keep_blocks
        if not keep:
            return 0
        store.transfer_log()
        if self._config.read_only and store.has_complete_vote_log:  # A node that votes has checked at its start.
            check_vote_position(self._config.directory, *store.vote_log_position())
        first, final = store.first_height, store.final_height
        wanted = final + 1 - (keep if self._validators is not None else max(keep, PAST_BLOCKS + 1))
        anchor = self._next_anchor(final, self.indexed_height(final))
        below = min(wanted, anchor)
        if below <= first:
            return 0
        if (hold := lowest_hold(self._config.directory)) is not None and hold.height <= first:
            raise hold.to_error()
        self._verify_anchor(anchor, final)
        try:
            while store.first_height < (below := self._limit_by_holds(below)):
                store.prune(below, anchor)
                self._pause()
                time.sleep(_BETWEEN_SLICES_S)  # Locks are not fair: a vote that waits must get its turn.
            delete_unused_files(store, self._pause)
        except DamagedStore as error:
            if is_structural(error):
                request_rebuild(store.directory, error.why)
                self.report_damage("file", 0)
            else:
                self.report_damage("block", below)
            raise
        finally:
            self._snapshots.anchor_height = store.anchor_height
        self._remove_old_snapshots()
        return store.first_height - first

    def replace_anchor(self) -> None:
        """Let a newer snapshot take the place of a damaged anchor, if there is one. No block is deleted."""
        store, final = self._store, self._store.final_height
        if not 0 < self.damaged_anchor == store.anchor_height:
            return
        indexed = self.indexed_height(final)
        self._index_waits = (indexed, self._index_waits[1] + 1 if self._index_waits[0] == indexed else 0)
        if self._index_waits[1] >= _MAX_INDEX_WAITS:  # It needs the damaged snapshot, and begins anew at the next one.
            indexed = final
        if (anchor := self._next_anchor(final, indexed)) > store.anchor_height:
            self._verify_anchor(anchor, final)
            store.move_anchor(anchor)
            self._snapshots.anchor_height = anchor
            self._snapshots.set_aside(self.damaged_anchor)
            self._remove_old_snapshots()

    def _next_anchor(self, final: int, indexed: int) -> int:
        highest = min(final - 1, indexed)
        return max((height for height in self._snapshots.heights() if height <= highest), default=0)

    def _verify_anchor(self, anchor: int, final: int) -> None:
        suspects = [("snapshot", anchor), ("block", anchor + 1)]
        heights = count(anchor + 1)

        def on_block_checked() -> None:
            height = next(heights)
            suspects[:] = ("block", height), ("block", height + 1)
            self._pause()

        try:
            self.rebuild_validator_proofs()
            pause = Pacer(self._pause) if self.is_paced else self._pause
            verify_snapshot(self._store, self._snapshots, anchor, self._validators, pause)
            suspects[0] = "block", anchor
            check_blocks(self._genesis, self._store, anchor, final, on_block_checked)
        except (PeerFault, DamagedStore) as error:
            if self._validators is not None:
                suspects.append(("turn", self._validators.epoch + 1))
            for suspect in suspects if error.code != "no_certificate" else ():
                self.report_damage(*suspect)
            raise P2PLedgerError(
                f"nothing is pruned: the snapshot of height {anchor} or the blocks after it could not be verified",
                why=str(error),
                # While a node catches up, certificates and validator-set proofs come after their blocks.
                code="pruning_waits" if error.code in ("no_certificate", "no_turns") else "pruning_refused",
            ) from None

    def _remove_old_snapshots(self) -> None:
        with translate_errors(str(self._snapshots.directory)):
            self._snapshots.remove_old()

    def _limit_by_holds(self, below: int) -> int:
        """Limit pruning to the blocks that no hold protects. It runs before each slice, since a hold may appear
        meanwhile.
        """
        hold = lowest_hold(self._config.directory)
        return below if hold is None else min(below, hold.height)

    def indexed_height(self, final: int) -> int:
        """Return the index's height, which the anchor must not pass: an index replays from a snapshot at or below
        it.
        """
        return _indexed_height(self._config, self._genesis, self._application) if self._config.index else final

    def rebuild_validator_proofs(self) -> None:
        """Replay an archive's blocks for missing validator-set proofs, which older releases did not record."""
        store, genesis = self._store, self._genesis
        if self._has_rebuilt or store.first_height > 1 or not store.final_height:
            return
        epoch = final_block(store, store.final_height).header.epoch
        if store.proved_epoch() >= epoch:
            return
        self._has_rebuilt = True
        state = StateStore.temporary(store.directory).adopt(self._application.genesis_state(genesis))
        spec = Chainspec.of(genesis)
        for stored in store.blocks(1, store.final_height):
            block = Block.decode(stored.data)
            header = block.header
            if header.parent_state_root != state.root():
                raise PeerFault(
                    f"the parent state root in block {block.height} does not match the state after the previous block",
                    code="foreign_state_root",
                )
            if header.epoch and stored.certificate is not None and store.validator_proof(header.epoch + 1) is None:
                turn = build_validator_proof(state, [header], Certificate.decode(stored.certificate.data))
                store.commit([ValidatorProofRecord(header.epoch + 1, turn.encode())])
            if store.proved_epoch() > epoch:
                return
            batches = [scan_stored_batch(genesis, digest, store.batch(digest)) for digest in block.digests]
            state = self._application.execute(state, batches, header, spec).version
            self._pause()


def _indexed_height(config: ServerConfig, genesis: Genesis, application: Application[Any]) -> int:
    try:
        return application.indexed_height(config.directory, genesis.network_id)
    except StorageFailed, DamagedStore:
        return 0


def lagging_index_height(directory: Path, first: int, final: int) -> int | None:
    """Return the height of a node's index if it bars a snapshot from being the anchor, and otherwise None."""
    config, genesis = load_config(directory), load_genesis(directory)
    if not config.index:
        return None
    indexed = _indexed_height(config, genesis, application_or_default(None))
    heights = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id).heights()
    return indexed if any(max(first, indexed) < height < final for height in heights) else None


def prune_directory(directory: Path, keep_blocks: int) -> int:
    """Prune a stopped node once, and return the number of deleted blocks.

    Raises like ``Store.open`` and ``Pruner.prune``.
    """
    config, genesis = replace(load_config(directory), keep_blocks=keep_blocks).check(), load_genesis(directory)
    allow_installed(directory, genesis)
    snapshots = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
    key, name = load_keypair(directory).public_key, "p2pledger node storage prune"
    with Store.open(directory, network_id=genesis.network_id, node_key=key, name=name, fresh=False) as store:
        blocks = Pruner(replace(config, read_only=True), genesis, store, snapshots).prune()
        if store.first_height > 1:
            if not blocks:  # An earlier pruning may have left files to a backup.
                delete_unused_files(store)
            store.allow_shrinking()
    return blocks


def prepare_disk(config: ServerConfig, journal: Journal) -> None:
    """Before a start: prune with the help of the reserve if the disk is nearly full, and fill the reserve."""
    directory = config.directory
    if config.keep_blocks and reserved_bytes(directory) and is_disk_short(directory) and not stop_in_force(directory):
        # The start itself reports a store that cannot be opened or pruned, or repairs it.
        with suppress(P2PLedgerError, OSError), using_reserve(directory):
            if (directory / VOTES_FILE).exists() and (directory / CHAIN_FILE).exists():
                if blocks := prune_directory(directory, config.keep_blocks):
                    journal.write("info", "pruned", (("blocks", blocks),))
    fill_reserve(directory)


async def run_in_background(work: Callable[[], int | None], store: Store, journal: Journal) -> None:
    """Run a ``Pruner`` job in a thread, and log its result. A failure does not stop the node."""
    try:
        if blocks := await trio.to_thread.run_sync(work):
            heights = (("first_height", store.first_height), ("anchor_height", store.anchor_height))
            journal.write("info", "pruned", (("blocks", blocks), *heights))
    except P2PLedgerError as error:
        journal.write("info" if error.code == "pruning_waits" else "error", error.code, (("sentence", str(error)),))
