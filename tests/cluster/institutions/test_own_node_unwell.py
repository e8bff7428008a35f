"""An institution's programs start while its own node is down, or repairs its store."""

import pytest
import trio

from p2pledger import connect
from p2pledger.client.access import node_selection
from p2pledger.client.access.institution import Institution
from p2pledger.client.api.reading.queries import Queries
from p2pledger.cluster import status
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.reasons import Reason
from tests.cluster.institutions.market import CASH, KEEPER, TIMEOUT_S, issue_cash, market_in, vote_in

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """A validates, and the regulator R has the only index."""
    with market_in(tmp_path_factory.mktemp("unwell")) as market:
        market.init("A", *KEEPER)
        market.init("R", "--kind", "regulator", "--index")
        market.found(["A"])
        market.at("R", "node", "join", market.network)
        market.start("A", "R")
        market.healthy("A")
        issue_cash(market)
        vote_in(market, "R", "A")
        yield market


def refuse_once(monkeypatch, module):
    async def refuse(node):
        monkeypatch.setattr(module, "health_of", health_of)
        raise RequestFailed("the node is repairing its own store", code="damaged_store")

    health_of = module.health_of
    monkeypatch.setattr(module, "health_of", refuse)


async def test_a_stream_waits_for_the_index_of_its_own_node(market):
    await trio.to_thread.run_sync(market.healthy, "R")
    market.stop("R")
    async with connect(market.home / "R") as ledger:
        market.start("R")
        with trio.fail_after(TIMEOUT_S):
            assert (await anext(ledger.events("A", asset=CASH))).change == 100


async def test_a_client_uses_another_node_during_a_repair(market, monkeypatch):
    await trio.to_thread.run_sync(market.healthy, "R")
    refuse_once(monkeypatch, node_selection)
    async with connect(market.home / "R") as ledger:
        assert (ledger.client.node.name, await ledger.holdings("A")) == ("A", {CASH: 100})


async def test_a_stream_waits_for_the_repair_of_its_own_node(market, monkeypatch):
    async def refuse_at_own_node(node):
        if node.node.name == "R":
            monkeypatch.undo()
            raise RequestFailed("the node is repairing its own store", code="damaged_store")
        return await index_port(node)

    await trio.to_thread.run_sync(market.healthy, "R")
    index_port = Queries.index_port
    monkeypatch.setattr(Queries, "index_port", refuse_at_own_node)
    async with connect(market.home / "R") as ledger:
        with trio.fail_after(TIMEOUT_S):
            assert (await anext(ledger.events("A", asset=CASH))).change == 100


@pytest.mark.parametrize("is_repairing", [False, True])
async def test_a_client_submits_elsewhere_and_keeps_its_own_index(market, monkeypatch, is_repairing):
    await trio.to_thread.run_sync(market.healthy, "R")
    if is_repairing:
        refuse_once(monkeypatch, node_selection)
    async with connect(market.home / "R") as ledger:
        client = ledger.client
        for _ in range(2):
            client._preferred_endpoint = Institution.load(market.home / "R").local_endpoint()
            client.end_node_session()
            await client.reconnect()
            assert client.node.name == "R"
            assert ((await client.submit([b"malformed"])).codes, client.node.name) == ((Reason.MALFORMED,), "A")
        assert (await anext(ledger.events("A", asset=CASH))).change == 100


def test_status_waits_for_a_repair(market, monkeypatch):
    refuse_once(monkeypatch, status)
    assert market.healthy("A")["state"] == "voting"
