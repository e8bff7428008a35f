"""The workload *orders*: brokers enter and cancel trading orders in a venue's books (``load/order_flow.py``).

Only the chain knows the sequence of the messages, and so their trades. After the window they are read from the blocks
and matched again. Holdings, open quantities and the number of trades must be those of that recount.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.block_contents import fetch_transactions
from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.venue import VENUE, VENUE_ACCOUNT, VenueDesk
from p2pledger.lab.load.books import Books
from p2pledger.lab.load.order_flow import LOT, TICK, OrderFlow, Recount
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade, World
from p2pledger.market.features.exchange.rows import BookRow, Ticker
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder, SetBook, Side, book_id
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation

_MAX_OPENING_ORDERS: Final = 20_000
NO_TRADE: Final = Trade.plain("", "", "", 0, "", price=0)
Send = Callable[[Sequence[Order]], Awaitable[None]]


class OrderFlowDesk(VenueDesk):
    """Lists each security, signs the flow, and recounts its trades."""

    def __init__(self, cluster: Cluster, world: World, valid_until: int, seed: int) -> None:
        super().__init__(cluster, world, valid_until)
        self._money = world.moneys[0][0]
        self._securities = {book_id(VENUE_ACCOUNT, each.isin): each.asset("CSDC") for each in world.instruments}
        self._brokers = {genesis_account_id(name): name for name in world.brokers}
        self._flow = OrderFlow(list(self._securities), list(self._brokers), seed)
        self._opening_orders = 0

    @property
    def symbols(self) -> dict[bytes, str]:
        """The symbol of each book."""
        return {book: text.partition("@")[0] for book, text in self._securities.items()}

    async def prepare(self, count: int, send: Send | None = None) -> None:
        """Set up the order books for a run of ``count`` messages. Raise P2PLedgerError if the ledger refuses a step.

        ``send``, if given, enters the initial resting orders. It is needed for an interface that can cancel only orders
        which it has entered itself.
        """
        await self._open_market()
        books = [
            SetBook(VENUE_ACCOUNT, text.partition("@")[0], asset_id(text), asset_id(self._money), TICK, LOT)
            for text in self._securities.values()
        ]
        await self._send([self._signed([book], VENUE.name) for book in books], "the books were not opened")
        self._opening_orders = min(count // 4 + 1, _MAX_OPENING_ORDERS)
        if send is not None:
            await send([self._order(each) for each in self._flow.opening(self._opening_orders)])
            return
        by_broker = defaultdict(list)
        for order in self._flow.opening(self._opening_orders):
            by_broker[self._brokers[order.by]].append(order)
        size = min(32, self._cluster.genesis.parameters.max_operations)
        signed = [
            self._signed(orders[at : at + size], broker)
            for broker, orders in by_broker.items()
            for at in range(0, len(orders), size)
        ]
        await self._send(signed, "the opening orders were not entered")

    def orders(self) -> Iterator[Order]:
        return map(self._order, self._flow.messages())

    def _order(self, message: EnterTradingOrder | CancelTradingOrder) -> Order:
        identifier, data = self._signed([message], self._brokers[message.by])
        return Order(NO_TRADE, identifier, self._valid_until, data)

    def _holder(self, account: bytes) -> str:
        """Return the name under which the independent books keep an account."""
        return self._brokers[account]

    def _enter(self, operations: Sequence[Operation], books: Books) -> bool:
        """Book a transaction's operations other than trading orders, and return whether it counts as part of the load.

        This is a hook for subclasses.
        """
        return False

    async def recount(self, client: Client, books: Books, heights: range, committed: int) -> list[str]:
        """Match the orders of these blocks again, and enter the trades into ``books``.

        Return a message for each difference from the ledger, apart from the holdings.
        """
        recount, trades, messages, faults = Recount(self._money), Counter[str](), -self._opening_orders, []
        for height in heights:
            for signed, code in await fetch_transactions(client, client.genesis, await client.block(height)):
                operations = () if code else signed.transaction.operations
                messages += bool(operations) and self._enter(operations, books)
                for message in operations:
                    messages += isinstance(message, EnterTradingOrder | CancelTradingOrder)
                    if isinstance(message, EnterTradingOrder):
                        trader = self._holder(message.account or message.by)
                        for trade in recount.enter(message, trader, self._securities[message.book]):
                            books.settle(trade)
                            trades[trade.source] += 1
                    elif isinstance(message, CancelTradingOrder) and not recount.cancel(message.order):
                        faults = [
                            (
                                f"block {height} cancels a trading order that the benchmark's own count does not show "
                                "as open"
                            )
                        ]
        if messages != committed:
            faults.append(f"the blocks have {messages:,} order messages, but the clients saw {committed:,} committed")
        for book, security in self._securities.items():
            row = (await client.row(Ticker.table, Ticker.key(book))).value
            ticker = Ticker.decode(row) if row else Ticker()
            lot = BookRow.decode((await client.row(BookRow.table, BookRow.key(book))).value or b"").lot
            actual = ticker.trades, ticker.bid_lots * lot, ticker.ask_lots * lot
            expected = trades[security], *(recount.open_units[security, side] for side in Side)
            if actual != expected:
                faults.append(
                    f"{security}: trades, bids and asks are {actual} on the ledger, {expected} by the recount"
                )
        return faults
