"""Adds business causes to the blocks of an earlier release's index, by executing them again.

It works in short steps between new blocks and with a second, temporary state, so the index keeps answering. The index
records the progress with each step. Blocks that the node has pruned keep empty causes.
"""

from __future__ import annotations

import time
from pathlib import Path

from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.report import reported_items
from p2pledger.market.index.execution import Execution
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Value


class Migration:
    def __init__(self, directory: Path, genesis: Genesis, finals: FinalBlockReader, index: Index) -> None:
        self._directory, self._genesis, self._finals, self._index = directory, genesis, finals, index
        self._execution: Execution | None = None

    def step(self, within_s: float) -> bool:
        """Re-execute blocks for about ``within_s`` seconds, at least one block. Return whether any are left."""
        index, until_s = self._index, time.monotonic() + within_s
        last, anchor = index.marked_from - 1, self._finals.anchor_height()
        if (explained := index.explained_height) is not None:
            blocks: dict[int, dict[bytes, list[Value]]] = {}
            reached = max(explained, anchor)
            if reached < last:
                execution = self._execution_from(anchor, explained)
                while execution.block.height < last:
                    before = execution.version
                    block, outcome, batches = execution.execute_next()
                    if block.height > explained:
                        blocks[block.height] = causes_of(before, outcome.version, reported_items(outcome, batches))
                    if time.monotonic() >= until_s:
                        break
                reached = max(reached, execution.block.height)
            index.add_causes(blocks, reached)
        if index.explained_height is None:
            self._execution = None
        return self._execution is not None

    def _execution_from(self, anchor: int, explained: int) -> Execution:
        if self._execution is None or self._execution.block.height < anchor:
            self._execution = Execution(self._directory, self._genesis, self._finals, explained)
        return self._execution
