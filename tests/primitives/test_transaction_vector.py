"""The protocol's test vector agrees with the product, and with OpenSSL and a plain MessagePack library."""

import re
from dataclasses import replace
from hashlib import sha256

import msgpack
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction, Transfer, sign_bundle
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import genesis_account_id
from tests.example_programs import REPOSITORY

PAGE = (REPOSITORY / "docs/reference/protocol/test-vector.md").read_text("utf-8")
SEED, BODY, ID, SIGNED, BUNDLE = (
    bytes.fromhex(re.sub("#.*", "", block)) for block in re.findall(r"```text\n(.*?)```", PAGE, re.DOTALL)
)


def test_the_product_signs_the_same_bytes():
    alice, bob = map(genesis_account_id, ("alice", "bob"))
    transfer = Transfer(alice, bob, b"CNY".ljust(12, b"\0") + b"ICBC", 1250)
    transaction = Transaction(bytes(range(1, 9)), 1000, b"\x5a" * 16, alice, (transfer,), max_fee=200)
    assert (transaction.encode(), transaction.id, transaction.sign([Keypair.from_seed(SEED)])) == (BODY, ID, SIGNED)
    assert SignedTransaction.decode(SIGNED).transaction == transaction


def test_other_libraries_sign_the_same_bytes():
    key = Ed25519PrivateKey.from_private_bytes(SEED)
    assert sha256(b"p2pl.tx1" + BODY).digest() == ID
    signature = key.public_key().public_bytes_raw(), key.sign(b"p2pl.ts1" + ID)
    assert msgpack.packb([msgpack.unpackb(BODY), [signature]]) == SIGNED


def test_a_bundle_follows_from_its_description():
    path, root, signature = BUNDLE[:64], BUNDLE[64:96], BUNDLE[96:]
    bodies = [replace(SignedTransaction.decode(SIGNED).transaction, max_fee=fee) for fee in (200, 201, 202)]
    node, *others = (sha256(b"p2pl.bn1" + body.id).digest() for body in bodies)
    for other in others:
        node = sha256(b"p2pl.bn1" + min(node, other) + max(node, other)).digest()
    key = Ed25519PrivateKey.from_private_bytes(SEED)
    assert (b"".join(others), node, key.sign(b"p2pl.bu1" + root)) == (path, root, signature)
    signed = msgpack.packb([msgpack.unpackb(BODY), [(key.public_key().public_bytes_raw(), signature)], path])
    assert sign_bundle(bodies, [Keypair.from_seed(SEED)])[0] == (ID, signed)
