"""Questions that a client may ask a node: all about the newest final state, each answered in one consistent read.

The kinds, their arguments and their results are listed in docs/reference/protocol/queries.md.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from traceback import walk_tb
from typing import Final, Protocol

from p2pledger import core
from p2pledger.engine.ledger import queries as ledger
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.proofs import prove, shown_by
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Asset, Holding, Lock, Table, asset_of
from p2pledger.engine.network.contents import transactions_told
from p2pledger.engine.network.storage_queries import CHUNK_US, chunk_told, storage_told, turns_told
from p2pledger.engine.node.node import Node
from p2pledger.market.execution.transition import simulate
from p2pledger.market.features.programs import trials
from p2pledger.market.features.settlement.credit.views import check_trades
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.overview import views
from p2pledger.market.reading.readers import NotEntitled, Reader
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import U64_MAX, Fields, Value
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.keys import verify
from p2pledger.primitives.market.programs import gas_limit_of
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses import queries as answers
from p2pledger.primitives.responses.history import IndexAnswer
from p2pledger.primitives.responses.storage import Pruned

__all__ = [
    "FAILED",
    "HEAVY",
    "KINDS",
    "OF_ANY_STATE",
    "NodeStatus",
    "State",
    "answer",
    "answer_about",
    "heavy_answer",
    "or_failed",
    "reader_of",
    "runs_programs",
]

_PAGE: Final = 1_000
_MAX_LOOKUPS: Final = 4_096
_MAX_PROOFS: Final = 64
_MAX_VIEW_ARGUMENTS: Final = 16
_ROW_US: Final = 15
_VIEW_US: Final = 500
_PROGRAM_US: Final = 30_000
"""About the time of a transaction's gas in the slowest program."""
_READ_BY_VIEWS: Final = (
    Table.ASSETS,
    Table.DUE,
    Table.OWNERS,
    Table.BENEFICIARIES,
    Table.INSTRUCTIONS,
    Table.CREDIT,
    Table.ORDERS,
    Table.STATEMENTS,
    Table.ESCROWS,
    Table.PAYMENTS,
    Table.DRAFTS,
    Table.CROSSINGS,
    Table.SHARED,
)
"""Tables that some view reads from end to end: about a microsecond a row, so that a great one keeps no node from its
work."""
_PRIVATE: Final = frozenset({Table.BENEFICIARIES, Table.HOLDER_SUMS})
"""Tables that are not handed out row by row: who stands behind an account is for those entitled to it; and what a party
holds in all, less what is in its own accounts, is its share behind those of others."""
HEAVY: Final = ("supply", "view", "transactions", "snapshot")
"""Questions whose answers may read the whole state, or a whole block."""
FAILED: Final = "failed"
"""Code of what this program should have answered and could not."""
CHECK: Final = "check"
"""The kind of a call of pre-trade checks. Its answer is advice and no promise, so it waits for nothing."""
_CHECK_START: Final = re.compile(rb"\x94\x21(?:[\x00-\x7f]|\xcc.|\xcd..|\xce.{4}|\xcf.{8})\xa5check", re.DOTALL)
"""In MessagePack: an array of four, the type of ``Query``, a request number, and the kind."""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """Where a node stands, for people and programs."""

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
    """Of makers whose lanes were full."""
    engine: str
    profile: str
    head_height: int
    head: bytes
    head_weight: int
    forks: int
    """Reorganisations since the node started."""
    given_up: int
    """Batches, blocks and branches that were wanted and are not any more, because nobody sent them."""
    questions_refused: int
    """Questions of other nodes that exceeded their share."""
    offences: int

    def answer(self) -> answers.NodeStatus:
        """What a client is told."""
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
        """The result of the query ``status``."""
        return self.answer().values()


class State(Protocol):
    """What some questions are about: the newest final state, as a node has it, or an earlier one."""

    @property
    def final_height(self) -> int: ...

    @property
    def final_version(self) -> Readable: ...


class _NoAnswer(Exception):
    def __init__(self, code: str, sentence: str) -> None:
        self.code, self.sentence = code, sentence


