"""Answers a client's queries about the market's state (docs/reference/protocol/queries.md)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Final, NamedTuple, Protocol

from p2pledger.engine.application import FinalState, NoAnswer, QueryEffort
from p2pledger.engine.ledger import queries as ledger
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Asset, Holding, Lock, Party, Table, asset_of
from p2pledger.engine.network.queries import CHECK_QUERY, NODE_QUERY_KINDS, answer_or_refuse
from p2pledger.market.conditions.membership import SuccessorRow
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.execution.transition import rehearse, simulate
from p2pledger.market.features.accounts.conservation import check_conservation
from p2pledger.market.features.accounts.markers import sees_marker
from p2pledger.market.features.applications.queries import QUERY_VIEWS
from p2pledger.market.features.governance.rows import BylawRow
from p2pledger.market.features.programs import trials
from p2pledger.market.features.settlement.credit.views import check_trades
from p2pledger.market.holdings import queries as holding_queries
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.overview import views
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.guests import INVITED_QUERIES
from p2pledger.market.reading.readers import Reader, is_private_row
from p2pledger.market.rule import BlockContext
from p2pledger.market.serving.call_simulation import simulate_calls
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import verify
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.definitions import FIX_BYLAW, ISO20022_BYLAW
from p2pledger.primitives.market.programs import gas_limit_of
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.responses import queries as answers
from p2pledger.primitives.responses.application_reads import SIMULATION_VIEW
from p2pledger.primitives.responses.identifiers import UNGUESSABLE_DIGITS
from p2pledger.primitives.responses.packing import pack

_PAGE: Final = 1_000
_MAX_VIEW_ARGUMENTS: Final = 16
_MAX_SEVERAL_BYTES: Final = 262_144
_BATCHED_KINDS: Final = ("several", answers.PRIORITY_READS_QUERY)
_SMALL_VIEW_NAMES: Final = [(name,) for name in answers.SMALL_VIEWS]
_LATEST_MS: Final = 2**42
"""The latest time of a rehearsal, in the year 2109."""
_MAX_REHEARSAL_S: Final = 1.5
"""The processor time after which a rehearsal starts no further transaction.

The operations' work charges would not do: they cover the worst case, and would split ordinary imports.
"""
_ROW_US: Final = 15
_SMALL_QUERY_US: Final = 50
_VIEW_US: Final = 500
_PROGRAM_US: Final = 30_000
"""The approximate time in microseconds in which the slowest program uses up a transaction's gas."""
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
"""The tables that some view scans in full.

A view's estimated cost includes a microsecond for each of their rows, so that views of a large state do not starve the
node's other work.
"""


class State(Protocol):
    """The state that a query reads: a node's newest final state, or an earlier one."""

    @property
    def final_height(self) -> int: ...

    @property
    def final_version(self) -> Readable: ...


class _Fixed(NamedTuple):
    """A state that stays the same while a worker reads it."""

    final_height: int
    final_version: Readable


class _GivingWay:
    """A state whose reader lets the node pause it before each read."""

    def __init__(self, state: FinalState) -> None:
        self._version, self._give_way = state.final_version, state.give_way

    def get(self, table: int, key: bytes) -> bytes | None:
        self._give_way()
        return self._version.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = _PAGE
    ) -> list[tuple[bytes, bytes]]:
        self._give_way()
        return self._version.scan(table, prefix, after, limit)


def effort(query: Query, state: FinalState) -> QueryEffort:
    """Return a query's effort class, which decides whether the node answers at once or in a worker.

    Pre-trade checks are light: even a full batch costs less than handing it to a worker.
    """
    if _runs_programs(query, state):
        return QueryEffort.TRIAL
    if query.kind in _BATCHED_KINDS or (query.kind == "view" and query.arguments[:1] in _SMALL_VIEW_NAMES):
        return QueryEffort.LOOKUP
    if query.kind == "simulate" and _has_due_tasks(state):
        return QueryEffort.TRIAL  # They run first, and cannot be paused.
    return QueryEffort.HEAVY if query.kind in HEAVY else QueryEffort.LIGHT


def _has_due_tasks(state: FinalState) -> bool:
    due_ms = next_work_ms(state.final_version)
    return due_ms is not None and due_ms <= state.final_block.header.time_ms + 1


