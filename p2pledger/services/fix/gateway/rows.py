"""The gateway's requests and orders: the changing ones in memory, all others in tables of the FIX store.

A request changes four times within milliseconds, and its table has five indexes. So a transaction of the store writes
all rows that it has changed as one entry of a journal, which makes them as durable as the tables would. Rows move to
the tables later, the oldest entries first, and mostly once. A start moves the whole journal.

Memory has every row whose newest version is in the journal, and every unanswered request. It decides where both have a
row. Rows are immutable tuples there, so a reader gets its own copy and a rollback restores the previous one.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass, fields
from enum import IntEnum
from operator import attrgetter, itemgetter
from typing import Any, Final

import msgpack

from p2pledger.engine.server.loop.resources import cache_kib
from p2pledger.services.fix.store import Store

_INDEXES: Final = """
UNIQUE INDEX IF NOT EXISTS gateway_references ON gateway_requests (session, kind, reference)
INDEX IF NOT EXISTS gateway_unanswered ON gateway_requests (chain, number) WHERE state < 4
INDEX IF NOT EXISTS gateway_made ON gateway_requests (record) WHERE length(record)
INDEX IF NOT EXISTS gateway_open ON gateway_orders (tenant, current) WHERE length(current)"""
_ROWS_PER_UNANSWERED: Final = 4
"""The number of rows that stay in the journal for each unanswered request.

Two are the request's own, and two allow for another request that is answered meanwhile. With fewer, a request would be
moved to the tables before its last change.
"""
_MOVED_AT_ONCE: Final = 2_048
"""The number of journal rows that are moved to the tables in one batch, which takes about 25 ms.

Batching is faster because the rows share index pages.
"""
_MAX_JOURNAL_BYTES: Final = 64 * 2**20
_CACHE_KIB: Final = 65_536
_ADAPTERS: Final[dict[str, Callable[[Any], object]]] = {"bytes": bytearray, "int": int, "bool": int}

type Row = tuple[Any, ...]
"""The fields of a ``Request`` or an ``Order``."""


MASS_CANCEL: Final = -1
ON_DISCONNECT: Final = -2
"""The ``kind`` values of the requests that the gateway makes itself.

A client's request has the tag of its identifier as its kind.
"""


class State(IntEnum):
    """The progress of a request. The store's indexes name these numbers."""

    URGENT = -2
    """The request is a queued cancellation that the gateway made itself. It overtakes the other queued requests."""
    HELD = -1
    """The request's transaction was refused without a record on the ledger, so it may still be executed."""
    QUEUED = 0
    SIGNED = 1
    """The request's transaction is stored, and may have been submitted."""
    EXECUTED = 2
    """The request was executed, and the stream has not delivered its execution yet."""
    REFUSED = 3
    """The request was refused, and its answer waits for earlier reports about its order."""
    ANSWERED = 4


@dataclass(slots=True)
class Request:
    """A stored request: a message of type D, F, G, q, AE or J.

    ``reference`` is its key (``identifiers.py``), which is unique within ``session`` and ``kind``. ``chain`` is the
    number of the request that began its order or trade. ``record`` is the trading order or instruction that it creates,
    and ``target`` the one that it cancels, replaces or allocates. ``is_pipelined`` means that an earlier request of the
    same round creates the target.

    ``cause`` and ``text`` explain a refusal. With ``awaits_end``, the refusal is sent after the order's last report. A
    held request's refusal is sent when its transaction has expired. ``answer`` is kept in case the request is resent.
    ``digest`` is empty if ``message`` is the one that was received. For a resent message, ``received_ms`` is when the
    client first sent it.

    ``is_routed`` is false if the header names no firm or desk. ``is_reduced_to_fills`` marks a replacement (G) that
    leaves no open quantity, and so is signed as a cancellation. ``affected`` counts the orders of a mass cancel (q).

    New fields go last and need a default, which is used for rows that earlier releases stored.
    """

    number: int
    tenant: str
    session: str
    kind: int
    reference: str
    digest: bytes
    received_ms: int
    message: bytes
    chain: int = 0
    state: int = State.QUEUED
    account: bytes = b""
    record: bytes = b""
    target: bytes = b""
    is_pipelined: bool = False
    signed: bytes = b""
    transaction_id: bytes = b""
    cause: str = ""
    text: str = ""
    awaits_end: bool = False
    answer: bytes = b""
    type: str = ""
    is_routed: bool = True
    is_reduced_to_fills: bool = False
    affected: int = 0

    @property
    def identifier(self) -> str:
        """The request's ClOrdID, TradeReportID or AllocID."""
        return self.reference.rpartition("\x01")[2].partition("\x02")[0]

    @property
    def ends_order(self) -> bool:
        return self.type == "F" or self.is_reduced_to_fills


