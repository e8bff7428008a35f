# Part of _core.pyx: the cache behind states that keep their cold rows on disk. state/pages.h explains it.

cdef extern from "state/pages.h" nogil:
    struct p2l_log
    struct p2l_page_buffer:
        uint8_t *data
        size_t size
    struct p2l_cache:
        int64_t limit_bytes, memory_bytes, loads, written_bytes
        int failure
        size_t holders, calls, calls_begun, evictions
    struct p2l_written_state:
        p2l_page_buffer roots
        p2l_state *pin
        uint32_t first_segment, end_segment
        uint64_t last_segment_bytes
    int p2l_log_open(const char *directory, uint32_t first, uint32_t end, int is_temporary, p2l_log **opened)
    void p2l_log_free(p2l_log *log)
    p2l_cache *p2l_cache_create(p2l_log *log, const uint8_t *widths, int64_t limit_bytes)
    void p2l_cache_free(p2l_cache *cache)
    void p2l_cache_evict(p2l_cache *cache, p2l_page_buffer *evicted)
    void p2l_cache_release(p2l_cache *cache, p2l_page_buffer *evicted)
    int p2l_pages_open_state(p2l_cache *cache, p2l_span roots, int spills, p2l_state **state)
    int p2l_pages_write(const p2l_state *state, int64_t limit_bytes, p2l_written_state *written)
    int64_t p2l_pages_unwritten(const p2l_state *state)
    void p2l_pages_spill(const p2l_state *state)
    void p2l_pages_close(p2l_cache *cache)


cdef extern from "<unistd.h>" nogil:
    """
    static thread_local size_t thread_calls, calls_begun_before;
    """
    size_t thread_calls  # This thread's nested calls.
    size_t calls_begun_before  # The cache's `calls_begun` when the outermost of them began.
    int usleep(unsigned microseconds)


cdef p2l_cache *hold_cache(p2l_cache *cache) noexcept:
    if cache != NULL:
        cache.holders += 1
    return cache


cdef void release_cache(p2l_cache *cache) noexcept:
    if cache != NULL:
        cache.holders -= 1
        if cache.holders == 0:
            p2l_cache_free(cache)


cdef inline void begin_call(p2l_cache *cache) noexcept:
    global thread_calls, calls_begun_before
    if cache != NULL:
        cache.calls += 1
        thread_calls += 1
        if thread_calls == 1:
            cache.calls_begun += 1
            calls_begun_before = cache.calls_begun


cdef void wait_for_eviction(p2l_cache *cache) noexcept:
    """Ends a chain of overlapping calls that has kept a cache overfull, by waiting up to a second for the others."""
    cdef size_t evictions = cache.evictions
    cdef double until_s = _monotonic() + 1
    while _monotonic() < until_s:
        if cache.calls == 0 or cache.evictions != evictions or cache.memory_bytes <= cache.limit_bytes // 4 * 5:
            return
        with nogil:
            usleep(500)


cdef int end_call(p2l_cache *cache) except -1:
    """The last call to end evicts pages: no other can begin while it holds the GIL. Raises if a load has ever failed."""
    global thread_calls
    cdef p2l_page_buffer evicted
    if cache == NULL:
        return 0
    if cache.calls == 1:
        memset(&evicted, 0, sizeof(evicted))
        p2l_cache_evict(cache, &evicted)
        cache.evictions += 1
        if evicted.size > 8192:  # For fewer nodes, getting the GIL back would take longer.
            with nogil:
                p2l_cache_release(cache, &evicted)
        elif evicted.data != NULL:
            p2l_cache_release(cache, &evicted)
    cache.calls -= 1
    thread_calls -= 1
    if thread_calls == 0 and cache.calls_begun != calls_begun_before:  # Never true of a call that kept the GIL.
        wait_for_eviction(cache)
    return raise_page_error(cache.failure, True)


cdef int raise_page_error(int error, bint is_read) except -1:
    if error == 0:
        return 0
    if error == ENOMEM:
        raise MemoryError("no memory for the state's pages")
    reason = "a page of the state is damaged" if error == EBADMSG else _strerror(error)
    raise (_StateUnreadable if is_read else OSError)(error, reason)


@cython.final
cdef class PageCache:
    """The pages of states in a directory, of which about `limit_bytes` stay in memory.

    `segments` are the numbers of the files that exist. Without it, the files are temporary and have no names.
    """

    cdef p2l_cache *cache

    def __init__(self, directory, key_widths, limit_bytes, segments=None):
        cdef uint8_t widths[64]
        cdef bytes path = _fsencode(directory)
        cdef int64_t limit = as_index(limit_bytes, 2**62, "limit_bytes")
        cdef p2l_log *log = NULL
        if self.cache != NULL:
            raise TypeError("this page cache is already open")
        read_widths(key_widths, widths)
        first, end = (0, 0) if segments is None else (segments.start, segments.stop)
        raise_page_error(p2l_log_open(path, first, end, segments is None, &log), False)
        self.cache = hold_cache(p2l_cache_create(log, widths, limit))
        if self.cache == NULL:
            p2l_log_free(log)
            raise MemoryError

    def __dealloc__(self):
        release_cache(self.cache)

    cdef p2l_cache *opened(self) except NULL:
        if self.cache == NULL:
            raise ValueError("this page cache was never opened")
        return self.cache

    cdef p2l_state *enter(self, Version version) except NULL:
        if version.cache != self.opened():
            raise ValueError("the version does not belong to this page cache")
        return version.enter()

    def open_state(self, bytes roots not None=b"", bint spills=True):
        """The state with roots from `write`, or the empty state. Its branches use this cache too.

        If it `spills`, a commit writes its pages whenever unwritten rows fill half the cache.
        """
        cdef p2l_cache *cache = self.opened()
        cdef p2l_span span = span_of(roots)
        cdef p2l_state *state = NULL
        cdef int error
        with nogil:
            error = p2l_pages_open_state(cache, span, spills, &state)
        raise_page_error(error, True)
        return version_over(state, cache)

    def write(self, Version version not None, limit_bytes):
        """Writes about `limit_bytes` of a version's missing pages, without a sync. Raises OSError.

        Returns the segments in use, the size of the last one, the roots, and a version that keeps the roots valid while it
        lives. That version is None if there is more to write.
        """
        cdef int64_t limit = max(1, as_index(limit_bytes, 2**62, "limit_bytes"))
        cdef p2l_state *state = self.enter(version)
        cdef p2l_written_state written
        cdef int error
        with nogil:
            error = p2l_pages_write(state, limit, &written)
        try:
            raise_page_error(error, False)
            pin = None if written.pin == NULL else version_over(written.pin, self.cache)
            roots = copied(written.roots.data, written.roots.size) if written.roots.size else b""
            return range(written.first_segment, written.end_segment), written.last_segment_bytes, roots, pin
        finally:
            free(written.roots.data)
            version.leave()

    def unwritten_bytes(self, Version version not None):
        """An estimate of the memory that cannot be evicted before this version is written."""
        cdef int64_t size = p2l_pages_unwritten(self.enter(version))
        version.leave()
        return max(size, 0)

    def statistics(self):
        """The bytes in memory, the pages loaded so far, and the bytes written so far."""
        cdef p2l_cache *cache = self.opened()
        return cache.memory_bytes, cache.loads, cache.written_bytes

    def holds(self, version):
        """Whether a version uses this cache."""
        return isinstance(version, Version) and (<Version> version).cache == self.opened()

    def close(self):
        """Ends all writing. States stay readable while their files exist."""
        cdef p2l_cache *cache = self.opened()
        with nogil:
            p2l_pages_close(cache)