def prepare(query: Query, state: FinalState, reader: Reader) -> tuple[Callable[[], answers.Reply], int]:
    """Return the function that answers a market query, and the query's estimated cost in microseconds."""
    height, version = state.final_height, state.final_version
    _require_registered(reader, query)
    if query.kind in _OF_STATES:
        return partial(_about, _Fixed(height, version), query, reader), 1
    if query.kind == CHECK_QUERY:
        fields = Fields(query.arguments, what="query check", count=4)
        time_ms = state.final_block.header.time_ms + 1
        by_firm = Gate.FIRMS_ARE_RESPONSIBLE.applies(state.next_rules_version)
        return partial(check_trades, version, height, time_ms, fields, reader, by_firm=by_firm), 1
    if query.kind == "simulate":
        return _simulation(state, Fields(query.arguments, what="query simulate", count=1), reader), _PROGRAM_US
    if query.kind == "rehearse":
        return _rehearsal(state, Fields(query.arguments, what="query rehearse", count=2), reader)
    if query.kind == "view":
        cost_us = _PROGRAM_US if _runs_programs(query, state) else _VIEW_US + sum(map(version.count, _READ_BY_VIEWS))
        return _view(state, Fields(query.arguments, what="query view", count=2), reader), cost_us
    if query.kind in _BATCHED_KINDS:
        return _several(state, query, reader)
    if query.arguments:
        raise NoAnswer("bad_arguments", f"query {query.kind} takes no arguments")
    rows = sum(map(version.count, (Table.HOLDINGS, Table.LOCKS, Table.ENCUMBRANCES, Table.ASSETS)))
    return partial(_supply, height, _GivingWay(state), state.final_outcome.state_root, reader), _ROW_US * rows


def answer_about(state: State, root: bytes, query: Query, reader: Reader) -> Answer:
    """Answer one of the queries in ``OF_ANY_STATE`` from a given state, whose Merkle root is ``root``."""
    if query.kind == "supply":
        return answer_or_refuse(query, lambda: _supply(state.final_height, state.final_version, root, reader))
    return answer_or_refuse(query, lambda: _about(state, query, reader))


def _require_registered(reader: Reader, query: Query) -> None:
    """Raise NotEntitled if the reader is only invited, and does not need this query to accept."""
    if reader.is_invited:
        is_of_others = query.kind == "party" and list(query.arguments) != reader.parties()
        if is_of_others or query.kind not in INVITED_QUERIES:
            raise reader.refusal("other parties" if is_of_others else f"the query {query.kind}")


def _about(state: State, query: Query, reader: Reader) -> answers.Reply:
    _require_registered(reader, query)
    count, respond = _OF_STATES[query.kind]
    if query.kind == "rows" and query.arguments[count:] == (9,):  # See ``NodeQueries.rows``.
        fields = Fields(query.arguments[:count], what="query rows", count=count)
        return _rows(state, fields, reader)
    return respond(state, Fields(query.arguments, what=f"query {query.kind}", count=count), reader)


def _holdings(state: State, fields: Fields, reader: Reader) -> answers.HoldingsAnswer:
    account = fields.binary("account", 32)
    if holding_queries.account_of(state.final_version, account) is None:
        raise NoAnswer("unknown_account", f"there is no account {account.hex()}")
    found = [
        line
        for line in holding_queries.holdings_of(state.final_version, account)
        if reader.may_read(account, line.asset)
    ]
    if not found:
        reader.require("the holdings of", [account])
    lines = [answers.HoldingLine(line.asset, line.holding.free, line.holding.locked) for line in found]
    return answers.HoldingsAnswer(state.final_height, tuple(lines))


def _holders(state: State, fields: Fields, reader: Reader) -> answers.HoldersAnswer:
    asset, after = fields.binary("asset", 16), _after(fields, 32)
    limit = fields.integer("limit", most=_PAGE)
    if not reader.may_read_asset(asset):
        raise reader.refusal(f"who holds {asset_text(asset)}")
    found = holding_queries.holders_of(state.final_version, asset, after=after, limit=limit)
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
    signer = signer_of(Books(state.final_version), account) if reader.may_read(account) else account
    row, party = (
        holding_queries.account_of(state.final_version, signer),
        holding_queries.party_of(state.final_version, account),
    )
    if row is None:
        if sees_marker(Books(state.final_version), reader, account):
            return answers.PartyAnswer(state.final_height, "", (), SUSPENDED_POLICY.values())
        raise NoAnswer("unknown_account", f"there is no account {account.hex()}")
    name, roles = ("", ()) if party is None else (party.name, party.roles)
    return answers.PartyAnswer(state.final_height, name, tuple(roles), row.policy.values())


