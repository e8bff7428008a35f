# cython: language_level=3, boundscheck=False, wraparound=False, auto_pickle=False, autotestdict=False
"""The compiled core: checks arguments, drops the interpreter's lock, calls the C of native/.

The same names, the same results and the same errors as _reference/, which explains them; _core.pyi is the typed
face. Where memory runs out in the middle of a write, MemoryError is raised and the branch is dropped.
"""

cimport cython
from cpython.buffer cimport PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_New
from cpython.long cimport PyLong_AsLongAndOverflow, PyLong_Check, PyLong_CheckExact
from cpython.object cimport PyObject
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM
from cpython.unicode cimport PyUnicode_AsUTF8AndSize, PyUnicode_DecodeUTF8
from libc.stdint cimport SIZE_MAX, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc
from libc.string cimport memcpy, memset

from os import urandom as _urandom

from p2pledger._reference import arguments as _arguments
from p2pledger._reference import codec as _reference_codec
from p2pledger._reference.arguments import (
    as_challenge_size,
    as_codes,
    as_gas,
    as_inner_product,
    as_items,
    as_proofs,
    as_range,
    as_search,
    as_terms,
    as_uint64,
    check_int,
    check_limits,
    flatten_proof,
)
from p2pledger._reference.evm import values as _evm
from p2pledger._reference.evm.arguments import check_account, check_bytes, check_call, check_system_answer
from p2pledger._reference.values import KEY_WIDTH_MAX as _KEY_WIDTH_MAX
from p2pledger._reference.values import NOT_A_POINT as _NOT_A_POINT
from p2pledger._reference.values import NOT_A_SCALAR as _NOT_A_SCALAR
from p2pledger._reference.values import SCAN_SIZE_MAX as _SCAN_SIZE_MAX
from p2pledger._reference.values import UINT64_MAX as _UINT64_MAX
from p2pledger._reference.values import VALUE_SIZE_MAX as _VALUE_SIZE_MAX
from p2pledger._reference.values import BranchInUse, Limits, MalformedBytes, PlainMovement, Proof, StateReleased, Verdict

cdef extern from "Python.h":
    # Of pointers, so that no reference is counted but the one that is kept.
    PyObject **PySequence_Fast_ITEMS(object sequence)
    bint is_bytes "PyBytes_CheckExact"(PyObject *item)
    const uint8_t *data_of "(const uint8_t *)PyBytes_AS_STRING"(PyObject *item)
    Py_ssize_t size_of "PyBytes_GET_SIZE"(PyObject *item)
    void keep_item "PyList_SET_ITEM"(object items, Py_ssize_t at, PyObject *item)
    PyObject *counted "Py_NewRef"(PyObject *item)

cdef extern from "crypto/ed25519.h" nogil:
    void p2l_scalar_reduce(uint64_t *scalar, const uint64_t *number)
    void p2l_scalar_accumulate(uint64_t *sum, const uint64_t *z, const uint64_t *scalar)

cdef extern from "crypto/proofs.h" nogil:
    enum:
        P2L_NOT_A_POINT
        P2L_NOT_A_SCALAR
        P2L_GENERATORS
        P2L_INNER_PRODUCT_SIZE
    ctypedef struct p2l_scalar:
        uint64_t word[4]
    struct p2l_transcript:
        pass
    void p2l_store_little(uint8_t *data, const uint64_t *words)
    void p2l_transcript_start(p2l_transcript *transcript, p2l_span label)
    void p2l_transcript_append(p2l_transcript *transcript, p2l_span label, const uint8_t *message, size_t size)
    void p2l_transcript_draw(p2l_transcript *transcript, p2l_span label, uint8_t *challenge, size_t size)
    p2l_scalar p2l_transcript_challenge(p2l_transcript *transcript, p2l_span label)
    void p2l_ristretto_valid(const uint8_t *points, size_t count, uint8_t *flags)
    int p2l_ristretto_sum(const uint8_t *added, size_t added_count, const uint8_t *subtracted, size_t subtracted_count,
                          uint8_t *result)
    int p2l_ristretto_multiply(const uint8_t *scalars, const uint8_t *points, size_t count,
                               const uint8_t *generator_scalars, size_t generators, uint8_t *result)
    int p2l_ristretto_generators(uint8_t *encodings)
    void p2l_ristretto_from_hash(const uint8_t *hash, uint8_t *encoding)
    int p2l_ristretto_to_edwards(const uint8_t *points, size_t count, uint8_t *encodings)
    int p2l_ristretto_from_edwards(const uint8_t *points, size_t count, uint8_t *encodings)
    int p2l_ristretto_log(const uint8_t *point, int64_t *value)
    int p2l_proofs_verify(const uint8_t *kinds, const p2l_span *proofs, size_t count, uint8_t *flags)
    int p2l_inner_product_prove(p2l_transcript *transcript, const uint8_t *scalars, uint8_t *proof)

