"""Ed25519 keys. Signing and key handling stay in libsodium (through PyNaCl), which is constant-time.

Checking many signatures is the core's work (``core.verify_batch``); ``verify`` here is the same rule for one.
"""

from __future__ import annotations

import re
from dataclasses import field
from hashlib import sha256

from nacl.bindings import (
    crypto_core_ed25519_is_valid_point,
    crypto_sign,
    crypto_sign_keypair,
    crypto_sign_seed_keypair,
)

from p2pledger import core
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.hashing import DELEGATION_TAG


def format_public_key(key: bytes) -> str:
    """Return a key in hexadecimal, a hyphen, and its check digits: the first four bytes of its SHA-256 hash."""
    return f"{key.hex()}-{sha256(key).hexdigest()[:8]}"


def parse_public_key(text: str) -> bytes:
    """Read a public key, with or without its check digits. Raises InvalidInput ``bad_key``.

    Without check digits, one typing error in 16 goes unnoticed, because it gives another valid point.
    """
    hint = "Copy it again from 'p2pledger keys show FILE'"
    if not re.fullmatch(r"[0-9a-fA-F]{64}(-[0-9a-fA-F]{8})?", text):
        why = "a key has 64 hexadecimal digits, and may have a hyphen and 8 check digits"
        raise InvalidInput(f"{text[:80]!r} is not a public key", why=why, hint=hint, code="bad_key")
    key = bytes.fromhex(text[:64])
    if not (format_public_key(key).startswith(text.lower()) and crypto_core_ed25519_is_valid_point(key)):
        why = "it is no Ed25519 key, or its check digits do not match"
        raise InvalidInput(f"key {text} is mistyped", why=why, hint=hint, code="bad_key")
    return key


@dataclass(frozen=True, slots=True)
class Keypair:
    """An Ed25519 signing key and its public key (32 bytes), derived deterministically from a 32-byte secret seed."""

    public_key: bytes
    _secret: bytes = field(repr=False, compare=False)

    @staticmethod
    def generate() -> Keypair:
        """Return a new key pair from the operating system's random generator."""
        return Keypair(*crypto_sign_keypair())

    @classmethod
    def from_seed(cls, seed: bytes) -> Keypair:
        """Derive a key pair. Raises ValueError unless ``seed`` has 32 bytes."""
        seed = core.as_bytes(seed, "seed")
        if len(seed) != 32:
            raise ValueError(f"seed must have 32 bytes, not {len(seed)}")
        public_key, secret = crypto_sign_seed_keypair(seed)
        return cls(public_key, secret)

    @property
    def seed(self) -> bytes:
        """The 32 secret bytes, for key files."""
        return self._secret[:32]

    @property
    def checked_public_key(self) -> str:
        """The public key for a policy: in hexadecimal, and with check digits that reveal a typing error."""
        return format_public_key(self.public_key)

    def sign(self, message: bytes) -> bytes:
        """Return the 64-byte Ed25519 signature (RFC 8032) of ``message``."""
        return crypto_sign(core.as_bytes(message, "message"), self._secret)[:64]

    def sign_transaction(self, message: bytes, body: bytes) -> bytes:
        """Sign a transaction's message, which is a hash. An external signer also receives the ``body``."""
        return self.sign(message)

    def unlock(self) -> None:
        """Ask for the passphrase or start the external signer now, rather than at the first signature."""

    @property
    def is_external(self) -> bool:
        """Whether an external process signs, which may be slow."""
        return False

    @property
    def signer_fault(self) -> str:
        """The reason why a node's external signer is unavailable, or empty.

        While it is set, signing raises ``SignerFailed``.
        """
        return ""

    @property
    def signing_ms(self) -> int:
        """How long a node's external signer took for its last signature, in whole milliseconds. 0 for other keys."""
        return 0

    def session_key(self) -> tuple[Keypair, Delegation] | None:
        """Return the key that signs network handshakes in place of this one, and its delegation.

        The result is None unless this is the key of a node with an external signer.
        """
        return None


@dataclass(frozen=True, slots=True)
class Delegation:
    """A key's signed permission for ``session_key`` to open sessions in its name, until a Unix time."""

    network_id: bytes
    session_key: bytes
    expires_ms: int
    signature: bytes = b""
    is_client_only: bool = False

    @property
    def message(self) -> bytes:
        scope = b"client" if self.is_client_only else b""
        return DELEGATION_TAG + self.network_id + self.session_key + self.expires_ms.to_bytes(8, "big") + scope

    def is_signed_by(self, public_key: bytes) -> bool:
        return len(self.signature) == 64 and verify(public_key, self.signature, self.message)


def verify(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Return whether one signature is valid under ZIP 215."""
    return core.verify_batch(public_key, signature, [message]) == b"\x01"
