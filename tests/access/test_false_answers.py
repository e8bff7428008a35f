"""A node that the client has not been told to trust cannot change a payee or an amount by a false answer."""

from dataclasses import replace

import pytest

from p2pledger import InvalidInput, P2PLedgerError, sync
from p2pledger.client.api import claim_proofs
from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.engine.network import queries as node_queries
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.primitives.names import account_of_key
from tests.access.false_answers import (
    balances,
    count_proofs,
    falsify,
    misstate_decimals,
    payers,
    swap_names,
    write_trade,
)
from tests.access.investors import CASH, NODE, SHARE, investor_network, office_of
from tests.cli.conftest import p2pledger as p2pledger


@pytest.fixture(scope="module", params=["open", pytest.param("closed", marks=pytest.mark.slow)])
def network(request, tmp_path_factory, p2pledger):
    with investor_network(tmp_path_factory.mktemp("lies"), p2pledger, is_closed=request.param == "closed") as made:
        made.ida, made.bob, made.thief = made.register("Ida", 60), made.register("Bob"), made.register("Thief")
        made.imitator = made.register(made.bob.account.hex())
        made.office = office_of(made, "broker-1")
        yield made


def test_an_honest_node_proves_each_fact_once_and_only_for_signing(network, monkeypatch):
    asked, (bob, thief) = count_proofs(monkeypatch), balances(network)
    for payer, directory in payers(network):
        asked.clear()
        with sync.connect(directory) as ledger:
            assert ledger.holdings(payer)[CASH] > 0
            assert asked == []
            ledger.transfer(payer, "Bob", CASH, "1.50").check()
            first = len(asked)
            ledger.transfer(payer, "Bob", CASH, "1.50").check()
            assert 0 < first == len(asked)
        network.run("tx", "transfer", payer, "Bob", CASH, 1, "-d", directory)
    assert balances(network) == [bob + 8, thief]


def test_a_new_party_and_a_new_asset_can_be_used_at_once(network):
    with sync.connect(office_of(network, "ICBC")) as ledger:
        ledger.market.define(asset="USD@ICBC", kind="money", decimals=2, issuer="ICBC", name="Dollar").check()
        ledger.market.issue(asset="USD@ICBC", target="Bob", amount="1.25").check()
    with sync.connect(network.ida.directory) as ledger:
        network.register("रमा")
        ledger.transfer("Ida", "रमा", CASH, 1).check()
    assert network.admin.holdings("रमा")[CASH] == 1_001


@pytest.mark.parametrize("lie", ["name", "decimals"])
def test_nothing_is_signed_on_a_false_answer(network, monkeypatch, tmp_path, lie):
    before = balances(network)
    falsify(monkeypatch, swap_names(network)) if lie == "name" else misstate_decimals(monkeypatch, 4)
    monkeypatch.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.3)
    for payer, directory in payers(network):
        with sync.connect(directory) as ledger:
            fields = {"source": payer, "target": "Bob", "asset": CASH, "amount": 1}
            for call in (ledger.do, ledger.do, ledger.draft, ledger.operation):
                with pytest.raises(P2PLedgerError, match="prove"):
                    call("transfer", **fields)
            ledger.transfer(payer, "broker-2", SHARE, 1)  # It concerns neither answer.
        for more in (), ("--simulate",), ("--draft", tmp_path / "pay.draft"):
            done = network.command("tx", "transfer", payer, "Bob", CASH, 1, *more, "-d", directory)
            assert (done.code != 0, "prove" in done.talk) == (True, True), done.talk
    assert (balances(network), list(tmp_path.iterdir())) == (before, [])


@pytest.mark.parametrize("lie", ["name", "decimals"])
def test_an_import_sends_nothing_on_a_false_answer(network, monkeypatch, tmp_path, lie):
    file = write_trade(network, tmp_path / f"{lie}.csv", "Bob")
    with monkeypatch.context() as lying:
        falsify(lying, swap_names(network)) if lie == "name" else misstate_decimals(lying, 4)
        lying.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.3)
        done = network.command("import", file, "--party", "broker-1", "-d", network.office)
    assert (done.code != 0, "prove" in done.talk) == (True, True), done.talk + done.data
    network.run("import", file, "--party", "broker-1", "-d", network.office)


def test_an_account_cannot_be_hidden_in_favour_of_a_party_named_after_it(network, monkeypatch):
    digits, before = network.bob.account.hex(), balances(network)
    falsify(monkeypatch, {(table, network.bob.account): None for table in (Table.ACCOUNTS, Table.PARTIES)})
    with sync.connect(network.office) as ledger, pytest.raises(InvalidInput, match="named like") as caught:
        ledger.transfer("broker-1", digits, CASH, 1)
    monkeypatch.undo()
    assert (caught.value.code, balances(network)) == ("unproved", before)


def test_an_import_reads_the_digits_of_an_account_as_that_account(network, tmp_path):
    file = write_trade(network, tmp_path / "digits.csv", network.bob.account.hex())
    parties = network.bob.account, network.imitator.account
    bobs, _ = (len(network.admin.client.posted_drafts(each).statement.lines) for each in parties)
    network.run("import", file, "--party", "broker-1", "--node", NODE, "-d", network.office)
    assert [len(network.admin.client.posted_drafts(each).statement.lines) for each in parties] == [bobs + 1, 0]


def test_a_hidden_asset_is_not_taken_to_have_no_decimals(network, monkeypatch):
    before = balances(network)
    misstate_decimals(monkeypatch, None)
    fields = "--source", "broker-1", "--target", "Bob", "--asset", CASH, "--amount", 100
    done = network.command("market", "transfer", *fields, "-d", network.office)
    monkeypatch.undo()
    assert (done.code, "decimals of CNY@ICBC are not known" in done.talk, balances(network)) == (2, True, before)


def test_the_account_of_a_node_is_proved_by_its_seat(network, monkeypatch):
    [seat] = network.genesis.validator_set.members
    for payer, directory in payers(network):
        network.run("tx", "transfer", payer, f"node {NODE}", CASH, 1, "-d", directory)
    assert network.admin.holdings(account_of_key(seat.key).hex()) == {CASH: 2}
    false_seats = ValidatorsRow((replace(seat, key=network.thief.key.public_key),)).encode()
    falsify(monkeypatch, {(Table.VALIDATORS, validators_key(0)): false_seats})
    monkeypatch.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.3)
    done = network.command("tx", "transfer", "broker-1", f"node {NODE}", CASH, 1, "--json", "-d", network.office)
    assert (done.code, done.values["code"]) == (2, "unproved")


def test_a_named_node_is_asked_for_no_proof(network, monkeypatch):
    asked = count_proofs(monkeypatch)
    with sync.connect(network.office, node=NODE) as ledger:
        ledger.transfer("broker-1", "Bob", CASH, 1).check()
    network.run("tx", "transfer", "broker-1", "Bob", CASH, 1, "--node", NODE, "-d", network.office)
    assert asked == []


def test_a_node_cannot_avoid_the_proof_by_refusing_it(network, monkeypatch):
    def refuse(*_):
        raise node_queries.NoAnswer("not_ready", "try later")

    monkeypatch.setitem(node_queries._HANDLERS, "proofs", (1, refuse))
    monkeypatch.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.2)
    with sync.connect(network.office) as ledger, pytest.raises(TimedOut, match=r"try later.*Nothing was signed"):
        ledger.transfer("broker-1", "Bob", CASH, 1)
