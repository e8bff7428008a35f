"""A client without a trusted node finds enough validators while they fail, join and replace their keys."""

from dataclasses import replace

import pytest
import trio

from p2pledger import Cluster, P2PLedgerError, connect, sync
from p2pledger.application import Rejected
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.institution import Institution
from p2pledger.engine.rpc import witnesses
from p2pledger.primitives.chain.messages import Settled
from tests.access.false_answers import Wire, changing, first_node, garble, swapping
from tests.access.investors import CASH, investor_network
from tests.access.offices import join_without_node
from tests.cli.conftest import p2pledger as p2pledger
from tests.cluster.institutions.market import CASH as EUR
from tests.cluster.institutions.market import KEEPER, issue_cash, market_in
from tests.market.features.applications.probe import Probe

A, B = "broker-1", "broker-2"


async def office_at(cluster, p2pledger, folder):
    return await trio.to_thread.run_sync(join_without_node, p2pledger, cluster, A, folder / A)


@pytest.mark.slow
async def test_a_client_works_from_the_first_block_and_with_its_validator_down(p2pledger, tmp_path):
    async with Cluster(4, seed=7, processes=False, directory=tmp_path / "net") as cluster:
        office = await office_at(cluster, p2pledger, tmp_path)
        async with connect(office) as earlier:
            (await earlier.transfer(A, B, CASH, 1)).check()
            await cluster.stop(first_node(office)[0])
            (await earlier.transfer(A, B, CASH, 1)).check()
        async with connect(office) as later:
            (await later.transfer(A, B, CASH, 1)).check()


@pytest.mark.slow
async def test_a_client_without_a_pin_proves_and_asks_the_validators_that_have_joined(p2pledger, tmp_path, monkeypatch):
    options = {"overrides": {"epoch_blocks": 8}, "directory": tmp_path / "net"}
    async with Cluster(2, seed=7, processes=False, **options) as cluster:
        for name in "Alpha", "Beta":
            assert (await cluster.add(name)).votes
        office = await office_at(cluster, p2pledger, tmp_path)
        (office / "trusted_header").unlink()
        admin, wire = await cluster.ledger(), Wire(monkeypatch)
        (await admin.transfer(A, B, CASH, 1)).check()
        before = (await admin.holdings(B))[CASH]
        wire.lies[first_node(office)[1]] = swapping((2, 4), subject="assets")
        for _ in range(10):  # Some of them begin at the end of an epoch.
            async with connect(office) as ledger:
                (await ledger.transfer(A, B, CASH, 1)).check()
                assert len(ledger.client._witnesses._trust.checkpoint.validators) == 4
        await admin.read_barrier()
        assert ((await admin.holdings(B))[CASH] - before, wire.changed > 0) == (10, True)


@pytest.mark.slow
def test_a_guest_of_a_closed_network_follows_a_change_of_validators(p2pledger, tmp_path, monkeypatch):
    with investor_network(tmp_path, p2pledger, is_closed=True, epoch_blocks=8) as made:
        ida, _ = made.register("Ida"), made.register("Bob")
        assert made.cluster.add("Alpha").votes
        with sync.connect(ida.directory) as ledger, monkeypatch.context() as hurried:
            hurried.setattr(witnesses, "CONFIRMATION_TIMEOUT_S", 0.5)
            # Unlike those of a founded network, the nodes of a development cluster publish no addresses.
            with pytest.raises(P2PLedgerError, match=r"Alpha: its address is unknown.*newer network file"):
                ledger.client.assets()
        made.run("node", "invite", tmp_path / "newer.json", "-d", made.cluster.directory)
        made.run("node", "join", tmp_path / "newer.json", "-d", ida.directory)
        with sync.connect(ida.directory) as ledger:
            assert ledger.transfer("Ida", "Bob", CASH, 1).ok


@pytest.mark.slow
async def test_an_application_s_results_and_rejections_are_confirmed(p2pledger, tmp_path, monkeypatch):
    def lie(subjects, message):
        if isinstance(message, Settled) and not message.height:
            return replace(message, rules=((0, "pay_again"),))
        return changing(garble)(subjects, message)

    options = {"application": Probe, "processes": False, "directory": tmp_path / "net"}
    async with Cluster(4, **options) as cluster:
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, cluster, "alice", tmp_path / "alice")
        Wire(monkeypatch).lies[first_node(office)[1]] = lie
        async with connect(office) as ledger:
            with pytest.raises(Rejected) as raised:
                await ledger.call("put", by="alice", key="b", after="a")
            outcome = raised.value.outcome
            assert (raised.value.reason, outcome.height, outcome.open_until > 0) == ("too_early", 0, True)
            assert (await ledger.call("put", by="alice", key="a", value=6)).value == 6
            assert (await ledger.query("get", key="a")).value == 6


@pytest.mark.slow
async def test_an_engine_without_certificates_has_no_witnesses(p2pledger, tmp_path, monkeypatch):
    async with Cluster(2, seed=7, processes=False, engine="poa", directory=tmp_path / "net") as cluster:
        office, wire = await office_at(cluster, p2pledger, tmp_path), Wire(monkeypatch)
        async with connect(office) as ledger:
            (await ledger.transfer(A, B, CASH, 1)).check()
        assert len({node for node, _ in wire.queries}) == 1


@pytest.mark.slow
def test_confirmation_begins_when_the_own_node_or_the_host_is_lost(tmp_path, monkeypatch):
    with market_in(tmp_path) as market:
        market.init("A", *KEEPER)
        for name in "BCD":
            market.init(name, "--role", "broker")
        market.found(list("ABCD"))
        market.start(*"ABCD")
        for name in "ABCD":
            market.healthy(name)
        issue_cash(market)
        directory, wire = tmp_path / "A", Wire(monkeypatch)
        place = Institution.load(directory).local_endpoint()
        host = {"host": place.host, "port": place.port, "genesis": load_genesis(directory)}
        with sync.connect(directory) as own, sync.connect(**host, keys=[directory / "keys/A.json"]) as hosted:
            for ledger in own, hosted:
                assert ledger.transfer("A", "node B", EUR, 1).ok
            assert {node for node, _ in wire.queries} == {place.node_key}
            assert "lookup" not in wire.subjects
            market.stop("A")
            for ledger in own, hosted:
                wire.queries.clear()
                assert ledger.transfer("A", "C", EUR, 1).ok
                assert len({node for node, kind in wire.queries if kind == "lookup"}) >= 2
            assert hosted.holdings("A")[EUR] == 96
