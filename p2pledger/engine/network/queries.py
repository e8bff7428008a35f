"""The queries that a node answers. Each is one consistent read of the newest final state.

The node answers those about blocks and proofs, and its application the others. The kinds, their arguments and
their results are listed in docs/reference/protocol/queries.md.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from traceback import walk_tb
from typing import Final

from p2pledger import core
from p2pledger.engine.application import Access, NoAnswer, NotEntitled, QueryEffort
from p2pledger.engine.ledger import queries as ledger
from p2pledger.engine.ledger.proofs import prove, proved_keys
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import STORED_TRADE_TABLES, is_in_record
from p2pledger.engine.network.contents import prepare_transactions_answer
from p2pledger.engine.network.proved_logs import LOG_QUERY, prepare_log
from p2pledger.engine.network.storage_queries import (
    CHUNK_COST_US,
    answer_snapshot_chunk,
    answer_storage,
    answer_validator_proofs,
)
from p2pledger.engine.node.archive import Damaged, read_if_intact
from p2pledger.engine.node.node import Node
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses import queries as answers
from p2pledger.primitives.responses.history import MAX_EVENTS, EventsAnswer, Position
from p2pledger.primitives.responses.queries import IndexAnswer
from p2pledger.primitives.responses.storage import Pruned

_MAX_LOOKUPS: Final = 4_096
_MAX_PROOFS: Final = 64
_HEAVY_KINDS: Final = ("transactions", "snapshot", LOG_QUERY)
"""Queries whose answers read a whole block, or from the disk."""
PIPELINED_KINDS: Final = ("snapshot", LOG_QUERY)
"""Heavy queries of downloads. They wait for their session's running query, instead of being refused as busy."""
_REFUSAL_ERRORS: Final = (NoAnswer, NotEntitled, PeerFault, Pruned, Damaged)
FAILED_CODE: Final = "failed"
"""The error code of a query that failed because of a bug in this node."""
CHECK_QUERY: Final = "check"
"""The query kind of pre-trade checks. The answer is only advice, so it is never delayed."""
RECENT_QUERY: Final = "recent"
"""The kind of the query that follows a stream. It waits in ``stream_waits.py``."""
_CHECK_QUERY_PREFIX: Final = re.compile(rb"\x94\x21(?:[\x00-\x7f]|\xcc.|\xcd..|\xce.{4}|\xcf.{8})\xa5check", re.DOTALL)
"""Matches the start of a pre-trade check in MessagePack: an array of four, the type of ``Query``, a request number, and
the kind.
"""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """A node's status, as reported to clients."""

    name: str
    final_height: int
    final_block: bytes
    view: int
    state_root: bytes
    mempool_bytes: int
    held_batches: int
    validators_connected: int
    clients_connected: int
    catching_up: bool
    transactions_final: int
    batches_dropped: int
    """Batches dropped because their makers' lanes were full."""
    engine: str
    profile: str
    head_height: int
    head: bytes
    head_weight: int
    forks: int
    """Reorganisations since the node started."""
    given_up: int
    """The number of batches, blocks and branches that were abandoned because no peer sent them."""
    questions_refused: int
    """The number of other nodes' requests that exceeded their rate limits."""
    offences: int

    def to_answer(self) -> answers.NodeStatus:
        """Return the status as the response for a client."""
        return answers.NodeStatus(
            name=self.name,
            final_height=self.final_height,
            final_block=self.final_block,
            view=self.view,
            state_height=self.final_height,
            state_root=self.state_root,
            mempool_bytes=self.mempool_bytes,
            held_batches=self.held_batches,
            peers=self.validators_connected,
            catching_up=self.catching_up,
            core=core.description(),
            transactions_final=self.transactions_final,
            engine=self.engine,
            profile=self.profile,
            head_height=self.head_height,
            head=self.head,
            head_weight=self.head_weight,
            forks=self.forks,
            batches_dropped=self.batches_dropped,
            given_up=self.given_up,
            questions_refused=self.questions_refused,
            offences=self.offences,
        )

    def values(self) -> tuple[Value, ...]:
        """Return the status as the values of the answer to the query ``status``."""
        return self.to_answer().values()


