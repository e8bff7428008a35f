"""The tables that files and SQL share, and their derivation from the index.

A *history table* has rows for the selected blocks, ordered by height. A *state table* shows the state after the last of
them. Rows are read in pages, so no table is ever in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, partial
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Asset, Holding, Lock, Party, Table
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.legs.fees import hidden_legs, visible_added_charges
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    legs_of,
    participants_of,
    require_instruction,
)
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.serving.contents import concerns, named_together
from p2pledger.oversight.data.business import BUCKETS, LAST_DAY, finished_trades, open_trades, postings
from p2pledger.oversight.data.columns import COLUMNS, SCHEMA_VERSION, Column, Kind, Row
from p2pledger.oversight.data.cross_ledger import cross_ledger_legs
from p2pledger.oversight.data.customers import customer_shares, sub_accounts
from p2pledger.oversight.data.executions import executions
from p2pledger.oversight.data.fails import penalties, settlement_queue
from p2pledger.oversight.data.frozen import frozen_units
from p2pledger.oversight.data.movements import merged
from p2pledger.oversight.data.programs import program_events, program_runs, programs
from p2pledger.oversight.data.source import Owners, Source, pages
from p2pledger.oversight.data.structure import accounts, links, markets
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import OPERATIONS, SignedTransaction
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.codec import U64_MAX, decode_trusted
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import operation_name
from p2pledger.primitives.text.amounts import decimal_text

POSITION: Final = Column("position", Kind.TEXT)
"""The column that orders the open trades. Only the cache has it."""
_OPERATIONS: Final = {code: operation_name(kind) for code, kind in OPERATIONS.items()}
_NOTHING: Final = Holding().encode()
type _Instructed = tuple[int, bytes, InstructionRow]


@dataclass(frozen=True, slots=True)
class DataTable:
    """The definition of a table for exports and SQL.

    ``own`` names the table's specific columns, and ``read`` yields the height and these columns for each row. ``page``
    is the number of rows that may be in memory at once.
    """

    name: str
    row: str
    own: str
    read: Callable[[Source], Iterator[Row]]
    is_history: bool = True
    page: int = 16_384
    has_period: bool = False
    """Whether a state table omits the records that ended before the first selected block.

    Such a table is exported as a single file.
    """
    read_earlier: Callable[[Source], Iterator[Row]] | None = None
    """A function that yields the rows as earlier releases exported them, if those releases left some rows out."""
    history: DataTable | None = None
    """A history table whose rows come before the table's own."""
    names_customers: bool = False
    """Whether its rows also depend on the rights of a reader that may read everything else."""
    is_cached: bool = True
    is_revised: bool = False
    """Whether the cache revises its earlier rows (``revision.py``). ``read`` then adds the ``POSITION``."""

    @property
    def spans_blocks(self) -> bool:
        return self.is_history or self.has_period

    @property
    def columns(self) -> tuple[Column, ...]:
        return tuple(COLUMNS[name] for name in ("height", "time", *self.own.split(), "network_id", "schema_version"))

    @property
    def stored_columns(self) -> tuple[Column, ...]:
        columns = self.columns
        return (*columns[:-2], POSITION, *columns[-2:]) if self.is_revised else columns

    def rows(self, source: Source) -> Iterator[Row]:
        own = self.stored_rows(source)
        if self.is_revised:
            own = (row[:-3] + row[-2:] for row in own)
        return own if self.history is None else chain(self.history.rows(source), own)

    def stored_rows(self, source: Source) -> Iterator[Row]:
        """Yield the rows without those of ``history``, with the ``stored_columns``."""
        network, time_at = source.past.genesis.network_id.hex(), source.time_at
        return ((row[0], time_at(row[0]), *row[1:], network, SCHEMA_VERSION) for row in self.read(source))


def table_named(name: str) -> DataTable:
    """Return a table by name. Raises InvalidInput ``unknown_table``, suggesting the nearest name."""
    if name not in TABLES:
        raise InvalidInput(f"there is no table {name!r}", hint=suggest_name(name, list(TABLES)), code="unknown_table")
    return TABLES[name]


