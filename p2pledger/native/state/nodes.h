/* The nodes of the state tree, for the files of this folder. tree.c explains them. */

#ifndef P2L_NODES_H
#define P2L_NODES_H

#include "allocator.h"
#include "internal.h"
#include "state/memo.h"
#include "state/pages.h"

#include <stdatomic.h>
#include <stdlib.h>

enum { LEAF = 0x8000 }; /* in `mark` of a leaf, together with the width of its key; a fork's mark is its bit */
enum { LARGE = 255 };   /* in `extra` of a large leaf */

struct p2l_node {
    _Atomic uint32_t references;
    uint16_t mark;
    uint8_t hashed;
    uint8_t extra; /* in a leaf the size of its value, or LARGE; in a fork, bits 31 to 38 of the bytes below it */
};

struct fork {
    struct p2l_node node;
    uint8_t hash[32];
    struct p2l_node *child[2];
    union {
        /* The rows in the upper half, then the low 31 bits of the bytes of their keys and values, then a zero bit. In the top
         * of a page it is the address of its p2l_page plus one. One word, since a shared fork may become a top. */
        uint64_t below;
        struct p2l_node *waiting; /* in p2l_nodes_release, when the fork is dead */
    };
};

/* The key and then the value follow this head. The head of a small leaf is its node alone. */
struct large_leaf {
    struct p2l_node node;
    uint8_t hash[32];
    uint32_t value_size;
};

/* One allocation of a state's cache of instructions. */
struct trade_chunk {
    struct trade_chunk *previous;
    uint64_t words[];
};

struct p2l_state {
    struct p2l_node *tops[P2L_TABLES];
    uint64_t counts[P2L_TABLES];
    uint8_t widths[P2L_TABLES];
    /* The tree over the tables as of the last p2l_state_hash, so that only the paths of changed tables are hashed again.
     * Node 1 is the root, node i has the children 2i and 2i + 1, and table t is leaf P2L_TABLES + t. */
    uint8_t has_summit, table_roots[P2L_TABLES][32], summit[2 * P2L_TABLES][32];
    struct p2l_cache *cache; /* nullptr if all rows stay in memory */
    int64_t dirtied_bytes;   /* the memory of the rows that it and its ancestors added, and of the pages that they changed */
    struct p2l_store store;
    struct p2l_memo *memo;            /* nullptr unless its writer has lent it one */
    struct p2l_trade_cache *trades;   /* nullptr unless rows of instructions wait there (trade_cache.h) */
    struct trade_chunk *trade_chunks; /* all memory of that cache, the newest first */
};

static inline void trade_cache_free(struct p2l_state *state)
{
    while (state->trade_chunks != nullptr) {
        struct trade_chunk *chunk = state->trade_chunks;
        state->trade_chunks = chunk->previous;
        free(chunk);
    }
    state->trades = nullptr;
}

static inline int is_leaf(const struct p2l_node *node)
{
    return node->mark & LEAF;
}

static inline struct fork *as_fork(const struct p2l_node *node)
{
    return (struct fork *)node;
}

static inline int is_small_leaf(const struct p2l_node *node)
{
    return is_leaf(node) && node->extra != LARGE;
}

static inline size_t leaf_head_size(int is_large)
{
    return is_large ? sizeof(struct large_leaf) : sizeof(struct p2l_node);
}

static inline uint8_t *leaf_key(const struct p2l_node *leaf)
{
    return (uint8_t *)leaf + leaf_head_size(leaf->extra == LARGE);
}

static inline size_t leaf_width(const struct p2l_node *leaf)
{
    P2L_ASSERT(is_leaf(leaf));
    return leaf->mark & ~(unsigned)LEAF;
}

static inline struct p2l_span leaf_value(const struct p2l_node *leaf)
{
    size_t size = leaf->extra == LARGE ? ((const struct large_leaf *)leaf)->value_size : leaf->extra;
    return (struct p2l_span){leaf_key(leaf) + leaf_width(leaf), size};
}

/* Bytes of the key and the value. */
static inline size_t leaf_row_size(const struct p2l_node *leaf)
{
    return leaf_width(leaf) + leaf_value(leaf).size;
}

/* Of a fork or a large leaf. */
static inline uint8_t *kept_hash(const struct p2l_node *node)
{
    P2L_ASSERT(!is_small_leaf(node));
    return is_leaf(node) ? ((struct large_leaf *)node)->hash : as_fork(node)->hash;
}

/* The page whose top this node is, or nullptr. */
static inline struct p2l_page *page_of(const struct p2l_node *node)
{
    uint64_t below = is_leaf(node) ? 0 : __atomic_load_n(&as_fork(node)->below, __ATOMIC_ACQUIRE);
    return below & 1 ? (struct p2l_page *)(uintptr_t)(below - 1) : nullptr;
}

/* A load sets child[1] last. */
static inline int fork_is_cold(const struct p2l_node *fork)
{
    P2L_ASSERT(!is_leaf(fork));
    return __builtin_expect(__atomic_load_n(&as_fork(fork)->child[1], __ATOMIC_ACQUIRE) == nullptr, 0);
}

