"""Derives a party's confidential keys from its signing key, so that there is nothing else to back up.

signing key -> wallet seed -> the key that opens the party's boxes, and each note's one-time key (``notes.py``)
                           -> a keeper's or regulator's viewing key, by asset and version
"""

from __future__ import annotations

from dataclasses import dataclass, field

from nacl.bindings import crypto_scalarmult_base

from p2pledger import core
from p2pledger.client.confidential import group
from p2pledger.client.confidential.proofs import prove_key, prove_zero
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.hashing import WALLET_TAG
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.confidential import PoolKey
from p2pledger.primitives.responses.confidential import PoolKeys


def wallet_seed(keypair: Keypair, network_id: bytes) -> bytes:
    """Return the 32 secret bytes from which a key's wallet on one network derives.

    They are the hash of a signature that is never published, so a key gives the same seed from a file and from an
    external signer. Raises SignerFailed ``signer_not_deterministic`` if that signer departs from RFC 8032, because its
    wallet could not be rebuilt.
    """
    signature = keypair.sign(WALLET_TAG + network_id)
    if keypair.is_external and keypair.sign(WALLET_TAG + network_id) != signature:
        raise SignerFailed(
            "the signer cannot hold a confidential wallet",
            why="it signs the same message differently each time",
            hint="Use a signer that follows RFC 8032",
            code="signer_not_deterministic",
        )
    return group.derive(signature, b"wallet")


@dataclass(frozen=True, slots=True)
class ViewingKey:
    """The key with which a keeper or a regulator reads notes. It cannot spend them."""

    public: bytes
    """The public ElGamal key H/s, where s is the secret scalar and H the blinding generator."""
    box_key: bytes
    """The X25519 public key to which the notes' encrypted contents (boxes) are sealed."""
    secret: bytes = field(repr=False)
    box_secret: bytes = field(repr=False)

    @classmethod
    def derive(cls, seed: bytes, version: int = 1, asset: bytes = b"") -> ViewingKey:
        """Derive the key that a party registers for an asset's pool at one version of the pool's keys."""
        context = version.to_bytes(8, "big") + asset
        secret, box_secret = group.derive_scalar(seed, b"viewing key", context), group.derive(seed, b"box key", context)
        public = group.encode(group.multiply(group.scalar_invert(secret), group.decode_point(group.generators()[1])))
        return cls(public, crypto_scalarmult_base(box_secret), secret, box_secret)

    @classmethod
    def find(cls, seed: bytes, asset: bytes, version: int, *public: bytes) -> ViewingKey | None:
        """Derive the seed's keys from ``version`` down to 1, and return the first whose public key is in ``public``.

        A pool's version rises when either reader replaces its key, so the other's key dates from an earlier one.
        """
        candidates = (cls.derive(seed, earlier, asset) for earlier in range(version, 0, -1))
        return next((key for key in candidates if key.public in public), None)

    @classmethod
    def of(cls, seed: bytes, asset: bytes, keys: PoolKeys) -> ViewingKey | None:
        """Return the regulator's or keeper's key in ``keys`` that derives from this seed, or None if neither does."""
        return cls.find(seed, asset, keys.version, keys.regulator_key, keys.keeper_key)

    @property
    def marker_secret(self) -> bytes:
        """The secret with which a keeper blinds the markers of payments (``messages.py``). It reads no note."""
        return group.derive(self.box_secret, b"marker secret")

    def pool_key(self) -> PoolKey:
        """Return the public keys with their proof, as the ledger registers them."""
        return PoolKey(self.public, prove_key(self.secret, self.public), self.box_key)

    def decrypt(self, ciphertext: bytes) -> int | None:
        """Return the value of a commitment and this key's handle, or None unless it is below 2^32.

        The search is baby-step giant-step, whose time depends on the value but not on the key.
        """
        mask = group.encode(group.multiply(self.secret, group.decode_point(ciphertext[32:])))
        return core.ristretto_log(core.ristretto_sum(ciphertext[:32], mask))

    def prove_zero(self, ciphertext: bytes) -> bytes:
        """Prove that a commitment and this key's handle encrypt zero."""
        return prove_zero(self.secret, self.public, ciphertext)