# --- the chain --------------------------------------------------------------------------------------------------------


def _blocks(source: Source) -> Iterator[Row]:
    for height in source.heights:
        header = source.block(height).header
        outcomes = _outcomes(source.index.receipts(height)[1])
        # In a closed network the receipts of a block go to those who may read everything.
        counts = (None, None) if source.scope else (len(outcomes), len(outcomes) - outcomes.count(Reason.OK))
        hashes = header.id, header.parent, header.parent_state_root, header.proposer
        yield height, *map(bytes.hex, hashes), header.epoch, header.protocol_version, *counts


def _outcomes(codes: bytes) -> list[int]:
    return [int.from_bytes(codes[at : at + 2], "big") for at in range(0, len(codes), 4)]


def _ledger(source: Source) -> Iterator[Row]:
    if source.scope:
        raise InvalidInput(str(source.scope.refusal("the whole ledger")), code="not_entitled")
    if not source.is_whole:
        why = "it holds whole blocks, with everybody's transactions"
        raise InvalidInput("the 'ledger' table cannot be filtered", why=why, code="usage")
    finals = source.past.finals
    for height in source.heights:
        if not height:
            yield 0, "genesis", source.past.genesis.encode().hex()
            continue
        block = source.block(height)
        for digest in block.digests:
            yield height, "batch", finals.batch(digest).hex()
        yield height, "block", block.encode().hex()
        if finalisation := finals.certificate(VoteKind.FINALISE, block.id):
            yield height, "finalisation", finalisation.hex()


def _transactions(source: Source) -> Iterator[Row]:
    genesis = source.past.genesis
    limits = limits_of(genesis.parameters)
    for height in source.heights:
        ids, codes, rules = source.index.receipts(height)
        if not ids:
            continue
        stored = map(source.past.finals.batch, source.block(height).digests)
        batches = (core.scan_batch(batch, genesis.network_id, limits) for batch in stored)
        encoded = (batch.transaction(at) for batch in batches for at in range(batch.count))
        found = [
            (index, SignedTransaction.decode(data, limit_bytes=len(data)))
            for index, data in enumerate(encoded)
            if source.scope is None or concerns(source.scope, data)
        ]
        owners, outcomes = source.owners((signed.transaction.fee_payer for _, signed in found)), _outcomes(codes)
        for index, signed in found:
            payer, operations = signed.transaction.fee_payer, signed.transaction.operations
            if not source.is_whole:
                named = [pair for each in operations for pair in named_together(each.form, each)]
                if not source.selects(
                    height, chain(*map(itemgetter(1), named)), chain([payer], *map(itemgetter(0), named))
                ):
                    continue
            yield (
                height, index, ids[32 * index : 32 * index + 32].hex(), payer.hex(), owners.name(payer, height),
                ",".join(dict.fromkeys([_OPERATIONS[each.code] for each in operations])),
                ",".join(map(bytes.hex, signed.signers)), Reason(outcomes[index]).title, rules.get(index) or None,
            )  # fmt: skip


# --- units ------------------------------------------------------------------------------------------------------------


def _movements(source: Source) -> Iterator[Row]:
    for height, of_block in groupby(source.entries(), itemgetter(0)):
        found = merged((account, own) for _, account, own in of_block if source.is_of_party(height, account))
        found = [moved for moved in found if source.shows(height, moved.asset, moved.source, moved.target)]
        ids = source.index.receipts(height)[0]
        owners = source.owners(side for moved in found for side in (moved.source, moved.target))
        for moved in found:
            (asset, decimals), index = source.asset(moved.asset), moved.number - 1
            yield (
                height, *((index, ids[32 * index : 32 * index + 32].hex()) if moved.number else (None, None)),
                asset, decimal_text(moved.amount, decimals),
                *_side(owners, height, moved.asset, moved.source, moved.source_bucket, moved.source_reference),
                *_side(owners, height, moved.asset, moved.target, moved.target_bucket, moved.target_reference),
                moved.cause, _OPERATIONS.get(moved.operation),
            )  # fmt: skip


