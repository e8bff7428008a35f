"""The contents of final blocks, from a node's block log."""

from __future__ import annotations

from p2pledger import core
from p2pledger.market.index.past import Past
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.parameters import limits_of


def block_at(past: Past, height: int) -> tuple[Block, list[core.Columns]]:
    """Return the final block at a height of 1 or more, and its batches in the order of execution."""
    block, limits = Block.decode(past.finals.block(height)), limits_of(past.genesis.parameters)
    return block, [core.scan_batch(past.finals.batch(each), past.genesis.network_id, limits) for each in block.digests]
