"""A sale across two small ledgers, and its relayer."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from p2pledger import LinkedLedgers

BOND = "CND100000017@CSDC"
SALE = (f"securities: broker-1 -> broker-2 50 {BOND}", "cash: broker-2 -> broker-1 5012.50 CNY@ICBC")
SMALL = {"validators": 1, "seed": 7, "processes": False}


@asynccontextmanager
async def relaying(linked: LinkedLedgers, by: str = "broker-8") -> AsyncIterator:
    relayer = await linked.relayer(by)
    async with trio.open_nursery() as nursery:
        await nursery.start(relayer.run)
        yield relayer
        nursery.cancel_scope.cancel()


async def earmarked(linked: LinkedLedgers, *legs: str):
    terms = await linked.terms(*legs)
    for on in ("securities", "cash"):
        (await linked.earmark(terms, on)).check()
    return terms
