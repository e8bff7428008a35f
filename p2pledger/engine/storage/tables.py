"""The tables of the two files, and the checksum that every row carries.

``chain.db`` holds data that peers can resupply, and ``votes.db`` the node's own votes. So a damaged block log can be
rebuilt without losing the votes.

    chain.db    batches, blocks, certificates, finals, receipts     and two small sets of what is still open:
                open_batches (held, in no final block), open_blocks (stored, not final)
    votes.db    votes
    both        meta (network, node, and what the file remembers about itself)

A row of ``batches`` holds the batch, or as text its location in a file (``batch_files.py``).

A row's last column is the first 8 bytes of SHA-256 over the table's name and all other columns, so a row that was
changed, or moved to another key or table, is found when it is read. Unsigned 64-bit numbers that a peer can choose are
8 bytes big-endian, because SQLite's integers are signed; as blobs they sort in the same order. Heights of final
blocks are counted by the node itself and are ordinary integers.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any, Final

from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import VOTES_FILE

Column = Any
"""A column's value: int, str or bytes."""

_COLUMN_TYPES: Final = frozenset((int, str, bytes))

CHAIN_FILE: Final = "chain.db"
LOG_FILE: Final = "votes.db-records"
"""The record log. It holds the newest votes, so it is named to be copied and moved with ``votes.db*``."""
VOTES_HINT: Final = (
    "At its next start the node sets the vote log aside and runs as an observer, because it cannot know what it "
    "voted, until the validators give it a new key"
)
PROVED_EPOCH_KEY: Final = "proved"
"""The name of the ``meta`` entry that records an epoch up to which all validator-set proofs are stored.

It saves a starting node from looking up each of those proofs.
"""


def to_u64(number: int) -> bytes:
    """Encode an unsigned 64-bit number, such as one that a peer chose, as 8 bytes for storage."""
    return number.to_bytes(8, "big")


def from_u64(column: bytes) -> int:
    """Decode the output of ``to_u64``."""
    return int.from_bytes(column, "big")


def validator_proof_key(epoch: int) -> str:
    """Return the name of the ``meta`` entry with an epoch's validator-set proof. Older releases ignore such entries."""
    return f"turn {epoch:020d}"


def repeated_batch_key(digest: bytes) -> str:
    """Return the name of the ``meta`` entry that keeps a batch from pruning because two final blocks may order it."""
    return f"repeated {digest.hex()}"


def checksum(table: str, columns: Sequence[Column]) -> bytes:
    """Return the 8-byte checksum of a table's name and a row's columns, including each column's type and length."""
    parts = [table.encode()]
    for column in columns:
        if type(column) is bytes:
            parts += b"bytes%d:" % len(column), column
        else:
            data = str(column).encode()
            parts += b"%s%d:" % (type(column).__name__.encode(), len(data)), data
    last = parts.pop()  # It may be a large batch, which is not worth a copy.
    digest = sha256(b"".join(parts))
    digest.update(last)
    return digest.digest()[:8]


def row_name(key: Sequence[Column]) -> str:
    """Format a row's key for messages."""
    parts = []
    for column in key:
        if type(column) is bytes:
            parts.append(str(from_u64(column)) if len(column) == 8 else column.hex())
        else:
            parts.append(str(column))
    return " ".join(parts)


def damage_error(file: str, table: str, what: str, why: str) -> DamagedStore:
    """Return the error for corrupted committed data, with the remedy for this file."""
    if file == VOTES_FILE:
        hint = VOTES_HINT
    else:
        hint = "A running node repairs it from its peers. Keep the file: it may hold the last copy of other blocks"
    where = f"{file}, table {table}" if table else file
    return DamagedStore(what, where=where, why=why, hint=hint)


