"""Every way to read either comes from a current node, fails, or carries a mark."""

import asyncio
from collections.abc import Iterator
from datetime import timedelta

import pytest
import trio

import p2pledger
from p2pledger import StaleAnswer, aio, allow_stale, sync
from p2pledger.client.api.reading import index
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.rpc import failover
from tests.cluster.institutions.market import p2pledger as command
from tests.polling import wait_until
from tests.services.web.clients import reading
from tests.services.web.conftest import CNY, served

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running() -> Iterator[sync.Cluster]:
    with sync.Cluster(validators=4, seed=7, index=True, processes=False) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch) -> Iterator[sync.Cluster]:
    yield running
    monkeypatch.undo()
    running.heal()
    for name in running.nodes:
        until_current(running, name)


def until_current(cluster, name):
    ledger = cluster.ledger("broker-1", name)

    def read_marks():
        with allow_stale() as marks:
            ledger.holdings("broker-1")
        return marks

    wait_until(read_marks, lambda marks: not marks, interval_s=0.5)


def cut(cluster, *names):
    """Cut nodes off, and let their confirmations run out."""
    cluster.cut(names)
    tied = [cluster.ledger("broker-1", name) for name in names]
    for ledger in tied:
        marks = []
        while not marks:
            cluster.advance(timedelta(seconds=6))
            with allow_stale() as marks:
                ledger.holdings("broker-1")


def test_clients_and_their_transactions_leave_a_node_that_is_cut_off(cluster):
    first, second, *_ = cluster.nodes
    reader, writer, other = cluster.ledger("broker-1"), cluster.ledger("broker-1"), cluster.ledger("broker-1", second)
    before = reader.holdings("broker-1")[CNY]
    writer.transfer("broker-1", "broker-2", CNY, 1).check()
    cluster.cut([first])
    assert writer.inner.client.node.name == first
    writer.transfer("broker-1", "broker-2", CNY, 1).check()  # The node still counts as current, and takes it.
    height = other.transfer("broker-1", "broker-2", CNY, 1).check().height
    cut(cluster, first)
    until_current(cluster, second)
    assert reader.holdings("broker-1")[CNY] == before - 3
    assert first not in (reader.inner.client.node.name, writer.inner.client.node.name)
    assert command("holdings", "broker-1", "-d", cluster.directory, "--json").values["height"] >= height


def test_a_client_takes_no_answer_from_below_a_height_that_it_has_seen(cluster, monkeypatch):
    monkeypatch.setattr(failover, "FAILOVER_TIMEOUT_S", 0.1)
    ledger = cluster.ledger("broker-1", cluster.nodes[0])
    ledger.holdings("broker-1")
    ledger.inner.client.seen_height += 1_000
    with pytest.raises(StaleAnswer, match="is behind"):
        ledger.holdings("broker-1")


def test_a_network_without_a_quorum_is_read_only_with_a_mark(cluster, monkeypatch):
    first, second, *_ = cluster.nodes
    directory, ledger = cluster.directory, cluster.ledger("broker-1")
    held = ledger.holdings("broker-1")
    cut(cluster, first, second)
    cut(cluster, *cluster.nodes[2:])
    monkeypatch.setattr(failover, "FAILOVER_TIMEOUT_S", 0.1)
    monkeypatch.setattr(index, "FAILOVER_TIMEOUT_S", 0.1)

    async def with_trio():
        async with p2pledger.connect(directory, member="broker-1") as other:
            return await other.holdings("broker-1")

    async def with_asyncio():
        async with aio.connect(directory, member="broker-1") as other:
            return await other.holdings("broker-1")

    for read in (
        lambda: ledger.holdings("broker-1"),
        lambda: ledger.holdings("broker-1", at="2999-01-01"),
        lambda: trio.run(with_trio),
        lambda: asyncio.run(with_asyncio()),
    ):
        with pytest.raises(StaleAnswer, match="hears no quorum"):
            read()
        with allow_stale() as marks:
            assert read() == held
        assert {mark.reason for mark in marks} == {"cut_off"}
    with pytest.raises(StaleAnswer):  # The account may exist by now.
        ledger.transfer("broker-1", "newcomer", CNY, 1)

    for words in (("holdings", "broker-1"), ("statement", "broker-1", "--from", "2020-01-01"), ("report", "feed")):
        refused = command(*words, "-d", directory, "--json")
        assert (refused.code, refused.values["code"]) == (6, "stale"), refused.talk
        assert "--allow-stale" in refused.talk
        allowed = command(*words, "-d", directory, "--json", "--allow-stale")
        assert (allowed.code, allowed.values["stale"]["reason"]) == (0, "cut_off")
        assert "warning: the answer may be out of date" in allowed.talk


def test_http_responses_and_event_streams_say_when_their_node_is_cut_off(cluster, caplog):
    first, second, *_ = cluster.nodes
    ledger = cluster.ledger("broker-3", second)
    events = cluster.ledger("broker-3").inner.events(
        "broker-3", after=ledger.transfer("broker-3", "broker-4", CNY, 1).height
    )
    with served(folder_of(cluster.directory)) as web, reading(web, "") as live:
        opened = ledger.transfer("broker-3", "broker-4", CNY, 1).height
        assert [event.height for event in cluster.portal.call(events.page)] == [opened]
        page = cluster.portal.start_task_soon(events.page)
        while "stale" in web.get("status"):
            cluster.portal.call(trio.sleep, 0.1)
        cut(cluster, first)
        while next(live)["event"] != "stale":
            pass
        while web.get("status").get("stale", {}).get("reason") != "cut_off":
            cluster.portal.call(trio.sleep, 0.1)
        assert web.ask("/api/v1/parties/nobody")[0].headers["P2PLedger-Stale"]
        assert "stale" not in web.get("status?at=1")
        while events.stale is None and not page.done():
            cluster.portal.call(trio.sleep, 0.1)
        height = ledger.transfer("broker-3", "broker-4", CNY, 2).check().height
        cluster.heal()
        assert [(event.height, event.amount) for event in page.result(120)] == [(height, 2)]
        assert "events may be missing" in caplog.text
        while next(live)["event"] != "current":
            pass
