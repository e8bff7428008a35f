/* The slabs behind the stores of allocator.h, which all states share. */

#ifndef _DEFAULT_SOURCE
#define _DEFAULT_SOURCE /* madvise, posix_memalign */
#endif

#include "allocator.h"

#include "p2l.h"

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
    if (memory == NULL && size > 0)
        atomic_fetch_add(&failures, 1);
    return memory;
}

void *p2l_allocate(size_t size)
{
    return counted(p2l_allocation_fails() ? NULL : malloc(size), size);
}

void *p2l_reallocate(void *memory, size_t size)
{
    return counted(p2l_allocation_fails() ? NULL : realloc(memory, size), size);
}

enum { SLAB_BYTES = 1 << 16, HUGE_BYTES = 1 << 21 };

static struct {
    atomic_flag busy;
    struct p2l_magazine *full[P2L_CLASSES];
    uint8_t *slab; /* what is left of the newest one */
    size_t slab_left, slabs_bytes;
} slabs = {.busy = ATOMIC_FLAG_INIT};

/* Held for some dozens of instructions, or while a slab is got from the system. */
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
    void *slab = NULL;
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
    return posix_memalign(&slab, P2L_LINE, SLAB_BYTES) == 0 ? slab : NULL;
}

/* Gets a magazine with free nodes; NULL if there is no memory. New nodes are taken in the order of their addresses: a
 * path that is written together lies together. What is left of a slab that is too short for a node is given up. Nodes
 * that fill cache lines begin with one. */
struct p2l_magazine *p2l_magazine_get(size_t class)
{
    size_t size = p2l_class_size(class), count, skipped = 0;
    struct p2l_magazine *magazine;
    slabs_enter();
    magazine = slabs.full[class];
    if (magazine != NULL)
        slabs.full[class] = magazine->next;
    slabs_leave();
    if (magazine != NULL)
        return magazine;
    magazine = malloc(sizeof *magazine);
    if (magazine == NULL)
        return NULL;
    slabs_enter();
    if (size % P2L_LINE == 0)
        skipped = slabs.slab_left % P2L_LINE; /* slabs end where a line ends */
    if (slabs.slab_left < skipped + size) {
        size_t bytes;
        uint8_t *fresh = slab_new(slabs.slabs_bytes, &bytes);
        if (fresh == NULL) {
            slabs_leave();
            free(magazine);
            return NULL;
        }
        slabs.slab = fresh;
        slabs.slab_left = bytes;
        slabs.slabs_bytes += bytes;
        skipped = 0;
    }
    slabs.slab += skipped;
    slabs.slab_left -= skipped;
    count = slabs.slab_left / size < P2L_MAGAZINE ? slabs.slab_left / size : P2L_MAGAZINE;
    for (size_t i = 0; i < count; i++)
        magazine->nodes[count - 1 - i] = slabs.slab + size * i;
    slabs.slab += size * count;
    slabs.slab_left -= size * count;
    slabs_leave();
    magazine->count = count;
    return magazine;
}

void p2l_store_empty(struct p2l_store *store)
{
    for (size_t class = 0; class < P2L_CLASSES; class++) {
        struct p2l_magazine *open = store->open[class];
        store->open[class] = NULL;
        if (open != NULL && open->count == 0) {
            free(open);
        } else if (open != NULL) {
            if (store->full[class] == NULL)
                store->last[class] = open;
            open->next = store->full[class];
            store->full[class] = open;
        }
    }
    slabs_enter();
    for (size_t class = 0; class < P2L_CLASSES; class++)
        if (store->full[class] != NULL) {
            store->last[class]->next = slabs.full[class];
            slabs.full[class] = store->full[class];
            store->full[class] = NULL;
        }
    slabs_leave();
}
