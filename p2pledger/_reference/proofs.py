"""The proofs of confidential settlement, byte for byte those of the crate solana-zk-sdk 8.1.0 (native/crypto/proofs.c).

The data of a proof is its statement, then the proof proper. Each equation is checked on its own here; the compiled
core checks a weighted sum of all equations of a batch. Range proofs are those of Bünz, Bootle, Boneh, Poelstra, Wuille
and Maxwell (ePrint 2017/1066, sections 4.3 and 6.2). docs/internals/proof-kernels.md lists the fields.
"""

from collections.abc import Iterable
from math import prod
from typing import Final

from p2pledger._reference.arguments import as_inner_product, as_proofs, as_width
from p2pledger._reference.curve import Point
from p2pledger._reference.merlin import Transcript
from p2pledger._reference.ristretto import encode, is_identity, multiply, read_points, read_scalars, split
from p2pledger._reference.values import GROUP_ORDER, PROOF_DOMAIN, RANGE_BITS, Buffer, ProofKind

_ROUNDS: Final = 7
_VALUE_BITS: Final = 32


def range_statement(commitments: Buffer) -> bytes:
    """Return the statement that four commitments hold 32 bits each. The crate's format has room for eight."""
    return as_width(commitments, 128, "commitments") + bytes(128) + bytes([_VALUE_BITS] * 4) + bytes(4)


def _transcript(instruction: bytes) -> Transcript:
    transcript = Transcript(PROOF_DOMAIN)
    transcript.append(b"dom-sep", instruction)
    return transcript


def _append(transcript: Transcript, labels: bytes, data: bytes) -> None:
    for label, message in zip(labels.split(), split(data), strict=True):
        transcript.append(label, message)


def _vanishes(terms: Iterable[tuple[int, Point]], generator_scalars: Iterable[int] = ()) -> bool:
    return is_identity(multiply(terms, generator_scalars))


def _verify_key(data: bytes) -> bool:
    """Verify a proof that the prover knows the secret of the key P, by checking zH = cP + Y."""
    (key, nonce), (z,) = read_points(data[:64]), read_scalars(data[64:])
    if is_identity(key) or is_identity(nonce):
        return False
    transcript = _transcript(b"pubkey-validity-instruction")
    transcript.append(b"pubkey", data[:32])
    transcript.append(b"dom-sep", b"pubkey-proof")
    transcript.append(b"Y", data[32:64])
    c = transcript.challenge(b"c")
    return _vanishes([(c, key), (1, nonce)], [0, -z])


def _verify_zero(data: bytes) -> bool:
    """Verify a proof that the ciphertext (C, D) encrypts zero, by checking zP = cH + Y_P and zD = cC + Y_D."""
    (key, commitment, handle, y_p, y_d), (z,) = read_points(data[:160]), read_scalars(data[160:])
    if any(map(is_identity, (key, commitment, handle, y_p))):
        return False
    transcript = _transcript(b"zero-ciphertext-instruction")
    transcript.append(b"pubkey", data[:32])
    transcript.append(b"ciphertext", data[32:96])
    transcript.append(b"dom-sep", b"zero-ciphertext-proof")
    _append(transcript, b"Y_P Y_D", data[96:160])
    c = transcript.challenge(b"c")
    return _vanishes([(-z, key), (1, y_p)], [0, c]) and _vanishes([(-z, handle), (c, commitment), (1, y_d)])


def _verify_validity(data: bytes) -> bool:
    """Verify a proof that an amount's low and high halves are encrypted correctly under two keys P_i.

    With (C, D_i) the ciphertext low + t high, it checks z_r H + z_x G = cC + Y_0 and z_r P_i = c D_i + Y_i.
    """
    points, (z_r, z_x) = read_points(data[:352]), read_scalars(data[352:])
    keys, low, high, nonces = points[:2], points[2:5], points[5:8], points[8:]
    if any(map(is_identity, (*keys, low[0], high[0], *nonces[:2]))):
        return False
    transcript = _transcript(b"batched-grouped-ciphertext-validity-2-handles-instruction")
    _append(transcript, b"first-pubkey second-pubkey", data[:64])
    transcript.append(b"grouped-ciphertext-lo", data[64:160])
    transcript.append(b"grouped-ciphertext-hi", data[160:256])
    transcript.append(b"dom-sep", b"batched-validity-proof")
    transcript.append(b"handles", (2).to_bytes(8, "little"))
    t = transcript.challenge(b"t")
    transcript.append(b"dom-sep", b"validity-proof")
    transcript.append(b"handles", (2).to_bytes(8, "little"))
    _append(transcript, b"Y_0 Y_1 Y_2", data[256:352])
    c = transcript.challenge(b"c")
    right = [[(c, low[i]), (c * t, high[i]), (1, nonces[i])] for i in range(3)]
    return _vanishes(right[0], [-z_x, -z_r]) and all(_vanishes([*right[i + 1], (-z_r, keys[i])]) for i in range(2))


def _powers(base: int) -> list[int]:
    return [pow(base, i, GROUP_ORDER) for i in range(RANGE_BITS)]


def _begin_inner_product(transcript: Transcript) -> None:
    transcript.append(b"dom-sep", b"inner-product")
    transcript.append(b"n", RANGE_BITS.to_bytes(8, "little"))


