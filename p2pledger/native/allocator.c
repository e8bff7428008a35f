/* The slabs behind the stores of allocator.h, which all states share.
 *
 * Slabs are cut into chunks, each with nodes of one class. Freed nodes wait in magazines. Before the slabs grow, a class with
 * a surplus of them returns some to their chunks, and any class may then use a chunk that has become empty. Otherwise each
 * table that passes through the page cache would keep as much memory as the whole cache. */

#ifndef _DEFAULT_SOURCE
#define _DEFAULT_SOURCE /* madvise, posix_memalign */
#endif

#include "allocator.h"

#include "p2l.h"

#include <string.h>

#ifdef __linux__
#include <sys/mman.h>
#endif

_Atomic int64_t p2l_allocations_left = -1;
_Atomic int64_t p2l_allocations_left_after_failure;
static _Atomic uint64_t failures;

void p2l_allocations_fail_after(int64_t count)
{
    atomic_store(&p2l_allocations_left_after_failure, 0);
    atomic_store(&p2l_allocations_left, count);
}

void p2l_allocation_fail_once_after(int64_t count)
{
    atomic_store(&p2l_allocations_left_after_failure, -1);
    atomic_store(&p2l_allocations_left, count);
}

uint64_t p2l_failed_allocations(void)
{
    return atomic_load(&failures);
}

static void *counted(void *memory, size_t size)
{
    if (memory == nullptr && size > 0)
        atomic_fetch_add(&failures, 1);
    return memory;
}

void *p2l_allocate(size_t size)
{
    return counted(p2l_allocation_fails() ? nullptr : malloc(size), size);
}

void *p2l_reallocate(void *memory, size_t size)
{
    return counted(p2l_allocation_fails() ? nullptr : realloc(memory, size), size);
}

enum { CHUNK_BYTES = 1 << 14, SLAB_BYTES = 1 << 18, HUGE_BYTES = 1 << 21 };
enum { SURPLUS_BYTES = 8 << 20, RETURNS_PER_CHUNK = 32, MAX_CHUNK_NODES = 1024 };

/* Its address is a multiple of its size. It is in its class's list while it has free nodes. */
struct chunk {
    struct chunk *next, **link;
    uint32_t class, capacity, free_count;
    uint64_t is_free[MAX_CHUNK_NODES / 64];
    alignas(P2L_LINE) uint8_t nodes[];
};

static struct {
    atomic_flag busy;
    struct p2l_magazine *full[P2L_CLASSES];
    size_t full_nodes[P2L_CLASSES];
    struct chunk *chunks[P2L_CLASSES], *empty;
    uint8_t *slab; /* what is left of the newest one */
    size_t slab_left, slabs_bytes;
} slabs = {.busy = ATOMIC_FLAG_INIT};

/* Held for the nodes of one magazine, or while a slab is got from the system. */
static void slabs_enter(void)
{
    while (atomic_flag_test_and_set_explicit(&slabs.busy, memory_order_acquire))
        ;
}

static void slabs_leave(void)
{
    atomic_flag_clear_explicit(&slabs.busy, memory_order_release);
}

/* Small slabs until there are enough of them to fill a huge page. */
static void *slab_new(size_t so_far, size_t *size)
{
    void *slab = nullptr;
#ifdef MADV_HUGEPAGE
    if (so_far >= HUGE_BYTES && posix_memalign(&slab, HUGE_BYTES, HUGE_BYTES) == 0) {
        madvise(slab, HUGE_BYTES, MADV_HUGEPAGE); /* a wish; small pages do as well */
        *size = HUGE_BYTES;
        return slab;
    }
#endif
    (void)so_far;
    *size = SLAB_BYTES;
    /* Python may build for a version of macOS that has no aligned_alloc. */
    return posix_memalign(&slab, CHUNK_BYTES, SLAB_BYTES) == 0 ? slab : nullptr;
}

/* These functions, up to p2l_magazine_get, need the lock. */
static void chunk_link(struct chunk *chunk, struct chunk **list)
{
    if ((chunk->next = *list) != nullptr)
        chunk->next->link = &chunk->next;
    chunk->link = list;
    *list = chunk;
}

static void chunk_unlink(struct chunk *chunk)
{
    if ((*chunk->link = chunk->next) != nullptr)
        chunk->next->link = chunk->link;
}

