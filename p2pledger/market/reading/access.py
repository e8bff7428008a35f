"""The context of a view: its state, the reader's identity, and the error for a missing response."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cached_property
from heapq import merge
from itertools import groupby, islice, takewhile
from typing import Any, Final

from p2pledger.engine.application import NoAnswer
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books, Readable, Row, decode_row
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.custody import is_supervisor
from p2pledger.market.conditions.parties import (
    accounts_of,
    holder_of,
    party_named,
    party_of,
    sub_accounts_in,
    sub_accounts_of,
)
from p2pledger.market.holdings.due import DueItem, DueKind, Parked, Postponed
from p2pledger.market.reading.indexes import COMPLETE, Index, all_parts, listed_parts, progress_of
from p2pledger.market.reading.labels import Labeller
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import read_operation
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.schema.schemas import Operation

PAGE: Final = 1_000
"""The limit on lines in one page of a response."""
_MAX_OPERATIONS: Final = 256
"""The limit on operations in one query."""
_MAX_OPERATION_BYTES: Final = 65_536
"""The maximum size, in bytes, of one operation in a query."""
_TASKS_AT_ONCE: Final = 256
_AFTER_TASKS: Final = b"\xff" * (Table.DUE.key_width + 1)
_FIRST_READ_AHEAD: Final = 32
_MAX_READ_AHEAD: Final = 16_384


class NoView(NoAnswer):
    """Raised when a view cannot answer, as for an unknown record or a reader that is not entitled."""


type ReadAhead = Callable[[int, Sequence[bytes]], None]


def read_ahead_of(state: Readable) -> ReadAhead | None:
    """Return the function that tells a state which key prefixes of a table will be scanned next; None if it has none.

    A state whose single reads are slow has one, so that it can fetch these rows together. It changes no result.
    """
    return getattr(state, "read_ahead", None)


def _announced(state: Readable, table: int, prefixes: Iterator[bytes], size: int) -> Iterator[bytes]:
    """Yield the prefixes, having announced them to the state in batches that grow from this size."""
    if (read_ahead := read_ahead_of(state)) is None:
        yield from prefixes
        return
    while batch := list(islice(prefixes, size)):
        read_ahead(table, batch)
        yield from batch
        size = min(4 * size, _MAX_READ_AHEAD)


class Reading:
    """The context of a view: the state that it reads, the reader's session key, and the reader's entitlements."""

    def __init__(self, version: Readable, block: BlockContext, reader: bytes, scope: Reader | None = None) -> None:
        self.version, self.block, self.reader = version, block, reader
        self.scope = scope or Reader(version, reader)
        self.books = Books(self.scope.listed(version))
        self.subjects: frozenset[bytes] = frozenset()
        """The accounts to which an exposure report is limited; empty if it covers all.

        A feature may skip the rows of the others.
        """
        self.securities: frozenset[bytes] = frozenset()
        """Likewise the securities to which it is limited."""
        self.last_day: int | None = None
        """The last day of a cash ladder. A feature may skip the cash flows of later days."""
        self.hindered_tasks: Callable[[bytes], Iterator[bytes] | None] = lambda after: None
        """Returns the task keys of the hindered trades after a key; None unless a history index lists them."""
        self._decimals: dict[bytes, int] = {}
        self._queue: list[bytes] | None = None

    def decimals(self, asset: bytes) -> int:
        if asset not in self._decimals:
            row = self.books.asset(asset)
            self._decimals[asset] = 0 if row is None else row.decimals
        return self._decimals[asset]

    def name(self, party: bytes | None) -> str:
        """Return a party's name; empty for None, or for an account that is not a party."""
        row = None if party is None else party_named(self.books, party)
        return "" if row is None else row.name

    @cached_property
    def known(self) -> Books:
        """The state as the reader may see it, with confidential account owners hidden.

        Use it to name parties or to filter by party.
        """
        return self.books if self.scope.reads_all else Books(self.scope.known(self.version))

    def owner_name(self, account: bytes) -> str:
        """Return the name of an account's party; empty if it has none, or the reader may not know it."""
        return self.name(party_of(self.known, account))

    @cached_property
    def labels(self) -> Labeller:
        """The names of accounts and assets, as this reader may know them."""
        return Labeller(self.books, self.known, self.scope)

    def called(self, account: bytes) -> str:
        """Name an account in a sentence: as ``BROKER/CUSTOMER`` if the reader may know that, or else by its party."""
        return self.labels.sub_account(account) or self.owner_text(account)

    def owner_text(self, account: bytes) -> str:
        """Name an account by its party. It never names a customer, so it suits text that both firms of a trade read."""
        return party_label(self.owner_or_digits(account))

    def owner_or_digits(self, account: bytes) -> str:
        """Return the name of an account's party if the reader may know it, or else the account's first 16 digits.

        The name is never quoted, so it suits a response's field.
        """
        return self.owner_name(account) or account.hex()[:16]

    def rows_with[RowT: Row](self, kind: type[RowT], value: Value, after: bytes = b"") -> Iterator[tuple[bytes, RowT]]:
        """Yield (key, row) for the rows whose encoded bytes contain the encoding of ``value``.

        This finds a few rows in a large table without decoding the others. The caller must check that the value is in
        the right field.
        """
        wanted = encode(value)
        for key, data in queries.rows(self.version, kind.table, after=after or None):
            if wanted in data:
                yield key, kind.decode(data)

    @cached_property
    def has_indexes(self) -> bool:
        """Whether the indexes are complete: not before rules version 5, nor in the first blocks after an upgrade."""
        progress = progress_of(self.books)
        return progress is not None and progress.cursor == COMPLETE

    def indexed[RowT: Row](
        self,
        index: Index[RowT],
        subjects: Collection[bytes] | None,
        after: bytes = b"",
        *,
        among: Collection[bytes] | None = None,
        is_read_whole: bool = False,
        where: Callable[[RowT], bool] | None = None,
    ) -> Iterator[tuple[bytes, RowT]]:
        """Yield (key, row) for the rows that an index lists under any of ``subjects``, in key order after ``after``.

        With ``subjects`` None, any subject matches. While the indexes are incomplete, this scans the table.
        A caller that has chosen some of the ``listed_parts`` gives them as ``among``. If it will not stop early,
        ``is_read_whole`` lets the state fetch those rows in fewer passes. ``where`` drops rows before their subjects
        are checked, which reads further rows.
        """
        rows: Iterable[tuple[bytes, RowT]]
        if among is not None:
            start = after[len(index.row_prefix) :][: index.width]
            parts = sorted(part for part in among if part >= start)
            rows = self._rows_of(
                index, index.row, parts, after, _MAX_READ_AHEAD if is_read_whole else _FIRST_READ_AHEAD
            )
        elif self.has_indexes:
            rows = self.candidates(index, index.row, subjects, after)
        else:
            rows = self.books.rows(index.row, index.row_prefix, after or None)
        for key, row in rows:
            if where and not where(row):
                continue
            if any(subjects is None or each in subjects for each in index.subjects(self.books, key, row)):
                yield key, row

    def candidates[RowT: Row](
        self, index: Index[Any], kind: type[RowT], subjects: Collection[bytes] | None, after: bytes = b""
    ) -> Iterator[tuple[bytes, RowT]]:
        """Yield the rows that may be listed under these subjects in an index, for the caller to check.

        An index entry keeps only the first bytes of a key, so other rows can match too. Call this only if
        ``has_indexes``.
        """
        start = after[len(index.row_prefix) :][: index.width]
        parts: Iterable[bytes]
        if subjects is None:
            parts = sorted(all_parts(self.version, index))
        else:
            parts = listed_parts(self.version, index, subjects, start)
        yield from self._rows_of(index, kind, parts, after, _FIRST_READ_AHEAD)

    def _rows_of[RowT: Row](
        self, index: Index[Any], kind: type[RowT], parts: Iterable[bytes], after: bytes, first_batch: int
    ) -> Iterator[tuple[bytes, RowT]]:
        prefixes = (index.row_prefix + part for part, _ in groupby(parts))
        for prefix in _announced(self.version, kind.table, prefixes, first_batch):
            for key, data in queries.rows(self.version, kind.table, prefix, after or None):
                yield key, decode_row(kind, data)

    def queued[RowT: Row](
        self, index: Index[RowT], subjects: Collection[bytes], kind: DueKind
    ) -> Iterator[tuple[bytes, RowT]]:
        """Yield (key, row) for the rows that an index lists under these subjects.

        Use this only for rows that always have a scheduled task of ``kind``. While the indexes are incomplete, it finds
        them through the task queue, which avoids scanning the table's finished rows.
        """
        if self.has_indexes:
            yield from self.indexed(index, subjects)
            return
        for reference in sorted({item.reference for item in self.scheduled(kind)}):
            for key, row in self.books.rows(index.row, index.row_prefix + reference):
                if any(each in subjects for each in index.subjects(self.books, key, row)):
                    yield key, row

    def scheduled(self, *kinds: DueKind) -> list[DueItem]:
        """Return the queued, postponed and parked tasks of these kinds, the earliest first, of all parties."""
        if self._queue is None:
            self._queue = list(self.task_keys())
        wanted = frozenset(kinds)
        return [DueItem.of(key) for key in self._queue if key[8] in wanted]

    def task_keys(
        self, after: bytes = b"", kinds: Collection[DueKind] = frozenset(DueKind), before_ms: int | None = None
    ) -> Iterator[bytes]:
        """Yield the keys of the queued, postponed and parked tasks of these kinds, in order after the key ``after``."""
        end = _AFTER_TASKS if before_ms is None else before_ms.to_bytes(8)

        def queued() -> Iterator[bytes]:
            last = after or None
            while page := self.version.scan(Table.DUE, b"", last, _TASKS_AT_ONCE):
                yield from [key for key, _ in page if key[8] in kinds]
                if len(page) < _TASKS_AT_ONCE or page[-1][0] >= end:
                    return
                if (last := page[-1][0])[8] not in kinds:  # Very many tasks share a time, such as a cut-off.
                    last = last[:9].ljust(len(last), b"\xff")

        def waiting(kind: type[PartRow]) -> Iterator[bytes]:
            rows = self.books.rows(kind, after=kind.key(after) if after else None)
            return (key[1 : 1 + Table.DUE.key_width] for key, _ in rows if key[1 + 8] in kinds)

        return takewhile(lambda key: key < end, merge(queued(), waiting(Postponed), waiting(Parked)))

    def require_account(self, account: bytes) -> None:
        if self.books.account(account) is None:
            raise NoView("unknown_account", f"there is no account {account.hex()}")

    def accounts(self, subject: bytes) -> list[bytes]:
        """Return the accounts of the party ``subject`` that the reader may know of; ``[subject]`` if it is no party."""
        self.require_account(subject)
        accounts = list(accounts_of(self.known, subject)) or [subject]
        if own := list(filter(self.scope.looks_through, sub_accounts_of(self.books, subject))):
            accounts[1:] = sorted([*accounts[1:], *own])
        return accounts

    def accounts_for(self, what: str, subject: bytes) -> list[bytes]:
        """Return a party's accounts, or raise NotEntitled unless the reader may read each of them.

        ``what`` is a phrase for the error message, such as ``the tasks of``.
        """
        accounts = self.accounts(subject)
        for account in accounts:
            self.scope.require(what, [account])
        return accounts

    def managed(self, accounts: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the sub-accounts of those omnibus accounts that the reader may look through, without a limit."""
        for omnibus in sorted(accounts):
            if any(sub_accounts_in(self.books, omnibus)) and self.scope.looks_through(omnibus):
                yield from (account for _, account in sub_accounts_in(self.books, omnibus))

    def with_managed(self, accounts: Collection[bytes]) -> set[bytes]:
        """Return a party's accounts and its customers' sub-accounts, for lists of the business that it signs.

        The view's row budget bounds their number.
        """
        return {*accounts, *self.managed(accounts)}

    def require_reader(self, account: bytes) -> None:
        """Raise NoView unless the session's key is in the current policy of the account that is named as the reader.

        That account must be a party, or belong to none. A party's other accounts are refused, because a custodian may
        have their keys, and would then see the party's holdings elsewhere.
        """
        self.scope.require_current()
        row = self.scope.books.account(account)
        if row is None or self.reader not in (key for key, _ in row.policy.keys):
            raise NoView("not_entitled", "this session's key is not a signing key of the account given as the reader")
        if self.scope.is_guest and is_supervisor(self.scope.books, account):
            raise NoView("not_entitled", "a regulator or auditor must be a member to look through accounts")
        if holder_of(self.scope.books, account) != account:
            raise NoView(
                "not_entitled",
                "the account given as the reader belongs to a party: give the party as the reader instead",
            )


def operations_of(fields: Fields) -> Iterator[Operation]:
    """Yield the operations of a query, which are given as their canonical arrays."""
    for data in fields.binaries("operations", most=_MAX_OPERATIONS):
        yield read_operation(decode(data, limit_bytes=_MAX_OPERATION_BYTES, what="operation"))


def optional(fields: Fields, name: str, width: int = 32) -> bytes:
    """Read an optional argument: exactly ``width`` bytes, or empty."""
    value = fields.binary(name, most=width)
    if value and len(value) != width:
        raise PeerFault(f"{name} has {len(value)} bytes, but must have {width} or be empty", code="malformed")
    return value
