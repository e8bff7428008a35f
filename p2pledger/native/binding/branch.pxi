# Part of _core.pyx: writable branches of the state, with bulk execution.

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
        begin_call(self.cache)
        return self.state

    cdef int leave(self) except -1:
        self.busy = False
        return end_call(self.cache)

    cdef int write_back(self) except -1:
        return self.finish(p2l_trade_cache_write_back(self.state))

    cdef int complete(self) except -1:
        self.write_back()
        with nogil:
            p2l_state_hash(self.state)
        return 0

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
        cdef bint is_view
        try:
            number = self.open_view(table, &is_view)
            row_key = as_key(state, number, key)
            row_value = as_bytes(value, "value")
            if len(row_value) > _VALUE_SIZE_MAX:
                raise ValueError(f"value must have at most {_VALUE_SIZE_MAX} bytes")
            if is_view:
                self.finish(p2l_trade_row_put(state, number, pointer(row_key), pointer(row_value), <size_t> len(row_value)))
            else:
                self.finish(p2l_state_put(state, number, pointer(row_key), pointer(row_value), <size_t> len(row_value)))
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
            self.write_back()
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
        cdef bint is_view
        try:
            number = self.open_view(table, &is_view)
            row_key = as_key(state, number, key)
            if is_view:
                self.finish(p2l_trade_row_delete(state, number, pointer(row_key), &found))
            else:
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
            number = self.open_stored(table)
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
            version = version_over(copy, self.cache)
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
        self.cache, other.cache = other.cache, self.cache
        self.busy = False
        end_call(other.cache)

    def sweep(self, table, after, time_ms, before_ms, budget, entries=b""):
        """Retires rows up to the first that it cannot decide: (cost, after, earliest_ms, leaves)."""
        cdef bytes listed = as_bytes(entries, "entries")
        cdef const uint8_t *listed_data = pointer(listed)
        cdef size_t listed_size = len(listed)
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
                if listed_size:
                    status = p2l_sweep_entries(state, listed_data, listed_size, &sweep)
                else:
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

    def pack_trades(self, parent):
        """Writes the instructions that are new or changed since `parent` into the records of their trades."""
        cdef Version older = as_version(parent)
        cdef p2l_state *state = self.enter()
        cdef p2l_state *before
        cdef int status
        try:
            before = older.enter()
            with nogil:
                status = p2l_trades_pack(state, before)
            older.leave()
            self.finish(status)
        finally:
            self.leave()

    def index_instructions(self, before, after, asset_cursor=b""):
        """Updates the indexes of instructions by what differs between two versions. False: it is left to the caller."""
        cdef Version older = as_version(before), newer = as_version(after)
        cdef bytes cursor = as_bytes(asset_cursor, "asset_cursor")
        cdef const uint8_t *cursor_data = pointer(cursor)
        cdef size_t cursor_size = len(cursor)
        cdef p2l_state *state = self.enter()
        cdef p2l_state *old_rows
        cdef p2l_state *new_rows
        cdef int status, is_done = 0
        try:
            old_rows = older.enter()
            try:
                new_rows = newer.enter()
                with nogil:
                    status = p2l_index_instructions(state, old_rows, new_rows, cursor_data, cursor_size, &is_done)
                newer.leave()
            finally:
                older.leave()
            self.finish(status)
            return is_done != 0
        finally:
            self.leave()

    def commit(self):
        """Freezes the branch into a version. The branch is closed after it."""
        cdef p2l_state *state = self.enter()
        cdef Version version
        try:
            self.write_back()
            version = version_over(state, self.cache)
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
