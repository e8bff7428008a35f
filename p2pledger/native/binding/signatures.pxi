# Part of _core.pyx: SHA-512 and Ed25519.

def sha512_many(messages):
    """The SHA-512 of each message, concatenated: n x 64 bytes."""
    cdef p2l_span *spans = NULL
    cdef size_t count = 0
    cdef list owners = borrow_all(messages, "messages", &spans, &count)
    cdef bytes hashes
    cdef uint8_t *out
    cdef int status
    try:
        hashes = PyBytes_FromStringAndSize(NULL, 64 * count)
        out = <uint8_t *> PyBytes_AS_STRING(hashes)
        with nogil:
            status = p2l_sha512_many(spans, count, out)
    finally:
        free(spans)
    if status != P2L_OK:
        raise MemoryError
    return hashes


def verify_batch(public_keys, signatures, messages):
    """n flags, 1 = valid under ZIP 215. public_keys n x 32 bytes, signatures n x 64 bytes, n messages."""
    cdef p2l_span *spans = NULL
    cdef size_t count = 0
    cdef list owners = borrow_all(messages, "messages", &spans, &count)
    cdef bytes keys, both, flags
    cdef const uint8_t *first_key
    cdef const uint8_t *first_signature
    cdef uint8_t *out
    cdef int status
    try:
        # These are copied: a key that changed during the call could spoil the cache of keys.
        keys, both = as_width(public_keys, 32 * count, "public_keys"), as_width(signatures, 64 * count, "signatures")
        first_key, first_signature = pointer(keys), pointer(both)
        flags = PyBytes_FromStringAndSize(NULL, count)
        out = <uint8_t *> PyBytes_AS_STRING(flags)
        with nogil:
            status = p2l_ed25519_verify(first_key, first_signature, spans, count, out)
    finally:
        free(spans)
    if status != P2L_OK:
        raise MemoryError
    return flags


def _field(int operation, operands):
    """For tests only: field operation number `operation` (ed25519_lanes.h, probe) of the level in use, in every lane.

    operands: 4 x 5 words. Returns 2 x 5 words for each lane.
    """
    cdef uint64_t words[P2L_PROBE_OPERANDS]
    cdef uint64_t results[P2L_PROBE_RESULTS]
    cdef int lanes, lane, number, i
    memset(words, 0, sizeof(words))
    lanes = p2l_ed25519_probe(0, words, results)
    for lane in range(lanes):
        for number in range(4):
            for i in range(5):
                words[(number * lanes + lane) * 5 + i] = operands[5 * number + i]
    p2l_ed25519_probe(operation, words, results)
    return [
        [results[(number * lanes + lane) * 5 + i] for number in range(2) for i in range(5)] for lane in range(lanes)
    ]


def _scalar_reduce(words):
    """For tests only: a number of 8 words modulo the order of the group, 4 words."""
    cdef uint64_t number[8]
    cdef uint64_t scalar[4]
    cdef int i
    for i in range(8):
        number[i] = words[i]
    p2l_scalar_reduce(scalar, number)
    return [scalar[i] for i in range(4)]


def _scalar_accumulate(words, z, scalar):
    """For tests only: 8 words + 2 words x 4 words, 8 words."""
    cdef uint64_t total[8]
    cdef uint64_t factors[6]
    cdef int i
    for i in range(8):
        total[i] = words[i]
    for i in range(2):
        factors[i] = z[i]
    for i in range(4):
        factors[2 + i] = scalar[i]
    p2l_scalar_accumulate(total, factors, factors + 2)
    return [total[i] for i in range(8)]
