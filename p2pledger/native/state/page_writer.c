/* Writes the parts of a state that are in no page yet, and compacts the log (pages.h).
 *
 * Pages are cut from the bottom up, and everything below a page is written before it. So the walk stops at the top of any
 * page, and a write that is interrupted continues where it ended.
 *
 * Compaction runs while a state is spread over more than twice its size. It copies the state's pages out of their oldest
 * segment, which is deleted once no other version needs it. Each new byte pays for one copied byte. If the oldest segments
 * hold the whole state, the log meanwhile grows to about three times its size. Beyond that, a new byte pays for two. */

#include "state/nodes.h"

#include <errno.h>

enum { PAGE_BYTES = 512, MIN_PAGE_BYTES = PAGE_BYTES / 4, REFERENCE_BYTES = 52, ROW_OVERHEAD_BYTES = 8 };
enum { SEGMENTS_PER_STATE = 16, PREFETCHED_ROWS = 2048 };

struct writer {
    struct p2l_cache *cache;
    struct p2l_store store;
    struct p2l_page_buffer buffer;
    unsigned table;
    uint64_t segment_bytes;
    int64_t written_bytes, limit_bytes;
    int error;
};

static int is_stopped(const struct writer *writer)
{
    return writer->error != 0 || writer->written_bytes >= writer->limit_bytes;
}

/* Appends the page with this top, for the first time or as a copy. A cold top must have no page below it. */
static void page_write(struct writer *writer, struct p2l_node *top)
{
    struct p2l_cache *cache = writer->cache;
    struct p2l_page *page = page_of(top), fields = {.cache = cache, .table = (uint8_t)writer->table};
    struct p2l_location at;

    if (writer->error != 0)
        return;
    P2L_ASSERT(!is_leaf(top) && top->hashed);
    P2L_ASSERT(page != nullptr || !fork_is_cold(top));
    P2L_ASSERT(page == nullptr || (page->top == top && page->cache == cache && page->table == writer->table));
    writer->buffer.size = 0;
    fields.location.oldest = UINT32_MAX;
    if (!fork_is_cold(top))
        writer->error = p2l_page_encode(top, 1, &writer->buffer, &fields) ? 0 : ENOMEM;
    else if ((writer->error = p2l_log_read(cache->log, &page->location, 1, &writer->buffer)) != 0)
        cache->failure = writer->error;
    if (writer->error != 0 || (writer->error = p2l_log_append(cache->log, &writer->buffer, writer->segment_bytes, &at)) != 0)
        return;
    P2L_ASSERT(at.size == writer->buffer.size && at.segment == p2l_log_end(cache->log) - 1);
    writer->written_bytes += at.size;
    if (at.oldest > fields.location.oldest)
        at.oldest = fields.location.oldest;
    fields.location = at;
    if (page != nullptr) {
        p2l_log_relocate(cache->log, &page->location, at);
        page->level = fields.level;
    } else if (!p2l_page_attach(&writer->store, as_fork(top), fields)) {
        writer->error = ENOMEM;
    }
}

/* The part of a subtree that will be in the same page as its parent. */
struct fragment {
    uint32_t bytes, level;
};

/* Asks for the unwritten nodes of a small subtree level by level, so that their waits for memory overlap. */
static __attribute__((noinline)) void subtree_prefetch(const struct p2l_node *top)
{
    enum { NODES_MAX = 2048 };
    const struct p2l_node *nodes[NODES_MAX];
    size_t count = 0;
    nodes[count++] = top;
    for (size_t at = 0; at < count && count + 2 <= NODES_MAX; at++) {
        if (is_leaf(nodes[at]))
            __builtin_prefetch((const uint8_t *)nodes[at] + P2L_LINE);
        else if (page_of(nodes[at]) != nullptr)
            __builtin_prefetch(&page_of(nodes[at])->location);
        else
            for (int side = 0; side < 2; side++)
                __builtin_prefetch(nodes[count++] = as_fork(nodes[at])->child[side]);
    }
}

/* Writes pages below a node until the rest fits one. As in a B-tree, levels are kept apart, so that the pages which lead
 * to others hold few rows. */
static struct fragment subtree_write(struct writer *writer, struct p2l_node *node, int is_prefetched)
{
    struct p2l_node **child;
    struct fragment parts[2];
    uint64_t rows = 0, bytes = 0;

