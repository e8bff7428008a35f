"""Follows the final blocks of a node into its index.

The state after the newest block of the index has its own pages and checkpoints, in ``index/state/``. Without a usable
checkpoint, it is rebuilt from one of the node's snapshots or the genesis, and the later blocks.

An index that is not of this chain, because the node was rolled back or resynced, is set aside and rebuilt from the
first block. With a pruned store it starts from the anchor snapshot.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.ledger.tables import KEY_WIDTHS
from p2pledger.engine.server.resources import state_cache_bytes
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore
from p2pledger.engine.storage.errors import SnapshotFailed
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.market.history.by_account import history_of, stream_first_history
from p2pledger.market.history.packed import packed_of
from p2pledger.market.index.execution import Execution
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.garbage import pause_collector
from p2pledger.primitives.responses.history import History

__all__ = ["Follower"]

_MOST_BLOCKS: Final = 256
"""The maximum number of blocks in one write."""
_MOST_TRANSACTIONS: Final = 20_000
"""The number of transactions after which no further block is added to one write to the index."""
_MIN_ITEMS: Final = 200_000
_MAX_ITEMS: Final = 400_000
_STATE_ROWS_PER_ITEM: Final = 2
"""The number of state rows for each item that one write to the index may hold in memory.

A write takes no more blocks once their ``Packed.items`` reach half the state's rows, within the two limits above.
"""


class Follower:
    """Feeds final blocks into ``index``, on each ``advance``.

    ``newest`` is the last executed height and the state after it.
    """

    def __init__(self, config: ServerConfig, genesis: Genesis, finals: FinalBlockReader, index: Index) -> None:
        self._directory = config.directory
        cache_bytes = state_cache_bytes(config.state_cache_mib)
        self._states = StateStore(index.path.parent / STATE_FOLDER, genesis.network_id, cache_bytes)
        self._checkpoint_every = config.snapshot_every
        self._genesis = genesis
        self._finals = finals
        self._index = index
        self._awaits_certificate = True
        """Whether the index still needs a finality certificate to prove the latest retired records."""
        self._begin()

    @property
    def _block(self) -> Block:
        return self._execution.block

    @property
    def newest(self) -> tuple[int, core.Version]:
        return self._execution.newest

    @property
    def version(self) -> core.Version:
        """The state after the newest block that was executed."""
        return self.newest[1]

    @property
    def time_ms(self) -> int:
        """The time of the newest block that was executed."""
        return self._block.header.time_ms

    @property
    def behind(self) -> int:
        """The number of final blocks that are not in the index yet; negative if the node was rolled back."""
        return self._finals.newest_height() - self._index.height

    @pause_collector()
    def advance(self) -> set[bytes]:
        """Index some of the next blocks. Return the accounts and the streams of executions that have new entries."""
        if not self._is_of_this_chain():
            self._begin()
        histories: list[History] = []
        newest, transactions = self._finals.newest_height(), 0
        room = min(max(_MIN_ITEMS, sum(map(self.version.count, KEY_WIDTHS)) // _STATE_ROWS_PER_ITEM), _MAX_ITEMS)
        while self._block.height < newest and len(histories) < _MOST_BLOCKS and transactions < _MOST_TRANSACTIONS:
            before = self.version
            block, outcome, batches = self._execution.execute_next()
            histories.append(history := self._certified(history_of(block, before, outcome, batches)))
            transactions += len(outcome)
            room -= packed_of(history).items()
            if room <= 0:
                break
        if histories:
            self._index.write(histories)
            self._save_state()
        return {each for history in histories for each in packed_of(history).streams()}

    def _certified(self, history: History) -> History:
        """Attach the block's finality certificate to its history, if earlier retired records still need one.

        The index can then prove those records after the node has pruned its blocks.
        """
        if self._awaits_certificate and (certificate := self._finals.certificate(VoteKind.FINALISE, history.id)):
            history, self._awaits_certificate = replace(history, certificate=certificate), False
        self._awaits_certificate |= bool(history.retirement)
        return history

    def _save_state(self, *, is_needed: bool = False) -> None:
        """Write a checkpoint if one is due."""
        states, (height, version) = self._states, self.newest
        if not (states.is_due(height, version, self._checkpoint_every) or (is_needed and states.holds(version))):
            return
        # A checkpoint above the index is useless, so a power cut must not take the index's last writes.
        with suppress(OSError), self._index.path.with_name(f"{self._index.path.name}-wal").open("rb") as log:
            system.sync_data(log.fileno())
        try:
            states.save(height, self._block.id, version)
        except SnapshotFailed as error:  # Nothing is lost: the next start takes longer.
            self._index.notes.append(str(error))
        else:
            Snapshots(self._index.path.parent, network_id=self._genesis.network_id).remove()

    # --- the beginning ------------------------------------------------------------------------------------------------

    def _is_of_this_chain(self) -> bool:
        height = self._index.height
        anchor = self._finals.anchor_height()
        if height < anchor or (self._index.base and not anchor and not self._index.is_pruned):
            return False  # The node has pruned what the index lacks, or has fetched all blocks anew.
        return height == 0 or self._finals.block_id(height) == self._index.block

    def _begin(self) -> None:
        """Rebuild the state after the index's newest block, or start a new index."""
        if self._index.height >= 0 and not self._is_of_this_chain():
            self._index.notes.append(
                f"The index is rebuilt: the block of its height {self._index.height} is not final here"
            )
            self._index.clear()
        execution = self._execution = Execution(
            self._directory, self._genesis, self._finals, self._index.height, self._states
        )
        if self._index.height < 0:
            self._index.begin(*stream_first_history(execution.block, execution.version))
        while self._block.height < self._index.height:
            execution.execute_next()
            self._save_state()
        self._save_state(is_needed=self._states.height < self._block.height)
