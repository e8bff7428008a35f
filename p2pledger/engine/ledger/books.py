"""A transaction's view of the state: reads go through to the state, and writes are buffered in a journal.

Nothing reaches the state before ``post``: a transaction that fails is forgotten by dropping its ``Books``, which is how
"all operations succeed, or nothing changes" holds without any undoing. One ``Books`` object serves one transaction.

Rows are values, and stay as they are in the journal: however often an operation changes one, it is encoded once, by
``post``. Reads are cached too, since nothing else writes to the state meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from heapq import merge
from operator import itemgetter
from types import MappingProxyType
from typing import Any, ClassVar, Final, Protocol, Self, cast

from p2pledger import core
from p2pledger.engine.ledger.descending import PAGE_ROWS, Page, iterate_descending
from p2pledger.engine.ledger.tables import (
    KEY_WIDTHS,
    Account,
    Asset,
    BrokenState,
    EvidenceRow,
    FinalityRow,
    Holding,
    Lock,
    Native,
    PartRow,
    Register,
    Stake,
    Staked,
    Table,
    ValidatorsRow,
    evidence_key,
    fields_of,
    holding_key,
    lock_key,
    validators_key,
)
from p2pledger.primitives.accelerators import accelerate
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.deferred import dataclass

_PAGE_ROWS: Final = 256
_FIRST_PAGE_ROWS: Final = 16
_MAX_ROW_BYTES: Final = 16 * 2**20
"""The largest row that both cores accept."""


class Readable(Protocol):
    """Read access to the state's rows. Both a frozen version and an open branch of the state provide it."""

    def get(self, table: int, key: bytes) -> bytes | None: ...

    def scan(
        self, table: int, prefix: bytes = ..., after: bytes | None = ..., limit: int = ...
    ) -> list[tuple[bytes, bytes]]: ...


class Row(Protocol):
    """A row class that declares its own table and encoding, as the market's rows do."""

    table: ClassVar[Table]

    def encode(self) -> bytes: ...

    @classmethod
    def decode(cls, row: bytes, /) -> Self: ...


_REPORTED_TABLES: Final = frozenset({Table.INSTRUCTIONS, Table.OFFERS, Table.PAYMENTS, Table.ORDERS, Table.ESCROWS})


@dataclass(frozen=True, slots=True)
class RowWritten:
    """A report entry that records the writer of an instruction, offer, payment, order or escrow row."""

    table: Table
    key: bytes


JournalEntry = Row | bytes | None
"""A journal entry: a row, its encoding, or None for a deletion."""

_DECODERS: Final[Mapping[type[Row], Callable[[bytes], Any]]] = MappingProxyType(
    {
        Account: lru_cache(maxsize=4_096)(Account.decode),
        Asset: lru_cache(maxsize=1_024)(Asset.decode),
        Holding: lru_cache(maxsize=4_096)(Holding.decode),
    }
)
"""Caching decoders for the tables whose few rows are read by one transaction after another."""
_NOT_IN_JOURNAL: Final = b"not noted"


class Savepoint(dict[Table, dict[bytes, JournalEntry]]):
    """A savepoint: a copy of the journal, and the number of report entries."""

    report_entry_count = 0