def _verify_range(data: bytes) -> bool:
    """Verify a range proof: the polynomial's value must equal the committed one, and the vectors' inner product."""
    statement, proof = data[:264], data[264:]
    points = read_points(statement[:128] + proof[:128] + proof[224:672])
    t_x, t_x_blinding, e_blinding, a, b = read_scalars(proof[128:224] + proof[672:])
    if statement != range_statement(statement[:128]) or any(map(is_identity, points)):
        return False
    commitments, (big_a, big_s, t_1, t_2), lefts, rights = points[:4], points[4:8], points[8::2], points[9::2]

    transcript = _transcript(b"batched-range-proof-instruction")
    transcript.append(b"commitments", statement[:256])
    transcript.append(b"bit-lengths", statement[256:])
    transcript.append(b"dom-sep", b"range-proof")
    transcript.append(b"n", RANGE_BITS.to_bytes(8, "little"))
    _append(transcript, b"A S", proof[:64])
    y, z = transcript.challenge(b"y"), transcript.challenge(b"z")
    _append(transcript, b"T_1 T_2", proof[64:128])
    x = transcript.challenge(b"x")
    _append(transcript, b"t_x t_x_blinding e_blinding", proof[128:224])
    w = transcript.challenge(b"w")
    transcript.challenge(b"c")  # unused, but it changes the challenges after it
    _begin_inner_product(transcript)
    u = []
    for pair in split(proof[224:672], 64):
        _append(transcript, b"L R", pair)
        u.append(transcript.challenge(b"u"))
    if 0 in (y, *u):
        return False

    weights = [z ** (2 + i // _VALUE_BITS) << i % _VALUE_BITS for i in range(RANGE_BITS)]
    delta = (z - z * z) * sum(_powers(y)) - z * sum(weights)
    polynomial = [(x, t_1), (x * x, t_2), *((z ** (2 + j), commitment) for j, commitment in enumerate(commitments))]
    if not _vanishes(polynomial, [delta - t_x, -t_x_blinding]):
        return False

    factors = [(pow(challenge, -1, GROUP_ORDER), challenge) for challenge in u]
    s = [prod(factors[k][i >> _ROUNDS - 1 - k & 1] for k in range(_ROUNDS)) % GROUP_ORDER for i in range(RANGE_BITS)]
    y_inverses = _powers(pow(y, -1, GROUP_ORDER))
    return _vanishes(
        [
            (1, big_a),
            (x, big_s),
            *((challenge**2, left) for (_, challenge), left in zip(factors, lefts, strict=True)),
            *((inverse**2, right) for (inverse, _), right in zip(factors, rights, strict=True)),
        ],
        [
            w * (t_x - a * b),
            -e_blinding,
            *(-z - a * s[i] for i in range(RANGE_BITS)),
            *(z + y_inverses[i] * (weights[i] - b * s[-1 - i]) for i in range(RANGE_BITS)),
        ],
    )


_VERIFIERS: Final = {
    ProofKind.KEY: (96, _verify_key),
    ProofKind.ZERO: (192, _verify_zero),
    ProofKind.VALIDITY: (416, _verify_validity),
    ProofKind.RANGE: (1000, _verify_range),
}


def _verify(kind: int, data: bytes) -> bool:
    size, verify = _VERIFIERS[ProofKind(kind)]
    try:
        return len(data) == size and verify(data)
    except ValueError:  # a point or scalar is not canonical
        return False


def verify_proofs(proofs: Iterable[tuple[int, Buffer]]) -> bytes:
    """Return a flag for each (kind, data): 1 if the proof is valid, 0 for any other bytes.

    Unlike the crate, this refuses bit lengths other than four times 32, and a second key that is the identity.
    """
    return bytes(map(_verify, *as_proofs(proofs), strict=False))


def prove_inner_product(transcript: Transcript, w: Buffer, y: Buffer, left: Buffer, right: Buffer) -> bytes:
    """Return the end of a range proof: seven pairs L and R, then a and b. The rounds are added to the transcript.

    `left` and `right` are the 128 scalars of l(x) and r(x). They are blinded, so variable time reveals nothing. Their
    bases are G_i and y^-i H_i, and that of their inner product is wG.
    """
    if not isinstance(transcript, Transcript):
        raise TypeError(f"transcript must be a Transcript, not {type(transcript).__name__}")
    base_factor, y_value, *vectors = read_scalars(as_inner_product(w, y, left, right))
    a, b = vectors[:RANGE_BITS], vectors[RANGE_BITS:]
    # Bases are not folded: folded base j is the sum of factor[i] x generator i over all i = j modulo the length.
    g_factors, h_factors = [1] * RANGE_BITS, _powers(pow(y_value, -1, GROUP_ORDER))
    _begin_inner_product(transcript)
    proof = b""
    while half := len(a) // 2:
        for label, side in ((b"L", half), (b"R", 0)):
            product = sum(a[j ^ half] * b[j] for j in range(side, side + half))
            g = [a[i % len(a) ^ half] * g_factors[i] if i & half == side else 0 for i in range(RANGE_BITS)]
            h = [b[i % len(a) ^ half] * h_factors[i] if i & half != side else 0 for i in range(RANGE_BITS)]
            proof += encode(multiply([], [base_factor * product, 0, *g, *h]))
            transcript.append(label, proof[-32:])
        u = transcript.challenge(b"u")
        inverse = pow(u, -1, GROUP_ORDER)
        a = [(a[j] * u + a[half + j] * inverse) % GROUP_ORDER for j in range(half)]
        b = [(b[j] * inverse + b[half + j] * u) % GROUP_ORDER for j in range(half)]
        g_factors = [factor * (u if i & half else inverse) % GROUP_ORDER for i, factor in enumerate(g_factors)]
        h_factors = [factor * (inverse if i & half else u) % GROUP_ORDER for i, factor in enumerate(h_factors)]
    return proof + a[0].to_bytes(32, "little") + b[0].to_bytes(32, "little")
