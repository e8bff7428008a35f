"""The index's records of each final block, and its responses (docs/reference/protocol/queries.md).

An *entry* is one event of an account: a movement of units, or a change to an instruction, offer, payment, escrow or
regulatory order. It identifies its transaction by its position in the block, counted from 1; 0 means a scheduled task.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from enum import IntEnum
from typing import Annotated, Final

from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.codec import Value, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import MAX_RULE_BYTES
from p2pledger.primitives.responses.queries import Reply
from p2pledger.primitives.schema.field_types import AssetName, Digest
from p2pledger.primitives.schema.schemas import within

MAX_EVENTS: Final = 1_000
"""The maximum number of entries in one answer."""
MAX_OUTCOMES: Final = 4_096
"""The maximum number of transactions in one query."""
MAX_CAUSE_CHARACTERS: Final = 100
"""The number of characters to which the index truncates the reference and detail of a movement's business cause."""
MAX_PART_ROWS: Final = 64
"""The maximum number of rows in one part of the proof of a retired record."""
VIEW_INDEX_TABLE: Final = 63
VIEW_INDEX_KINDS: Final = range(80, 83)
"""The kinds of row in ``VIEW_INDEX_TABLE`` that are secondary indexes for views. A node's history index keeps them for
recent heights only.
"""
UNKNOWN_RECORD_CODES: Final = frozenset(
    {
        "retired",
        *(f"unknown_{kind}" for kind in ("instruction", "contract", "repo", "draft", "proposal", "cycle", "vote")),
        *(f"unknown_{kind}" for kind in ("certificate", "grant", "entry", "sale", "offering", "campaign")),
    }
)
"""The error codes by which a view reports a missing record that retention may have removed from the state."""
UNKNOWN_TRADING_ORDER: Final = "unknown_trading_order"
INDEX_FALLBACK_CODES: Final = UNKNOWN_RECORD_CODES | {UNKNOWN_TRADING_ORDER}
"""The "not found" error codes after which a node's history index may still have the record. They include trading
orders, which leave the state even without retention.
"""

_MAX_HEADER_BYTES: Final = 1_024
_ShortText = Annotated[str, within(0, 64)]
_Reference = Annotated[bytes, within(0, 32)]
MAX_BUCKET: Final = 7
"""The highest number of a holding's bucket (``market/buckets.py``)."""
_BucketNumber = Annotated[int, within(0, MAX_BUCKET)]


class DealingKind(IntEnum):
    """The kind of record whose status changed. The numbers are those of the tables, and never change their meaning."""

    INSTRUCTION = 30
    OFFER = 34
    PAYMENT = 40
    ORDER = 43
    ESCROW = 45


@dataclass(frozen=True, slots=True)
class MovementEntry:
    """A movement of units. ``source`` is empty for an issue, and ``target`` for a redemption.

    The references name the objects for which units are set aside in a bucket. ``operation`` is the operation's code, or
    0 for a scheduled task.
    """

    asset: AssetName
    amount: int
    source: _Reference
    source_bucket: _BucketNumber
    source_reference: _Reference
    target: _Reference
    target_bucket: _BucketNumber
    target_reference: _Reference
    cause: _ShortText
    operation: int


@dataclass(frozen=True, slots=True)
class DealingEntry:
    """A record's change of status. A status is "" before the record is created and after it is deleted."""

    kind: DealingKind
    identifier: Digest
    reference: Annotated[str, within(0, 1_024)]
    before: _ShortText
    after: _ShortText


@dataclass(frozen=True, slots=True)
class CauseEntry:
    """The business cause of a movement for one account.

    An entry with causes has these fields after the movement's own.
    """

    cause: _ShortText = ""
    own_reference: Annotated[str, within(0, 4 * MAX_CAUSE_CHARACTERS)] = ""
    detail: Annotated[str, within(0, 4 * MAX_CAUSE_CHARACTERS)] = ""
    subject: _Reference = b""
    counterparty: _Reference = b""


CAUSE_FIELD_COUNT: Final = 5
MOVEMENT_FIELD_COUNT: Final = 10

ENTRY_KINDS: Final[tuple[type[MovementEntry], type[DealingEntry]]] = (MovementEntry, DealingEntry)
"""The kinds of entry. An entry is stored as [transaction, index in this list, field, ...]."""

RowVersion = tuple[int, bytes, bytes | None]
"""A row after a block, as (table, key, row). The row is None if it was deleted."""


