"""The checks of arguments, for both cores: a wrong type raises TypeError, a wrong size ValueError."""

from collections.abc import Iterable, Sequence
from operator import index

from p2pledger._reference.values import GENERATORS, KEY_WIDTH_MAX, RANGE_BITS, UINT64_MAX, Buffer, Limits, ProofKind


def as_view(value: object, name: str) -> memoryview:
    """Return a new view of any buffer of data. NumPy also exports its texts and the addresses of objects."""
    try:
        view = memoryview(value)  # type: ignore[arg-type]
    except TypeError:
        view = None
    if view is None or isinstance(value, str):
        raise TypeError(f"{name} must be bytes-like, not {type(value).__name__}")
    if view.itemsize > 1:
        codes = "".join(view.format.split(":")[::2])  # The names of a record's fields stand between colons.
        if "O" in codes or "w" in codes:
            raise TypeError(f"{name} must be bytes-like, not an array of objects or texts")
    return view


def as_bytes(value: object, name: str) -> bytes:
    """Return the bytes of any buffer. ``bytes(value)`` would wrongly accept an int as a length."""
    return value if type(value) is bytes else as_view(value, name).tobytes()


def as_matrix(values: object, name: str) -> memoryview | None:
    """Return a view of an array of two or more dimensions, or None for anything else."""
    try:
        dimensions = memoryview(values).ndim  # type: ignore[arg-type]
    except TypeError, ValueError:
        return None
    return as_view(values, name) if dimensions > 1 else None


def as_rows(values: Iterable[object], name: str) -> list[bytes]:
    """Return the bytes of each buffer of an iterable, or of each row of an array."""
    matrix = as_matrix(values, name)
    if matrix is None:
        return [value if type(value) is bytes else as_bytes(value, name) for value in values]
    return [matrix[at : at + 1].tobytes() for at in range(len(matrix))]


def as_width(value: object, width: int, name: str) -> bytes:
    data = as_bytes(value, name)
    if len(data) != width:
        raise ValueError(f"{name} must have {width} bytes, not {len(data)}")
    return data


def check_int(value: object, name: str) -> int:
    """Return an object with ``__index__`` as an int."""
    try:
        return index(value)  # type: ignore[arg-type]
    except TypeError:
        raise TypeError(f"{name} must be an int, not {type(value).__name__}") from None


def as_uint64(value: object, name: str) -> int:
    number = check_int(value, name)
    if not 0 <= number <= UINT64_MAX:
        raise ValueError(f"{name} must be 0 .. 2^64 - 1")
    return number


def as_search(start: object, count: object, target: object) -> tuple[int, bytes]:
    """Check the start of a proof-of-work search, and return it with its target in 32 bytes."""
    first = as_uint64(start, "start")
    if first + as_uint64(count, "count") > UINT64_MAX + 1:
        raise ValueError("start + count must be at most 2^64")
    limit = check_int(target, "target")
    if not 0 <= limit < 2**256:
        raise ValueError("target must be 0 .. 2^256 - 1")
    return first, limit.to_bytes(32, "big")


def as_limit(value: object) -> int:
    """Check an argument that limits the number of items."""
    limit = check_int(value, "limit")
    if limit < 0:
        raise ValueError("limit must not be negative")
    return min(limit, 2**63 - 1)


def as_range(start: object, end: object, size: int) -> tuple[int, int]:
    """Check a range from ``start`` to ``end``. An ``end`` of None means after the last item."""
    first, last = as_index(start, size + 1, "start"), size if end is None else as_index(end, size + 1, "end")
    if last < first:
        raise ValueError(f"end must be at least start, which is {first}, not {last}")
    return first, last


def as_codes(value: object, count: int) -> bytes:
    """Return a buffer of receipt codes as bytes. Raises ValueError unless it has 4 bytes for each transaction."""
    codes = as_bytes(value, "codes")
    if len(codes) != 4 * count:
        raise ValueError(f"codes must have {4 * count} bytes, not {len(codes)}")
    return codes


def as_index(value: object, size: int, name: str) -> int:
    number = check_int(value, name)
    if not 0 <= number < size:
        raise ValueError(f"{name} must be 0 .. {size - 1}, not {number}")
    return number


