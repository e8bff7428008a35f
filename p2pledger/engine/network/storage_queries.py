"""A node's answers to the queries ``storage``, ``turns`` and ``snapshot`` (docs/operating/storage.md)."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.application import Access, NoAnswer
from p2pledger.engine.node.node import Node
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.storage import (
    MAX_PIPELINED_QUERIES,
    MAX_SNAPSHOTS,
    MAX_VALIDATOR_PROOFS,
    ChunkAnswer,
    StorageAnswer,
    TurnsAnswer,
)

CHUNK_COST_US: Final = 2_000
"""The estimated cost of reading a chunk. It is high enough to move the read out of the node's main loop."""
_PAGE_BYTES: Final = 524_288
_MAX_NUMBER: Final = 2**62


def answer_storage(node: Node, fields: Fields, reader: Access) -> StorageAnswer:
    """Answer the query ``storage``. A snapshot is offered once the next block, which has its root, is final."""
    first, final = node.retention.first_height, node.final_height
    offered = [snapshot for snapshot in node.retention.snapshots() if first <= snapshot[0] < final]
    return StorageAnswer(first, final, tuple(offered[:MAX_SNAPSHOTS]))


def answer_validator_proofs(node: Node, fields: Fields, reader: Access) -> TurnsAnswer:
    first, insists = fields.integer("epoch", least=2, most=_MAX_NUMBER), fields.integer("insists", most=1)
    turns: list[bytes] = []
    size_bytes = 0
    while (
        len(turns) < MAX_VALIDATOR_PROOFS
        and size_bytes < _PAGE_BYTES
        and (turn := node.retention.validator_proof(first + len(turns)))
    ):
        turns.append(turn)
        size_bytes += len(turn)
    if not turns:
        if insists and first <= node.final_block.header.epoch:
            node.retention.request_validator_proofs()
        raise NoAnswer("no_turns", f"this node cannot prove the validators of epoch {first} yet")
    return TurnsAnswer(tuple(turns))


def answer_snapshot_chunk(query: Query, node: Node, reader: Access) -> ChunkAnswer:
    """Serve a snapshot chunk to a reader with access to all batches, from which the state follows anyway."""
    fields = Fields(
        (*query.arguments, 0) if len(query.arguments) == 2 else query.arguments, what="query snapshot", count=3
    )
    height, cursor = fields.integer("height"), fields.integer("cursor", most=_MAX_NUMBER)
    skip = fields.integer("skip", most=MAX_PIPELINED_QUERIES)
    if not reader.reads_all:
        raise reader.refusal("a snapshot of the whole state")
    found = node.retention.snapshot_chunk(height, cursor, skip)
    if found is None:
        raise NoAnswer(
            "unknown_snapshot",
            f"this node has no snapshot of height {height}, or cannot read a chunk of it at position {cursor}",
        )
    return ChunkAnswer(*found)
