# Part of _core.pyx: the history of the index. _reference/records.py explains these functions.

cdef extern from "history/events.h" nogil:
    enum:
        P2L_MOVED
        P2L_WRITTEN
        P2L_POSTING
        P2L_PLACE
    uint32_t p2l_load32(const uint8_t *data)
    struct p2l_out:
        uint8_t *data
        size_t size
        size_t room
    struct p2l_record:
        p2l_span whole
        p2l_span key
        p2l_span value
        uint64_t height
    struct p2l_selection:
        p2l_span start
        p2l_span end
        uint64_t first
        uint64_t last
        uint64_t limit
        int versions
    struct p2l_merging:
        p2l_span rest
    int p2l_record_next(p2l_span *rest, p2l_record *record)
    int p2l_records_of_changes(const p2l_state *before, const p2l_state *after, unsigned table, int is_view,
                               uint64_t height, const uint8_t *skipped, p2l_out *out)
    int p2l_records_of_subtrees(const p2l_state *state, unsigned table, uint64_t height, p2l_span records, p2l_out *out)
    int p2l_records_of_postings(uint8_t *postings, size_t count, uint64_t height, p2l_out *out)
    int p2l_records_merge(p2l_merging *parts, p2l_merging **heap, size_t count, const p2l_selection *selection,
                          p2l_out *out)
    int p2l_records_find(p2l_span records, p2l_span key, uint64_t height, p2l_record *found)
    int p2l_filter_add(uint8_t *bits, size_t size, p2l_span records)
    int p2l_filter_has(p2l_span bits, p2l_span key)
    void p2l_places_sort(uint8_t *places, size_t count)
    size_t p2l_page_compress(p2l_span records, size_t limit, p2l_out *page)
    int p2l_page_expand(p2l_span page, uint8_t *records, size_t size)

    struct p2l_move:
        uint32_t number
        const uint8_t *reported
        const uint8_t *source
        const uint8_t *target
        uint8_t operation
        uint8_t has_reference
        uint8_t asset[16]
        uint8_t reference[32]
        uint64_t amount
        p2l_span payment_reference
        int is_done
    struct p2l_touch:
        pass
    struct p2l_known_order:
        pass
    struct p2l_changed_table:
        unsigned table
        p2l_span records
        const uint8_t *skipped
    struct p2l_events:
        const p2l_state *before
        const p2l_state *after
        uint64_t height
        uint64_t time_ms
        p2l_move *moves
        size_t move_count
        p2l_touch *touches
        size_t touch_count
        p2l_span noted
        p2l_span own[3]
        const p2l_changed_table *searched
        size_t searched_count
        p2l_known_order *orders
        uint32_t *order_slots
        size_t slot_count
        p2l_out journal
        p2l_out postings
        p2l_out marks
        p2l_out other_instructions
    size_t p2l_moves_bound(const p2l_columns *columns)
    size_t p2l_moves_of_columns(const p2l_columns *columns, const uint8_t *codes, int64_t first, p2l_move *moves,
                                size_t count)
    size_t p2l_moves_of_report(p2l_span moved, int64_t first, p2l_move *moves, size_t count)
    size_t p2l_touches_of_report(p2l_span written, int64_t first, p2l_touch *touches, size_t count)
    size_t p2l_touches_of_moves(const p2l_move *moves, size_t move_count, p2l_touch *touches, size_t count)
    int p2l_block_events(p2l_events *events)

cdef extern from "string.h" nogil:
    int memcmp(const void *one, const void *other, size_t size)

# The interpreter's lock is kept for less than this: getting it back from a busy thread takes longer than the call.
cdef size_t LONG_CALL_BYTES = 131072


@cython.final
@cython.internal
cdef class _Scratch:
    """Memory that is freed with this object."""

    cdef void *blocks[16]
    cdef size_t count

    cdef void *take(self, size_t count, size_t size) except NULL:
        if self.count == 16 or count >= SIZE_MAX // size:
            raise MemoryError
        self.blocks[self.count] = malloc(count * size + 1)
        if self.blocks[self.count] == NULL:
            raise MemoryError
        self.count += 1
        return self.blocks[self.count - 1]

    cdef int make_room(self, p2l_out *out, size_t room) except -1:
        out.data, out.size, out.room = <uint8_t *> self.take(room, 1), 0, room
        return 0

    cdef int grow(self, p2l_out *out) except -1:
        """Returns whether the output did not fit. It then has the room that it needs."""
        if out.size <= out.room:
            return False
        self.make_room(out, out.size)
        return True

    def __dealloc__(self):
        cdef size_t i
        for i in range(self.count):
            free(self.blocks[i])


