"""A cluster in this process with two pools, their keepers' services, and a ledger for each party with only its key."""

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.access.remote import open_wallet
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.ledger_base import find_payer_and_keys
from p2pledger.client.confidential.oversight import next_pool_key
from p2pledger.cluster.local import Cluster
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.confidential import OpenPool
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.notation.values import Names
from p2pledger.services.keeper.service import Settings, serve

BOND, SHARE, CNY = "CND100000017@CSDC", "CNE100000007@CSDC", "CNY@ICBC"
A, B, C = "broker-1", "broker-2", "broker-3"
REGULATORS = [MemberPlan(name, ("regulator",)) for name in ("CSRC", "CBIRC")]


async def open_pools(cluster: Cluster, *assets: str) -> None:
    consortium, client = cluster.consortium, await cluster.client()
    keypairs, regulator = list(consortium.member_keys.values()), consortium.account("CSRC")
    for asset in assets:
        keeper, named = consortium.account(asset.partition("@")[2]), asset_id(asset)
        keys = [await next_pool_key(client, named, reader, keypairs) for reader in (regulator, keeper)]
        opening = [OpenPool(named, regulator, *keys)]
        (await client.transact(opening, *await find_payer_and_keys(client, opening, keypairs, Names()))).check()


class Desk:
    """CSDC reads from its own node, and ICBC from another's. ``ledger`` has all keys."""

    def __init__(self, cluster: Cluster, ledger: Ledger, nursery: trio.Nursery) -> None:
        self.cluster, self.ledger, self.nursery = cluster, ledger, nursery
        self.account = cluster.consortium.account
        self.running: dict[str, tuple[trio.CancelScope, trio.Event]] = {}

    def own(self, party: str) -> Ledger:
        """Return a party's ledger, which remembers nothing of earlier ones."""
        return Ledger(self.ledger.client, [self.cluster.consortium.keypair(party)], open_wallet=open_wallet)

    async def held(self, party: str, asset: str):
        return (await self.own(party).holdings(party, confidential=True)).get(asset, 0)

    async def start(self, keeper: str, *predecessors: str, **settings) -> None:
        cluster, scope, ended = self.cluster, trio.CancelScope(), trio.Event()
        node = keeper if keeper in cluster.nodes else ""
        store = cluster.directory / "keepers" / keeper
        keys = [cluster.consortium.keypair(each) for each in (keeper, *predecessors)]
        given = Settings(
            self.account(keeper), keys, store, is_own_node=bool(node), ahead_ms=lambda: cluster.ahead_ms, **settings
        )

        async def run(task_status) -> None:
            with scope:
                async with cluster.connect(keeper, node, oversees=bool(node)) as client:
                    await serve(client, given, task_status=task_status)
            ended.set()

        await self.nursery.start(run)
        self.running[keeper] = scope, ended

    async def stop(self, keeper: str, *, loses_files: bool = False) -> None:
        scope, ended = self.running.pop(keeper)
        scope.cancel()
        await ended.wait()
        if loses_files:
            shutil.rmtree(self.cluster.directory / "keepers" / keeper)


@asynccontextmanager
async def open_desk(*assets: str, **options) -> AsyncIterator[Desk]:
    cluster = Cluster(["CSDC"], seed=7, brokers=3, members=REGULATORS, processes=False, index=False, **options)
    async with cluster, trio.open_nursery() as nursery:
        await open_pools(cluster, *assets)
        desk = Desk(cluster, await cluster.ledger(), nursery)
        for keeper in dict.fromkeys(asset.partition("@")[2] for asset in assets):
            await desk.start(keeper)
        yield desk
        nursery.cancel_scope.cancel()


async def code_of(call) -> str:
    try:
        return (await call).reason.title
    except P2PLedgerError as error:
        return error.code
