/* Sorts items of a fixed size by their bytes (sorting.c). It is a radix sort, since comparing random keys mispredicts. */

#ifndef P2L_SORTING_H
#define P2L_SORTING_H

#include <stddef.h>
#include <stdint.h>

/* The order is that of memcmp over the first `width` of an item's `size` bytes. `spare` has room for all items. */
void p2l_sort_items(uint8_t *items, size_t count, size_t size, size_t width, uint8_t *spare);

#endif
