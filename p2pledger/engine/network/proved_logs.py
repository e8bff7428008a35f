"""The query ``log``: entries of final blocks, with the proof of the row that commits to them.

A *proved log* is a sequence of entries for which the application keeps one row, such as their count and running hash.
The entries stay in the blocks. A reader checks them against the row, so it need not trust the node. It catches up and
follows with the same query, which ``reads.py`` holds until the certified row has news.

A block's state is certified by the next header, so entries arrive one block later than the streams of
``stream_waits.py``. A reader that trusts the node can do without the certificate, and gets the newest final state.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.engine.application import Access, LogHead, NoAnswer
from p2pledger.engine.ledger.proofs import prove
from p2pledger.engine.node.node import Node
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.queries import LogAnswer

LOG_QUERY: Final = "log"
_MAX_BLOCKS: Final = 64
_MAX_READ_BYTES: Final = 1_048_576
"""The most bytes of batches that are read for one page. The limit is small because the main loop reads the page."""
_PAGE_BYTES: Final = 524_288
_BYTES_PER_US: Final = 8
"""The bytes of small entries that are decoded per microsecond, for estimating an answer's cost."""


class _StoredBlock(NamedTuple):
    header: Header
    batches: list[bytes]
    codes: bytes


def _parse_arguments(query: Query) -> tuple[bytes, int, int, bool]:
    fields = Fields(query.arguments, what="query log", count=4)
    subject, height = fields.binary("subject", most=80), fields.integer("height", most=2**62)
    return subject, height, fields.integer("skip"), fields.boolean("certified")


def _select_state(node: Node, is_certified: bool) -> core.Version:
    return node.certified[0].version if is_certified and node.certified else node.final_version


def _finality_proof(node: Node) -> tuple[tuple[bytes, ...], bytes] | None:
    """Return the headers from the final block up to a finalised one, and that finalisation."""
    block, newest = node.final_block, node.newest_finalisation
    if newest is not None and newest.block == block.id:
        return (block.header.encode(),), newest.encode()
    if own := node.archive.finalisation(block.height):
        return (block.header.encode(),), own
    if above := node.epoch_closing_proof(block.height):
        return tuple([each.header.encode() for each in (block, *map(Block.decode, above[0]))]), above[1]
    return None


def make_readiness_check(query: Query, node: Node, reader: Access) -> Callable[[], bool]:
    """Return a function that tests whether a ``log`` query can be answered, because the log has new entries.

    A query that will be refused is ready at once, so the time of the refusal reveals nothing about the log.
    """
    with suppress(Exception):  # The answer meets the same refusal or fault, and reports it.
        subject, height, _, is_certified = _parse_arguments(query)
        newest = node.application.log_head(node.final_version, subject, reader)
        if newest is not None and node.certified is not None and node.genesis.engine == "simplex":
            state, asked_height = _select_state(node, is_certified), node.final_height
            head = node.application.log_head(state, subject, reader)
            has_news = head is not None and max(head.first_height, head.last_height) >= height
            table, key, row = newest.table, newest.key, state.get(newest.table, newest.key)

            def is_ready() -> bool:
                if not has_news and node.final_height == asked_height:
                    return False
                is_new = has_news or _select_state(node, is_certified).get(table, key) != row
                return is_new and (not is_certified or bool(_finality_proof(node)))

            return is_ready
    return lambda: True


def prepare_log(query: Query, node: Node, reader: Access) -> tuple[Callable[[], LogAnswer], int]:
    """Return the function that computes the answer, and its cost in microseconds."""
    subject, height, skip, is_certified = _parse_arguments(query)
    if node.genesis.engine != "simplex":
        raise NoAnswer("wrong_engine", f"the {node.genesis.engine} engine has no finality certificates")
    state = _select_state(node, is_certified)
    head = node.application.log_head(state, subject, reader)
    certificate = _finality_proof(node) if is_certified else ((node.final_block.header.encode(),), b"")
    if head is None or certificate is None or node.certified is None:
        raise NoAnswer("not_ready", "this node cannot prove the log yet: it has no certified state that contains it")
    first_height, limits = node.retention.first_height, limits_of(node.genesis.parameters)
    blocks, end = _read_blocks(node, head, max(height, head.first_height, first_height))

    def run() -> LogAnswer:
        entries: list[bytes] = []
        proof = prove(state, head.table, head.key) if is_certified else state.get(head.table, head.key)
        proved, size_bytes = (proof or b"", *certificate, first_height), 0
        for header, batches, codes in blocks:
            columns = [core.scan_batch(batch, node.genesis.network_id, limits) for batch in batches]
            for number, entry in enumerate(node.application.log_entries(head, header, columns, codes)):
                if header.height == height and number < skip:
                    continue
                if size_bytes >= _PAGE_BYTES:
                    return LogAnswer(*proved, tuple(entries), header.height, number)
                entries.append(entry)
                size_bytes += len(entry)
        return LogAnswer(*proved, tuple(entries), end, 0)

    return run, 100 + sum(len(batch) for each in blocks for batch in each.batches) // _BYTES_PER_US


def _read_blocks(node: Node, head: LogHead, height: int) -> tuple[list[_StoredBlock], int]:
    """Return the blocks of one page that may have entries, and the height at which the next page begins."""
    blocks: list[_StoredBlock] = []
    size_bytes = 0
    for _ in range(_MAX_BLOCKS):
        if height > head.last_height or size_bytes >= _MAX_READ_BYTES:
            break
        if height > head.previous_height:
            height = head.last_height
        is_newest = height == node.final_height  # The archive may not have it yet.
        block = node.final_block if is_newest else Block.decode(_require_unpruned(node.archive.final_block(height)))
        batches = [_require_unpruned(node.batch(digest)) for digest in block.digests]
        if any(head.marker in batch for batch in batches):
            codes = node.final_outcome.codes if is_newest else _require_unpruned(node.archive.receipts(height))
            blocks.append(_StoredBlock(block.header, batches, codes))
        height, size_bytes = height + 1, size_bytes + sum(map(len, batches))
    return blocks, height


def _require_unpruned(data: bytes | None) -> bytes:
    if data is None:  # Pruning runs in another thread.
        raise NoAnswer("not_ready", "a block of the log was pruned during the query: try again")
    return data
