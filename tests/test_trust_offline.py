"""A proof file must agree with the blocks that the verifier's directory has stored or pinned."""

import shutil
from dataclasses import replace

import pytest

from p2pledger.cli.proofs.verify import known_genesis
from p2pledger.client.access.cards import InstitutionCard
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.cluster.node_recovery import prepare_node
from p2pledger.engine.directory.contacts import Contact
from p2pledger.engine.directory.trusted_header import load_trusted_header
from p2pledger.engine.ledger.finality import FinalityProof, check_finality
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import PeerFault
from tests.engine.network.handover import (
    GENESIS,
    HEIGHT,
    certify,
    forged_history,
    restarted_genesis,
    true_history,
)

CONTACTS = (Contact(GENESIS.validators[0].key, "v0", "127.0.0.1", 7001),)


def joined(directory, pinned=0, stored=(), history=true_history, genesis=GENESIS):
    """Return an institution that has pinned a true block, and has stored the heights (first, last) of a history."""
    institution = Institution.make(directory, InstitutionCard("Verifier", address="127.0.0.1:7000"))
    institution.join(
        NetworkFile(genesis, CONTACTS, trusted_header=true_history().header(pinned) if pinned else None), {}
    )
    if stored:
        (first, last), key = stored, bytes.fromhex(institution.card.node_key)
        folder = institution.node_folder
        with Store.open(folder, network_id=GENESIS.network_id, node_key=key, name="test", fresh=True) as store:
            if first > 1:
                store.begin_at_snapshot(first, history().records(first, first))
            store.commit(history().records(last, store.final_height + 1))
    return institution


def verdict(directory, history, height, genesis_hash=""):
    header = history.header(height)
    turns = tuple(proof for epoch, proof in history.proofs.items() if epoch <= header.epoch)
    proof = FinalityProof(GENESIS.encode(), turns, (header.encode(),), certify(header).encode())
    try:
        assert check_finality(proof.encode(), known_genesis(genesis_hash, directory)).header == header
    except PeerFault as fault:
        return fault.code
    return "ok"


@pytest.mark.parametrize(
    ("pinned", "stored", "heights"),
    [
        (15, (), (14, 15, HEIGHT)),
        (0, (1, 15), (3, 14, HEIGHT)),
        (15, (1, 20), (3, 14, HEIGHT)),
        (15, (1, 8), (14, HEIGHT)),
        (0, (20, 22), (19, 21, HEIGHT)),
    ],
)
def test_only_the_true_history_passes(tmp_path, capsys, pinned, stored, heights):
    joined(tmp_path, pinned, stored)
    for height in heights:
        assert verdict(tmp_path, true_history(), height) == "ok"
        assert verdict(tmp_path, forged_history(), height) == "untrusted_chain"
    assert not capsys.readouterr().err


@pytest.mark.parametrize("stored", [(), (1, 8), (1, 20)])
def test_stored_blocks_count_only_if_they_lead_to_the_pin(tmp_path, stored):
    joined(tmp_path, 15, stored, forged_history)
    assert verdict(tmp_path, forged_history(), 3) == "untrusted_chain"
    assert verdict(tmp_path, true_history(), HEIGHT) == "ok"
    assert verdict(tmp_path, true_history(), 3, GENESIS.hash.hex()) == "ok"


def test_a_rival_of_the_pinned_block_is_refused(tmp_path):
    joined(tmp_path, 15)
    history = true_history()
    history.blocks[15] = Block(replace(history.header(15), parent_state_root=bytes(32)), ())
    assert verdict(tmp_path, history, 15) == "untrusted_chain"


def test_without_a_pin_an_old_proof_outlasts_pruning_with_a_warning(tmp_path, capsys):
    joined(tmp_path, stored=(20, 22))
    assert verdict(tmp_path, true_history(), 3) == "ok"
    assert "block 3 is signed by former validators" in capsys.readouterr().err


@pytest.mark.parametrize("last", [20, HEIGHT])
def test_a_proof_from_before_a_restart_passes(tmp_path, last):
    joined(tmp_path, 22, (1, last), genesis=restarted_genesis(20))
    assert [verdict(tmp_path, true_history(), height) for height in (3, 19, 22)] == ["ok", "ok", "abandoned_block"]
    assert verdict(tmp_path, forged_history(), 3) == "untrusted_chain"


def test_an_unreadable_store_is_reported_and_leaves_the_pin(tmp_path, capsys):
    (joined(tmp_path, 15).node_folder / "chain.db").write_bytes(b"damaged" * 1_000)
    assert verdict(tmp_path, true_history(), HEIGHT) == "ok"
    assert verdict(tmp_path, forged_history(), HEIGHT) == "untrusted_chain"
    assert "cannot be read" in capsys.readouterr().err


def test_a_recovered_node_keeps_its_pin_after_a_file_without_one(tmp_path):
    institution = joined(tmp_path, 15)
    institution.join(NetworkFile(GENESIS, CONTACTS), {})
    shutil.rmtree(institution.node_folder)
    prepare_node(tmp_path, print)
    assert load_trusted_header(institution.node_folder, GENESIS) == true_history().header(15)
