"""A node of the chain engine's block tree: a validated block that descends from the last final block."""

from __future__ import annotations

from dataclasses import dataclass, field

from p2pledger.engine.consensus.confirmation import Tally
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.primitives.chain.blocks import Block


@dataclass(slots=True, eq=False)
class TreeBlock:
    """A validated block and its position in the tree."""

    ref: BlockRef
    """The block's reference. Its ``weight`` is the whole chain's."""
    block: Block | None
    """The block; None for the root after a start."""
    parent: TreeBlock | None
    sender: bytes
    order: int
    """The order of arrival. Of two equal chains, the earlier one wins."""
    tally: Tally
    loaded_height: int
    """The height of the highest block with batches on this block's chain; -1 if there is none above the root."""
    accepted: bool = False
    executed: bool = False
    note: object = None
    children: list[TreeBlock] = field(default_factory=list)

    def ancestor_at(self, height: int) -> TreeBlock | None:
        """Return this block's ancestor at a height; None if that is below the tree."""
        node: TreeBlock | None = self
        while node is not None and node.ref.height > height:
            node = node.parent
        return node