@dataclass(frozen=True, slots=True)
class Table:
    """The definition of an SQLite table. ``columns`` omits the checksum, and its first ``key_width`` form the key."""

    file: str
    name: str
    noun: str
    """The name of one row, for messages."""
    columns: tuple[str, ...]
    key_width: int
    create: str
    select: str = field(init=False)
    """The SELECT statement up to the table's name. Append WHERE and ORDER BY."""
    walk: str = field(init=False)
    """The SELECT statement for a page of rows, each led by its rowid. Parameters: the last rowid, and the row count."""
    names: str = field(init=False)
    """All columns, as an INSERT lists them."""
    replace: str = field(init=False)
    """The statement that writes one row, replacing any existing one."""

    def __post_init__(self) -> None:
        names = ", ".join((*self.columns, "checksum"))
        object.__setattr__(self, "names", names)
        object.__setattr__(self, "select", f"SELECT {names} FROM {self.name} ")
        walk = f"SELECT rowid, {names} FROM {self.name} WHERE rowid > ? ORDER BY rowid LIMIT ?"
        object.__setattr__(self, "walk", walk)
        marks = ", ".join("?" * (len(self.columns) + 1))
        object.__setattr__(self, "replace", f"INSERT OR REPLACE INTO {self.name} ({names}) VALUES ({marks})")

    def add_checksum(self, *columns: Column) -> tuple[Column, ...]:
        """Return the columns with their checksum appended, ready for ``insert`` or ``replace``."""
        assert len(columns) == len(self.columns)
        assert _COLUMN_TYPES.issuperset(map(type, columns)), "another type would come back as one of these"
        return (*columns, checksum(self.name, columns))

    def is_intact(self, row: Sequence[Column]) -> bool:
        """Return whether a row from ``select`` matches its checksum."""
        return bool(row[-1] == checksum(self.name, row[:-1]))

    def row_name(self, row: Sequence[Column]) -> str:
        """Return a row's name for messages."""
        return f"{self.noun} {row_name(row[: self.key_width])}"

    def verify_row(self, row: Sequence[Column]) -> tuple[Column, ...]:
        """Return a row from ``select`` without its checksum. Raises DamagedStore if the checksum does not match."""
        if not self.is_intact(row):
            raise damage_error(self.file, self.name, f"{self.row_name(row)} is damaged", "its checksum does not match")
        return tuple(row[:-1])


def _define_table(
    file: str, name: str, noun: str, columns: dict[str, str], key_width: int, *, constraints: str = ""
) -> Table:
    """Define a table whose first ``key_width`` columns are the primary key.

    ``constraints`` has further SQL constraints.
    """
    declared = ", ".join(f"{column} {kind} NOT NULL" for column, kind in columns.items())
    key = ", ".join(list(columns)[:key_width])
    create = f"CREATE TABLE {name} ({declared}, checksum BLOB NOT NULL, PRIMARY KEY ({key}){constraints})"
    return Table(file, name, noun, tuple(columns), key_width, create)


# Data stand last: SQLite then reads the columns before them without following the pages of a long row.
META: Final = _define_table("", "meta", "entry", {"name": "TEXT", "value": "BLOB"}, 1)
BATCHES: Final = _define_table(
    CHAIN_FILE, "batches", "batch", {"digest": "BLOB", "maker": "BLOB", "sequence": "BLOB", "data": "BLOB"}, 1
)
BLOCKS: Final = _define_table(
    CHAIN_FILE,
    "blocks",
    "block",
    {"id": "BLOB", "height": "BLOB", "view": "BLOB", "parent": "BLOB", "data": "BLOB"},
    1,
)
CERTIFICATES: Final = _define_table(
    CHAIN_FILE,
    "certificates",
    "certificate (kind, view, epoch, block)",
    {"kind": "INTEGER", "view": "BLOB", "epoch": "BLOB", "block": "BLOB", "data": "BLOB"},
    4,
)
FINALS: Final = _define_table(
    CHAIN_FILE,
    "finals",
    "final block at height",
    {"height": "INTEGER", "block": "BLOB", "parent": "BLOB"},
    1,
    constraints=", UNIQUE (block)",
)
RECEIPTS: Final = _define_table(
    CHAIN_FILE, "receipts", "receipts of height", {"height": "INTEGER", "block": "BLOB", "codes": "BLOB"}, 1
)
OPEN_BATCHES: Final = _define_table(CHAIN_FILE, "open_batches", "open batch", {"digest": "BLOB"}, 1)
OPEN_BLOCKS: Final = _define_table(CHAIN_FILE, "open_blocks", "open block", {"id": "BLOB"}, 1)
# One vote of a kind in a view, whatever the caller believes: the key itself refuses an equivocation.
VOTES: Final = _define_table(
    VOTES_FILE,
    "votes",
    "vote (view, kind, epoch)",
    {"view": "BLOB", "kind": "INTEGER", "epoch": "BLOB", "block": "BLOB", "data": "BLOB"},
    3,
)

CHAIN_TABLES: Final = (META, BATCHES, BLOCKS, CERTIFICATES, FINALS, RECEIPTS, OPEN_BATCHES, OPEN_BLOCKS)
VOTES_TABLES: Final = (META, VOTES)
CHAIN_INDEXES: Final = ("CREATE INDEX certificates_by_block ON certificates (block, kind)",)
