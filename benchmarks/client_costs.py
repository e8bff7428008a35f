"""The row ``cpu`` of ``bench_library.py``: the client's CPU time for each transaction, beside signing by hand.

Nodes run in other processes. The calls name eight brokers, and vary their amounts, prices and references. Signing by
hand copies finished operations with new salts, signs them, submits them and reads their outcomes. ``ledger.buy`` also
reads its order back, which signing by hand does not.
"""

from __future__ import annotations

import asyncio
import gc
import os
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import anyio

import p2pledger
from p2pledger import aio

type _Call = tuple[str, dict[str, Any]]
type Costs = dict[tuple[str, str], list[float]]
"""Microseconds in each round, by measure and kind of call."""

BOND, CASH, VENUE = "CND100000017@CSDC", "CNY@ICBC", "VENUE-A"
KINDS: Final = ("trade", "instruction", "order", "ledger.buy")
_BROKERS: Final = [f"broker-{number}" for number in range(1, 9)]
_INVESTORS: Final = ["Investor 7", "Investor 8"]
_TASKS: Final = 256
_SUBMITTED_AT_ONCE: Final = 500
_SESSIONS: Final = 3
_TARGETS: Final = {
    "by hand": None,
    "each_of": ("by hand", 3),
    "256 Trio tasks": ("by hand", 6),
    "256 asyncio tasks": ("256 Trio tasks", 1.4),
    "first call, few investors": None,
    "first call, many investors": ("first call, few investors", 2),
}


def make_call(kind: str, number: int, parties: Sequence[str] = _BROKERS) -> _Call:
    seller, buyer = parties[number % len(parties)], parties[(number + 1) % len(parties)]
    amount, reference = f"{1 + number % 997 / 100:.2f}", os.urandom(6).hex()
    if kind == "trade":
        return kind, {"seller": seller, "buyer": buyer, "security": BOND, "quantity": 1, "price": f"{amount} {CASH}"}
    if kind == "instruction":
        today = time.strftime("%F", time.gmtime())
        legs = [
            {"giver": seller, "taker": buyer, "asset": BOND, "amount": 1},
            {"giver": buyer, "taker": seller, "asset": CASH, "amount": amount},
        ]
        sides = {"by": seller, "origin": "party", "counterparty": buyer, "reference": reference}
        return "instruct", {
            **sides,
            "trade_day": today,
            "settle_day": today,
            "tolerance": 0,
            "leg_count": 2,
            "legs": legs,
        }
    terms = {
        "book": f"BOND@{VENUE}",
        "quantity": 1 + number % 5,
        "price": f"0.{10 + number % 89}",
        "reference": reference,
    }
    return (
        ("enter_trading_order", {"by": seller, "side": "buy", **terms})
        if kind == "order"
        else (kind, {"who": seller, **terms})
    )


async def call_concurrently(ledger: Any, calls: list[_Call]) -> None:
    async def work() -> None:
        for name, fields in waiting:
            (await (ledger.buy(**fields) if name == "ledger.buy" else ledger.do(name, **fields))).check()

    waiting = iter(calls)
    async with anyio.create_task_group() as tasks:
        for _ in calls[:_TASKS]:
            tasks.start_soon(work)


async def call_in_bulk(ledger: p2pledger.Ledger, calls: list[_Call]) -> None:
    for outcome in await ledger.each_of(calls):
        outcome.check()


