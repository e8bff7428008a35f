"""The public interface of the state: immutable versions and writable branches.

A *version* is the roots of 64 trees and never changes; a *branch* is 64 roots that its one owner replaces. ``commit``
computes all hashes, so that readers of a version only ever read.

The rows of instructions may be stored in the records of their trades. ``trade_rows.py`` says which methods hide that.
"""

import itertools
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from types import TracebackType
from typing import Self

from p2pledger._reference import trade_rows
from p2pledger._reference.arguments import as_bytes, as_gas, as_index, as_limit, as_uint64, as_width, check_int
from p2pledger._reference.codec import decode_value, encode_value, has_shape
from p2pledger._reference.execute import (
    PLAIN_WIDTHS,
    TABLE_NATIVE,
    Undecided,
    execute_transaction,
    is_flagging,
    meets_flags,
)
from p2pledger._reference.pretrade import check_trades
from p2pledger._reference.scan import Columns
from p2pledger._reference.trade_records import pack_trades
from p2pledger._reference.tree import Tables, differences
from p2pledger._reference.values import (
    KEY_WIDTH_MAX,
    TABLES,
    UINT64_MAX,
    VALUE_SIZE_MAX,
    BranchInUse,
    Proof,
    StateReleased,
)


def empty_state(key_widths: Mapping[int, int]) -> Version:
    """Return a state without rows. ``key_widths`` maps each table (0 to 63) to its key width in bytes (1 to 128)."""
    widths = [0] * TABLES
    for table, width in key_widths.items():
        number = as_index(table, TABLES, "table")
        width = check_int(width, "key width")
        if not 1 <= width <= KEY_WIDTH_MAX:
            raise ValueError(f"key width must be 1 .. {KEY_WIDTH_MAX}, not {width}")
        widths[number] = width
    return Version(Tables(tuple(widths), [None] * TABLES, [0] * TABLES))


_generations = itertools.count(1)
_CHUNK_OVERHEAD = 16


def _check_scan(
    tables: Tables, table: int, prefix: bytes, after: bytes | None, limit: int
) -> list[tuple[bytes, bytes]]:
    number, is_view = trade_rows.resolve_table(tables, table)
    _, start = tables.check_prefix(number, prefix)
    cursor = None if after is None else as_width(after, tables.widths[number], "after")
    if is_view:
        return list(
            itertools.islice(trade_rows.iterate_rows(tables, number, start, cursor), min(as_limit(limit), 2**31 - 1))
        )
    return tables.scan(number, start, cursor, as_limit(limit))


def _get(tables: Tables, table: int, key: bytes) -> bytes | None:
    number, is_view = trade_rows.resolve_table(tables, table)
    _, key = tables.check_key(number, key)
    return trade_rows.get_row(tables, number, key) if is_view else tables.get(number, key)


def _has_any(tables: Tables, table: int, keys: Iterable[bytes]) -> bool:
    number = tables.check_table(table)
    return any(tables.get(*tables.check_key(number, key)) is not None for key in keys)


def _as_version(since: object) -> Version:
    if not isinstance(since, Version):
        raise TypeError(f"since must be a Version, not {type(since).__name__}")
    return since


