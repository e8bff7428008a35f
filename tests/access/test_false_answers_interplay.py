"""The proofs of names and decimals work with gateways, notes, failover and changes of validators."""

import pickle

import pytest
import trio

from p2pledger import Cluster, P2PLedgerError, connect, sync
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.institution import Institution
from p2pledger.client.api import claim_proofs
from p2pledger.services.fix.tags import Tag
from tests.access.false_answers import (
    BOB_LEI,
    balances,
    count_proofs,
    counterparty_of,
    falsify,
    fix_site,
    join_without_node,
    misstate_decimals,
    report_purchase,
    send_message,
    swap_leis,
    swap_names,
)
from tests.access.investors import CASH, SHARE, investor_network, office_of
from tests.cli.conftest import p2pledger as p2pledger
from tests.client.confidential.desk import CNY, A, B, open_desk
from tests.cluster.institutions.market import CASH as EUR
from tests.cluster.institutions.market import KEEPER, issue_cash, market_in


@pytest.fixture(scope="module")
def network(tmp_path_factory, p2pledger):
    with investor_network(tmp_path_factory.mktemp("interplay"), p2pledger) as made:
        made.bob, made.thief = made.register("Bob", lei=BOB_LEI), made.register("Thief")
        made.office = office_of(made, "broker-1")
        yield made


@pytest.mark.parametrize("lie", ["name", "lei", "decimals"])
def test_an_iso_20022_message_is_not_entered_on_a_false_answer(network, monkeypatch, tmp_path, lie):
    named = ("Robert and Sons", BOB_LEI) if lie == "lei" else ("Bob",)
    with monkeypatch.context() as lying:
        if lie == "decimals":
            misstate_decimals(lying, 4)
        else:
            falsify(lying, swap_names(network) if lie == "name" else swap_leis(network, network.thief))
        lying.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.3)
        done = send_message(network, tmp_path / f"{lie}.xml", *named)
    assert (done.code != 0, "prove" in done.talk + done.data) == (True, True), done.talk + done.data
    done = send_message(network, tmp_path / f"true-{lie}.xml", *named)
    assert counterparty_of(network, done) == network.bob.account


async def test_a_fix_gateway_refuses_only_the_report_with_false_decimals(network, monkeypatch, tmp_path):
    site, tenant = fix_site(network, tmp_path)
    misstate_decimals(monkeypatch, 2, SHARE)
    async with site.gateway(tenant), site.trader("BACK", "broker-1") as back:
        report_purchase(back, "FALSE", "Bob", SHARE.partition("@")[0])
        report_purchase(back, "TRUE", "Bob")
        await back.expect("AR", "cannot prove", TradeReportID="FALSE", TrdRptStatus=1)
        answer = await back.expect("AR", TradeReportID="TRUE", TrdRptStatus=0)
    found = await trio.to_thread.run_sync(network.admin.client.instruction, bytes.fromhex(answer[Tag.ExecID]))
    assert found.statement.line.counterparty == network.bob.account


@pytest.mark.parametrize("lie", ["name", "decimals"])
def test_a_bulk_call_pays_nothing_on_a_false_answer(network, monkeypatch, lie):
    before = balances(network)
    items = [("transfer", {"source": "broker-1", "target": "Bob", "asset": CASH, "amount": 1})] * 50
    with monkeypatch.context() as lying:
        falsify(lying, swap_names(network)) if lie == "name" else misstate_decimals(lying, 4)
        lying.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.3)
        with sync.connect(network.office) as ledger, pytest.raises(P2PLedgerError, match="prove"):
            ledger.each_of(items)
    with sync.connect(network.office) as ledger:
        last = ledger.each_of(items)[-1].check()
    network.web.reach(last.height)
    assert balances(network) == [before[0] + 50, before[1]]


def test_the_names_of_an_untrusted_node_can_be_pickled(network):
    with sync.connect(network.office) as ledger:
        ledger.transfer("broker-1", "Bob", CASH, 1).check()
        names = ledger.names()
    assert pickle.loads(pickle.dumps(names)).find_account("Bob") == network.bob.account


