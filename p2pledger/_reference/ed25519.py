"""Ed25519 under ZIP 215 (docs/reference/protocol/encoding.md; native/crypto/ed25519.c).

The curve is -x^2 + y^2 = 1 + d x^2 y^2 over the integers modulo p. Points are kept in extended coordinates
(X : Y : Z : T) with x = X/Z, y = Y/Z, T = XY/Z (Hisil, Wong, Carter, Dawson 2008): the sum formula below is
complete, so that small-order points need no special case. The check computes

    [8] ([S]B - [k]A - R) = 0

in one pass from the highest bit down: S and k are written in signed sliding windows, each bit costs one shared
doubling, each window one addition. About a millisecond each. Points to be added are prepared as
(Y + X, Y - X, 2dT, 2Z), which saves half of the multiplications by constants.
"""

import hashlib
from collections.abc import Sequence
from functools import lru_cache
from typing import TypeAlias

from p2pledger._reference.arguments import as_bytes, as_width, check_batch_arguments
from p2pledger._reference.values import Buffer

_P = 2**255 - 19
_L = 2**252 + 27742317777372353535851937790883648493
_D = -121665 * pow(121666, -1, _P) % _P
_SQRT_MINUS_ONE = pow(2, (_P - 1) // 4, _P)

_Point: TypeAlias = tuple[int, int, int, int]
_IDENTITY: _Point = (0, 1, 1, 0)


def _decompress(encoded: bytes) -> _Point | None:
    """The point of 32 bytes under ZIP 215: y is reduced modulo p, and x = 0 may carry the sign bit."""
    number = int.from_bytes(encoded, "little")
    sign = number >> 255
    y = (number & (2**255 - 1)) % _P
    y2 = y * y % _P
    u, v = y2 - 1, _D * y2 + 1
    v3 = v * v * v % _P
    x = u * v3 * pow(u * v3 * v3 * v, (_P - 5) // 8, _P) % _P
    check = v * x * x % _P
    if check != u % _P:
        if check != -u % _P:
            return None
        x = x * _SQRT_MINUS_ONE % _P
    if x & 1 != sign:
        x = -x % _P
    return x, y, 1, x * y % _P


def _prepare(point: _Point) -> _Point:
    x, y, z, t = point
    return (y + x) % _P, (y - x) % _P, 2 * _D * t % _P, 2 * z % _P


def _add(point: _Point, prepared: _Point, negate: bool = False) -> _Point:
    x, y, z, t = point
    plus, minus, t2d, z2 = prepared
    if negate:
        plus, minus, t2d = minus, plus, -t2d
    a, b, c, d = (y - x) * minus, (y + x) * plus, t * t2d, z * z2
    e, f, g, h = (b - a) % _P, (d - c) % _P, (d + c) % _P, (b + a) % _P
    return e * f % _P, g * h % _P, f * g % _P, e * h % _P


def _double(point: _Point) -> _Point:
    x, y, z, _ = point
    a, b, c = x * x, y * y, 2 * z * z
    h = (a + b) % _P
    e = (h - (x + y) ** 2) % _P
    g = (a - b) % _P
    f = (c + g) % _P
    return e * f % _P, g * h % _P, f * g % _P, e * h % _P


def _odd_multiples(point: _Point, count: int) -> list[_Point]:
    """1, 3, 5, ... times the point, prepared."""
    twice = _prepare(_double(point))
    multiples = [_prepare(point)]
    for _ in range(count - 1):
        point = _add(point, twice)
        multiples.append(_prepare(point))
    return multiples


def _signed_windows(scalar: int, width: int) -> list[tuple[int, int]]:
    """The scalar as a sum of (bit, odd digit), |digit| < 2^(width - 1), lowest bit first."""
    windows: list[tuple[int, int]] = []
    bit = 0
    while scalar:
        zeros = (scalar & -scalar).bit_length() - 1
        scalar >>= zeros
        bit += zeros
        digit = scalar & ((1 << width) - 1)
        if digit >> (width - 1):
            digit -= 1 << width
        windows.append((bit, digit))
        scalar -= digit
    return windows


_BASE_WIDTH = 8
_KEY_WIDTH = 5


@lru_cache(maxsize=1)
def _base_multiples() -> list[_Point]:
    base = _decompress((4 * pow(5, -1, _P) % _P).to_bytes(32, "little"))
    assert base is not None
    return _odd_multiples(base, 1 << (_BASE_WIDTH - 2))


def verify_zip215(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """One Ed25519 signature under the rules of ZIP 215, in plain integers. public_key 32, signature 64 bytes."""
    key = as_width(public_key, 32, "public_key")
    both = as_width(signature, 64, "signature")
    signed = as_bytes(message, "message")
    s = int.from_bytes(both[32:], "little")
    if s >= _L:
        return False
    a, r = _decompress(key), _decompress(both[:32])
    if a is None or r is None:
        return False
    k = int.from_bytes(hashlib.sha512(both[:32] + key + signed).digest(), "little") % _L
    additions: list[list[tuple[_Point, bool]]] = [[] for _ in range(257)]
    base_multiples, key_multiples = _base_multiples(), _odd_multiples(a, 1 << (_KEY_WIDTH - 2))
    for bit, digit in _signed_windows(s, _BASE_WIDTH):
        additions[bit].append((base_multiples[abs(digit) >> 1], digit < 0))
    for bit, digit in _signed_windows(k, _KEY_WIDTH):
        additions[bit].append((key_multiples[abs(digit) >> 1], digit > 0))
    additions[0].append((_prepare(r), True))
    running = _IDENTITY
    for due in reversed(additions):
        running = _double(running)
        for prepared, negate in due:
            running = _add(running, prepared, negate)
    x, y, z, _ = _double(_double(_double(running)))
    return x == 0 and y == z


def verify_batch(public_keys: Buffer, signatures: Buffer, messages: Sequence[Buffer]) -> bytes:
    """n flags, 1 = valid under ZIP 215. public_keys n x 32 bytes, signatures n x 64 bytes, n messages.

    Every signature is checked alone and without a shortcut, about a millisecond each: this is the oracle.
    """
    keys, both, signed = check_batch_arguments(public_keys, signatures, messages)
    return bytes(
        [
            verify_zip215(keys[32 * i : 32 * i + 32], both[64 * i : 64 * i + 64], message)
            for i, message in enumerate(signed)
        ]
    )