def is_pre_trade_check(payload: bytes) -> bool:
    """Return whether a frame starts like a pre-trade check request. The frame is neither decoded nor validated."""
    return _CHECK_QUERY_PREFIX.match(payload) is not None


def answer_or_fail(query: Query, work: Callable[[], Answer]) -> Answer:
    """Return the result of ``work``, or ``FAILED_CODE``. Queries only read, so a bug in one must not stop the node."""
    try:
        return work()
    except P2PLedgerError:
        raise
    except core.StateUnreadable:
        return Answer(query.request, FAILED_CODE, ("this node cannot read its state from its disk: ask another one",))
    except Exception as error:
        *_, (frame, line) = walk_tb(error.__traceback__)
        place = f"{frame.f_code.co_filename.rpartition('/')[2]}, line {line}"
        sentence = f"this node cannot answer because of an internal error: {type(error).__name__} in {place}"
        return Answer(query.request, FAILED_CODE, (sentence,))


def answer(query: Query, node: Node, status: NodeStatus, reader: bytes = b"", session: str = "") -> Answer:
    """Return the answer to a query. An invalid query gets an error code and a message, and raises nothing.

    ``reader`` is the session's public key and ``session`` its name. They decide what the answer may reveal.
    """

    def respond() -> answers.Reply | answers.ForksAnswer:
        if query.kind == "status":
            return status.to_answer()
        if query.kind == "current":
            return answers.CurrentAnswer(node.final_height, node.accepts_submissions)
        return _dispatch_query(node, query, session_access(node, reader, session))

    return answer_or_refuse(query, respond)


def answer_check(query: Query, node: Node, reader: bytes, session: str) -> Answer:
    """Like ``answer`` for a query of the kind ``CHECK_QUERY``, which needs no status of the node."""
    return answer_or_refuse(query, lambda: _dispatch_query(node, query, session_access(node, reader, session)))


def answer_clock(query: Query, node: Node, now_ms: int) -> Answer:
    """Return the node's reading of ledger time. The last block's time can be weeks old on an idle network."""
    time_ms = node.clock.time_ms(node.chain.root, now_ms)
    return Answer(query.request, "", answers.ClockAnswer(node.final_height, time_ms, node.next_rules_version).values())


def answer_block_ages(query: Query, node: Node, now_ms: int) -> Answer:
    """Return the ages of the last final blocks by the node's steady clock, which no leader can falsify."""
    lines = tuple((height, max(0, now_ms - final_ms)) for height, final_ms in node.final_arrivals)
    return Answer(query.request, "", answers.BlockAgesAnswer(lines).values())


def _dispatch_query(node: Node, query: Query, reader: Access) -> answers.Reply | answers.ForksAnswer:
    if query.kind in node.application.query_kinds:
        work, _ = node.application.prepare(query, node, reader)
        return work()
    if query.kind not in _HANDLERS:
        known = ", ".join([*NODE_QUERY_KINDS, *node.application.query_kinds])
        raise NoAnswer("unknown_query", f"there is no query {query.kind!r}; the queries are: {known}")
    count, ask = _HANDLERS[query.kind]
    return ask(node, Fields(query.arguments, what=f"query {query.kind}", count=count), reader)


def answer_or_refuse(query: Query, respond: Callable[[], answers.Reply | answers.ForksAnswer]) -> Answer:
    """Return the response as an answer, or the code and the sentence of its refusal."""
    try:
        return Answer(query.request, "", respond().values())
    except _REFUSAL_ERRORS as error:
        return _refusal_answer(query, error)


