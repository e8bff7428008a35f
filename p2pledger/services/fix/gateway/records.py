"""A tenant's rows in the FIX store. Requests stay for ever, so that a repeated identifier is always recognised."""

from __future__ import annotations

from hashlib import sha256
from itertools import islice
from typing import Any, Final

import msgpack

from p2pledger.engine.storage.errors import WrongStore
from p2pledger.primitives.market.definitions import FIX_BYLAW, Definition, read_definitions
from p2pledger.services.fix.gateway.rows import ORDER_ROW, REQUEST_ROW, Order, Request, Row, Rows, State
from p2pledger.services.fix.message import Fields, Message
from p2pledger.services.fix.tags import Tag

_TABLES: Final = """
gateway_tenants (tenant TEXT PRIMARY KEY, network BLOB, account BLOB) WITHOUT ROWID
gateway_cursors (tenant TEXT, account BLOB, cursor TEXT, PRIMARY KEY (tenant, account)) WITHOUT ROWID
gateway_usage (session TEXT PRIMARY KEY, bytes INTEGER) WITHOUT ROWID
gateway_replaced (tenant TEXT, current BLOB, first BLOB, PRIMARY KEY (tenant, current)) WITHOUT ROWID"""

_MAY_CHANGE: Final = Tag.TransactTime, Tag.Text
"""The fields that may differ between a request and its repetition."""
_ROW_BYTES: Final = 1_024
"""The estimated bytes that a request takes besides its message: other columns, its answer, its order and indexes."""


def _plain(group: Fields) -> dict[int, Any]:
    return group.values


_pack: Final = msgpack.Packer(default=_plain).pack


def packed(message: Message) -> bytes:
    """Serialise a message for the store."""
    data: bytes = _pack((message.type, message.values, message.header.values))
    return data


def unpacked(data: bytes) -> Message:
    kind, body, header = msgpack.unpackb(data, strict_map_key=False)
    if header or list in map(type, body.values()):
        return Message(kind, body, header)
    return Message.of(kind, body, header)


def _content(fields: Fields) -> list[tuple[int, object]]:
    return [
        (tag, value if isinstance(value, str) else [*map(_content, value)])
        for tag, value in sorted(fields.items())
        if tag not in _MAY_CHANGE
    ]


def digest_of(message: Message) -> bytes:
    """Hash the fields that a repetition must share with its request, including their positions in groups."""
    return sha256(repr((message.type, _content(message))).encode()).digest()[:16]


def digest_of_request(request: Request) -> bytes:
    return request.digest or digest_of(unpacked(request.message))


def _request(row: Row | None) -> Request | None:
    return None if row is None else Request(*row)


