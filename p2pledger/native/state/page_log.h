/* The files that hold the state's pages: an append-only log in numbered segments. It knows nothing of their contents, and
 * syncs nothing. Any thread may read, pin and unpin. All other calls belong to one writer at a time. Errors are errno values. */

#ifndef P2L_PAGE_LOG_H
#define P2L_PAGE_LOG_H

#include <stddef.h>
#include <stdint.h>

struct p2l_location {
    uint32_t segment, offset, size;
    uint32_t oldest; /* the first segment that holds this page or one below it */
};

struct p2l_page_buffer {
    uint8_t *data;
    size_t size, capacity;
};
/* Makes room for more bytes, and returns where they go. nullptr if there is no memory. */
uint8_t *p2l_page_buffer_reserve(struct p2l_page_buffer *buffer, size_t size);

struct p2l_log;
/* Opens the segments from `first` until `end`. A temporary log has none yet, and its files have no names. */
int p2l_log_open(const char *directory, uint32_t first, uint32_t end, int is_temporary, struct p2l_log **opened);
/* Ends all writing, and closes the files. A later read opens its file again. */
void p2l_log_close(struct p2l_log *log);
void p2l_log_free(struct p2l_log *log);

/* Replaces the buffer's contents by a page. EBADMSG if the location is not in the log. Unless it `may_wait`, it can
 * return EAGAIN instead of waiting for the disk. */
int p2l_log_read(struct p2l_log *log, const struct p2l_location *location, int may_wait, struct p2l_page_buffer *page);
/* Begins a new segment first if the last one has `segment_bytes`. The page is readable at once, even if a flush fails. */
int p2l_log_append(struct p2l_log *log, const struct p2l_page_buffer *page, uint64_t segment_bytes,
                   struct p2l_location *location);
int p2l_log_flush(struct p2l_log *log);

/* A pin keeps a segment and all later ones. */
void p2l_log_pin(struct p2l_log *log, uint32_t segment);
void p2l_log_unpin(struct p2l_log *log, uint32_t segment);
/* Changes a location that other threads may be reading, together with its pin. */
void p2l_log_relocate(struct p2l_log *log, struct p2l_location *location, struct p2l_location moved);
void p2l_log_delete_unpinned(struct p2l_log *log);

uint32_t p2l_log_first(const struct p2l_log *log);
uint32_t p2l_log_end(const struct p2l_log *log);
/* The bytes in a segment and all later ones. */
uint64_t p2l_log_size_from(const struct p2l_log *log, uint32_t segment);

#endif