def is_check(payload: bytes) -> bool:
    """Whether a frame begins like a call of pre-trade checks. The frame is neither decoded nor validated."""
    return _CHECK_START.match(payload) is not None


def or_failed(query: Query, work: Callable[[], Answer]) -> Answer:
    """What ``work`` answers. Questions only read: a fault of this program in one costs the answer, and not the node."""
    try:
        return work()
    except P2PLedgerError:
        raise  # The disk is damaged, for instance.
    except Exception as error:
        *_, (frame, line) = walk_tb(error.__traceback__)
        place = f"{frame.f_code.co_filename.rpartition('/')[2]}, line {line}"
        sentence = f"this node cannot answerbecause of an internal error: {type(error).__name__} in {place}"
        return Answer(query.request, FAILED, (sentence,))


def answer(query: Query, node: Node, status: NodeStatus, reader: bytes = b"", session: str = "") -> Answer:
    """The answer to one query. Bad questions get a code and a sentence, never an error.

    ``reader`` is the public key of the session that asks, ``session`` its name: they decide how much is told.
    """

    def respond() -> answers.Reply | answers.ForksAnswer:
        if query.kind == "status":
            return status.answer()
        if query.kind == "current":
            return answers.CurrentAnswer(node.final_height, node.takes_submissions)
        if query.kind in _OF_STATES:
            return _about(node, query, reader_of(node, reader, session))
        if query.kind not in _KINDS:
            raise _NoAnswer("unknown_query", f"there is no query {query.kind!r}; the queries are: {', '.join(KINDS)}")
        return _ask(node, query, reader_of(node, reader, session))

    return _answered(query, respond)


def answer_check(query: Query, node: Node, reader: bytes, session: str) -> Answer:
    """Like ``answer`` for a query of the kind ``CHECK``, which needs no status of the node."""
    return _answered(query, lambda: _ask(node, query, reader_of(node, reader, session)))


def _ask(node: Node, query: Query, reader: Reader) -> answers.Reply | answers.ForksAnswer:
    count, ask = _KINDS[query.kind]
    return ask(node, Fields(query.arguments, what=f"query {query.kind}", count=count), reader)


def answer_about(state: State, root: bytes, query: Query, reader: Reader) -> Answer:
    """The answer to a query of ``OF_ANY_STATE`` about a state with this root."""
    if query.kind == "supply":
        return _answered(query, lambda: _supply(state.final_height, state.final_version, root))
    return _answered(query, lambda: _about(state, query, reader))


def _about(state: State, query: Query, reader: Reader) -> answers.Reply:
    count, respond = _OF_STATES[query.kind]
    return respond(state, Fields(query.arguments, what=f"query {query.kind}", count=count), reader)


def _answered(query: Query, respond: Callable[[], answers.Reply | answers.ForksAnswer]) -> Answer:
    try:
        return Answer(query.request, "", respond().values())
    except (_NoAnswer, views.NoView) as refusal:
        return Answer(query.request, refusal.code, (refusal.sentence,))
    except Pruned as refusal:
        return Answer(query.request, refusal.code, (str(refusal),))
    except NotEntitled as refusal:
        return Answer(query.request, "not_entitled", (str(refusal),))
    except PeerFault as fault:
        return Answer(query.request, "bad_arguments", (str(fault),))


def reader_of(node: Node, key: bytes, session: str) -> Reader:
    """What may be told to the key of a session, of this name."""
    return Reader(node.final_version, key, session, node.keypair.public_key)


def _holdings(state: State, fields: Fields, reader: Reader) -> answers.HoldingsAnswer:
    account = fields.binary("account", 32)
    if ledger.account_of(state.final_version, account) is None:
        raise _NoAnswer("unknown_account", f"there is no account {account.hex()}")
    found = [line for line in ledger.holdings_of(state.final_version, account) if reader.may_read(account, line.asset)]
    if not found:
        reader.require("the holdings of", [account])
    lines = [answers.HoldingLine(line.asset, line.holding.free, line.holding.locked) for line in found]
    return answers.HoldingsAnswer(state.final_height, tuple(lines))


