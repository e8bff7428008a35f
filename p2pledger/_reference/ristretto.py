"""The group ristretto255 (RFC 9496; native/crypto/ristretto.c). Nothing here runs in constant time.

An element is a class of four points of the curve that differ by a point of order 1, 2 or 4, and has one encoding of 32
bytes. Scalars have 32 bytes, little-endian. Several points or scalars are concatenated.
"""

import hashlib
from collections.abc import Iterable, Iterator
from functools import cache
from itertools import accumulate, islice
from typing import Final

from p2pledger._reference.arguments import as_items, as_terms, as_width
from p2pledger._reference.curve import (
    IDENTITY,
    SQRT_MINUS_ONE,
    D,
    P,
    Point,
    add,
    decompress,
    double,
    odd_multiples,
    prepare,
    sum_multiples,
)
from p2pledger._reference.values import GROUP_ORDER, NOT_A_POINT, NOT_A_SCALAR, RANGE_BITS, Buffer

_BASE: Final = bytes.fromhex("e2f2ae0a6abc4e71a884a961c500515f58e30b6aa582dd8db6a65945e08d2d76")
_SQRT_AD_MINUS_ONE: Final = 25063068953384623474111414158702152701244531502492656460079210482610430750235
_INVSQRT_A_MINUS_D: Final = 54469307008909316920995813868745141605393597292927456921205312896311721017578


def _absolute(x: int) -> int:
    """Return x or -x, whichever is even modulo p."""
    return -x % P if x % P & 1 else x % P