cdef extern from "p2l.h" nogil:
    enum:
        P2L_OK
        P2L_NO_MEMORY
        P2L_MALFORMED
        P2L_WRONG_TABLES
        P2L_UNSORTED
        P2L_TABLES
        P2L_TABLE_HEIGHT
        P2L_RECEIPT_MAX
    const char *p2l_refusal_name(int refusal)

    struct p2l_span:
        const uint8_t *data
        size_t size

    size_t p2l_level_count()
    const char *p2l_level_name(size_t index)
    int p2l_level_available(size_t index)
    size_t p2l_level_get()
    int p2l_level_set(size_t index)
    int p2l_hashing_force(int variant)
    int p2l_ed25519_force(int variant)
    const char *p2l_compiler()

    void p2l_sha256_many(const p2l_span *messages, size_t count, uint8_t *hashes)
    void p2l_sha256_tagged(const char *tag, const uint8_t *data, size_t size, uint8_t *hash)
    void p2l_merkle_leaves(const p2l_span *leaves, size_t count, uint8_t *hashes)
    void p2l_merkle_root(const p2l_span *leaves, size_t count, uint8_t *root)
    size_t p2l_merkle_path(uint8_t *hashes, size_t count, size_t index, uint8_t *path)
    int p2l_pow_search(const uint8_t *prefix, size_t size, uint64_t start, uint64_t count, const uint8_t *target,
                       uint64_t *nonce)
    int p2l_sha512_many(const p2l_span *messages, size_t count, uint8_t *hashes)
    int p2l_ed25519_verify(const uint8_t *public_keys, const uint8_t *signatures, const p2l_span *messages, size_t count,
                           uint8_t *flags)
    enum:
        P2L_PROBE_OPERANDS
        P2L_PROBE_RESULTS
    int p2l_ed25519_probe(int operation, const uint64_t *operands, uint64_t *results)
    int p2l_merkle_verify(const uint8_t *root, const uint8_t *leaf_hash, uint64_t index, uint64_t size,
                          const uint8_t *path, size_t path_count)
    size_t p2l_receipt_encode(const uint8_t *id, const uint8_t *code, uint8_t *receipt)
    void p2l_receipts_root(const uint8_t *ids, const uint8_t *codes, size_t count, uint8_t *root)

    struct p2l_limits:
        uint64_t transactions
        uint64_t operations
        uint64_t signatures
        uint64_t transaction_bytes
        uint64_t batch_signatures

    struct p2l_row:
        uint64_t valid_until
        uint32_t start
        uint32_t end
        uint32_t first_signature
        uint32_t signature_count
        uint32_t plain
        uint32_t rules_version

    struct p2l_columns:
        const uint8_t *data
        p2l_row *rows
        uint8_t *ids
        size_t count
        uint8_t *public_keys
        uint8_t *signatures
        size_t signature_count
        uint64_t epoch
        uint64_t sequence
        uint32_t maker_at
        uint32_t maker_signature_at
        uint8_t digest[32]
        uint32_t rules_version
        int refusal
        size_t refusal_at
    void p2l_columns_init(p2l_columns *columns, const uint8_t *data, size_t size)
    void p2l_columns_free(p2l_columns *columns)
    int p2l_batch_scan(p2l_columns *columns, const uint8_t *network, const p2l_limits *limits, const uint8_t *digest)
    enum: P2L_COSTS
    int p2l_is_simple(const p2l_row *row, int with_groups)
    uint64_t p2l_columns_work(const p2l_columns *columns, size_t index, const uint8_t *costs)
    void p2l_columns_root(const p2l_columns *columns, uint8_t *root)
    int p2l_columns_verify(const p2l_columns **all, size_t number, uint8_t *flags)
    int p2l_transactions_scan(p2l_columns *columns, const size_t *sizes, size_t count, const uint8_t *network,
                              const p2l_limits *limits, int *refusals)

    struct p2l_state:
        pass
    p2l_state *p2l_state_create(const uint8_t *widths)
    p2l_state *p2l_state_branch(const p2l_state *state)
    void p2l_state_free(p2l_state *state)
    unsigned p2l_state_width(const p2l_state *state, unsigned table)
    uint64_t p2l_state_count(const p2l_state *state, unsigned table)
    int p2l_state_get(const p2l_state *state, unsigned table, const uint8_t *key, p2l_span *value)
    struct p2l_search:
        const uint8_t *key
        p2l_span value
    void p2l_state_search(const p2l_state *state, unsigned table, p2l_search *searches, size_t count)
    int p2l_state_put(p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
    int p2l_state_delete(p2l_state *state, unsigned table, const uint8_t *key, int *found)
    int p2l_state_delete_page(p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                              uint64_t *deleted)
    int p2l_state_delete_first(p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                               uint64_t *deleted)
    void p2l_state_hash(p2l_state *state)
    void p2l_state_root(const p2l_state *state, uint8_t *root)
    void p2l_state_table_root(const p2l_state *state, unsigned table, uint8_t *root)
    int p2l_state_differs(const p2l_state *one, const p2l_state *other, unsigned table)

    void p2l_state_size(const p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t *rows,
                        uint64_t *size_bytes)
    size_t p2l_chunk_room(const p2l_state *state, unsigned table, const uint8_t *after, size_t limit)
    p2l_span p2l_chunk_write(const p2l_state *state, unsigned table, const uint8_t *after, uint8_t *out, size_t room,
                             p2l_span *last)
    int p2l_chunk_add(p2l_state *state, p2l_span chunk, int keeps_rows)

    struct p2l_proof:
        p2l_span leaf_key
        p2l_span leaf_value
        size_t path_count
        uint16_t bits[1024]
        uint8_t siblings[1024][32]
        uint8_t tables[6][32]
    void p2l_state_prove(const p2l_state *state, unsigned table, const uint8_t *key, p2l_proof *proof)
    int p2l_state_verify(const uint8_t *root, unsigned table, p2l_span key, p2l_span value, const p2l_proof *proof)

    struct p2l_cursor:
        pass
    void p2l_cursor_open(p2l_cursor *cursor, const p2l_state *state, unsigned table, const uint8_t *prefix,
                         size_t prefix_size, const uint8_t *after)
    int p2l_cursor_next(p2l_cursor *cursor, p2l_span *key, p2l_span *value)
    int p2l_cursors_differ(p2l_cursor *before, p2l_cursor *after, p2l_span *key, p2l_span *was, p2l_span *now)

    struct p2l_movement:
        size_t transaction
        uint32_t operation
        uint64_t code
        uint64_t amount
        const uint8_t *asset
        const uint8_t *source
        const uint8_t *target
        const uint8_t *controller
    struct p2l_movements:
        const p2l_columns *columns
        const uint8_t *codes
        size_t next
        size_t end
        uint32_t operation
    int p2l_movements_next(p2l_movements *walk, p2l_movement *movement)

    void p2l_allocations_fail_after(int64_t count)
    void p2l_allocation_fail_once_after(int64_t count)
    struct p2l_place:
        uint64_t height
        uint64_t replay_window
        uint64_t fee
        uint64_t time_ms
        uint64_t rules_version
        int judges_rules
        int surcharges
    struct p2l_moved:
        uint64_t cost
        uint8_t *movements
        size_t size, capacity
    struct p2l_written:
        uint8_t *rows
        size_t size, capacity
    struct p2l_named_rule:
        size_t transaction, size
        char text[64]
    struct p2l_trading:
        uint64_t matches_left
        p2l_named_rule *rules
        size_t count, capacity
    struct p2l_buffer:
        uint8_t *data "bytes"
        size_t size
    struct p2l_calls:
        uint64_t chain_id, limit, makers, spent, maker_spent, work_limit
        p2l_span emitted_before
        uint64_t count, used
        p2l_buffer emitted, records
    int p2l_execute(p2l_state *state, const p2l_columns *columns, size_t start, const p2l_place *place, uint8_t *codes,
                    uint64_t *collected, p2l_written *written, p2l_moved *moved, p2l_trading *trading,
                    p2l_calls *calls, size_t *next)
    int p2l_check_trades(const p2l_state *state, uint64_t time_ms, const uint8_t *venue, size_t count,
                         const uint8_t *accounts, const uint8_t *assets, const uint8_t *amounts, uint8_t *verdicts,
                         uint8_t *available)
    int p2l_settle_due(p2l_state *state, uint64_t height, uint64_t time_ms, uint64_t rules_version, uint64_t budget,
                       p2l_moved *moved)
    struct p2l_ratio:
        uint64_t numerator, denominator, rounding
    struct p2l_holder_run:
        uint64_t limit, count
        int has_position
        uint8_t position[64]
        uint8_t *moved
        size_t moved_size
    int p2l_record_holders(p2l_state *state, const uint8_t *action, const uint8_t *asset, const p2l_ratio *ratio,
                           p2l_holder_run *run, uint64_t *recorded, uint64_t *due)
    int p2l_pay_holders(p2l_state *state, const uint8_t *action, const uint8_t *money, const uint8_t *payer,
                        const p2l_ratio *ratio, uint64_t funds, p2l_holder_run *run, uint64_t *paid)
    enum: P2L_OUTTURNS_MAX
    struct p2l_outturn:
        uint8_t asset[16]
        p2l_ratio ratio, for_rest
    struct p2l_conversion:
        uint8_t payer[32]
        int only_counts
        size_t count
        p2l_outturn outturns[P2L_OUTTURNS_MAX]
    int p2l_convert_holders(p2l_state *state, const p2l_conversion *terms, p2l_holder_run *run, uint64_t *sums)
    struct p2l_sweep:
        uint64_t time_ms, before_ms, budget, cost, earliest_ms
        uint8_t after[128]
        size_t after_size
        uint8_t *leaves
        size_t size
    int p2l_sweep_rows(p2l_state *state, unsigned table, p2l_sweep *sweep)
    int p2l_index_instructions(p2l_state *state, const p2l_state *before, const p2l_state *after,
                               const uint8_t *asset_cursor, size_t cursor_size, int *is_done)

cdef extern from "messagepack.h" nogil:
    struct p2l_reader:
        const uint8_t *data
        size_t position, end
    p2l_reader p2l_reader_over(p2l_span span)
    int p2l_skip_value(p2l_reader *reader, unsigned depth)
    int p2l_read_uint(p2l_reader *reader, uint64_t *value)
    int p2l_read_binary(p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
    int p2l_read_text(p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
    int p2l_read_array(p2l_reader *reader, uint64_t *count)
    size_t p2l_write_uint(uint8_t *out, uint64_t value)


# Arguments -------------------------------------------------------------------------------------------------------


cdef bytes as_bytes(object value, str name):
    """The bytes of any buffer. They never change while C works on them."""
    if type(value) is bytes:
        return <bytes> value
    try:
        return memoryview(value).tobytes()
    except TypeError:
        raise TypeError(f"{name} must be bytes-like, not {type(value).__name__}") from None


# The next three accept the usual argument at once, and leave conversions and errors to the shared checks.

cdef bytes as_width(object value, object width, str name):
    if type(value) is bytes and PyBytes_GET_SIZE(value) == width:
        return <bytes> value
    return _arguments.as_width(value, width, name)


cdef object as_index(object value, object size, str name):
    return value if PyLong_CheckExact(value) and 0 <= value < size else _arguments.as_index(value, size, name)


cdef object as_limit(object value):
    return value if PyLong_CheckExact(value) and 0 <= value < 2**31 else _arguments.as_limit(value)


cdef list as_bytes_list(object values, str name):
    """A list of its own, whatever the caller does to his meanwhile."""
    cdef list items = list(values)
    cdef Py_ssize_t i
    for i in range(len(items)):
        if type(items[i]) is not bytes:
            items[i] = as_bytes(items[i], name)
    return items


cdef inline const uint8_t *pointer(bytes data) noexcept:
    return <const uint8_t *> PyBytes_AS_STRING(data)


cdef inline bytes copied(const uint8_t *data, size_t size):
    return PyBytes_FromStringAndSize(<const char *> data, <Py_ssize_t> size)


cdef inline p2l_span span_of(bytes data) noexcept:
    cdef p2l_span span
    span.data = pointer(data)
    span.size = <size_t> PyBytes_GET_SIZE(data)
    return span


cdef p2l_span *spans_of(list items) except NULL:
    """Spans over the items, which must outlive them. The caller frees."""
    cdef p2l_span *spans = <p2l_span *> calloc(len(items) + 1, sizeof(p2l_span))
    cdef Py_ssize_t i
    if spans == NULL:
        raise MemoryError
    for i in range(len(items)):
        spans[i] = span_of(<bytes> items[i])
    return spans


cdef list gathered(object values, str name, p2l_span **spans):
    """as_bytes_list and spans_of together. Of a list or tuple of bytes every item is touched once only: they may be
    spread over more memory than the caches hold."""
    cdef list items
    cdef PyObject **given
    cdef p2l_span *out
    cdef Py_ssize_t count, i
    if type(values) is list or type(values) is tuple:
        count = len(values)
        items = PyList_New(count)  # may collect garbage, and so run anything
        if len(values) == count:
            out = spans[0] = <p2l_span *> malloc((count + 1) * sizeof(p2l_span))
            if out == NULL:
                raise MemoryError
            given = PySequence_Fast_ITEMS(values)
            for i in range(count):
                if not is_bytes(given[i]):
                    break
                out[i].data = data_of(given[i])
                out[i].size = <size_t> size_of(given[i])
                keep_item(items, i, counted(given[i]))
            else:
                return items
            free(out)
        items = None  # nobody ever sees a list with holes
    items = as_bytes_list(values, name)
    spans[0] = spans_of(items)
    return items


# Canonical MessagePack -------------------------------------------------------------------------------------------


cdef unsigned MAX_DEPTH = _reference_codec.MAX_DEPTH


cdef size_t write_head(uint8_t *out, size_t length, uint8_t fixed, size_t fixes, uint8_t one, uint8_t two) except 0:
    """Writes a length: below `fixes` added to `fixed`, else in one byte after `one` (0 for arrays, which have no
    such form), in two after `two`, or in four after `two` + 1."""
    cdef size_t width, i
    if length < fixes:
        out[0] = fixed | length
        return 1
    if length >> 16 >> 16:
        raise ValueError
    width = 1 if length < 0x100 and one else 2 if length < 0x10000 else 4
    out[0] = one if width == 1 else two + (width == 4)
    for i in range(width):
        out[width - i] = <uint8_t> (length >> 8 * i)
    return 1 + width


cdef size_t write_value(object value, uint8_t *out, unsigned depth) except 0:
    """Writes a value, or only measures it where `out` is NULL, and returns its size."""
    cdef uint8_t spare[9]
    cdef uint8_t *head = &spare[0] if out == NULL else out
    cdef const char *body
    cdef Py_ssize_t length, i
    cdef size_t size
    cdef PyObject **items
    if type(value) is int:
        return p2l_write_uint(head, <uint64_t> value)
    if type(value) is bytes:
        body, length = PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value)
        size = write_head(head, length, 0, 0, 0xc4, 0xc5)
    elif type(value) is str:
        body = PyUnicode_AsUTF8AndSize(value, &length)
        size = write_head(head, length, 0xa0, 32, 0xd9, 0xda)
    elif (type(value) is tuple or type(value) is list) and depth > 0:
        items, length = PySequence_Fast_ITEMS(value), len(value)
        size = write_head(head, length, 0x90, 16, 0, 0xdc)
        for i in range(length):
            size += write_value(<object> items[i], NULL if out == NULL else out + size, depth - 1)
        return size
    elif value is None or value is False or value is True:
        head[0] = 0xc0 if value is None else 0xc2 if value is False else 0xc3
        return 1
    else:
        raise ValueError
    if out != NULL:
        memcpy(out + size, body, length)
    return size + length


def encode_value(value):
    """The canonical encoding of a value. TypeError or ValueError for a value outside the allowed types."""
    cdef size_t size = 0
    cdef bytes data
    try:
        size = write_value(value, NULL, MAX_DEPTH)
    except (ValueError, OverflowError):
        pass
    if size == 0:
        return _reference_codec.encode_value(value)
    # No Python code and no garbage collection runs between the two passes, so a list cannot change.
    data = PyBytes_FromStringAndSize(NULL, size)
    write_value(value, <uint8_t *> PyBytes_AS_STRING(data), MAX_DEPTH)
    return data


cdef object read_value(p2l_reader *reader):
    """The next value of bytes that p2l_skip_value has accepted."""
    cdef uint8_t head = reader.data[reader.position]
    cdef const uint8_t *body = NULL
    cdef uint64_t number = 0, i
    if head < 0x80 or 0xcc <= head <= 0xcf:
        p2l_read_uint(reader, &number)
        return number
    if 0xc4 <= head <= 0xc6:
        p2l_read_binary(reader, 0, SIZE_MAX, &body)
        return copied(body, reader.data + reader.position - body)
    if 0xa0 <= head <= 0xbf or 0xd9 <= head <= 0xdb:
        p2l_read_text(reader, 0, SIZE_MAX, &body)
        return PyUnicode_DecodeUTF8(<const char *> body, reader.data + reader.position - body, NULL)
    if 0xc0 <= head <= 0xc3:
        reader.position += 1
        return None if head == 0xc0 else head == 0xc3
    p2l_read_array(reader, &number)
    items = PyTuple_New(number)
    for i in range(number):
        item = read_value(reader)
        Py_INCREF(item)
        PyTuple_SET_ITEM(items, i, item)
    return items


def decode_value(data):
    """The value of canonical bytes; arrays become tuples. ValueError for all other bytes."""
    cdef p2l_reader reader
    cdef bytes whole
    if type(data) is bytes or type(data) is memoryview:
        whole = as_bytes(data, "data")
        reader = p2l_reader_over(span_of(whole))
        # Nothing is allocated before all bytes are checked.
        if p2l_skip_value(&reader, MAX_DEPTH) and reader.position == reader.end:
            reader.position = 0
            return read_value(&reader)
    return _reference_codec.decode_value(data)


@cython.boundscheck(True)
cdef int fits(object value, tuple shape) except -1:
    cdef Py_ssize_t i
    cdef str kind = shape[0]
    if kind == "number":
        return type(value) is int and shape[1] <= value <= shape[2]
    if kind == "bytes":
        return type(value) is bytes and <size_t> shape[1] <= <size_t> PyBytes_GET_SIZE(value) <= <size_t> shape[2]
    if kind == "record":
        if type(value) is not tuple or len(<tuple> value) != len(shape) - 1:
            return False
        for i in range(len(shape) - 1):
            if not fits((<tuple> value)[i], shape[i + 1]):
                return False
        return True
    if kind != "list":
        raise ValueError(f"shape {kind!r} is not supported")
    if type(value) is not tuple or not shape[1] <= len(<tuple> value) <= shape[2]:
        return False
    previous = None
    for item in <tuple> value:
        if not fits(item, shape[4]):
            return False
        if shape[3]:
            while type(item) is tuple:
                item = (<tuple> item)[0]
            if previous is not None and not previous < item:
                return False
            previous = item
    return True


def has_shape(value, shape):
    """Whether a decoded value has a shape made of "number", "bytes", "record" and "list" (schema/fields.py)."""
    return fits(value, shape) == 1


# Hashing and RFC 9162 trees --------------------------------------------------------------------------------------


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


def levels():
    """The CPU levels that this implementation can run at here, slowest first."""
    return [p2l_level_name(i).decode() for i in range(p2l_level_count()) if p2l_level_available(i)]


def level():
    """The CPU level in use."""
    return p2l_level_name(p2l_level_get()).decode()


def set_level(name):
    """Forces a CPU level; for tests and measurements. ValueError if it is not one of `levels()`."""
    for i in range(p2l_level_count()):
        if p2l_level_name(i).decode() == name and p2l_level_set(i):
            return
    raise ValueError(f"level must be one of {levels()}, not {name!r}")


def _force_hashing(int variant):
    """For tests only: SHA-256 as on another CPU (p2l.h, p2l_hashing_force); False if this one cannot."""
    return bool(p2l_hashing_force(variant))


def _force_signatures(int variant):
    """For tests only: the same for signatures (p2l.h, p2l_ed25519_force)."""
    return bool(p2l_ed25519_force(variant))


def compiler():
    """What compiled the core: name and version; empty for the reference."""
    return p2l_compiler().decode()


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


# SHA-512 and Ed25519 ---------------------------------------------------------------------------------------------


def sha512_many(messages):
    """The SHA-512 of each message, concatenated: n x 64 bytes."""
    cdef list items = as_bytes_list(messages, "messages")
    cdef size_t count = len(items)
    cdef bytes hashes = PyBytes_FromStringAndSize(NULL, 64 * len(items))
    cdef uint8_t *out = <uint8_t *> PyBytes_AS_STRING(hashes)
    cdef p2l_span *spans = spans_of(items)
    cdef int status
    with nogil:
        status = p2l_sha512_many(spans, count, out)
    free(spans)
    if status != P2L_OK:
        raise MemoryError
    return hashes


def verify_batch(public_keys, signatures, messages):
    """n flags, 1 = valid under ZIP 215. public_keys n x 32 bytes, signatures n x 64 bytes, n messages."""
    cdef p2l_span *spans = NULL
    cdef list items = gathered(messages, "messages", &spans)
    cdef size_t count = len(items)
    cdef bytes keys, both, flags
    cdef const uint8_t *first_key
    cdef const uint8_t *first_signature
    cdef uint8_t *out
    cdef int status
    try:
        keys, both = as_width(public_keys, 32 * count, "public_keys"), as_width(signatures, 64 * count, "signatures")
        first_key, first_signature = pointer(keys), pointer(both)
        flags = PyBytes_FromStringAndSize(NULL, len(items))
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


# ristretto255 and proofs -----------------------------------------------------------------------------------------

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


# Columns ---------------------------------------------------------------------------------------------------------


@cython.final
cdef class Columns:
    """What a scan found, one row per transaction; immutable, and holds the scanned bytes."""

    cdef p2l_columns native
    cdef bytes _data
    cdef bytes _maker
    cdef bytes _digest
    cdef bytes _maker_signature
    # Made when first asked for: most of them are needed once or never.
    cdef bytes _ids
    cdef bytes _plain
    cdef bytes _public_keys
    cdef bytes _signatures
    cdef list _messages

    def __init__(self):
        raise TypeError("columns come from scan_batch() and scan_transactions()")

    def __cinit__(self, *arguments, **named):
        self._data = self._maker = self._digest = self._maker_signature = b""
        p2l_columns_init(&self.native, NULL, 0)

    def __dealloc__(self):
        p2l_columns_free(&self.native)

    cdef p2l_row *row(self, object i) except NULL:
        cdef int overflow = 0
        cdef long plain = PyLong_AsLongAndOverflow(i, &overflow) if PyLong_CheckExact(i) else -1
        cdef size_t index = plain if 0 <= plain < <long> self.native.count else as_index(i, self.native.count, "i")
        return &self.native.rows[index]

    @property
    def count(self):
        return self.native.count

    @property
    def data(self):
        return self._data

    @property
    def ids(self):
        if self._ids is None:
            self._ids = copied(self.native.ids, 32 * self.native.count)
        return self._ids

    @property
    def plain(self):
        cdef size_t i
        if self._plain is None:
            self._plain = bytes([self.native.rows[i].plain for i in range(self.native.count)])
        return self._plain

    @property
    def rules_version(self):
        return self.native.rules_version

    @property
    def signature_count(self):
        return self.native.signature_count

    @property
    def public_keys(self):
        if self._public_keys is None:
            self._public_keys = copied(self.native.public_keys, 32 * self.native.signature_count)
        return self._public_keys

    @property
    def signatures(self):
        if self._signatures is None:
            self._signatures = copied(self.native.signatures, 64 * self.native.signature_count)
        return self._signatures

    @property
    def messages(self):
        cdef size_t i
        cdef list messages
        if self._messages is None:
            messages = []
            for i in range(self.native.count):
                message = b"p2pl.ts1" + copied(self.native.ids + 32 * i, 32)
                messages.extend([message] * self.native.rows[i].signature_count)
            self._messages = messages
        return self._messages

    @property
    def maker(self):
        return self._maker

    @property
    def epoch(self):
        return self.native.epoch

    @property
    def sequence(self):
        return self.native.sequence

    @property
    def digest(self):
        return self._digest

    @property
    def maker_signature(self):
        return self._maker_signature

    def span(self, i):
        """Start and end of signed transaction i in `data`."""
        cdef p2l_row *row = self.row(i)
        return row.start, row.end

    def transaction(self, i):
        """The bytes of signed transaction i."""
        cdef p2l_row *row = self.row(i)
        return copied(self.native.data + row.start, row.end - row.start)

    def valid_until(self, i):
        """The height until which transaction i is valid."""
        return self.row(i).valid_until

    def replay_keys(self):
        """The key of each transaction in the replay table."""
        cdef uint8_t key[40]
        cdef list keys = []
        cdef size_t i, at
        for i in range(self.native.count):
            for at in range(8):
                key[at] = <uint8_t> (self.native.rows[i].valid_until >> (56 - 8 * at))
            memcpy(key + 8, self.native.ids + 32 * i, 32)
            keys.append(copied(key, 40))
        return keys

    def signature_counts(self):
        """The number of signatures of each transaction."""
        cdef size_t i
        return [self.native.rows[i].signature_count for i in range(self.native.count)]

    def rules_version_of(self, i):
        """The first rules version that knows all operations of transaction i."""
        return self.row(i).rules_version

    def work(self, costs):
        """The work of each transaction, by a table of costs."""
        cdef bytes table = as_bytes(costs, "costs")
        if len(table) != 2 * P2L_COSTS and len(table) != 3 * P2L_COSTS:
            table = as_width(table, P2L_COSTS, "costs")
        cdef const uint8_t *usual = pointer(table)
        cdef const uint8_t *simple = usual + len(table) - P2L_COSTS
        cdef int with_groups = len(table) == 3 * P2L_COSTS
        cdef size_t i
        return [
            p2l_columns_work(&self.native, i, simple if p2l_is_simple(&self.native.rows[i], with_groups) else usual)
            for i in range(self.native.count)
        ]

    def transactions_root(self):
        """The RFC 9162 root over the bytes of the signed transactions: 32 bytes."""
        cdef uint8_t root[32]
        with nogil:
            p2l_columns_root(&self.native, root)
        return copied(root, 32)

    def signers(self, i):
        """The public keys that signed transaction i, ascending, concatenated."""
        cdef p2l_row *row = self.row(i)
        return copied(self.native.public_keys + 32 * <size_t> row.first_signature, 32 * <size_t> row.signature_count)

    def movements(self, codes, start=0, end=None):
        """What transactions of the bulk path from `start` to `end` moved that succeeded by these receipt codes."""
        cdef bytes found = as_codes(codes, self.native.count), zero = b""
        cdef p2l_movements walk
        cdef p2l_movement one
        cdef list movements = []
        memset(&walk, 0, sizeof(walk))
        walk.columns = &self.native
        walk.codes = pointer(found)
        walk.next, walk.end = as_range(start, end, self.native.count)
        while p2l_movements_next(&walk, &one):
            movements.append(
                PlainMovement(
                    one.transaction, one.operation, one.code, copied(one.asset, 16),
                    zero if one.source == NULL else copied(one.source, 32),
                    zero if one.target == NULL else copied(one.target, 32),
                    zero if one.controller == NULL else copied(one.controller, 32), one.amount
                )
            )
        return movements


cdef Columns columns_over(bytes data):
    cdef Columns columns = Columns.__new__(Columns)
    columns._data = data
    p2l_columns_init(&columns.native, pointer(data), <size_t> len(data))
    return columns


cdef p2l_limits as_limits(object limits) except *:
    cdef p2l_limits native
    check_limits(limits)
    native.transactions = limits.max_transactions
    native.operations = limits.max_operations
    native.signatures = limits.max_signatures
    native.transaction_bytes = limits.max_transaction_bytes
    native.batch_signatures = limits.max_batch_signatures
    return native


def scan_batch(data, network_id, limits, digest=None):
    """Scans a *signed batch* into columns. Raises MalformedBytes; signatures are not verified."""
    cdef bytes scanned = as_bytes(data, "data"), network = as_width(network_id, 8, "network_id")
    cdef p2l_limits bounds = as_limits(limits)
    cdef bytes known = None if digest is None else as_width(digest, 32, "digest")
    cdef const uint8_t *known_bytes = NULL
    if known is not None:
        known_bytes = pointer(known)
    cdef Columns columns = columns_over(scanned)
    cdef p2l_columns *native = &columns.native
    cdef const uint8_t *network_bytes = pointer(network)
    cdef int status
    with nogil:
        status = p2l_batch_scan(native, network_bytes, &bounds, known_bytes)
    if status == P2L_NO_MEMORY:
        raise MemoryError
    if status != P2L_OK:
        raise MalformedBytes(p2l_refusal_name(native.refusal).decode(), native.refusal_at)
    columns._maker = copied(native.data + native.maker_at, 32)
    columns._maker_signature = copied(native.data + native.maker_signature_at, 64)
    columns._digest = copied(native.digest, 32)
    return columns


def scan_transactions(data, network_id, limits):
    """Scans single signed transactions, each judged alone: the columns over the good ones, (index, code) of the bad."""
    cdef list items = as_bytes_list(data, "data"), good, refused = []
    cdef bytes network = as_width(network_id, 8, "network_id"), joined = b"".join(items)
    cdef const uint8_t *network_bytes = pointer(network)
    cdef p2l_limits bounds = as_limits(limits)
    cdef Columns columns
    cdef p2l_columns *native
    cdef size_t count, i
    cdef size_t *sizes
    cdef int *refusals
    cdef int status
    if len(joined) > _SCAN_SIZE_MAX:
        raise ValueError(f"data must have at most {_SCAN_SIZE_MAX} bytes in all")
    # Twice where there are bad ones: the second time over the good ones alone, so that the columns have no gaps.
    while True:
        columns = columns_over(joined)
        native = &columns.native
        count = len(items)
        sizes = <size_t *> calloc(count + 1, sizeof(size_t))
        refusals = <int *> calloc(count + 1, sizeof(int))
        if sizes == NULL or refusals == NULL:
            free(sizes)
            free(refusals)
            raise MemoryError
        for i in range(count):
            sizes[i] = <size_t> PyBytes_GET_SIZE(<bytes> items[i])
        with nogil:
            status = p2l_transactions_scan(native, sizes, count, network_bytes, &bounds, refusals)
        good = []
        for i in range(count):
            if refusals[i]:
                refused.append((i, p2l_refusal_name(refusals[i]).decode()))
            else:
                good.append(items[i])
        free(sizes)
        free(refusals)
        if status != P2L_OK:
            raise MemoryError
        if <size_t> len(good) == count:
            return columns, refused
        items = good
        joined = b"".join(items)


def verify_all(columns):
    """Verifies all signatures of several scanned columns, their makers' among them, as one batch: a verdict for each."""
    cdef list items = list(columns), verdicts = []
    cdef const p2l_columns **natives
    cdef size_t number = len(items), size = 0, at = 0, maker, count, i
    cdef bytes flags
    cdef uint8_t *out
    cdef int status
    for item in items:
        if not isinstance(item, Columns):
            raise TypeError(f"columns must be Columns, not {type(item).__name__}")
    natives = <const p2l_columns **> calloc(number + 1, sizeof(void *))
    if natives == NULL:
        raise MemoryError
    try:
        for i in range(number):
            natives[i] = &(<Columns> items[i]).native
            size += (natives[i].maker_signature_at > 0) + natives[i].signature_count + natives[i].count
        flags = PyBytes_FromStringAndSize(NULL, <Py_ssize_t> size)
        out = <uint8_t *> PyBytes_AS_STRING(flags)
        with nogil:
            status = p2l_columns_verify(natives, number, out)
        if status != P2L_OK:
            raise MemoryError
        for i in range(number):
            maker, count = natives[i].maker_signature_at > 0, natives[i].signature_count
            verdicts.append(
                Verdict(
                    out[at] == 1 if maker else True,
                    flags[at + maker + count : at + maker + count + natives[i].count],
                    flags[at + maker : at + maker + count],
                )
            )
            at += maker + count + natives[i].count
    finally:
        free(natives)
    return verdicts


def verify_columns(columns):
    """Verifies all signatures of scanned columns, the maker's among them, as one batch."""
    return verify_all((columns,))[0]


def validate(data, network_id, limits):
    """Scans a *signed batch* and verifies all its signatures. Raises MalformedBytes; a bad signature is a flag."""
    columns = scan_batch(data, network_id, limits)
    return columns, verify_columns(columns)


def encode_batch(network_id, maker, epoch, sequence, transactions):
    """The unsigned batch of the protocol around the bytes of signed transactions, which are not checked here."""
    cdef list items = as_bytes_list(transactions, "transactions")
    cdef uint8_t head[5]
    if not items:
        raise ValueError("transactions must not be empty")
    return b"".join(
        [
            b"\x96\x01\xc4\x08",
            as_width(network_id, 8, "network_id"),
            b"\xc4\x20",
            as_width(maker, 32, "maker"),
            encode_value(as_uint64(epoch, "epoch")),
            encode_value(as_uint64(sequence, "sequence")),
            copied(head, write_head(head, len(items), 0x90, 16, 0, 0xdc)),
            *items,
        ]
    )


def batch_digest(batch):
    """The name of an unsigned batch: H("p2pl.ba1" || batch)."""
    cdef p2l_span span
    cdef bytes data = as_bytes(batch, "batch")
    cdef uint8_t digest[32]
    span = span_of(data)
    with nogil:
        p2l_sha256_tagged(b"p2pl.ba1", span.data, span.size, digest)
    return copied(digest, 32)


# Receipts --------------------------------------------------------------------------------------------------------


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


# The state tree --------------------------------------------------------------------------------------------------


cdef unsigned as_table(const p2l_state *state, object table) except? 0xffffffff:
    cdef unsigned number
    cdef int overflow = 0
    cdef long plain = -1
    if PyLong_Check(table):  # Most callers pass a member of an IntEnum.
        plain = PyLong_AsLongAndOverflow(table, &overflow)
    number = plain if 0 <= plain < P2L_TABLES else as_index(table, P2L_TABLES, "table")
    if p2l_state_width(state, number) == 0:
        raise ValueError(f"table {number} does not exist")
    return number


cdef bytes as_key(const p2l_state *state, unsigned table, object key):
    if type(key) is bytes and <unsigned> PyBytes_GET_SIZE(key) == p2l_state_width(state, table):
        return <bytes> key
    return as_width(key, p2l_state_width(state, table), "key")


cdef bytes as_prefix(const p2l_state *state, unsigned table, object prefix):
    cdef bytes start = as_bytes(prefix, "prefix")
    if len(start) > <Py_ssize_t> p2l_state_width(state, table):
        raise ValueError(f"prefix must have at most {p2l_state_width(state, table)} bytes, not {len(start)}")
    return start


cdef object state_get(const p2l_state *state, object table, object key):
    cdef unsigned number = as_table(state, table)
    cdef bytes row_key = as_key(state, number, key)
    cdef p2l_span value
    if not p2l_state_get(state, number, pointer(row_key), &value):
        return None
    return copied(value.data, value.size)


cdef list state_scan(const p2l_state *state, object table, object prefix, object after, object limit):
    cdef unsigned number = as_table(state, table)
    cdef bytes start = as_prefix(state, number, prefix), last = None
    cdef const uint8_t *after_pointer = NULL
    cdef list rows = []
    cdef p2l_cursor cursor
    cdef p2l_span key, value
    cdef uint64_t most = as_limit(limit)
    if after is not None:
        last = as_width(after, p2l_state_width(state, number), "after")
        after_pointer = pointer(last)
    p2l_cursor_open(&cursor, state, number, pointer(start), <size_t> len(start), after_pointer)
    while <uint64_t> len(rows) < most and p2l_cursor_next(&cursor, &key, &value):
        rows.append((copied(key.data, key.size), copied(value.data, value.size)))
    return rows


cdef list state_changes(const p2l_state *before, const p2l_state *state, object table, object after, object limit):
    cdef unsigned number = as_table(state, table), width = p2l_state_width(before, number)
    cdef bytes last = None if after is None else as_width(after, p2l_state_width(state, number), "after")
    cdef const uint8_t *after_pointer = NULL
    cdef uint64_t most = as_limit(limit)
    cdef list rows = []
    cdef p2l_cursor old, new
    cdef p2l_span key, was, now
    if last is not None:
        after_pointer = pointer(last)
    if width and width != p2l_state_width(state, number):
        raise ValueError(f"table {number} has keys of other widths in the two versions")
    p2l_cursor_open(&old, before, number, NULL, 0, after_pointer)
    p2l_cursor_open(&new, state, number, NULL, 0, after_pointer)
    while <uint64_t> len(rows) < most and p2l_cursors_differ(&old, &new, &key, &was, &now):
        rows.append(
            (
                copied(key.data, key.size),
                None if was.data == NULL else copied(was.data, was.size),
                None if now.data == NULL else copied(now.data, now.size),
            )
        )
    return rows


cdef object state_prove(const p2l_state *state, object table, object key):
    cdef unsigned number = as_table(state, table)
    cdef bytes row_key = as_key(state, number, key)
    cdef size_t i
    cdef p2l_proof *proof = <p2l_proof *> malloc(sizeof(p2l_proof))
    if proof == NULL:
        raise MemoryError
    try:
        p2l_state_prove(state, number, pointer(row_key), proof)
        leaf = None
        if proof.leaf_key.data != NULL:
            leaf = (
                copied(proof.leaf_key.data, proof.leaf_key.size),
                copied(proof.leaf_value.data, proof.leaf_value.size),
            )
        path = tuple([(int(proof.bits[i]), copied(proof.siblings[i], 32)) for i in range(proof.path_count)])
        return Proof(leaf, path, tuple([copied(proof.tables[i], 32) for i in range(<size_t> P2L_TABLE_HEIGHT)]))
    finally:
        free(proof)


def empty_state(key_widths):
    """A state without rows. key_widths: table (0 .. 63) -> width of its keys in bytes (1 .. 128)."""
    cdef uint8_t widths[64]
    cdef p2l_state *state
    memset(widths, 0, sizeof(widths))
    for table, width in key_widths.items():
        number = as_index(table, P2L_TABLES, "table")
        check_int(width, "key width")
        if not 1 <= width <= _KEY_WIDTH_MAX:
            raise ValueError(f"key width must be 1 .. {_KEY_WIDTH_MAX}, not {width}")
        widths[<unsigned> number] = width
    state = p2l_state_create(widths)
    if state == NULL:
        raise MemoryError
    return version_over(state)


def state_verify(root, table, key, value, proof):
    """True if `proof` shows under `root` that `key` has `value`, or, for None, that the table has no such key."""
    cdef bytes wanted = as_bytes(root, "root"), asked = as_bytes(key, "key"), expected = None, part
    cdef unsigned number = as_index(table, P2L_TABLES, "table")
    cdef p2l_span value_span
    cdef p2l_proof *native
    cdef size_t i
    cdef bint verified
    value_span.data = NULL
    value_span.size = 0
    if value is not None:
        expected = as_bytes(value, "value")
        value_span = span_of(expected)
    flat = flatten_proof(proof)
    if flat is None or len(wanted) != 32 or not 1 <= len(asked) <= _KEY_WIDTH_MAX:
        return False
    leaf, path, tables = flat
    native = <p2l_proof *> calloc(1, sizeof(p2l_proof))
    if native == NULL:
        raise MemoryError
    if leaf is not None:
        native.leaf_key = span_of(<bytes> leaf[0])
        native.leaf_value = span_of(<bytes> leaf[1])
    native.path_count = len(path)
    for i in range(native.path_count):
        native.bits[i] = path[i][0]
        part = path[i][1]
        memcpy(native.siblings[i], pointer(part), 32)
    for i in range(<size_t> P2L_TABLE_HEIGHT):
        part = tables[i]
        memcpy(native.tables[i], pointer(part), 32)
    verified = p2l_state_verify(pointer(wanted), number, span_of(asked), value_span, native)
    free(native)
    return bool(verified)


cdef object generations = 0


cdef p2l_ratio as_ratio(object ratio) except *:
    cdef p2l_ratio result
    numerator, denominator, rounding = ratio
    result.numerator = as_uint64(numerator, "ratio")
    result.denominator = as_uint64(denominator, "ratio")
    result.rounding = as_uint64(rounding, "ratio")
    return result


cdef bytearray begin_run(p2l_holder_run *run, object after, object limit, size_t amounts):
    """Returns the buffer for the run's movements, which the caller must keep."""
    cdef bytes position = as_bytes(after, "after")
    cdef bytearray moved
    if len(position) not in (0, 32, 48, 64):
        raise ValueError(f"after must have 0, 32, 48 or 64 bytes, not {len(position)}")
    memset(run, 0, sizeof(run[0]))
    run.limit = min(as_uint64(limit, "limit"), 65536)
    run.has_position = len(position) > 0
    memcpy(run.position, pointer(position), len(position))
    moved = bytearray(run.limit * (32 + 8 * amounts) if amounts else 0)
    run.moved = <uint8_t *> <char *> moved
    return moved


cdef Version version_over(p2l_state *state):
    """Takes the state over, unless it raises. Frozen from here on."""
    global generations
    cdef Version version = Version.__new__(Version)
    with nogil:
        p2l_state_hash(state)
        p2l_state_root(state, version.root_hash)
    generations += 1
    version._generation = generations
    version.state = state
    return version


cdef class _State:
    """What versions and branches answer alike. They say how one enters and leaves their state."""

    cdef object __weakref__
    cdef p2l_state *state

    def __cinit__(self, *arguments, **named):
        self.state = NULL

    def __dealloc__(self):
        with nogil:
            p2l_state_free(self.state)

    cdef p2l_state *enter(self) except NULL:
        raise NotImplementedError

    cdef int leave(self) except -1:
        raise NotImplementedError

    cdef void complete(self) noexcept:
        """Sees to it that all hashes are there."""

    def get(self, table, key):
        """The value of a key, or None."""
        cdef p2l_state *state = self.enter()
        try:
            return state_get(state, table, key)
        finally:
            self.leave()

    def has_any(self, table, keys):
        """Whether there is a row for one of these keys."""
        cdef list wanted = list(keys)
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        cdef p2l_search searches[64]
        cdef size_t count = len(wanted), first, some, i
        try:
            number = as_table(state, table)
            for i in range(count):
                wanted[i] = as_key(state, number, wanted[i])
            # Many paths at a time, so that their cache misses overlap.
            for first in range(0, count, 64):
                some = min(<size_t> 64, count - first)
                for i in range(some):
                    searches[i].key = pointer(<bytes> wanted[first + i])
                p2l_state_search(state, number, searches, some)
                for i in range(some):
                    if searches[i].value.data != NULL:
                        return True
            return False
        finally:
            self.leave()

    def scan(self, table, prefix=b"", after=None, limit=1000):
        """Up to `limit` (key, value) with this prefix, keys ascending, from the first key above `after` on."""
        cdef p2l_state *state = self.enter()
        try:
            return state_scan(state, table, prefix, after, limit)
        finally:
            self.leave()

    def count(self, table):
        """The number of rows of a table."""
        cdef p2l_state *state = self.enter()
        try:
            return p2l_state_count(state, as_table(state, table))
        finally:
            self.leave()

    def table_root(self, table):
        """The root of one table: 32 bytes, zeros if it is empty."""
        cdef uint8_t root[32]
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        try:
            number = as_table(state, table)
            self.complete()
            p2l_state_table_root(state, number, root)
        finally:
            self.leave()
        return copied(root, 32)

    def prove(self, table, key):
        """The proof that the key has its value, or that there is no such key."""
        cdef p2l_state *state = self.enter()
        try:
            self.complete()
            return state_prove(state, table, key)
        finally:
            self.leave()


cdef Version as_version(object since):
    if not isinstance(since, Version):
        raise TypeError(f"since must be a Version, not {type(since).__name__}")
    return since


@cython.final
cdef class Version(_State):
    """A frozen state. Any thread may read it, also while another writes on a branch of it."""

    cdef uint8_t root_hash[32]
    cdef object _generation
    # Reading makes Python objects, which may run other code; a release in the middle of it waits for the last reader.
    cdef int readers
    cdef bint released

    def __init__(self):
        raise TypeError("versions come from empty_state() and Branch.commit()")

    cdef p2l_state *enter(self) except NULL:
        if self.released or self.state == NULL:
            raise StateReleased("this version of the state was released")
        self.readers += 1
        return self.state

    cdef int leave(self) except -1:
        cdef p2l_state *state
        self.readers -= 1
        if self.released and self.readers == 0:
            state = self.state
            self.state = NULL
            with nogil:
                p2l_state_free(state)
        return 0

    @property
    def generation(self):
        return self._generation

    def root(self):
        """The state root: 32 bytes."""
        self.enter()
        self.leave()
        return copied(self.root_hash, 32)

    def check_trades(self, time_ms, venue, accounts, assets, amounts):
        """Pre-trade checks in columns: (verdicts, what is available)."""
        cdef uint64_t now_ms = as_uint64(time_ms, "time_ms")
        cdef bytes asker = as_width(venue, 32, "venue")
        cdef size_t count = len(as_bytes(accounts, "accounts")) // 32
        cdef bytes who = as_width(accounts, 32 * count, "accounts")
        cdef bytes what = as_width(assets, 16 * count, "assets")
        cdef bytes how_much = as_width(amounts, 8 * count, "amounts")
        cdef bytes out = PyBytes_FromStringAndSize(NULL, 9 * count)
        cdef uint8_t *verdicts = <uint8_t *> pointer(out)
        cdef p2l_state *state = self.enter()
        try:
            # The GIL is kept: getting it back from a busy worker takes longer than a whole call.
            if not p2l_check_trades(state, now_ms, pointer(asker), count, pointer(who), pointer(what),
                                    pointer(how_much), verdicts, verdicts + count):
                raise ValueError("the rows of the market cannot be read")
        finally:
            self.leave()
        return out[:count], out[count:]

    def changes(self, since, table, after=None, limit=1000):
        """Up to `limit` rows in which a table differs from `since`: (key, value there, value here), None for no row."""
        cdef Version other = as_version(since)
        cdef p2l_state *state = self.enter()
        cdef p2l_state *before
        try:
            before = other.enter()
            try:
                return state_changes(before, state, table, after, limit)
            finally:
                other.leave()
        finally:
            self.leave()

    def changed_tables(self, since):
        """The numbers of the tables that differ from those of `since`, ascending."""
        cdef Version other = as_version(since)
        cdef p2l_state *state = self.enter()
        cdef p2l_state *before
        try:
            before = other.enter()
            try:
                return [table for table in range(P2L_TABLES) if p2l_state_differs(before, state, table)]
            finally:
                other.leave()
        finally:
            self.leave()

    def size(self, table, prefix=b""):
        """The number of rows with this prefix, and the bytes of their keys and values."""
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        cdef bytes start
        cdef uint64_t rows = 0, size_bytes = 0
        try:
            number = as_table(state, table)
            start = as_prefix(state, number, prefix)
            p2l_state_size(state, number, pointer(start), <size_t> len(start), &rows, &size_bytes)
            return rows, size_bytes
        finally:
            self.leave()

    def export_chunk(self, table, after, limit_bytes):
        """The snapshot chunk with the rows above `after`, and its last key; None if there are none."""
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        cdef bytes start
        cdef const uint8_t *after_pointer = NULL
        cdef uint8_t *out = NULL
        cdef size_t room
        cdef p2l_span chunk, last
        try:
            number = as_table(state, table)
            if after is not None:
                start = as_width(after, p2l_state_width(state, number), "after")
                after_pointer = pointer(start)
            room = p2l_chunk_room(state, number, after_pointer, as_index(limit_bytes, 2**32, "limit_bytes"))
            if room == 0:
                return None
            out = <uint8_t *> malloc(room)
            if out == NULL:
                raise MemoryError
            with nogil:
                chunk = p2l_chunk_write(state, number, after_pointer, out, room, &last)
            return copied(chunk.data, chunk.size), copied(last.data, last.size)
        finally:
            free(out)
            self.leave()

    def branch(self):
        """A new branch that starts with this state."""
        cdef Branch branch = Branch.__new__(Branch)
        cdef p2l_state *state = self.enter()
        try:
            branch.state = p2l_state_branch(state)
        finally:
            self.leave()
        if branch.state == NULL:
            raise MemoryError
        return branch

    def release(self):
        """Gives the memory back; every later use raises StateReleased. Releasing twice is fine."""
        if not self.released:
            self.readers += 1
            self.released = True
            self.leave()


@cython.final
cdef class Branch(_State):
    """A state being written. It has one owner at a time; a second thread in it raises BranchInUse."""

    cdef bint busy
    cdef object _fees_taken
    cdef uint64_t _matches_left
    cdef tuple _rules_named
    cdef tuple _calls_run
    cdef bytes _dealings_written
    cdef bytes _dealings_moved

    def __init__(self):
        raise TypeError("branches come from Version.branch()")

    def __cinit__(self, *arguments, **named):
        self._fees_taken = 0
        self._dealings_written = b""
        self._dealings_moved = b""

    cdef p2l_state *enter(self) except NULL:
        if self.busy:
            raise BranchInUse("this branch is in use by another thread")
        if self.state == NULL:
            raise StateReleased("this branch was committed or dropped")
        self.busy = True
        return self.state

    cdef int leave(self) except -1:
        self.busy = False
        return 0

    cdef void complete(self) noexcept:
        with nogil:
            p2l_state_hash(self.state)

    cdef int finish(self, int status) except -1:
        """Judges what a write returned. One that ran out of memory may have done half of its work."""
        cdef p2l_state *state
        if status == P2L_NO_MEMORY:
            state = self.state
            self.state = NULL
            p2l_state_free(state)
            raise MemoryError("no memory for the state; the branch was dropped")
        return 0

    def put(self, table, key, value):
        """Sets the value of a key. Values have up to 16 MiB."""
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        cdef bytes row_key, row_value
        try:
            number = as_table(state, table)
            row_key = as_key(state, number, key)
            row_value = as_bytes(value, "value")
            if len(row_value) > _VALUE_SIZE_MAX:
                raise ValueError(f"value must have at most {_VALUE_SIZE_MAX} bytes")
            self.finish(
                p2l_state_put(state, number, pointer(row_key), pointer(row_value), <size_t> len(row_value))
            )
        finally:
            self.leave()

    def import_chunk(self, data, keeps_rows=True):
        """Adds the rows of a snapshot chunk, which must follow all rows that are there. ValueError otherwise."""
        cdef p2l_state *state = self.enter()
        cdef bytes chunk
        cdef p2l_span span
        cdef int status, keeps
        try:
            chunk = as_bytes(data, "data")
            span, keeps = span_of(chunk), bool(keeps_rows)
            with nogil:
                status = p2l_chunk_add(state, span, keeps)
            if status == P2L_MALFORMED:
                raise ValueError("a chunk of a snapshot is malformed")
            if status == P2L_UNSORTED:
                raise ValueError("the rows of a snapshot are not in order")
            self.finish(status)
        finally:
            self.leave()

    def delete(self, table, key):
        """Deletes a row; False if there is none."""
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        cdef bytes row_key
        cdef int found = 0
        try:
            number = as_table(state, table)
            row_key = as_key(state, number, key)
            self.finish(p2l_state_delete(state, number, pointer(row_key), &found))
            return bool(found)
        finally:
            self.leave()

    def delete_prefix(self, table, prefix, limit=None):
        """Delete the first ``limit`` rows whose keys have this prefix, or all, and return their number."""
        return self.delete_many(table, prefix, False, _UINT64_MAX if limit is None else limit)

    def delete_below(self, table, key_prefix_exclusive, limit=None):
        """Deletes the rows whose key is below the given (start of a) key, the first ``limit``; returns their number."""
        return self.delete_many(table, key_prefix_exclusive, True, _UINT64_MAX if limit is None else limit)

    cdef object delete_many(self, object table, object prefix, bint is_below, uint64_t limit):
        cdef p2l_state *state = self.enter()
        cdef unsigned number
        cdef bytes start
        cdef p2l_span span
        cdef uint64_t deleted = 0
        cdef int status
        try:
            number = as_table(state, table)
            start = as_prefix(state, number, prefix)
            span = span_of(start)
            with nogil:
                if is_below:
                    status = p2l_state_delete_first(state, number, span.data, span.size, limit, &deleted)
                else:
                    status = p2l_state_delete_page(state, number, span.data, span.size, limit, &deleted)
            self.finish(status)
            return deleted
        finally:
            self.leave()

    def root(self):
        """The state root: 32 bytes."""
        cdef p2l_state *state = self.enter()
        cdef uint8_t root[32]
        try:
            self.complete()
            p2l_state_root(state, root)
        finally:
            self.leave()
        return copied(root, 32)

    @property
    def fees_taken(self):
        """What execute_plain took from the payers of fees on this branch so far."""
        return self._fees_taken

    @property
    def dealings_written(self):
        """Which instructions and offers the last execute_plain wrote, and by which transactions."""
        return self._dealings_written

    @property
    def dealings_moved(self):
        """What moved when transactions of the last execute_plain settled instructions, took offers and traded."""
        return self._dealings_moved

    @property
    def matches_left(self):
        """What the last execute_plain left of its `matches`."""
        return self._matches_left

    @property
    def rules_named(self):
        """The index and the rule of each transaction that the last execute_plain refused by name."""
        return self._rules_named or ()

    @property
    def calls_run(self):
        """The calls of programs that the last execute_plain ran: their number, gas, event bytes and records."""
        return self._calls_run or (0, 0, b"", b"")

    def execute_plain(
        self,
        columns,
        start,
        height,
        replay_window,
        fee,
        codes,
        time_ms=None,
        rules_version=1,
        surcharges=0,
        matches=0,
        gas=None,
    ):
        """Executes the maximal run of transactions of the bulk path from index `start`; returns the first that it cannot
        decide."""
        cdef p2l_state *state = self.enter()
        cdef Columns over
        cdef const p2l_columns *native
        cdef size_t first, next_index = 0
        cdef p2l_place place
        cdef uint64_t collected = 0
        cdef p2l_written written
        cdef p2l_moved moved
        cdef p2l_trading trading
        cdef p2l_calls calls
        cdef p2l_calls *given = NULL
        cdef bytes emitted
        cdef Py_buffer view
        cdef int status
        memset(&trading, 0, sizeof(trading))
        memset(&calls, 0, sizeof(calls))
        memset(&written, 0, sizeof(written))
        memset(&moved, 0, sizeof(moved))
        try:
            if not isinstance(columns, Columns):
                raise TypeError(f"columns must be Columns, not {type(columns).__name__}")
            over = columns
            native = &over.native
            first = as_index(start, native.count + 1, "start")
            place.height = as_uint64(height, "height")
            place.replay_window = as_uint64(replay_window, "replay_window")
            place.fee = as_uint64(fee, "fee")
            place.time_ms = 0 if time_ms is None else as_uint64(time_ms, "time_ms")
            place.judges_rules = time_ms is not None
            place.rules_version = as_uint64(rules_version, "rules_version")
            place.surcharges = as_index(surcharges, 3, "surcharges")
            trading.matches_left = as_uint64(matches, "matches")
            if gas is not None:
                as_gas(gas)
                calls.chain_id, calls.limit, calls.makers, calls.spent, calls.maker_spent, calls.work_limit, emitted = gas
                calls.emitted_before = span_of(emitted)
                given = &calls
            if not isinstance(codes, bytearray):
                raise TypeError(f"codes must be a bytearray, not {type(codes).__name__}")
            PyObject_GetBuffer(codes, &view, PyBUF_WRITABLE)
            try:
                if <size_t> view.len < 4 * native.count:
                    raise ValueError(f"codes must have {4 * native.count} bytes, not {view.len}")
                with nogil:
                    status = p2l_execute(
                        state, native, first, &place, <uint8_t *> view.buf, &collected, &written, &moved,
                        &trading, given, &next_index
                    )
            finally:
                PyBuffer_Release(&view)
            if status == P2L_WRONG_TABLES:
                raise ValueError("the state lacks tables of the protocol, or they have keys of other widths")
            self.finish(status)
            self._fees_taken += collected
            self._dealings_written = copied(written.rows, written.size) if written.size else b""
            self._dealings_moved = copied(moved.movements, moved.size) if moved.size else b""
            self._matches_left = trading.matches_left
            self._rules_named = tuple([
                (trading.rules[i].transaction, trading.rules[i].text[:trading.rules[i].size].decode("utf-8"))
                for i in range(trading.count)
            ])
            self._calls_run = None
            if calls.count:
                emitted = copied(calls.emitted.data, calls.emitted.size) if calls.emitted.size else b""
                self._calls_run = calls.count, calls.used, emitted, copied(calls.records.data, calls.records.size)
            return next_index
        finally:
            free(calls.emitted.data)
            free(calls.records.data)
            free(trading.rules)
            free(written.rows)
            free(moved.movements)
            self.leave()

    def settle_due(self, height, time_ms, budget, rules_version=1):
        """Settles what is due, up to the first item that it cannot decide: (cost, movements)."""
        cdef p2l_state *state = self.enter()
        cdef uint64_t at_height, now_ms, most, rules
        cdef p2l_moved moved
        cdef int status
        memset(&moved, 0, sizeof(moved))
        try:
            at_height = as_uint64(height, "height")
            now_ms = as_uint64(time_ms, "time_ms")
            most = as_uint64(budget, "budget")
            rules = as_uint64(rules_version, "rules_version")
            with nogil:
                status = p2l_settle_due(state, at_height, now_ms, rules, most, &moved)
            self.finish(status)
            return moved.cost, copied(moved.movements, moved.size) if moved.size else b""
        finally:
            free(moved.movements)
            self.leave()

    def record_holders(self, action, asset, ratio, after, limit):
        """Records the next plain holders: (count, last account, new rows, sum of their entitlements)."""
        cdef bytes action_id = as_width(action, 32, "action"), asset_id = as_width(asset, 16, "asset")
        cdef const uint8_t *identifier = pointer(action_id)
        cdef const uint8_t *name = pointer(asset_id)
        cdef p2l_ratio rate = as_ratio(ratio)
        cdef p2l_holder_run run
        cdef uint64_t recorded = 0, due = 0
        cdef int status
        begin_run(&run, after, limit, 0)
        cdef p2l_state *state = self.enter()
        try:
            with nogil:
                status = p2l_record_holders(state, identifier, name, &rate, &run, &recorded, &due)
            self.finish(status)
        finally:
            self.leave()
        return run.count, copied(run.position, 32 if run.count else 0), recorded, due

    def pay_holders(self, action, money, payer, ratio, funds, after, limit):
        """Credits the next plain holders of record: (count, last account, sum paid, accounts and amounts)."""
        cdef bytes action_id = as_width(action, 32, "action"), money_id = as_width(money, 16, "money")
        cdef bytes payer_id = as_width(payer, 32, "payer")
        cdef const uint8_t *identifier = pointer(action_id)
        cdef const uint8_t *name = pointer(money_id)
        cdef const uint8_t *source = pointer(payer_id)
        cdef p2l_ratio rate = as_ratio(ratio)
        cdef p2l_holder_run run
        cdef uint64_t most = as_uint64(funds, "funds"), paid = 0
        cdef int status
        cdef bytearray moved = begin_run(&run, after, limit, 1)
        cdef p2l_state *state = self.enter()
        try:
            with nogil:
                status = p2l_pay_holders(state, identifier, name, source, &rate, most, &run, &paid)
            self.finish(status)
        finally:
            self.leave()
        return run.count, copied(run.position, 32 if run.count else 0), paid, bytes(moved[: run.moved_size])

    def convert_holders(self, outturns, payer, only_counts, after, limit):
        """Converts the next plain holdings: (count, last account, sums, accounts and amounts)."""
        cdef list listed = list(outturns)
        cdef p2l_conversion terms
        cdef p2l_holder_run run
        cdef uint64_t sums[1 + P2L_OUTTURNS_MAX]
        cdef size_t i
        cdef int status
        if not 1 <= len(listed) <= P2L_OUTTURNS_MAX:
            raise ValueError(f"there must be 1 .. {P2L_OUTTURNS_MAX} outturns")
        terms.count, terms.only_counts = len(listed), bool(only_counts)
        memcpy(terms.payer, pointer(as_width(payer, 32, "payer")), 32)
        for i in range(terms.count):
            asset, ratio, for_rest = listed[i]
            memcpy(terms.outturns[i].asset, pointer(as_width(asset, 16, "asset")), 16)
            terms.outturns[i].ratio = as_ratio(ratio)
            terms.outturns[i].for_rest = as_ratio((0, 0, 0) if for_rest is None else for_rest)
        cdef bytearray moved = begin_run(&run, after, limit, 1 + terms.count)
        cdef p2l_state *state = self.enter()
        try:
            with nogil:
                status = p2l_convert_holders(state, &terms, &run, sums)
            self.finish(status)
        finally:
            self.leave()
        totals = tuple([sums[i] for i in range(1 + terms.count)])
        return run.count, copied(run.position, 32 if run.count else 0), totals, bytes(moved[: run.moved_size])

    def savepoint(self):
        """A version with the branch's present rows. The branch stays open."""
        cdef p2l_state *state = self.enter()
        cdef p2l_state *copy = NULL
        try:
            self.complete()  # A node that lacks its hash must not be shared.
            copy = p2l_state_branch(state)
            if copy == NULL:
                raise MemoryError
            version = version_over(copy)
            copy = NULL
            return version
        finally:
            p2l_state_free(copy)
            self.leave()

    def restore(self, savepoint):
        """Replaces all rows by those of a version."""
        cdef Branch other = as_version(savepoint).branch()
        self.enter()
        self.state, other.state = other.state, self.state
        self.leave()

    def sweep(self, table, after, time_ms, before_ms, budget):
        """Retires rows up to the first that it cannot decide: (cost, after, earliest_ms, leaves)."""
        cdef p2l_state *state = self.enter()
        cdef p2l_sweep sweep
        cdef unsigned number
        cdef bytes last
        cdef list leaves = []
        cdef size_t at = 0, length = 0
        cdef int status
        memset(&sweep, 0, sizeof(sweep))
        try:
            number = as_table(state, table)
            last = as_bytes(after, "after")
            if last:
                last = as_key(state, number, last)
            sweep.time_ms = as_uint64(time_ms, "time_ms")
            sweep.before_ms = as_uint64(before_ms, "before_ms")
            sweep.budget = as_uint64(budget, "budget")
            sweep.earliest_ms = 2**64 - 1
            sweep.after_size = len(last)
            memcpy(sweep.after, pointer(last), sweep.after_size)
            with nogil:
                status = p2l_sweep_rows(state, number, &sweep)
            self.finish(status)
            while at < sweep.size:
                memcpy(&length, sweep.leaves + at, sizeof(length))
                leaves.append(copied(sweep.leaves + at + sizeof(length), length))
                at += sizeof(length) + length
            return sweep.cost, copied(sweep.after, sweep.after_size), sweep.earliest_ms, leaves
        finally:
            free(sweep.leaves)
            self.leave()

    def index_instructions(self, before, after, asset_cursor=b""):
        """Updates the indexes of instructions by what differs between two versions. False: it is left to the caller."""
        cdef Version older = as_version(before), newer = as_version(after)
        cdef bytes cursor = as_bytes(asset_cursor, "asset_cursor")
        cdef const uint8_t *cursor_data = pointer(cursor)
        cdef size_t cursor_size = len(cursor)
        cdef p2l_state *state = self.enter()
        cdef p2l_state *old_rows = NULL
        cdef p2l_state *new_rows = NULL
        cdef int status, is_done = 0
        try:
            old_rows = older.enter()
            new_rows = newer.enter()
            with nogil:
                status = p2l_index_instructions(state, old_rows, new_rows, cursor_data, cursor_size, &is_done)
            self.finish(status)
            return is_done != 0
        finally:
            if new_rows != NULL:
                newer.leave()
            if old_rows != NULL:
                older.leave()
            self.leave()

    def commit(self):
        """Freezes the branch into a version. The branch is closed after it."""
        cdef p2l_state *state = self.enter()
        cdef Version version
        try:
            version = version_over(state)
            self.state = NULL
            return version
        finally:
            self.leave()

    def drop(self):
        """Throws the branch away. Dropping a closed branch is fine."""
        cdef p2l_state *state
        if self.busy:
            raise BranchInUse("this branch is in use by another thread")
        state = self.state
        self.state = NULL
        with nogil:
            p2l_state_free(state)

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        self.drop()


# Programs


cdef extern from "crypto/keccak.h" nogil:
    void p2l_keccak256(const uint8_t *data, size_t size, uint8_t *hash)

cdef extern from "evm/evm.h":
    enum:
        P2L_EVM_HOST_FAILED
        P2L_EVM_VALUE_MISSING
        P2L_EVM_ENVIRONMENT
        P2L_EVM_SEED_WORDS
    struct p2l_evm_message:
        uint8_t environment[P2L_EVM_ENVIRONMENT][32]
        uint8_t sender[20]
        uint8_t target[20]
        uint8_t value[32]
        p2l_span data, code
        int64_t gas
        bint is_static, has_system
        const uint64_t *seed
    struct p2l_evm_account:
        p2l_span code
        uint8_t balance[32]
        bint has_nonce
    struct p2l_evm_system_call:
        const uint8_t *sender
        p2l_span data, output
        int64_t gas
        bint is_static, has_succeeded
        int depth
        uint64_t gas_used
    struct p2l_evm_end:
        int status
        int64_t gas_left, refund
        p2l_span output
        size_t pc
    struct p2l_evm_host:
        void *context
        int (*account)(void *, const uint8_t *, p2l_evm_account *) except -1
        int (*load)(void *, const uint8_t *, const uint8_t *, uint8_t *) except -1
        int (*system)(void *, p2l_evm_system_call *) except -1
        int (*undo)(void *, size_t) except -1
        int (*report_log)(void *, const uint8_t *, p2l_span, p2l_span) except -1
        int (*report_storage)(void *, const uint8_t *, const uint8_t *, const uint8_t *) except -1
        int (*report_balance)(void *, const uint8_t *, const uint8_t *) except -1
        int (*report_end)(void *, const p2l_evm_end *) except -1
    # A function of the host that fails leaves its exception set.
    int p2l_evm_run(const p2l_evm_host *host, const p2l_evm_message *message) except P2L_EVM_HOST_FAILED nogil

cdef uint64_t evm_seed[P2L_EVM_SEED_WORDS]
cdef bytes evm_seed_bytes = _urandom(sizeof(evm_seed))
memcpy(evm_seed, pointer(evm_seed_bytes), sizeof(evm_seed))
cdef tuple evm_statuses = tuple(_evm.Status)


def keccak256(data):
    """Return the Keccak-256 hash of some bytes."""
    cdef bytes message = as_bytes(data, "data")
    cdef p2l_span span = evm_span(message)
    cdef uint8_t hash[32]
    if span.size < 65536:  # getting the GIL back can take longer than the hash
        p2l_keccak256(span.data, span.size, hash)
    else:
        with nogil:
            p2l_keccak256(span.data, span.size, hash)
    return copied(hash, 32)


@cython.final
@cython.internal
cdef class ProgramRun:
    """The context of the callbacks. `answer` keeps the host's last bytes alive while C reads them."""

    cdef object host, result
    cdef bytes answer
    cdef list logs
    cdef dict storage, balances


cdef p2l_span evm_span(bytes data) noexcept:
    return p2l_span(pointer(data), PyBytes_GET_SIZE(data))


cdef int evm_copy(uint8_t *target, object value, Py_ssize_t size, str name) except -1:
    if type(value) is not bytes or PyBytes_GET_SIZE(value) != size:
        check_bytes(value, name, size)
    memcpy(target, pointer(value), size)
    return 0


cdef int evm_word(uint8_t *target, object number) except -1:
    if not number:
        memset(target, 0, 32)
        return 0
    return evm_copy(target, number.to_bytes(32, "big"), 32, "a word")


cdef int evm_account(void *context, const uint8_t *address, p2l_evm_account *account) except -1 with gil:
    cdef ProgramRun run = <ProgramRun> context
    run.answer, balance, account.has_nonce = check_account(run.host.account(copied(address, 20)))
    account.code = evm_span(run.answer)
    return evm_word(account.balance, balance)


cdef int evm_load(void *context, const uint8_t *address, const uint8_t *key, uint8_t *value) except -1 with gil:
    return evm_copy(value, (<ProgramRun> context).host.load(copied(address, 20), copied(key, 32)), 32, "a storage value")


cdef int evm_system(void *context, p2l_evm_system_call *call) except -1 with gil:
    cdef ProgramRun run = <ProgramRun> context
    request = _evm.SystemCall(
        copied(call.sender, 20), copied(call.data.data, call.data.size), call.gas, call.is_static, call.depth
    )
    call.has_succeeded, call.gas_used, run.answer = check_system_answer(run.host.system(request))
    call.output = evm_span(run.answer)
    return 0


cdef int evm_undo(void *context, size_t count) except -1 with gil:
    (<ProgramRun> context).host.undo(count)
    return 0


cdef int evm_report_log(void *context, const uint8_t *address, p2l_span topics, p2l_span data) except -1 with gil:
    cdef size_t i
    named = tuple([copied(topics.data + 32 * i, 32) for i in range(topics.size // 32)])
    (<ProgramRun> context).logs.append(_evm.Log(copied(address, 20), named, copied(data.data, data.size)))
    return 0


cdef int evm_report_storage(void *context, const uint8_t *address, const uint8_t *key, const uint8_t *value) except -1 with gil:
    (<ProgramRun> context).storage[copied(address, 20), copied(key, 32)] = copied(value, 32)
    return 0


cdef int evm_report_balance(void *context, const uint8_t *address, const uint8_t *balance) except -1 with gil:
    (<ProgramRun> context).balances[copied(address, 20)] = int.from_bytes(copied(balance, 32), "big")
    return 0


cdef int evm_report_end(void *context, const p2l_evm_end *end) except -1 with gil:
    cdef ProgramRun run = <ProgramRun> context
    output = copied(end.output.data, end.output.size)
    run.result = _evm.Result(
        evm_statuses[end.status], end.gas_left, end.refund, output, end.pc, run.logs, run.storage, run.balances
    )
    return 0


def run_program(host, environment, message, releases_gil=False):
    """Run a call to its end. Raises ValueError if the sender does not have the message's value.

    Blocks keep the GIL: a program may ask its host thousands of times, and each time would wait for it again.
    """
    cdef p2l_evm_message call
    cdef ProgramRun run = ProgramRun()
    cdef p2l_evm_host callbacks = p2l_evm_host(
        <void *> run, evm_account, evm_load, evm_system, evm_undo,
        evm_report_log, evm_report_storage, evm_report_balance, evm_report_end,
    )
    cdef bytes data, code
    cdef int status, i
    check_call(environment, message)
    run.host, run.logs, run.storage, run.balances = host, [], {}, {}
    timestamp, number, chain_id, call.has_system, coinbase, gas_price, gas_limit, base_fee, blob_fee, randao = environment
    words = timestamp, number, chain_id, int.from_bytes(coinbase, "big"), gas_price, gas_limit, base_fee, blob_fee, randao
    for i in range(P2L_EVM_ENVIRONMENT):
        evm_word(call.environment[i], words[i])
    sender, target, data, call.gas, value, call.is_static, code = message
    evm_copy(call.sender, sender, 20, "sender")
    evm_copy(call.target, target, 20, "target")
    evm_word(call.value, value)
    call.data = evm_span(data)
    call.code = p2l_span(NULL, 0) if code is None else evm_span(code)
    call.seed = evm_seed
    if releases_gil:
        with nogil:
            status = p2l_evm_run(&callbacks, &call)
    else:
        status = p2l_evm_run(&callbacks, &call)
    if status == P2L_EVM_VALUE_MISSING:
        raise ValueError("the sender does not have the message's value")
    if status != P2L_OK:
        raise MemoryError
    return run.result


include "_history.pxi"


def _fail_allocations_after(int64_t count):
    """For tests only: lets every allocation of the C core after the next `count` fail; a negative count ends it."""
    p2l_allocations_fail_after(count)


def _fail_one_allocation_after(int64_t count):
    """For tests only: as `_fail_allocations_after`, but later allocations succeed again."""
    p2l_allocation_fail_once_after(count)