def _iterate_pages(
    page: Sequence[tuple[bytes, bytes]], state: Readable, table: Table, prefix: bytes
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the rows of a first page, and then of the following pages. The first is small: most callers need few."""
    yield from page
    limit = _FIRST_PAGE_ROWS
    while len(page) == limit:
        page, limit = state.scan(table, prefix, page[-1][0], _PAGE_ROWS), _PAGE_ROWS
        yield from page


def validators_in_force(state: Readable, epoch: int) -> Validators:
    """Return an epoch's validators, from the last row of VALIDATORS at or before that epoch."""
    rows = [each for each in state.scan(Table.VALIDATORS, limit=_FIRST_PAGE_ROWS) if each[0] <= validators_key(epoch)]
    assert rows, "the state is broken: no validators were ever set"
    key, newest = rows[-1]
    last = epoch if len(rows) == _FIRST_PAGE_ROWS else 0
    while (found := int.from_bytes(key, "big")) < last:  # A table can only be read forwards, so bisect.
        middle = (found + last) // 2
        page = state.scan(Table.VALIDATORS, after=validators_key(middle), limit=1)
        if page and page[0][0] <= validators_key(last):
            key, newest = page[0]
        else:
            last = middle
    return ValidatorsRow.decode(newest).validators(epoch)


def read_row(state: Readable, table: Table, key: bytes, count: int) -> tuple[Any, ...]:
    """Return the ``count`` fields after the version of a row that must exist."""
    row = state.get(table, key)
    assert row is not None, f"the state is broken: a row of {table.name} is missing"
    return fields_of(row, table.name, count)


def has_evidence_against(state: Readable, key: bytes) -> bool:
    """Return whether table EVIDENCE has a report against a public key."""
    return bool(state.scan(Table.EVIDENCE, key, limit=1))


def _encode_entry(entry: Row | bytes) -> bytes:
    return entry if isinstance(entry, bytes) else entry.encode()


def _entry_as_row[RowT: Row](kind: type[RowT], entry: JournalEntry) -> RowT | None:
    """Convert a row to this class. A table may be read with a different row class than it was written with."""
    if type(entry) is bytes:
        return decode_row(kind, entry)
    if entry is None or isinstance(entry, kind):
        return entry
    return decode_row(kind, _encode_entry(entry))


@accelerate("decode_any", dict(_DECODERS))
def decode_row[RowT: Row](kind: type[RowT], stored: bytes) -> RowT:
    """Decode a row of the state. Raise BrokenState if it is invalid."""
    decode: Callable[[bytes], RowT] = _DECODERS.get(kind, kind.decode)
    try:
        return decode(stored)
    except (AssertionError, LookupError, TypeError, ValueError) as error:
        if isinstance(error, BrokenState):
            raise
        raise BrokenState(f"the state is broken: a row of {kind.table.name} is invalid: {error}") from error


def _check_key(table: Table, key: bytes) -> bytes:
    """Validate a key. A wrong one is a rule's bug, and must not reach a core, whose errors stop the node."""
    if len(key) != KEY_WIDTHS[table]:
        raise ValueError(f"a key of table {table.name} must have {KEY_WIDTHS[table]} bytes, not {len(key)}")
    return key


@accelerate("written")
def _keys_written(journal: dict[bytes, JournalEntry], prefix: bytes, after: bytes | None) -> list[bytes]:
    """Return a journal's keys with this prefix and after ``after``, in descending order."""
    return sorted([key for key in journal if key.startswith(prefix) and (after is None or key > after)], reverse=True)


@accelerate("encode_journal", _MAX_ROW_BYTES)
def _encode_journal(table: Table, journal: dict[bytes, JournalEntry]) -> None:
    for key, row in journal.items():
        _check_key(table, key)
        if row is not None:
            journal[key] = data = _encode_entry(row)
            if len(data) > _MAX_ROW_BYTES:
                raise ValueError(
                    f"a row of table {table.name} has {len(data)} bytes, over the limit of {_MAX_ROW_BYTES}"
                )


_NO_HOLDING: Final = Holding()


class Books:
    """Typed rows over a ``Readable``. Missing holdings and locks are rows of zeros, and rows of zeros are not kept."""

    __slots__ = (
        "_journal",
        "_row_cache",
        "_state",
        "call_steps",
        "draft_poster",
        "is_closing_cycle",
        "is_deferred",
        "is_reorganising",
        "notes_made",
        "report_entries",
        "signed",
    )
    _max_cached_rows: ClassVar[int] = 65_536
    """The decoded rows kept of each kind, since an audit or export reads the whole state through one ``Books``.

    A state that ``is_metered`` would charge for a row again, and ``assets_read`` needs every asset.
    """

    def __init__(self, state: Readable) -> None:
        self._state = state
        self._journal: dict[Table, dict[bytes, JournalEntry]] = {}
        self._row_cache: dict[type[Row], dict[bytes, Any]] = {}
        self.report_entries: list[object] = []
        """The entries that rules add for the block report (``report.py``). They are not part of the state."""
        self.is_deferred = False
        """Whether the transaction is deferred to a later block. It stays set even if a rule catches the refusal."""
        self.is_closing_cycle = False
        """Whether the running task has done part of closing a netting cycle.

        Such a task is not postponed for an asset whose register is closed and still awaits its reorganisation.
        """
        self.is_reorganising = False
        """Whether these books are used to carry out a reorganisation of an asset.

        If so, they may write to that asset's register although it is closed.
        """
        self.signed: SignedTransaction | None = None
        """The transaction that these books serve; None for scheduled tasks and views."""
        self.draft_poster = b""
        """The account that posted the draft which the transaction executes; empty if there is none."""
        self.notes_made = 0
        """The number of confidential notes that the transaction has created so far."""
        self.call_steps: tuple[int, ...] = ()
        """The steps of each call of the application that the transaction has made so far."""

    @accelerate("read")
    def read(self, table: Table, key: bytes) -> bytes | None:
        """Return a row, including this transaction's own writes."""
        journal = self._journal.get(table)
        if journal is not None and key in journal:
            noted = journal[key]
            return None if noted is None else _encode_entry(noted)
        return self._state.get(table, _check_key(table, key))

    def write(self, table: Table, key: bytes, row: bytes | None) -> None:
        """Write an encoded row to the journal. None deletes the row."""
        self._write_journal(table, key, row)

    def _write_journal(self, table: Table, key: bytes, row: JournalEntry) -> None:
        journal = self._journal.get(table)
        if journal is None:
            journal = self._journal[table] = {}
        journal[key] = row

    @accelerate("get", decode_row)
    def row[RowT: Row](self, kind: type[RowT], key: bytes) -> RowT | None:
        """Return the decoded row with this key in the table of ``kind``, or None. Own writes are visible."""
        journal = self._journal.get(kind.table)
        if journal is not None:
            noted = journal.get(key, _NOT_IN_JOURNAL)
            if noted is not _NOT_IN_JOURNAL:
                return _entry_as_row(kind, noted)
        seen: dict[bytes, RowT | None] | None = self._row_cache.get(kind)
        if seen is None:
            seen = self._row_cache[kind] = {}
        elif key in seen:
            return seen[key]
        elif len(seen) >= self._max_cached_rows and kind is not Asset and not getattr(self._state, "is_metered", False):
            seen.clear()
        stored = self._state.get(kind.table, _check_key(kind.table, key))
        row = seen[key] = None if stored is None else decode_row(kind, stored)
        return row

    @accelerate("numbered", decode_row)
    def numbered_rows[RowT: Row](self, kind: type[RowT], prefix: bytes) -> list[RowT]:
        """Return the rows whose keys are a prefix and the numbers 0, 1, ... in four bytes, up to the first gap."""
        rows: list[RowT] = []
        while (row := self.row(kind, prefix + len(rows).to_bytes(4))) is not None:
            rows.append(row)
        return rows

    @accelerate("put")
    def put[RowT: Row](self, kind: type[RowT], key: bytes, row: RowT | None) -> None:
        """Write a typed row to the journal. None deletes the row."""
        self._write_journal(kind.table, key, row)

    def rows[RowT: Row](
        self, kind: type[RowT], prefix: bytes = b"", after: bytes | None = None
    ) -> Iterator[tuple[bytes, RowT]]:
        """Yield (key, row) of a kind with this prefix and after ``after``, in key order, including own writes.

        The state is read page by page, so stopping early is cheap. Deletions and changes during the iteration are seen;
        new rows are not.
        """
        if not prefix and issubclass(kind, PartRow):
            prefix = kind.prefix()  # Other kinds stand in the same table.
        journal = self._journal.setdefault(kind.table, {})
        page = self._state.scan(kind.table, prefix, after, _FIRST_PAGE_ROWS)
        written = _keys_written(journal, prefix, after) if journal else []
        if not page and not written:
            return  # Most searches find nothing.
        is_whole = len(page) < _FIRST_PAGE_ROWS
        for key, stored in page if is_whole else _iterate_pages(page, self._state, kind.table, prefix):
            while written and written[-1] <= key:
                earlier = written.pop()
                if earlier != key and (row := _entry_as_row(kind, journal[earlier])) is not None:
                    yield earlier, row
            if (row := _entry_as_row(kind, journal.get(key, stored))) is not None:
                yield key, row
        for key in reversed(written):
            if (row := _entry_as_row(kind, journal[key])) is not None:
                yield key, row

    def rows_descending[RowT: Row](
        self, kind: type[RowT], prefix: bytes, before: bytes | None, on_read: Callable[[Page], None]
    ) -> Iterator[tuple[bytes, RowT]]:
        """Like ``rows``, from the greatest key below ``before`` down. ``on_read`` gets each page that it reads."""

        def read(after: bytes | None) -> Page:
            on_read(page := self._state.scan(kind.table, prefix, after, PAGE_ROWS))
            return page

        last_key = prefix.ljust(KEY_WIDTHS[kind.table], b"\xff")
        last_key = last_key if before is None else min(last_key, before)
        journal = self._journal.setdefault(kind.table, {})
        written = [(key, None) for key in _keys_written(journal, prefix, None) if key <= last_key]
        found: Iterator[tuple[bytes, bytes | None]] = iterate_descending(read, last_key)
        for key, stored in merge(found, written, key=itemgetter(0), reverse=True) if written else found:
            if key != before and (row := _entry_as_row(kind, journal.get(key, stored))) is not None:
                yield key, row
            before = key  # A row that was overwritten comes twice.

    def has_rows(self, kind: type[Row], prefix: bytes) -> bool:
        """Return whether a row with this prefix exists, including own writes."""
        journal = self._journal.get(kind.table)
        if journal and _keys_written(journal, prefix, None):
            return any(self.rows(kind, prefix))
        return bool(self._state.scan(kind.table, prefix, None, 1))

    def encoded_rows(self, table: Table, limit: int) -> tuple[tuple[bytes, bytes], ...]:
        """Return (key, bytes) of all rows of a small table, in key order. ``limit`` is its usual bound."""
        stored = self._state.scan(table, b"", None, limit + 1)
        if len(stored) > limit:
            stored = list(_iterate_pages(self._state.scan(table, b"", None, _FIRST_PAGE_ROWS), self._state, table, b""))
        if journal := self._journal.get(table):
            merged: dict[bytes, JournalEntry] = {**dict(stored), **journal}
            stored = sorted((key, _encode_entry(row)) for key, row in merged.items() if row is not None)
        return tuple(stored)

    def is_empty(self, table: Table, prefix: bytes = b"") -> bool:
        """Return True if a table has no rows with this prefix, and these books have not written to it.

        False is inconclusive: use ``rows``.
        """
        return not self._journal.get(table) and not self._state.scan(table, prefix, None, 1)

    def written_keys(self) -> Iterator[tuple[Table, bytes]]:
        """Yield the table and key of each row that these books have written or deleted."""
        return ((table, key) for table, journal in self._journal.items() for key in journal)

    @property
    def state(self) -> Readable:
        """The state as these books found it, without their own writes."""
        return self._state

    def keys_changed(self, parent: core.Version, table: Table) -> list[bytes]:
        """Return the keys of a table that a block has changed so far. These books must read that block's branch."""
        present, keys = cast("core.Branch", self._state).savepoint(), list[bytes]()
        try:
            while page := present.changes(parent, table, keys[-1] if keys else None):
                keys += [key for key, _, _ in page]
        finally:
            present.release()
        return keys

    def rows_written(self) -> int:
        return sum(map(len, self._journal.values()))

    def scan_stored(self, table: Table, prefix: bytes, after: bytes | None, limit: int) -> list[tuple[bytes, bytes]]:
        """Return a page of encoded rows as these books found them, without their own writes."""
        return self._state.scan(table, prefix, after, limit)

    def assets_read(self, flag: int = 0) -> list[bytes]:
        """Return the assets that were read through this object; with an ``AssetFlag``, those whose rows had it."""
        flag, rows = int(flag), self._row_cache.get(Asset, {})
        return [asset for asset, row in rows.items() if row is not None and (not flag or row.flags & flag)]

    def savepoint(self) -> Savepoint:
        """Return a savepoint for ``roll_back_to``, with which a scheduled task undoes a failed attempt."""
        mark = Savepoint({table: dict(journal) for table, journal in self._journal.items()})
        mark.report_entry_count = len(self.report_entries)
        return mark

    def roll_back_to(self, mark: Savepoint) -> None:
        """Roll back the writes and report entries since a savepoint. A savepoint can be used once.

        An open iteration of ``rows`` goes on with the journal as it was. Released rules run on this behaviour, so a
        rule that iterates across a rollback uses ``roll_back_in_place``.
        """
        self._journal = mark
        del self.report_entries[mark.report_entry_count :]

    def roll_back_in_place(self, mark: Savepoint) -> None:
        """Like ``roll_back_to``, but iterations that were open at the savepoint still see later changes."""
        for table, journal in self._journal.items():
            journal.clear()
            journal.update(mark.get(table, ()))
        del self.report_entries[mark.report_entry_count :]

    def encode_rows(self) -> None:
        """Replace the rows in the journal by their bytes. Raises for any row or key that the state would not take."""
        for table, journal in self._journal.items():
            _encode_journal(table, journal)

    def post(self, branch: core.Branch) -> None:
        """Write the journal to the state atomically, and add its ``RowWritten`` report entries.

        Do not use the books afterwards.
        """
        self.encode_rows()
        for table, journal in self._journal.items():
            if table in _REPORTED_TABLES:
                self.report_entries += map(partial(RowWritten, table), journal)
            for key, row in journal.items():
                if row is None:
                    branch.delete(table, key)
                else:
                    branch.put(table, key, row)  # type: ignore[arg-type]
        self._journal.clear()
        self._row_cache.clear()

    def account(self, account: bytes) -> Account | None:
        return self.row(Account, account)

    def put_account(self, account: bytes, row: Account) -> None:
        self.put(Account, account, row)

    def asset(self, asset: bytes) -> Asset | None:
        return self.row(Asset, asset)

    def put_asset(self, asset: bytes, row: Asset) -> None:
        self.put(Asset, asset, row)

    def register(self, code: bytes) -> Register | None:
        return self.row(Register, code)

    def holding(self, asset: bytes, account: bytes) -> Holding:
        return self.row(Holding, holding_key(asset, account)) or _NO_HOLDING

    def put_holding(self, asset: bytes, account: bytes, row: Holding) -> None:
        self.put(Holding, holding_key(asset, account), row if row.total else None)

    def lock(self, asset: bytes, account: bytes, controller: bytes) -> Lock:
        return self.row(Lock, lock_key(asset, account, controller)) or Lock()

    def put_lock(self, asset: bytes, account: bytes, controller: bytes, row: Lock) -> None:
        self.put(Lock, lock_key(asset, account, controller), row if row.amount else None)

    def native_balance(self, account: bytes) -> int:
        row = self.row(Native, account)
        return 0 if row is None else row.free

    def put_native_balance(self, account: bytes, free: int) -> None:
        self.put(Native, account, Native(free) if free else None)

    def stake(self, identifier: bytes) -> Stake | None:
        return self.row(Stake, identifier)

    def put_stake(self, identifier: bytes, row: Stake | None) -> None:
        self.put(Stake, identifier, row)

    def staked(self, key: bytes) -> Staked:
        return self.row(Staked, key) or Staked()

    def put_staked(self, key: bytes, row: Staked) -> None:
        self.put(Staked, key, row if row.rows else None)

    def put_finality(self, asset: bytes, row: FinalityRow | None) -> None:
        self.put(FinalityRow, asset, row)

    def seats(self, epoch: int) -> ValidatorsRow | None:
        """Return the validator seats that are set for exactly this epoch."""
        return self.row(ValidatorsRow, validators_key(epoch))

    def put_seats(self, epoch: int, row: ValidatorsRow) -> None:
        self.put(ValidatorsRow, validators_key(epoch), row)

    def validators_in_force(self, epoch: int) -> Validators:
        """Return an epoch's validators.

        This transaction's own writes count only if they set exactly this epoch's row.
        """
        row = self.seats(epoch)
        return validators_in_force(self._state, epoch) if row is None else row.validators(epoch)

    def evidence(self, key: bytes, epoch: int) -> EvidenceRow | None:
        return self.row(EvidenceRow, evidence_key(key, epoch))

    def put_evidence(self, key: bytes, epoch: int, row: EvidenceRow) -> None:
        self.put(EvidenceRow, evidence_key(key, epoch), row)

    def has_evidence_against(self, key: bytes) -> bool:
        """Return whether there is evidence against a public key, from any epoch."""
        noted = any(place[:32] == key for place in self._journal.get(Table.EVIDENCE, ()))
        return noted or has_evidence_against(self._state, key)