def _side(owners: Owners, height: int, asset: bytes, account: bytes, bucket: int, held_for: bytes) -> Row:
    if not account:
        return None, None, None, None
    return account.hex(), owners.name(account, height, asset), BUCKETS[bucket], held_for.hex() or None


def _holdings(source: Source) -> Iterator[Row]:
    selection = source.selection
    changes = source.index.rows_between(Table.HOLDINGS, selection.first, selection.last, selection.asset)
    for page in pages(change for change in changes if source.shows(change[0], change[1][:16], change[1][16:])):
        owners = source.owners((key[16:] for _, key, _ in page))
        for height, key, data in page:
            change = _total(data) - _total(source.index.row(Table.HOLDINGS, key, height - 1))
            yield *_held(source, owners, height, key, data), decimal_text(change, source.asset(key[:16])[1])


def _register(source: Source) -> Iterator[Row]:
    height = source.selection.last
    for page in source.index.pages(Table.HOLDINGS, height, source.selection.asset):
        if source.scope or source.selection.party:
            page = [(key, data) for key, data in page if source.shows(height, key[:16], key[16:])]
        owners = source.owners([key[16:] for key, _ in page])
        yield from [_held(source, owners, height, key, data) for key, data in page]


def _total(holding: bytes | None) -> int:
    return 0 if holding is None else Holding.decode(holding).total


def _held(source: Source, owners: Owners, height: int, key: bytes, holding: bytes | None) -> Row:
    """Return a holding's columns. This runs for each row of a register, so it avoids creating a ``Holding``."""
    asset, account = key[:16], key[16:]
    name, decimals = source.asset(asset)
    _, free, locked = decode_trusted(holding or _NOTHING, what="a holding")
    text = decimal_text(free, decimals)
    rest, total = (
        (decimal_text(locked, decimals), decimal_text(free + locked, decimals)) if locked else (_zero(decimals), text)
    )
    return height, name, account.hex(), owners.name(account, height, asset), text, rest, total


@cache
def _zero(decimals: int) -> str:
    return decimal_text(0, decimals)


def _encumbrances(source: Source) -> Iterator[Row]:
    prefix, height = source.selection.asset, source.selection.last
    locks = ((key, Bucket.LOCKED, row.amount) for key, row in source.books.rows(Lock, prefix))
    others = ((key, row.bucket, row.amount) for key, row in source.books.rows(Encumbrance, prefix))
    for page in pages(each for each in chain(locks, others) if source.shows(height, each[0][:16], each[0][16:48])):
        owners = source.owners((key[16:48] for key, _, _ in page))
        for key, bucket, amount in page:
            asset, decimals = source.asset(key[:16])
            spot = _side(owners, height, key[:16], key[16:48], bucket, key[48:])
            yield height, asset, *spot, decimal_text(amount, decimals)


# --- instructions -----------------------------------------------------------------------------------------------------


def _instructions(source: Source, *, with_followers: bool = True) -> Iterator[Row]:
    changes = source.index.rows_between(Table.INSTRUCTIONS, source.selection.first, source.selection.last)
    found: Iterator[_Instructed] = ((at, key, InstructionRow.decode(data)) for at, key, data in changes if data)
    found = _with_followers(source, found) if with_followers else found
    return _instructed(source, ((at, key, row) for at, key, row in found if _shows_instruction(source, at, key)))


def _own_references(source: Source) -> Iterator[Row]:
    """A table of their own keeps the released schema of ``instructions``, whose exports must still verify."""
    changes = source.index.rows_between(Table.INSTRUCTIONS, source.selection.first, source.selection.last)
    for height, key, data in changes:
        if data and (row := InstructionRow.decode(data)).own_reference and _shows_instruction(source, height, key):
            if Books(source.index.at(height - 1)).row(InstructionRow, key) is None:
                yield height, key.hex(), row.by.hex(), row.own_reference


def _places_of_trade(source: Source) -> Iterator[Row]:
    changes = source.index.rows_between(Table.INSTRUCTIONS, source.selection.first, source.selection.last)
    for height, key, data in changes:
        if data and ((row := InstructionRow.decode(data)).venue or row.otc) and _shows_instruction(source, height, key):
            before = Books(source.index.at(height - 1)).row(InstructionRow, key)
            if before is None or (before.venue, before.otc) != (row.venue, row.otc):
                venue = source.owners([row.venue]).name(row.venue, height) if row.venue else None
                yield height, key.hex(), row.by.hex(), venue, row.otc and not row.venue