def _holders(state: State, fields: Fields, reader: Reader) -> answers.HoldersAnswer:
    asset, after = fields.binary("asset", 16), _after(fields, 32)
    limit = fields.integer("limit", most=_PAGE)
    if not reader.may_read_asset(asset):
        raise reader.refusal(f"who holds {asset_text(asset)}")
    found = ledger.holders_of(state.final_version, asset, after=after, limit=limit)
    lines = [answers.HolderLine(line.account, line.holding.free, line.holding.locked) for line in found]
    return answers.HoldersAnswer(state.final_height, tuple(lines))


def _assets(state: State, fields: Fields, reader: Reader) -> answers.AssetsAnswer:
    after, limit = _after(fields, 16), fields.integer("limit", most=_PAGE)
    lines = []
    for key, data in state.final_version.scan(Table.ASSETS, after=after, limit=limit):
        row = Asset.decode(data)
        kind = int(row.kind)
        lines.append(answers.AssetLine(key, kind, row.decimals, row.issuer, row.issued, row.redeemed, row.name))
    return answers.AssetsAnswer(state.final_height, tuple(lines))


def _party(state: State, fields: Fields, reader: Reader) -> answers.PartyAnswer:
    account = fields.binary("account", 32)
    row, party = ledger.account_of(state.final_version, account), ledger.party_of(state.final_version, account)
    if row is None:
        raise _NoAnswer("unknown_account", f"there is no account {account.hex()}")
    name, roles = ("", ()) if party is None else (party.name, party.roles)
    return answers.PartyAnswer(state.final_height, name, tuple(roles), row.policy.values())


def _block(node: Node, fields: Fields, reader: Reader) -> answers.BlockAnswer:
    """The receipts of all its transactions go to those who may read everything."""
    found = _whole_block(node, fields.integer("height"))
    return found if reader.reads_all else replace(found, codes=b"")


def _whole_block(node: Node, height: int) -> answers.BlockAnswer:
    if height == 0:
        return answers.BlockAnswer(node.genesis.block.encode(), b"", b"")
    if height > node.final_height:
        raise _NoAnswer("unknown_height", f"height {height} is not final here; the newest is {node.final_height}")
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
        raise _NoAnswer("unknown_height", f"height {height} is not in the block log")
    return answers.BlockAnswer(block, node.archive.finalisation(height) or b"", node.archive.receipts(height) or b"")


def _batch(node: Node, fields: Fields, reader: Reader) -> answers.BatchAnswer:
    digest = fields.binary("digest", 32)
    if not reader.reads_all:
        raise reader.refusal("whole batches")
    data = node.batch(digest)
    if data is None and node.retention.is_pruned(digest):
        raise Pruned(f"batch {digest.hex()}", node.retention.first_height)
    if data is None:
        since = f" from height {node.retention.first_height} on" if node.retention.joined_height else ""
        raise _NoAnswer("unknown_batch", f"there is no batch {digest.hex()}{since}")
    return answers.BatchAnswer(data)


def _lookup(node: Node, fields: Fields, reader: Reader) -> answers.LookupAnswer:
    lines: list[answers.LookupLine | None] = []
    for pair in fields.array("transactions", most=_MAX_LOOKUPS):
        entry = Fields(pair, what="lookup", count=2)
        valid_until, identifier = entry.integer("valid_until"), entry.binary("id", 32)
        row = ledger.remembered(node.final_version, valid_until, identifier)
        lines.append(None if row is None else answers.LookupLine(row.height, row.code, row.operation, row.rule))
    return answers.LookupAnswer(node.final_height, tuple(lines))


def runs_programs(query: Query, node: Node) -> bool:
    """Whether the answer may run code that a client has chosen. It then comes from ``heavy_answer``."""
    first = query.arguments[0] if query.arguments else None
    if query.kind == "view":
        return first in trials.VIEWS
    if query.kind != "simulate" or not isinstance(first, bytes):
        return False
    state = node.final_version
    if state.count(Table.PROGRAMS) and (next_due_ms(state) or U64_MAX) <= node.final_block.header.time_ms + 1:
        return True  # Wake-ups may run first.
    try:
        signed = SignedTransaction.decode(first, limit_bytes=node.genesis.parameters.max_transaction_bytes)
    except PeerFault:
        return False
    return gas_limit_of(signed.transaction.operations) > 0