/* Gives a class an empty chunk, if there is memory. */
static void chunk_add(size_t class)
{
    struct chunk *chunk = slabs.empty;
    size_t capacity = (CHUNK_BYTES - sizeof *chunk) / p2l_class_size(class), bytes;
    if (chunk != nullptr) {
        chunk_unlink(chunk);
    } else {
        if (slabs.slab_left == 0) {
            if ((slabs.slab = slab_new(slabs.slabs_bytes, &bytes)) == nullptr)
                return;
            slabs.slab_left = bytes;
            slabs.slabs_bytes += bytes;
        }
        chunk = (struct chunk *)(void *)slabs.slab;
        slabs.slab += CHUNK_BYTES;
        slabs.slab_left -= CHUNK_BYTES;
    }
    chunk->class = (uint32_t)class;
    chunk->capacity = chunk->free_count = capacity < MAX_CHUNK_NODES ? (uint32_t)capacity : MAX_CHUNK_NODES;
    memset(chunk->is_free, 0xff, sizeof chunk->is_free); /* the bits beyond the capacity are never the lowest */
    chunk_link(chunk, &slabs.chunks[class]);
}

static void *chunk_take(struct chunk *chunk)
{
    size_t word = 0, number;
    while (chunk->is_free[word] == 0)
        word++;
    number = 64 * word + (size_t)__builtin_ctzll(chunk->is_free[word]);
    chunk->is_free[word] &= chunk->is_free[word] - 1;
    if (--chunk->free_count == 0)
        chunk_unlink(chunk);
    return chunk->nodes + number * p2l_class_size(chunk->class);
}

static void chunk_put(uint8_t *node)
{
    struct chunk *chunk = (struct chunk *)(void *)(node - (uintptr_t)node % CHUNK_BYTES);
    const uint32_t number = (uint32_t)(node - chunk->nodes) / (uint32_t)p2l_class_size(chunk->class);
    chunk->is_free[number / 64] |= UINT64_C(1) << number % 64;
    if (chunk->free_count++ == 0)
        chunk_link(chunk, &slabs.chunks[chunk->class]);
    if (chunk->free_count == chunk->capacity) {
        chunk_unlink(chunk);
        chunk_link(chunk, &slabs.empty);
    }
}

static struct p2l_magazine *magazine_pop(size_t class)
{
    struct p2l_magazine *magazine = slabs.full[class];
    if (magazine != nullptr) {
        slabs.full[class] = magazine->next;
        slabs.full_nodes[class] -= magazine->count;
    }
    return magazine;
}

/* Returns one magazine's nodes to their chunks. The caller frees it; nullptr if no class has a surplus. */
static struct p2l_magazine *surplus_return(void)
{
    for (size_t class = P2L_CLASSES - 1; class > 0; class--)
        if (slabs.full_nodes[class] * p2l_class_size(class) > SURPLUS_BYTES) {
            struct p2l_magazine *magazine = magazine_pop(class);
            for (size_t i = 0; i < magazine->count; i++)
                chunk_put(magazine->nodes[i]);
            return magazine;
        }
    return nullptr;
}

/* A chunk's nodes are taken in the order of their addresses: a path that is written together lies together. */
struct p2l_magazine *p2l_magazine_get(size_t class)
{
    struct p2l_magazine *magazine, *returned;
    size_t first = P2L_MAGAZINE;
    slabs_enter();
    magazine = magazine_pop(class);
    slabs_leave();
    if (magazine != nullptr || (magazine = malloc(sizeof *magazine)) == nullptr)
        return magazine;
    slabs_enter();
    for (int i = 0; i < RETURNS_PER_CHUNK && slabs.chunks[class] == nullptr && slabs.empty == nullptr; i++) {
        if ((returned = surplus_return()) == nullptr)
            break;
        slabs_leave();
        free(returned);
        slabs_enter();
    }
    if (slabs.chunks[class] == nullptr)
        chunk_add(class);
    while (first > 0 && slabs.chunks[class] != nullptr)
        magazine->nodes[--first] = chunk_take(slabs.chunks[class]);
    slabs_leave();
    if ((magazine->count = P2L_MAGAZINE - first) == 0) {
        free(magazine);
        return nullptr;
    }
    memmove(magazine->nodes, magazine->nodes + first, magazine->count * sizeof *magazine->nodes);
    return magazine;
}

void p2l_store_empty(struct p2l_store *store)
{
    size_t counts[P2L_CLASSES] = {0};
    for (size_t class = 0; class < P2L_CLASSES; class++) {
        struct p2l_magazine *open = store->open[class];
        store->open[class] = nullptr;
        if (open != nullptr && open->count == 0) {
            free(open);
        } else if (open != nullptr) {
            if (store->full[class] == nullptr)
                store->last[class] = open;
            open->next = store->full[class];
            store->full[class] = open;
        }
        for (const struct p2l_magazine *magazine = store->full[class]; magazine != nullptr; magazine = magazine->next)
            counts[class] += magazine->count;
    }
    slabs_enter();
    for (size_t class = 0; class < P2L_CLASSES; class++)
        if (store->full[class] != nullptr) {
            store->last[class]->next = slabs.full[class];
            slabs.full[class] = store->full[class];
            slabs.full_nodes[class] += counts[class];
            store->full[class] = nullptr;
        }
    slabs_leave();
}
