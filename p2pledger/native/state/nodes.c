/* The lifetimes of nodes and pages. A page lives as long as its top, and pins the segments that it needs. */

#include "state/nodes.h"

void p2l_store_settle(struct p2l_store *store, struct p2l_cache *cache)
{
    if (cache != nullptr && store->net_bytes != 0)
        cache->memory_bytes += store->net_bytes;
    store->net_bytes = 0;
    p2l_store_empty(store);
}

void p2l_page_enqueue(struct p2l_page *page)
{
    P2L_ASSERT(page->next == nullptr);
    page->next = &page->cache->queue;
    page->previous = page->next->previous;
    page->previous->next = page->next->previous = page;
    page->cache->queued_bytes += page->memory_bytes;
}

void p2l_page_dequeue(struct p2l_page *page)
{
    P2L_ASSERT(page->next != nullptr && page->next->previous == page && page->previous->next == page);
    P2L_ASSERT(page->cache->queued_bytes >= (int64_t)page->memory_bytes);
    page->previous->next = page->next;
    page->next->previous = page->previous;
    page->next = nullptr;
    page->cache->queued_bytes -= page->memory_bytes;
}

int p2l_page_attach(struct p2l_store *store, struct fork *top, struct p2l_page fields)
{
    struct p2l_page *page = p2l_store_take(store, sizeof *page);
    if (page == nullptr)
        return 0;
    P2L_ASSERT(top->node.hashed && page_of(&top->node) == nullptr);
    P2L_ASSERT(fields.location.oldest <= fields.location.segment);
    *page = fields;
    page->below = top->below;
    page->top = &top->node;
    p2l_log_pin(page->cache->log, page->location.oldest);
    if (!fork_is_cold(page->top)) {
        pthread_mutex_lock(&page->cache->queue_lock);
        p2l_page_enqueue(page);
        pthread_mutex_unlock(&page->cache->queue_lock);
    }
    __atomic_store_n(&top->below, (uint64_t)(uintptr_t)page + 1, __ATOMIC_RELEASE);
    return 1;
}

/* An eviction may still take the children of the dead top until this has had the lock. */
static void page_free(struct p2l_store *store, struct p2l_page *page)
{
    pthread_mutex_lock(&page->cache->queue_lock);
    if (page->next != nullptr)
        p2l_page_dequeue(page);
    pthread_mutex_unlock(&page->cache->queue_lock);
    p2l_log_unpin(page->cache->log, page->location.oldest);
    p2l_store_put(store, page, sizeof *page);
}

static inline void reference_drop(struct p2l_store *store, struct p2l_node *node, struct p2l_node **waiting)
{
    P2L_ASSERT(node->references > 0);
    /* Nobody can add to the only reference, so it needs no locked instruction. */
    if (atomic_load_explicit(&node->references, memory_order_acquire) != 1 &&
        atomic_fetch_sub_explicit(&node->references, 1, memory_order_acq_rel) != 1)
        return;
    if (is_leaf(node)) {
        leaf_free(store, node);
        return;
    }
    if (page_of(node) != nullptr)
        page_free(store, page_of(node));
    as_fork(node)->waiting = *waiting;
    *waiting = node;
}

/* Dead forks wait in a list through themselves. Far children take long to come from memory: they are asked for some forks
 * before they are counted down. */
void p2l_nodes_release(struct p2l_store *store, struct p2l_node *const *nodes, size_t count)
{
    enum { AHEAD = 8 };
    struct fork *coming[AHEAD] = {nullptr};
    struct p2l_node *waiting = nullptr;
    size_t at = 0, underway = 0;

    while (count > 0 || waiting != nullptr || underway > 0) {
        struct fork *due = coming[at];
        coming[at] = nullptr;
        if (waiting == nullptr && count > 0) {
            __builtin_prefetch(nodes[count > AHEAD ? AHEAD : 0], 1);
            reference_drop(store, *nodes++, &waiting);
            count--;
        }
        if (waiting != nullptr) {
            struct fork *fork = as_fork(waiting);
            waiting = fork->waiting;
            __builtin_prefetch(fork->child[0], 1);
            __builtin_prefetch(fork->child[1], 1);
            coming[at] = fork;
            underway++;
        }
        at = (at + 1) % AHEAD;
        if (due == nullptr)
            continue;
        underway--;
        for (int side = 0; side < 2 && due->child[side] != nullptr; side++)
            reference_drop(store, due->child[side], &waiting);
        p2l_store_put(store, due, sizeof *due);
    }
}
