"""Sets up a cluster for the load generator, and reads the results for its checks."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import AssetPlan, carry_out, link_transactions
from p2pledger.lab.load.generator import Outcome
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import World
from p2pledger.primitives.names import AssetKind, asset_id, asset_text, genesis_account_id

LOOKUPS_AT_ONCE: Final = 1_000
"""The most items that one query asks a node for."""


async def open_world(cluster: Cluster, world: World, *, timeout_s: float) -> None:
    """Define a world's assets, and give every broker its opening holdings.

    Where both depositories keep a bond, they link their registers both ways, for all units that there are.
    """
    plans = [AssetPlan(asset, AssetKind.MONEY, decimals, name) for asset, decimals, name in world.moneys]
    plans += [
        AssetPlan(item.asset(register), AssetKind.SECURITY, 0, item.name[:64] or item.isin)
        for item in world.instruments
        for register in item.registers
    ]
    holdings = {(asset, broker): units for asset, units in world.opening.items() for broker in world.brokers}
    await cluster.open_ledger(plans, holdings, timeout_s=timeout_s)
    kept = {item.isin: item.registers for item in world.instruments if len(item.registers) > 1}
    if not kept:
        return
    brokers = len(world.brokers)
    units = {
        isin: brokers * sum(world.opening[f"{isin}@{register}"] for register in registers)
        for isin, registers in kept.items()
    }
    async with cluster.connect() as client:
        valid_until = (await client.status()).final_height + cluster.genesis.parameters.replay_window // 2
        agreements = link_transactions(cluster.consortium, kept, units, valid_until=valid_until)
        await carry_out(client, agreements, "the registers could not be linked", timeout_s=timeout_s)


async def look_up(client: Client, orders: Sequence[Order]) -> Sequence[Outcome | None]:
    """Return the outcomes of these orders that the ledger still has, whoever sent them."""
    answer = await client.lookup([(order.valid_until, order.id) for order in orders])
    return [
        None if line is None else Outcome(order.id, line.height, line.code)
        for order, line in zip(orders, answer.lines, strict=True)
    ]


async def supply_of(client: Client) -> tuple[dict[str, tuple[int, int, int]], list[str]]:
    """Return (issued, redeemed, held) by asset, and the inconsistencies that the node itself reports."""
    answer = await client.supply()
    supply = {asset_text(line.asset): (line.issued, line.redeemed, line.free + line.locked) for line in answer.lines}
    return supply, list(answer.findings)


async def all_rows(client: Client, table: int) -> AsyncIterator[tuple[bytes, bytes]]:
    """Yield the keys and rows of a table."""
    after = b""
    while lines := (await client.rows(table, after=after, limit=LOOKUPS_AT_ONCE)).lines:
        for line in lines:
            yield line
        after = lines[-1][0]


async def final_row(client: Client, table: int, key: bytes) -> bytes | None:
    """Read a row without a proof, which a loaded node may not have for its newest block."""
    before = (int.from_bytes(key) - 1).to_bytes(len(key)) if any(key) else b""
    return dict((await client.rows(table, after=before, limit=1)).lines).get(key)


async def holdings_of(client: Client, members: Iterable[str], assets: Sequence[str]) -> dict[tuple[str, str], int]:
    """Return all holdings at a node, by asset and member name. Non-members are named by their accounts."""
    holdings: dict[tuple[str, str], int] = {}
    names = {genesis_account_id(name): name for name in members}
    for asset in assets:
        after = b""
        while True:
            lines = (await client.holders(asset_id(asset), after=after, limit=LOOKUPS_AT_ONCE)).lines
            for line in lines:
                holdings[asset, names.get(line.account, line.account.hex())] = line.free + line.locked
            if len(lines) < LOOKUPS_AT_ONCE:
                break
            after = lines[-1].account
    return holdings