def _with_followers(source: Source, changes: Iterable[_Instructed]) -> Iterator[_Instructed]:
    """Yield the changed instructions, adding a pair's other half and linked sides if their reason changed too.

    That happens without a change to its own row, for example when a third party affirms the pair.
    """
    for height, key, row in changes:
        yield height, key, row
        if row.is_open and row.is_principal and row.participants > 2 and row.followers:
            before, after = Books(source.index.at(height - 1)), Books(source.index.at(height))
            for side in row.followers:
                follower = require_instruction(after, side)
                is_unchanged = follower == before.row(InstructionRow, side)
                if is_unchanged and _reason(source, height - 1, follower) != _reason(source, height, follower):
                    yield height, side, follower


def _latest_instructions(source: Source) -> Iterator[Row]:
    height, found = source.selection.last, _with_retired(source, Table.INSTRUCTIONS)
    shown = ((key, data) for at, key, data in found if _shows_instruction(source, height, key, at))
    return _instructed(source, ((height, key, InstructionRow.decode(data)) for key, data in shown))


def _with_retired(source: Source, table: Table) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield (height, key, row) of the rows in the state, then of the retired ones at their last height."""
    last = source.selection.last
    yield from ((last, key, data) for key, data in rows(source.state, table))
    yield from source.index.deleted(table, last)


def _instructed(source: Source, shown: Iterable[_Instructed]) -> Iterator[Row]:
    for page in pages(shown):
        owners = source.owners((side for _, _, row in page for side in (row.by, row.counterparty)))
        for height, key, row in page:
            yield (
                height, key.hex(), row.reference, row.by.hex(), owners.name(row.by, height),
                row.counterparty.hex() or None, owners.name(row.counterparty, height),
                *(status.name.lower() for status in (row.origin, row.processing, row.matched, row.settlement)),
                _reason(source, height, row) or None, row.rule or None,
                *(day if day <= LAST_DAY else None for day in (row.trade_day, row.settle_day)),
                *(moment.time_ms or None for moment in (row.entry, row.irrevocable, row.final)),
                row.leg_count, row.pair.hex() or None, row.is_principal,
            )  # fmt: skip


def _reason(source: Source, height: int, row: InstructionRow) -> str:
    """Return an instruction's reported reason code.

    Only the principal records a missing affirmation: a third party's, or any on the trade of a common reference.
    """
    if row.is_open and not row.is_principal and (row.participants > 2 or row.reference):
        row = require_instruction(Books(source.index.at(height)), row.pair)
    return row.reported_reason


def _shows_instruction(source: Source, height: int, identifier: bytes, read_at: int = 0) -> bool:
    """Return whether the reader may see a trade with its price. Its participants and its assets' keepers may.

    ``read_at`` is an earlier height whose state has the instruction, if it has retired.
    """
    if source.is_whole:
        return True
    books = Books(source.index.at(read_at or height))
    row, legs = books.row(InstructionRow, identifier), legs_of(books, identifier)
    assert row is not None, "a leg has an instruction"
    parties = [*filter(None, (row.by, row.counterparty)), *(each for each, _ in participants_of(books, identifier))]
    if not source.selects(
        height, (leg.asset for leg in legs), chain(parties, *((leg.giver, leg.taker) for leg in legs))
    ):
        return False
    if source.scope is None or source.scope.may_read_any(parties):
        return True
    return any(source.scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs)


_WrittenLeg = tuple[int, bytes, int | None, LegRow]
"""The height, the instruction, the leg's number (None for an added charge) and the leg."""


def _hidden_legs(source: Source, height: int, identifier: bytes) -> set[int]:
    if source.scope is None:
        return set()
    books = Books(source.index.at(height))
    return hidden_legs(source.scope, books, require_instruction(books, identifier), legs_of(books, identifier))