def _rows(state: State, fields: Fields, reader: Reader) -> answers.RowsAnswer:
    """Return a page of a table's rows in key order, without proofs."""
    table = fields.integer("table", most=63)
    if table not in KEY_WIDTHS:
        raise NoAnswer("bad_arguments", f"there is no table {table}")
    reader.require_table(table)
    if not reader.reads_all and table in (Table.PARTIES, Table.LOOKALIKES):
        return _named_party_row(state, table, fields, reader)
    if reader.is_guest and table == SuccessorRow.table:
        return _governance_rows(state, fields, reader)
    if not reader.may_read_table(table):
        raise reader.refusal(f"the whole table {Table(table).name}")
    after, limit = _after(fields, KEY_WIDTHS[table]), fields.integer("limit", most=_PAGE)
    found = state.final_version.scan(table, after=after, limit=limit)
    while hidden := next((key for key, _ in found if is_private_row(table, key)), None):
        found, after = [line for line in found if line[0] < hidden], hidden[:1].ljust(len(hidden), b"\xff")
        found += state.final_version.scan(table, after=after, limit=limit - len(found))
    return answers.RowsAnswer(state.final_height, tuple(found))


def _named_party_row(state: State, table: int, fields: Fields, reader: Reader) -> answers.RowsAnswer:
    """Answer a reader that may not list the parties. It gets the row whose key is the cursor plus one, and no other.

    With a limit of 2, a member gets the parties that share that key's first 16 digits, as for a program's address.
    """
    width = KEY_WIDTHS[table]
    after, limit = _after(fields, width), fields.integer("limit", most=_PAGE)
    is_prefix = limit == 2 and table == Table.PARTIES and not reader.is_guest
    if not (limit == 1 or is_prefix) or after == b"\xff" * width:
        raise reader.refusal("the list of parties")
    key = (int.from_bytes(after) + 1 if after else 0).to_bytes(width)
    if is_prefix:
        found = state.final_version.scan(table, key[: UNGUESSABLE_DIGITS // 2], after, limit)
        return answers.RowsAnswer(state.final_height, tuple(found))
    data = state.final_version.get(table, key)
    if data is not None and table == Table.PARTIES:
        data = reader.party_entry(key, Party.decode(data)).encode()
    return answers.RowsAnswer(state.final_height, () if data is None else ((key, data),))


def _governance_rows(state: State, fields: Fields, reader: Reader) -> answers.RowsAnswer:
    """Answer a guest's query for the successors of members, or for the bylaw with a standard's message definitions.

    Without them it cannot find a register's calendar, or run a gateway.
    """
    table, prefix = SuccessorRow.table, SuccessorRow.prefix()
    after, limit = _after(fields, KEY_WIDTHS[table]), fields.integer("limit", most=_PAGE)
    for key in (BylawRow.key(name.encode()) for name in (FIX_BYLAW, ISO20022_BYLAW)):
        if after is not None and int.from_bytes(after) + 1 == int.from_bytes(key):
            row = state.final_version.get(table, key)
            return answers.RowsAnswer(state.final_height, ((key, row),) if row else ())
    if after is None or not after.startswith(prefix):
        raise reader.refusal(f"the whole table {table.name}")
    return answers.RowsAnswer(state.final_height, tuple(state.final_version.scan(table, prefix, after, limit)))


def _after(fields: Fields, width: int) -> bytes | None:
    """Read a page's cursor: a key of this width, or empty for the first page."""
    after = fields.binary("after", most=width)
    if after and len(after) != width:
        raise NoAnswer("bad_arguments", f"'after' has {len(after)} bytes, but must have {width} or be empty")
    return after or None


def _view(state: FinalState, fields: Fields, reader: Reader) -> Callable[[], answers.ViewAnswer]:
    name, arguments = fields.text("name", most=64), fields.array("arguments", most=_MAX_VIEW_ARGUMENTS)
    height, version, root = state.final_height, _GivingWay(state), state.final_outcome.state_root
    # Views predict what happens next, so they use the rules of the next block.
    time_ms, spec, rules = state.final_block.header.time_ms, Chainspec.of(state.genesis), state.next_rules_version

    def run() -> answers.ViewAnswer:
        # A context has a dozen objects. Those of hundreds of waiting views would keep the garbage collector busy.
        block = BlockContext(height, time_ms, spec, rules)
        if name == SIMULATION_VIEW:
            data = pack(simulate_calls(Reading(version, block, reader.key, reader), arguments))
        else:
            data = views.view(version, block, reader.key, name, arguments, reader)
        return answers.ViewAnswer(height, root, data)

    return run


def _several(state: FinalState, query: Query, reader: Reader) -> tuple[Callable[[], answers.SeveralAnswer], int]:
    """Return the function that answers a batch of queries, and its estimated cost in microseconds.

    Only small queries may be batched, so that the batch costs no more than a single view can.
    """
    if len(query.arguments) > answers.MAX_BATCHED_QUERIES or len(encode(query.arguments)) > _MAX_SEVERAL_BYTES:
        raise NoAnswer(
            "bad_arguments",
            f"the query 'several' takes at most {answers.MAX_BATCHED_QUERIES} queries, "
            f"and {_MAX_SEVERAL_BYTES} bytes in total",
        )
    height, cost_us = state.final_height, 0
    fixed = _Fixed(height, state.final_version)
    parts: list[Callable[[], answers.Reply]] = []
    for requested in query.arguments:
        match requested:
            case ("party", (_,) as arguments) | ("rows", (_, _, 1) as arguments):
                parts.append(partial(_about, fixed, Query(0, str(requested[0]), tuple(arguments)), reader))
                cost_us += _SMALL_QUERY_US
            case ("view", (name, _) as arguments) if name in answers.SMALL_VIEWS:
                parts.append(_view(state, Fields(arguments, what="query view", count=2), reader))
                cost_us += _VIEW_US + len(encode(arguments))
            case _:
                known = ", ".join(answers.SMALL_VIEWS)
                raise NoAnswer(
                    "bad_arguments",
                    f"the query 'several' can combine only 'party', 'rows' with a limit of 1, and the views {known}",
                )

    def run() -> answers.SeveralAnswer:
        found: list[bytes] = []
        size_bytes = 0
        for part in parts:
            answer = answer_or_refuse(query, part)
            data = encode((answer.code, answer.result))
            if (size_bytes := size_bytes + len(data)) > _MAX_SEVERAL_BYTES:
                break
            found.append(data)
        return answers.SeveralAnswer(height, tuple(found))

    return run, cost_us


def _runs_programs(query: Query, final: FinalState) -> bool:
    """Return whether answering a query may run a program on the ledger."""
    first = query.arguments[0] if query.arguments else None
    if query.kind == "view":
        return first in (*trials.VIEWS, *QUERY_VIEWS, SIMULATION_VIEW)
    if query.kind != "simulate" or not isinstance(first, bytes):
        return False
    if final.genesis.application:
        return True
    state = final.final_version
    if state.count(Table.PROGRAMS) and (next_due_ms(state) or U64_MAX) <= final.final_block.header.time_ms + 1:
        return True  # Wake-ups may run first.
    try:
        signed = SignedTransaction.decode(first, limit_bytes=final.genesis.parameters.max_transaction_bytes)
    except PeerFault:
        return False
    return gas_limit_of(signed.transaction.operations) > 0


def _simulation(final: FinalState, fields: Fields, reader: Reader) -> Callable[[], answers.SimulationAnswer]:
    """Prepare a transaction's simulation on the newest final state, at the next height and the earliest block time.

    A restricted reader must send valid signatures, or it could learn the balances of others by trying.
    """
    data = fields.binary("transaction")
    if not (reader.reads_all or _is_signed(data, final)):
        raise reader.refusal("the simulation of a transaction that others have not signed")
    height, time_ms = final.final_height + 1, final.final_block.header.time_ms + 1
    state, spec, rules = final.final_version, Chainspec.of(final.genesis), final.next_rules_version

    def run() -> answers.SimulationAnswer:
        result = simulate(state, data, height=height, time_ms=time_ms, spec=spec, rules_version=rules)
        code, operation = result.receipt.code, result.receipt.operation
        return answers.SimulationAnswer(code, operation, height, time_ms, height - 1, result.state_root, result.rule)

    return run


def _rehearsal(final: FinalState, fields: Fields, reader: Reader) -> tuple[Callable[[], answers.RehearsalAnswer], int]:
    """Prepare the execution of several transactions on the newest final state, and estimate its cost in microseconds.

    Signatures are needed as in a simulation. Programs and applications are refused: the node could not pause them.
    The answer ends early when the query has used its processor time.
    """
    items = fields.array("transactions", most=answers.MAX_REHEARSED)
    time_ms = max(fields.integer("time_ms", most=_LATEST_MS), final.final_block.header.time_ms + 1)
    encoded = [each for each in items if isinstance(each, bytes)]
    size_bytes = sum(map(len, encoded))
    if len(encoded) < len(items) or size_bytes > answers.MAX_REHEARSED_BYTES:
        raise NoAnswer("bad_arguments", f"a rehearsal has at most {answers.MAX_REHEARSED_BYTES} bytes of transactions")
    state, height, rules, give_way = final.final_version, final.final_height, final.next_rules_version, final.give_way

    def transactions() -> Iterator[SignedTransaction]:
        began_s = final.thread_cpu_s()
        for data in encoded:
            give_way()
            if final.thread_cpu_s() - began_s > _MAX_REHEARSAL_S:
                return
            signed = SignedTransaction.decode(data, limit_bytes=final.genesis.parameters.max_transaction_bytes)
            operations = signed.transaction.operations
            has_call = any(type(each) is CallApplication for each in operations)
            if signed.transaction.valid_until or has_call or gas_limit_of(operations):
                raise NoAnswer("bad_arguments", "a rehearsed transaction has a valid_until of 0, and runs no program")
            if not (reader.reads_all or _is_signed(data, final)):
                raise reader.refusal("the rehearsal of a transaction that others have not signed")
            yield signed

    def run() -> answers.RehearsalAnswer:
        spec = Chainspec.of(final.genesis)
        results = rehearse(state, transactions(), height=height + 1, time_ms=time_ms, spec=spec, rules_version=rules)
        lines = [answers.RehearsalLine(receipt.code, receipt.operation, rule) for receipt, rule in results]
        return answers.RehearsalAnswer(height, tuple(lines))

    return run, _VIEW_US + size_bytes  # Python executes about a byte of operations in a microsecond.


def _is_signed(data: bytes, final: FinalState) -> bool:
    """Return whether all signatures of a transaction are valid. Raise PeerFault if it has more than a block allows."""
    parameters = final.genesis.parameters
    signed = SignedTransaction.decode(data, limit_bytes=parameters.max_transaction_bytes)
    if len(signed.signatures) > parameters.max_signatures:
        raise PeerFault(f"a transaction may have at most {parameters.max_signatures} signatures", code="malformed")
    message = signed.message
    return all(verify(key, signature, message) for key, signature in signed.signatures)


def _supply(height: int, version: Readable, root: bytes, reader: Reader) -> answers.SupplyAnswer:
    """Return each asset's issued and redeemed units, the sums of its holdings, locks and encumbrances, and any
    discrepancies.
    """
    if reader.is_guest:
        raise reader.refusal("the supply of all assets")
    holdings = ((key, Holding.decode(row)) for key, row in ledger.rows(version, Table.HOLDINGS))
    held = _sums((key, holding.free, holding.locked) for key, holding in holdings)
    locks = _sums(
        chain(
            ((key, Lock.decode(row).amount, 0) for key, row in ledger.rows(version, Table.LOCKS)),
            ((key, Encumbrance.decode(row).amount, 0) for key, row in ledger.rows(version, Table.ENCUMBRANCES)),
        )
    )
    lines = []
    for asset, row in holding_queries.assets(version):
        free, locked = held.get(asset, (0, 0))
        lines.append(answers.SupplyLine(asset, row.issued, row.redeemed, free, locked, locks.get(asset, (0, 0))[0]))
    findings = tuple(
        f"{asset_text(finding.asset)}: {finding.what} (expected {finding.expected}, found {finding.found})"
        for finding in check_conservation(version)
    )
    return answers.SupplyAnswer(height, root, tuple(lines), findings)


def _sums(rows: Iterable[tuple[bytes, int, int]]) -> dict[bytes, tuple[int, int]]:
    totals: dict[bytes, tuple[int, int]] = {}
    for key, first, second in rows:
        asset = asset_of(key)
        before = totals.get(asset, (0, 0))
        totals[asset] = (before[0] + first, before[1] + second)
    return totals


_OF_STATES: Final[dict[str, tuple[int, Callable[[State, Fields, Reader], answers.Reply]]]] = {
    "holdings": (1, _holdings),
    "holders": (3, _holders),
    "assets": (2, _assets),
    "party": (1, _party),
    "rows": (3, _rows),
}

OF_ANY_STATE: Final = (*_OF_STATES, "supply")
"""The kinds of query that can be answered for a past state as well as for the newest one."""
OWN_KINDS: Final = (*OF_ANY_STATE, "simulate", "rehearse", CHECK_QUERY, "view", *_BATCHED_KINDS)
"""The queries that the market answers for a node."""
KINDS: Final = (*NODE_QUERY_KINDS, *OWN_KINDS)
"""All queries of a market's node."""
HEAVY: Final = ("supply", "view", "rehearse", "several", "transactions", "snapshot", "log")
"""The queries whose answers may read the whole state, or a whole block."""
