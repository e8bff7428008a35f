"""The low-level client: it submits transactions, waits for their outcomes, and runs queries.

    async with Client.connect("127.0.0.1", port, genesis, keypair) as client:
        outcome = await client.transact([Transfer(alice, bob, asset, 5)], alice, [keypair])

        submitted = await client.submit([transaction])
        outcomes = await client.wait_settled([transaction_id], timeout_s=5)
        outcomes = await client.submit_and_wait([transaction], timeout_s=5)
        holdings = await client.holdings(account)

If the session is lost, ``transact`` and ``submit_and_wait`` resubmit the same bytes to another node, so nothing is paid
twice. Transactions without a known outcome are in ``client.unfinished``, and ``await client.finish()`` waits for them.
A transaction with an idempotency key (``once``) takes effect once, whichever process repeats it:

    client.keep_outbox("orders.outbox")
    outcome = await client.transact([Transfer(alice, bob, asset, 5)], alice, [keypair], once="T-17")
    outcome.check()  # raises Refused if the transaction failed

A client trusts the nodes that it is given, and checks only that they are validators. For proof, request a ``row`` or a
``block`` and verify its certificates. ``p2pledger.connect`` also finds other nodes, and has enough validators confirm
what they say (``engine/rpc/witnesses.py``).

Reads come from a node that is current. Otherwise the client moves to another node, or raises ``StaleAnswer``.

``wait_settled`` may be called late: the newest 65,536 outcomes are in memory, and older ones are looked up.

Under engines with slow finality, ``follow`` reports progress:

    async for news in await client.follow():
        ...  # ProgressStatus.PENDING, REVERTED, PENDING, CONFIRMED, and finally settled
"""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager

from p2pledger.client.api.sending.deliveries import ReliableSubmitter
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Value
from p2pledger.primitives.schema.field_types import Reference
lazy from p2pledger.client.api.reading.index import Earlier, open_historical
lazy from p2pledger.client.api.reading.retired import (
    fetch_record_proof,
    fetch_retired_view,
    fetch_settled_movements,
    open_history,
)
lazy from p2pledger.primitives.responses.executions import BookBars, BookTrades
lazy from p2pledger.primitives.responses.history import INDEX_FALLBACK_CODES
lazy from p2pledger.primitives.responses.views import Settled


class Client(ReliableSubmitter):
    """A session with a node. Any number of tasks of one Trio run may use it at the same time."""

    def at(self, at: str | int) -> AbstractAsyncContextManager[Earlier]:
        """Query an earlier state: ``async with client.at("2026-03-02") as past``.

        ``at`` is a height, a time (``2026-03-02T17:00+08:00``), or a date, which means its end. Raises RequestFailed
        ``no_index`` if no node has an index.
        """
        return open_historical(self, at)

    async def view[T](self, kind: type[T], name: str, *arguments: Value) -> Viewed[T]:
        """Return the response of a view. A record that has retired comes from an index, at its last height.

        Without an index, raises RequestFailed ``retired`` if the node knows that the record has retired.
        """
        try:
            return await super().view(kind, name, *arguments)
        except RequestFailed as error:
            if error.code not in INDEX_FALLBACK_CODES:
                raise
            refusal = error
        return await fetch_retired_view(self, refusal, kind, name, arguments)

    @checks_arguments
    async def book_trades(self, book: Reference, *, limit: int = 100, after: bytes = b"") -> Viewed[BookTrades]:
        """Return a page of up to 1,000 anonymous trades of a book, the newest first. It needs an index."""
        async with open_history(self, await self.final_height()) as past:
            return await past.book_trades(book, limit=limit, after=after)

    @checks_arguments
    async def book_bars(self, book: Reference, *, interval_s: int = 0, limit: int = 100) -> Viewed[BookBars]:
        """Return the newest bars of a book's trades, as ``Earlier.book_bars`` does. It needs an index."""
        async with open_history(self, await self.final_height()) as past:
            return await past.book_bars(book, interval_s=interval_s, limit=limit)

    @checks_arguments
    async def settled(self, height: int, *, skip: int = 0) -> Viewed[Settled]:
        """Return a page of up to 1,000 movements by instructions, escrows, payments and crossings in a block.

        If some of them may have retired, an index answers. Without one, raises RequestFailed ``retired``.
        """
        return await fetch_settled_movements(self, await super().settled(height, skip=skip), skip)

    @checks_arguments
    async def record_proof(self, identifier: bytes) -> bytes:
        """Return the file that proves a retired record of any kind. ``p2pledger.check_record`` verifies it.

        Raises RequestFailed ``unknown_record``, ``not_entitled``, ``no_index``, ``index_behind`` or ``wrong_engine``.
        """
        return await fetch_record_proof(self, identifier)