def test_the_first_transaction_of_a_network_gets_its_proof(p2pledger, tmp_path, monkeypatch):
    monkeypatch.setattr(claim_proofs, "PROOF_TIMEOUT_S", 5)
    with sync.Cluster(1, seed=7, processes=False, directory=tmp_path / "net") as cluster:
        office = join_without_node(p2pledger, cluster, A, tmp_path / A)
        with sync.connect(office) as ledger:
            assert ledger.transfer(A, B, CASH, 1).ok


@pytest.mark.slow
async def test_a_confidential_transfer_needs_true_decimals(p2pledger, tmp_path, monkeypatch):
    async with open_desk(CNY, directory=tmp_path / "net") as desk:
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, desk.cluster, A, tmp_path / A)
        await desk.own(B).lodge_tickets(B, CNY)
        async with connect(office) as ledger:
            (await ledger.enter_pool(A, CNY, 500)).check()
            (await ledger.transfer(A, B, CNY, 1, confidential=True)).check()
        with monkeypatch.context() as lying:
            misstate_decimals(lying, 4)
            async with connect(office) as ledger:
                with pytest.raises(P2PLedgerError, match=r"cannot prove .*CNY@ICBC"):
                    await ledger.transfer(A, B, CNY, 1, confidential=True)
        assert [await desk.held(each, CNY) for each in (A, B)] == [499, 1]


@pytest.mark.slow
def test_proofs_begin_when_the_own_node_or_the_host_is_lost(tmp_path):
    with market_in(tmp_path) as market:
        market.init("A", *KEEPER)
        for name in "BCD":
            market.init(name, "--role", "broker")
        market.found(list("ABCD"))
        market.start(*"ABCD")
        for name in "ABCD":
            market.healthy(name)
        issue_cash(market)
        directory = tmp_path / "A"
        place = Institution.load(directory).local_endpoint()
        host = {"host": place.host, "port": place.port, "genesis": load_genesis(directory)}
        with sync.connect(directory) as own, sync.connect(**host, keys=[directory / "keys/A.json"]) as hosted:
            for ledger in own, hosted:
                assert ledger.transfer("A", "node B", EUR, 1).ok
                assert ledger.inner.client._claims.checkpoint is None
            market.stop("A")
            for ledger in own, hosted:
                assert ledger.transfer("A", "C", EUR, 1).ok
                assert ledger.transfer("A", "node B", EUR, 1).ok
                assert ledger.inner.client._claims.checkpoint.header.height > 0
            assert hosted.holdings("A")[EUR] == 94


@pytest.mark.slow
async def test_a_client_follows_a_change_of_validators(p2pledger, tmp_path, monkeypatch):
    options = {"overrides": {"epoch_blocks": 8}, "directory": tmp_path / "net"}
    async with Cluster(1, seed=7, processes=False, **options) as cluster:
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, cluster, A, tmp_path / A)
        async with connect(office) as earlier:
            for _ in range(10):
                (await earlier.transfer(A, B, CASH, 1)).check()
            assert (await cluster.add("Alpha")).votes
            (await earlier.transfer(A, B, "CNE100000007@CSDC", 1)).check()
        asked = count_proofs(monkeypatch)
        for _ in range(10):  # Some of them begin at the end of an epoch.
            async with connect(office) as ledger:
                (await ledger.transfer(A, B, CASH, 1)).check()
        assert len(asked) >= 10


@pytest.mark.slow
def test_a_guest_of_a_closed_network_follows_a_change_of_validators(p2pledger, tmp_path):
    with investor_network(tmp_path, p2pledger, is_closed=True, epoch_blocks=8) as made:
        ida, _ = made.register("Ida"), made.register("Bob")
        assert made.cluster.add("Alpha").votes
        with sync.connect(ida.directory) as ledger:
            assert ledger.transfer("Ida", "Bob", CASH, 1).ok
