"""Rebuilds the state at a restart from the final blocks on disk.

The node loads a stored state or the genesis, and executes every later final block again. Each result must match the
next header. Otherwise the disk or the software is faulty, and the node does not start.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from p2pledger import core
from p2pledger.engine.application import Application, application_or_default
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import NO_TASKS_RUN, TASKS_POSSIBLY_RUN, Outcome
from p2pledger.engine.node.archive import Archive, OnFinal, Recovery
from p2pledger.engine.node.chain import Chain
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.errors import NodeStopped


def replay(
    genesis: Genesis, archive: Archive, recovery: Recovery, application: Application[Any] | None = None
) -> tuple[Chain, tuple[Outcome, int] | None]:
    """Replay the stored final blocks from a snapshot or the genesis, and return the chain rooted at the last one.

    Also return the outcome and height of the root's parent, if that state is known.
    """
    limits, spec = limits_of(genesis.parameters), Chainspec.of(genesis)
    application = application_or_default(application)
    version, height = application.genesis_state(genesis), 0
    block, block_id = genesis.block, genesis.block.id
    receipts_root = core.merkle_root([])
    due = NO_TASKS_RUN
    if recovery.state is not None:
        version, height = recovery.state, recovery.state_height
    if 0 < height < recovery.final_height:
        above = _read_final_block(archive, height + 1).header  # The snapshot's own block may be lost.
        block_id, receipts_root = above.parent, above.parent_receipts_root
    elif height:
        block = _read_final_block(archive, height)
        codes = archive.receipts(height) or b""
        ids = b"".join(
            core.scan_batch(_read_final_batch(archive, digest), genesis.network_id, limits).ids
            for digest in block.digests
        )
        receipts_root = core.receipts_root(ids, codes)
        if not block.digests and version.root() != block.header.parent_state_root:
            due = TASKS_POSSIBLY_RUN
    outcome = Outcome(version, b"", b"", version.root(), receipts_root, due=due)
    certified = None
    if 0 < height == recovery.final_height and version.root() == block.header.parent_state_root:
        certified = (Outcome(version, b"", b"", version.root(), block.header.parent_receipts_root), height - 1)
    for next_height in range(height + 1, recovery.final_height + 1):
        following = _read_final_block(archive, next_height)
        _check_against_next_header(genesis, application, block_id, outcome, following)
        certified = (outcome, next_height - 1)
        outcome = _execute_block(genesis, spec, archive, application, outcome.version, following, recovery.on_final)
        block, block_id = following, following.id
    return Chain(block, outcome), certified


def verified_states(
    genesis: Genesis,
    archive: Archive,
    application: Application[Any],
    version: core.Version,
    heights: range,
    on_final: OnFinal | None = None,
) -> Iterator[tuple[Block, core.Version]]:
    """Execute the blocks at these heights, and yield each with its state once the next header has confirmed it.

    Unlike ``replay``, it keeps no earlier state, whose pages could not be deleted.
    """
    spec = Chainspec.of(genesis)
    for block, following in pairwise(_read_final_block(archive, at) for at in range(heights.start, heights.stop + 1)):
        outcome = _execute_block(genesis, spec, archive, application, version, block, on_final)
        _check_against_next_header(genesis, application, block.id, outcome, following)
        yield block, (version := outcome.version)


def _execute_block(
    genesis: Genesis,
    spec: Chainspec,
    archive: Archive,
    application: Application[Any],
    version: core.Version,
    block: Block,
    on_final: OnFinal | None,
) -> Outcome:
    limits = limits_of(genesis.parameters)
    columns = [core.scan_batch(_read_final_batch(archive, one), genesis.network_id, limits) for one in block.digests]
    outcome = application.execute(version, columns, block.header, spec)
    if on_final is not None:
        on_final(block, version, outcome, columns)
    return outcome


def _check_against_next_header(
    genesis: Genesis, application: Application[Any], block_id: bytes, outcome: Outcome, following: Block
) -> None:
    header = following.header
    if header.parent != block_id or (header.parent_state_root, header.parent_receipts_root) != outcome.roots:
        if genesis.application and (
            stop := application.explain_other_result(outcome.version, genesis, header.height - 1)
        ):
            raise stop
        raise NodeStopped(
            f"replaying the stored blocks gives a different state after height {following.height - 1}",
            why=f"root {outcome.state_root.hex()} here, {header.parent_state_root.hex()} in the next header",
            hint="Move chain.db* and snapshots away, and keep them until the node has synced again from its peers",
            code="foreign_state_root",
        )


def _read_final_block(archive: Archive, height: int) -> Block:
    data = archive.final_block(height)
    if data is None:
        raise NodeStopped(f"final block {height} is missing from the block log", code="missing_block")
    return Block.decode(data)


def _read_final_batch(archive: Archive, digest: bytes) -> bytes:
    data = archive.batch(digest)
    if data is None:
        raise NodeStopped(f"batch {digest.hex()} of a final block is missing from the block log", code="missing_batch")
    return data
