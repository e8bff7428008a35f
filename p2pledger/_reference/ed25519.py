"""Ed25519 under ZIP 215 (docs/reference/protocol/encoding.md; native/crypto/ed25519.c).

A signature is valid if [8] ([S]B - [k]A - R) = 0. The check takes about a millisecond.
"""

import hashlib
from collections.abc import Sequence
from functools import lru_cache

from p2pledger._reference.arguments import as_bytes, as_width, check_batch_arguments
from p2pledger._reference.curve import P, Point, decompress, double, odd_multiples, prepare, sum_multiples
from p2pledger._reference.values import GROUP_ORDER, Buffer


@lru_cache(maxsize=1)
def _base_multiples() -> list[Point]:
    base = decompress((4 * pow(5, -1, P) % P).to_bytes(32, "little"))
    assert base is not None
    return odd_multiples(base, 64)


def verify_zip215(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Return whether a 64-byte Ed25519 signature is valid for a 32-byte public key, under the rules of ZIP 215."""
    key = as_width(public_key, 32, "public_key")
    both = as_width(signature, 64, "signature")
    signed = as_bytes(message, "message")
    s = int.from_bytes(both[32:], "little")
    if s >= GROUP_ORDER:
        return False
    a, r = decompress(key), decompress(both[:32])
    if a is None or r is None:
        return False
    k = int.from_bytes(hashlib.sha512(both[:32] + key + signed).digest(), "little") % GROUP_ORDER
    total = sum_multiples([(s, _base_multiples()), (-k, odd_multiples(a, 8)), (-1, [prepare(r)])])
    x, y, z, _ = double(double(double(total)))
    return x == 0 and y == z


def verify_batch(public_keys: Buffer, signatures: Buffer, messages: Sequence[Buffer]) -> bytes:
    """Verify n signatures under ZIP 215, and return n flags: 1 for valid.

    ``public_keys`` has n x 32 bytes, and ``signatures`` n x 64. As the reference for tests, this checks each signature
    alone, in about a millisecond.
    """
    keys, both, signed = check_batch_arguments(public_keys, signatures, messages)
    return bytes(
        [
            verify_zip215(keys[32 * i : 32 * i + 32], both[64 * i : 64 * i + 64], message)
            for i, message in enumerate(signed)
        ]
    )
