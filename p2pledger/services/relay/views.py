"""The views of links and of trades across ledgers, and a wait for new blocks on several ledgers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.responses.cross_ledger import (
    AwaitedVotes,
    CrossTrade,
    CrossTrades,
    LedgerLinks,
    TradeVotes,
)

_MAX_VOTES: Final = 1_000


def hash_of(client: Queries) -> bytes:
    """Return the hash by which links and terms name a ledger."""
    return client.genesis.founding.hash


async def links_of(client: Queries) -> Viewed[LedgerLinks]:
    return await client.view(LedgerLinks, "ledger_links")


async def awaited_from(client: Queries, ledger: bytes) -> Viewed[AwaitedVotes]:
    """Return the open earmarks that wait for the vote of another ledger."""
    return await fetch_all_pages(lambda after: client.view(AwaitedVotes, "awaited_votes", ledger, after))


async def votes_on(client: Queries, trades: Sequence[bytes]) -> list[int]:
    """Return the ledger's ``TradeVote`` on each trade, or 0."""
    votes: list[int] = []
    for first in range(0, len(trades), _MAX_VOTES):
        page = tuple(trades[first : first + _MAX_VOTES])
        votes += (await client.view(TradeVotes, "trade_votes", page)).statement.votes
    if len(votes) != len(trades):
        raise PeerFault(f"a query for {len(trades)} votes was answered with {len(votes)}", code="malformed")
    return votes


async def trade_on(client: Queries, trade: bytes) -> Viewed[CrossTrade]:
    return await client.view(CrossTrade, "cross_trade", trade)


async def open_trades(client: Queries, account: bytes = b"") -> Viewed[CrossTrades]:
    return await fetch_all_pages(lambda after: client.view(CrossTrades, "cross_trades", account, after))


async def next_block_of_any(heights: Mapping[Client, int]) -> None:
    """Return when one of the ledgers has a final block above its height or a session fails, or after two seconds."""

    async def wait(client: Client) -> None:
        with suppress(P2PLedgerError):  # The caller's next query meets the same failure.
            await client.next_block(heights[client])
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for client in heights:
            nursery.start_soon(partial(wait, client))
