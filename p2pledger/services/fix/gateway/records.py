"""The gateway's rows in the FIX store. Requests stay for ever, so a session's identifier is never used twice."""

from __future__ import annotations

from dataclasses import dataclass, fields
from enum import IntEnum
from operator import attrgetter
from typing import Any, Final

import msgpack

from p2pledger.engine.storage.errors import WrongStore
from p2pledger.services.fix.message import Fields, Message
from p2pledger.services.fix.store import Store

_TABLES: Final = """
gateway_tenants (tenant TEXT PRIMARY KEY, network BLOB, account BLOB) WITHOUT ROWID
gateway_cursors (tenant TEXT, account BLOB, cursor TEXT, PRIMARY KEY (tenant, account)) WITHOUT ROWID
gateway_usage (session TEXT PRIMARY KEY, bytes INTEGER) WITHOUT ROWID
gateway_replaced (tenant TEXT, current BLOB, first BLOB, PRIMARY KEY (tenant, current)) WITHOUT ROWID"""
_INDEXES: Final = """
UNIQUE INDEX IF NOT EXISTS gateway_references ON gateway_requests (session, kind, reference)
INDEX IF NOT EXISTS gateway_waiting ON gateway_requests (session, state, number) WHERE state < 2
INDEX IF NOT EXISTS gateway_unanswered ON gateway_requests (chain, number) WHERE state < 4
INDEX IF NOT EXISTS gateway_made ON gateway_requests (record) WHERE length(record)
INDEX IF NOT EXISTS gateway_open ON gateway_orders (tenant, current) WHERE length(current)"""

_ROW_BYTES: Final = 1_024
"""An estimate of a request's other columns, its answer, its order and their indexes."""
_BEHIND_HELD: Final = """state = 0 AND chain AND (
EXISTS (SELECT 1 FROM gateway_requests AS first WHERE first.number = gateway_requests.chain AND first.state = -1) OR
type != 'F' AND EXISTS (SELECT 1 FROM gateway_requests AS other
    WHERE other.state < 4 AND other.chain = gateway_requests.chain AND other.state = -1))"""
"""A queued request waits for a held one about its order or trade. A cancellation waits only for the order itself."""


class State(IntEnum):
    """The progress of a request. The store's indexes name these numbers."""

    HELD = -1
    """Its transaction was refused without a trace on the ledger, so it may still be executed."""
    QUEUED = 0
    SIGNED = 1
    """Its transaction is stored, and may have been submitted."""
    EXECUTED = 2
    """Its execution has not come from the stream yet."""
    REFUSED = 3
    """Its answer waits for earlier reports about its order."""
    ANSWERED = 4


@dataclass(slots=True)
class Request:
    """A message of type D, F, G, AE or J. ``reference`` is its identifier, which is unique in ``session`` and ``kind``.

    ``chain`` is the number of the request that began its order or trade. ``record`` is the trading order or the
    instruction that it makes, and ``target`` the one that it cancels, replaces or allocates. ``is_pipelined``: an
    earlier request of the same round makes that target. ``cause`` and ``text`` explain a refusal, which with
    ``awaits_end`` is sent after the order's last report, and of a held request when its transaction has expired.
    ``answer`` is kept for a resent request.
    ``received_ms`` of a message that arrives as a resend is when the client first sent it.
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


@dataclass(slots=True)
class Order:
    """An order as its session has been told. ``number`` is that of its NewOrderSingle.

    ``terms`` are the fields of its last accepted request that reports repeat. ``current`` is its trading order on the
    ledger while that is open. ``status`` is an OrdStatus, and ``text`` says why it ended.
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

    @property
    def has_ended(self) -> bool:
        return self.status not in ("A", "0", "1")


def packed(message: Message) -> bytes:
    """Return a message as the store keeps it."""

    def plain(each: Fields) -> dict[int, Any]:
        return {tag: value if isinstance(value, str) else [*map(plain, value)] for tag, value in each.items()}

    return bytes(msgpack.packb([message.type, plain(message), plain(message.header)]))


def unpacked(data: bytes) -> Message:
    return Message(*msgpack.unpackb(data, strict_map_key=False))


_NAMES: Final = {Request: "gateway_requests", Order: "gateway_orders"}
_COLUMNS: Final = {kind: [field.name for field in fields(kind)] for kind in _NAMES}
_VALUES: Final = {kind: attrgetter(*columns) for kind, columns in _COLUMNS.items()}
_SAVE: Final = {
    kind: f"INSERT OR REPLACE INTO {name} VALUES ({', '.join('?' * len(_COLUMNS[kind]))})"
    for kind, name in _NAMES.items()
}