cdef int check_records(bint are_well_formed) except -1:
    if not are_well_formed:
        raise ValueError("the records are malformed")
    return 0


cdef bint next_record(p2l_span *rest, p2l_record *record) except -1:
    cdef int status = p2l_record_next(rest, record)
    check_records(status >= 0)
    return status


cdef inline object value_of(const p2l_record *record):
    return None if record.value.data == NULL else copied(record.value.data, record.value.size)


cdef void set_flags(uint8_t *flags, bytes members) noexcept:
    cdef Py_ssize_t i
    memset(flags, 0, 256)
    for i in range(PyBytes_GET_SIZE(members)):
        flags[pointer(members)[i]] = 1


def read_records(bytes records not None):
    """(key, height, value or None) of each record."""
    cdef p2l_span rest = span_of(records)
    cdef p2l_record record
    cdef list found = []
    while next_record(&rest, &record):
        found.append((copied(record.key.data, record.key.size), record.height, value_of(&record)))
    return found


def count_records(bytes records not None):
    """The number of records."""
    cdef p2l_span rest = span_of(records)
    cdef p2l_record record
    cdef size_t count = 0
    while next_record(&rest, &record):
        count += 1
    return count


def changed_records(Version before not None, Version after not None, table, uint64_t height, bytes skipped not None):
    """The rows in which a table differs, except those whose keys begin with one of the `skipped` bytes."""
    cdef _Scratch scratch = _Scratch()
    cdef uint8_t flags[256]
    cdef p2l_out out
    cdef unsigned number
    cdef bint is_view
    cdef int status
    cdef p2l_state *old = before.enter()
    cdef p2l_state *new
    try:
        new = after.enter()
        try:
            number = resolve_table(new, table, &is_view)
            if p2l_state_width(old, number) not in (0, p2l_state_width(new, number)):
                raise ValueError(f"table {number} has keys of other widths in the two versions")
            set_flags(flags, skipped)
            scratch.make_room(&out, 4 << 20)
            with nogil:  # A validator calls this beside its votes.
                status = p2l_records_of_changes(old, new, number, is_view, height, flags, &out)
            if scratch.grow(&out):
                with nogil:
                    status = p2l_records_of_changes(old, new, number, is_view, height, flags, &out)
            if status != P2L_OK:
                raise MemoryError
            return copied(out.data, out.size)
        finally:
            after.leave()
    finally:
        before.leave()


def subtree_records(Version state not None, table, uint64_t height, bytes records not None):
    """The hash of the rows with each first byte of these records' keys, or of all 256 if there are no records."""
    cdef uint8_t room[256 * 47]
    cdef p2l_out out
    cdef p2l_state *entered = state.enter()
    out.data, out.size, out.room = room, 0, sizeof(room)
    try:
        check_records(
            p2l_records_of_subtrees(entered, as_table(entered, table), height, span_of(records), &out) == P2L_OK
            and out.size <= out.room
        )
    finally:
        state.leave()
    return copied(out.data, out.size)


