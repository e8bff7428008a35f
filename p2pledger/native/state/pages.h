/* States that keep their cold rows on disk (docs/internals/state-pages.md).
 *
 * A *page* is a connected part of a tree, of about 512 bytes. Its top is a fork with a `p2l_page`, which says where it is
 * stored. Such a fork never changes its rows: a writer copies it. It is *cold* while its children are only on disk, and
 * still has its bit, hash and size. So every version reads the same rows whatever is in memory, and each page that is
 * loaded can be verified against the hash in its top.
 *
 * Any thread may load a page at any time. Pages are evicted only while no call uses a state of their cache, so pointers to
 * rows stay valid throughout a call. The binding sees to that.
 *
 * If a load fails, the cache has failed for good. Searches then find nothing and writes return P2L_NO_MEMORY, which only
 * lets the call end: the binding discards the result of every call that ends after a failure. Errors are errno values. */

#ifndef P2L_PAGES_H
#define P2L_PAGES_H

#include "p2l.h"
#include "state/page_log.h"

#include <pthread.h>
#include <stdatomic.h>

struct p2l_page {
    uint64_t below; /* takes the place of the fork's field */
    struct p2l_cache *cache;
    struct p2l_node *top;
    struct p2l_page *previous, *next; /* in the queue, unless the page is cold */
    struct p2l_location location;
    uint32_t memory_bytes; /* of the nodes that an eviction releases */
    uint8_t table;
    uint8_t level; /* 0 if no page is below it */
};

struct p2l_cache {
    struct p2l_log *log;
    uint8_t widths[P2L_TABLES];
    int64_t limit_bytes;
    _Atomic int64_t memory_bytes; /* of all nodes of its states */
    _Atomic int64_t queued_bytes; /* of the pages in the queue */
    _Atomic int64_t loads, written_bytes;
    _Atomic int64_t dirtied_when_written; /* the greatest `dirtied_bytes` of a state that was written whole */
    _Atomic int failure;

    pthread_mutex_t queue_lock;
    struct p2l_page queue; /* the head of a ring: first in, first evicted */

    pthread_mutex_t writer_lock;
    int64_t compaction_credit_bytes;

    size_t holders, calls, calls_begun, evictions; /* for the binding, under the interpreter's lock */
};

/* page_cache.c. The cache takes the log over, unless nullptr is returned. It must outlive its states. */
struct p2l_cache *p2l_cache_create(struct p2l_log *log, const uint8_t widths[P2L_TABLES], int64_t limit_bytes);
void p2l_cache_free(struct p2l_cache *cache);
/* Makes pages cold if the cache is too full, and lists the nodes that this cuts off. No call may be using its states. */
void p2l_cache_evict(struct p2l_cache *cache, struct p2l_page_buffer *evicted);
/* Frees these nodes and their list. Other calls may run meanwhile. */
void p2l_cache_release(struct p2l_cache *cache, struct p2l_page_buffer *evicted);

/* page_writer.c. A state's *roots* are the encoded tops of its tables. No roots give the empty state. A state that is only
 * to be read, and the states that are derived from it, never spill. */
int p2l_pages_open_state(struct p2l_cache *cache, struct p2l_span roots, int spills, struct p2l_state **state);

struct p2l_written_state {
    struct p2l_page_buffer roots; /* the caller frees it */
    struct p2l_state *pin;        /* a cold copy, which keeps the pages of the roots. nullptr if there is more to write */
    uint32_t first_segment, end_segment;
    uint64_t last_segment_bytes;
};
/* Writes about `limit_bytes` of the pages that a hashed state lacks, and compacts the log in proportion. */
int p2l_pages_write(const struct p2l_state *state, int64_t limit_bytes, struct p2l_written_state *written);
/* Estimates the memory that cannot be evicted before this state is written. */
int64_t p2l_pages_unwritten(const struct p2l_state *state);
/* Writes a hashed state if that memory is over half the cache. After a write error the rows just stay in memory. */
void p2l_pages_spill(const struct p2l_state *state);
void p2l_pages_close(struct p2l_cache *cache);

#endif