def _sqrt_ratio(u: int, v: int) -> tuple[bool, int]:
    """Return whether u/v is a square, and the root of u/v or else of sqrt(-1) u/v (SQRT_RATIO_M1, RFC 9496, 4.2)."""
    root = u * v**3 * pow(u * v**7, (P - 5) // 8, P) % P
    check = v * root * root % P
    if check in (-u % P, -u * SQRT_MINUS_ONE % P):
        root *= SQRT_MINUS_ONE
    return check in (u % P, -u % P), _absolute(root)


def decode(encoding: bytes) -> Point | None:
    """Return a point of the encoded element, or None (section 4.3.1)."""
    s = int.from_bytes(encoding, "little")
    if s >= P or s & 1:
        return None
    u1, u2 = (1 - s * s) % P, (1 + s * s) % P
    v = (-D * u1 * u1 - u2 * u2) % P
    is_square, inverse_root = _sqrt_ratio(1, v * u2 * u2 % P)
    x_denominator = inverse_root * u2
    x, y = _absolute(2 * s * x_denominator), u1 * inverse_root * x_denominator * v % P
    t = x * y % P
    return (x, y, 1, t) if is_square and y and not t & 1 else None


def encode(point: Point) -> bytes:
    """Return the encoding of a point's element (section 4.3.2)."""
    x, y, z, t = point
    u1, u2 = (z + y) * (z - y) % P, x * y % P
    _, inverse_root = _sqrt_ratio(1, u1 * u2 * u2 % P)
    denominator = inverse_root * u2
    z_inverse = inverse_root * u1 * denominator * t % P
    if t * z_inverse % P & 1:
        x, y, denominator = y * SQRT_MINUS_ONE, x * SQRT_MINUS_ONE, inverse_root * u1 * _INVSQRT_A_MINUS_D
    if x * z_inverse % P & 1:
        y = -y
    return _absolute(denominator * (z - y)).to_bytes(32, "little")


def _map(data: bytes) -> Point:
    """Map 32 bytes to a point (MAP in RFC 9496, section 4.3.4)."""
    t = int.from_bytes(data, "little") % 2**255
    r = SQRT_MINUS_ONE * t * t % P
    v = (-1 - r * D) * (r + D) % P
    is_square, s = _sqrt_ratio((r + 1) * (1 - D * D) % P, v)
    s, c = (s, -1) if is_square else (-_absolute(s * t), r)
    w0, w1, w2, w3 = 2 * s * v, (c * (r - 1) * (D - 1) ** 2 - v) * _SQRT_AD_MINUS_ONE, 1 - s * s, 1 + s * s
    return w0 * w3 % P, w2 * w1 % P, w1 * w3 % P, w0 * w2 % P


def _from_hash(data: bytes) -> Point:
    return add(_map(data[:32]), prepare(_map(data[32:])))


def split(data: bytes, size: int = 32) -> list[bytes]:
    return [data[at : at + size] for at in range(0, len(data), size)]


def read_scalars(data: bytes) -> list[int]:
    """Decode concatenated scalars. Raises ValueError if one is not reduced."""
    scalars = [int.from_bytes(item, "little") for item in split(data)]
    if any(scalar >= GROUP_ORDER for scalar in scalars):
        raise ValueError(NOT_A_SCALAR)
    return scalars


def read_points(data: bytes) -> list[Point]:
    """Decode concatenated points. Raises ValueError if one is invalid."""
    points = [point for item in split(data) if (point := decode(item)) is not None]
    if 32 * len(points) != len(data):
        raise ValueError(NOT_A_POINT)
    return points


@cache
def _generator(number: int) -> Point:
    if number < 2:
        return _from_hash(hashlib.sha3_512(_BASE).digest()) if number else read_points(_BASE)[0]
    chain, index = divmod(number - 2, RANGE_BITS)
    return _from_hash(hashlib.shake_256(b"GeneratorsChain" + (b"G", b"H")[chain]).digest(64 * index + 64)[-64:])


@cache
def _generator_multiples(number: int) -> list[Point]:
    return odd_multiples(_generator(number), 32)


def multiply(terms: Iterable[tuple[int, Point]], generator_scalars: Iterable[int] = ()) -> Point:
    """Return the multi-scalar product of the (scalar, point) terms, plus generator_scalars[i] times generator i."""
    return sum_multiples(
        [(scalar % GROUP_ORDER, odd_multiples(point, 8)) for scalar, point in terms]
        + [(scalar % GROUP_ORDER, _generator_multiples(i)) for i, scalar in enumerate(generator_scalars) if scalar]
    )


def is_identity(point: Point) -> bool:
    return point[0] == 0 or point[1] == 0


def ristretto_valid(points: Buffer) -> bytes:
    """Return a flag for each point: 1 if it is the encoding of an element. The identity, 32 zero bytes, is one."""
    return bytes(decode(item) is not None for item in split(as_items(points, "points")))


def ristretto_sum(added: Buffer, subtracted: Buffer = b"") -> bytes:
    """Return the sum of some points less the sum of others. Raises ValueError for an invalid encoding."""
    total = IDENTITY
    for data, negate in ((as_items(added, "added"), False), (as_items(subtracted, "subtracted"), True)):
        for point in read_points(data):
            total = add(total, prepare(point), negate)
    return encode(total)


def ristretto_multiply(scalars: Buffer, points: Buffer, generator_scalars: Buffer = b"") -> bytes:
    """Return the sum of scalars[i] x points[i] and of generator_scalars[i] x the first generators.

    Raises ValueError for an invalid encoding or a scalar that is not reduced. The scalars must be public.
    """
    factors, encodings, fixed = as_terms(scalars, points, generator_scalars)
    own, of_generators = read_scalars(factors), read_scalars(fixed)
    return encode(multiply(zip(own, read_points(encodings), strict=True), of_generators))


def ristretto_generators() -> bytes:
    """Return the 258 generators of the proofs: G and H of Pedersen commitments, then G_0 .. G_127, H_0 .. H_127."""
    return b"".join(encode(_generator(number)) for number in range(2 + 2 * RANGE_BITS))


def ristretto_from_hash(data: Buffer) -> bytes:
    """Derive an element from 64 uniform bytes (section 4.3.4)."""
    return encode(_from_hash(as_width(data, 64, "data")))


def ristretto_to_edwards(points: Buffer) -> bytes:
    """Return for each element the Ed25519 encoding of its one point in the subgroup of prime order."""
    encodings = []
    for point in read_points(as_items(points, "points")):
        x, y, z, _ = double(double(multiply([(pow(4, -1, GROUP_ORDER), point)])))
        inverse = pow(z, -1, P)
        encodings.append((y * inverse % P | (x * inverse % P & 1) << 255).to_bytes(32, "little"))
    return b"".join(encodings)


def ristretto_from_edwards(points: Buffer) -> bytes:
    """Return the elements of points in Ed25519's encoding. Raises ValueError if a point belongs to no element."""
    encodings = []
    for item in split(as_items(points, "points")):
        point = decompress(item)
        # Elements consist of the points that are twice a point: those for which (1 + d)(1 + d y^2) is a square.
        if point is None or not _sqrt_ratio((1 + D) * (1 + D * point[1] ** 2) % P, 1)[0]:
            raise ValueError(NOT_A_POINT)
        encodings.append(encode(point))
    return b"".join(encodings)


def _progression(start: Point, step: Point) -> Iterator[int]:
    """Yield the y of start + i x step for i = 0, 1, ..., with one inversion for 256 of them."""
    prepared = prepare(step)
    while True:
        *points, start = accumulate([prepared] * 256, add, initial=start)
        *products, product = accumulate((point[2] for point in points), lambda a, b: a * b % P, initial=1)
        inverse, found = pow(product, -1, P), []
        for (_, y, z, _), before in zip(reversed(points), reversed(products), strict=True):
            found.append(y * before * inverse % P)
            inverse = inverse * z % P
        yield from reversed(found)


@cache
def _baby_steps() -> dict[int, int]:
    return {y: i for i, y in enumerate(islice(_progression(IDENTITY, multiply([], [4])), 2**16))}


def ristretto_log(point: Buffer) -> int | None:
    """Return the v below 2^32 for which the point is vG, or None, by baby-step giant-step. The time depends on v."""
    encoding = as_width(point, 32, "point")
    # Times four, each element is one point.
    start, baby_steps = double(double(read_points(encoding)[0])), _baby_steps()
    for giant, y in enumerate(islice(_progression(start, double(double(multiply([], [-(2**16)])))), 2**16)):
        if y in baby_steps and encode(multiply([], [value := giant << 16 | baby_steps[y]])) == encoding:
            return value
    return None
