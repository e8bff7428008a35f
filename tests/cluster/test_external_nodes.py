"""A cluster refuses what it could do only to a part of its network."""

from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
import trio

from p2pledger import Cluster
from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.cluster.snapshots import restore_at_rest
from p2pledger.engine.directory.config import PeerAddress, ServerConfig, write_node_directory
from p2pledger.engine.directory.validators_file import VALIDATORS_FILE
from p2pledger.engine.server.serve import serve
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.changes import AdmitReader, SeatValidator
from tests.cluster.votes import CASH, SHORT_EPOCHS, enact, pay

KEY = development_keypair(1, "node", "Delta")


@asynccontextmanager
async def outside_node(cluster, folder):
    peers = tuple(PeerAddress(node.key, *cluster.address(node.name)) for node in cluster.ps())
    config = ServerConfig(folder, "Delta", peers=peers)
    write_node_directory(config, cluster.genesis, KEY, never_voted=True)
    await enact(cluster, AdmitReader("Delta", KEY.public_key))
    async with trio.open_nursery() as nursery:
        server = await nursery.start(serve, config)
        await server.wait_ready()
        yield server
        server.stop()


@pytest.mark.slow
async def test_a_restore_is_refused_while_an_outside_observer_follows(tmp_path):
    async with Cluster(1, processes=False) as cluster:
        ledger, opened = await cluster.ledger(), await cluster.snapshot()
        before = (await ledger.holdings("broker-1"))[CASH]
        async with outside_node(cluster, tmp_path):
            await pay(cluster, 5)
            with pytest.raises(InvalidInput, match="does not run these nodes: Delta"):
                await cluster.restore(opened)
            with pytest.raises(InvalidInput, match="Delta is the name of a node that the cluster does not run"):
                await cluster.add("Delta")
            assert (await ledger.holdings("broker-1"))[CASH] == before - 5
        while await cluster.node("CCDC").sessions():
            await trio.lowlevel.checkpoint()
        await cluster.restore(opened)
        assert (await ledger.holdings("broker-1"))[CASH] == before


@pytest.mark.slow
async def test_an_outside_validator_is_neither_restored_nor_left_behind_in_time(tmp_path):
    directory = tmp_path / "cluster"
    async with Cluster(1, directory=directory, processes=False, overrides=SHORT_EPOCHS) as cluster:
        await cluster.snapshot("opened")
        async with outside_node(cluster, tmp_path / "delta"):
            seated = await enact(cluster, SeatValidator("Delta", KEY.public_key, 1))
            while (await pay(cluster, 1)).height <= seated.effective_height:
                pass
            for refused in (cluster.snapshot, lambda: cluster.restore("opened"), lambda: cluster.fast_forward("1d")):
                with pytest.raises(InvalidInput, match="does not run these validators: Delta"):
                    await refused()
            with pytest.raises(InvalidInput, match="Delta"):
                cluster.advance(timedelta(days=1))
            assert cluster.ahead_ms == 0
            cluster.cut(["CCDC"])
            assert cluster.faults == ("partition CCDC | Delta",)
            cluster.heal()
            await cluster.restart("CCDC")  # Delta knows only its first port.
            await pay(cluster, 1)
    for _ in ("by its record", "by its blocks, as after an earlier release"):
        with pytest.raises(InvalidInput, match="does not run these validators: Delta"):
            restore_at_rest(directory, "opened")
        (directory / "nodes" / "CCDC" / VALIDATORS_FILE).unlink(missing_ok=True)
