"""The session key of a node whose own key is in an external signer.

Each handshake needs a signature, so without its signer a node could open no session: not with its peers, its clients or
its operator. The node key therefore delegates handshakes to a session key in the node's directory, which the node
replaces daily. That key signs nothing else, and lets its holder read only what the same directory already stores.
"""

from __future__ import annotations

import json
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.signers.permissions import access_of_others
from p2pledger.primitives.keys import Delegation, Keypair
from p2pledger.primitives.text.parsers import parse_json

SESSION_KEY_FILE: Final = "session.key"
_DAY_MS: Final = 86_400_000
_LIFETIME_MS: Final = 7 * _DAY_MS
_EXPIRY_MARGIN_MS: Final = 600_000
"""A delegation is not offered this close to its end, since a peer's clock may be ahead."""
_MAX_BYTES: Final = 1_024


def load(path: Path, node_key: bytes) -> tuple[Keypair, Delegation] | None:
    """Return the session key and its delegation, unless they are missing, damaged, expired or open to others."""
    with suppress(OSError, ValueError, KeyError, TypeError, OverflowError), path.open("rb") as file:
        values = parse_json(file.read(_MAX_BYTES))
        keypair, expires_ms = Keypair.from_seed(bytes.fromhex(values["seed"])), int(values["expires_ms"])
        network_id, signature = bytes.fromhex(values["network"]), bytes.fromhex(values["signature"])
        delegation = Delegation(network_id, keypair.public_key, expires_ms, signature, bool(values.get("client_only")))
        if (
            delegation.is_signed_by(node_key)
            and _now_ms() < expires_ms - _EXPIRY_MARGIN_MS
            and not access_of_others(path)
        ):
            return keypair, delegation
    return None


def is_renewal_due(held: tuple[Keypair, Delegation] | None, network_id: bytes, *, is_client_only: bool = False) -> bool:
    """Return whether a new session key is needed, including when the current one was made under a wrong clock."""
    if held is None or (held[1].network_id, held[1].is_client_only) != (network_id, is_client_only):
        return True
    return abs(held[1].expires_ms - _expiry_ms()) > _DAY_MS


def generate_key_file(node: Keypair, network_id: bytes, *, is_client_only: bool = False) -> bytes:
    """Return the content of the file for a new session key."""
    keypair = Keypair.generate()
    delegation = Delegation(network_id, keypair.public_key, _expiry_ms(), is_client_only=is_client_only)
    values = {"network": network_id.hex(), "seed": keypair.seed.hex(), "expires_ms": delegation.expires_ms}
    values |= {"client_only": True} if is_client_only else {}
    return json.dumps({**values, "signature": node.sign(delegation.message).hex()}, indent=2).encode() + b"\n"


def _now_ms() -> int:
    return int(time.time() * 1_000)


def _expiry_ms() -> int:
    return _now_ms() + _LIFETIME_MS
