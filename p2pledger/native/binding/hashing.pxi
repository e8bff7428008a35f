# Part of _core.pyx: SHA-256 and RFC 9162 trees.

def sha256_many(messages):
    """The SHA-256 of each message, concatenated: n x 32 bytes."""
    cdef p2l_span *spans = NULL
    cdef list items = gathered(messages, "messages", &spans)
    cdef size_t count = len(items)
    cdef bytes hashes
    cdef uint8_t *out
    try:
        hashes = PyBytes_FromStringAndSize(NULL, 32 * len(items))
        out = <uint8_t *> PyBytes_AS_STRING(hashes)
        with nogil:
            p2l_sha256_many(spans, count, out)
    finally:
        free(spans)
    return hashes


def pow_search(prefix, start, count, target):
    """The first nonce of start .. start + count - 1 that meets a target, or None."""
    cdef bytes data = as_bytes(prefix, "prefix")
    first, limit = as_search(start, count, target)
    cdef bytes wanted = limit
    cdef const uint8_t *bytes_at = <const uint8_t *> PyBytes_AS_STRING(data)
    cdef const uint8_t *target_at = <const uint8_t *> PyBytes_AS_STRING(wanted)
    cdef size_t size = len(data)
    cdef uint64_t begin = first, some = count, nonce = 0
    cdef int found
    with nogil:
        found = p2l_pow_search(bytes_at, size, begin, some, target_at, &nonce)
    return nonce if found else None


def merkle_root(leaves):
    """The root of RFC 9162, section 2.1.1, over the leaves' data; of no leaves SHA-256 of nothing."""
    cdef p2l_span *spans = NULL
    cdef list items = gathered(leaves, "leaves", &spans)
    cdef size_t count = len(items)
    cdef uint8_t root[32]
    with nogil:
        p2l_merkle_root(spans, count, root)
    free(spans)
    return copied(root, 32)


def merkle_proof(leaves, index):
    """The inclusion proof of leaf `index` (RFC 9162, section 2.1.3.1): 32-byte hashes, leaf to root."""
    cdef list items = as_bytes_list(leaves, "leaves")
    cdef size_t count = len(items), at = as_index(index, len(items), "index"), length, i
    cdef uint8_t path[64][32]
    cdef uint8_t *hashes
    cdef p2l_span *spans = spans_of(items)
    hashes = <uint8_t *> malloc(32 * count)
    if hashes == NULL:
        free(spans)
        raise MemoryError
    with nogil:
        p2l_merkle_leaves(spans, count, hashes)
        length = p2l_merkle_path(hashes, count, at, path[0])
        free(hashes)
        free(spans)
    return [copied(path[i], 32) for i in range(length)]


def merkle_verify(root, leaf, index, size, proof):
    """True if `proof` shows that `leaf` (its data) is number `index` of `size` leaves under `root`."""
    cdef bytes data = as_bytes(leaf, "leaf")
    cdef p2l_span span = span_of(data)
    cdef uint8_t leaf_hash[32]
    with nogil:
        p2l_merkle_leaves(&span, 1, leaf_hash)
    return merkle_verify_hash(root, copied(leaf_hash, 32), index, size, proof)


def merkle_verify_hash(root, leaf_hash, index, size, proof):
    """The same for a leaf of which only the hash, SHA-256(0x00 || data), is known."""
    cdef bytes wanted = as_bytes(root, "root"), leaf = as_bytes(leaf_hash, "leaf_hash"), path
    cdef list siblings = as_bytes_list(proof, "proof")
    cdef uint64_t number, total
    cdef size_t count = len(siblings)
    cdef bint verified
    check_int(index, "index")
    check_int(size, "size")
    if len(wanted) != 32 or len(leaf) != 32 or any([len(<bytes> sibling) != 32 for sibling in siblings]):
        return False
    if not 0 <= index < size <= _UINT64_MAX:
        return False
    number, total = index, size
    path = b"".join(siblings)
    verified = p2l_merkle_verify(pointer(wanted), pointer(leaf), number, total, pointer(path), count)
    return bool(verified)
