"""A read after a barrier shows other clients' payments, or fails."""

import asyncio

import pytest
import trio
import trio.testing

from p2pledger import InvalidInput, RequestFailed, StaleAnswer, TimedOut, aio, allow_stale, sync
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.rpc import failover
from p2pledger.market.proofs.holding_proof import check_holding
from p2pledger.services.web import freshness
from p2pledger.services.web.node_clients import Relay
from tests.services.web.conftest import CNY, served

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running():
    with sync.Cluster(validators=4, seed=7, index=True, processes=False) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    yield running
    running.heal()
    monkeypatch.undo()
    monkeypatch.setattr(failover, "FAILOVER_TIMEOUT_S", 120)
    for name in running.nodes:
        running.ledger("broker-1", name).read_barrier(timeout_s=120)


def pay(cluster, isolated=""):
    node = next(name for name in cluster.nodes[1:] if name != isolated)
    return cluster.ledger("broker-1", node).transfer("broker-1", "broker-2", CNY, 1).check().height


@pytest.mark.parametrize("by_height", [False, True])
def test_a_payee_leaves_an_isolated_node_and_sees_the_payment(cluster, by_height):
    payee = cluster.ledger("broker-2")
    before = payee.holdings("broker-2")[CNY]
    isolated = payee.inner.client.node.name  # The payee may have left a node that was still catching up.
    cluster.cut([isolated])
    height = pay(cluster, isolated)
    assert payee.read_barrier(min_height=height if by_height else None, timeout_s=60) >= height
    assert payee.holdings("broker-2")[CNY] == before + 1


def test_asyncio_and_the_index_see_the_payment(cluster):
    async def read():
        async with aio.connect(cluster.directory, member="broker-2") as payee:
            before = (await payee.holdings("broker-2"))[CNY]
            height = pay(cluster)
            assert await payee.read_barrier() >= height
            assert (await payee.holdings("broker-2", at="2999-01-01"))[CNY] == before + 1

    asyncio.run(read())


def test_an_isolated_node_fails_a_barrier_at_once_after_confirming_one(cluster, monkeypatch):
    ledger = cluster.ledger("broker-2", cluster.nodes[0])
    ledger.read_barrier()
    cluster.cut(cluster.nodes[:1])
    monkeypatch.setattr(failover, "FAILOVER_TIMEOUT_S", 0.1)
    with pytest.raises(StaleAnswer, match="hears no quorum"):
        ledger.read_barrier()
    with pytest.raises(TimedOut):
        ledger.read_barrier(timeout_s=0.1)


def test_barriers_share_only_a_request_that_has_not_left(cluster, monkeypatch):
    client, sent, release = cluster.ledger("broker-2").inner.client, [], trio.Event()
    query, answered = client.query, trio.Event()

    async def delay_answer(kind):
        sent.append(kind)
        result = await query(kind)
        answered.set()
        await release.wait()
        return result

    async def run():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(client.read_barrier)
            await answered.wait()
            for _ in range(50):
                nursery.start_soon(client.read_barrier)
            await trio.testing.wait_all_tasks_blocked()
            release.set()

    monkeypatch.setattr(client, "query", delay_answer)
    cluster.portal.call(run)
    assert sent == ["read_index"] * 2


def test_a_barrier_drops_cached_names(cluster):
    ledger = cluster.ledger("broker-2")
    cached = ledger.names()
    pay(cluster)
    assert ledger.names() is cached
    ledger.client.read_barrier()
    assert (renewed := ledger.names()) is not cached
    assert ledger.names() is renewed


def test_bad_requests_are_refused_and_leave_the_client_usable(cluster):
    ledger = cluster.ledger("broker-2")
    with allow_stale(), pytest.raises(InvalidInput) as refusal:
        ledger.read_barrier()
    assert refusal.value.code == "stale_allowed"
    for name, value in (("min_height", -1), ("min_height", "7"), ("min_height", True), ("timeout_s", -1)):
        with pytest.raises(RequestFailed, match=name):
            ledger.read_barrier(**{name: value})
    with pytest.raises(StaleAnswer, match="is behind"):
        ledger.read_barrier(min_height=10**9, timeout_s=0.1)
    assert ledger.holdings("broker-2")[CNY] > 0


def test_http_gives_the_guarantee_or_an_error(cluster, monkeypatch):
    async def beyond_the_index(client):
        return 10**9

    with served(folder_of(cluster.directory)) as web:
        web.reach(1)
        for query in ("consistency=linearizable", "min_height={}") * 3:
            height = pay(cluster)
            assert web.get(f"parties/broker-2/positions?{query.format(height)}")["at"]["height"] >= height
        for query in ("consistency=strong", "consistency=", "min_height=-1", "min_height=", "min_height=1&at=1"):
            assert web.get(f"status?{query}", 400)["code"] in ("bad_field", "bad_height")
        routes = f"proofs/holdings/broker-2/{CNY}?", "parties/broker-2/statement?first=2020-01-01&", "proofs/blocks/1?"
        for query in "consistency=linearizable", "min_height={}":
            query = query.format(height := pay(cluster))
            assert check_holding(web.ask(f"/api/v1/{routes[0]}{query}")[1], None).height >= height
            assert height in [line["height"] for line in web.get(routes[1] + query)["lines"]]
        newest = cluster.ledger("broker-2").read_barrier()  # No block certifies its state.
        assert check_holding(web.ask(f"/api/v1/{routes[0]}min_height={newest}")[1], None).height >= height
        monkeypatch.setattr(failover, "FAILOVER_TIMEOUT_S", 0.1)
        monkeypatch.setattr(freshness, "REACH_WITHIN_S", 0.1)
        cluster.cut(cluster.nodes[:1])
        assert web.get("status?consistency=linearizable", 503)["code"] == "stale"
        assert web.get(f"status?min_height={pay(cluster)}", 412)["code"] == "height_not_reached"
        for route in routes:
            assert web.get(f"{route}consistency=linearizable", 503)["code"] == "stale"
            assert web.get(f"{route}min_height={10**9}", 412)["code"] == "height_not_reached"
        monkeypatch.setattr(Relay, "read_barrier", beyond_the_index)
        assert "the index is at" in web.get("status?consistency=linearizable", 503)["detail"]


def test_a_chain_engine_offers_only_a_minimum_height():
    with sync.Cluster(validators=1, engine="poa", index=True, processes=False) as cluster:
        height = cluster.ledger("broker-1").transfer("broker-1", "broker-2", CNY, 1).check().height
        assert cluster.ledger("broker-2").read_barrier(min_height=height) >= height
        with served(folder_of(cluster.directory)) as web:
            assert "the engine is poa" in web.get("status?consistency=linearizable", 501)["detail"]