@dataclass(frozen=True, slots=True)
class History:
    """The data that the index stores for one block.

    For each transaction, ``ids`` has 32 bytes and ``codes`` has 4. ``rules`` maps a transaction's index, from 0, to the
    rule that refused it. ``entries`` has each account's events in order; the all-zero account has the events that
    concern everybody.

    ``tables``: (table, root, number of rows) of each table that the block changed. ``marks``: search keys, as (8 bytes,
    a number below 2^24), by which the index finds this block. ``retirement``: the evidence for the records that the
    block retired. ``certificate``: its finalisation, where the proof of a retirement needs it. ``subtrees``: the
    changed upper hashes of the tables' Merkle trees (``market/history/subtrees.py``), by key.
    """

    height: int
    id: bytes
    time_ms: int
    ids: bytes
    codes: bytes
    rules: Mapping[int, str]
    entries: Mapping[bytes, Sequence[Value]]
    rows: Sequence[RowVersion]
    header: bytes = b""
    tables: Sequence[tuple[int, bytes, int]] = ()
    marks: Sequence[tuple[bytes, int]] = ()
    retirement: bytes = b""
    certificate: bytes = b""
    subtrees: Sequence[tuple[bytes, bytes]] = ()
    causes: Mapping[bytes, Sequence[Value]] = field(default_factory=dict)
    """The business cause of each movement, by account. An item is the cause alone, or the fields of a ``CauseEntry``.
    In those fields, a subject of None means the movement's reference, and a counterparty of None its other account.
    """
    executions: Mapping[bytes, Sequence[Value]] = field(default_factory=dict)
    """Trading executions and program runs, by the key of their stream (``history/execution_streams.py``,
    ``program_streams.py``). Each entry begins with its transaction's number.
    """


@dataclass(frozen=True, slots=True)
class IndexStatus(Reply):
    """The height of the index's newest block, and the node's ``final_height``."""

    height: int
    block: Digest
    final_height: int
    size_bytes: int


@dataclass(frozen=True, slots=True)
class Moment(Reply):
    """The block whose state answers a query for a given height, time or day.

    ``asked_ms`` is the requested time, or 0 if a height was requested. For a day it is the end of that day in
    ``calendar``, or in UTC if that is empty.
    """

    height: int
    block: Digest
    time_ms: int
    asked_ms: int
    calendar: Annotated[str, within(0, 16)]


WHOLE_BLOCK: Final = 2**32
"""A ``Position.skip`` that skips all of an account's entries in a block."""


@dataclass(frozen=True, slots=True)
class Position:
    """A cursor after an account's first ``skip`` entries in a block.

    ``block`` is a prefix of the block's identifier. An empty prefix matches any block at this height.
    """

    height: int = 0
    block: Annotated[bytes, within(0, 32)] = b""
    skip: int = 0


@dataclass(frozen=True, slots=True)
class BlockEntries:
    """An account's entries in one block, each preceded by its position among them, counted from 1.

    ``ids`` has the identifiers of their transactions, by number.
    """

    height: int
    block: Digest
    time_ms: int
    entries: Annotated[tuple[tuple[Value, ...], ...], within(0, MAX_EVENTS)]
    ids: Annotated[tuple[tuple[int, Digest], ...], within(0, MAX_EVENTS)]


def without_cause_details(block: BlockEntries) -> BlockEntries:
    """Return the entries with only the business cause of each movement, and without its references and counterparty.

    It is for a reader who may see the asset but not the account.
    """
    entries = [
        (*entry[: 1 - CAUSE_FIELD_COUNT], "", "", b"", b"") if entry[2] == 0 else entry for entry in block.entries
    ]
    return replace(block, entries=tuple(entries))


@dataclass(frozen=True, slots=True)
class EventsAnswer(Reply):
    """An account's events by block. ``height`` is the index's newest block, and ``next`` the next page's cursor."""

    height: int
    next: Position
    blocks: tuple[BlockEntries, ...]


@dataclass(frozen=True, slots=True)
class OutcomeLine:
    height: int
    time_ms: int
    code: int
    operation: int
    rule: Annotated[str, within(0, MAX_RULE_BYTES)] = ""


@dataclass(frozen=True, slots=True)
class OutcomesAnswer(Reply):
    """One line for each requested transaction; None if no block up to ``height`` has it."""

    height: int
    lines: tuple[OutcomeLine | None, ...]


@dataclass(frozen=True, slots=True)
class Retirement:
    """The state of retention, which removes (retires) finished records from the state.

    ``days`` is the retention period in business days, or 0 for ever. ``height`` is the last block that retired records,
    or 0. Records that finished up to ``until_ms`` may have retired.
    """

    days: int
    height: int
    until_ms: int


@dataclass(frozen=True, slots=True)
class RetiredPart(Reply):
    """A part of the proof of a retired record (``market/proofs/record_proof.py``). ``next`` is 0 in the last one."""

    commitment: bytes
    headers: Annotated[tuple[bytes, ...], within(1, 1_024)]
    certificate: bytes
    rows: Annotated[tuple[tuple[Value, ...], ...], within(1, MAX_PART_ROWS)]
    next: int


def validator_proofs_needed(parts: Sequence[RetiredPart]) -> int:
    """Return how many validator-set proofs, from epoch 2 on, these parts need."""
    headers = [Header.of(decode(part.headers[-1], limit_bytes=_MAX_HEADER_BYTES, what="header")) for part in parts]
    return max(0, *(header.epoch - 1 for header in headers))


def encode_record_proof(
    identifier: bytes, genesis: bytes, turns: Sequence[bytes], parts: Sequence[RetiredPart]
) -> bytes:
    """Return the file that proves a retired record. Unneeded validator-set proofs are omitted."""
    values = tuple((part.commitment, part.headers, part.certificate, part.rows) for part in parts)
    return encode((1, "record", identifier, genesis, tuple(turns[: validator_proofs_needed(parts)]), values))
