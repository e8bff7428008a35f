"""The handshake as values: who gets in, who does not and why, and that a hello is worth nothing elsewhere."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pledger.engine.network.events import CLIENT, OBSERVER, VALIDATOR, Identity
from p2pledger.engine.network.frames import HANDSHAKE_LIMIT_BYTES
from p2pledger.engine.network.handshake import (
    Accept,
    Handshake,
    Hello,
    LocalIdentity,
    Refuse,
    Refused,
    decode_handshake,
    hello_message,
)
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.keys import Keypair
from tests.engine.network.handshakes import (
    ALICE,
    ALICE_CERTIFICATE,
    BOB,
    BOB_CERTIFICATE,
    GENESIS,
    MALLORY_CERTIFICATE,
    at_alice,
    at_bob,
    refusal_of,
)


def hello_of(local: LocalIdentity, **changes: object) -> bytes:
    """Alice's hello to Bob with some fields changed *before* she signs."""
    message = hello_message(
        changes.get("genesis_hash", local.genesis_hash),  # type: ignore[arg-type]
        changes.get("role", local.role),  # type: ignore[arg-type]
        ALICE_CERTIFICATE,
        BOB_CERTIFICATE,
    )
    hello = decode_handshake(at_alice(local).hello())
    assert isinstance(hello, Hello)
    return replace(hello, **{"signature": local.keypair.sign(message), **changes}).encode()


def test_two_nodes_authenticate_each_other() -> None:
    alice, bob = at_alice(expected_key=BOB.keypair.public_key), at_bob()
    to_bob, to_alice = alice.hello(), bob.hello()
    accepted_by_bob, accepted_by_alice = bob.receive(to_bob), alice.receive(to_alice)
    assert accepted_by_bob is not None
    assert accepted_by_alice is not None
    assert bob.identity is None  # Not before Alice has accepted, too.
    assert bob.receive(accepted_by_alice) is None
    assert alice.receive(accepted_by_bob) is None
    assert bob.identity == Identity(ALICE.keypair.public_key, VALIDATOR, "alice")
    assert alice.identity == Identity(BOB.keypair.public_key, VALIDATOR, "bob")


@pytest.mark.parametrize("role", [VALIDATOR, OBSERVER, CLIENT])
def test_the_handshake_carries_the_role(role: int) -> None:
    bob = at_bob()
    bob.receive(hello_of(ALICE, role=role))
    bob.receive(Accept(5).encode())
    assert bob.identity is not None
    assert bob.identity.role == role


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"wire_versions": (7, 8)}, "unknown_wire_version"),
        ({"wire_versions": ()}, "unknown_wire_version"),
        ({"network_id": bytes(8)}, "wrong_network"),
        ({"genesis_hash": GENESIS[:8] + bytes(24)}, "wrong_genesis"),
        ({"role": 3}, "unknown_role"),
        ({"signature": bytes(64)}, "bad_signature"),
    ],
)
def test_strangers_are_refused_with_a_reason(changes: dict[str, object], code: str) -> None:
    assert refusal_of(hello_of(ALICE, **changes)) == code


def test_a_newer_node_with_a_compatible_version_is_accepted() -> None:
    assert at_bob().receive(hello_of(ALICE, wire_versions=(7, 6))) == Accept(6).encode()


def test_a_node_of_the_previous_release_is_known_by_its_version() -> None:
    bob = at_bob()
    assert bob.receive(hello_of(ALICE, wire_versions=(5, 4, 3, 2, 1))) == Accept(5).encode()
    bob.receive(Accept(5).encode())
    assert bob.identity is not None
    assert bob.identity.wire_version == 5


@pytest.mark.parametrize(("newest", "release"), [(1, "0.2.0"), (2, "0.3.0"), (3, "0.5.0"), (4, "0.6.0")])
def test_an_older_release_is_refused_by_name(newest, release) -> None:
    with pytest.raises(PeerFault, match=f"{release}, and the other end needs 0.7.0 or later: upgrade") as caught:
        at_bob().receive(hello_of(ALICE, wire_versions=tuple(range(newest, 0, -1))))
    assert caught.value.code == "release_too_old"


def test_the_offered_first_version_is_never_accepted() -> None:
    bob = at_bob()
    bob.receive(hello_of(ALICE))
    assert refusal_of(Accept(1).encode(), bob) == "unknown_wire_version"


def test_a_changed_field_breaks_the_signature() -> None:
    """Role and genesis are signed; the name is talk."""
    hello = decode_handshake(hello_of(ALICE))
    assert isinstance(hello, Hello)
    assert refusal_of(replace(hello, role=CLIENT).encode()) == "bad_signature"
    assert at_bob().receive(replace(hello, name="nobody").encode()) is not None


