"""A prover for tests of the verifier. It keeps no secrets, and can be told to cheat."""

import functools
import random

from p2pledger import core
from p2pledger.core import GROUP_ORDER, ProofKind

Proof = tuple[ProofKind, bytes]

IDENTITY = bytes(32)
# Where the scalars stand in each kind's data, and where its points.
SCALARS = {
    ProofKind.KEY: [64],
    ProofKind.ZERO: [160],
    ProofKind.VALIDITY: [352, 384],
    ProofKind.RANGE: [392, 424, 456, 936, 968],
}
POINTS = {
    ProofKind.KEY: [0, 32],
    ProofKind.ZERO: [*range(0, 160, 32)],
    ProofKind.VALIDITY: [*range(0, 352, 32)],
    ProofKind.RANGE: [*range(0, 128, 32), *range(264, 392, 32), *range(488, 936, 32)],
}


def scalars(*numbers: int) -> bytes:
    return b"".join((number % GROUP_ORDER).to_bytes(32, "little") for number in numbers)


def point(*factors: int) -> bytes:
    """The sum of multiples of G, H, G_0, ..."""
    return core.ristretto_multiply(b"", b"", scalars(*factors))


def replaced(proof: Proof, at: int, field: bytes) -> Proof:
    return proof[0], proof[1][:at] + field + proof[1][at + len(field) :]


def shifted(proof: Proof, at: int, by: int) -> Proof:
    """The proof with a scalar raised by a number, or a point by that multiple of G."""
    field = proof[1][at : at + 32]
    if at in SCALARS[proof[0]]:
        return replaced(proof, at, scalars(int.from_bytes(field, "little") + by))
    return replaced(proof, at, core.ristretto_sum(field + point(by)))


def transcript_of(instruction: str) -> core.Transcript:
    transcript = core.Transcript(core.PROOF_DOMAIN)
    transcript.append(b"dom-sep", instruction.encode())
    return transcript


def append(transcript: core.Transcript, **messages: bytes) -> bytes:
    for label, message in messages.items():
        transcript.append(label.encode(), message)
    return b"".join(messages.values())


# Below, a key is k H. Each of `errors` is a multiple of G that is added to one equation.


def key_proof(k: int = 5, nonce: int = 7) -> Proof:
    transcript = transcript_of("pubkey-validity-instruction")
    data = append(transcript, pubkey=point(0, k))
    transcript.append(b"dom-sep", b"pubkey-proof")
    data += append(transcript, Y=point(0, nonce))
    return ProofKind.KEY, data + scalars(transcript.challenge(b"c") * k + nonce)


def zero_proof(k: int = 5, blinder: int = 11, nonce: int = 7, value: int = 0, errors=(0, 0)) -> Proof:
    transcript = transcript_of("zero-ciphertext-instruction")
    data = append(transcript, pubkey=point(0, k), ciphertext=point(value, blinder) + point(0, k * blinder))
    transcript.append(b"dom-sep", b"zero-ciphertext-proof")
    data += append(transcript, Y_P=point(errors[0], nonce * k), Y_D=point(errors[1], nonce * k * blinder))
    return ProofKind.ZERO, data + scalars(transcript.challenge(b"c") * pow(k, -1, GROUP_ORDER) + nonce)


def validity_proof(keys=(5, 6), values=(1, 2), blinders=(11, 12), nonces=(7, 8), errors=(0, 0, 0)) -> Proof:
    transcript = transcript_of("batched-grouped-ciphertext-validity-2-handles-instruction")
    low, high = (
        point(value, blinder) + b"".join(point(0, k * blinder) for k in keys)
        for value, blinder in zip(values, blinders, strict=True)
    )
    data = append(transcript, **{"first-pubkey": point(0, keys[0]), "second-pubkey": point(0, keys[1])})
    data += append(transcript, **{"grouped-ciphertext-lo": low, "grouped-ciphertext-hi": high})
    append(transcript, **{"dom-sep": b"batched-validity-proof", "handles": scalars(2)[:8]})
    t = transcript.challenge(b"t")
    append(transcript, **{"dom-sep": b"validity-proof", "handles": scalars(2)[:8]})
    y_r, y_x = nonces
    y_1, y_2 = (point(error, y_r * k) for error, k in zip(errors[1:], keys, strict=True))
    data += append(transcript, Y_0=point(y_x + errors[0], y_r), Y_1=y_1, Y_2=y_2)
    c = transcript.challenge(b"c")
    z_r, z_x = c * (blinders[0] + t * blinders[1]) + y_r, c * (values[0] + t * values[1]) + y_x
    return ProofKind.VALIDITY, data + scalars(z_r, z_x)


def range_proof(values=(1, 2, 3, 4), blinders=(11, 12, 13, 14), errors=(0, 0), tail=b"") -> Proof:
    """Here `errors` are multiples of H. `tail` replaces the end of the statement."""
    rng = random.Random(repr((values, blinders)))
    statement = core.range_statement(b"".join(map(point, values, blinders, strict=False)))
    statement = statement[: len(statement) - len(tail)] + tail
    transcript = transcript_of("batched-range-proof-instruction")
    append(transcript, **{"commitments": statement[:256], "bit-lengths": statement[256:]})
    append(transcript, **{"dom-sep": b"range-proof", "n": scalars(128)[:8]})
    alpha, rho, tau_1, tau_2, *masks = (rng.randrange(GROUP_ORDER) for _ in range(260))
    bits = [value >> k & 1 for value in values for k in range(32)]
    proof = append(transcript, A=point(0, alpha, *bits, *(bit - 1 for bit in bits)), S=point(0, rho, *masks))
    y, z = transcript.challenge(b"y"), transcript.challenge(b"z")

    def vectors(x: int) -> tuple[list[int], list[int], int]:
        left, right, power = [], [], 1
        for i, bit in enumerate(bits):
            left.append(bit - z + x * masks[i])
            right.append(power * (bit - 1 + z + x * masks[128 + i]) + (z ** (2 + i // 32) << i % 32))
            power = power * y % GROUP_ORDER
        return left, right, sum(a * b for a, b in zip(left, right, strict=True))

    below, middle, above = (vectors(x)[2] for x in (-1, 0, 1))
    proof += append(transcript, T_1=point((above - below) // 2, tau_1), T_2=point((above + below) // 2 - middle, tau_2))
    x = transcript.challenge(b"x")
    left, right, t_x = vectors(x)
    blinding = x * tau_1 + x * x * tau_2 + sum(z ** (2 + j) * blinder for j, blinder in enumerate(blinders))
    proof += append(
        transcript,
        t_x=scalars(t_x),
        t_x_blinding=scalars(blinding + errors[0]),
        e_blinding=scalars(alpha + x * rho + errors[1]),
    )
    w = transcript.challenge(b"w")
    transcript.challenge(b"c")
    proof += core.prove_inner_product(transcript, scalars(w), scalars(y), scalars(*left), scalars(*right))
    return ProofKind.RANGE, statement + proof


@functools.cache
def valid_proofs() -> list[Proof]:
    """Two of each kind, which share keys and commitments."""
    return [
        key_proof(),
        zero_proof(),
        validity_proof(),
        range_proof(),
        key_proof(6, -1),
        zero_proof(6, -1, -2),
        validity_proof(values=(0, 2**32 - 1), blinders=(-1, -2), nonces=(-3, -4)),
        range_proof((0, 2**32 - 1, 0, 2**31), (-1, -2, -1, -4)),
    ]
