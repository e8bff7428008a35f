"""Arithmetic with secret scalars in ristretto255, on libsodium's Ed25519 functions.

The core's arithmetic takes variable time, so it never sees a secret scalar. PyNaCl has no ristretto255, but each
element has one representative in the prime-order subgroup of Ed25519, and libsodium multiplies those in constant time.
``decode_point`` and ``encode`` convert public points between the two encodings.

Scalars are 32 bytes, little-endian and reduced. They stay bytes, because Python's integers take variable time too.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache, lru_cache, reduce
from hashlib import blake2b
from typing import Final, NewType

from nacl import bindings

from p2pledger import core

Point = NewType("Point", bytes)
"""The Ed25519 encoding of a point of the prime-order subgroup."""

scalar_add: Final = bindings.crypto_core_ed25519_scalar_add
scalar_subtract: Final = bindings.crypto_core_ed25519_scalar_sub
scalar_multiply: Final = bindings.crypto_core_ed25519_scalar_mul
scalar_invert: Final = bindings.crypto_core_ed25519_scalar_invert


def scalar(value: int) -> bytes:
    """Return an integer modulo the group's order."""
    return (value % core.GROUP_ORDER).to_bytes(32, "little")


def scalar_sum(scalars: Iterable[bytes]) -> bytes:
    """Return the sum of scalars."""
    return reduce(scalar_add, scalars, bytes(32))


def derive(secret: bytes, purpose: bytes, data: bytes = b"", size: int = 32) -> bytes:
    """Derive a secret from another of up to 64 bytes, by keyed BLAKE2b. ``purpose`` has up to 16 bytes."""
    return blake2b(data, key=secret, salt=b"p2pledger", person=purpose, digest_size=size).digest()


def derive_scalar(secret: bytes, purpose: bytes, data: bytes = b"") -> bytes:
    """Derive a uniform scalar."""
    return bindings.crypto_core_ed25519_scalar_reduce(derive(secret, purpose, data, 64))


@lru_cache(maxsize=64)
def decode_point(element: bytes) -> Point:
    """Return the point of a ristretto255 encoding. Raises ValueError if the encoding is invalid."""
    return Point(core.ristretto_to_edwards(element))


def encode(*points: Point) -> bytes:
    """Return the ristretto255 encodings of public points, end to end."""
    return core.ristretto_from_edwards(b"".join(points))


@cache
def generators() -> tuple[bytes, ...]:
    """Return the encodings of G, H, and the range proof's G_0 to G_127 and H_0 to H_127."""
    joined = core.ristretto_generators()
    return tuple(joined[at : at + 32] for at in range(0, len(joined), 32))


def add(first: Point, second: Point) -> Point:
    return Point(bindings.crypto_core_ed25519_add(first, second))


def subtract(first: Point, second: Point) -> Point:
    return Point(bindings.crypto_core_ed25519_sub(first, second))


def multiply(factor: bytes, point: Point) -> Point:
    """Multiply a point. libsodium refuses a zero factor and the identity, so the factor must be uniform."""
    return Point(bindings.crypto_scalarmult_ed25519_noclamp(factor, point))


def commit(value: bytes, blinder: bytes) -> Point:
    """Return the Pedersen commitment ``value G + blinder H``."""
    g, h = decode_point(generators()[0]), decode_point(generators()[1])
    # An amount may be zero, which libsodium refuses: commit to one more, and take G away.
    shifted = Point(bindings.crypto_scalarmult_ed25519_base_noclamp(scalar_add(value, scalar(1))))
    return subtract(add(multiply(blinder, h), shifted), g)
