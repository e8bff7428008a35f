"""An untrusted node cannot redirect a payment to a validator's retired key, or from a member to its validator."""

import socket
from dataclasses import replace

import pytest

from p2pledger import Keypair, sync
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.primitives.market.governance import ReplaceNodeKey
from p2pledger.primitives.names import account_of_key, genesis_account_id
from p2pledger.primitives.reasons import Reason
from tests.access.false_answers import falsify, join_without_node, name_row
from tests.access.investors import CASH
from tests.cli.conftest import p2pledger as p2pledger

EPOCH_BLOCKS = 8
WITHOUT_GAMMA = {(Table.PARTIES, genesis_account_id("Gamma")): None, name_row("Gamma"): None}


def newest_validators(ledger):
    key, row = ledger.client.rows(int(Table.VALIDATORS)).lines[-1]
    return key, ValidatorsRow.decode(row)


@pytest.mark.slow
def test_an_admission_does_not_prove_a_replaced_key(p2pledger, tmp_path, monkeypatch):
    options = {"directory": tmp_path / "net", "overrides": {"epoch_blocks": EPOCH_BLOCKS}}
    with sync.Cluster(3, seed=7, processes=False, **options) as cluster:
        cluster.add("Gamma", timeout_s=60)  # Admits the node as a reader, and then seats it.
        admin, new = cluster.ledger(), Keypair.from_seed(b"n" * 32)
        [old] = [seat.key for seat in newest_validators(admin)[1].members if seat.name == "Gamma"]
        proof = ReplaceNodeKey.with_proof(cluster.genesis.network_id, genesis_account_id("Gamma"), old, new).proof
        admin.do("replace_node_key", by="Gamma", old_key=old.hex(), new_key=new.public_key.hex(), proof=proof.hex())
        key, row = newest_validators(admin)
        assert old not in [seat.key for seat in row.members]
        while admin.transfer("broker-1", "broker-2", CASH, 1).height < int.from_bytes(key) * EPOCH_BLOCKS + 4:
            pass
        office = join_without_node(p2pledger, cluster, "broker-1", tmp_path / "office")
        command = "tx", "transfer", "broker-1", "node Gamma", CASH, 5, "--json", "-d", office
        with monkeypatch.context() as lying:
            seats = tuple(replace(seat, name="other") if seat.name == "Gamma" else seat for seat in row.members)
            falsify(lying, {(Table.VALIDATORS, key): ValidatorsRow(seats).encode()})
            done = p2pledger(*command)
        assert (done.code, done.values["code"]) == (2, "unproved")
        assert p2pledger(*command).code == 0
        assert admin.holdings(account_of_key(old).hex()) == {}


@pytest.mark.slow
def test_a_node_that_hides_a_member_does_not_send_its_native_money_to_its_validator(p2pledger, tmp_path, monkeypatch):
    options = {"directory": tmp_path / "net", "overrides": {"epoch_blocks": EPOCH_BLOCKS}}
    with sync.Cluster(3, seed=7, processes=False, **options) as cluster:
        cluster.add("Gamma", timeout_s=60)
        office = join_without_node(p2pledger, cluster, "broker-1", tmp_path / "office")

        def pay(payee):
            """The payer has no native money, so a signed payment reaches the ledger and is refused there."""
            done = p2pledger("tx", "pay", "broker-1", payee, 1, "--json", "-d", office)
            return done.code, done.values["code"]

        assert pay("Gamma") == pay("node Gamma") == (1, Reason.INSUFFICIENT_NATIVE)
        falsify(monkeypatch, WITHOUT_GAMMA)
        assert pay("Gamma") == (2, "unproved")


@pytest.mark.slow
def test_a_member_whose_node_is_down_does_not_pay_that_node_by_its_own_name(p2pledger, tmp_path, monkeypatch):
    own, invitation = tmp_path / "gamma", tmp_path / "network.json"
    with (
        sync.Cluster(["CSDC"], seed=7, processes=False, directory=tmp_path / "net") as cluster,
        socket.socket() as port,
    ):
        port.bind(("127.0.0.1", 0))  # Nobody listens at the address of Gamma's node.
        address = f"127.0.0.1:{port.getsockname()[1]}"
        for words in (
            ("node", "invite", invitation, "-d", cluster.directory),
            ("node", "init", "Gamma", "--role", "bank", "--kind", "reader", "--address", address, "-d", own),
            ("node", "join", invitation, "-d", own),
            ("network", "proposal", "make", own / "admission.toml", "--by", "CSDC", "-d", cluster.directory),
            ("network", "proposal", "vote", 1, "yes", "--by", "CSDC", "-d", cluster.directory),
            ("network", "proposal", "show", 1, "--wait", "-d", cluster.directory),
        ):
            done = p2pledger(*words)
            assert done.code == 0, done.talk
        command = "tx", "pay", "Gamma", "Gamma", 1, "--json", "-d", own
        assert p2pledger(*command).code == 1  # It is signed, and the ledger refuses it.
        falsify(monkeypatch, WITHOUT_GAMMA)
        done = p2pledger(*command)
        assert (done.code, done.values["code"]) == (2, "unproved")
