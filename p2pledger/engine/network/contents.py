"""Serves the transactions of a final block that a reader may see: its own, and those that concern it. For any other
transaction it gets only the outcome, and only if it names the identifier.

A reader with full access gets whole batches instead (query ``batch``). This query inspects every transaction, so it
runs outside the node's main loop, on bytes that the loop has read.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.application import Access
from p2pledger.engine.node.node import Node
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.queries import TransactionLine, TransactionsAnswer
from p2pledger.primitives.responses.storage import Pruned

_MAX_REQUESTED_IDS: Final = 4_096
_PAGE_BYTES: Final = 524_288
"""The size limit of one page of transactions."""
_LINE_OVERHEAD_BYTES: Final = 64
"""The size of an entry without its transaction."""
_BYTES_PER_US: Final = 2
"""The bytes of transactions scanned per microsecond, for estimating an answer's cost."""


def prepare_transactions_answer(
    query: Query, node: Node, reader: Access
) -> tuple[Callable[[], TransactionsAnswer], int]:
    """Return the function that computes the answer, and its cost in microseconds. PeerFault for an invalid query."""
    fields = Fields(query.arguments, what="query transactions", count=3)
    height, first = fields.integer("height"), fields.integer("from")
    named = frozenset(fields.binaries("ids", 32, most=_MAX_REQUESTED_IDS))
    data = node.archive.final_block(height) if 0 < height <= node.final_height else None
    if 0 < height < node.retention.first_height:
        raise Pruned(f"block {height}", node.retention.first_height)
    if data is None:
        raise PeerFault(f"this node has no final block of height {height}", code="unknown_height")
    block = Block.decode(data)
    batches = [node.batch(digest) for digest in block.digests]
    codes = node.archive.receipts(height) or b""
    limits = limits_of(node.genesis.parameters)

    def scan_transactions() -> Iterator[tuple[core.Columns, int]]:
        for batch in batches:
            if batch is None:
                raise PeerFault(f"this node no longer stores a batch of block {height}", code="unknown_batch")
            columns = core.scan_batch(batch, node.genesis.network_id, limits)
            yield from ((columns, at) for at in range(columns.count))

    def run() -> TransactionsAnswer:
        lines: list[TransactionLine] = []
        size = 0
        for index, (columns, at) in enumerate(scan_transactions()):
            identifier = columns.ids[32 * at : 32 * at + 32]
            if index < first or (named and identifier not in named):
                continue
            signed = columns.transaction(at)
            if not node.application.may_read(reader, signed):
                if not named:
                    continue
                signed = b""
            if size >= _PAGE_BYTES:
                return TransactionsAnswer(height, block.header.time_ms, tuple(lines), index)
            receipt = codes[4 * index : 4 * index + 4]
            if len(receipt) < 4:
                raise PeerFault(f"this node does not store the receipts of block {height}", code="unknown_receipts")
            code, operation = int.from_bytes(receipt[:2], "big"), int.from_bytes(receipt[2:], "big")
            lines.append(TransactionLine(index, identifier, code, operation, signed))
            size += len(signed) + _LINE_OVERHEAD_BYTES
        return TransactionsAnswer(height, block.header.time_ms, tuple(lines), 0)

    return run, 1 + sum(len(batch or b"") for batch in batches) // _BYTES_PER_US