class Records:
    """The rows of one tenant. Each read returns a copy. Writing needs a transaction of the store."""

    def __init__(self, rows: Rows, tenant: str) -> None:
        self._rows, self.store, self._db, self._tenant = rows, rows.store, rows.store.db, tenant
        self._used: dict[str, int] = {}
        """Each session's used quota in bytes, for the sessions that the running transaction has charged."""
        with rows.store.transaction() as db:
            for table in _TABLES.strip().splitlines():
                db.execute(f"CREATE TABLE IF NOT EXISTS {table}")

    def claim(self, network: bytes, account: bytes) -> None:
        """Bind the tenant's rows to a network and a party. Raises WrongStore if they belong to another."""
        self._db.execute("INSERT OR IGNORE INTO gateway_tenants VALUES (?, ?, ?)", (self._tenant, network, account))
        self.check_claim(network, account)

    def check_claim(self, network: bytes, account: bytes) -> None:
        found = self._db.execute("SELECT network, account FROM gateway_tenants WHERE tenant = ?", (self._tenant,))
        if found.fetchone() not in (None, (network, account)):
            what = f"the store has tenant {self._tenant} recorded for another network or another party"
            raise WrongStore(what, hint="Give it a new comp_id, or use a new store")

    def is_claimed(self) -> bool:
        return bool(self._db.execute("SELECT 1 FROM gateway_tenants WHERE tenant = ?", (self._tenant,)).fetchone())

    def save(self, row: Request | Order) -> None:
        if type(row) is Request:
            self._rows.save_request(REQUEST_ROW(row))
        else:
            self._rows.save_order(ORDER_ROW(row))

    def next_number(self) -> int:
        return self._rows.last_number + 1

    def charge(self, request: Request) -> int:
        """Count a new request in its session's quota, and return the bytes that the earlier ones have used."""
        session = request.session
        if (used := self._used.get(session)) is None:
            found = self._db.execute("SELECT bytes FROM gateway_usage WHERE session = ?", (session,)).fetchone()
            used = int(found[0]) if found else 0
        self._used[session] = used + len(request.message) + _ROW_BYTES
        self.store.changed(self._write_usage, self._used.__setitem__, session, used)
        return used

    def _write_usage(self) -> None:
        self._db.executemany("INSERT OR REPLACE INTO gateway_usage VALUES (?, ?)", self._used.items())
        self._used.clear()

    def request(self, number: int) -> Request:
        return Request(*self._rows.request(number))

    def named(self, session: str, kind: int, reference: str) -> Request | None:
        return _request(self._rows.named(session, int(kind), reference))

    def maker_of(self, record: bytes) -> Request | None:
        """Return the request that creates a trading order or an instruction."""
        return _request(self._rows.maker_of(self._tenant, record))

    def in_state(self, session: str, state: State) -> set[int]:
        """Return the numbers of a session's unanswered requests in a state. The result is the live set, not a copy."""
        return self._rows.queue(session).numbers[state]

    def waiting(self, session: str, state: State, limit: int) -> list[Request]:
        """Return a session's oldest requests in a state, except those that are blocked by a held request."""
        requests = map(self.request, sorted(self.in_state(session, state)))
        if state not in (State.QUEUED, State.URGENT) or not (held := self.in_state(session, State.HELD)):
            return list(islice(requests, limit))

        def is_free(request: Request) -> bool:
            """Return whether a request can proceed: no request about its order or trade is in the state ``HELD``.

            A cancellation (F) waits only if the request that entered the order is held.
            """
            others = () if request.type == "F" or not request.chain else self._rows.of_chain(request.chain)
            return request.chain not in held and held.isdisjoint(others)

        return list(islice(filter(is_free, requests), limit))

    def backlog(self, session: str) -> tuple[int, int, int]:
        """Return how many requests of a session lack an outcome, how many lack an answer, and the bytes of those."""
        queue = self._rows.queue(session)
        urgent, held, queued, signed, executed, refused = map(len, queue.numbers.values())
        waiting = urgent + held + queued + signed
        return waiting, waiting + executed + refused, queue.size_bytes

    def unanswered(self, chain: int) -> list[Request]:
        numbers = self._rows.of_chain(chain)
        return [*map(self.request, sorted(numbers))] if numbers else []

    def order(self, number: int) -> Order:
        return Order(*self._rows.order(number))

    def open_order(self, current: bytes) -> Order | None:
        row = self._rows.open_order(self._tenant, current)
        return None if row is None else Order(*row)

    def open_orders(self, session: str, before: int) -> list[int]:
        """Return the numbers of a session's open and pending orders that came before a request, the oldest first."""
        return sorted(filter(before.__gt__, self._rows.open_orders(self._tenant, session)))

    def accounts_in_use(self) -> set[bytes]:
        """Return the accounts that still await reports."""
        return self._rows.accounts_in_use(self._tenant)

    def cursor(self, account: bytes) -> str:
        found = "SELECT cursor FROM gateway_cursors WHERE tenant = ? AND account = ?"
        return str((self._db.execute(found, (self._tenant, account)).fetchone() or ("",))[0])

    def set_cursor(self, account: bytes, cursor: str) -> None:
        self._db.execute("INSERT OR REPLACE INTO gateway_cursors VALUES (?, ?, ?)", (self._tenant, account, cursor))

    def voted_definitions(self) -> tuple[Definition, ...]:
        """Return the rulebook's FIX definitions as last read. They are stored like a cursor, under the bylaw's name."""
        return read_definitions(FIX_BYLAW, self.cursor(FIX_BYLAW.encode()))

    def set_voted_definitions(self, voted: tuple[Definition, ...]) -> None:
        self.set_cursor(FIX_BYLAW.encode(), " ".join(map(str, voted)))

    def first_of(self, current: bytes) -> bytes:
        """Return the first order in the chain of replacements that led to ``current``.

        This serves orders that were not entered by FIX.
        """
        found = "SELECT first FROM gateway_replaced WHERE tenant = ? AND current = ?"
        return bytes((self._db.execute(found, (self._tenant, current)).fetchone() or (current,))[0])

    def set_first(self, current: bytes, first: bytes | None) -> None:
        self._db.execute("DELETE FROM gateway_replaced WHERE tenant = ? AND current = ?", (self._tenant, current))
        if first is not None:
            self._db.execute("INSERT INTO gateway_replaced VALUES (?, ?, ?)", (self._tenant, current, first))
