/* Memory for nodes, by size.
 *
 * Nodes come from slabs, without headers and rounding, and many of them from slabs of huge pages: a path through a gigabyte
 * of small pages misses the page tables at every step. Each writer keeps a store of free nodes at hand, so that the slabs'
 * lock is taken rarely. Freed nodes are used again; slabs are never given back to the system.
 *
 * Taking and putting stand here, so that they become part of whoever calls them; what is rare stands in allocator.c. */

#ifndef P2L_ALLOCATOR_H
#define P2L_ALLOCATOR_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

/* malloc and realloc that tests can make fail. */
void *p2l_allocate(size_t size);
void *p2l_reallocate(void *memory, size_t size);
/* How often these two have failed in the process. A bulk execution during which the count grows ends with P2L_NO_MEMORY.
 * It must not decline an item for want of memory: only this node would run, and might contain a fault of, the rule in Python. */
uint64_t p2l_failed_allocations(void);
/* How many allocations are still to succeed; negative where none is to fail. */
extern _Atomic int64_t p2l_allocations_left, p2l_allocations_left_after_failure;

static inline int p2l_allocation_fails(void)
{
    if (atomic_load_explicit(&p2l_allocations_left, memory_order_relaxed) < 0)
        return 0;
    if (atomic_fetch_sub(&p2l_allocations_left, 1) > 0)
        return 0;
    atomic_store(&p2l_allocations_left, atomic_load(&p2l_allocations_left_after_failure));
    return 1;
}

/* Size classes rise in steps of 8 bytes up to 256, and of 32 up to 1,024. The second range has instructions and index pages:
 * with malloc, millions of them fragment the heap that Python uses too. A larger node has its own malloc. Under the address
 * sanitizer every node has, so that it sees each one. */
enum { P2L_FINE_STEP = 8, P2L_FINE_SIZE_MAX = 256, P2L_COARSE_STEP = 32, P2L_SLAB_SIZE_MAX = 1024 };
enum { P2L_FINE_CLASSES = P2L_FINE_SIZE_MAX / P2L_FINE_STEP };
enum { P2L_CLASSES = 1 + P2L_FINE_CLASSES + (P2L_SLAB_SIZE_MAX - P2L_FINE_SIZE_MAX) / P2L_COARSE_STEP };
enum { P2L_LINE = 64 };
#if defined(__SANITIZE_ADDRESS__)
#define P2L_SLABS 0
#else
#define P2L_SLABS 1
#endif

/* Free nodes are named in magazines and not linked through themselves: handing many of them on touches none of them. */
struct p2l_magazine {
    struct p2l_magazine *next;
    size_t count;
    void *nodes[62];
};
enum { P2L_MAGAZINE = sizeof((struct p2l_magazine *)0)->nodes / sizeof(void *) };

/* Free nodes by size: one magazine to take from and put into, and full ones. */
struct p2l_store {
    struct p2l_magazine *open[P2L_CLASSES], *full[P2L_CLASSES], *last[P2L_CLASSES];
    int64_t net_bytes; /* taken less put, since its owner last reset this */
};

/* A magazine with free nodes; nullptr if there is no memory. */
struct p2l_magazine *p2l_magazine_get(size_t class);
/* Gives everything in the store to all. */
void p2l_store_empty(struct p2l_store *store);

static inline size_t p2l_class_of(size_t size)
{
    if (size <= P2L_FINE_SIZE_MAX)
        return (size + P2L_FINE_STEP - 1) / P2L_FINE_STEP;
    return P2L_FINE_CLASSES + (size - P2L_FINE_SIZE_MAX + P2L_COARSE_STEP - 1) / P2L_COARSE_STEP;
}

static inline size_t p2l_class_size(size_t class)
{
    return class <= P2L_FINE_CLASSES ? class * P2L_FINE_STEP
                                     : P2L_FINE_SIZE_MAX + (class - P2L_FINE_CLASSES) * P2L_COARSE_STEP;
}

/* What will be taken some nodes later is asked for now: to be written, memory has to come as well. */
static inline void *p2l_store_take(struct p2l_store *store, size_t size)
{
    enum { AHEAD = 20 };
    size_t class = p2l_class_of(size);
    struct p2l_magazine *open, *coming;
    if (p2l_allocation_fails())
        return nullptr;
    store->net_bytes += (int64_t)p2l_class_size(class);
    if (!P2L_SLABS || size > P2L_SLAB_SIZE_MAX)
        return malloc(size);
    if (store->full[class] == nullptr && (store->open[class] == nullptr || store->open[class]->count <= AHEAD)) {
        store->full[class] = store->last[class] = p2l_magazine_get(class);
        if (store->full[class] != nullptr)
            store->full[class]->next = nullptr;
    }
    open = store->open[class];
    if (open == nullptr || open->count == 0) {
        struct p2l_magazine *full = store->full[class];
        if (full == nullptr)
            return nullptr;
        store->full[class] = full->next;
        free(open);
        store->open[class] = open = full;
    }
    coming = open->count > AHEAD ? open : store->full[class];
    if (coming != nullptr) {
        size_t at = coming == open ? open->count - AHEAD : coming->count + open->count - AHEAD;
        if (at - 1 < coming->count)
            for (size_t line = 0; line < size; line += P2L_LINE)
                __builtin_prefetch((uint8_t *)coming->nodes[at - 1] + line, 1);
    }
    return open->nodes[--open->count];
}

static inline void p2l_store_put(struct p2l_store *store, void *memory, size_t size)
{
    size_t class = p2l_class_of(size);
    struct p2l_magazine *open;
    store->net_bytes -= (int64_t)p2l_class_size(class);
    if (!P2L_SLABS || size > P2L_SLAB_SIZE_MAX) {
        free(memory);
        return;
    }
    open = store->open[class];
    if (open == nullptr || open->count == P2L_MAGAZINE) {
        struct p2l_magazine *fresh = malloc(sizeof *fresh);
        if (fresh == nullptr)
            return; /* without memory for a list the node is lost: better than failing to give memory back */
        if (open != nullptr) {
            if (store->full[class] == nullptr)
                store->last[class] = open;
            open->next = store->full[class];
            store->full[class] = open;
        }
        fresh->count = 0;
        store->open[class] = open = fresh;
    }
    open->nodes[open->count++] = memory;
}

#endif
