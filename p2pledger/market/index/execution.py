"""Executes a node's stored blocks again, from its oldest state or from a snapshot."""

from __future__ import annotations

from pathlib import Path

from p2pledger import core
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.snapshot import import_chunks
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError


class Execution:
    """Re-executes stored blocks.

    ``block`` is the last one executed, and ``newest`` its height and the state after it.
    """

    def __init__(self, directory: Path, genesis: Genesis, finals: FinalBlockReader) -> None:
        """Start from the genesis, or from the anchor snapshot of a pruned store."""
        self._directory, self._genesis, self._finals = directory, genesis, finals
        self._spec, self._limits = Chainspec.of(genesis), limits_of(genesis.parameters)
        self.of_node = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
        if anchor := finals.anchor_height():
            snapshot = self.of_node.check(self.of_node.path_of(anchor))
            self._stand(Block.decode(finals.block(anchor)), import_chunks(snapshot.rows(), root=snapshot.state_root))
        else:
            self._stand(genesis.block, genesis_state(genesis))

    def _stand(self, block: Block, version: core.Version) -> None:
        self.block = block
        self.newest = block.height, version  # At once: others read it meanwhile.

    @property
    def version(self) -> core.Version:
        return self.newest[1]

    def execute_next(self) -> tuple[Block, Outcome, list[core.Columns]]:
        """Execute the next block. Raises NodeStopped if its header does not match the previous block's result."""
        block = Block.decode(self._finals.block(self.block.height + 1))
        header = block.header
        fits = header.parent == self.block.id and header.parent_state_root == self.version.root()
        if not fits:
            raise NodeStopped(
                f"replaying the stored blocks gives a different state after height {self.block.height}",
                where=str(self._directory),
                code="foreign_state_root",
            )
        network_id = self._genesis.network_id
        batches = [core.scan_batch(self._finals.batch(digest), network_id, self._limits) for digest in block.digests]
        outcome = execute_block(self.version, batches, header=header, spec=self._spec)
        self._stand(block, outcome.version)
        return block, outcome, batches

    def skip_to_snapshot(self, snapshots: Snapshots, last: int) -> None:
        """Load the newest snapshot up to a height, if it is of this chain and newer than the state in memory."""
        if not any(self.block.height < height <= last for height in snapshots.heights()):
            return
        try:
            snapshot, _ = snapshots.newest(at_most_height=last)
            if snapshot is None or self._finals.block_id(snapshot.height) != snapshot.block_id:
                return
            version = import_chunks(snapshot.rows(), root=snapshot.state_root)
        except P2PLedgerError:
            return  # The node replaces old ones meanwhile; without one it only takes longer.
        self._stand(Block.decode(self._finals.block(snapshot.height)), version)
