/* Loads, verifies and evicts pages (pages.h).
 *
 * Pages are evicted in the order in which they were loaded or written, so a read that hits writes nothing. A busy page is
 * then loaded again once for each turnover of the cache, which costs little. */

#include "state/nodes.h"

#include <errno.h>

struct p2l_cache *p2l_cache_create(struct p2l_log *log, const uint8_t widths[P2L_TABLES], int64_t limit_bytes)
{
    struct p2l_cache *cache = calloc(1, sizeof *cache);
    if (cache == nullptr)
        return nullptr;
    cache->log = log;
    memcpy(cache->widths, widths, sizeof cache->widths);
    cache->limit_bytes = limit_bytes;
    cache->queue.previous = cache->queue.next = &cache->queue;
    pthread_mutex_init(&cache->queue_lock, nullptr);
    pthread_mutex_init(&cache->writer_lock, nullptr);
    return cache;
}

void p2l_cache_free(struct p2l_cache *cache)
{
    p2l_log_free(cache->log);
    pthread_mutex_destroy(&cache->queue_lock);
    pthread_mutex_destroy(&cache->writer_lock);
    free(cache);
}

/* Decodes a page below a private fork, without hashes. `copy` may be set even after an error. */
static int page_read(const struct p2l_page *page, struct p2l_store *store, struct p2l_page_buffer *buffer,
                     int may_wait, struct p2l_node **copy)
{
    int error = p2l_log_read(page->cache->log, &page->location, may_wait, buffer);
    struct p2l_span bytes = {buffer->data, buffer->size};
    if (error == 0)
        error = p2l_page_decode(page->cache, page->table, store, &bytes, copy);
    return error == 0 && (bytes.size > 0 || (*copy)->mark != page->top->mark || (*copy)->hashed) ? EBADMSG : error;
}

/* Moves the children of a hashed copy to the page's top, if they are the right ones. */
static int page_install(struct p2l_page *page, struct fork *copy, int64_t memory_bytes)
{
    struct fork *top = as_fork(page->top);
    P2L_ASSERT(copy->node.hashed && top->node.hashed);
    if (memcmp(copy->hash, top->hash, 32) != 0 || copy->below != page->below || copy->node.extra != top->node.extra)
        return EBADMSG;
    pthread_mutex_lock(&page->cache->queue_lock);
    if (fork_is_cold(page->top)) { /* another thread may have been faster */
        page->memory_bytes = (uint32_t)memory_bytes;
        p2l_page_enqueue(page);
        top->child[0] = copy->child[0];
        __atomic_store_n(&top->child[1], copy->child[1], __ATOMIC_RELEASE);
        copy->child[0] = copy->child[1] = nullptr;
    }
    pthread_mutex_unlock(&page->cache->queue_lock);
    return 0;
}

int p2l_pages_load(const struct p2l_node *const *tops, size_t count)
{
    struct p2l_cache *cache = page_of(tops[0])->cache;
    struct p2l_node *copies[P2L_MAX_LOADS] = {nullptr};
    int64_t memory_bytes[P2L_MAX_LOADS];
    struct p2l_page_buffer buffer = {nullptr, 0, 0};
    struct p2l_store store = {.net_bytes = 0};
    int error = cache->failure;

    P2L_ASSERT(count > 0 && count <= P2L_MAX_LOADS);
    for (size_t i = 0; i < count; i++)
        __builtin_prefetch(page_of(tops[i]));
    /* The first pass only requests the pages that are not in the file cache, so that the disk reads them in parallel. */
    for (int may_wait = count == 1; may_wait < 2; may_wait++)
        for (size_t i = 0; i < count && error == 0; i++) {
            const int64_t before = store.net_bytes;
            P2L_ASSERT(page_of(tops[i])->cache == cache && page_of(tops[i])->table == page_of(tops[0])->table);
            if (copies[i] != nullptr)
                continue;
            error = page_read(page_of(tops[i]), &store, &buffer, may_wait, &copies[i]);
            memory_bytes[i] = store.net_bytes - before;
            if (error == EAGAIN && !may_wait)
                error = 0;
        }
    if (error == 0 && !p2l_gaps_fill(copies, count, page_of(tops[0])->table))
        error = ENOMEM;
    for (size_t i = 0; i < count; i++) {
        if (error == 0)
            error = page_install(page_of(tops[i]), as_fork(copies[i]), memory_bytes[i]);
        if (copies[i] != nullptr)
            p2l_node_release(&store, copies[i]);
    }
    free(buffer.data);
    p2l_store_settle(&store, cache);
    cache->loads += (int64_t)count;
    if (error != 0)
        cache->failure = error;
    return error == 0;
}

static int has_loaded_page_below(const struct p2l_node *fork)
{
    for (int side = 0; side < 2; side++) {
        const struct p2l_node *child = as_fork(fork)->child[side];
        if (!is_leaf(child) && !fork_is_cold(child) && (page_of(child) != nullptr || has_loaded_page_below(child)))
            return 1;
    }
    return 0;
}

void p2l_cache_evict(struct p2l_cache *cache, struct p2l_page_buffer *evicted)
{
    /* Even if unwritten rows fill the cache, some pages stay. Otherwise every read would load its whole path. */
    const int64_t min_queued_bytes = cache->limit_bytes / 8;
    int64_t excess_bytes = cache->memory_bytes - cache->limit_bytes;
    if (excess_bytes <= 0)
        return;
    pthread_mutex_lock(&cache->queue_lock);
    while (excess_bytes > 0 && cache->queued_bytes > min_queued_bytes) {
        struct p2l_page *page = cache->queue.next;
        struct fork *top = as_fork(page->top);
        uint8_t *room = p2l_page_buffer_reserve(evicted, sizeof top->child);
        if (room == nullptr)
            break;
        P2L_ASSERT(page != &cache->queue && !fork_is_cold(page->top));
        __builtin_prefetch(top, 1);
        p2l_page_dequeue(page);
        if (page->level > 0 && has_loaded_page_below(page->top)) {
            p2l_page_enqueue(page);
            continue;
        }
        memcpy(room, top->child, sizeof top->child);
        evicted->size += sizeof top->child;
        top->child[0] = top->child[1] = nullptr;
        excess_bytes -= page->memory_bytes;
    }
    pthread_mutex_unlock(&cache->queue_lock);
}

void p2l_cache_release(struct p2l_cache *cache, struct p2l_page_buffer *evicted)
{
    struct p2l_node **nodes = (struct p2l_node **)(void *)evicted->data;
    struct p2l_store store = {.net_bytes = 0};
    p2l_nodes_release(&store, nodes, evicted->size / sizeof *nodes);
    p2l_store_settle(&store, cache);
    free(nodes);
}
