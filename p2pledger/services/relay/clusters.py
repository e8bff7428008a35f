"""Two development networks on this machine that are linked to each other, with a relayer."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, Unpack

import trio

from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.remote import open_wallet
from p2pledger.client.api.ledger import Ledger
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import AssetPlan, sample_holdings
from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.services.relay.linked import LinkedLedgers
from p2pledger.services.relay.options import ClusterOptions

SECURITIES: Final = "securities"
CASH: Final = "cash"
DOLLARS: Final = "USD@ICBC"
"""A money that exists only on the cash ledger. Both ledgers also have a cluster's sample assets."""
_LINKED_WITHIN_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class LinkedClusters:
    """Two linked development networks.

    ``clusters`` has both networks by name. All their keys can sign through ``ledgers``.
    """

    directory: Path
    clusters: Mapping[str, Cluster]
    ledgers: LinkedLedgers


@asynccontextmanager
async def linked_clusters(
    *,
    seed: int | None = None,
    directory: str | Path | None = None,
    relay: bool = True,
    **options: Unpack[ClusterOptions],
) -> AsyncIterator[LinkedClusters]:
    """Start the networks ``securities`` and ``cash``, or resume those in ``directory``, and let each vote a link.

    Their keys come from ``seed`` and ``seed + 1``. ``relay`` runs a relayer in this process. ``options`` are
    arguments of both ``Cluster``s.
    """
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(TemporaryFolder()).path if directory is None else Path(directory)
        clusters = {
            name: await stack.enter_async_context(
                Cluster(seed=None if seed is None else seed + number, directory=folder / name, name=name, **options)
            )
            for number, name in enumerate((SECURITIES, CASH))
        }
        ledgers = LinkedLedgers({name: await _ledger_of(cluster) for name, cluster in clusters.items()})
        await _issue_dollars(clusters[CASH], ledgers[CASH])
        await _link(ledgers, SECURITIES, CASH)
        await _link(ledgers, CASH, SECURITIES)
        nursery = await stack.enter_async_context(background_tasks())
        if relay:
            own = LinkedLedgers({name: await _ledger_of(cluster) for name, cluster in clusters.items()})
            await nursery.start((await own.relayer()).run)
        yield LinkedClusters(folder, clusters, ledgers)


async def _ledger_of(cluster: Cluster) -> Ledger:
    """Open a ledger whose session may read everything, even in a closed network."""
    client, keypairs = await cluster.client(oversees=True), cluster.consortium.member_keys.values()
    key_files = partial(load_keys, cluster.directory)
    return Ledger(client, keypairs, lambda: cluster.ahead_ms, key_files=key_files, open_wallet=open_wallet)


async def _issue_dollars(cluster: Cluster, ledger: Ledger) -> None:
    if asset_id(DOLLARS) not in (await ledger.names()).decimals:
        holdings = {(DOLLARS, broker): 10**9 for _, broker in sample_holdings(cluster.consortium)}
        await cluster.open_ledger([AssetPlan(DOLLARS, AssetKind.MONEY, 2, "US dollar")], holdings)


async def _link(ledgers: LinkedLedgers, on: str, other: str) -> None:
    client = ledgers[on].client
    if await ledgers.links(on):
        return
    description, voters = await ledgers.describe(other), [seat.name for seat in client.genesis.validators]
    proposal = await ledgers.propose_link(on, description, by=voters[0], name=other)
    for voter in voters:
        if not proposal.decided_height:
            proposal = await ledgers.vote_link(on, proposal.number, description, by=voter)
    with trio.fail_after(_LINKED_WITHIN_S):
        while not await ledgers.links(on):
            await client.next_block(client.seen_height)
