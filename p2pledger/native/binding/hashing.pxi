# Part of _core.pyx: SHA-256 and RFC 9162 trees.

def sha256_many(messages):
    """The SHA-256 of each message, concatenated: n x 32 bytes."""
    cdef p2l_span *spans = NULL
    cdef size_t count = 0
    cdef list owners = borrow_all(messages, "messages", &spans, &count)
    cdef bytes hashes
    cdef uint8_t *out
    try:
        hashes = PyBytes_FromStringAndSize(NULL, 32 * count)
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
    cdef uint64_t begin = first, some = check_int(count, "count"), nonce = 0
    cdef int found
    with nogil:
        found = p2l_pow_search(bytes_at, size, begin, some, target_at, &nonce)
    return nonce if found else None


def merkle_root(leaves):
    """The root of RFC 9162, section 2.1.1, over the leaves' data; of no leaves SHA-256 of nothing."""
    cdef p2l_span *spans = NULL
    cdef size_t count = 0
    cdef list owners = borrow_all(leaves, "leaves", &spans, &count)
    cdef uint8_t root[32]
    with nogil:
        p2l_merkle_root(spans, count, root)
    free(spans)
    return copied(root, 32)


def merkle_proof(leaves, index):
    """The inclusion proof of leaf `index` (RFC 9162, section 2.1.3.1): 32-byte hashes, leaf to root."""
    cdef p2l_span *spans = NULL
    cdef size_t count = 0, at, length, i
    cdef list owners = borrow_all(leaves, "leaves", &spans, &count)
    cdef uint8_t path[64][32]
    cdef uint8_t *hashes = NULL
    try:
        at = as_index(index, count, "index")
        hashes = <uint8_t *> malloc(32 * count)
        if hashes == NULL:
            raise MemoryError
        with nogil:
            p2l_merkle_leaves(spans, count, hashes)
            length = p2l_merkle_path(hashes, count, at, path[0])
    finally:
        free(hashes)
        free(spans)
    return [copied(path[i], 32) for i in range(length)]


def merkle_verify(root, leaf, index, size, proof):
    """True if `proof` shows that `leaf` (its data) is number `index` of `size` leaves under `root`."""
    cdef p2l_span span
    cdef object owner = borrow(leaf, "leaf", &span)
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
    index = check_int(index, "index")
    size = check_int(size, "size")
    if len(wanted) != 32 or len(leaf) != 32 or any([len(<bytes> sibling) != 32 for sibling in siblings]):
        return False
    if not 0 <= index < size <= _UINT64_MAX:
        return False
    number, total = index, size
    path = b"".join(siblings)
    verified = p2l_merkle_verify(pointer(wanted), pointer(leaf), number, total, pointer(path), count)
    return bool(verified)