async def prepare_by_hand(ledger: p2pledger.Ledger, kind: str, count: int) -> Callable[[], Awaitable[None]]:
    """Build a transaction for each broker, and return the work of sending ``count`` copies."""
    client, drafts = ledger.client, []
    for number in range(len(_BROKERS)):
        draft = (await ledger.draft_of([make_call("order" if kind == "ledger.buy" else kind, number)])).transaction
        drafts.append((draft, (await ledger.signing(draft.operations))[1]))

    async def send() -> None:
        signed, ids = [], []
        for number in range(count):
            draft, keys = drafts[number % len(drafts)]
            operations: Any = draft.operations
            if kind != "trade":
                operations = (replace(operations[0], salt=os.urandom(16)),)
            body = replace(draft, salt=os.urandom(16), operations=operations)
            signed.append(body.sign(keys))
            ids.append(body.id)
        for at in range(0, count, _SUBMITTED_AT_ONCE):
            await client.submit(signed[at : at + _SUBMITTED_AT_ONCE])
            for outcome in (await client.wait_settled(ids[at : at + _SUBMITTED_AT_ONCE], 60)).values():
                outcome.check()

    return send


async def cpu_us(work: Callable[[], Awaitable[None]]) -> float:
    gc.collect()
    began_s = time.process_time()
    await work()
    return 1e6 * (time.process_time() - began_s)


async def asyncio_cpu_us(directory: Path, calls: list[_Call]) -> float:
    async with aio.connect(directory) as ledger:
        await call_concurrently(ledger, calls[:1])
        return await cpu_us(partial(call_concurrently, ledger, calls))


async def first_call_us(directory: Path, kind: str) -> float:
    """Return the cost of connecting and making one call between investors, with nothing cached."""

    async def work() -> None:
        for number in range(_SESSIONS):
            async with p2pledger.connect(directory) as ledger:
                await call_concurrently(ledger, [make_call(kind, number, _INVESTORS)])

    return await cpu_us(work) / _SESSIONS


async def open_market(ledger: p2pledger.Ledger) -> None:
    (await ledger.do("set_venue", by="CSDC", asset=BOND, venue=VENUE, on=True)).check()
    (
        await ledger.do(
            "set_book", venue=VENUE, symbol="BOND", security=BOND, money=CASH, tick="0.01", lot=1, timetable=""
        )
    ).check()
    for investor in _INVESTORS:
        (await ledger.transfer("broker-1", investor, BOND, 100)).check()
        (await ledger.transfer("broker-1", investor, CASH, 10_000)).check()


async def measure_costs(small: p2pledger.Cluster, large: p2pledger.Cluster, count: int, rounds: int) -> Costs:
    """Measure on two clusters whose validator is ``VENUE``, and which differ in their number of investors."""
    await open_market(ledger := await small.ledger())
    await open_market(await large.ledger())
    costs: Costs = defaultdict(list)
    for kind in KINDS * rounds:
        calls = [make_call(kind, number) for number in range(count)]
        await call_concurrently(ledger, [make_call(kind, 0, _INVESTORS)])
        totals = {"by hand": await cpu_us(await prepare_by_hand(ledger, kind, count))}
        if kind != "ledger.buy":
            totals["each_of"] = await cpu_us(partial(call_in_bulk, ledger, calls))
        totals["256 Trio tasks"] = await cpu_us(partial(call_concurrently, ledger, calls))
        totals["256 asyncio tasks"] = await anyio.to_thread.run_sync(
            asyncio.run, asyncio_cpu_us(small.directory, calls)
        )
        for measure, total in totals.items():
            costs[measure, kind].append(total / count)
        costs["first call, few investors", kind].append(await first_call_us(small.directory, kind))
        costs["first call, many investors", kind].append(await first_call_us(large.directory, kind))
    return costs


def cost_rows(costs: Costs) -> list[list[str]]:
    """Return a row for each measure: the median cost of each kind with its median ratio, and the target."""
    rows = []
    for measure, target in _TARGETS.items():
        row = [measure]
        for kind in KINDS:
            found = costs.get((measure, kind))
            row.append(f"{median(found):,.0f}" if found else "")
            if found and target:
                ratio = median(own / base for own, base in zip(found, costs[target[0], kind], strict=True))
                row[-1] += f" ({ratio:.2f} x{', missed' if ratio > target[1] else ''})"
        rows.append([*row, f"{target[1]} x {target[0]}" if target else ""])
    return rows