def _refusal_answer(query: Query, error: NoAnswer | NotEntitled | PeerFault | Pruned | Damaged) -> Answer:
    if isinstance(error, NoAnswer | Pruned | Damaged):
        return Answer(query.request, error.code, (str(error),))
    return Answer(query.request, "not_entitled" if isinstance(error, NotEntitled) else "bad_arguments", (str(error),))


def session_access(node: Node, key: bytes, session: str) -> Access:
    """Return the rights of a session, by its key and its name."""
    access: Access = node.application.access(node.final_version, key, session, node.keypair.public_key, node.genesis)
    return access


def _answer_block(node: Node, fields: Fields, reader: Access) -> answers.BlockAnswer:
    """Answer the query ``block``. Only readers with full access get the receipts."""
    found = _read_whole_block(node, fields.integer("height"))
    return found if reader.reads_all else replace(found, codes=b"")


def _read_whole_block(node: Node, height: int) -> answers.BlockAnswer:
    if height == 0:
        return answers.BlockAnswer(node.genesis.block.encode(), b"", b"")
    if height > node.final_height:
        raise NoAnswer("unknown_height", f"height {height} is not final here; the newest is {node.final_height}")
    if height == node.final_height:
        certificate = node.newest_finalisation
        own = certificate is not None and certificate.block == node.final_block.id
        proof = certificate.encode() if own and certificate is not None else b""
        codes = node.final_outcome.codes or node.archive.receipts(height) or b""
        return answers.BlockAnswer(node.final_block.encode(), proof, codes)
    block = node.archive.final_block(height)
    if height < node.retention.first_height:
        raise Pruned(f"block {height}", node.retention.first_height)
    if block is None:
        raise NoAnswer("unknown_height", f"height {height} is not in the block log")
    return answers.BlockAnswer(block, node.archive.finalisation(height) or b"", node.archive.receipts(height) or b"")


def _answer_block_parts(node: Node, fields: Fields, reader: Access) -> answers.BlockAnswer:
    """Answer a node that is repairing a block. Parts that are damaged here are empty."""
    height, archive = fields.integer("height", most=2**62), node.archive
    if not reader.reads_all:
        raise reader.refusal("the parts of a block")
    parts = (archive.final_block, archive.finalisation, archive.receipts)
    return answers.BlockAnswer(*(read_if_intact(read, height) or b"" for read in parts))


def _answer_batch(node: Node, fields: Fields, reader: Access) -> answers.BatchAnswer:
    digest = fields.binary("digest", 32)
    if not reader.reads_all:
        raise reader.refusal("whole batches")
    data = node.batch(digest)
    if data is None and node.retention.is_pruned(digest):
        raise Pruned(f"batch {digest.hex()}", node.retention.first_height)
    if data is None:
        first = node.retention.first_height
        since = f" in this node's blocks, which begin at height {first}" if node.retention.joined_height else ""
        raise NoAnswer("unknown_batch", f"there is no batch {digest.hex()}{since}")
    return answers.BatchAnswer(data)


def _answer_lookup(node: Node, fields: Fields, reader: Access) -> answers.LookupAnswer:
    lines: list[answers.LookupLine | None] = []
    for pair in fields.array("transactions", most=_MAX_LOOKUPS):
        entry = Fields(pair, what="lookup", count=2)
        valid_until, identifier = entry.integer("valid_until"), entry.binary("id", 32)
        row = ledger.read_replay_row(node.final_version, valid_until, identifier)
        lines.append(None if row is None else answers.LookupLine(row.height, row.code, row.operation, row.rule))
    return answers.LookupAnswer(node.final_height, tuple(lines))


def effort_of(query: Query, node: Node) -> QueryEffort:
    """Return how expensive a query is. All but light ones are answered by ``prepare_heavy_answer``."""
    if query.kind in node.application.query_kinds:
        return node.application.effort(query, node)
    return QueryEffort.HEAVY if query.kind in _HEAVY_KINDS else QueryEffort.LIGHT


def can_run_in_worker(query: Query, node: Node) -> bool:
    """Return whether ``prepare_heavy_answer`` can answer a query, even a light one."""
    return query.kind in node.application.query_kinds or query.kind in _HEAVY_KINDS