def _written_legs(source: Source) -> Iterator[_WrittenLeg]:
    found = source.index.rows_between(Table.LEGS, source.selection.first, source.selection.last)
    changes = ((height, key, data) for height, key, data in found if data)  # Retirement is no event.
    return (
        (height, key[:32], int.from_bytes(key[32:], "big"), LegRow.decode(data))
        for (height, identifier), legs in groupby(changes, lambda change: (change[0], change[1][:32]))
        if _shows_instruction(source, height, identifier)
        for hidden in [_hidden_legs(source, height, identifier)]
        for _, key, data in legs
        if int.from_bytes(key[32:], "big") not in hidden
    )


def _added_charges(source: Source) -> Iterator[_WrittenLeg]:
    changes = source.index.rows_between(Table.INSTRUCTIONS, source.selection.first, source.selection.last)
    for height, key, data in changes:
        if not data or not (row := InstructionRow.decode(data)).added_charges:
            continue
        was, books = Books(source.index.at(height - 1)).row(InstructionRow, key), Books(source.index.at(height))
        row = replace(row, added_charges=row.added_charges[len(was.added_charges) if was else 0 :])
        for each in row.added_charges if source.scope is None else visible_added_charges(source.scope, books, key, row):
            if source.selects(height, (each.asset,), (each.giver, each.taker)) or _shows_instruction(
                source, height, key
            ):
                yield height, key, None, each


def _legs(source: Source) -> Iterator[Row]:
    return _leg_rows(source, _written_legs(source))


def _charges(source: Source) -> Iterator[Row]:
    """A table of their own keeps the released schema of ``legs``."""
    own = (each for each in _written_legs(source) if each[3].is_charge)
    return _leg_rows(source, merge(own, _added_charges(source), key=itemgetter(0)))


def _leg_rows(source: Source, legs: Iterable[_WrittenLeg]) -> Iterator[Row]:
    for page in pages(legs):
        owners = source.owners((side for *_, leg in page for side in (leg.giver, leg.taker)))
        for height, identifier, number, leg in page:
            asset, decimals = source.asset(leg.asset)
            yield (
                height, identifier.hex(), number, asset, decimal_text(leg.amount, decimals),
                leg.giver.hex(), owners.name(leg.giver, height), leg.taker.hex(), owners.name(leg.taker, height),
            )  # fmt: skip


# --- what there is ----------------------------------------------------------------------------------------------------


def _assets(source: Source) -> Iterator[Row]:
    height = source.selection.last
    for page in pages(source.books.rows(Asset, source.selection.asset)):
        owners, books = source.owners((row.issuer for _, row in page)), Books(source.state)
        for key, row in page:
            yield (
                height, source.asset(key)[0], row.kind.name.lower(), row.name, row.decimals,
                row.issuer.hex(), owners.name(row.issuer, height),
                *(decimal_text(units, row.decimals) for units in (row.issued, row.redeemed, circulating(books, key))),
            )  # fmt: skip


def _parties(source: Source) -> Iterator[Row]:
    selection = source.selection
    for key, row in source.books.rows(Party):
        if key == selection.party or (not selection.party and (source.scope is None or source.scope.lists(key))):
            yield selection.last, key.hex(), row.name, ",".join(row.roles), row.lei or None, row.country or None


def _orders(source: Source) -> Iterator[Row]:
    height = source.selection.last
    for _, key, data in _with_retired(source, OrderRow.table):
        row = OrderRow.decode(data)
        subject = row.account or row.party
        concerned = row.account, row.party, row.authority, row.approver, row.target
        # An order that names no asset reaches every asset; one that names nobody reaches everybody.
        if not source.selects(
            height, [row.asset or source.selection.asset], concerned if subject else [source.selection.party]
        ):
            continue
        if subject and source.scope and not source.scope.may_read_any(filter(None, concerned), row.asset or None):
            continue
        owners = source.owners(concerned)
        yield (
            height, key.hex(), row.power.name.lower(), row.status.name.lower(),
            owners.name(row.authority, height), owners.name(row.approver, height),
            subject.hex() or None, owners.name(subject, height), source.asset(row.asset)[0] if row.asset else None,
            row.entered_ms, row.ended_ms or None,
        )  # fmt: skip


