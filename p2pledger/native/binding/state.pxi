# Part of _core.pyx: the state tree and its read-only versions.

cdef extern from "state/trade_rows.h" nogil:
    enum:
        STORED_TABLES
        P2L_MEMBER_ROW_MAX
        INSTRUCTIONS_TABLE "INSTRUCTIONS"
        AFFIRMATIONS_TABLE "AFFIRMATIONS"
    struct p2l_trade_cursor:
        pass
    struct p2l_trade_changes:
        pass
    int p2l_is_trade_table(const p2l_state *state, unsigned table)
    int p2l_trade_row_get(const p2l_state *state, unsigned table, const uint8_t *key, uint8_t *buffer, p2l_span *value)
    int p2l_trade_row_put(p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
    int p2l_trade_row_delete(p2l_state *state, unsigned table, const uint8_t *key, int *found)
    void p2l_trade_cursor_open(p2l_trade_cursor *cursor, const p2l_state *state, unsigned table, const uint8_t *prefix,
                               size_t prefix_size, const uint8_t *after)
    int p2l_trade_cursor_next(p2l_trade_cursor *cursor, p2l_span *key, p2l_span *value)
    p2l_trade_changes *p2l_trade_changes_open(const p2l_state *before, const p2l_state *after, unsigned table,
                                              const uint8_t *after_key)
    int p2l_trade_changes_next(p2l_trade_changes *changes, p2l_span *key, p2l_span *was, p2l_span *now)
    void p2l_trade_changes_close(p2l_trade_changes *changes)
    int p2l_trade_records_may_differ(const p2l_state *before, const p2l_state *after)
    int p2l_trade_cache_write_back(p2l_state *state)
    int p2l_trades_pack(p2l_state *state, const p2l_state *parent)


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


cdef unsigned resolve_table(const p2l_state *state, object table, bint *is_view) except? 0xffffffff:
    """Returns the stored table, and sets whether its rows are views of trades' records."""
    cdef unsigned number
    cdef int overflow = 0
    cdef long stored = PyLong_AsLongAndOverflow(table, &overflow) if PyLong_Check(table) else -1
    is_view[0] = False
    if STORED_TABLES + INSTRUCTIONS_TABLE <= stored <= STORED_TABLES + AFFIRMATIONS_TABLE:
        return as_table(state, stored - STORED_TABLES)
    number = as_table(state, table)
    is_view[0] = p2l_is_trade_table(state, number)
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


cdef object state_get(_State owner, object table, object key):
    cdef const p2l_state *state = owner.state
    cdef bint is_view
    cdef unsigned number = owner.open_view(table, &is_view)
    cdef bytes row_key = as_key(state, number, key)
    cdef uint8_t buffer[P2L_MEMBER_ROW_MAX]
    cdef p2l_span value
    if is_view:
        if not p2l_trade_row_get(state, number, pointer(row_key), buffer, &value):
            return None
    elif not p2l_state_get(state, number, pointer(row_key), &value):
        return None
    return copied(value.data, value.size)


cdef list state_scan(_State owner, object table, object prefix, object after, object limit):
    cdef const p2l_state *state = owner.state
    cdef bint is_view
    cdef unsigned number = owner.open_view(table, &is_view)
    cdef bytes start = as_prefix(state, number, prefix), last = None
    cdef const uint8_t *after_pointer = NULL
    cdef list rows = []
    cdef p2l_cursor cursor
    cdef p2l_trade_cursor trades
    cdef p2l_span key, value
    cdef uint64_t most = as_limit(limit)
    if after is not None:
        last = as_width(after, p2l_state_width(state, number), "after")
        after_pointer = pointer(last)
    if is_view:
        if number != INSTRUCTIONS_TABLE and len(start) < 32:
            owner.write_back()
        p2l_trade_cursor_open(&trades, state, number, pointer(start), <size_t> len(start), after_pointer)
        while <uint64_t> len(rows) < most and p2l_trade_cursor_next(&trades, &key, &value):
            rows.append((copied(key.data, key.size), copied(value.data, value.size)))
        return rows
    p2l_cursor_open(&cursor, state, number, pointer(start), <size_t> len(start), after_pointer)
    while <uint64_t> len(rows) < most and p2l_cursor_next(&cursor, &key, &value):
        rows.append((copied(key.data, key.size), copied(value.data, value.size)))
    return rows


cdef tuple copied_change(p2l_span key, p2l_span was, p2l_span now):
    return (
        copied(key.data, key.size),
        None if was.data == NULL else copied(was.data, was.size),
        None if now.data == NULL else copied(now.data, now.size),
    )


cdef list trade_changes(const p2l_state *before, const p2l_state *state, unsigned table, const uint8_t *after, uint64_t limit):
    cdef p2l_trade_changes *changes = p2l_trade_changes_open(before, state, table, after)
    cdef p2l_span key, was, now
    if changes == NULL:
        raise MemoryError
    try:
        rows = []
        while <uint64_t> len(rows) < limit and p2l_trade_changes_next(changes, &key, &was, &now):
            rows.append(copied_change(key, was, now))
        return rows
    finally:
        p2l_trade_changes_close(changes)


cdef list state_changes(const p2l_state *before, const p2l_state *state, object table, object after, object limit):
    cdef bint is_view
    cdef unsigned number = resolve_table(state, table, &is_view), width = p2l_state_width(before, number)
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
    if is_view:
        return trade_changes(before, state, number, after_pointer, most)
    p2l_cursor_open(&old, before, number, NULL, 0, after_pointer)
    p2l_cursor_open(&new, state, number, NULL, 0, after_pointer)
    while <uint64_t> len(rows) < most and p2l_cursors_differ(&old, &new, &key, &was, &now):
        rows.append(copied_change(key, was, now))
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


cdef int read_widths(object key_widths, uint8_t *widths) except -1:
    memset(widths, 0, P2L_TABLES)
    for table, width in key_widths.items():
        number = as_index(table, P2L_TABLES, "table")
        width = check_int(width, "key width")
        if not 1 <= width <= _KEY_WIDTH_MAX:
            raise ValueError(f"key width must be 1 .. {_KEY_WIDTH_MAX}, not {width}")
        widths[<unsigned> number] = width
    return 0


def empty_state(key_widths):
    """A state without rows. key_widths: table (0 .. 63) -> width of its keys in bytes (1 .. 128)."""
    cdef uint8_t widths[64]
    cdef p2l_state *state
    read_widths(key_widths, widths)
    state = p2l_state_create(widths)
    if state == NULL:
        raise MemoryError
    return version_over(state, NULL)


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


cdef Version version_over(p2l_state *state, p2l_cache *cache):
    """Takes the state over, unless it raises. Frozen from here on."""
    global generations
    cdef Version version = Version.__new__(Version)
    with nogil:
        p2l_state_hash(state)
        p2l_state_root(state, version.root_hash)
        p2l_pages_spill(state)
    generations += 1
    version._generation = generations
    version.state = state
    version.cache = hold_cache(cache)
    return version


cdef class _State:
    """What versions and branches answer alike. They say how one enters and leaves their state."""

    cdef object __weakref__
    cdef p2l_state *state
    cdef p2l_cache *cache

    def __cinit__(self, *arguments, **named):
        self.state = NULL

    def __dealloc__(self):
        with nogil:
            p2l_state_free(self.state)
        release_cache(self.cache)

    cdef p2l_state *enter(self) except NULL:
        raise NotImplementedError

    cdef int leave(self) except -1:
        raise NotImplementedError

    cdef int write_back(self) except -1:
        """Moves the cached rows of instructions into the tree."""
        return 0

    cdef int complete(self) except -1:
        """Sees to it that all hashes are there."""
        return 0

    cdef unsigned open_stored(self, object table) except? 0xffffffff:
        """Returns the number of a table, whose rows all stand in the tree now."""
        cdef unsigned number = as_table(self.state, table)
        if p2l_is_trade_table(self.state, number):
            self.write_back()
        return number

    cdef unsigned open_view(self, object table, bint *is_view) except? 0xffffffff:
        """As resolve_table. Unless it is a view, the table's rows all stand in the tree now."""
        cdef unsigned number = resolve_table(self.state, table, is_view)
        if not is_view[0] and p2l_is_trade_table(self.state, number):
            self.write_back()
        return number

    def get(self, table, key):
        """The value of a key, or None."""
        self.enter()
        try:
            return state_get(self, table, key)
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
            number = self.open_stored(table)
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
        self.enter()
        try:
            return state_scan(self, table, prefix, after, limit)
        finally:
            self.leave()

    def count(self, table):
        """The number of rows of a table."""
        cdef p2l_state *state = self.enter()
        try:
            return p2l_state_count(state, self.open_stored(table))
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
        begin_call(self.cache)
        return self.state

    cdef int leave(self) except -1:
        self.readers -= 1
        self.free_if_released()
        return end_call(self.cache)

    cdef void free_if_released(self) noexcept:
        cdef p2l_state *state
        if self.released and self.readers == 0:
            state = self.state
            self.state = NULL
            with nogil:
                p2l_state_free(state)

    @property
    def generation(self):
        return self._generation

    def root(self):
        """The state root: 32 bytes."""
        self.enter()
        self.leave()
        return copied(self.root_hash, 32)

    def check_trades(self, time_ms, venue, accounts, assets, amounts, bint by_firm=False):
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
            if not p2l_check_trades(state, now_ms, by_firm, pointer(asker), count, pointer(who), pointer(what),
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
                has_trades = p2l_trade_records_may_differ(before, state)
                return [
                    table for table in range(P2L_TABLES)
                    if p2l_state_differs(before, state, table) or (has_trades and p2l_is_trade_table(state, table))
                ]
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
            branch.cache = hold_cache(self.cache)
        finally:
            self.leave()
        if branch.state == NULL:
            raise MemoryError
        return branch

    def release(self):
        """Gives the memory back; every later use raises StateReleased. Releasing twice is fine."""
        if not self.released:
            self.released = True
            self.free_if_released()