def check_limits(limits: object) -> Limits:
    if not isinstance(limits, Limits):
        raise TypeError(f"limits must be Limits, not {type(limits).__name__}")
    return limits


def flatten_proof(
    proof: object,
) -> tuple[tuple[bytes, bytes] | None, list[tuple[int, bytes]], list[bytes]] | None:
    """Return a state proof's leaf, path and six table hashes; None if a type or a size is wrong.

    Both cores use this.
    """
    if not isinstance(proof, tuple) or len(proof) != 3:
        return None
    leaf, path, tables = proof
    if not isinstance(path, (tuple, list)) or not isinstance(tables, (tuple, list)):
        return None
    if leaf is not None:
        if not isinstance(leaf, (tuple, list)) or len(leaf) != 2:
            return None
        if not isinstance(leaf[0], bytes) or not isinstance(leaf[1], bytes):
            return None
        leaf = (leaf[0], leaf[1])
    if len(path) > 8 * KEY_WIDTH_MAX or len(tables) != 6:
        return None
    steps: list[tuple[int, bytes]] = []
    for step in path:
        if not isinstance(step, (tuple, list)) or len(step) != 2:
            return None
        bit, sibling = step
        if not isinstance(bit, int) or not 0 <= bit < 8 * KEY_WIDTH_MAX:
            return None
        if not isinstance(sibling, bytes) or len(sibling) != 32:
            return None
        steps.append((bit, sibling))
    for sibling in tables:
        if not isinstance(sibling, bytes) or len(sibling) != 32:
            return None
    return leaf, steps, list(tables)


def check_batch_arguments(
    public_keys: Buffer, signatures: Buffer, messages: Sequence[Buffer]
) -> tuple[bytes, bytes, list[bytes]]:
    """Check the lengths of the arguments of ``verify_batch``, and return them as bytes."""
    signed = as_rows(messages, "messages")
    keys = as_width(public_keys, 32 * len(signed), "public_keys")
    return keys, as_width(signatures, 64 * len(signed), "signatures"), signed


def as_gas(gas: object) -> None:
    """Check the argument ``gas`` of ``execute_plain``: six numbers, and entries of 40 bytes."""
    if type(gas) is not tuple or len(gas) != 7 or type(gas[6]) is not bytes or len(gas[6]) % 40:
        raise TypeError("gas must be a tuple of six numbers and the event bytes of parties")
    for number in gas[:6]:
        as_uint64(number, "gas")


def as_items(value: object, name: str) -> bytes:
    """Return concatenated points or scalars as bytes. Raises ValueError unless the length is a multiple of 32."""
    data = as_bytes(value, name)
    if len(data) % 32:
        raise ValueError(f"{name} must have a multiple of 32 bytes, not {len(data)}")
    return data


def as_terms(scalars: object, points: object, generator_scalars: object) -> tuple[bytes, bytes, bytes]:
    """Check the lengths of the arguments of ``ristretto_multiply``, and return them as bytes."""
    factors, fixed = as_items(scalars, "scalars"), as_items(generator_scalars, "generator_scalars")
    if len(fixed) > 32 * GENERATORS:
        raise ValueError(f"there are {GENERATORS} generators, not {len(fixed) // 32}")
    return factors, as_width(points, len(factors), "points"), fixed


def as_inner_product(w: object, y: object, left: object, right: object) -> bytes:
    """Check the scalar arguments of ``prove_inner_product``, and return them concatenated."""
    challenges = as_width(w, 32, "w") + as_width(y, 32, "y")
    if not any(challenges[32:]):
        raise ValueError("y must not be zero")
    return challenges + as_width(left, 32 * RANGE_BITS, "left") + as_width(right, 32 * RANGE_BITS, "right")


def as_proofs(proofs: Iterable[tuple[int, Buffer]]) -> tuple[bytes, list[bytes]]:
    """Check (kind, data) pairs of proofs. Return the kinds, one byte each, and the list of the data."""
    kinds, items = bytearray(), []
    for kind, data in proofs:
        kinds.append(as_index(kind, len(ProofKind), "kind"))
        items.append(as_bytes(data, "data"))
    return bytes(kinds), items


def as_challenge_size(size: object) -> int:
    return as_index(size, 2**16, "size")
