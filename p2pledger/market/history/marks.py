"""Marks: the keys by which the index finds the blocks that concern a record, without reading the others.

A mark is 8 bytes and a number. The index stores it with the height (``market/index/store.py``).

    8 bytes                       number
    of an instruction's id        0                   a scheduled task changed the instruction
                                  1, 2, ...           this transaction of the block changed or named it
                                  OWN_ROWS            its rows changed
                                  IN_TABLE + table    a row of this table changed that names it
    of a contract's id            1, 2, ...           this transaction of the block named it
                                  IN_TABLE + table    a row of this table changed that names it
    ``reference_mark``            3 bytes of the id   an instruction or contract with this reference entered or retired
    ``record_mark``               0                   the record retired
    ``rewritten_mark``            0, 1, 2, ...        a task or this transaction wrote the row, and a later one too
    of another record's id        IN_TABLE + table    the record retired
    of a trading order's id       ENDED_ORDER         it ended
    of a customer                 ENDED_SHARE         one of its shares in omnibus accounts fell to zero

Different keys may share 8 bytes, so a reader checks each match against the rows.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import KEY_WIDTHS, PART_KEY_WIDTH, PartRow, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, LastTradeNumber
from p2pledger.market.catalogue import CATALOGUE, FEATURES
from p2pledger.market.conditions.corporate_actions import Entitled
from p2pledger.market.conditions.parties import KeyedAccount
from p2pledger.market.conditions.retired import RetiredIds
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.exchange.rows import BookRow, FinishedOrder, OpenOrder, Trader
from p2pledger.market.features.idempotency.rules import HeldKey, KeyPeriod, UsedContent, UsedKey
from p2pledger.market.features.offers.ended import EndedOffer
from p2pledger.market.features.programs.bulk import records_in
from p2pledger.market.features.retention.feature import RETENTION
from p2pledger.market.features.retention.rows import RetiredRoot
from p2pledger.market.features.settlement.rows import MatchingUpgrade
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.market.holdings.packed import Page
from p2pledger.market.overview.identifiers import KINDS
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import decode_trusted, encode_trusted
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.executions import ExecutionEntry
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS

Mark = tuple[bytes, int]
Place = tuple[int, bytes]
"""The table and key of a row."""
Change = tuple[bytes, bytes | None, bytes | None]
"""A key, and its row before and after a block."""

IN_TABLE: Final = 0xFFFF00
OWN_ROWS: Final = IN_TABLE + Table.INSTRUCTIONS
ENDED_ORDER: Final = IN_TABLE + Table.ORDER_BOOKS
ENDED_SHARE: Final = IN_TABLE + Table.BENEFICIARIES
BOOKKEEPING: Final = frozenset(
    {
        Table.REPLAY, Table.ENGINE, Table.DUE, Table.MATCHING, Table.LOOKALIKES, Table.HOLDER_SUMS,
        Table.PARTY_ACCOUNTS, Table.PAYMENT_QUEUE, Table.ORDERS_OVER,
    }
)  # fmt: skip
"""The tables of queues and look-ups, whose rows only duplicate data from other rows."""
OF_INSTRUCTIONS: Final = TRADE_TABLES
"""The tables whose keys begin with an instruction's identifier."""
UNKEPT_KINDS: Final = frozenset({RetiredIds.kind})
"""The kinds of rows in the table SHARED that the index does not store.

Each retirement rewrites a whole page of these rows, and the index's search keys already have the same information.
"""
_BOOKKEEPING_KINDS: Final = frozenset(
    {*VIEW_INDEX_KINDS, EndedOffer.kind, UsedKey.kind, KeyPeriod.kind, UsedContent.kind, HeldKey.kind}
    | {KeyedAccount.kind, KeyedInstruction.kind, MatchingUpgrade.kind, LastTradeNumber.kind}
).union(
    row.kind
    for feature in FEATURES
    for row in feature.rows
    if issubclass(row, PartRow) and row.table is Table.SHARED and (feature is RETENTION or issubclass(row, Page))
)
_TRADING_KINDS: Final = frozenset(row.kind for row in (BookRow, OpenOrder, FinishedOrder, Trader))
"""The row kinds in ORDER_BOOKS that hold primary data. The other kinds are only queues and sums."""
_RECORDS: Final = tuple(
    bytes([each.row.table]) + (each.row.prefix() if issubclass(each.row, PartRow) else b"")
    for each in CATALOGUE.retentions
)
"""The prefixes (table and row kind) of the records that are retired in their own right.

Any other row is retired only together with such a record.
"""
PREFIXES: Final = {
    table: [kind.prefix for kind in KINDS.values() if kind.row.table == table]
    for table in {kind.row.table for kind in KINDS.values()} - {Table.INSTRUCTIONS}
}
"""By table, the key prefixes of the records that users can look up by the first digits of their identifier."""
_UNSEARCHED: Final = frozenset(
    {*BOOKKEEPING, *OF_INSTRUCTIONS, Table.HOLDINGS, Table.ENCUMBRANCES, Table.NATIVE, Table.ORDER_BOOKS}
)
"""The tables that are not searched for identifiers of instructions.

Their rows name no instruction, or their keys can be derived from an instruction's legs.
"""
_SKIPPED_KINDS: Final = {int(table): b"" for table in Table if table not in _UNSEARCHED} | {
    Table.SHARED: bytes(_BOOKKEEPING_KINDS | UNKEPT_KINDS),
    Table.CORPORATE_ACTIONS: bytes([Entitled.kind]),  # These may be millions, and name only accounts.
}
"""Maps each table that is searched for identifiers of instructions to the row kinds that the search skips."""
_CONTRACTS: Final = int(Table.CONTRACTS)
_NAME_CONTRACTS: Final = frozenset({Table.CONTRACTS, Table.OBLIGATIONS, Table.ORDERS, Table.SHARED})
_DEPENDANTS: Final = frozenset({Table.LEGS, Table.AFFIRMATIONS})
IDENTIFIER: Final = re.compile(b"\xc4\x20(?=(.{32}))", re.DOTALL)
"""Finds each 32-byte string in MessagePack data."""
_NOT_IN_STATE: Final = (Reason.RETIRED, Reason.UNKNOWN_INSTRUCTION)