    if (is_leaf(node))
        return (struct fragment){(uint32_t)leaf_row_size(node) + ROW_OVERHEAD_BYTES, 0};
    if (page_of(node) != nullptr)
        return (struct fragment){REFERENCE_BYTES, page_of(node)->level + 1u};
    P2L_ASSERT(node->hashed && !fork_is_cold(node));
    child = as_fork(node)->child;
    size_add(node, &rows, &bytes);
    if (!is_prefetched && (is_prefetched = rows <= PREFETCHED_ROWS))
        subtree_prefetch(node);
    for (int side = 0; side < 2; side++) {
        parts[side] = subtree_write(writer, child[side], is_prefetched);
        if (is_stopped(writer))
            return parts[side];
    }
    const int is_overfull = parts[0].bytes + parts[1].bytes > PAGE_BYTES;
    for (int side = 0; side < 2; side++) {
        if ((is_overfull || parts[side].level < parts[!side].level) && parts[side].bytes >= MIN_PAGE_BYTES &&
            !is_leaf(child[side])) {
            page_write(writer, child[side]);
            parts[side] = (struct fragment){REFERENCE_BYTES, parts[side].level + 1};
        }
    }
    return (struct fragment){parts[0].bytes + parts[1].bytes, parts[parts[0].level < parts[1].level].level};
}

/* Copies the pages that need a segment. After the limit, the pages above those that moved are still written. */
static void subtree_evacuate(struct writer *writer, struct p2l_node *node, uint32_t segment)
{
    const struct p2l_page *page = page_of(node);
    if (is_leaf(node) || is_stopped(writer) || (page != nullptr && page->location.oldest > segment))
        return;
    if (fork_is_cold(node) && page->level > 0 && !p2l_pages_load((const struct p2l_node *[]){node}, 1))
        writer->error = writer->cache->failure;
    for (int side = 0; side < 2 && !fork_is_cold(node); side++)
        subtree_evacuate(writer, as_fork(node)->child[side], segment);
    if (page != nullptr)
        page_write(writer, node);
}

/* UINT32_MAX if the state has no pages. */
static uint32_t oldest_segment(const struct p2l_state *state)
{
    uint32_t oldest = UINT32_MAX;
    for (unsigned table = 0; table < P2L_TABLES; table++) {
        const struct p2l_page *page = state->tops[table] == nullptr ? nullptr : page_of(state->tops[table]);
        if (page != nullptr && page->location.oldest < oldest)
            oldest = page->location.oldest;
    }
    return oldest;
}

static int64_t copies_per_new_byte(const struct p2l_state *state, uint64_t state_bytes)
{
    const uint32_t oldest = oldest_segment(state);
    return oldest != UINT32_MAX && p2l_log_size_from(state->cache->log, oldest) > 3 * state_bytes ? 2 : 1;
}

static void state_compact(struct writer *writer, const struct p2l_state *state, uint64_t max_log_bytes)
{
    struct p2l_cache *cache = writer->cache;
    const int64_t limit_bytes = writer->limit_bytes, before = writer->written_bytes;
    if (before + cache->compaction_credit_bytes < limit_bytes)
        writer->limit_bytes = before + cache->compaction_credit_bytes;
    while (!is_stopped(writer)) {
        const uint32_t oldest = oldest_segment(state);
        if (oldest >= p2l_log_end(cache->log) - 1 || p2l_log_size_from(cache->log, oldest) <= max_log_bytes)
            break;
        for (writer->table = 0; writer->table < P2L_TABLES; writer->table++)
            if (state->tops[writer->table] != nullptr)
                subtree_evacuate(writer, state->tops[writer->table], oldest);
    }
    writer->limit_bytes = limit_bytes;
    cache->compaction_credit_bytes -= writer->written_bytes - before;
    if (!is_stopped(writer))
        cache->compaction_credit_bytes = 0;
}

/* Needs the writer's lock. EAGAIN: the limit was reached. */
static int state_write(const struct p2l_state *state, int64_t limit_bytes)
{
    struct p2l_cache *cache = state->cache;
    struct writer writer = {.cache = cache, .limit_bytes = limit_bytes, .error = cache->failure};
    uint64_t rows = 0, bytes = 0;

    for (unsigned table = 0; table < P2L_TABLES; table++)
        if (state->tops[table] != nullptr)
            size_add(state->tops[table], &rows, &bytes);
    bytes += rows * ROW_OVERHEAD_BYTES;
    writer.segment_bytes = bytes / SEGMENTS_PER_STATE + 64 * PAGE_BYTES;
    p2l_log_delete_unpinned(cache->log);
    if (writer.error == 0)
        writer.error = p2l_log_flush(cache->log);
    for (; writer.table < P2L_TABLES && !is_stopped(&writer); writer.table++) {
        struct p2l_node *top = state->tops[writer.table];
        if (top == nullptr || is_leaf(top) || page_of(top) != nullptr)
            continue;
        subtree_write(&writer, top, 0);
        if (!is_stopped(&writer))
            page_write(&writer, top);
    }
    cache->compaction_credit_bytes += copies_per_new_byte(state, bytes) * writer.written_bytes;
    if (!is_stopped(&writer)) {
        if (cache->dirtied_when_written < state->dirtied_bytes)
            cache->dirtied_when_written = state->dirtied_bytes;
        state_compact(&writer, state, 2 * bytes + writer.segment_bytes);
    }
    if (writer.error == 0)
        writer.error = p2l_log_flush(cache->log);
    cache->written_bytes += writer.written_bytes;
    free(writer.buffer.data);
    p2l_store_settle(&writer.store, cache);
    return writer.error == 0 && is_stopped(&writer) ? EAGAIN : writer.error;
}