class Version:
    """A frozen state. Any thread may read it, also while another writes on a branch of it."""

    __slots__ = ("__weakref__", "_generation", "_root", "_tables_or_none")

    def __init__(self, tables: Tables) -> None:
        if not isinstance(tables, Tables):
            raise TypeError("versions come from empty_state() and Branch.commit()")
        self._root = tables.root()
        self._tables_or_none: Tables | None = tables
        self._generation = next(_generations)

    def _tables(self) -> Tables:
        tables = self._tables_or_none
        if tables is None:
            raise StateReleased("this version of the state was released")
        return tables

    @property
    def generation(self) -> int:
        """The number of this version, unique in this process and ascending."""
        return self._generation

    def get(self, table: int, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        return _get(self._tables(), table, key)

    def has_any(self, table: int, keys: Iterable[bytes]) -> bool:
        """Return whether there is a row for one of these keys."""
        return _has_any(self._tables(), table, keys)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1000
    ) -> list[tuple[bytes, bytes]]:
        """Return up to `limit` (key, value) pairs with this prefix and a key above `after`, in ascending order."""
        return _check_scan(self._tables(), table, prefix, after, limit)

    def count(self, table: int) -> int:
        """Return the number of rows of a table."""
        tables = self._tables()
        return tables.counts[tables.check_table(table)]

    def root(self) -> bytes:
        """Return the state root: 32 bytes."""
        self._tables()
        return self._root

    def table_root(self, table: int) -> bytes:
        """Return the root of one table: 32 bytes, zeros if it is empty."""
        tables = self._tables()
        return tables.table_root(tables.check_table(table))

    def prove(self, table: int, key: bytes) -> Proof:
        """Return a proof that the key has its value, or that there is no such key."""
        tables = self._tables()
        return tables.prove(*tables.check_key(table, key))

    def check_trades(
        self, time_ms: int, venue: bytes, accounts: bytes, assets: bytes, amounts: bytes, by_firm: bool = False
    ) -> tuple[bytes, bytes]:
        """Run n pre-trade checks, on n x 32 bytes of accounts, n x 16 of assets and n x 8 of big-endian amounts.

        Return n one-byte verdicts, and n x 8 bytes of available amounts. Raises ValueError if the state has no market.
        With ``by_firm``, the limits of an account's firm apply too.
        """
        now_ms, asker = as_uint64(time_ms, "time_ms"), as_width(venue, 32, "venue")
        count = len(as_bytes(accounts, "accounts")) // 32
        who, what = as_width(accounts, 32 * count, "accounts"), as_width(assets, 16 * count, "assets")
        return check_trades(self._tables(), now_ms, asker, who, what, as_width(amounts, 8 * count, "amounts"), by_firm)

    def changes(
        self, since: Version, table: int, after: bytes | None = None, limit: int = 1000
    ) -> list[tuple[bytes, bytes | None, bytes | None]]:
        """Return up to `limit` rows in which a table differs from `since`, as (key, old value, new value).

        A value of None means that the row does not exist.

        Keys ascend, from the first above `after` on. The cost depends on the differences, not on the table's size:
        equal subtrees have equal hashes. The two versions need not descend from each other. If `since` lacks the table,
        every row is new.
        """
        tables, before = self._tables(), _as_version(since)._tables()
        number, is_view = trade_rows.resolve_table(tables, table)
        if before.widths[number] not in (0, tables.widths[number]):
            raise ValueError(f"table {number} has keys of other widths in the two versions")
        cursor = None if after is None else as_width(after, tables.widths[number], "after")
        if is_view:
            found = trade_rows.iterate_changes(before, tables, number, cursor)
        else:
            found = differences(before.rest(number, after=cursor), tables.rest(number, after=cursor))
        return list(itertools.islice(found, as_limit(limit)))

    def changed_tables(self, since: Version) -> list[int]:
        """Return the numbers of the tables that differ from those of `since`, ascending.

        Once there are records of trades, the three tables of instructions are listed together.
        """
        tables, before = self._tables(), _as_version(since)._tables()
        trades = trade_rows.TRADE_TABLES if trade_rows.records_may_differ(before, tables) else ()
        return [each for each in range(TABLES) if each in trades or tables.table_root(each) != before.table_root(each)]

    def size(self, table: int, prefix: bytes = b"") -> tuple[int, int]:
        """Return the number of rows with this prefix, and the bytes of their keys and values."""
        tables = self._tables()
        sizes = [len(key) + len(value) for key, value in tables.rows(*tables.check_prefix(table, prefix))]
        return len(sizes), sum(sizes)

    def export_chunk(self, table: int, after: bytes | None, limit_bytes: int) -> tuple[bytes, bytes] | None:
        """Return the snapshot chunk with the rows above `after`, and its last key; None if there are none.

        It has as many rows as fit into `limit_bytes`, and one at least. The chunk and each row count 16 bytes more.
        """
        tables = self._tables()
        number = tables.check_table(table)
        cursor = None if after is None else as_width(after, tables.widths[number], "after")
        left = as_index(limit_bytes, 2**32, "limit_bytes") - _CHUNK_OVERHEAD
        rows: list[tuple[bytes, bytes]] = []
        for key, value in tables.rows(number, after=cursor):
            left -= len(key) + len(value) + _CHUNK_OVERHEAD
            if rows and left < 0:
                break
            rows.append((key, value))
        return (encode_value((number, rows)), rows[-1][0]) if rows else None

    def branch(self) -> Branch:
        """Return a new branch that starts with this state."""
        tables = self._tables()
        return Branch(Tables(tables.widths, list(tables.tops), list(tables.counts)))

    def release(self) -> None:
        """Free this version's memory. Any later use raises StateReleased, but releasing it again is harmless."""
        self._tables_or_none = None


