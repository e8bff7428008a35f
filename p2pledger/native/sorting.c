/* A most-significant-byte radix sort; see sorting.h. It recurses at most `width` times. */

#include "sorting.h"

#include <string.h>

enum { INSERTED_MAX = 16 };

/* The first position from `at` on at which two keys differ; `end` if there is none before it. */
static inline size_t find_difference(const uint8_t *one, const uint8_t *other, size_t at, size_t end)
{
    while (at + 8 <= end && memcmp(one + at, other + at, 8) == 0)
        at += 8;
    while (at < end && one[at] == other[at])
        at++;
    return at;
}

static inline int is_before(const uint8_t *one, const uint8_t *other, size_t at, size_t width)
{
    at = find_difference(one, other, at, width);
    return at < width && one[at] < other[at];
}

static void sort_by_insertion(uint8_t *items, size_t count, size_t size, size_t width, uint8_t *spare, size_t at)
{
    for (uint8_t *item = items + size; item < items + count * size; item += size) {
        uint8_t *place = item;
        while (place > items && is_before(item, place - size, at, width))
            place -= size;
        if (place < item) {
            memcpy(spare, item, size);
            memmove(place + size, place, (size_t)(item - place));
            memcpy(place, spare, size);
        }
    }
}

/* All keys agree in their bytes before `at`. */
static void sort_from(uint8_t *items, size_t count, size_t size, size_t width, uint8_t *spare, size_t at)
{
    size_t ends[256], first = width, start = 0;
    if (count <= INSERTED_MAX) {
        sort_by_insertion(items, count, size, width, spare, at);
        return;
    }
    for (size_t i = 1; i < count && first > at; i++)
        first = find_difference(items, items + i * size, at, first);
    if (first == width)
        return;
    memset(ends, 0, sizeof ends);
    for (size_t i = 0; i < count; i++)
        ends[items[i * size + first]]++;
    for (size_t byte = 0; byte < 256; byte++) { /* Each bucket's end begins at its start, and grows as it fills. */
        const size_t in_bucket = ends[byte];
        ends[byte] = start;
        start += in_bucket;
    }
    for (size_t i = 0; i < count; i++)
        memcpy(spare + ends[items[i * size + first]]++ * size, items + i * size, size);
    memcpy(items, spare, count * size);
    start = 0;
    for (size_t byte = 0; byte < 256; start = ends[byte++])
        if (ends[byte] - start > 1)
            sort_from(items + start * size, ends[byte] - start, size, width, spare, first + 1);
}

void p2l_sort_items(uint8_t *items, size_t count, size_t size, size_t width, uint8_t *spare)
{
    if (count > 1)
        sort_from(items, count, size, width, spare, 0);
}
