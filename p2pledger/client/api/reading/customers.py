"""Reads the holdings that brokers keep for a customer."""

from __future__ import annotations

from collections import Counter

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.responses.customers import CustomerHolding, CustomerHoldings


async def fetch_customer_holdings(client: Queries, party: bytes) -> tuple[CustomerHolding, ...]:
    """Return a party's holdings at brokers."""
    answer = await fetch_all_pages(lambda after: client.view(CustomerHoldings, "customer_holdings", party, after))
    return answer.statement.lines


async def fetch_units_at_brokers(client: Queries, party: bytes, *, available: bool) -> dict[bytes, int]:
    """Return the sums of a party's free units at brokers, by asset; with ``available``, less the frozen ones."""
    sums = Counter[bytes]()
    for line in await fetch_customer_holdings(client, party):
        sums[line.asset] += line.free - line.frozen * available
    return sums