def is_bookkeeping(table: int, key: bytes) -> bool:
    """Return whether a row only duplicates or organises other rows. Audit trails leave such rows out."""
    if table == Table.ORDER_BOOKS:
        return key[0] not in _TRADING_KINDS
    return table in BOOKKEEPING or (table == Table.SHARED and key[0] in _BOOKKEEPING_KINDS)


def is_record(table: int, key: bytes) -> bool:
    """Return whether a row is a record that is retired in its own right, not together with another row."""
    return (bytes([table]) + key).startswith(_RECORDS) and not is_bookkeeping(table, key)


def name_of(key: bytes) -> bytes:
    """Return the identifier in a record's key, without its kind and without zeros at the end."""
    return (key[1:] if len(key) == PART_KEY_WIDTH else key).rstrip(b"\0")


def rewritten_mark(table: int, key: bytes) -> bytes:
    """Return the mark of a row's earlier writers in a block. Its status event names only the last one."""
    return sha256(b"rewritten" + bytes((table,)) + key).digest()[:8]


def record_mark(name: bytes) -> bytes:
    """Return the 8-byte search key of a retired record.

    The name is hashed, because many names share their first bytes, such as an asset or a number.
    """
    return sha256(b"record" + name).digest()[:8]


def reference_mark(reference: str) -> bytes:
    return sha256(b"reference" + reference.encode(errors="replace")).digest()[:8]


def retired_places(outcome: Outcome) -> list[Place]:
    """Return (table, key) for each row that a block retired, in the order of the block's Merkle commitment to them."""
    return [(leaf[0], leaf[1 : 1 + KEY_WIDTHS[leaf[0]]]) for leaf in outcome.due.swept.retired]


def record_marks(retired: Iterable[Place]) -> Iterator[Mark]:
    """Yield the search keys under which the index finds each of these retired records."""
    for table, key in retired:
        if table not in _DEPENDANTS and not is_bookkeeping(table, key):
            yield record_mark(name_of(key)), 0
            yield from prefix_marks(table, key)


def prefix_marks(table: int, key: bytes) -> list[Mark]:
    """Return the search key that finds a retired record by its first digits; none if its kind has no such look-up."""
    return [(key[len(each) :][:8], IN_TABLE + table) for each in PREFIXES.get(table, ()) if key.startswith(each)]


def own_marks(changed: set[bytes], touched: set[tuple[bytes, int]]) -> Iterator[Mark]:
    """Yield the search keys of the instructions whose own rows changed in a block.

    ``touched`` has (instruction, number of a transaction that affected it).
    """
    yield from ((key[:8], number) for key, number in touched if key in changed)
    yield from ((key[:8], OWN_ROWS) for key in changed.difference([key for key, _ in touched]))


def order_marks(executions: Iterable[ExecutionEntry]) -> Iterator[Mark]:
    """Yield a search key for each trading order that these executions ended or replaced."""
    for each in executions:
        if each.replaces:
            yield each.replaces[:8], ENDED_ORDER
        if not each.remaining:
            yield each.order[:8], ENDED_ORDER