def _obligations(source: Source) -> Iterator[Row]:
    height = source.selection.last
    shown = (
        (key, row)
        for key, row in source.books.rows(Obligation)
        if source.selects(height, (row.asset,), (row.debtor, row.creditor))
        and (source.scope is None or source.scope.may_read_any((row.debtor, row.creditor)))
    )
    for page in pages(shown):
        owners = source.owners((side for _, row in page for side in (row.debtor, row.creditor)))
        for key, row in page:
            asset, decimals = source.asset(row.asset)
            amount = decimal_text(row.amount, decimals)
            yield (
                height, key[1:33].hex(), row.debtor.hex(), owners.name(row.debtor, height), row.creditor.hex(),
                owners.name(row.creditor, height), asset, amount if row.amount <= U64_MAX else None, amount,
                row.cause.name.lower(), row.reference.hex(), row.since_ms,
            )  # fmt: skip


_HOLDING: Final = "asset account party free encumbered total"
_INSTRUCTION: Final = """
    instruction_id reference account party counterparty_account counterparty origin processing matching settlement
    reason rule trade_day settlement_day entered_time irrevocable_time settled_time leg_count pair_id is_principal"""
_TRADE: Final = """
    trade_id trade_index method venue seller_account seller buyer_account buyer asset agreed_quantity settled_quantity
    price currency agreed_amount settled_amount seller_reference buyer_reference trade_date settlement_date status"""
