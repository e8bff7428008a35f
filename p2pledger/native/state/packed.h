/* Sorted sets of small entries, packed into rows of SHARED (packed.c). The reference is market/holdings/packed.py. */

#ifndef P2L_PACKED_H
#define P2L_PACKED_H

#include "internal.h"
#include "generated/numbers.h"

enum { P2L_PACKED_KEY = 81, P2L_PACKED_ENTRY_MAX = 96 };

/* One set: the kind of its rows, and the widths of an entry's key and value. */
struct p2l_packed {
    struct p2l_span prefix;
    size_t key_width, value_width;
};

/* The entries of a page; 0 if the row cannot be read. */
int p2l_packed_entries(const struct p2l_packed *set, struct p2l_span row, struct p2l_span *entries);
/* Writes a page, or deletes it if there are no entries. P2L_OK or P2L_NO_MEMORY. */
int p2l_packed_write(struct p2l_state *state, const uint8_t page[P2L_PACKED_KEY], const uint8_t *entries, size_t size);
/* 1 with the value of a key; 0 if it is absent; -1 if its page cannot be read. */
int p2l_packed_find(const struct p2l_state *state, const struct p2l_packed *set, const uint8_t *key, const uint8_t **value);
/* Adds an entry, or replaces the value of its key. A page splits above `max_entries`, which is at most PACKED_MAX_ENTRIES.
 * P2L_MALFORMED, with nothing written, if its page cannot be read. */
int p2l_packed_add(struct p2l_state *state, const struct p2l_packed *set, const uint8_t *entry, size_t max_entries);

#endif