def _simulate(node: Node, fields: Fields, reader: Reader) -> answers.SimulationAnswer:
    return _simulation(node, fields, reader)()


def _simulation(node: Node, fields: Fields, reader: Reader) -> Callable[[], answers.SimulationAnswer]:
    """As executed next: on the newest final state, at the next height, at the earliest block time.

    Who may not read everything asks about what is truly signed, or he would learn what others have by trying.
    """
    data = fields.binary("transaction")
    if not (reader.reads_all or _is_signed(data, node)):
        raise reader.refusal("the simulation of a transaction that others have not signed")
    height, time_ms = node.final_height + 1, node.final_block.header.time_ms + 1
    state, spec, rules = node.final_version, Chainspec.of(node.genesis), node.rules.after(node.chain.root)

    def run() -> answers.SimulationAnswer:
        result = simulate(state, data, height=height, time_ms=time_ms, spec=spec, rules_version=rules)
        code, operation = result.receipt.code, result.receipt.operation
        return answers.SimulationAnswer(code, operation, height, time_ms, height - 1, result.state_root, result.rule)

    return run


def _check(node: Node, fields: Fields, reader: Reader) -> answers.Reply:
    """Pre-trade checks. A full call costs less than handing it to a worker would, so it is answered at once."""
    return check_trades(node.final_version, node.final_height, node.final_block.header.time_ms + 1, fields, reader)


def _row(node: Node, fields: Fields, reader: Reader) -> answers.RowAnswer:
    """A row of the newest *certified* state: with the header that carries its root, and the header's finalisation."""
    table, key = _place(fields)
    version, height, finalisation = _certified(node)
    value, proof = version.get(table, key), prove(version, table, key)
    reader.require_proofs([shown_by(proof)])
    return answers.RowAnswer(height, value, proof, node.final_block.encode(), finalisation)


def _proofs(node: Node, fields: Fields, reader: Reader) -> answers.ProofsAnswer:
    """Proofs of several rows under one certified root: what a single ``row`` at a time cannot promise."""
    wanted = []
    for item in fields.array("rows", most=_MAX_PROOFS):
        wanted.append(_place(Fields(item, what="row to prove", count=2)))
    version, height, finalisation = _certified(node)
    proofs = tuple([prove(version, *place) for place in wanted])
    reader.require_proofs([shown_by(proof) for proof in proofs])
    return answers.ProofsAnswer(height, proofs, node.final_block.encode(), finalisation)


def _after(fields: Fields, width: int) -> bytes | None:
    """The key behind which a page begins: of this width, or empty for the first one."""
    after = fields.binary("after", most=width)
    if after and len(after) != width:
        raise _NoAnswer("bad_arguments", f"after has {len(after)} bytes, not {width} or none")
    return after or None


def _place(fields: Fields) -> tuple[int, bytes]:
    """A table and a key in it."""
    table, key = fields.integer("table", most=63), fields.binary("key", most=128)
    if KEY_WIDTHS.get(table) != len(key):
        raise _NoAnswer("bad_arguments", f"table {table} has no keys of {len(key)} bytes")
    _refuse_private(table)
    return table, key


def _is_signed(data: bytes, node: Node) -> bool:
    """Whether all signatures of a transaction hold. PeerFault where there are more than a block takes."""
    parameters = node.genesis.parameters
    signed = SignedTransaction.decode(data, limit_bytes=parameters.max_transaction_bytes)
    if len(signed.signatures) > parameters.max_signatures:
        raise PeerFault(f"a transaction has at most {parameters.max_signatures} signatures", code="malformed")
    message = signed.transaction.message
    return all(verify(key, signature, message) for key, signature in signed.signatures)


def _refuse_private(table: int) -> None:
    if table in _PRIVATE:
        raise _NoAnswer(
            "not_entitled", f"table {table} can be read only through the view look_through, by entitled readers"
        )