/* The roots are the number (1) and the top of each table that has rows. */
static int roots_encode(const struct p2l_state *state, struct p2l_page_buffer *roots)
{
    struct p2l_page unused = {.level = 0};
    for (unsigned table = 0; table < P2L_TABLES; table++) {
        if (state->tops[table] == nullptr)
            continue;
        P2L_ASSERT(is_leaf(state->tops[table]) || page_of(state->tops[table]) != nullptr);
        if (p2l_page_buffer_reserve(roots, 1) == nullptr)
            return ENOMEM;
        roots->data[roots->size++] = (uint8_t)table;
        if (!p2l_page_encode(state->tops[table], 0, roots, &unused))
            return ENOMEM;
    }
    return 0;
}

/* Needs the writer's lock, so that no segment is deleted before it is pinned. */
static int roots_decode(struct p2l_cache *cache, struct p2l_span roots, int spills, struct p2l_state **opened)
{
    struct p2l_state *state = p2l_state_create(cache->widths);
    uint64_t bytes = 0;
    int error = 0;
    if (state == nullptr)
        return ENOMEM;
    state->cache = cache;
    state->dirtied_bytes = spills ? cache->dirtied_when_written : INT64_MIN / 2;
    while (roots.size > 0 && error == 0) {
        const unsigned table = *roots.data++;
        roots.size--;
        if (table >= P2L_TABLES || cache->widths[table] == 0 || state->tops[table] != nullptr)
            error = EBADMSG;
        else if ((error = p2l_page_decode(cache, table, &state->store, &roots, &state->tops[table])) == 0)
            size_add(state->tops[table], &state->counts[table], &bytes);
    }
    if (error == 0 && oldest_segment(state) < p2l_log_first(cache->log))
        error = ENOENT;
    if (error != 0)
        p2l_state_free(state);
    else
        *opened = state;
    return error;
}

int p2l_pages_open_state(struct p2l_cache *cache, struct p2l_span roots, int spills, struct p2l_state **state)
{
    int error;
    pthread_mutex_lock(&cache->writer_lock);
    error = roots_decode(cache, roots, spills, state);
    pthread_mutex_unlock(&cache->writer_lock);
    return error;
}

int p2l_pages_write(const struct p2l_state *state, int64_t limit_bytes, struct p2l_written_state *written)
{
    struct p2l_cache *cache = state->cache;
    int error;
    memset(written, 0, sizeof *written);
    pthread_mutex_lock(&cache->writer_lock);
    if ((error = state_write(state, limit_bytes)) == 0 && (error = roots_encode(state, &written->roots)) == 0)
        error = roots_decode(cache, (struct p2l_span){written->roots.data, written->roots.size}, 0, &written->pin);
    written->end_segment = p2l_log_end(cache->log);
    written->first_segment = p2l_log_first(cache->log);
    if (error == 0)
        written->first_segment = oldest_segment(state) == UINT32_MAX ? written->end_segment : oldest_segment(state);
    written->last_segment_bytes = p2l_log_size_from(cache->log, written->end_segment - 1);
    pthread_mutex_unlock(&cache->writer_lock);
    return error == EAGAIN ? 0 : error;
}

int64_t p2l_pages_unwritten(const struct p2l_state *state)
{
    return state->dirtied_bytes - state->cache->dirtied_when_written;
}

void p2l_pages_spill(const struct p2l_state *state)
{
    if (state->cache == nullptr || p2l_pages_unwritten(state) <= state->cache->limit_bytes / 2)
        return;
    pthread_mutex_lock(&state->cache->writer_lock);
    state_write(state, INT64_MAX);
    pthread_mutex_unlock(&state->cache->writer_lock);
}

void p2l_pages_close(struct p2l_cache *cache)
{
    pthread_mutex_lock(&cache->writer_lock);
    p2l_log_delete_unpinned(cache->log);
    p2l_log_close(cache->log);
    pthread_mutex_unlock(&cache->writer_lock);
}