def posting_records(bytes postings not None, uint64_t height):
    """A record for each key, whose value is the offsets of its postings in order."""
    cdef _Scratch scratch = _Scratch()
    cdef size_t size = len(postings)
    cdef uint8_t *copy = <uint8_t *> scratch.take(size, 1)
    cdef p2l_out out
    cdef int status
    memcpy(copy, pointer(postings), size)
    scratch.make_room(&out, 2 * size)
    check_records(size % P2L_POSTING == 0)
    with nogil:
        status = p2l_records_of_postings(copy, size // P2L_POSTING, height, &out)
    check_records(status == P2L_OK)
    return copied(out.data, out.size)


def merge_records(
    parts, bytes start not None, bytes end not None, uint64_t first, uint64_t last, int versions, uint64_t limit
):
    """Up to `limit` records with keys from `start` to before `end`, and heights from `first` to `last`."""
    cdef _Scratch scratch = _Scratch()
    cdef list given = as_bytes_list(parts, "parts")
    cdef size_t count = len(given), size = 0, i
    cdef p2l_merging *merging = <p2l_merging *> scratch.take(count, sizeof(p2l_merging))
    cdef p2l_merging **heap = <p2l_merging **> scratch.take(count, sizeof(p2l_merging *))
    cdef p2l_selection selection
    cdef p2l_out out
    cdef int status
    for i in range(count):
        merging[i].rest = span_of(<bytes> given[i])
        size += merging[i].rest.size
    selection.start, selection.end = span_of(start), span_of(end)
    selection.first, selection.last, selection.limit, selection.versions = first, last, limit, versions
    scratch.make_room(&out, size)
    if size < LONG_CALL_BYTES:
        status = p2l_records_merge(merging, heap, count, &selection, &out)
    else:
        with nogil:
            status = p2l_records_merge(merging, heap, count, &selection, &out)
    check_records(status == P2L_OK)
    return copied(out.data, out.size)


def find_record(bytes records not None, bytes key not None, uint64_t height):
    """The height and value of a key's newest version up to a height, or None."""
    cdef p2l_record found
    check_records(p2l_records_find(span_of(records), span_of(key), height, &found) == P2L_OK)
    return None if found.whole.data == NULL else (found.height, value_of(&found))


def split_records(bytes records not None, size_t size):
    """Parts of at least `size` bytes, each after its first key and height."""
    cdef p2l_span rest = span_of(records)
    cdef p2l_record first, record
    cdef list parts = []
    while next_record(&rest, &first):
        while <size_t> (rest.data - first.whole.data) < size and next_record(&rest, &record):
            pass
        part = copied(first.whole.data, rest.data - first.whole.data)
        parts.append((copied(first.key.data, first.key.size), first.height, part))
    return parts


def filter_add(bytearray bits not None, bytes records not None):
    """Adds the keys of the records to a filter."""
    if len(bits) < 8 and records:
        raise ValueError("a filter has at least 8 bytes")
    check_records(p2l_filter_add(<uint8_t *> <char *> bits, len(bits), span_of(records)) == P2L_OK)


def filter_has(bytes bits not None, bytes key not None):
    """False only if no key with the same first 32 bytes was added."""
    if len(bits) < 8:
        raise ValueError("a filter has at least 8 bytes")
    return p2l_filter_has(span_of(bits), span_of(key)) != 0


def sort_places(bytes places not None, int bits):
    """Entries of 16 bytes, sorted and each once, in lists by their first 0 to 16 bits."""
    cdef _Scratch scratch = _Scratch()
    cdef size_t size = len(places), start = 0, kept = 0, at
    cdef uint8_t *copy = <uint8_t *> scratch.take(size, 1)
    cdef uint32_t number
    cdef list lists = []
    check_records(size % P2L_PLACE == 0 and 0 <= bits <= 16)
    memcpy(copy, pointer(places), size)
    p2l_places_sort(copy, size // P2L_PLACE)
    for at in range(0, size, 16):
        if kept == 0 or memcmp(copy + kept - P2L_PLACE, copy + at, P2L_PLACE) != 0:
            if kept < at:
                memcpy(copy + kept, copy + at, P2L_PLACE)
            kept += P2L_PLACE
    while start < kept:
        number, at = p2l_load32(copy + start) >> 16 >> (16 - bits), start
        while at < kept and p2l_load32(copy + at) >> 16 >> (16 - bits) == number:
            at += P2L_PLACE
        lists.append((number, copied(copy + start, at - start)))
        start = at
    return lists


def compress_pages(bytes records not None, size_t limit):
    """Pages of at most `limit` bytes, each after the key, height and offset of its first record."""
    cdef _Scratch scratch = _Scratch()
    cdef size_t size = count_records(records) and len(records), start = 0, taken
    cdef p2l_span rest
    cdef p2l_record first
    cdef p2l_out page
    cdef list pages = []
    scratch.make_room(&page, size + size // 128 + 16)
    while start < size:
        rest.data, rest.size = pointer(records) + start, size - start
        taken = p2l_page_compress(rest, limit, &page)
        check_records(page.size <= page.room and next_record(&rest, &first))
        pages.append((copied(first.key.data, first.key.size), first.height, start, copied(page.data, page.size)))
        start += taken
    return pages


def expand_page(bytes page not None):
    """The records of a page."""
    cdef bytes records
    check_records(len(page) > 4 and p2l_load32(pointer(page)) <= 255 * <size_t> len(page))
    records = PyBytes_FromStringAndSize(NULL, p2l_load32(pointer(page)))
    check_records(p2l_page_expand(span_of(page), <uint8_t *> pointer(records), len(records)) == P2L_OK)
    return records


cdef object left_movement(const p2l_move *move):
    if move.reported != NULL:
        return copied(move.reported, P2L_MOVED)
    movement = PlainMovement(
        move.number - 1, 0, move.operation, copied(move.asset, 16),
        b"" if move.source == NULL else copied(move.source, 32), b"" if move.target == NULL else copied(move.target, 32),
        copied(move.reference, 32 * move.has_reference), move.amount
    )
    return add_reference(movement, move.payment_reference)


def block_events(
    Version before not None, Version after not None, uint64_t height, uint64_t time_ms, plain, moved, written,
    bytes noted not None, own, searched
):
    """The events of a block's everyday business, and what is left of it; None if all of it is left."""
    cdef _Scratch scratch = _Scratch()
    cdef list batches = [(first, <Columns?> columns, as_codes(codes, columns.count)) for first, columns, codes in plain]
    cdef list movements = [(first, as_bytes(data, "moved")) for first, data in moved]
    cdef list writes = [(first, as_bytes(data, "written")) for first, data in written]
    cdef list changes = as_bytes_list(own, "own")
    cdef list tables = [(table, as_bytes(data, "searched"), as_bytes(kinds, "searched")) for table, data, kinds in searched]
    cdef p2l_changed_table *changed = <p2l_changed_table *> scratch.take(len(tables), sizeof(p2l_changed_table))
    cdef uint8_t *flags = <uint8_t *> scratch.take(len(tables), 256)
    cdef p2l_events events
    cdef size_t bound = 0, count = 0, i
    cdef int is_done
    if len(changes) != 3 or height >> 40:
        raise ValueError("own must have three tables, and height fewer than 41 bits")
    memset(&events, 0, sizeof(events))
    events.height, events.time_ms, events.noted = height, time_ms, span_of(noted)
    for i in range(3):
        events.own[i] = span_of(<bytes> changes[i])

    for _, batch, _ in batches:
        bound += p2l_moves_bound(&(<Columns> batch).native)
    events.moves = <p2l_move *> scratch.take(bound + sum([len(each[1]) // P2L_MOVED for each in movements]), sizeof(p2l_move))
    for start, batch, part in batches:
        count = p2l_moves_of_columns(&(<Columns> batch).native, pointer(<bytes> part), start, events.moves, count)
    for start, part in movements:
        count = p2l_moves_of_report(span_of(<bytes> part), start, events.moves, count)
    events.move_count = count
    events.touches = <p2l_touch *> scratch.take(count + sum([len(each[1]) // P2L_WRITTEN for each in writes]), sizeof(p2l_touch))
    events.touch_count = p2l_touches_of_moves(events.moves, count, events.touches, 0)
    for start, part in writes:
        events.touch_count = p2l_touches_of_report(span_of(<bytes> part), start, events.touches, events.touch_count)
    events.slot_count = 4
    while events.slot_count <= 2 * count:
        events.slot_count *= 2
    events.order_slots = <uint32_t *> scratch.take(events.slot_count, sizeof(uint32_t))
    events.orders = <p2l_known_order *> scratch.take(2 * count, sizeof(p2l_known_order))
    bound = count + events.own[0].size // 128 + 1
    scratch.make_room(&events.journal, 512 * bound)
    scratch.make_room(&events.postings, 5 * P2L_POSTING * bound)
    scratch.make_room(&events.marks, 8 * P2L_PLACE * bound)
    scratch.make_room(&events.other_instructions, events.own[0].size)

    events.before = before.enter()
    try:
        events.after = after.enter()
        try:
            for table_number, width in _EVENT_KEY_WIDTHS:
                if not p2l_state_width(events.before, table_number) == p2l_state_width(events.after, table_number) == width:
                    raise ValueError("the state lacks the tables of the market")
            for i, (table_number, part, skipped) in enumerate(tables):
                changed[i].table, changed[i].records = as_table(events.after, table_number), span_of(<bytes> part)
                changed[i].skipped = flags + 256 * i
                set_flags(flags + 256 * i, <bytes> skipped)
            events.searched, events.searched_count = changed, len(tables)
            with nogil:
                is_done = p2l_block_events(&events)
            if is_done and scratch.grow(&events.journal) | scratch.grow(&events.postings) | scratch.grow(&events.marks):
                with nogil:
                    is_done = p2l_block_events(&events)
        finally:
            after.leave()
    finally:
        before.leave()
    if not is_done or events.journal.size >> 31:
        return None
    return (
        copied(events.journal.data, events.journal.size),
        copied(events.postings.data, events.postings.size),
        copied(events.marks.data, events.marks.size),
        [(i, events.moves[i].number, left_movement(&events.moves[i])) for i in range(count) if not events.moves[i].is_done],
        copied(events.other_instructions.data, events.other_instructions.size),
    )


# ASSETS, OWNERS, INSTRUCTIONS, LEGS, AFFIRMATIONS and ORDER_BOOKS.
cdef tuple _EVENT_KEY_WIDTHS = ((2, 16), (17, 32), (30, 32), (31, 36), (32, 64), (57, 81))