def _certified(node: Node) -> tuple[core.Version, int, bytes]:
    """The newest state whose root stands in a final header, its height, and that header's finalisation.

    In the chain family there is no finalisation: the blocks above the header are the proof.
    """
    certified, newest = node.certified, node.newest_finalisation
    if newest is not None and newest.block == node.final_block.id:
        finalisation = newest.encode()
    else:  # That of a later block may be here before this node has executed it.
        finalisation = node.archive.finalisation(node.final_height) or b""
    if certified is None or not (finalisation or node.genesis.engine != "simplex"):
        raise _NoAnswer("not_ready", "no certified state yet: this node has one after its next block")
    outcome, height = certified
    return outcome.version, height, finalisation


def _rows(state: State, fields: Fields, reader: Reader) -> answers.RowsAnswer:
    """Rows of a table of the final state, by key, without proof."""
    table = fields.integer("table", most=63)
    if table not in KEY_WIDTHS:
        raise _NoAnswer("bad_arguments", f"there is no table {table}")
    _refuse_private(table)
    if not reader.may_read_table(table):
        raise reader.refusal(f"the whole table {Table(table).name}")
    after, limit = _after(fields, KEY_WIDTHS[table]), fields.integer("limit", most=_PAGE)
    found = state.final_version.scan(table, after=after, limit=limit)
    return answers.RowsAnswer(state.final_height, tuple(found))


def _head(node: Node, fields: Fields, reader: Reader) -> answers.HeadAnswer:
    """The chain that is followed now."""
    block = node.head.entry.block
    final = node.final_block.id
    return answers.HeadAnswer(block.height, block.id, node.head_weight, node.final_height, final, node.head.reason)


def _forks(node: Node, fields: Fields, reader: Reader) -> answers.ForksAnswer:
    """The last reorganisations, newest last. Which transactions fell out, those learn who may read everything."""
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


def heavy_answer(query: Query, node: Node, reader: bytes, session: str = "") -> tuple[Callable[[], Answer], int]:
    """The work that answers a query of ``HEAVY``, pure over the pinned final state, and its cost in microseconds.

    ``reader`` and ``session`` as in ``answer``.
    """
    scope = reader_of(node, reader, session)
    height, version, root = node.final_height, node.final_version, node.final_outcome.state_root
    if query.kind == "view":
        # Views predict what happens next, so they use the rules of the next block.
        rules = node.rules.after(node.chain.root)
        place = BlockContext(height, node.final_block.header.time_ms, Chainspec.of(node.genesis), rules)

        def run() -> Answer:
            try:
                fields = Fields(query.arguments, what="query view", count=2)
                name, arguments = fields.text("name", most=64), fields.array("arguments", most=_MAX_VIEW_ARGUMENTS)
                statement = views.view(version, place, reader, name, arguments, scope)
                return Answer(query.request, "", answers.ViewAnswer(height, root, statement).values())
            except views.NoView as refusal:
                return Answer(query.request, refusal.code, (refusal.sentence,))
            except PeerFault as fault:
                return Answer(query.request, "bad_arguments", (str(fault),))

        rows = sum(map(version.count, _READ_BY_VIEWS))
        return run, _PROGRAM_US if runs_programs(query, node) else _VIEW_US + rows
    if query.kind == "simulate":
        try:
            work = _simulation(node, Fields(query.arguments, what="query simulate", count=1), scope)
        except (NotEntitled, PeerFault) as error:
            code = "not_entitled" if isinstance(error, NotEntitled) else "bad_arguments"
            return partial(Answer, query.request, code, (str(error),)), 1
        return partial(_answered, query, work), _PROGRAM_US
    if query.kind == "snapshot":
        return (lambda: _answered(query, lambda: chunk_told(query, node, scope))), CHUNK_US
    if query.kind == "transactions":
        return _told(query, node, scope)
    if query.arguments:
        wrong = Answer(query.request, "bad_arguments", (f"query {query.kind} has no arguments",))
        return (lambda: wrong), 1
    rows = sum(map(version.count, (Table.HOLDINGS, Table.LOCKS, Table.ENCUMBRANCES, Table.ASSETS)))
    return (lambda: Answer(query.request, "", _supply(height, version, root).values())), _ROW_US * rows