class Records:
    """The rows of one tenant. Writing needs a transaction of the store."""

    def __init__(self, store: Store, tenant: str) -> None:
        self._db, self._tenant = store.db, tenant
        with store.transaction() as db:
            for kind, name in _NAMES.items():
                columns = ", ".join(_COLUMNS[kind][1:])
                db.execute(f"CREATE TABLE IF NOT EXISTS {name} (number INTEGER PRIMARY KEY, {columns})")
            for table in _TABLES.strip().splitlines():
                db.execute(f"CREATE TABLE IF NOT EXISTS {table}")
            for index in _INDEXES.strip().splitlines():
                db.execute(f"CREATE {index}")

    def claim(self, network: bytes, account: bytes) -> None:
        """Bind the tenant to a network and a party. Raises WrongStore if it had others."""
        self._db.execute("INSERT OR IGNORE INTO gateway_tenants VALUES (?, ?, ?)", (self._tenant, network, account))
        found = self._db.execute("SELECT network, account FROM gateway_tenants WHERE tenant = ?", (self._tenant,))
        if found.fetchone() != (network, account):
            what = f"the store knows {self._tenant} in another network, or as another party"
            raise WrongStore(what, hint="Give it a new comp_id, or use a new store")

    def is_claimed(self) -> bool:
        return bool(self._db.execute("SELECT 1 FROM gateway_tenants WHERE tenant = ?", (self._tenant,)).fetchone())

    def save(self, row: Request | Order) -> None:
        self._db.execute(_SAVE[type(row)], _VALUES[type(row)](row))

    def next_number(self) -> int:
        return int(self._db.execute("SELECT coalesce(max(number), 0) + 1 FROM gateway_requests").fetchone()[0])

    def charge(self, request: Request) -> int:
        """Count a new request in its session's quota, and return the bytes that the earlier ones have used."""
        found = self._db.execute("SELECT bytes FROM gateway_usage WHERE session = ?", (request.session,)).fetchone()
        used = int(found[0]) if found else 0
        total = used + len(request.message) + _ROW_BYTES
        self._db.execute("INSERT OR REPLACE INTO gateway_usage VALUES (?, ?)", (request.session, total))
        return used

    def _requests(self, condition: str, *values: object) -> list[Request]:
        return [Request(*row) for row in self._db.execute(f"SELECT * FROM gateway_requests WHERE {condition}", values)]

    def request(self, number: int) -> Request:
        return self._requests("number = ?", number)[0]

    def named(self, session: str, kind: int, reference: str) -> Request | None:
        return next(iter(self._requests("session = ? AND kind = ? AND reference = ?", session, kind, reference)), None)

    def maker_of(self, record: bytes) -> Request | None:
        """Return the request that makes a trading order or an instruction."""
        return next(iter(self._requests("length(record) AND record = ? AND tenant = ?", record, self._tenant)), None)

    def waiting(self, session: str, state: State, limit: int) -> list[Request]:
        """Return a session's oldest requests that are held, queued or signed; not those that wait for a held one."""
        condition = f"state < 2 AND session = ? AND state = ? AND NOT ({_BEHIND_HELD}) ORDER BY number LIMIT ?"
        return self._requests(condition, session, state, limit)

    def count_waiting(self, session: str) -> int:
        found = self._db.execute("SELECT count(*) FROM gateway_requests WHERE state < 2 AND session = ?", (session,))
        return int(found.fetchone()[0])

    def unanswered(self, chain: int) -> list[Request]:
        return self._requests("state < 4 AND chain = ? ORDER BY number", chain)

    def order(self, number: int) -> Order:
        return Order(*self._db.execute("SELECT * FROM gateway_orders WHERE number = ?", (number,)).fetchone())

    def open_order(self, current: bytes) -> Order | None:
        found = "SELECT * FROM gateway_orders WHERE length(current) AND tenant = ? AND current = ?"
        row = self._db.execute(found, (self._tenant, current)).fetchone()
        return row and Order(*row)

    def accounts_in_use(self) -> set[bytes]:
        """Return the accounts for which reports are still to come."""
        found = self._db.execute(
            "SELECT account FROM gateway_orders WHERE length(current) AND tenant = ?1 UNION "
            "SELECT account FROM gateway_requests WHERE state < 4 AND state IN (-1, 1, 2) AND tenant = ?1",
            (self._tenant,),
        )
        return {account for (account,) in found if account}

    def cursor(self, account: bytes) -> str:
        found = "SELECT cursor FROM gateway_cursors WHERE tenant = ? AND account = ?"
        return str((self._db.execute(found, (self._tenant, account)).fetchone() or ("",))[0])

    def set_cursor(self, account: bytes, cursor: str) -> None:
        self._db.execute("INSERT OR REPLACE INTO gateway_cursors VALUES (?, ?, ?)", (self._tenant, account, cursor))

    def first_of(self, current: bytes) -> bytes:
        """Return the first trading order of a chain of replacements that did not come by FIX."""
        found = "SELECT first FROM gateway_replaced WHERE tenant = ? AND current = ?"
        return bytes((self._db.execute(found, (self._tenant, current)).fetchone() or (current,))[0])

    def set_first(self, current: bytes, first: bytes | None) -> None:
        self._db.execute("DELETE FROM gateway_replaced WHERE tenant = ? AND current = ?", (self._tenant, current))
        if first is not None:
            self._db.execute("INSERT INTO gateway_replaced VALUES (?, ?, ?)", (self._tenant, current, first))