class Branch:
    """A state being written. It has one owner at a time; a second thread in it raises BranchInUse."""

    __slots__ = ("__weakref__", "_fees_taken", "_lock", "_matches_left", "_tables_or_none")

    def __init__(self, tables: Tables) -> None:
        if not isinstance(tables, Tables):
            raise TypeError("branches come from Version.branch()")
        self._tables_or_none: Tables | None = tables
        self._fees_taken = self._matches_left = 0
        self._lock = threading.Lock()

    @contextmanager
    def _owned(self) -> Iterator[Tables]:
        if not self._lock.acquire(blocking=False):
            raise BranchInUse("this branch is in use by another thread")
        try:
            if self._tables_or_none is None:
                raise StateReleased("this branch was committed or dropped")
            yield self._tables_or_none
        finally:
            self._lock.release()

    def get(self, table: int, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        with self._owned() as tables:
            return _get(tables, table, key)

    def has_any(self, table: int, keys: Iterable[bytes]) -> bool:
        """Return whether there is a row for one of these keys."""
        wanted = list(keys)
        with self._owned() as tables:
            return _has_any(tables, table, wanted)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1000
    ) -> list[tuple[bytes, bytes]]:
        """Return up to `limit` (key, value) pairs with this prefix and a key above `after`, in ascending order."""
        with self._owned() as tables:
            return _check_scan(tables, table, prefix, after, limit)

    def count(self, table: int) -> int:
        """Return the number of rows of a table."""
        with self._owned() as tables:
            return tables.counts[tables.check_table(table)]

    def put(self, table: int, key: bytes, value: bytes) -> None:
        """Sets the value of a key. Values have up to 16 MiB."""
        with self._owned() as tables:
            number, is_view = trade_rows.resolve_table(tables, table)
            _, row_key = tables.check_key(number, key)
            row_value = as_bytes(value, "value")
            if len(row_value) > VALUE_SIZE_MAX:
                raise ValueError(f"value must have at most {VALUE_SIZE_MAX} bytes")
            if is_view:
                trade_rows.put_row(tables, number, row_key, row_value)
            else:
                tables.put(number, row_key, row_value)

    def import_chunk(self, data: bytes, keeps_rows: bool = True) -> None:
        """Adds the rows of a snapshot chunk, which must follow all rows that are there.

        ValueError otherwise, and then some may have been added. Without `keeps_rows` the core may keep only hashes:
        after that, nothing but further chunks and `root` is meaningful.
        """
        with self._owned() as tables:
            malformed = ValueError("a chunk of a snapshot is malformed")
            chunk = as_bytes(data, "data")
            try:
                number, rows = decode_value(chunk)
            except ValueError, TypeError:
                raise malformed from None
            width = tables.widths[number] if type(number) is int and number < TABLES else 0
            row_shape = ("record", ("bytes", width, width), ("bytes", 0, VALUE_SIZE_MAX))
            if not width or not has_shape(rows, ("list", 1, len(chunk), False, row_shape)):
                raise malformed
            last = tables.last_key(number)
            for key, value in rows:
                if key <= last or any(tables.counts[number + 1 :]):
                    raise ValueError("the rows of a snapshot are not in order")
                tables.put(number, key, value)
                last = key

    def delete(self, table: int, key: bytes) -> bool:
        """Deletes a row; False if there is none."""
        with self._owned() as tables:
            number, is_view = trade_rows.resolve_table(tables, table)
            _, key = tables.check_key(number, key)
            return trade_rows.delete_row(tables, number, key) if is_view else tables.delete(number, key)

    def delete_prefix(self, table: int, prefix: bytes, limit: int | None = None) -> int:
        """Delete the first ``limit`` rows whose keys have this prefix, or all, and return their number."""
        with self._owned() as tables:
            return tables.delete_prefix(*tables.check_prefix(table, prefix), limit)

    def delete_below(self, table: int, key_prefix_exclusive: bytes, limit: int | None = None) -> int:
        """Delete up to ``limit`` rows whose keys are below the given key or prefix, and return their number."""
        with self._owned() as tables:
            return tables.delete_below(*tables.check_prefix(table, key_prefix_exclusive), limit)

    def root(self) -> bytes:
        """Return the state root: 32 bytes."""
        with self._owned() as tables:
            return tables.root()

    def table_root(self, table: int) -> bytes:
        """Return the root of one table: 32 bytes, zeros if it is empty."""
        with self._owned() as tables:
            return tables.table_root(tables.check_table(table))

    def prove(self, table: int, key: bytes) -> Proof:
        """Return a proof that the key has its value, or that there is no such key."""
        with self._owned() as tables:
            return tables.prove(*tables.check_key(table, key))

    @property
    def fees_taken(self) -> int:
        """The total fees that `execute_plain` has charged on this branch."""
        return self._fees_taken

    @property
    def dealings_written(self) -> bytes:
        """The instructions and offers that the last `execute_plain` wrote, except new offers.

        Each write has 37 bytes: the transaction's index (4), the table and the identifier. This core has none, since it
        leaves these operations to the rules.
        """
        return b""

    @property
    def dealings_moved(self) -> bytes:
        """The movements by which the last `execute_plain` settled instructions and took offers. This core has none.

        Each has 127 bytes: the transaction's index (4), the operation, the source and target buckets, the identifier of
        the instruction or offer, the asset, the deliverer, the receiver, and the amount (8).
        """
        return b""

    @property
    def matches_left(self) -> int:
        """The part of its `matches` budget that the last `execute_plain` left unused.

        This core uses none of it, since it leaves trading to the Python rules.
        """
        return self._matches_left

    @property
    def rules_named(self) -> tuple[tuple[int, str], ...]:
        """The (index, rule name) of each transaction that the last `execute_plain` refused by a named rule.

        It is always empty in this core.
        """
        return ()

    @property
    def calls_run(self) -> tuple[int, int, bytes, bytes]:
        """The number, gas, event bytes and records of the program calls in the last `execute_plain`.

        This core runs none.
        """
        return 0, 0, b"", b""

    def execute_plain(
        self,
        columns: Columns,
        start: int,
        height: int,
        replay_window: int,
        fee: int,
        codes: bytearray,
        time_ms: int | None = None,
        rules_version: int = 1,
        surcharges: int = 0,
        matches: int = 0,
        gas: tuple[int, int, int, int, int, int, bytes] | None = None,
    ) -> int:
        """Executes the maximal run of plain transactions from index `start` by the protocol's rules.

        Writes 4 bytes per decided transaction i to codes[4 * i:] (code and operation, big-endian 16-bit numbers)
        and returns the index of the first transaction that it cannot decide, or columns.count. It cannot decide one
        with an operation other than 1 to 3, one that meets an account or asset whose flags are not 0, and one that
        meets a row that is not of version 1. Such a transaction leaves no trace. `fee` is that of one operation;
        what the payers paid is added to `fees_taken`, and is the caller's to give to somebody. Rows of REPLAY that have
        expired are the caller's to delete. `rules_version` is the block's; no transaction that needs more is decided.

        Given the block's time, the compiled core also handles standing offers, and assets with holder rules or
        permissions, unless a market rule intervenes. This core leaves them all to the Python rules.

        `surcharges` is 0 where there are none, 1 while their budget lasts and 2 once it is spent
        (market/execution/surcharges.py). No core decides a transaction that bears one. With 2 the compiled core also
        answers `block_full` where the rules would.

        `matches` is what is left of the block's budget for trading orders (`MatchBudget` in market/rule.py).
        With `gas` (`GasBudget.to_core_tuple` in market/gas.py) the compiled core also executes plain calls of programs.
        """
        with self._owned() as tables:
            if not isinstance(columns, Columns):
                raise TypeError(f"columns must be Columns, not {type(columns).__name__}")
            first = as_index(start, columns.count + 1, "start")
            at_height, window = as_uint64(height, "height"), as_uint64(replay_window, "replay_window")
            due = as_uint64(fee, "fee")
            if time_ms is not None:
                time_ms = as_uint64(time_ms, "time_ms")
            rules = as_uint64(rules_version, "rules_version")
            has_surcharges = as_index(surcharges, 3, "surcharges") != 0
            self._matches_left = as_uint64(matches, "matches")
            if gas is not None:
                as_gas(gas)
            if not isinstance(codes, bytearray):
                raise TypeError(f"codes must be a bytearray, not {type(codes).__name__}")
            if len(codes) < 4 * columns.count:
                raise ValueError(f"codes must have {4 * columns.count} bytes, not {len(codes)}")
            for table, width in PLAIN_WIDTHS.items():
                if tables.widths[table] != width and (due or table != TABLE_NATIVE):
                    raise ValueError(f"table {table} must have keys of {width} bytes")
            if is_flagging(tables):
                return first
            room = UINT64_MAX  # for what is paid in this call: no state that grew by the rules exceeds it
            for i in range(first, columns.count):
                row = columns._rows[i]
                if not row.plain or row.rules_version > rules:
                    return i
                if has_surcharges and row.is_simple and meets_flags(tables, columns.data, row):
                    return i
                try:
                    code, operation, paid = execute_transaction(
                        tables, columns.data, row, at_height, window, due, room, time_ms, rules
                    )
                except Undecided:
                    return i
                room -= paid
                self._fees_taken += paid
                codes[4 * i : 4 * i + 4] = code.to_bytes(2, "big") + operation.to_bytes(2, "big")
            return columns.count

    def settle_due(self, height: int, time_ms: int, budget: int, rules_version: int = 1) -> tuple[int, bytes]:
        """Run the due scheduled tasks in order, until one needs the Python rules or their cost reaches the budget.

        Return the cost, and the movements in the format of `dealings_moved`. This core runs none, and leaves all tasks
        to the Python rules.
        """
        with self._owned():
            for name, value in (("height", height), ("time_ms", time_ms), ("budget", budget)):
                as_uint64(value, name)
            as_uint64(rules_version, "rules_version")
        return 0, b""

    def record_holders(
        self, action: bytes, asset: bytes, ratio: tuple[int, int, int], after: bytes, limit: int
    ) -> tuple[int, bytes, int, int]:
        """Record the entitlements of up to `limit` holders of an asset, starting after an account (and customer).

        It stops at a holder with omnibus shares. `ratio` is an entitlement's numerator, denominator and rounding.
        Return the number of holders, the last account, the number of new rows, and the sum of their entitlements. This
        core leaves all holders to the Python rules.
        """
        with self._owned():
            return 0, b"", 0, 0

    def pay_holders(
        self,
        action: bytes,
        money: bytes,
        payer: bytes,
        ratio: tuple[int, int, int],
        funds: int,
        after: bytes,
        limit: int,
    ) -> tuple[int, bytes, int, bytes]:
        """Credit up to `limit` holders of record, with at most `funds` in total.

        It stops at a holder with flags or customers. Return the number of holders, the last account, the total, and
        each credited account with its amount. The caller takes the total from the payer. This core leaves all holders
        to the Python rules.
        """
        with self._owned():
            return 0, b"", 0, b""

    def convert_holders(
        self,
        outturns: Iterable[tuple[bytes, tuple[int, int, int], tuple[int, int, int] | None]],
        payer: bytes,
        only_counts: bool,
        after: bytes,
        limit: int,
    ) -> tuple[int, bytes, tuple[int, ...], bytes]:
        """Convert up to `limit` holdings into the outturns of a reorganisation.

        It stops at a holding with encumbered units, omnibus shares or flags. An outturn is an asset, a ratio, and None
        for the whole part or a ratio for the remainder. The first outturn replaces the holding.

        Return the number of holdings, the last account, the sums of the old units and of each outturn, and each account
        with these amounts. This core leaves all holdings to the Python rules.
        """
        with self._owned():
            return 0, b"", (0, *(0 for _ in outturns)), b""

    def savepoint(self) -> Version:
        """Return a version with the branch's present rows. The branch stays open."""
        with self._owned() as tables:
            return Version(Tables(tables.widths, list(tables.tops), list(tables.counts)))

    def restore(self, savepoint: Version) -> None:
        """Replaces all rows by those of a version."""
        other = _as_version(savepoint).branch()
        with self._owned():
            self._tables_or_none = other._tables_or_none

    def sweep(
        self, table: int, after: bytes, time_ms: int, before_ms: int, budget: int, entries: bytes = b""
    ) -> tuple[int, bytes, int, list[bytes]]:
        """Continue the retention sweep of a table after a key, or from the start if the key is empty.

        It stops at a row that needs the Python rules. Return the cost, the last key that is done, the earliest end time
        of a kept row, and the retired leaves. This core leaves all rows to the Python rules.

        With `entries` of the index of settled instructions, it visits their rows instead, and returns the last entry
        that is done.
        """
        as_bytes(entries, "entries")
        with self._owned() as tables:
            _, after = tables.check_key(table, after) if after else tables.check_prefix(table, after)
            for name, value in (("time_ms", time_ms), ("before_ms", before_ms), ("budget", budget)):
                as_uint64(value, name)
        return 0, after, 2**64 - 1, []

    def pack_trades(self, parent: Version) -> None:
        """Write the instructions that are new or changed since `parent` into the records of their trades.

        No row that `get` returns changes (trade_records.py).
        """
        older = _as_version(parent)
        with self._owned() as tables:
            pack_trades(tables, older._tables())

    def index_instructions(self, before: Version, after: Version, asset_cursor: bytes = b"") -> bool:
        """Update the instruction indexes from the changes between two versions. Return False if the caller must do it.

        The indexes by asset take only the rows up to `asset_cursor`, a table and key. This core always returns False
        (see market/features/indexes/maintenance.py).
        """
        versions = _as_version(before), _as_version(after)
        as_bytes(asset_cursor, "asset_cursor")
        with self._owned():
            for version in versions:
                version.root()
        return False

    def commit(self) -> Version:
        """Freezes the branch into a version. The branch is closed after it."""
        with self._owned() as tables:
            self._tables_or_none = None
            return Version(tables)

    def drop(self) -> None:
        """Throws the branch away. Dropping a closed branch is fine."""
        if not self._lock.acquire(blocking=False):
            raise BranchInUse("this branch is in use by another thread")
        try:
            self._tables_or_none = None
        finally:
            self._lock.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.drop()