_FINISHED_TRADES: Final = DataTable(
    "finished_trades", "a trade, in the block in which all of it has settled or was cancelled", _TRADE, finished_trades
)
_ALL: Final = (
    DataTable("holdings", "a holding after a block that changed it", f"{_HOLDING} change", _holdings),
    DataTable(
        "customer_shares",
        "a customer's share of an omnibus account after a block that changed it",
        "asset account party customer_account customer amount change",
        customer_shares,
        names_customers=True,
    ),
    DataTable(
        "movements",
        "a transfer between accounts or buckets; postings has its business cause",
        """transaction_index transaction_id asset amount from_account from_party from_bucket from_held_for
        to_account to_party to_bucket to_held_for cause operation""",
        _movements,
    ),
    DataTable(
        "postings",
        "a movement from the side of one account, with its business cause and reference",
        """transaction_index transaction_id account party asset amount change from_bucket to_bucket
        business_cause own_reference cause_detail cause_id counterparty_account counterparty""",
        postings,
    ),
    _FINISHED_TRADES,
    DataTable(
        "executions",
        "an event of a trading order; a trade has two, so sum turnover in trades",
        """transaction_index transaction_id execution_id execution_kind venue symbol asset currency trading_order_id
        account party side limit_price order_quantity time_in_force own_reference filled_quantity filled_amount
        open_quantity trade_id fill_quantity fill_price fill_amount liquidity counterparty_account counterparty
        replaced_order_id cancelled_by cancel_reason rule""",
        executions,
    ),
    DataTable(
        "program_runs",
        "a deployment, call or wake-up of a program, also a failed one; the account is its caller",
        """transaction_index transaction_id run_id program_id run_kind account party call_data run_status failure
        gas_used""",
        program_runs,
        page=1_024,
    ),
    DataTable(
        "program_events",
        "an event that a program has emitted",
        "transaction_index transaction_id run_id program_id topics event_data",
        program_events,
        page=1_024,
    ),
    DataTable(
        "instructions",
        "an instruction after a block that changed it",
        _INSTRUCTION,
        _instructions,
        read_earlier=partial(_instructions, with_followers=False),
    ),
    DataTable(
        "own_references",
        "the own reference of an instruction, in the block of its entry",
        "instruction_id account own_reference",
        _own_references,
    ),
    DataTable(
        "places_of_trade",
        "the place of trade of a firm's instruction, in each block that stated or changed it",
        "instruction_id account venue is_otc",
        _places_of_trade,
    ),
    DataTable(
        "legs",
        "a leg of an instruction at its entry, and its rest after each partial settlement",
        "instruction_id leg_index asset amount from_account from_party to_account to_party",
        _legs,
    ),
    DataTable(
        "charges",
        "a row of legs that is a charge, or a charge that was added to a trade, whose leg_index is null",
        "instruction_id leg_index asset amount from_account from_party to_account to_party",
        _charges,
    ),
    DataTable(
        "transactions",
        "a transaction, also a refused one; the account pays its fee",
        "transaction_index transaction_id account party operations signers outcome rule",
        _transactions,
    ),
    DataTable(
        "blocks",
        "a final block",
        "block_id parent_id parent_state_root proposer epoch rules_version transaction_count refused_count",
        _blocks,
    ),
    DataTable(
        "ledger",
        "a signed record of the chain; all other tables follow from these",
        "record data",
        _ledger,
        page=32,
        is_cached=False,  # A block's certificate may arrive later.
    ),
    DataTable(
        "trades",
        "a trade that ended in the period or is open at its end",
        _TRADE,
        open_trades,
        is_history=False,
        has_period=True,
        history=_FINISHED_TRADES,
        is_revised=True,
    ),
    DataTable("register", "an account's holding of an asset", _HOLDING, _register, is_history=False),
    DataTable(
        "encumbrances",
        "an encumbered part of a holding",
        "asset account party bucket held_for amount",
        _encumbrances,
        is_history=False,
    ),
    DataTable(
        "frozen_units",
        "a holding with free units that regulatory orders hold",
        "asset account party free frozen available",
        frozen_units,
        is_history=False,
        names_customers=True,
    ),
    DataTable(
        "latest_instructions", "an instruction's current row", _INSTRUCTION, _latest_instructions, is_history=False
    ),
    DataTable(
        "assets",
        "an instrument in a register, or a money; the account is its issuer",
        "asset asset_kind asset_name decimals account party issued redeemed outstanding",
        _assets,
        is_history=False,
    ),
    DataTable("parties", "a party", "account party roles lei country", _parties, is_history=False),
    DataTable("accounts", "a registered account", "account party tier account_kind", accounts, is_history=False),
    DataTable(
        "sub_accounts",
        "a customer's sub-account; the party is its broker",
        "account party customer_account customer omnibus_account",
        sub_accounts,
        is_history=False,
        names_customers=True,
    ),
    DataTable(
        "markets",
        "a market with terms of netting or rules for fails",
        "market netting_mode central_counterparty_account has_penalties",
        markets,
        is_history=False,
    ),
    DataTable(
        "links",
        "one direction of a link between registers",
        "asset to_asset link_limit is_open",
        links,
        is_history=False,
    ),
    DataTable(
        "orders",
        "a regulatory order; the account is its subject",
        "order_id power order_status authority approver account party asset entered_time ended_time",
        _orders,
        is_history=False,
    ),
    DataTable(
        "obligations",
        "an open debt",
        """obligation_id debtor_account debtor creditor_account creditor asset amount amount_text debt_cause cause_id
        entered_time""",
        _obligations,
        is_history=False,
    ),
    DataTable(
        "settlement_queue",
        "a holding that delivers or pays in a queued trade",
        "instruction_id asset account party is_high_priority settlement_day entered_time",
        settlement_queue,
        is_history=False,
    ),
    DataTable(
        "penalties",
        "one day's settlement penalty for one leg, until it retires",
        """instruction_id leg_index penalty_date penalty_cause penalty_status debtor_account debtor creditor_account
        creditor asset late_quantity currency penalty_amount paid_amount""",
        penalties,
        is_history=False,
    ),
    DataTable(
        "cross_ledger_legs",
        "this ledger's leg of a trade across ledgers, as agreed, until the trade retires",
        """cross_trade_id leg_index from_account from_party to_account to_party asset amount other_ledgers
        earmark_status is_forced entered_time ended_time""",
        cross_ledger_legs,
        is_history=False,
    ),
    DataTable(
        "programs",
        "a program; the party is its deployer",
        "program_id program_name party entered_time source_hash slots used_slots heir_account wake_up_time failure",
        programs,
        is_history=False,
    ),
)
TABLES: Final[Mapping[str, DataTable]] = {table.name: table for table in _ALL}