def share_marks(records: bytes) -> set[Mark]:
    """Return a search key for each customer whose share these records of BENEFICIARIES delete."""
    return {(key[48:56], ENDED_SHARE) for key, _, row in core.read_records(records) if row is None and any(key[48:])}


def encode_retirement(version: core.Version, places: Sequence[Place]) -> bytes:
    """Encode the evidence of a block's retired rows: the proof of the block's commitment to them, and their keys."""
    proof = proofs.prove(version, Table.SHARED, RetiredRoot.key())
    return encode_trusted((proof, zlib.compress(encode_trusted(tuple(places)), 1)))


def decode_retirement(data: bytes) -> tuple[bytes, Sequence[Place]]:
    """Return the proof and the keys that ``encode_retirement`` was given."""
    proof, places = decode_trusted(data, what="retirement")
    return proof, decode_trusted(zlib.decompress(places), what="retirement")


def is_searched(table: int) -> bool:
    """Return whether the rows of a table may name instructions or contracts."""
    return table in _SKIPPED_KINDS


def searched_in_core(tables: Iterable[int], states: Sequence[core.Version]) -> dict[int, bytes]:
    """Return the tables that the compiled core can search for identifiers, each with the row kinds to skip.

    The core finds only instructions, so tables that may name an existing contract are left to Python.
    """
    has_contracts = any(state.count(_CONTRACTS) for state in states)
    searched = (table for table in tables if is_searched(table) and not (has_contracts and table in _NAME_CONTRACTS))
    return {table: _SKIPPED_KINDS[table] for table in searched}


def row_marks(table: int, changes: Iterable[Change], states: Sequence[core.Version]) -> Iterator[Mark]:
    """Yield search keys for the instructions and contracts that a table's changed rows name in keys or values."""
    named: set[bytes] = set()
    for key, before, after in changes:
        if table == Table.CONTRACTS and key[0] == ContractRow.kind and not (before and after):
            reference = ContractRow.decode(before or after or b"").decoded_terms().contractID
            yield reference_mark(reference), int.from_bytes(key[1:4], "big")
        if key[0] not in _SKIPPED_KINDS[table]:
            named.update([key[at : at + 32] for at in range(min(len(key), len(key.rstrip(b"\0")) + 4) - 31)])
            named.update(IDENTIFIER.findall(before or b""), IDENTIFIER.findall(after or b""))
    yield from ((each[:8], IN_TABLE + table) for each in _instructions_among(named, states))
    if table in _NAME_CONTRACTS:
        yield from ((each[:8], IN_TABLE + table) for each in _contracts_among(named, states))


def unusual_transactions(outcome: Outcome, batches: Sequence[core.Columns]) -> Iterator[tuple[int, bytes]]:
    """Yield (index, bytes) of a block's program calls, refused transactions and transactions that ran in Python."""
    wanted, first = set(outcome.told), 0
    wanted.update(start + index for start, records in outcome.calls for index, _ in records_in(records))
    if any(outcome.codes[::4]) or any(outcome.codes[1::4]):
        wanted.update(index for index in range(len(outcome)) if outcome.codes[4 * index : 4 * index + 2] != b"\0\0")
    for columns in batches if wanted else ():
        for index in wanted.intersection(range(first, first + columns.count)):
            yield index, columns.transaction(index - first)
        first += columns.count


def transaction_marks(
    outcome: Outcome, unusual: Iterable[tuple[int, bytes]], states: Sequence[core.Version]
) -> Iterator[Mark]:
    """Yield search keys for the instructions and contracts that a block's ``unusual_transactions`` name."""
    for index, data in unusual:
        identifiers = set(IDENTIFIER.findall(data))
        named = _instructions_among(identifiers, states) + _contracts_among(identifiers, states)
        if outcome.receipt(index).code in _NOT_IN_STATE:
            operations = SignedTransaction.decode(data, limit_bytes=len(data)).transaction.operations
            named += [getattr(each, "instruction", b"") for each in operations]
        yield from ((each[:8], index + 1) for each in named if each)


def _instructions_among(identifiers: set[bytes], states: Sequence[core.Version]) -> list[bytes]:
    table = int(Table.INSTRUCTIONS)
    having = [state for state in states if state.has_any(table, identifiers)]
    return list({each for state in having for each in identifiers if state.get(table, each)})


def _contracts_among(identifiers: set[bytes], states: Sequence[core.Version]) -> list[bytes]:
    having = [state for state in states if state.count(_CONTRACTS)]
    return list({each for state in having for each in identifiers if state.get(_CONTRACTS, ContractRow.key(each))})
