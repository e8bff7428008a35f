"""Handshakes by a session key: who accepts one, and for how long."""

import ssl
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trio

from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT, OBSERVER, VALIDATOR
from p2pledger.engine.network.handshake import Handshake
from p2pledger.engine.network.transport.opening import CannotConnect, connect, open_session
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.signers import session_keys
from p2pledger.engine.signers.external import ExternalSigner
from p2pledger.primitives.keys import Delegation, Keypair
from tests.engine.network.handshakes import ALICE, BOB, GENESIS, at_alice, at_bob, refusal_of, welcome

SESSION = Keypair.from_seed(b"s" * 32)


def delegated(by: Keypair = ALICE.keypair, network_id: bytes = GENESIS[:8]) -> Delegation:
    delegation = Delegation(network_id, SESSION.public_key, 1_000)
    return replace(delegation, signature=by.sign(delegation.message))


def hello(delegation: Delegation, key: Keypair = SESSION) -> bytes:
    return at_alice(unix_ms=0, session_key=(key, delegation)).hello()


def test_only_the_node_keys_own_delegation_opens_a_session_and_only_until_it_expires() -> None:
    assert at_bob(unix_ms=999).receive(hello(delegated())) is not None
    assert refusal_of(hello(delegated()), at_bob(unix_ms=1_000)) == "delegation_expired"
    assert refusal_of(hello(delegated())) == "malformed"
    for wrong in (
        hello(delegated(SESSION)),
        hello(delegated(), BOB.keypair),
        hello(replace(delegated(), expires_ms=2_000)),
        hello(replace(delegated(network_id=bytes(8)), network_id=GENESIS[:8])),
    ):
        assert refusal_of(wrong, at_bob(unix_ms=0)) == "bad_signature"
    assert hello(delegated(network_id=bytes(8))) == at_alice().hello(), "in another network the node key signs"


def test_a_session_key_is_renewed_after_a_day_and_ends_after_a_week(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def after(days: float) -> tuple[bool, bool]:
        monkeypatch.setattr(session_keys, "_now_ms", lambda: int(1_000 * (now_s + days * 86_400)))
        held = session_keys.load(path, ALICE.keypair.public_key)
        return held is not None, session_keys.is_renewal_due(held, bytes(8))

    path, now_s = tmp_path / "session.key", time.time()
    path.touch(0o600)
    assert after(0) == (False, True)
    path.write_bytes(session_keys.generate_key_file(ALICE.keypair, bytes(8)))
    assert [after(days) for days in (0.9, 1.1, 6.9, 7)] == [(True, False), (True, True), (True, True), (False, True)]
    assert (after(0), session_keys.load(path, BOB.keypair.public_key)) == ((True, False), None)
    path.chmod(0o604)
    assert after(0) == (False, True)


async def test_only_an_earlier_release_needs_the_signer_for_a_handshake(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    signer = ExternalSigner(["false"], ALICE.keypair.public_key)
    signer.session_key_file = tmp_path / "session.key"
    signer.session_key_file.touch(0o600)
    signer.session_key_file.write_bytes(session_keys.generate_key_file(ALICE.keypair, GENESIS[:8]))
    codes, certificate, caller = [], NodeCertificate.fresh(), replace(BOB, role=CLIENT)
    sessions = Sessions(
        replace(ALICE, keypair=signer),
        certificate,
        admit=welcome,
        deliver=AsyncMock(),
        log=lambda level, event, fields: codes.append(dict(fields).get("code")),
    )
    address = "127.0.0.1", await sessions.listen("127.0.0.1", 0)
    async with trio.open_nursery() as nursery:
        await nursery.start(sessions.run)
        session = await open_session(await connect(address), caller, certificate, is_server=False, admit=welcome)
        assert session.identity.node_key == ALICE.keypair.public_key
        session.close()
        monkeypatch.setattr(ssl.SSLContext, "set_alpn_protocols", lambda self, protocols: None)
        with pytest.raises(CannotConnect):
            await open_session(await connect(address), caller, NodeCertificate.fresh(), is_server=False, admit=welcome)
        await sessions.stop()
    assert "signer_ended" in codes


@pytest.mark.parametrize("role", [VALIDATOR, OBSERVER, CLIENT])
def test_a_reading_services_key_opens_only_client_sessions(role: int, tmp_path: Path) -> None:
    def end(local, **options):
        return Handshake(local, certificate=b"c", peer_certificate=b"c", admit=welcome, unix_ms=0, **options)

    (path := tmp_path / "session.key").touch(0o600)
    path.write_bytes(session_keys.generate_key_file(ALICE.keypair, GENESIS[:8], is_client_only=True))
    key, delegation = held = session_keys.load(path, ALICE.keypair.public_key)
    assert session_keys.is_renewal_due(held, GENESIS[:8]), "a node with a signer needs an unrestricted one"
    assert end(BOB).receive(end(replace(ALICE, role=role), session_key=held).hello())
    widened = end(replace(ALICE, role=role), session_key=(key, replace(delegation, is_client_only=False))).hello()
    assert refusal_of(widened, end(replace(BOB, role=CLIENT))) == "bad_signature"
    assert role == CLIENT or refusal_of(widened, end(BOB)) == "bad_signature"