def _told(query: Query, node: Node, reader: Reader) -> tuple[Callable[[], Answer], int]:
    """What ``transactions_told`` says, or why it says nothing."""

    def refused(fault: PeerFault | Pruned) -> Answer:
        code = "bad_arguments" if fault.code == "malformed" else fault.code
        return Answer(query.request, code, (str(fault),))

    try:
        work, cost_us = transactions_told(query, node, reader)
    except (PeerFault, Pruned) as fault:
        refusal = refused(fault)
        return (lambda: refusal), 1

    def run() -> Answer:
        try:
            return Answer(query.request, "", work().values())
        except PeerFault as fault:
            return refused(fault)

    return run, cost_us


def _supply(height: int, version: Readable, root: bytes) -> answers.SupplyAnswer:
    """For each asset what was issued and redeemed, what the holdings, and the rows of what is locked or otherwise
    encumbered, add up to; and what is wrong.
    """
    holdings = ((key, Holding.decode(row)) for key, row in ledger.rows(version, Table.HOLDINGS))
    held = _sums((key, holding.free, holding.locked) for key, holding in holdings)
    locks = _sums(
        (
            *((key, Lock.decode(row).amount, 0) for key, row in ledger.rows(version, Table.LOCKS)),
            *((key, Encumbrance.decode(row).amount, 0) for key, row in ledger.rows(version, Table.ENCUMBRANCES)),
        )
    )
    lines = []
    for asset, row in ledger.assets(version):
        free, locked = held.get(asset, (0, 0))
        lines.append(answers.SupplyLine(asset, row.issued, row.redeemed, free, locked, locks.get(asset, (0, 0))[0]))
    findings = tuple(
        f"{asset_text(finding.asset)}: {finding.what} (expected {finding.expected}, found {finding.found})"
        for finding in ledger.check_conservation(version)
    )
    return answers.SupplyAnswer(height, root, tuple(lines), findings)


def _sums(rows: Iterable[tuple[bytes, int, int]]) -> dict[bytes, tuple[int, int]]:
    totals: dict[bytes, tuple[int, int]] = {}
    for key, first, second in rows:
        asset = asset_of(key)
        before = totals.get(asset, (0, 0))
        totals[asset] = (before[0] + first, before[1] + second)
    return totals


def _index(node: Node, fields: Fields, reader: Reader) -> IndexAnswer:
    """Where to ask about the past."""
    if node.index_port is None:
        raise _NoAnswer(
            "no_index", "this node keeps no history index: ask a node that has one, or start one with --index"
        )
    if not node.index_port:
        raise _NoAnswer("index_starting", "the index of this node is starting: ask again")
    return IndexAnswer(node.index_port)


_OF_STATES: Final[dict[str, tuple[int, Callable[[State, Fields, Reader], answers.Reply]]]] = {
    "holdings": (1, _holdings),
    "holders": (3, _holders),
    "assets": (2, _assets),
    "party": (1, _party),
    "rows": (3, _rows),
}
_KINDS: Final[dict[str, tuple[int, Callable[[Node, Fields, Reader], answers.Reply | answers.ForksAnswer]]]] = {
    "block": (1, _block),
    "batch": (1, _batch),
    "lookup": (1, _lookup),
    "simulate": (1, _simulate),
    CHECK: (4, _check),
    "row": (2, _row),
    "proofs": (1, _proofs),
    "index": (0, _index),
    "head": (0, _head),
    "forks": (0, _forks),
    "storage": (0, storage_told),
    "turns": (2, turns_told),
}
"""kind -> (number of arguments, the function)."""

OF_ANY_STATE: Final = (*_OF_STATES, "supply")
"""Questions that ``answer_about`` answers of any state."""
KINDS: Final = ("status", "current", *_OF_STATES, *_KINDS, *HEAVY)
"""All questions."""
