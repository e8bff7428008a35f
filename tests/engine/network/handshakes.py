"""The two sides of a handshake."""

import pytest

from p2pledger.engine.network.events import VALIDATOR, Identity
from p2pledger.engine.network.handshake import Handshake, LocalIdentity
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair

GENESIS = bytes(range(32))
ALICE = LocalIdentity(GENESIS, Keypair.from_seed(b"a" * 32), VALIDATOR, "alice")
BOB = LocalIdentity(GENESIS, Keypair.from_seed(b"b" * 32), VALIDATOR, "bob")
ALICE_CERTIFICATE, BOB_CERTIFICATE, MALLORY_CERTIFICATE = b"alice's DER", b"bob's DER", b"mallory's DER"


def welcome(identity: Identity) -> None:
    return None


def at_bob(local: LocalIdentity = BOB, **changes: object) -> Handshake:
    settings = {"certificate": BOB_CERTIFICATE, "peer_certificate": ALICE_CERTIFICATE, "admit": welcome, **changes}
    return Handshake(local, **settings)  # type: ignore[arg-type]


def at_alice(local: LocalIdentity = ALICE, **changes: object) -> Handshake:
    settings = {"certificate": ALICE_CERTIFICATE, "peer_certificate": BOB_CERTIFICATE, "admit": welcome, **changes}
    return Handshake(local, **settings)  # type: ignore[arg-type]


def refusal_of(payload: bytes, handshake: Handshake | None = None) -> str:
    with pytest.raises(PeerFault) as caught:
        (handshake or at_bob()).receive(payload)
    return caught.value.code
