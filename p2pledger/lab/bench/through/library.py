"""One process with one ``Ledger``, which concurrent tasks call with names and decimal amounts."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.through.calls import Call, Interface
from p2pledger.lab.bench.venue import WITHIN_S
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder, Side
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.schemas import operation_name

_TASKS: Final = 256


@asynccontextmanager
async def library(
    cluster: Cluster, parties: Mapping[bytes, str], books: Mapping[bytes, str]
) -> AsyncIterator[Interface]:
    """Provide the library as an interface. ``parties`` and ``books`` have the names that a user would write."""

    class Known(Names):
        def party_name(self, account: bytes) -> str | None:
            return parties.get(account)  # Without a search through all of them.

    ledger = await cluster.ledger()
    names = Known(decimals=await all_decimals(ledger.client))
    await ledger.holdings(cluster.nodes[0])  # The client has started before the window opens.

    def prepare(order: Order) -> Call:
        return partial(_outcome, _method(ledger, order, names, books))

    yield Interface(prepare, _TASKS)


async def _outcome(method: Callable[..., Awaitable[Outcome]]) -> tuple[int, int]:
    outcome = await method(timeout_s=WITHIN_S)
    return outcome.height, outcome.code


def _method(
    ledger: Ledger, order: Order, names: Names, books: Mapping[bytes, str]
) -> Callable[..., Awaitable[Outcome]]:
    """Return the call that a user would make. Salts are passed on, so that records keep their identifiers."""
    operations = SignedTransaction.decode(order.data).transaction.operations
    written: list[dict[str, Any]] = [format_operation_fields(each, names) for each in operations]
    first = written[0]
    match operations:
        case (Transfer() as one, Transfer() as other) if (one.source, one.target) == (other.target, other.source):
            terms = first["source"], first["target"], first["asset"], first["amount"]
            return partial(ledger.trade, *terms, price=f"{written[1]['amount']} {written[1]['asset']}")
        case (Transfer(),):
            return partial(ledger.transfer, first["source"], first["target"], first["asset"], first["amount"])
        case (EnterTradingOrder() as entry,):
            enter = ledger.buy if entry.side is Side.BUY else ledger.sell
            return partial(
                enter, first["by"], books[entry.book], entry.quantity, price=first["price"], salt=first["salt"]
            )
        case (CancelTradingOrder(),):
            return partial(ledger.cancel_trading_order, first["order"], by=first["by"])
        case (only,):
            return partial(ledger.do, operation_name(type(only)), **first)
    named = [(operation_name(type(each)), fields) for each, fields in zip(operations, written, strict=True)]
    return partial(ledger.all_of, named)
