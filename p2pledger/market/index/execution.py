"""Executes a node's stored blocks again, from a checkpoint, a snapshot or the genesis."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from p2pledger import core
from p2pledger.engine.directory.config import INDEX_FOLDER, SNAPSHOTS_FOLDER
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.serving.environment import explain_other_result
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.errors import InvalidInput, NodeStopped, PeerFault


class Execution:
    """Re-executes stored blocks.

    ``block`` is the last one executed, and ``newest`` its height and the state after it.
    """

    def __init__(
        self,
        directory: Path,
        genesis: Genesis,
        finals: FinalBlockReader,
        last: int = 0,
        states: StateStore | None = None,
    ) -> None:
        """Start from the newest stored state up to height ``last``, or else from the oldest that the node has.

        The state's pages go to ``states``, or else to temporary files.
        """
        self._directory, self._genesis, self._finals = directory, genesis, finals
        self._spec, self._limits = Chainspec.of(genesis), limits_of(genesis.parameters)
        self.of_node = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
        height, version = self._load(states or StateStore.temporary(directory), last)
        self._stand(Block.decode(finals.block(height)) if height else genesis.block, version)

    def _load(self, states: StateStore, last: int) -> tuple[int, core.Version]:
        finals, anchor = self._finals, self._finals.anchor_height()
        with suppress(core.StateUnreadable):
            found, first = states.read_checkpoint(), finals.first_height()
            if found is not None and first <= found.height <= last and finals.block_id(found.height) == found.block_id:
                return found.height, states.resume(found)
        own = Snapshots(self._directory / INDEX_FOLDER, network_id=self._genesis.network_id)  # Of releases up to 0.4.0.
        offers = {height: each for each in (own, self.of_node) for height in each.heights() if anchor < height <= last}
        for height in sorted(offers, reverse=True):
            with suppress(NodeStopped, InvalidInput, PeerFault):  # The node replaces old ones meanwhile.
                snapshot = offers[height].check(offers[height].path_of(height))
                if finals.block_id(height) == snapshot.block_id:
                    return height, states.load_snapshot(snapshot)
        if not anchor:
            return 0, states.adopt(genesis_state(self._genesis))
        snapshot = self.of_node.check(self.of_node.path_of(anchor))
        return anchor, states.load_snapshot(snapshot)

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
        if self._genesis.application and block.height < self._finals.newest_height():
            self._require_certified_result(block.height, outcome)
        self._stand(block, outcome.version)
        return block, outcome, batches

    def _require_certified_result(self, height: int, outcome: Outcome) -> None:
        """Raise NodeStopped if another Python or library has changed a block's result, before it enters a history."""
        child = Block.decode(self._finals.block(height + 1)).header
        if (child.parent_state_root, child.parent_receipts_root) != outcome.roots:
            if stop := explain_other_result(self.version, self._genesis, height):
                raise stop
