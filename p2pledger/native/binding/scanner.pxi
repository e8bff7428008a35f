# Part of _core.pyx: transactions and batches, scanned into columns.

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
        cdef bytes joined
        if self._messages is None:
            messages = []
            joined = PyBytes_FromStringAndSize(NULL, <Py_ssize_t> (P2L_SIGNED_MESSAGE * self.native.count))
            p2l_columns_messages(&self.native, <uint8_t *> PyBytes_AS_STRING(joined))
            for i in range(self.native.count):
                message = copied(pointer(joined) + P2L_SIGNED_MESSAGE * i, P2L_SIGNED_MESSAGE)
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
        if len(table) not in (2 * P2L_COSTS, 3 * P2L_COSTS, 4 * P2L_COSTS):
            table = as_width(table, P2L_COSTS, "costs")
        cdef const uint8_t *usual = pointer(table)
        cdef const uint8_t *simple = usual + len(table) - P2L_COSTS
        cdef int groups = len(table) >= 3 * P2L_COSTS, entries = len(table) == 4 * P2L_COSTS
        cdef size_t i
        return [
            p2l_columns_work(&self.native, i, simple if p2l_is_simple(&self.native.rows[i], groups, entries) else usual)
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
            movement = PlainMovement(
                one.transaction, one.operation, one.code, copied(one.asset, 16),
                zero if one.source == NULL else copied(one.source, 32),
                zero if one.target == NULL else copied(one.target, 32),
                zero if one.controller == NULL else copied(one.controller, 32), one.amount
            )
            movements.append(add_reference(movement, one.payment_reference))
        return movements


cdef object add_reference(movement, p2l_span reference):
    return _with_reference(movement, copied(reference.data, reference.size).decode()) if reference.size else movement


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