@dataclass(slots=True)
class Order:
    """An order, as last reported to its session. ``number`` is the request number of its NewOrderSingle.

    ``terms`` are the fields that every report copies from the order's last accepted request, and ``parties`` the
    parties that every fill copies. ``current`` is the id of its trading order on the ledger while that is open.
    ``status`` is an OrdStatus, and ``text`` says why the order ended.
    """

    number: int
    tenant: str
    session: str
    order_id: str
    terms: bytes
    status: str = "A"
    current: bytes = b""
    account: bytes = b""
    book: bytes = b""
    filled: str = "0"
    remaining: str = "0"
    average_price: str = "0"
    text: str = ""
    ended_ms: int = 0
    parties: bytes = b""

    @property
    def has_ended(self) -> bool:
        return self.status not in ("A", "0", "1")


_ANSWERED: Final = int(State.ANSWERED)
REQUEST_ROW: Final = attrgetter(*(field.name for field in fields(Request)))
ORDER_ROW: Final = attrgetter(*(field.name for field in fields(Order)))


def _picker(kind: type[Any], *names: str) -> itemgetter[Any]:
    return itemgetter(*map([field.name for field in fields(kind)].index, names))


_NAME: Final = _picker(Request, "session", "kind", "reference")
_OWNER: Final = _picker(Request, "tenant", "session", "chain")
"""Picks the tenant, session and chain from a request's row. These columns never change."""
_PROGRESS: Final = _picker(Request, "state", "record", "message")
_ABSENT: Final = _ANSWERED, b"", b""
_TYPE: Final = _picker(Request, "type")
_SESSION: Final = _picker(Order, "session")
_CURRENT: Final = _picker(Order, "tenant", "current")


class Queue:
    """The numbers of a session's unanswered requests by state, and the size of their messages."""

    def __init__(self) -> None:
        self.numbers: dict[int, set[int]] = {state: set() for state in State if state != State.ANSWERED}
        self.size_bytes = 0


class _Table:
    """The in-memory part of an SQLite table.

    ``rows`` has the rows in memory, by number. ``entries`` has the journal entry of each row that is not written to the
    table yet.
    """

    def __init__(self, store: Store, name: str, kind: type[Any]) -> None:
        columns = [field.name for field in fields(kind)]
        store.db.execute(f"CREATE TABLE IF NOT EXISTS {name} (number INTEGER PRIMARY KEY, {', '.join(columns[1:])})")
        present = len(store.db.execute(f"PRAGMA table_info({name})").fetchall())
        for new in fields(kind)[present:]:
            default = store.db.execute("SELECT quote(?)", (new.default,)).fetchone()[0]
            store.db.execute(f"ALTER TABLE {name} ADD COLUMN {new.name} DEFAULT {default}")
        self.name, self.defaults = name, [field.default for field in fields(kind)]
        self.insert = f"INSERT OR REPLACE INTO {name} VALUES ({', '.join('?' * len(columns))})"
        self._adapters = [_ADAPTERS.get(str(field.type)) for field in fields(kind)]
        self.rows: dict[int, Row] = {}
        self.entries: dict[int, int] = {}
        self.changed: dict[int, None] = {}
        """The numbers of the rows that the running transaction has saved, even if a nested one was rolled back."""

    def bound(self, numbers: Iterable[int]) -> Iterator[Row]:
        """Return these rows converted to the types that sqlite3 binds directly, which is faster than an adapter."""
        columns = zip(self._adapters, zip(*map(self.rows.__getitem__, numbers), strict=True), strict=False)
        return zip(*[map(adapt, column) if adapt else column for adapt, column in columns], strict=True)


