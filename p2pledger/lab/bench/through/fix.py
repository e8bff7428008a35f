"""One FIX 4.4 session over TLS with the venue's gateway process. A call ends with the first report on its request."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Final

import trio

from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.through.calls import HOST, Call, Interface, serving
from p2pledger.lab.bench.venue import VENUE
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder, Side
from p2pledger.primitives.text.prices import price_text
from p2pledger.services.fix.gateway.starter import CERTIFICATE_FILE, PASSWORD_FILE, write_starter
from p2pledger.services.fix.initiator import Client, connect
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.settings import Settings

_COMP_ID: Final = "BENCH"
_MAX_OPEN_REQUESTS: Final = 1_024
"""The maximum number of unanswered requests: twice the number that the FIX gateway processes at once."""
_ACCOUNT, _CL_ORD_ID, _ORDER_QTY, _ORD_TYPE, _ORIG_CL_ORD_ID, _PRICE = 1, 11, 38, 40, 41, 44
_SIDE, _SYMBOL, _TEXT, _TRANSACT_TIME, _EXEC_TYPE = 54, 55, 58, 60, 150
_EXECUTION_REPORT, _REJECTED, _LIMIT = "8", "8", "2"
_PENDING: Final = ("A", "6")


class _Trader:
    def __init__(self, client: Client, parties: Mapping[bytes, str], books: Mapping[bytes, str]) -> None:
        self._client, self._parties, self._books = client, parties, books
        self._entered: dict[bytes, dict[int, str]] = {}
        """For each order entered, the FIX fields that a request to cancel it must repeat."""
        self._open: dict[str, trio.Event] = {}

    def prepare(self, order: Order) -> Call:
        [request] = SignedTransaction.decode(order.data).transaction.operations
        if isinstance(request, CancelTradingOrder):
            fields = self._entered.pop(request.order) | {_ORIG_CL_ORD_ID: _reference(request.order)}
            return partial(self._query, "F", _reference(order.id), fields)
        assert isinstance(request, EnterTradingOrder), "the plan admits only the workload orders"
        side = "1" if request.side is Side.BUY else "2"
        fields = {_ACCOUNT: self._parties[request.by], _SYMBOL: self._books[request.book], _SIDE: side}
        self._entered[request.id] = fields
        terms = {_ORDER_QTY: str(request.quantity), _ORD_TYPE: _LIMIT, _PRICE: price_text(request.price)}
        return partial(self._query, "D", _reference(request.id), fields | terms)

    async def _query(self, kind: str, reference: str, fields: Mapping[int, str]) -> tuple[int, int]:
        answered = self._open[reference] = trio.Event()
        self._client.send(Message(kind, {_CL_ORD_ID: reference, **fields, _TRANSACT_TIME: datetime.now(UTC)}))
        await answered.wait()
        return 0, 0

    async def listen(self) -> None:
        """Receive the reports. Raises P2PLedgerError for any rejection, since every message of the flow is valid."""
        while True:
            report = await self._client.receive()
            if report.type != _EXECUTION_REPORT or report.get(_EXEC_TYPE) == _REJECTED:
                raise P2PLedgerError("the FIX gateway rejected a message", why=report.get(_TEXT), code="run_failed")
            if report.get(_EXEC_TYPE) not in _PENDING and report.get(_CL_ORD_ID) in self._open:
                self._open.pop(report.get(_CL_ORD_ID)).set()


def _reference(identifier: bytes) -> str:
    return identifier[:10].hex()


@asynccontextmanager
async def fix(cluster: Cluster, parties: Mapping[bytes, str], books: Mapping[bytes, str]) -> AsyncIterator[Interface]:
    """Start a gateway as ``p2pledger fix init`` configures it, and log on."""
    folder = cluster.directory.parent / "gateway"
    config = await trio.to_thread.run_sync(
        write_starter, folder, cluster.directory, VENUE.name, _COMP_ID, "4.4", (), "", 0
    )
    password = (folder / PASSWORD_FILE).read_text(encoding="ascii").strip()
    settings = Settings("FIX.4.4", _COMP_ID, VENUE.name, password=password, reset_on_logon=True)
    tls = ssl.create_default_context(cafile=folder / CERTIFICATE_FILE)
    async with (
        serving(folder / "log", "fix", "serve", str(config)) as (pid, port),
        connect(HOST, port, settings, tls=tls) as client,
        trio.open_nursery() as nursery,
    ):
        trader = _Trader(client, parties, books)
        nursery.start_soon(trader.listen)
        yield Interface(trader.prepare, _MAX_OPEN_REQUESTS, pid)
        nursery.cancel_scope.cancel()
