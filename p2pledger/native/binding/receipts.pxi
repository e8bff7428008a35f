# Part of _core.pyx: receipts and their root.

cdef size_t receipts_count(bytes ids, bytes codes) except? 0:
    if len(ids) % 32:
        raise ValueError("ids must have n x 32 bytes")
    if len(codes) != len(ids) // 8:
        raise ValueError("codes must have 4 bytes for each id")
    return <size_t> len(ids) // 32


def receipts(ids, codes):
    """The canonical receipts `[1, id, code, operation]`. ids: n x 32 bytes; codes: n x 4 bytes."""
    cdef bytes names = as_bytes(ids, "ids"), numbers = as_bytes(codes, "codes")
    cdef size_t count = receipts_count(names, numbers), i, size
    cdef uint8_t receipt[P2L_RECEIPT_MAX]
    cdef list encoded = []
    for i in range(count):
        size = p2l_receipt_encode(pointer(names) + 32 * i, pointer(numbers) + 4 * i, receipt)
        encoded.append(copied(receipt, size))
    return encoded


def receipts_root(ids, codes):
    """The RFC 9162 root over `receipts(ids, codes)`, without making them."""
    cdef bytes names = as_bytes(ids, "ids"), numbers = as_bytes(codes, "codes")
    cdef size_t count = receipts_count(names, numbers)
    cdef const uint8_t *name_bytes = pointer(names)
    cdef const uint8_t *number_bytes = pointer(numbers)
    cdef uint8_t root[32]
    with nogil:
        p2l_receipts_root(name_bytes, number_bytes, count, root)
    return copied(root, 32)
