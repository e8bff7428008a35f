"""Provers of the four proofs that ``core.verify_proofs`` and the crate ``solana-zk-sdk`` verify.

An amount v is encrypted under twisted ElGamal: a commitment C = vG + rH, and a handle D = rP for each key P = H/s.
The holder of s finds vG as C - sD.

| proof | shows | checked as |
|---|---|---|
| key | the prover knows s | zH = cP + Y |
| zero | (C, D) encrypts zero | zP = cH + Y_P and zD = cC + Y_D |
| validity | both handles of both halves use their commitment's r | z_r H + z_x G = cC + Y_0 and z_r P_i = cD_i + Y_i |
| range | four commitments hold values below 2^32 | Bünz et al., ePrint 2017/1066, section 4.3 |

Each function returns the proof without its statement. As in Ed25519, nonces are derived from the witness and the whole
statement, so no two challenges ever meet the same nonce, and a weak random generator cannot leak a key.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache, reduce
from typing import Final

from p2pledger import core
from p2pledger.client.confidential.group import (
    Point,
    add,
    commit,
    decode_point,
    derive,
    derive_scalar,
    encode,
    generators,
    multiply,
    scalar,
    scalar_add,
    scalar_invert,
    scalar_multiply,
    scalar_sum,
)

HALF_BITS: Final = 32
_RANGE_PROOF_BITS: Final = 4 * HALF_BITS


@dataclass(frozen=True, slots=True)
class HalfAmountWitness:
    """The witness of one ciphertext: a value below 2^32 and its blinder."""

    value: int = field(repr=False)
    blinder: bytes = field(repr=False)


def encrypt(half: HalfAmountWitness, keys: Sequence[bytes]) -> bytes:
    """Return the commitment, followed by one handle for each key."""
    return encode(
        commit(scalar(half.value), half.blinder), *(multiply(half.blinder, decode_point(key)) for key in keys)
    )


def prove_key(secret: bytes, key: bytes) -> bytes:
    """Prove knowledge of the secret of an ElGamal key (64 bytes)."""
    transcript = _transcript(b"pubkey-validity-instruction")
    transcript.append(b"pubkey", key)
    transcript.append(b"dom-sep", b"pubkey-proof")
    nonce = derive_scalar(secret, b"key proof", key)
    announced = _append_points(transcript, Y=multiply(nonce, _blinding_generator()))
    return announced + scalar_add(scalar_multiply(scalar(transcript.challenge(b"c")), scalar_invert(secret)), nonce)


def prove_zero(secret: bytes, key: bytes, ciphertext: bytes) -> bytes:
    """Prove that a commitment and its handle encrypt zero under a key (96 bytes)."""
    transcript = _transcript(b"zero-ciphertext-instruction")
    transcript.append(b"pubkey", key)
    transcript.append(b"ciphertext", ciphertext)
    transcript.append(b"dom-sep", b"zero-ciphertext-proof")
    nonce = derive_scalar(secret, b"zero proof", key + ciphertext)
    announced = _append_points(
        transcript, Y_P=multiply(nonce, decode_point(key)), Y_D=multiply(nonce, decode_point(ciphertext[32:]))
    )
    return announced + scalar_add(scalar_multiply(scalar(transcript.challenge(b"c")), secret), nonce)


def prove_validity(halves: Sequence[HalfAmountWitness], ciphertexts: Sequence[bytes], keys: Sequence[bytes]) -> bytes:
    """Prove that the holders of both keys can decrypt a low and a high half (160 bytes)."""
    low, high = halves
    handles = len(keys).to_bytes(8, "little")
    transcript = _transcript(b"batched-grouped-ciphertext-validity-2-handles-instruction")
    transcript.append(b"first-pubkey", keys[0])
    transcript.append(b"second-pubkey", keys[1])
    transcript.append(b"grouped-ciphertext-lo", ciphertexts[0])
    transcript.append(b"grouped-ciphertext-hi", ciphertexts[1])
    transcript.append(b"dom-sep", b"batched-validity-proof")
    transcript.append(b"handles", handles)
    t = scalar(transcript.challenge(b"t"))
    transcript.append(b"dom-sep", b"validity-proof")
    transcript.append(b"handles", handles)

    seed = _nonce_seed(b"validity proof", halves, b"".join((*keys, *ciphertexts)))
    y_r, y_x = derive_scalar(seed, b"blinder"), derive_scalar(seed, b"value")
    announced = _append_points(
        transcript,
        Y_0=commit(y_x, y_r),
        Y_1=multiply(y_r, decode_point(keys[0])),
        Y_2=multiply(y_r, decode_point(keys[1])),
    )
    c = scalar(transcript.challenge(b"c"))
    blinder = scalar_add(low.blinder, scalar_multiply(t, high.blinder))
    value = scalar_add(scalar(low.value), scalar_multiply(t, scalar(high.value)))
    return announced + scalar_add(scalar_multiply(c, blinder), y_r) + scalar_add(scalar_multiply(c, value), y_x)


def prove_range(halves: Sequence[HalfAmountWitness], commitments: bytes) -> bytes:
    """Prove that four commitments hold values below 2^32 (736 bytes). Names are those of the paper.

    Its linear-size protocol publishes the masked vectors l and r, so the core may handle them in variable time.
    """
    statement = core.range_statement(commitments)
    transcript = _transcript(b"batched-range-proof-instruction")
    transcript.append(b"commitments", statement[:-8])
    transcript.append(b"bit-lengths", statement[-8:])
    transcript.append(b"dom-sep", b"range-proof")
    transcript.append(b"n", _RANGE_PROOF_BITS.to_bytes(8, "little"))

    seed = _nonce_seed(b"range proof", halves, statement)
    alpha, rho, tau_1, tau_2 = (derive_scalar(seed, name) for name in (b"alpha", b"rho", b"tau 1", b"tau 2"))
    s_l, s_r = ([derive_scalar(seed, name, bytes([i])) for i in range(_RANGE_PROOF_BITS)] for name in (b"s_L", b"s_R"))
    bits = [half.value >> k & 1 for half in halves for k in range(HALF_BITS)]
    by_bit, bases = _range_proof_bases()
    a = reduce(add, (pair[bit] for pair, bit in zip(by_bit, bits, strict=True)), multiply(alpha, _blinding_generator()))
    s = reduce(add, map(multiply, s_l + s_r, bases, strict=False), multiply(rho, _blinding_generator()))
    proof = _append_points(transcript, A=a, S=s)
    y, z = transcript.challenge(b"y"), transcript.challenge(b"z")

    order = core.GROUP_ORDER
    y_powers = [pow(y, i, order) for i in range(_RANGE_PROOF_BITS)]
    z_powers = [pow(z, 2 + j, order) for j in range(len(halves))]
    weights = [power << k for power in z_powers for k in range(HALF_BITS)]
    # l(X) = l_0 + s_L X and r(X) = r_0 + r_1 X. Both values of a bit are worked out, and the bit only selects.
    l_0 = [(scalar(-z), scalar(1 - z))[bit] for bit in bits]
    r_0 = [(scalar(p * (z - 1) + w), scalar(p * z + w))[bit] for bit, p, w in zip(bits, y_powers, weights, strict=True)]
    r_1 = list(map(scalar_multiply, s_r, map(scalar, y_powers), strict=False))
    t_1, t_2 = (
        scalar_sum(map(scalar_multiply, l_0 + s_l, r_1 + r_0, strict=False)),
        scalar_sum(map(scalar_multiply, s_l, r_1, strict=False)),
    )
    proof += _append_points(transcript, T_1=commit(t_1, tau_1), T_2=commit(t_2, tau_2))
    x = scalar(transcript.challenge(b"x"))

    left = [scalar_add(constant, scalar_multiply(x, slope)) for constant, slope in zip(l_0, s_l, strict=True)]
    right = [scalar_add(constant, scalar_multiply(x, slope)) for constant, slope in zip(r_0, r_1, strict=True)]
    blinders = scalar_sum(
        scalar_multiply(scalar(power), half.blinder) for power, half in zip(z_powers, halves, strict=True)
    )
    for label, value in (
        (b"t_x", scalar_sum(map(scalar_multiply, left, right, strict=False))),
        (b"t_x_blinding", scalar_add(blinders, scalar_multiply(x, scalar_add(tau_1, scalar_multiply(x, tau_2))))),
        (b"e_blinding", scalar_add(alpha, scalar_multiply(x, rho))),
    ):
        transcript.append(label, value)
        proof += value
    w = transcript.challenge(b"w")
    transcript.challenge(b"c")  # The crate draws this challenge and does not use it.
    return proof + core.prove_inner_product(transcript, scalar(w), scalar(y), b"".join(left), b"".join(right))


def _transcript(instruction: bytes) -> core.Transcript:
    transcript = core.Transcript(core.PROOF_DOMAIN)
    transcript.append(b"dom-sep", instruction)
    return transcript


def _append_points(transcript: core.Transcript, **points: Point) -> bytes:
    """Append points to the Fiat-Shamir transcript under their argument names, and return their joined encodings."""
    encodings = {label: encode(point) for label, point in points.items()}
    for label, encoding in encodings.items():
        transcript.append(label.encode(), encoding)
    return b"".join(encodings.values())


def _nonce_seed(purpose: bytes, halves: Sequence[HalfAmountWitness], statement: bytes) -> bytes:
    witness = b"".join(scalar(half.value) + half.blinder for half in halves)
    return derive(halves[0].blinder, purpose, witness + statement)


def _blinding_generator() -> Point:
    return decode_point(generators()[1])


@cache
def _range_proof_bases() -> tuple[list[tuple[Point, Point]], list[Point]]:
    """Return each bit's term of A, which is -H_i for 0 and G_i for 1, and the bases of S: all G_i, then all H_i."""
    bases = [decode_point(generator) for generator in generators()[2:]]
    negated = [decode_point(core.ristretto_sum(b"", h_i)) for h_i in generators()[2 + _RANGE_PROOF_BITS :]]
    return list(zip(negated, bases[:_RANGE_PROOF_BITS], strict=True)), bases
