"""The curve under Ed25519 and ristretto255 (native/crypto/ed25519_lanes.h).

The curve is -x^2 + y^2 = 1 + d x^2 y^2 over the integers modulo p. Points are kept in extended coordinates
(X : Y : Z : T) with x = X/Z, y = Y/Z, T = XY/Z (Hisil, Wong, Carter, Dawson 2008): the sum formula below is
complete, so that small-order points need no special case. Points to be added are prepared as
(Y + X, Y - X, 2dT, 2Z), which saves half of the multiplications by constants.
"""

from collections.abc import Iterable, Sequence

P = 2**255 - 19
D = -121665 * pow(121666, -1, P) % P
SQRT_MINUS_ONE = pow(2, (P - 1) // 4, P)

type Point = tuple[int, int, int, int]
IDENTITY: Point = (0, 1, 1, 0)


def decompress(encoded: bytes) -> Point | None:
    """Decode a point from 32 bytes under ZIP 215: y is reduced modulo p, and x = 0 may carry the sign bit."""
    number = int.from_bytes(encoded, "little")
    sign = number >> 255
    y = (number & (2**255 - 1)) % P
    y2 = y * y % P
    u, v = y2 - 1, D * y2 + 1
    v3 = v * v * v % P
    x = u * v3 * pow(u * v3 * v3 * v, (P - 5) // 8, P) % P
    check = v * x * x % P
    if check != u % P:
        if check != -u % P:
            return None
        x = x * SQRT_MINUS_ONE % P
    if x & 1 != sign:
        x = -x % P
    return x, y, 1, x * y % P


def prepare(point: Point) -> Point:
    x, y, z, t = point
    return (y + x) % P, (y - x) % P, 2 * D * t % P, 2 * z % P


def add(point: Point, prepared: Point, negate: bool = False) -> Point:
    x, y, z, t = point
    plus, minus, t2d, z2 = prepared
    if negate:
        plus, minus, t2d = minus, plus, -t2d
    a, b, c, d = (y - x) * minus, (y + x) * plus, t * t2d, z * z2
    e, f, g, h = (b - a) % P, (d - c) % P, (d + c) % P, (b + a) % P
    return e * f % P, g * h % P, f * g % P, e * h % P


def double(point: Point) -> Point:
    x, y, z, _ = point
    a, b, c = x * x, y * y, 2 * z * z
    h = (a + b) % P
    e = (h - (x + y) ** 2) % P
    g = (a - b) % P
    f = (c + g) % P
    return e * f % P, g * h % P, f * g % P, e * h % P


def odd_multiples(point: Point, count: int) -> list[Point]:
    """Return the first ``count`` odd multiples of a point (P, 3P, 5P, ...), in the form prepared for addition."""
    twice = prepare(double(point))
    multiples = [prepare(point)]
    for _ in range(count - 1):
        point = add(point, twice)
        multiples.append(prepare(point))
    return multiples


def signed_windows(scalar: int, width: int) -> list[tuple[int, int]]:
    """Return a scalar's windowed non-adjacent form, as (bit position, odd digit) pairs, lowest bit first.

    Each digit's magnitude is below 2^(width - 1).
    """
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


def sum_multiples(terms: Iterable[tuple[int, Sequence[Point]]]) -> Point:
    """Return the sum of scalar times point. Each point is given as its `odd_multiples`, whose number is a power of two.

    This is Straus's method: each bit costs one shared doubling, each signed window of a scalar one addition.
    """
    additions: dict[int, list[tuple[Point, bool]]] = {}
    for scalar, multiples in terms:
        for bit, digit in signed_windows(scalar, len(multiples).bit_length() + 1):
            additions.setdefault(bit, []).append((multiples[abs(digit) >> 1], digit < 0))
    total = IDENTITY
    for bit in range(max(additions, default=0), -1, -1):
        total = double(total)
        for prepared, negate in additions.get(bit, ()):
            total = add(total, prepared, negate)
    return total
