"""The market's rules that validators cannot apply inside a pool, because they do not know the parties.

The keeper runs the ledger's own conditions on rows that it reads from a node. From its own node it reads single rows.
From another party's node it reads the same whole tables for every leg, so that this node learns nothing about the
parties.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.confidential.reading import fetch_whole_table
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions import claims, permissions
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.orders import OrderRow, name_of
from p2pledger.market.conditions.parties import holder_of, party_of
from p2pledger.market.conditions.pools import keeper_of
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.market.confidential import pooled_asset
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.reasons import Reason

_ALWAYS: Final = (
    *(Table.ACCOUNTS, Table.ASSETS, Table.PARTIES, Table.OWNERS, Table.PERMISSIONS, Table.INSTRUMENTS),
    *(Table.GOVERNANCE, Table.HOLDER_RULES, Table.CLAIMS, Table.TRUSTED, Table.ORDERS),
)
_WITH_ORDERS: Final = (Table.HOLDINGS, Table.LOCKS, Table.ENCUMBRANCES, Table.ORDERS_OVER, Table.PARTY_ACCOUNTS)


class Rows:
    """A node's state as a synchronous ``Readable``. Only the functions that ``run`` calls may read it."""

    def __init__(self, client: Client, *, is_own_node: bool) -> None:
        self._client, self._is_own_node = client, is_own_node
        self._height = -1
        self._tables: dict[int, list[tuple[bytes, bytes]]] = {}
        self._wanted: set[int] = set(_ALWAYS)

    async def run[T](self, height: int, rule: Callable[[Books], T]) -> T:
        """Call ``rule`` in a thread on a ledger state that is no older than ``height``, and return its result."""
        if not self._is_own_node and height != self._height:
            tables = {table: await self._whole(table) for table in sorted(self._wanted)}
            if tables[Table.ORDERS]:
                tables |= {table: await self._whole(table) for table in _WITH_ORDERS if table not in tables}
            self._tables, self._height = tables, height
        try:
            return await trio.to_thread.run_sync(rule, Books(self))
        except AssertionError as error:  # Rows of two heights may contradict each other.
            self._height = -1
            raise P2PLedgerError("the state changed while it was read", why=str(error)) from error

    async def _whole(self, table: int) -> list[tuple[bytes, bytes]]:
        try:
            return list((await fetch_whole_table(self._client, table)).items())
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            what, why = (
                "on a closed network, the keeper must run its own node",
                "other nodes do not let it read the tables that its compliance checks need",
            )
            raise BadConfiguration(what, why=why, hint="Run a validator or a reader", code=error.code) from None

    def get(self, table: int, key: bytes) -> bytes | None:
        return next((row for _, row in self.scan(table, key, limit=1)), None)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        if table == Table.BENEFICIARIES:  # No node hands these out. They only narrow what an order holds in public.
            return []
        if self._is_own_node:
            width = KEY_WIDTHS[table]
            first = int.from_bytes(prefix.ljust(width, b"\0"), "big")
            start = max(after or b"", (first - 1).to_bytes(width, "big") if first else b"")
            page = list(trio.from_thread.run(lambda: self._client.rows(table, after=start, limit=limit)).lines)
        else:
            if table not in self._tables:
                self._wanted.add(table)
                self._tables[table] = trio.from_thread.run(self._whole, table)
            rows = self._tables[table]
            at = bisect_left(rows, prefix, key=lambda row: row[0])
            at = max(at, bisect_right(rows, after or b"", key=lambda row: row[0]))
            page = rows[at : at + limit]
        return list(takewhile(lambda row: row[0].startswith(prefix), page))


@dataclass(frozen=True, slots=True)
class Payment:
    """A leg as the keeper sees it. ``amount`` leaves the sender's notes, and ``remaining`` unfrozen units stay."""

    asset: bytes
    sender: bytes
    receiver: bytes
    amount: int
    remaining: int


def signer_of(books: Books, account: bytes) -> bytes:
    """Return the account whose keys act for an owner of notes: the owner, or the keeper of a pool's account."""
    asset = pooled_asset(account)
    return keeper_of(books, asset) if asset and books.account(account) else account


def require_allowed(books: Books, block: BlockContext, payment: Payment) -> None:
    """Check a confidential payment against the market's rules.

    Raises Refused as the ledger would for a public transfer.
    """
    asset, sender, receiver = payment.asset, payment.sender, payment.receiver
    require_unheld(books, block, asset, sender, payment.remaining)
    if receiver != sender:
        signer = signer_of(books, sender)
        # A pool's account pays only income and principal, and an expelled member still receives its debts.
        require_unexpelled(books, [signer] if pooled_asset(sender) else [signer, receiver])
        require_no_program(books, receiver)
        permissions.require(books, block, signer, Transfer.code, asset=asset, amount=payment.amount)
        if holder_of(books, receiver) != holder_of(books, sender):
            claims.validate(books, block, asset, holder_of(books, receiver))


def require_unheld(books: Books, block: BlockContext, asset: bytes, account: bytes, remaining: int) -> None:
    """Raise Refused ``order_stops`` if a payment would spend units that a regulatory order holds.

    The account's held public units and its ``remaining`` units in notes must together cover the orders.
    """
    party, quantities = party_of(books, account), {}
    for identifier, order in books.rows(OrderRow):
        covers = order.account == account if order.account else bool(order.party) and order.party == party
        if covers and order.asset in (b"", asset) and order.power is not Power.RELEASE:
            if order.stands_at(block.time_ms):
                if order.takes or not order.quantity:
                    raise Refused(Reason.ORDER_STOPS, rule=name_of(identifier))
                quantities[identifier] = order.quantity
    if quantities:
        public = sum(held.amount for held in holds_on(books, block, asset, account) if held.order in quantities)
        if public + remaining < sum(quantities.values()):
            raise Refused(Reason.ORDER_STOPS, rule=name_of(min(quantities)))