/* Adds the rows and bytes of a leaf, or of a fork that has its hash. */
static inline void size_add(const struct p2l_node *node, uint64_t *rows, uint64_t *bytes)
{
    if (is_leaf(node)) {
        *rows += 1;
        *bytes += leaf_row_size(node);
    } else {
        uint64_t below = __atomic_load_n(&as_fork(node)->below, __ATOMIC_ACQUIRE);
        if (below & 1)
            below = page_of(node)->below;
        *rows += below >> 32;
        *bytes += (uint64_t)node->extra << 31 | (uint32_t)below >> 1;
    }
}

static inline void fork_set_size(struct fork *fork, uint64_t rows, uint64_t bytes)
{
    fork->below = rows << 32 | (uint32_t)(bytes << 1);
    fork->node.extra = (uint8_t)(bytes >> 31);
}

static inline void fork_measure(struct fork *fork)
{
    uint64_t rows = 0, bytes = 0;
    size_add(fork->child[0], &rows, &bytes);
    size_add(fork->child[1], &rows, &bytes);
    fork_set_size(fork, rows, bytes);
}

/* A fork without a hash. The caller sets its children. */
static inline struct fork *fork_make(struct p2l_store *store, unsigned bit)
{
    struct fork *fork = p2l_store_take(store, sizeof *fork);
    if (fork == nullptr)
        return nullptr;
    atomic_init(&fork->node.references, 1);
    fork->node.mark = (uint16_t)bit;
    fork->node.hashed = 0;
    fork_set_size(fork, 0, 0);
    return fork;
}

static inline size_t leaf_memory_size(const struct p2l_node *leaf)
{
    return leaf_head_size(leaf->extra == LARGE) + leaf_row_size(leaf);
}

static inline void leaf_free(struct p2l_store *store, struct p2l_node *leaf)
{
    p2l_store_put(store, leaf, leaf_memory_size(leaf));
}

static inline struct p2l_node *leaf_make(struct p2l_store *store, const uint8_t *key, size_t width, const uint8_t *value,
                                         size_t size, int is_large)
{
    struct p2l_node *leaf = p2l_store_take(store, leaf_head_size(is_large) + width + size);
    if (leaf == nullptr)
        return nullptr;
    P2L_ASSERT(width > 0 && width <= P2L_KEY_WIDTH_MAX);
    P2L_ASSERT(is_large || size < LARGE);
    atomic_init(&leaf->references, 1);
    leaf->mark = (uint16_t)(LEAF | width);
    leaf->hashed = !is_large;
    leaf->extra = is_large ? LARGE : (uint8_t)size;
    if (is_large)
        ((struct large_leaf *)leaf)->value_size = (uint32_t)size;
    memcpy(leaf_key(leaf), key, width);
    if (size > 0)
        memcpy(leaf_key(leaf) + width, value, size);
    return leaf;
}

/* For a large leaf. */
static inline struct p2l_message leaf_message(struct p2l_node *leaf)
{
    leaf->hashed = 1;
    return (struct p2l_message){leaf_key(leaf), leaf_row_size(leaf), kept_hash(leaf)};
}

/* node_hashes.c. Hashes forks whose children count as `hashed`, and with them their small leaves; nullptr is skipped. */
void p2l_forks_hash(struct p2l_node *const *forks, size_t count, unsigned table);
/* Computes all hashes that are missing in these subtrees. 0: no memory; leaves may have got theirs. */
int p2l_gaps_fill(struct p2l_node *const *tops, size_t count, unsigned table);

/* nodes.c. Gives up one reference to each node, and frees those that nobody holds then. */
void p2l_nodes_release(struct p2l_store *store, struct p2l_node *const *nodes, size_t count);
static inline void p2l_node_release(struct p2l_store *store, struct p2l_node *node)
{
    p2l_nodes_release(store, &node, 1);
}
/* Empties a store, and charges its net allocations to the cache, if there is one. */
void p2l_store_settle(struct p2l_store *store, struct p2l_cache *cache);
/* Makes a hashed fork the top of a page. `fields` has the cache, location, memory, table and level. 0: no memory. */
int p2l_page_attach(struct p2l_store *store, struct fork *top, struct p2l_page fields);
/* These two need the queue's lock. */
void p2l_page_enqueue(struct p2l_page *page);
void p2l_page_dequeue(struct p2l_page *page);

/* page_format.c. Appends a node's encoding, down to the tops of pages. If `is_opened`, the node itself is encoded with its
 * children even if it is a top. Adds to the memory, level and oldest segment in `fields`. 0: no memory. */
int p2l_page_encode(const struct p2l_node *node, int is_opened, struct p2l_page_buffer *out, struct p2l_page *fields);
/* Takes one node from the start of the bytes. Only its cold forks have hashes. Returns 0, EBADMSG or ENOMEM. */
int p2l_page_decode(struct p2l_cache *cache, unsigned table, struct p2l_store *store, struct p2l_span *bytes,
                    struct p2l_node **node);

/* page_cache.c. Loads and verifies different cold forks of one table. 0 if the cache has failed. */
enum { P2L_MAX_LOADS = 32 };
int p2l_pages_load(const struct p2l_node *const *tops, size_t count);

#endif
