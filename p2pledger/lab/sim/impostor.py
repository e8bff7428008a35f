"""Replayed handshakes: an impostor records the hellos that others sent to it, and presents them to third parties.

Simulated sessions begin with identities already proved, so this module tests the nodes' real handshake. A hello signs
the certificates of both ends of one TLS session, and the impostor cannot present the other end's.
"""

from __future__ import annotations

from collections.abc import Mapping

from p2pledger.engine.network.events import VALIDATOR
from p2pledger.engine.network.handshake import Handshake, LocalIdentity
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair


def let_in(genesis_hash: bytes, keys: Mapping[str, Keypair], impostor: str) -> list[tuple[str, str]]:
    """Return (deceived node, impersonated node) for each successful replay; empty if all were refused."""
    fooled: list[tuple[str, str]] = []
    for victim in keys:
        kept = _end(genesis_hash, keys, victim, impostor).hello()
        for target in keys:
            if impostor in (victim, target) or victim == target:
                continue
            try:
                _end(genesis_hash, keys, target, impostor).receive(kept)
            except PeerFault as fault:
                if fault.code == "bad_signature":
                    continue
            fooled.append((target, victim))
    return fooled


def _end(genesis_hash: bytes, keys: Mapping[str, Keypair], own: str, other: str) -> Handshake:
    return Handshake(
        LocalIdentity(genesis_hash, keys[own], VALIDATOR, own),
        certificate=f"certificate of {own}".encode(),
        peer_certificate=f"certificate of {other}".encode(),
        admit=lambda identity: None,
    )
