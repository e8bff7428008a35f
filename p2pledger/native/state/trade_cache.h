/* The write-back cache for the rows of instructions (trade_cache.c). A branch has one from its first such write on.
 *
 * Packing takes the loose rows of open members and new instructions out of the tree again. So they wait here instead, and
 * p2l_trades_pack reads them from here. A new instruction's own row stands in the tree, which thus always knows whether an
 * instruction exists.
 *
 * The cache changes no result. trade_rows.h reads through it. Any other access to LEGS or AFFIRMATIONS, a scan over several
 * instructions, and hashing need p2l_trade_cache_write_back first. Spans into the cache are valid until then. */

#ifndef P2L_TRADE_CACHE_H
#define P2L_TRADE_CACHE_H

#include "state/trade_records.h"

enum p2l_residence {
    P2L_NOT_WRITTEN, /* or all writes were undone */
    P2L_IN_CACHE,
    P2L_IN_TREE, /* It stays there, because a journal may have noted its stored rows. */
};

/* The rows of LEGS and AFFIRMATIONS under one identifier. */
struct p2l_cached_instruction {
    uint8_t id[32];
    enum p2l_residence residence;
    uint64_t number;          /* of its record; 0 if it has none */
    struct p2l_span row;      /* its own, if it has a record */
    struct p2l_member member; /* only its identifier, legs and affirmations */
};

/* nullptr unless it is P2L_IN_CACHE. */
struct p2l_cached_instruction *p2l_trade_cache_find(const struct p2l_state *state, const uint8_t id[32]);
/* Finds or adds an entry, which is nullptr if the cache is full. P2L_OK or P2L_NO_MEMORY, like the other functions. */
int p2l_trade_cache_add(struct p2l_state *state, const uint8_t id[32], struct p2l_cached_instruction **cached);
/* The entries in the order in which they were added; nullptr after the last. */
struct p2l_cached_instruction *p2l_trade_cache_at(const struct p2l_state *state, size_t index);

/* Memory that lives as long as the cache; nullptr if there is none. */
void *p2l_trade_cache_allocate(struct p2l_state *state, size_t size);
/* Replaces a span by a copy in such memory. */
int p2l_trade_cache_keep(struct p2l_state *state, struct p2l_span *span);
/* The same for a member's legs and affirmations. */
int p2l_trade_cache_keep_member(struct p2l_state *state, struct p2l_member *member);

/* Whether an entry can take a write. The data of `value` is nullptr for a deletion. */
int p2l_cached_can_write(const struct p2l_cached_instruction *cached, unsigned table, const uint8_t *key, struct p2l_span value);
/* The data of `old` is nullptr if there was no such row. */
int p2l_cached_write(struct p2l_state *state, struct p2l_cached_instruction *cached, unsigned table, const uint8_t *key,
                     struct p2l_span value, struct p2l_span *old);
/* Moves one entry's rows into the tree. */
int p2l_cached_write_back(struct p2l_state *state, struct p2l_cached_instruction *cached);

/* Moves all rows into the tree, and frees the cache. */
int p2l_trade_cache_write_back(struct p2l_state *state);

#endif