def test_claiming_another_key_requires_its_signature() -> None:
    assert refusal_of(hello_of(ALICE, node_key=Keypair.from_seed(b"c" * 32).public_key)) == "bad_signature"


def test_a_hello_is_invalid_in_another_tls_session() -> None:
    """Replayed by Mallory, who shows her own certificate; and relayed to Bob, whom Alice never called."""
    hello = hello_of(ALICE)
    assert at_bob().receive(hello) is not None
    assert refusal_of(hello, at_bob(peer_certificate=MALLORY_CERTIFICATE)) == "bad_signature"
    meant_for_mallory = at_alice(peer_certificate=MALLORY_CERTIFICATE).hello()
    assert refusal_of(meant_for_mallory) == "bad_signature"


def test_a_reflected_hello_is_refused() -> None:
    assert refusal_of(hello_of(BOB)) == "own_key"
    bob = at_bob()
    assert refusal_of(bob.hello(), bob) == "own_key"


def test_the_responder_must_have_the_dialled_key() -> None:
    handshake = at_bob(expected_key=Keypair.from_seed(b"c" * 32).public_key)
    assert refusal_of(hello_of(ALICE), handshake) == "wrong_peer"


def test_admission_decides_last_and_only_about_proven_keys() -> None:
    asked = []

    def admit(identity: Identity) -> tuple[str, str]:
        asked.append(identity.node_key)
        return "unknown_node", "no validator has this key"

    assert refusal_of(hello_of(ALICE, signature=bytes(64)), at_bob(admit=admit)) == "bad_signature"
    assert asked == []
    assert refusal_of(hello_of(ALICE), at_bob(admit=admit)) == "unknown_node"
    assert asked == [ALICE.keypair.public_key]


def test_a_refusal_reaches_the_other_end_with_its_code() -> None:
    refusal = Handshake.encode_refusal(PeerFault("no validator has this key", code="unknown_node"))
    alice = at_alice()
    alice.receive(at_bob().hello())
    with pytest.raises(Refused, match="no validator has this key") as caught:
        alice.receive(refusal)
    assert caught.value.code == "unknown_node"


def test_a_refusal_may_come_instead_of_hello() -> None:
    with pytest.raises(Refused):
        at_alice().receive(Refuse("too_busy", "later").encode())


def test_a_long_refusal_message_is_truncated_to_the_limit() -> None:
    message = decode_handshake(Refuse("malformed", "é" * 1_000).encode())
    assert isinstance(message, Refuse)
    assert len(message.sentence.encode()) == 512


@pytest.mark.parametrize(
    "payload",
    [
        Accept(1).encode(),
        encode((30, 1, ())),
        encode(()),
        encode(7),
        encode((1,)),
        b"\xc1",
        encode((True, 1)),
        encode((3, "Not A Code", "sentence")),
        encode((1, (1, "1"), bytes(8), bytes(32), bytes(32), 0, "name", bytes(64))),
    ],
)
def test_the_first_message_must_be_a_handshake(payload: bytes) -> None:
    assert refusal_of(payload) == "malformed"


def test_a_second_hello_is_refused() -> None:
    bob = at_bob()
    bob.receive(hello_of(ALICE))
    assert refusal_of(hello_of(ALICE), bob) == "malformed"


def test_accept_names_a_version_that_was_offered() -> None:
    bob = at_bob()
    bob.receive(hello_of(ALICE))
    assert refusal_of(Accept(9).encode(), bob) == "unknown_wire_version"


@pytest.mark.slow
@given(st.data())
def test_mutated_hellos_are_refused_and_never_crash(data: st.DataObject) -> None:
    payload = bytearray(hello_of(ALICE))
    for _ in range(data.draw(st.integers(1, 3))):
        at = data.draw(st.integers(0, len(payload) - 1))
        payload[at] = data.draw(st.integers(0, 255))
    del payload[data.draw(st.integers(1, len(payload))) :]
    try:
        at_bob().receive(bytes(payload))
    except PeerFault, Refused:
        return
    hello, original = decode_handshake(bytes(payload)), decode_handshake(hello_of(ALICE))
    assert isinstance(hello, Hello)
    assert isinstance(original, Hello)
    # What is not signed is the offer of versions and the name.
    assert replace(hello, name="", wire_versions=()) == replace(original, name="", wire_versions=())


@given(st.binary(max_size=200))
def test_noise_is_refused(noise: bytes) -> None:
    with pytest.raises(PeerFault):
        decode_handshake(noise)


def test_a_name_that_does_not_fit_a_hello_is_refused_locally() -> None:
    with pytest.raises(InvalidInput, match="too long"):
        replace(ALICE, name="é" * 33)


def test_a_hello_fits_the_limit_of_the_handshake() -> None:
    long = replace(ALICE, name="n" * 64)
    assert len(at_alice(long).hello()) < HANDSHAKE_LIMIT_BYTES
