"""The Keccak-f[1600] permutation (FIPS 202, section 3), and Ethereum's Keccak-256, whose padding is not SHA-3's."""

from struct import Struct
from typing import Final

from p2pledger._reference.arguments import as_bytes
from p2pledger._reference.values import Buffer

_MASK: Final = 2**64 - 1
_RATE: Final = 136
_BLOCK: Final = Struct("<17Q")


def _round_constants() -> list[int]:
    constants, register = [], 1
    for _ in range(24):
        constant = 0
        for bit in range(7):
            constant |= (register & 1) << (2**bit - 1)
            register = (register << 1) ^ (0x171 if register & 0x80 else 0)
        constants.append(constant)
    return constants


def _rho_and_pi() -> list[tuple[int, int, int]]:
    """Return (source lane, target lane, rotation) for all 25 lanes."""
    moves, x, y = [(0, 0, 0)], 1, 0
    for step in range(24):
        moves.append((x + 5 * y, y + 5 * ((2 * x + 3 * y) % 5), (step + 1) * (step + 2) // 2 % 64))
        x, y = y, (2 * x + 3 * y) % 5
    return moves


_ROUND_CONSTANTS: Final = _round_constants()
_MOVES: Final = _rho_and_pi()
_NEIGHBOURS: Final = [(i, i - i % 5 + (i + 1) % 5, i - i % 5 + (i + 2) % 5) for i in range(25)]


def keccak_f(lanes: list[int]) -> list[int]:
    """Permute 25 lanes of 64 bits, indexed by x + 5y."""
    moved = [0] * 25
    for constant in _ROUND_CONSTANTS:
        parity = [lanes[x] ^ lanes[x + 5] ^ lanes[x + 10] ^ lanes[x + 15] ^ lanes[x + 20] for x in range(5)]
        theta = [parity[x - 1] ^ (parity[x - 4] << 1 & _MASK | parity[x - 4] >> 63) for x in range(5)]
        for source, target, rotation in _MOVES:
            lane = lanes[source] ^ theta[source % 5]
            moved[target] = lane << rotation & _MASK | lane >> 64 - rotation
        lanes = [moved[a] ^ ~moved[b] & moved[c] for a, b, c in _NEIGHBOURS]
        lanes[0] ^= constant
    return lanes


def keccak256(data: Buffer) -> bytes:
    """Return the Keccak-256 hash of some bytes."""
    data = as_bytes(data, "data")
    padded = bytearray(data) + b"\1" + bytes(-(len(data) + 1) % _RATE)
    padded[-1] |= 0x80
    lanes = [0] * 25
    for block in _BLOCK.iter_unpack(padded):
        lanes = keccak_f([lane ^ word for lane, word in zip(lanes, block, strict=False)] + lanes[17:])
    return _BLOCK.pack(*lanes[:17])[:32]
