"""The kernels over lists agree with hashlib and the core, and their verdicts cannot be misread."""

import hashlib
from dataclasses import replace

import pytest

from p2pledger import Keypair, _reference, core
from p2pledger.primitives.errors import InvalidInput
from p2pledger.validation import MerkleTree, Sandbox, sha256_each, sha512_each, verify_signatures

KEYS = [Keypair.from_seed(bytes([number]) * 32) for number in range(4)]
SIGNED = [(key.public_key, key.sign(b"message"), b"message") for key in KEYS]


def test_hashes_are_those_of_hashlib():
    messages = [bytes([size % 256]) * size for size in range(0, 300, 7)]
    assert sha256_each(iter(messages)) == [hashlib.sha256(message).digest() for message in messages]
    assert sha512_each(iter(messages)) == [hashlib.sha512(message).digest() for message in messages]
    assert sha256_each([]) == []


def test_a_batch_is_true_only_if_it_has_signatures_and_all_are_valid():
    assert verify_signatures(SIGNED)
    assert verify_signatures(SIGNED).invalid == []
    assert not verify_signatures([])
    flags = verify_signatures([*SIGNED[:2], (*SIGNED[2][:2], b"forged"), SIGNED[3]])
    assert not flags
    assert (flags.invalid, list(flags)) == ([2], [1, 1, 0, 1])


def test_wrong_lengths_are_invalid_even_where_they_add_up():
    (key, signature, message), (other_key, other_signature, _) = SIGNED[:2]
    keys = [(key[:31], signature, message), (key[31:] + other_key, other_signature, message)]
    signatures = [(key, signature[:63], message), (other_key, signature[63:] + other_signature, message)]
    assert verify_signatures([*keys, SIGNED[2], *signatures]).invalid == [0, 1, 3, 4]


def test_the_verdicts_of_the_core_are_false_after_a_forgery_and_still_bytes():
    key, signature, message = SIGNED[0]
    assert core.verify_batch(key, signature, [message])
    for flags in (
        core.verify_batch(key, signature, [b"forged"]),
        core.verify_proofs([(core.ProofKind.KEY, b"\xff" * 96)]),
        core.ristretto_valid(b"\xff" * 32),
    ):
        assert not flags
        assert isinstance(flags, bytes)
        assert flags == b"\0"
    chain, limits = Sandbox(["a", "b"], {}), core.Limits(9, 9, 9, 999, 9)
    signed = chain.transfer("a", "b", "EUR@BANK", 1)
    for data, is_valid in ((signed, True), (signed[:-64] + signature, False)):
        columns, _ = core.scan_transactions([data], chain.genesis.network_id, limits)
        assert bool(core.verify_columns(columns)) is is_valid


@pytest.mark.parametrize("size", [*range(20), 31, 32, 33, 100])
def test_a_tree_has_the_root_and_the_proofs_of_the_reference(size):
    leaves = [b"leaf" * number for number in range(size)]
    tree = MerkleTree(iter(leaves))
    assert (len(tree), tree.root) == (size, _reference.merkle_root(leaves))
    for index, leaf in enumerate(leaves):
        proof = tree.proof(index)
        assert list(proof.path) == _reference.merkle_proof(leaves, index)
        assert proof.verify(tree.root, leaf)
        assert not proof.verify(tree.root, leaf + b"!")
        assert not replace(proof, index=index + 1).verify(tree.root, leaf)
    for index in (-1, size):
        with pytest.raises(IndexError, match=f"no leaf {index}"):
            tree.proof(index)


def test_a_proof_hashes_nothing(monkeypatch):
    leaves = [number.to_bytes(4, "big") for number in range(3_000)]
    tree = MerkleTree(leaves)
    for name in ("sha256_many", "merkle_proof", "merkle_root"):
        monkeypatch.delattr(core, name)
    assert all(tree.proof(index).verify(tree.root, leaf) for index, leaf in enumerate(leaves))


@pytest.mark.parametrize("leaves", [["text"], b"one leaf"])
def test_leaves_must_be_bytes(leaves):
    with pytest.raises(InvalidInput, match="list of bytes"):
        MerkleTree(leaves)


def test_flags_are_encoded_like_the_bytes_of_earlier_releases():
    assert core.encode_value([verify_signatures(SIGNED)]) == core.encode_value([b"\x01" * len(SIGNED)])