def _answer_row(node: Node, fields: Fields, reader: Access) -> answers.RowAnswer:
    """Answer the query ``row`` from the newest certified state, with a proof, the header and its finalisation.

    A row in a trade's record has no proof of its own. It comes with that of its pointer, never with one of absence.
    """
    table, key = _parse_table_and_key(fields, reader)
    version, height, finalisation = _certified_state(node)
    value, is_packed = version.get(table, key), is_in_record(version, table, key)
    proof = prove(version, Table.INSTRUCTIONS, key[:32]) if is_packed else prove(version, table, key)
    reader.require_proofs([(table, key, key) if is_packed else proved_keys(proof)])
    return answers.RowAnswer(height, value, proof, node.final_block.encode(), finalisation)


def _answer_proofs(node: Node, fields: Fields, reader: Access) -> answers.ProofsAnswer:
    """Return proofs of several rows under one certified root, which separate ``row`` queries cannot guarantee.

    A row in a trade's record is refused with ``in_record``. The client then asks for the stored rows that hold it.
    """
    wanted, as_read = [], []
    for item in fields.array("rows", most=_MAX_PROOFS):
        is_stored = type(item) is tuple and len(item) == 2 and item[0] in STORED_TRADE_TABLES
        row = Fields((STORED_TRADE_TABLES[item[0]], item[1]) if is_stored else item, what="row to prove", count=2)
        wanted.append(_parse_table_and_key(row, reader))
        as_read += [] if is_stored else wanted[-1:]
    version, height, finalisation = _certified_state(node)
    proofs = tuple([prove(version, *place) for place in wanted])
    packed = [place for place in as_read if is_in_record(version, *place)]
    shown = (proved_keys(proof) for place, proof in zip(wanted, proofs, strict=True) if place not in packed)
    reader.require_proofs([*shown, *((table, key, key) for table, key in packed)])
    if packed:
        what = f"this row of table {Table(packed[0][0]).name} is in its trade's record, and has no proof of its own"
        raise NoAnswer("in_record", what)
    return answers.ProofsAnswer(height, proofs, node.final_block.encode(), finalisation)


def _parse_table_and_key(fields: Fields, reader: Access) -> tuple[int, bytes]:
    """Parse a table and a key from a query's arguments."""
    table, key = fields.integer("table", most=63), fields.binary("key", most=128)
    if KEY_WIDTHS.get(table) != len(key):
        raise NoAnswer("bad_arguments", f"table {table} has no keys of {len(key)} bytes")
    reader.require_table(table)
    return table, key


def _certified_state(node: Node) -> tuple[core.Version, int, bytes]:
    """Return the newest state whose root is in a final header, its height, and that header's finalisation.

    In the chain family there is no finalisation: the blocks above the header are the proof.
    """
    certified, newest = node.certified, node.newest_finalisation
    if newest is not None and newest.block == node.final_block.id:
        finalisation = newest.encode()
    else:  # That of a later block may be here before this node has executed it.
        finalisation = node.archive.finalisation(node.final_height) or b""
    if certified is None or not (finalisation or node.genesis.engine != "simplex"):
        raise NoAnswer("not_ready", "this node cannot prove its state yet: try again after its next block")
    outcome, height = certified
    return outcome.version, height, finalisation


def _answer_head(node: Node, fields: Fields, reader: Access) -> answers.HeadAnswer:
    """Answer the query ``head`` with the tip of the chain that the node follows."""
    block = node.head.entry.block
    final = node.final_block.id
    return answers.HeadAnswer(block.height, block.id, node.head_weight, node.final_height, final, node.head.reason)


