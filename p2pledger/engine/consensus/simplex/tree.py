"""The blocks above the final one: which are known, which were reported to the node, and which are missing.

Blocks become known to the node in the order of the chain: *linked* ones have been handed over as notarised; a
certified block with a missing ancestor waits until the ancestor has been fetched.
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BlockRecord
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class LinkResult:
    """The result of linking a certified block to the blocks that are already linked."""

    path: tuple[Block, ...] = ()
    """Newly linked blocks, parents first."""
    complete: bool = True
    leaves_out_final: bool = False
    """Whether the chain omits the final block, so that more than f validators are faulty. It is set once per block."""


class Tree:
    """The known blocks. ``final`` is the last one reported as final, and ``final_proof`` its certificate, if known."""

    __slots__ = (
        "_blocks",
        "_conflicting_ids",
        "_lowest_known_ancestors",
        "_stored",
        "final",
        "final_proof",
        "linked",
        "missing",
    )

    def __init__(self, final: BlockRef, blocks: Iterable[Block]) -> None:
        self.final = final
        self.final_proof: Certificate | None = None
        self.linked: dict[bytes, BlockRef] = {final.id: final}
        self.missing: dict[bytes, Certificate] = {}
        """The missing blocks, each with the certificate that requires it."""
        self._blocks: dict[bytes, Block] = {}
        self._stored: set[bytes] = set()
        self._lowest_known_ancestors: dict[bytes, bytes] = {}
        self._conflicting_ids: set[bytes] = set()
        for block in blocks:
            self._stored.add(block.id)
            if block.header.view > final.view:
                self._blocks[block.id] = block

    def add(self, block: Block) -> None:
        self._blocks[block.id] = block

    def get(self, name: bytes) -> Block | None:
        return self._blocks.get(name)

    def record_of(self, block: Block) -> tuple[BlockRecord, ...]:
        """Return the record that stores the block, unless it is already on disk."""
        if block.id in self._stored:
            return ()
        self._stored.add(block.id)
        header = block.header
        return (BlockRecord(block.id, header.height, header.view, header.parent, block.encode()),)

    def link_block(self, certificate: Certificate) -> LinkResult:
        """Link a certified block and its unlinked ancestors to the tree. If one is absent, record it as missing.

        ``_lowest_known_ancestors`` remembers the lowest known ancestor, so that fetching a long chain block by block
        costs one step for each block.
        """
        if certificate.block in self._conflicting_ids:
            return LinkResult(complete=False)
        name = self._lowest_known_ancestors.get(certificate.block, certificate.block)
        while name not in self.linked:
            block = self._blocks.get(name)
            if block is None:
                self._lowest_known_ancestors[certificate.block] = name
                self.missing.setdefault(name, certificate)
                return LinkResult(complete=False)
            if block.header.height <= self.final.height:
                self._conflicting_ids.add(certificate.block)
                return LinkResult(complete=False, leaves_out_final=True)
            name = block.header.parent
        self._lowest_known_ancestors.pop(certificate.block, None)
        path = self.path(certificate.block, self.linked)
        for block in path:
            self.linked[block.id] = BlockRef.of(block.header)
        return LinkResult(path)

    def path(self, name: bytes, stop: Container[bytes]) -> tuple[Block, ...]:
        """Return the block with the id ``name`` and its ancestors, oldest first, after the nearest one in ``stop``."""
        path: list[Block] = []
        while name not in stop:
            path.append(self._blocks[name])
            name = path[-1].header.parent
        return tuple(reversed(path))

    def advance_final(self, final: BlockRef, proof: Certificate | None) -> None:
        """Advance the final block, and drop all other blocks of its view or earlier ones."""
        self.final, self.final_proof = final, proof
        self.linked = {name: ref for name, ref in self.linked.items() if ref.view > final.view}
        self.linked[final.id] = final
        self._blocks = {name: block for name, block in self._blocks.items() if block.header.view > final.view}
        self._stored.intersection_update(self._blocks)
        self._lowest_known_ancestors.clear()