class Rows:
    """The rows of all tenants. Saving needs a transaction of the store."""

    def __init__(self, store: Store) -> None:
        self.store, self._db = store, store.db
        self._by_name: dict[Hashable, int] = {}
        self._by_record: dict[Hashable, int] = {}
        self._by_current: dict[Hashable, int] = {}
        self._by_chain: dict[int, set[int]] = {}
        """The numbers of the unanswered requests, by chain."""
        self._queues: defaultdict[str, Queue] = defaultdict(Queue)
        self._unanswered = self._journal_bytes = self._last_entry = 0
        self._journal: deque[tuple[int, int, list[list[int]]]] = deque()
        """Each entry's number, its size, and the numbers of its rows in each table."""
        self._db.execute(f"PRAGMA cache_size = -{cache_kib(_CACHE_KIB)}")
        with store.transaction() as db:
            self._requests = _Table(store, "gateway_requests", Request)
            self._orders = _Table(store, "gateway_orders", Order)
            self._tables = self._requests, self._orders
            db.execute("CREATE TABLE IF NOT EXISTS gateway_journal (number INTEGER PRIMARY KEY, data BLOB)")
            db.execute("DROP INDEX IF EXISTS gateway_waiting")
            for index in _INDEXES.strip().splitlines():
                db.execute(f"CREATE {index}")
            for (data,) in db.execute("SELECT data FROM gateway_journal ORDER BY number"):
                for table, rows in zip(self._tables, msgpack.unpackb(data), strict=True):
                    db.executemany(table.insert, (row + table.defaults[len(row) :] for row in rows))
            db.execute("DELETE FROM gateway_journal")
            self.last_number: int = db.execute("SELECT coalesce(max(number), 0) FROM gateway_requests").fetchone()[0]
            for row in db.execute("SELECT * FROM gateway_requests INDEXED BY gateway_unanswered WHERE state < 4"):
                self._put_request(row[0], row)

    # Writing

    def save_request(self, row: Row) -> None:
        self._requests.changed[number := row[0]] = None
        self.store.changed(self._write_entry, self._put_request, number, self._put_request(number, row))
        if number > self.last_number:
            self.last_number = number

    def save_order(self, row: Row) -> None:
        self._orders.changed[number := row[0]] = None
        self.store.changed(self._write_entry, self._put_order, number, self._put_order(number, row))

    def _put_request(self, number: int, row: Row | None) -> Row | None:
        """Replace a request in memory, or remove it. Return the previous row."""
        rows = self._requests.rows
        old = rows.get(number)
        if row is None:
            if old is None:  # A commit has failed after moving it.
                return None
            del self._by_name[_NAME(rows.pop(number))]
        else:
            rows[number] = row
            if old is None:
                self._by_name[_NAME(row)] = number
        known: Any = row or old
        tenant, session, chain = _OWNER(known)
        old_state, old_record, old_message = _ABSENT if old is None else _PROGRESS(old)
        state, record, message = _ABSENT if row is None else _PROGRESS(row)
        if record != old_record:
            self._by_record.pop((tenant, old_record), None)
            if record:
                self._by_record[tenant, record] = number
        queue = self._queues[session]
        if old_state != _ANSWERED:
            queue.numbers[old_state].remove(number)
            queue.size_bytes -= len(old_message)
        if state != _ANSWERED:
            queue.numbers[state].add(number)
            queue.size_bytes += len(message)
            if old_state == _ANSWERED:
                self._unanswered += 1
                self._by_chain.setdefault(chain, set()).add(number)
        elif old_state != _ANSWERED:
            self._unanswered -= 1
            self._by_chain[chain].remove(number)
            if not self._by_chain[chain]:
                del self._by_chain[chain]
        return old

    def _put_order(self, number: int, row: Row | None) -> Row | None:
        if (old := self._orders.rows.pop(number, None)) is not None:
            self._by_current.pop(_CURRENT(old), None)
        if row is not None:
            self._orders.rows[number] = row
            if (key := _CURRENT(row))[1]:
                self._by_current[key] = number
        return old

    def _write_entry(self) -> None:
        """Append the changed rows to the journal, as the last step of a transaction."""
        numbers = [[*filter(table.rows.__contains__, table.changed)] for table in self._tables]
        changed = [[*map(table.rows.__getitem__, own)] for table, own in zip(self._tables, numbers, strict=True)]
        data, self._last_entry = msgpack.packb(changed), self._last_entry + 1
        self._db.execute("INSERT INTO gateway_journal VALUES (?, ?)", (self._last_entry, data))
        for table, own in zip(self._tables, numbers, strict=True):
            table.entries.update(dict.fromkeys(own, self._last_entry))
            table.changed.clear()
        self._journal.append((self._last_entry, len(data), numbers))
        self._journal_bytes += len(data)
        kept = _ROWS_PER_UNANSWERED * self._unanswered
        if self._journal_rows > kept + _MOVED_AT_ONCE or self._journal_bytes > _MAX_JOURNAL_BYTES:
            self._move(kept)

    @property
    def _journal_rows(self) -> int:
        return len(self._requests.entries) + len(self._orders.entries)

    def _move(self, kept: int) -> None:
        """Move the oldest journal entries into the tables, until the journal has at most ``kept`` rows.

        The journal must also end up within half of its size limit.
        """
        moved: tuple[list[int], list[int]] = [], []
        entry = 0
        while self._journal and (self._journal_rows > kept or self._journal_bytes > _MAX_JOURNAL_BYTES // 2):
            entry, size_bytes, numbers = self._journal.popleft()
            self._journal_bytes -= size_bytes
            for table, own, found in zip(self._tables, numbers, moved, strict=True):
                for number in own:
                    if table.entries[number] == entry:
                        del table.entries[number]
                        found.append(number)
        for table, found in zip(self._tables, moved, strict=True):
            self._db.executemany(table.insert, table.bound(sorted(found)))
        self._db.execute("DELETE FROM gateway_journal WHERE number <= ?", (entry,))
        for number in moved[0]:
            if _PROGRESS(self._requests.rows[number])[0] == _ANSWERED:
                self._put_request(number, None)
        for number in moved[1]:
            self._put_order(number, None)

    # Reading

    def _find(self, table: _Table, number: int | None, condition: str, *values: object) -> Row | None:
        """Return the row ``number`` from memory or, if that is None, the stored row that meets ``condition``.

        A stored row is skipped if memory has a newer version of it.
        """
        if number is not None:
            return table.rows[number]
        # Most look-ups are for a new name. Each column would cost time even without a row.
        for (stored,) in self._db.execute(f"SELECT number FROM {table.name} WHERE {condition}", values).fetchall():
            if stored not in table.rows:
                return self._stored(table, stored)
        return None

    def _stored(self, table: _Table, number: int) -> Row:
        row: Row = self._db.execute(f"SELECT * FROM {table.name} WHERE number = ?", (number,)).fetchone()
        return row

    def request(self, number: int) -> Row:
        return self._requests.rows.get(number) or self._stored(self._requests, number)

    def order(self, number: int) -> Row:
        return self._orders.rows.get(number) or self._stored(self._orders, number)

    def named(self, *name: object) -> Row | None:
        return self._find(self._requests, self._by_name.get(name), "session = ? AND kind = ? AND reference = ?", *name)

    def maker_of(self, *key: object) -> Row | None:
        condition = "length(record) AND tenant = ? AND record = ?"
        return self._find(self._requests, self._by_record.get(key), condition, *key)

    def open_order(self, *key: object) -> Row | None:
        condition = "length(current) AND tenant = ? AND current = ?"
        return self._find(self._orders, self._by_current.get(key), condition, *key)

    def queue(self, session: str) -> Queue:
        return self._queues[session]

    def of_chain(self, chain: int) -> Iterable[int]:
        """Return the numbers of the unanswered requests about an order or a trade."""
        return self._by_chain.get(chain, ())

    def open_orders(self, tenant: str, session: str) -> set[int]:
        """Return the numbers of a session's orders that are in a book, or on their way there."""
        stored = "SELECT number FROM gateway_orders WHERE length(current) AND tenant = ? AND session = ?"
        found = {number for (number,) in self._db.execute(stored, (tenant, session)) if number not in self._orders.rows}
        found.update(number for number in self._by_current.values() if _SESSION(self._orders.rows[number]) == session)
        unanswered = (number for numbers in self._queues[session].numbers.values() for number in numbers)
        return found.union(number for number in unanswered if _TYPE(self._requests.rows[number]) == "D")

    def accounts_in_use(self, tenant: str) -> set[bytes]:
        """Return the accounts that still await reports."""
        stored = "SELECT number, account FROM gateway_orders WHERE length(current) AND tenant = ?"
        found = {account for number, account in self._db.execute(stored, (tenant,)) if number not in self._orders.rows}
        orders = (Order(*row) for row in self._orders.rows.values())
        found.update(each.account for each in orders if each.current and each.tenant == tenant)
        requests = (Request(*row) for row in self._requests.rows.values())
        in_flight = State.HELD, State.SIGNED, State.EXECUTED
        found.update(each.account for each in requests if each.state in in_flight and each.tenant == tenant)
        return found - {b""}