def _answer_forks(node: Node, fields: Fields, reader: Access) -> answers.ForksAnswer:
    """Return the last reorganisations, newest last. Only readers with full access get the reverted transactions."""
    return answers.ForksAnswer(
        tuple(
            [
                answers.ForkLine(
                    fork.height,
                    fork.old,
                    fork.new,
                    fork.ancestor,
                    fork.reason,
                    fork.reverted if reader.reads_all else (),
                    fork.depth,
                )
                for fork in node.head.forks
            ]
        )
    )


def prepare_heavy_answer(
    query: Query, node: Node, reader: bytes, session: str = ""
) -> tuple[Callable[[], Answer], int]:
    """Return a function that answers a heavy query from the pinned final state, and its cost in microseconds.

    ``reader`` and ``session`` are as in ``answer``.
    """
    scope = session_access(node, reader, session)
    if query.kind == "snapshot":
        return (lambda: answer_or_refuse(query, lambda: answer_snapshot_chunk(query, node, scope))), CHUNK_COST_US
    if query.kind == "transactions":
        return _prepare_transactions(query, node, scope)
    prepare = prepare_log if query.kind == LOG_QUERY else node.application.prepare
    try:
        work, cost_us = prepare(query, node, scope)
    except _REFUSAL_ERRORS as error:
        refusal = _refusal_answer(query, error)
        return (lambda: refusal), 1
    return partial(answer_or_refuse, query, work), cost_us


def _prepare_transactions(query: Query, node: Node, reader: Access) -> tuple[Callable[[], Answer], int]:
    """Return the result of ``prepare_transactions_answer``, or the reason for its refusal."""

    def refusal_answer(fault: PeerFault | Pruned | Damaged) -> Answer:
        code = "bad_arguments" if fault.code == "malformed" else fault.code
        return Answer(query.request, code, (str(fault),))

    try:
        work, cost_us = prepare_transactions_answer(query, node, reader)
    except (PeerFault, Pruned, Damaged) as fault:
        refusal = refusal_answer(fault)
        return (lambda: refusal), 1

    def run() -> Answer:
        try:
            return Answer(query.request, "", work().values())
        except PeerFault as fault:
            return refusal_answer(fault)

    return run, cost_us


def _answer_index(node: Node, fields: Fields, reader: Access) -> IndexAnswer:
    """Return the port of the node's history index."""
    if node.index_port is None:
        raise NoAnswer(
            "no_index", "this node keeps no history index: ask a node that has one, or start one with --index"
        )
    if not node.index_port:
        raise NoAnswer("index_starting", "the index of this node is starting: ask again")
    return IndexAnswer(node.index_port)


def parse_stream_query(node: Node, fields: Fields, reader: Access) -> tuple[bytes, Position, int]:
    """Return the stream, the position and the limit of a query ``recent``."""
    name, subject = fields.text("name", most=64), fields.binary("subject", 32)
    position = Position(fields.integer("height", most=2**62), fields.binary("block", most=32), fields.integer("skip"))
    limit = fields.integer("limit", least=1, most=MAX_EVENTS)
    return node.application.stream_named(name, subject, reader), position, limit


def _answer_recent(node: Node, fields: Fields, reader: Access) -> EventsAnswer:
    return node.recent_streams.page(*parse_stream_query(node, fields, reader))


_HANDLERS: Final[dict[str, tuple[int, Callable[[Node, Fields, Access], answers.Reply | answers.ForksAnswer]]]] = {
    "block": (1, _answer_block),
    "block_parts": (1, _answer_block_parts),
    "batch": (1, _answer_batch),
    "lookup": (1, _answer_lookup),
    "row": (2, _answer_row),
    "proofs": (1, _answer_proofs),
    "index": (0, _answer_index),
    RECENT_QUERY: (6, _answer_recent),
    "head": (0, _answer_head),
    "forks": (0, _answer_forks),
    "storage": (0, answer_storage),
    "turns": (2, answer_validator_proofs),
}
"""For each kind of query, the number of its arguments and the function that answers it."""

NODE_QUERY_KINDS: Final = ("status", "current", *_HANDLERS, *_HEAVY_KINDS)
"""The queries that every node answers, whatever its application."""
