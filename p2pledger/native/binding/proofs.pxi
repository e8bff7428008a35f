# Part of _core.pyx: ristretto255 and zero-knowledge proofs.

# Calls on up to so many points, or on G and H alone, keep the GIL: getting it back can take longer than they do.
cdef enum:
    FEW_POINTS = 16


cdef int check_group_status(int status) except -1:
    if status == P2L_NOT_A_POINT:
        raise ValueError(_NOT_A_POINT)
    if status == P2L_NOT_A_SCALAR:
        raise ValueError(_NOT_A_SCALAR)
    if status != P2L_OK:
        raise MemoryError
    return 0


def ristretto_valid(points):
    """Return a flag for each point: 1 if it is the encoding of an element."""
    cdef bytes data = as_items(points, "points")
    cdef p2l_span span = span_of(data)
    cdef bytes flags = PyBytes_FromStringAndSize(NULL, len(data) // 32)
    cdef uint8_t *out = <uint8_t *> PyBytes_AS_STRING(flags)
    if span.size <= 32 * FEW_POINTS:
        p2l_ristretto_valid(span.data, span.size // 32, out)
    else:
        with nogil:
            p2l_ristretto_valid(span.data, span.size // 32, out)
    return flags


def ristretto_sum(added, subtracted=b""):
    """Return the sum of some points less the sum of others."""
    cdef bytes first = as_items(added, "added"), second = as_items(subtracted, "subtracted")
    cdef p2l_span plus = span_of(first), minus = span_of(second)
    cdef uint8_t result[32]
    cdef int status
    if plus.size + minus.size <= 32 * FEW_POINTS:
        status = p2l_ristretto_sum(plus.data, plus.size // 32, minus.data, minus.size // 32, result)
    else:
        with nogil:
            status = p2l_ristretto_sum(plus.data, plus.size // 32, minus.data, minus.size // 32, result)
    check_group_status(status)
    return copied(result, 32)


def ristretto_multiply(scalars, points, generator_scalars=b""):
    """Return the sum of scalars[i] x points[i] and of generator_scalars[i] x the first generators."""
    cdef tuple terms = as_terms(scalars, points, generator_scalars)
    cdef const uint8_t *factors = pointer(<bytes> terms[0])
    cdef p2l_span own = span_of(<bytes> terms[1]), fixed = span_of(<bytes> terms[2])
    cdef uint8_t result[32]
    cdef int status
    if own.size <= 32 * FEW_POINTS and fixed.size <= 64:
        status = p2l_ristretto_multiply(factors, own.data, own.size // 32, fixed.data, fixed.size // 32, result)
    else:
        with nogil:
            status = p2l_ristretto_multiply(factors, own.data, own.size // 32, fixed.data, fixed.size // 32, result)
    check_group_status(status)
    return copied(result, 32)


def ristretto_generators():
    """Return the 258 generators of the proofs."""
    cdef bytes encodings = PyBytes_FromStringAndSize(NULL, 32 * P2L_GENERATORS)
    check_group_status(p2l_ristretto_generators(<uint8_t *> PyBytes_AS_STRING(encodings)))
    return encodings


def ristretto_from_hash(data):
    """Derive an element from 64 uniform bytes."""
    cdef bytes uniform = as_width(data, 64, "data")
    cdef uint8_t result[32]
    p2l_ristretto_from_hash(pointer(uniform), result)
    return copied(result, 32)


cdef bytes converted(object points, int (*convert)(const uint8_t *, size_t, uint8_t *) noexcept nogil):
    cdef bytes data = as_items(points, "points"), encodings = PyBytes_FromStringAndSize(NULL, len(data))
    cdef p2l_span span = span_of(data)
    cdef uint8_t *out = <uint8_t *> PyBytes_AS_STRING(encodings)
    cdef int status
    with nogil:
        status = convert(span.data, span.size // 32, out)
    check_group_status(status)
    return encodings


def ristretto_to_edwards(points):
    """Return for each element the Ed25519 encoding of its one point in the subgroup of prime order."""
    return converted(points, p2l_ristretto_to_edwards)


def ristretto_from_edwards(points):
    """Return the elements of points in Ed25519's encoding."""
    return converted(points, p2l_ristretto_from_edwards)


def ristretto_log(point):
    """Return the v below 2^32 for which the point is vG, or None."""
    cdef bytes data = as_width(point, 32, "point")
    cdef const uint8_t *encoding = pointer(data)
    cdef int64_t value = -1
    cdef int status
    with nogil:
        status = p2l_ristretto_log(encoding, &value)
    check_group_status(status)
    return None if value < 0 else value


@cython.final
cdef class Transcript:
    """A Merlin transcript."""

    cdef p2l_transcript state

    def __init__(self, label):
        cdef bytes name = as_bytes(label, "label")
        p2l_transcript_start(&self.state, span_of(name))

    def append(self, label, message):
        """Add a message."""
        cdef bytes name = as_bytes(label, "label"), data = as_bytes(message, "message")
        if <uint64_t> len(data) >> 32:
            raise ValueError("message must have less than 2^32 bytes")
        p2l_transcript_append(&self.state, span_of(name), pointer(data), len(data))

    def challenge_bytes(self, label, size):
        """Draw a challenge of at most 65,535 bytes."""
        cdef bytes name = as_bytes(label, "label"), drawn = PyBytes_FromStringAndSize(NULL, as_challenge_size(size))
        p2l_transcript_draw(&self.state, span_of(name), <uint8_t *> PyBytes_AS_STRING(drawn), len(drawn))
        return drawn

    def challenge(self, label):
        """Draw a scalar."""
        cdef bytes name = as_bytes(label, "label")
        cdef p2l_scalar scalar = p2l_transcript_challenge(&self.state, span_of(name))
        cdef uint8_t data[32]
        p2l_store_little(data, scalar.word)
        return int.from_bytes(copied(data, 32), "little")


def verify_proofs(proofs):
    """Return a flag for each (kind, data): 1 if the proof is valid, 0 for any other bytes."""
    cdef bytes kinds, flags
    cdef list items
    kinds, items = as_proofs(proofs)
    flags = PyBytes_FromStringAndSize(NULL, len(items))
    cdef p2l_span all_kinds = span_of(kinds)
    cdef uint8_t *out = <uint8_t *> PyBytes_AS_STRING(flags)
    cdef p2l_span *spans = spans_of(items)
    cdef int status
    with nogil:
        status = p2l_proofs_verify(all_kinds.data, spans, all_kinds.size, out)
    free(spans)
    check_group_status(status)
    return flags


def prove_inner_product(transcript, w, y, left, right):
    """Return the end of a range proof: seven pairs L and R, then a and b."""
    if not isinstance(transcript, Transcript):
        raise TypeError(f"transcript must be a Transcript, not {type(transcript).__name__}")
    cdef bytes data = as_inner_product(w, y, left, right)
    cdef const uint8_t *scalars = pointer(data)
    cdef p2l_transcript state = (<Transcript> transcript).state  # a copy, which no other thread can change
    cdef uint8_t proof[P2L_INNER_PRODUCT_SIZE]
    cdef int status
    with nogil:
        status = p2l_inner_product_prove(&state, scalars, proof)
    check_group_status(status)
    (<Transcript> transcript).state = state
    return copied(proof, P2L_INNER_PRODUCT_SIZE)
