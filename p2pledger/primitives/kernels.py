"""Wrappers of the core's hashing, signature and Merkle kernels that take lists instead of packed byte columns."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger import core
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput

_INVALID_KEY_AND_SIGNATURE: Final = bytes(32), b"\xff" * 64
"""A public key and signature that never verify, because the signature's scalar exceeds the group order."""


def sha256_each(messages: Iterable[bytes]) -> list[bytes]:
    """Return the SHA-256 of each message. The core hashes many at once."""
    return _split(core.sha256_many(messages), 32)


def sha512_each(messages: Iterable[bytes]) -> list[bytes]:
    """Return the SHA-512 of each message. The core hashes many at once."""
    return _split(core.sha512_many(messages), 64)


def _split(column: bytes, width: int) -> list[bytes]:
    return [column[at : at + width] for at in range(0, len(column), width)]


def verify_signatures(signed: Iterable[tuple[bytes, bytes, bytes]]) -> core.Flags:
    """Verify triples of an Ed25519 public key, a signature and a message as one batch, under ZIP 215.

    The result is true only if there are signatures and all are valid. Its ``invalid`` lists the indexes of the others.
    A key or signature of the wrong length is invalid.
    """
    keys, signatures, messages = [], [], []
    for key, signature, message in signed:
        if type(key) is not bytes or type(signature) is not bytes:
            key, signature = core.as_bytes(key, "key"), core.as_bytes(signature, "signature")
        if len(key) != 32 or len(signature) != 64:  # It would shift all later ones in their column.
            key, signature = _INVALID_KEY_AND_SIGNATURE
        keys.append(key)
        signatures.append(signature)
        messages.append(message)
    return core.verify_batch(b"".join(keys), b"".join(signatures), messages)


@dataclass(frozen=True, slots=True)
class MerkleProof:
    """The inclusion proof of leaf ``index`` among ``size`` leaves: sibling hashes, from the leaf to the root."""

    index: int
    size: int
    path: tuple[bytes, ...]

    def verify(self, root: bytes, leaf: bytes) -> bool:
        """Return whether the tree of ``root`` contains this leaf (RFC 9162, section 2.1.3.2).

        It proves the position too only if ``size`` comes from the same trusted source as ``root``.
        """
        return core.merkle_verify(root, leaf, self.index, self.size, self.path)


class MerkleTree:
    """The Merkle tree of RFC 9162, section 2.1, over a list of buffers or the rows of an array.

    It keeps every level, 64 bytes for each leaf, so a proof needs no hashing. Any thread may use it.
    """

    def __init__(self, leaves: Iterable[bytes]) -> None:
        try:
            level = core.sha256_many([b"\0" + leaf for leaf in core.as_rows(leaves, "leaves")])
        except TypeError as error:
            raise InvalidInput("leaves must be a list of bytes", why=str(error), code="usage") from error
        self._levels = [level]
        while len(level) > 32:
            # A last hash without a sibling rises unchanged. That equals the RFC's split at a power of two.
            paired = len(level) // 64 * 64
            level = core.sha256_many([b"\1" + level[at : at + 64] for at in range(0, paired, 64)]) + level[paired:]
            self._levels.append(level)

    def __len__(self) -> int:
        return len(self._levels[0]) // 32

    @property
    def root(self) -> bytes:
        """The root hash, equal to ``core.merkle_root`` of the leaves."""
        return self._levels[-1] or core.merkle_root([])

    def proof(self, index: int) -> MerkleProof:
        """Return the inclusion proof of a leaf, counted from 0. Raises IndexError if there is no such leaf."""
        index = convert_integer(index)
        if not 0 <= index < len(self):
            raise IndexError(f"there is no leaf {index} in a Merkle tree of {len(self)} leaves")
        path, at = [], index
        for level in self._levels:
            start = 32 * (at ^ 1)
            if start < len(level):
                path.append(level[start : start + 32])
            at >>= 1
        return MerkleProof(index, len(self), tuple(path))
