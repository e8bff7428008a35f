/* The state tree (docs/reference/protocol/state.md): 64 Merkle crit-bit trees with versions that share what did not
 * change.
 *
 * A leaf is a key with its value. A fork at bit b has below it exactly the keys that agree on their first b bits,
 * those with bit b = 0 in child[0], the others in child[1]. Bits grow on every path downwards: no path is longer
 * than a key has bits (P2L_DEPTH_MAX), whatever keys somebody chooses.
 *
 * Versions. Nodes count their references, from forks above and from tops of states. A writer may change a node in
 * place if every reference on the way from its own top down to it is the only one: then nobody else can reach it.
 * Otherwise it copies the node, which gives each child one reference more, and goes on below with the copy. A new
 * branch shares the tops of its parent, so the first write copies one path and later ones find it their own.
 *
 * Threads. Counting is atomic; a thread that finds the count at 1 (acquire) sees all that former holders did
 * (release). A state on which p2l_state_hash was called last has all hashes: nobody writes to its nodes any more but
 * to their counts, so any number of threads may read it, branch from it and release it.
 *
 * Hashes. A fork keeps its own hash, if `hashed` says so. It is missing only on paths that were written since the last
 * p2l_state_hash (a large p2l_state_change hashes most of what it writes itself), where it is missing it is missing in all
 * nodes above, and such a node is always reachable from one branch only. Writing a path touches what hangs beside it in
 * any case, to count references: so that is where the hashes of the neighbours cost nothing.
 *
 * Leaves. Most rows are short, and a hash would add a third to them. So a small leaf keeps none: it is hashed again with
 * the fork above it, and always counts as `hashed`. A large leaf keeps its hash like a fork, which bounds that extra work.
 *
 * Sizes. A fork that has its hash also knows the rows below it and their bytes, so the size of any prefix costs one path.
 *
 * Cache lines are what a large tree costs: nearly every node is far away. A fork fills exactly one, and a copy touches
 * three: the old fork, the new one, and the child that both have.
 *
 * Pages (pages.h). A fork's children may be on disk, so `fork_open` precedes every step down, except below own forks.
 *
 * Memory comes from allocator.h: a state keeps some free nodes of each size at hand for its writer. */

#include "state/nodes.h"

#include "generated/numbers.h"

/* Nodes --------------------------------------------------------------------------------------------------------- */

static struct p2l_node *leaf_new(struct p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value,
                                 size_t size)
{
    return leaf_make(&state->store, key, state->widths[table], value, size, size >= LARGE);
}

static int leaf_has_value(const struct p2l_node *leaf, const uint8_t *value, size_t size)
{
    struct p2l_span own = leaf_value(leaf);
    return own.size == size && (size == 0 || memcmp(own.data, value, size) == 0);
}

static inline void node_retain(struct p2l_node *node)
{
    P2L_ASSERT(node->references > 0);
    atomic_fetch_add_explicit(&node->references, 1, memory_order_relaxed);
}

/* The top of a page counts as shared: with the disk. */
static inline int node_shared(struct p2l_node *node)
{
    return atomic_load_explicit(&node->references, memory_order_acquire) != 1 || page_of(node) != nullptr;
}

/* Loads the children of a cold fork. 0 if the cache has failed. */
static inline int fork_open(const struct p2l_node *fork)
{
    return !fork_is_cold(fork) || p2l_pages_load((const struct p2l_node *[]){fork}, 1);
}

/* The first (side 0) or last leaf of a subtree. nullptr if it is empty or unreadable. */
static const struct p2l_node *outer_leaf(const struct p2l_node *node, int side)
{
    while (node != nullptr && !is_leaf(node))
        node = fork_open(node) ? as_fork(node)->child[side] : nullptr;
    return node;
}

/* An own fork like this one, which is shared. It is going to change, so it has no hash. */
static struct fork *fork_copy(struct p2l_state *state, const struct fork *fork)
{
    const struct p2l_page *page = page_of(&fork->node);
    struct fork *copy = fork_open(&fork->node) ? fork_make(&state->store, fork->node.mark) : nullptr;
    if (copy == nullptr)
        return nullptr;
    if (page != nullptr)
        state->dirtied_bytes += page->memory_bytes;
    memcpy(copy->child, fork->child, sizeof copy->child);
    return copy;
}

/* Makes the fork in the slot, which is reached over own forks only, an own one that is going to change. */
static struct fork *fork_own(struct p2l_state *state, struct p2l_node **slot)
{
    struct p2l_node *node = *slot;
    if (node_shared(node)) {
        struct fork *copy = fork_copy(state, as_fork(node));
        if (copy == nullptr)
            return nullptr;
        for (int side = 0; side < 2; side++)
            node_retain(copy->child[side]);
        *slot = &copy->node;
        p2l_node_release(&state->store, node);
    }
    P2L_ASSERT(!node_shared(*slot) && !fork_is_cold(*slot));
    (*slot)->hashed = 0;
    return as_fork(*slot);
}

/* Keys ---------------------------------------------------------------------------------------------------------- */

static inline int key_bit(const uint8_t *key, unsigned bit)
{
    return key[bit >> 3] >> (7 - (bit & 7)) & 1;
}

/* A call of memcmp would take as long as a lookup in the memo. */
static inline int keys_equal(const uint8_t *one, const uint8_t *other, size_t width)
{
    if (width < 16)
        return memcmp(one, other, width) == 0;
    for (size_t at = 0; at + 16 < width; at += 16)
        if (memcmp(one + at, other + at, 16) != 0)
            return 0;
    return memcmp(one + width - 16, other + width - 16, 16) == 0;
}

/* The number of the first bit in which two keys differ, or -1. */
static int first_difference(const uint8_t *one, const uint8_t *other, size_t width)
{
    size_t i = 0;
    while (i + 8 <= width && memcmp(one + i, other + i, 8) == 0)
        i += 8;
    for (; i < width; i++) {
        unsigned difference = one[i] ^ other[i];
        if (difference) {
            int bit = (int)(8 * i);
            for (; !(difference & 0x80); difference <<= 1)
                bit++;
            return bit;
        }
    }
    return -1;
}

/* The leaf at which the path of the key ends. nullptr if it is unreadable. */
static const struct p2l_node *nearest_leaf(const struct p2l_node *node, const uint8_t *key)
{
    for (; !is_leaf(node); node = as_fork(node)->child[key_bit(key, node->mark)])
        if (!fork_open(node))
            return nullptr;
    return node;
}

/* Walks only the forks that were written since they were measured. */
static uint64_t leaves_count(const struct p2l_node *top)
{
    const struct p2l_node *waiting[P2L_DEPTH_MAX + 1];
    size_t depth = 0;
    uint64_t count = 0, bytes = 0;
    waiting[depth++] = top;
    while (depth > 0) {
        const struct p2l_node *node = waiting[--depth];
        for (; !is_leaf(node) && !node->hashed; node = as_fork(node)->child[0])
            waiting[depth++] = as_fork(node)->child[1];
        size_add(node, &count, &bytes);
    }
    return count;
}

/* States -------------------------------------------------------------------------------------------------------- */

struct p2l_state *p2l_state_create(const uint8_t widths[P2L_TABLES])
{
    struct p2l_state *state = p2l_allocate(sizeof *state);
    if (state == nullptr)
        return nullptr;
    memset(state, 0, sizeof *state);
    memcpy(state->widths, widths, sizeof state->widths);
    return state;
}

struct p2l_state *p2l_state_branch(const struct p2l_state *state)
{
    struct p2l_state *branch = p2l_allocate(sizeof *branch);
    if (branch == nullptr)
        return nullptr;
    memcpy(branch, state, offsetof(struct p2l_state, store));
    memset(&branch->store, 0, sizeof branch->store);
    branch->memo = nullptr;
    branch->trades = nullptr;
    branch->trade_chunks = nullptr;
    for (int table = 0; table < P2L_TABLES; table++)
        if (branch->tops[table] != nullptr)
            node_retain(branch->tops[table]);
    return branch;
}

void p2l_state_free(struct p2l_state *state)
{
    if (state == nullptr)
        return;
    for (int table = 0; table < P2L_TABLES; table++)
        if (state->tops[table] != nullptr)
            p2l_node_release(&state->store, state->tops[table]);
    p2l_store_settle(&state->store, state->cache);
    trade_cache_free(state);
    free(state);
}

unsigned p2l_state_width(const struct p2l_state *state, unsigned table)
{
    return state->widths[table];
}

uint64_t p2l_state_count(const struct p2l_state *state, unsigned table)
{
    return state->counts[table];
}

/* The memo (memo.h) --------------------------------------------------------------------------------------------- */

enum { KIND_UNKNOWN, KIND_EMPTY, KIND_USED };

static const struct p2l_node *prefix_subtree(const struct p2l_state *state, unsigned table, const uint8_t *prefix,
                                             size_t size);

void p2l_state_lend_memo(struct p2l_state *state, struct p2l_memo *memo, uint64_t tables)
{
    if (memo != nullptr && state->memo != memo) {
        memset(memo->leaves, 0, sizeof memo->leaves);
        memset(memo->absent_from, 0, sizeof memo->absent_from);
        memset(memo->shared_kinds, KIND_UNKNOWN, sizeof memo->shared_kinds);
        memset(memo->has_account, 0, sizeof memo->has_account);
        for (unsigned table = 0; table < P2L_TABLES; table++)
            if (state->widths[table] < P2L_MEMO_KEY_MIN || state->widths[table] > P2L_MEMO_KEY_MAX)
                tables &= ~(UINT64_C(1) << table);
        memo->tables = tables;
        memo->record_number = 0;
    }
    state->memo = memo;
}

struct p2l_resolved_account *p2l_memo_account(const struct p2l_state *state, const uint8_t id[32])
{
    struct p2l_memo *memo = state->memo;
    struct p2l_resolved_account *account;
    size_t slot;
    if (memo == nullptr)
        return nullptr;
    slot = (size_t)((p2l_load64(id) ^ p2l_load64(id + 24)) * UINT64_C(0x9e3779b97f4a7c15) >> (64 - P2L_MEMO_ACCOUNT_BITS));
    account = &memo->accounts[slot];
    if (!memo->has_account[slot] || memcmp(account->id, id, 32) != 0) {
        memo->has_account[slot] = 1;
        memcpy(account->id, id, 32);
        account->has_flags = account->has_owner = account->has_customer = 0;
    }
    return account;
}

/* Whether the memo knows that no key has the first byte of this one. */
static inline int memo_lacks_kind(const struct p2l_state *state, unsigned table, const uint8_t *key)
{
    uint8_t *kind;
    if (table != SHARED || state->memo == nullptr)
        return 0;
    kind = &state->memo->shared_kinds[key[0]];
    if (*kind == KIND_UNKNOWN)
        *kind = prefix_subtree(state, table, key, 1) == nullptr ? KIND_EMPTY : KIND_USED;
    return *kind == KIND_EMPTY;
}

/* Precedes a write to keys with this prefix. No bulk path changes accounts, so forgetting them all costs nothing. */
static inline void memo_before_write(const struct p2l_state *state, unsigned table, const uint8_t *key, size_t size)
{
    if (state->memo == nullptr)
        return;
    if (table == SHARED && size > 0)
        state->memo->shared_kinds[key[0]] = KIND_USED;
    if (table == ACCOUNTS || table == OWNERS || table == ORDERS_OVER || (table == SHARED && (size == 0 || key[0] == SUB_ACCOUNT)))
        memset(state->memo->has_account, 0, sizeof state->memo->has_account);
}

static inline int has_memo(const struct p2l_state *state, unsigned table)
{
    return state->memo != nullptr && (state->memo->tables >> table & 1);
}

/* Equal keys of different tables have different slots, since a leaf does not know its table. */
static inline size_t memo_slot(const struct p2l_state *state, unsigned table, const uint8_t *key)
{
    uint64_t first, second, last;
    memcpy(&first, key, 8);
    memcpy(&second, key + 8, 8);
    memcpy(&last, key + state->widths[table] - 8, 8);
    return (size_t)((first + 3 * second + 5 * (last ^ last >> 32)) * UINT64_C(0x9e3779b97f4a7c15) >> (64 - P2L_MEMO_BITS)) ^ table;
}

/* Notes the leaf that has this key now, or with nullptr that there is none. */
static inline void memo_note(const struct p2l_state *state, unsigned table, const uint8_t *key, const struct p2l_node *leaf)
{
    struct p2l_memo *memo = state->memo;
    size_t slot;
    if (!has_memo(state, table))
        return;
    slot = memo_slot(state, table, key);
    memo->leaves[slot] = leaf;
    slot %= P2L_MEMO_ABSENCES;
    if (leaf == nullptr) {
        memo->absent_from[slot] = (uint8_t)(1 + table);
        memcpy(memo->absent_keys[slot], key, state->widths[table]);
    } else if (memo->absent_from[slot] == 1 + table && keys_equal(memo->absent_keys[slot], key, state->widths[table])) {
        memo->absent_from[slot] = 0;
    }
}

/* Whether the memo knows the key. `leaf` is nullptr if it is absent. */
static inline int memo_find(const struct p2l_state *state, unsigned table, const uint8_t *key, const struct p2l_node **leaf)
{
    const struct p2l_memo *memo = state->memo;
    const size_t width = state->widths[table];
    size_t slot;
    if (!has_memo(state, table))
        return 0;
    slot = memo_slot(state, table, key);
    *leaf = memo->leaves[slot];
    if (*leaf != nullptr && leaf_width(*leaf) == width && keys_equal(leaf_key(*leaf), key, width))
        return 1;
    *leaf = nullptr;
    slot %= P2L_MEMO_ABSENCES;
    return memo->absent_from[slot] == 1 + table && keys_equal(memo->absent_keys[slot], key, width);
}

/* Single rows --------------------------------------------------------------------------------------------------- */

int p2l_state_get(const struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_span *value)
{
    const struct p2l_node *leaf;
    if (state->tops[table] == nullptr || memo_lacks_kind(state, table, key))
        return 0;
    if (!memo_find(state, table, key, &leaf)) {
        if ((leaf = nearest_leaf(state->tops[table], key)) == nullptr)
            return 0;
        if (!keys_equal(leaf_key(leaf), key, state->widths[table]))
            leaf = nullptr;
        memo_note(state, table, key, leaf);
    }
    if (leaf != nullptr)
        *value = leaf_value(leaf);
    return leaf != nullptr;
}

/* Each step of a search waits for a node, then for a byte of the key. A write that follows the noted sides waits less. */
int p2l_state_locate(const struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_path *path,
                     struct p2l_span *value)
{
    const struct p2l_node *node = state->tops[table];
    for (uint8_t *sides = path->sides; node != nullptr && !is_leaf(node); sides++) {
        const int side = key_bit(key, node->mark);
        node = fork_open(node) ? as_fork(node)->child[side] : nullptr;
        *sides = (uint8_t)side;
    }
    P2L_ASSERT(node == nullptr || leaf_width(node) == state->widths[table]);
    path->table = table;
    path->key = key;
    path->leaf = node;
    path->is_there = node != nullptr && keys_equal(leaf_key(node), key, state->widths[table]);
    if (path->is_there)
        *value = leaf_value(node);
    return path->is_there;
}

/* The key is not there, and the table is not empty. */
static int insert(struct p2l_state *state, const struct p2l_path *path, const uint8_t *value, size_t size)
{
    const unsigned table = path->table;
    const uint8_t *key = path->key, *sides = path->sides;
    int difference = first_difference(leaf_key(path->leaf), key, state->widths[table]), side;
    struct p2l_node **slot = &state->tops[table], *fresh = leaf_new(state, table, key, value, size);
    struct fork *fork = fresh == nullptr ? nullptr : fork_make(&state->store, (unsigned)difference);

    if (fork == nullptr) {
        if (fresh != nullptr)
            leaf_free(&state->store, fresh);
        return P2L_NO_MEMORY;
    }
    while (!is_leaf(*slot) && (*slot)->mark < difference) {
        struct fork *own = fork_own(state, slot);
        if (own == nullptr) {
            /* The copies made so far hold the same rows; only their hashes will be computed again. */
            leaf_free(&state->store, fresh);
            p2l_store_put(&state->store, fork, sizeof *fork);
            return P2L_NO_MEMORY;
        }
        slot = &own->child[*sides++];
    }
    P2L_ASSERT(difference >= 0);
    P2L_ASSERT(is_leaf(*slot) || (*slot)->mark > difference);
    side = key_bit(key, (unsigned)difference);
    state->dirtied_bytes += (int64_t)(sizeof *fork + leaf_memory_size(fresh));
    fork->child[side] = fresh;
    fork->child[!side] = *slot;
    *slot = &fork->node;
    state->counts[table]++;
    memo_note(state, table, leaf_key(fresh), fresh);
    return P2L_OK;
}

/* Gives the leaf in the slot, reached over own forks only, another value. */
static int leaf_change(struct p2l_state *state, unsigned table, struct p2l_node **slot, const uint8_t *value,
                       size_t size)
{
    struct p2l_node *leaf = *slot, *fresh;
    size_t width = state->widths[table];
    if (leaf_value(leaf).size == size && !node_shared(leaf)) {
        if (size > 0)
            memcpy(leaf_key(leaf) + width, value, size);
        leaf->hashed = leaf->extra != LARGE;
        return P2L_OK;
    }
    fresh = leaf_new(state, table, leaf_key(leaf), value, size);
    if (fresh == nullptr)
        return P2L_NO_MEMORY;
    state->dirtied_bytes += (int64_t)size - (int64_t)leaf_value(leaf).size;
    p2l_node_release(&state->store, *slot);
    *slot = fresh;
    memo_note(state, table, leaf_key(fresh), fresh);
    return P2L_OK;
}

int p2l_state_put_at(struct p2l_state *state, const struct p2l_path *path, const uint8_t *value, size_t size)
{
    struct p2l_node **slot = &state->tops[path->table];

    memo_before_write(state, path->table, path->key, state->widths[path->table]);
    if (path->leaf == nullptr) {
        if (*slot != nullptr)
            return P2L_NO_MEMORY; /* the path is unreadable */
        *slot = leaf_new(state, path->table, path->key, value, size);
        if (*slot == nullptr)
            return P2L_NO_MEMORY;
        state->dirtied_bytes += (int64_t)(sizeof(struct fork) + leaf_memory_size(*slot));
        state->counts[path->table] = 1;
        memo_note(state, path->table, path->key, *slot);
        return P2L_OK;
    }
    if (!path->is_there)
        return insert(state, path, value, size);
    if (leaf_has_value(path->leaf, value, size))
        return P2L_OK;
    for (const uint8_t *side = path->sides; !is_leaf(*slot); side++) {
        struct fork *own = fork_own(state, slot);
        if (own == nullptr)
            return P2L_NO_MEMORY;
        slot = &own->child[*side];
    }
    P2L_ASSERT(*slot == path->leaf);
    return leaf_change(state, path->table, slot, value, size);
}

int p2l_state_put(struct p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
{
    struct p2l_path path;
    struct p2l_span old;
    p2l_state_locate(state, table, key, &path, &old);
    return p2l_state_put_at(state, &path, value, size);
}

/* Many rows at once --------------------------------------------------------------------------------------------- */

/* Loads the cold forks at which searches wait. Together their hashes fill the lanes of the processor. */
static int searches_load(const struct p2l_search *searches, size_t count)
{
    for (size_t i = 0; i < count;) {
        const struct p2l_node *tops[P2L_MAX_LOADS];
        size_t found = 0;
        for (; i < count && found < P2L_MAX_LOADS; i++) {
            size_t first = 0;
            if (is_leaf(searches[i].node) || !fork_is_cold(searches[i].node))
                continue;
            for (tops[found] = searches[i].node; tops[first] != tops[found];)
                first++;
            found += first == found;
        }
        if (found > 0 && !p2l_pages_load(tops, found))
            return 0;
    }
    return 1;
}

/* In a large table nearly every step of a path waits for memory. Many paths are walked a step at a time in turns, and
 * each node is asked for one turn before it is looked at. */
static inline void search(const struct p2l_state *state, unsigned table, struct p2l_search *searches, size_t count,
                          int with_neighbours)
{
    size_t width = state->widths[table], walking = count;
    for (size_t i = 0; i < count; i++) {
        searches[i].node = state->tops[table];
        searches[i].value.data = nullptr;
        searches[i].value.size = 0;
    }
    if (state->tops[table] == nullptr)
        return;
    while (walking > 0) {
        size_t cold = 0;
        walking = 0;
        for (size_t i = 0; i < count; i++) {
            const struct p2l_node *node = searches[i].node;
            if (is_leaf(node))
                continue;
            walking++;
            if (fork_is_cold(node)) {
                cold++;
                continue;
            }
            if (with_neighbours)
                __builtin_prefetch(as_fork(node)->child[!key_bit(searches[i].key, node->mark)], 0, 2);
            node = as_fork(node)->child[key_bit(searches[i].key, node->mark)];
            __builtin_prefetch(node);
            searches[i].node = node;
        }
        if (cold > 0 && cold == walking && !searches_load(searches, count))
            return;
    }
    for (size_t i = 0; i < count; i++) {
        const struct p2l_node *leaf = searches[i].node;
        if (i + 8 < count)
            __builtin_prefetch((const uint8_t *)searches[i + 8].node + 64);
        if (keys_equal(leaf_key(leaf), searches[i].key, width))
            searches[i].value = leaf_value(leaf);
        memo_note(state, table, searches[i].key, searches[i].value.data != nullptr ? leaf : nullptr);
    }
}

void p2l_state_search(const struct p2l_state *state, unsigned table, struct p2l_search *searches, size_t count)
{
    search(state, table, searches, count, 0);
}

void p2l_state_prefetch(const struct p2l_state *state, unsigned table, struct p2l_search *searches, size_t count)
{
    search(state, table, searches, count, 1);
}

/* One change on its way down. `window` holds 64 bits of its key, from a byte on that its group knows. */
struct item {
    uint64_t window;
    uint32_t change;
};

/* The changes that go through one child of a fork: those from `begin` until `end`. If it is borrowed, the fork holds no
 * reference to it; what does is the fork of which that fork is a copy. */
struct group {
    struct fork *above;
    struct p2l_node *node; /* the child */
    uint32_t begin, end;
    uint16_t window_at;
    uint8_t side, borrowed;
};

static uint64_t key_window(const uint8_t *key, size_t width, size_t at)
{
    uint8_t bytes[8] = {0};
    memcpy(bytes, key + at, width - at < 8 ? width - at : 8);
    return (uint64_t)p2l_load32(bytes) << 32 | p2l_load32(bytes + 4);
}

/* Those with bit 0 first; returns where those with bit 1 begin. Without branches: the bits are random. */
static uint32_t items_part(struct item *items, uint32_t begin, uint32_t end, unsigned bit)
{
    uint32_t middle = begin;
    for (uint32_t i = begin; i < end; i++) {
        struct item item = items[i];
        items[i] = items[middle];
        items[middle] = item;
        middle += !(item.window >> (63 - bit) & 1);
    }
    return middle;
}

/* References to be taken. An atomic instruction waits until all that was written before it has arrived in memory, so
 * they are taken in runs, apart from the copying. */
enum { RETAINS = 64 };
struct retains {
    size_t count;
    struct p2l_node *nodes[RETAINS];
};

static void retains_do(struct retains *retains)
{
    for (size_t i = 0; i < retains->count; i++)
        node_retain(retains->nodes[i]);
    retains->count = 0;
}

/* What was written below one node, as it is hashed: large leaves, and forks level by level from the top. If there is no room for
 * all forks, or a neighbour of one has no hash itself, the forks are left to p2l_state_hash. */
enum { SUBTREE = 256, TRAIL_FORKS = 20 * SUBTREE };
struct trail {
    struct p2l_message leaves[SUBTREE];
    struct p2l_node *forks[TRAIL_FORKS];
    size_t levels[P2L_DEPTH_MAX + 2]; /* where the forks of each level begin */
    size_t leaf_count, fork_count, level_count;
    int broken;
};

static void trail_hash(struct trail *trail, unsigned table)
{
    const uint8_t tag[2] = {0x02, (uint8_t)table};
    p2l_sha256_messages(tag, 2, trail->leaves, trail->leaf_count);
    if (trail->broken)
        return;
    trail->levels[trail->level_count] = trail->fork_count;
    for (size_t level = trail->level_count; level-- > 0;)
        p2l_forks_hash(trail->forks + trail->levels[level], trail->levels[level + 1] - trail->levels[level], table);
}

/* All paths go down together, level by level, so every fork is met and copied once, and what comes next can be asked
 * for ahead of time. A copy takes references to those children only that stay as they are; the others it borrows until
 * their own copies take their places. What is borrowed lives because the topmost copied nodes (`replaced`) are not
 * released before the end. */
struct walk {
    struct p2l_state *state;
    unsigned table;
    const struct p2l_change *changes;
    struct item *items;
    struct group *groups, *following; /* of this level and of the next */
    size_t group_count;
    struct p2l_node **replaced;
    size_t replaced_count;
    struct retains retains;
    struct trail *trail;
};

/* What is still borrowed is held from here on. */
static void groups_retain(const struct group *groups, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (groups[i].borrowed)
            node_retain(groups[i].node);
}

/* Goes down until no group has more than `most` changes; with 0 to the leaves. */
static int walk_down(struct walk *walk, uint32_t most)
{
    enum { AHEAD = 10 };
    struct p2l_state *state = walk->state;
    struct item *items = walk->items;
    size_t width = state->widths[walk->table];
    struct trail *trail = walk->trail;

    for (int finished = 0; !finished;) {
        struct group *groups = walk->groups, *following = walk->following;
        size_t count = walk->group_count, next = 0, at = 0;
        finished = 1;
        if (trail != nullptr)
            trail->levels[trail->level_count++] = trail->fork_count;
        for (; at < count; at++) {
            struct group *here = &groups[at];
            struct p2l_node **slot = &here->above->child[here->side];
            struct fork *fork = as_fork(here->node);
            uint32_t middle;
            unsigned bit;
            int copied;

            if (at + AHEAD < count) {
                const struct group *coming = &groups[at + AHEAD];
                __builtin_prefetch(coming->node, 1);
                __builtin_prefetch(&coming->above->child[coming->side], 1);
                coming -= AHEAD / 2;
                if (is_leaf(coming->node))
                    __builtin_prefetch((const uint8_t *)coming->node + P2L_LINE);
            }
            if (is_leaf(here->node)) {
                const struct p2l_change *change = &walk->changes[items[here->begin].change];
                if (!here->borrowed) {
                    if (leaf_change(state, walk->table, slot, change->value, change->size) != P2L_OK)
                        break;
                } else {
                    const uint8_t *key = leaf_key(here->node); /* that of the change, but near */
                    struct p2l_node *fresh = leaf_new(state, walk->table, key, change->value, change->size);
                    if (fresh == nullptr)
                        break;
                    *slot = fresh;
                }
                if (trail != nullptr && !(*slot)->hashed)
                    trail->leaves[trail->leaf_count++] = leaf_message(*slot);
                continue;
            }
            copied = here->borrowed || node_shared(here->node);
            if (copied) {
                fork = fork_copy(state, fork);
                if (fork == nullptr)
                    break;
                if (!here->borrowed)
                    walk->replaced[walk->replaced_count++] = here->node;
                *slot = &fork->node;
            }
            fork->node.hashed = 0;
            if (trail != nullptr && trail->fork_count < TRAIL_FORKS)
                trail->forks[trail->fork_count++] = &fork->node;
            else if (trail != nullptr)
                trail->broken = 1;
            bit = fork->node.mark;
            if (bit >= 8u * here->window_at + 64) {
                here->window_at = (uint16_t)(bit / 8);
                for (uint32_t i = here->begin; i < here->end; i++)
                    items[i].window = key_window(walk->changes[items[i].change].key, width, here->window_at);
            }
            middle = items_part(items, here->begin, here->end, bit - 8u * here->window_at);
            for (unsigned side = 0; side < 2; side++) {
                uint32_t begin = side ? middle : here->begin, end = side ? here->end : middle;
                if (begin < end) {
                    following[next++] = (struct group){fork, fork->child[side], begin, end, here->window_at,
                                                       (uint8_t)side, (uint8_t)copied};
                    finished &= end - begin <= most;
                } else if (copied) {
                    if (walk->retains.count == RETAINS)
                        retains_do(&walk->retains);
                    __builtin_prefetch(fork->child[side], 1);
                    walk->retains.nodes[walk->retains.count++] = fork->child[side];
                } else if (trail != nullptr && !fork->child[side]->hashed) {
                    trail->broken = 1; /* not so below copies: what was shared has all hashes */
                }
            }
        }
        if (at < count) {
            groups_retain(groups + at, count - at);
            groups_retain(following, next);
            return P2L_NO_MEMORY;
        }
        walk->groups = following;
        walk->following = groups;
        walk->group_count = next;
        if (next == 0)
            break;
    }
    return P2L_OK;
}

/* The changes of a group lie anywhere in their list. */
static void changes_ask(const struct walk *walk, const struct group *group)
{
    for (uint32_t i = group->begin; i < group->end; i++)
        __builtin_prefetch(&walk->changes[walk->items[i].change]);
    for (uint32_t i = group->begin; i < group->end; i++)
        __builtin_prefetch(walk->changes[walk->items[i].change].value);
}

/* The tops of the paths first, then subtree by subtree. Each is hashed at once, as long as it is in the caches. */
int p2l_state_change(struct p2l_state *state, unsigned table, const struct p2l_change *changes, size_t count)
{
    struct walk walk = {.state = state, .table = table, .changes = changes};
    struct trail *trail = nullptr;
    struct group *memory[2], *subtrees;
    struct fork top;
    size_t subtree_count;
    int status = P2L_NO_MEMORY;

    if (count == 0)
        return P2L_OK;
    P2L_ASSERT(!has_memo(state, table));
    walk.items = p2l_allocate(count * sizeof *walk.items);
    walk.groups = memory[0] = p2l_allocate(count * sizeof *walk.groups);
    walk.following = memory[1] = p2l_allocate(count * sizeof *walk.following);
    walk.replaced = p2l_allocate(count * sizeof *walk.replaced);
    subtrees = p2l_allocate(count * sizeof *subtrees);
    if (walk.items == nullptr || walk.groups == nullptr || walk.following == nullptr || walk.replaced == nullptr ||
        subtrees == nullptr)
        goto out;
    for (size_t i = 0; i < count; i++)
        walk.items[i] = (struct item){key_window(changes[i].key, state->widths[table], 0), (uint32_t)i};
    memset(&top, 0, sizeof top);
    top.child[0] = state->tops[table];
    walk.groups[0] = (struct group){&top, top.child[0], 0, (uint32_t)count, 0, 0, 0};
    walk.group_count = 1;

    status = walk_down(&walk, SUBTREE);
    subtree_count = status == P2L_OK ? walk.group_count : 0;
    memcpy(subtrees, walk.groups, subtree_count * sizeof *subtrees);
    if (subtree_count > 1)
        walk.trail = trail = p2l_allocate(sizeof *trail); /* without it they are hashed later */
    for (size_t i = 0; i < subtree_count; i++) {
        walk.groups[0] = subtrees[i];
        walk.group_count = 1;
        changes_ask(&walk, &subtrees[i]);
        if (trail != nullptr) {
            trail->leaf_count = trail->fork_count = trail->level_count = 0;
            trail->broken = 0;
        }
        status = walk_down(&walk, 0);
        if (status != P2L_OK) {
            groups_retain(subtrees + i + 1, subtree_count - i - 1);
            break;
        }
        if (trail != nullptr)
            trail_hash(trail, table);
    }
    state->tops[table] = top.child[0];
    retains_do(&walk.retains);
    for (size_t i = 0; i < walk.replaced_count; i++)
        p2l_node_release(&state->store, walk.replaced[i]);
out:
    free(walk.items);
    free(memory[0]);
    free(memory[1]);
    free(walk.replaced);
    free(subtrees);
    free(trail);
    return status;
}

/* One by one, but in the order of their keys, roughly: so the path of each is still in the caches from the one before. */
int p2l_state_insert_all(struct p2l_state *state, unsigned table, const struct p2l_change *rows, size_t count)
{
    enum { BUCKETS = 1 << 12 };
    size_t width = state->widths[table], first = 8 * width;
    uint32_t *order, starts[BUCKETS + 1] = {0};
    int status = P2L_OK;

    order = count > 1 ? p2l_allocate(count * sizeof *order) : nullptr;
    if (order != nullptr) {
        for (size_t i = 1; i < count; i++) {
            int difference = first_difference(rows[0].key, rows[i].key, width);
            if (difference >= 0 && (size_t)difference < first)
                first = (size_t)difference;
        }
        first /= 8;
        for (size_t i = 0; i < count; i++)
            starts[(key_window(rows[i].key, width, first) >> 52) + 1]++;
        for (size_t k = 0; k < BUCKETS; k++)
            starts[k + 1] += starts[k];
        for (size_t i = 0; i < count; i++)
            order[starts[key_window(rows[i].key, width, first) >> 52]++] = (uint32_t)i;
    }
    for (size_t i = 0; i < count && status == P2L_OK; i++) {
        const struct p2l_change *row = &rows[order != nullptr ? order[i] : i];
        status = p2l_state_put(state, table, row->key, row->value, row->size);
    }
    free(order);
    return status;
}

/* Takes deleted rows off the memory that waits for a checkpoint. Rows that come and go within a block would otherwise bring
 * checkpoints forward, and fewer changes would share a page. A subtree with its hash may be cold, and is left out. */
static void discount_deleted(struct p2l_state *state, const struct p2l_node *node)
{
    for (; !is_leaf(node) && !node->hashed; node = as_fork(node)->child[1])
        discount_deleted(state, as_fork(node)->child[0]);
    if (is_leaf(node))
        state->dirtied_bytes -= (int64_t)(sizeof(struct fork) + leaf_memory_size(node));
}

/* Takes the own fork in the slot away, with the child of that side; its other child takes its place. */
static void fork_remove(struct p2l_state *state, struct p2l_node **slot, int side)
{
    struct fork *fork = as_fork(*slot);
    *slot = fork->child[!side];
    discount_deleted(state, fork->child[side]);
    p2l_node_release(&state->store, fork->child[side]);
    p2l_store_put(&state->store, fork, sizeof *fork);
}

/* Takes away the subtree that hangs where the path of `key` leads through the forks below bit `until`. */
static int subtree_remove(struct p2l_state *state, unsigned table, const uint8_t *key, unsigned until)
{
    struct p2l_node **slot = &state->tops[table], **above = nullptr;
    int side = 0;
    memo_before_write(state, table, key, until / 8);
    if (has_memo(state, table))
        memset(state->memo->leaves, 0, sizeof state->memo->leaves);
    while (!is_leaf(*slot) && (*slot)->mark < until) {
        struct fork *own = fork_own(state, slot);
        if (own == nullptr)
            return P2L_NO_MEMORY;
        above = slot;
        side = key_bit(key, own->node.mark);
        slot = &own->child[side];
    }
    if (above == nullptr) {
        discount_deleted(state, *slot);
        p2l_node_release(&state->store, *slot);
        *slot = nullptr;
    } else {
        fork_remove(state, above, side);
    }
    return P2L_OK;
}

int p2l_state_delete_at(struct p2l_state *state, const struct p2l_path *path)
{
    struct p2l_node **slot = &state->tops[path->table], **above = nullptr;
    const uint8_t *side = path->sides;
    if (!path->is_there)
        return P2L_OK;
    for (; !is_leaf(*slot); side++) {
        struct fork *own = fork_own(state, slot);
        if (own == nullptr)
            return P2L_NO_MEMORY;
        above = slot;
        slot = &own->child[*side];
    }
    memo_note(state, path->table, path->key, nullptr);
    memo_before_write(state, path->table, path->key, state->widths[path->table]);
    if (above == nullptr) {
        discount_deleted(state, *slot);
        p2l_node_release(&state->store, *slot);
        *slot = nullptr;
    } else {
        fork_remove(state, above, side[-1]);
    }
    state->counts[path->table]--;
    return P2L_OK;
}

int p2l_state_delete(struct p2l_state *state, unsigned table, const uint8_t *key, int *found)
{
    struct p2l_path path;
    struct p2l_span value;
    *found = p2l_state_locate(state, table, key, &path, &value);
    return p2l_state_delete_at(state, &path);
}

/* The subtree that holds exactly the keys with this prefix, or nullptr. */
static const struct p2l_node *prefix_subtree(const struct p2l_state *state, unsigned table, const uint8_t *prefix,
                                             size_t size)
{
    const struct p2l_node *node = state->tops[table], *leaf;
    if (size == 0)
        return node;
    while (node != nullptr && !is_leaf(node) && node->mark < 8 * size)
        node = fork_open(node) ? as_fork(node)->child[key_bit(prefix, node->mark)] : nullptr;
    leaf = outer_leaf(node, 0);
    return leaf != nullptr && memcmp(leaf_key(leaf), prefix, size) == 0 ? node : nullptr;
}

int p2l_state_delete_prefix(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size,
                            uint64_t *deleted)
{
    const struct p2l_node *subtree = prefix_subtree(state, table, prefix, size);
    uint64_t count;
    int status;
    *deleted = 0;
    if (subtree == nullptr)
        return P2L_OK;
    count = leaves_count(subtree);
    status = subtree_remove(state, table, prefix, (unsigned)(8 * size));
    if (status == P2L_OK) {
        *deleted = count;
        state->counts[table] -= count;
    }
    return status;
}

/* The leaf after `*skipped` others, or an earlier one if that is not below the bound. nullptr if the subtree ends first.
 * A size of zero means no bound. */
static const struct p2l_node *leaf_skip(const struct p2l_node *node, const uint8_t *bound, size_t size,
                                        uint64_t *skipped)
{
    for (; !is_leaf(node); node = as_fork(node)->child[1]) {
        const struct p2l_node *found;
        if (!fork_open(node))
            return nullptr;
        found = leaf_skip(as_fork(node)->child[0], bound, size, skipped);
        if (found != nullptr)
            return found;
    }
    if (*skipped == 0 || (size > 0 && memcmp(leaf_key(node), bound, size) >= 0))
        return node;
    --*skipped;
    return nullptr;
}

/* Walks to the first row that stays, and removes the subtrees left of that path which lie inside the prefix. */
int p2l_state_delete_page(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                          uint64_t *deleted)
{
    const struct p2l_node *subtree = prefix_subtree(state, table, prefix, size), *kept = nullptr;
    struct p2l_node **slot = &state->tops[table];
    uint8_t key[P2L_KEY_WIDTH_MAX];
    int status = P2L_OK;

    if (subtree != nullptr && state->counts[table] > limit)
        kept = leaf_skip(subtree, nullptr, 0, &limit);
    if (kept == nullptr)
        return p2l_state_delete_prefix(state, table, prefix, size, deleted);
    *deleted = 0;
    memcpy(key, leaf_key(kept), state->widths[table]);
    while (!is_leaf(*slot)) {
        struct fork *own = fork_own(state, slot);
        unsigned side;
        if (own == nullptr) {
            status = P2L_NO_MEMORY;
            break;
        }
        side = key_bit(key, own->node.mark);
        if (side && own->node.mark >= 8 * size) {
            *deleted += leaves_count(own->child[0]);
            fork_remove(state, slot, 0);
        } else {
            slot = &own->child[side];
        }
    }
    state->counts[table] -= *deleted;
    return status;
}

int p2l_state_delete_first(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                           uint64_t *deleted)
{
    const struct p2l_node *kept = nullptr;
    if (size > 0 && state->counts[table] > limit)
        kept = leaf_skip(state->tops[table], prefix, size, &limit);
    if (kept != nullptr)
        return p2l_state_delete_below(state, table, leaf_key(kept), state->widths[table], deleted);
    return p2l_state_delete_below(state, table, prefix, size, deleted);
}

/* Walks the path of the bound: whatever hangs left of it goes. */
int p2l_state_delete_below(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size,
                           uint64_t *deleted)
{
    size_t width = state->widths[table];
    uint8_t bound[P2L_KEY_WIDTH_MAX] = {0};
    struct p2l_node **slot = &state->tops[table], **above = nullptr;
    const struct p2l_node *least = outer_leaf(*slot, 0), *nearest;
    int difference;

    *deleted = 0;
    if (size > 0)
        memcpy(bound, prefix, size);
    if (least == nullptr || memcmp(leaf_key(least), bound, width) >= 0)
        return P2L_OK;
    if ((nearest = nearest_leaf(*slot, bound)) == nullptr)
        return P2L_NO_MEMORY;
    difference = first_difference(leaf_key(nearest), bound, width);
    while (!is_leaf(*slot) && (difference < 0 || (*slot)->mark < difference)) {
        struct fork *own = fork_own(state, slot);
        if (own == nullptr) {
            state->counts[table] -= *deleted;
            return P2L_NO_MEMORY;
        }
        if (key_bit(bound, own->node.mark)) {
            *deleted += leaves_count(own->child[0]);
            fork_remove(state, slot, 0);
        } else {
            above = slot;
            slot = &own->child[0];
        }
    }
    /* The keys that are left here agree with the bound up to where they all differ from it, or are the bound. */
    if (difference >= 0 && key_bit(bound, (unsigned)difference)) {
        *deleted += leaves_count(*slot);
        if (above == nullptr) {
            p2l_node_release(&state->store, *slot);
            *slot = nullptr;
        } else {
            fork_remove(state, above, 0);
        }
    }
    state->counts[table] -= *deleted;
    return P2L_OK;
}

/* Hashes -------------------------------------------------------------------------------------------------------- */

static void leaf_hash(uint8_t table, const uint8_t *key, size_t width, const uint8_t *value, size_t size,
                      uint8_t out[32])
{
    struct p2l_sha256 hash;
    uint8_t head[2] = {0x02, table};
    p2l_sha256_init(&hash);
    p2l_sha256_update(&hash, head, 2);
    p2l_sha256_update(&hash, key, width);
    p2l_sha256_update(&hash, value, size);
    p2l_sha256_final(&hash, out);
}

static void fork_hash(uint16_t bit, const uint8_t left[32], const uint8_t right[32], uint8_t out[32])
{
    struct p2l_sha256 hash;
    uint8_t head[3] = {0x03, (uint8_t)(bit >> 8), (uint8_t)bit};
    p2l_sha256_init(&hash);
    p2l_sha256_update(&hash, head, 3);
    p2l_sha256_update(&hash, left, 32);
    p2l_sha256_update(&hash, right, 32);
    p2l_sha256_final(&hash, out);
}

static void leaf_hash_own(const struct p2l_node *leaf, unsigned table, uint8_t out[32])
{
    struct p2l_span value = leaf_value(leaf);
    leaf_hash((uint8_t)table, leaf_key(leaf), leaf_width(leaf), value.data, value.size, out);
}

/* The hash of a node that counts as `hashed`. */
static void node_hash(const struct p2l_node *node, unsigned table, uint8_t out[32])
{
    if (is_small_leaf(node))
        leaf_hash_own(node, table, out);
    else
        memcpy(out, kept_hash(node), 32);
}

/* Whether two nodes are known to hold the same rows. One without its hash equals only itself. */
static int nodes_equal(const struct p2l_node *one, const struct p2l_node *other)
{
    if (one == other)
        return 1;
    if (one->mark != other->mark || one->extra != other->extra || !one->hashed || !other->hashed)
        return 0;
    if (is_small_leaf(one))
        return memcmp(leaf_key(one), leaf_key(other), leaf_row_size(one)) == 0;
    return memcmp(kept_hash(one), kept_hash(other), 32) == 0;
}

/* p2l_gaps_fill one by one, for when there is no memory for a list. */
static void gaps_fill_one_by_one(struct p2l_node *top, unsigned table)
{
    struct p2l_node *waiting[P2L_DEPTH_MAX + 1];
    size_t depth = 0;
    waiting[depth++] = top;
    while (depth > 0) {
        struct p2l_node *node = waiting[depth - 1];
        if (is_leaf(node)) {
            leaf_hash_own(node, table, kept_hash(node));
        } else {
            struct p2l_node **child = as_fork(node)->child;
            if (!child[0]->hashed || !child[1]->hashed) {
                waiting[depth++] = child[child[0]->hashed];
                continue;
            }
            p2l_forks_hash(&node, 1, table);
        }
        node->hashed = 1;
        depth--;
    }
}

static void summit_update(struct p2l_state *state)
{
    uint8_t changed[2 * P2L_TABLES] = {0}, root[32];
    for (unsigned table = 0; table < P2L_TABLES; table++) {
        p2l_state_table_root(state, table, root);
        if (state->has_summit && memcmp(root, state->table_roots[table], 32) == 0)
            continue;
        memcpy(state->table_roots[table], root, 32);
        p2l_merkle_leaf(root, 32, state->summit[P2L_TABLES + table]);
        changed[P2L_TABLES + table] = 1;
    }
    for (unsigned node = P2L_TABLES - 1; node > 0; node--) {
        changed[node] = changed[2 * node] | changed[2 * node + 1];
        if (changed[node])
            p2l_merkle_node(state->summit[2 * node], state->summit[2 * node + 1], state->summit[node]);
    }
    state->has_summit = 1;
}

void p2l_state_hash(struct p2l_state *state)
{
    P2L_ASSERT(state->trades == nullptr);
    for (unsigned table = 0; table < P2L_TABLES; table++) {
        struct p2l_node *top = state->tops[table];
        if (top != nullptr && !top->hashed && !p2l_gaps_fill(&top, 1, table))
            gaps_fill_one_by_one(top, table);
    }
    summit_update(state);
    p2l_store_settle(&state->store, state->cache);
}

void p2l_state_table_root(const struct p2l_state *state, unsigned table, uint8_t root[32])
{
    if (state->tops[table] == nullptr)
        memset(root, 0, 32);
    else
        node_hash(state->tops[table], table, root);
}

int p2l_state_differs(const struct p2l_state *one, const struct p2l_state *other, unsigned table)
{
    const struct p2l_node *top = one->tops[table], *other_top = other->tops[table];
    return top != other_top && (top == nullptr || other_top == nullptr || !nodes_equal(top, other_top));
}

void p2l_state_root(const struct p2l_state *state, uint8_t root[32])
{
    memcpy(root, state->summit[1], 32);
}

void p2l_state_prefix_root(const struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint8_t root[32])
{
    const struct p2l_node *subtree = state->tops[table];
    size_t bit = 0;
    /* A path that forks at every bit of the prefix proves it, without the walk to a leaf, which may be on disk. */
    for (; bit < 8 * size && subtree != nullptr && !is_leaf(subtree) && subtree->mark == bit; bit++)
        subtree = fork_open(subtree) ? as_fork(subtree)->child[key_bit(prefix, (unsigned)bit)] : nullptr;
    if (bit < 8 * size)
        subtree = prefix_subtree(state, table, prefix, size);
    memset(root, 0, 32);
    if (subtree != nullptr)
        node_hash(subtree, table, root);
}

void p2l_state_size(const struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t *rows,
                    uint64_t *bytes)
{
    const struct p2l_node *subtree = prefix_subtree(state, table, prefix, size);
    *rows = *bytes = 0;
    if (subtree != nullptr)
        size_add(subtree, rows, bytes);
}

/* Each subtree left of the last key's path becomes one large leaf with its hash and one of its keys. A greater key that is led
 * there differs from all of its keys in the same bit, so it is inserted where it would have been. */
int p2l_state_hollow(struct p2l_state *state, unsigned table)
{
    struct p2l_node **slot = &state->tops[table];
    while (*slot != nullptr && !is_leaf(*slot)) {
        struct fork *fork = fork_own(state, slot);
        struct p2l_node *left, *stub;
        const struct p2l_node *first;
        if (fork == nullptr)
            return P2L_NO_MEMORY;
        slot = &fork->child[1];
        left = fork->child[0];
        if (is_leaf(left) && leaf_value(left).size == 0)
            continue;
        if ((first = outer_leaf(left, 0)) == nullptr)
            return P2L_NO_MEMORY;
        stub = leaf_make(&state->store, leaf_key(first), leaf_width(first), nullptr, 0, 1);
        if (stub == nullptr)
            return P2L_NO_MEMORY;
        node_hash(left, table, kept_hash(stub));
        stub->hashed = 1;
        fork->child[0] = stub;
        p2l_node_release(&state->store, left);
    }
    return P2L_OK;
}

/* Proofs -------------------------------------------------------------------------------------------------------- */

void p2l_state_prove(const struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_proof *proof)
{
    const struct p2l_node *node = state->tops[table];
    size_t width = state->widths[table];

    for (unsigned at = P2L_TABLES + table, height = 0; at > 1; at /= 2)
        memcpy(proof->tables[height++], state->summit[at ^ 1], 32);
    memset(&proof->leaf_key, 0, sizeof proof->leaf_key);
    memset(&proof->leaf_value, 0, sizeof proof->leaf_value);
    proof->path_count = 0;
    if (node == nullptr || nearest_leaf(node, key) == nullptr)
        return;
    for (; !is_leaf(node); node = as_fork(node)->child[key_bit(key, node->mark)])
        proof->path_count++;
    proof->leaf_key.data = leaf_key(node);
    proof->leaf_key.size = width;
    proof->leaf_value = leaf_value(node);
    /* The path is told from the leaf upwards. */
    node = state->tops[table];
    for (size_t i = proof->path_count; i > 0; i--) {
        int side = key_bit(key, node->mark);
        proof->bits[i - 1] = node->mark;
        node_hash(as_fork(node)->child[!side], table, proof->siblings[i - 1]);
        node = as_fork(node)->child[side];
    }
}

int p2l_state_verify(const uint8_t root[32], unsigned table, struct p2l_span key, struct p2l_span value,
                     const struct p2l_proof *proof)
{
    uint8_t running[32];
    struct p2l_span found_key = proof->leaf_key, found_value = proof->leaf_value;
    if (found_key.data == nullptr) {
        if (proof->path_count > 0 || value.data != nullptr)
            return 0;
        memset(running, 0, 32);
    } else {
        unsigned below = (unsigned)(8 * key.size);
        int same;
        if (key.size < 1 || key.size > P2L_KEY_WIDTH_MAX || found_key.size != key.size)
            return 0;
        same = memcmp(found_key.data, key.data, key.size) == 0;
        leaf_hash((uint8_t)table, found_key.data, found_key.size, found_value.data, found_value.size, running);
        for (size_t i = 0; i < proof->path_count; i++) {
            unsigned bit = proof->bits[i];
            if (bit >= below || key_bit(key.data, bit) != key_bit(found_key.data, bit))
                return 0;
            below = bit;
            if (key_bit(key.data, bit))
                fork_hash((uint16_t)bit, proof->siblings[i], running, running);
            else
                fork_hash((uint16_t)bit, running, proof->siblings[i], running);
        }
        if (value.data == nullptr ? same
                               : !same || value.size != found_value.size ||
                                     memcmp(value.data, found_value.data, value.size) != 0)
            return 0;
    }
    p2l_merkle_leaf(running, 32, running);
    for (int height = 0; height < P2L_TABLE_HEIGHT; height++) {
        if (table >> height & 1)
            p2l_merkle_node(proof->tables[height], running, running);
        else
            p2l_merkle_node(running, proof->tables[height], running);
    }
    return memcmp(running, root, 32) == 0;
}

/* Scans --------------------------------------------------------------------------------------------------------- */

const uint8_t *p2l_state_last_key(const struct p2l_state *state, unsigned table)
{
    const struct p2l_node *node = outer_leaf(state->tops[table], 1);
    return node == nullptr ? nullptr : leaf_key(node);
}

/* Opens a cursor over the keys of a subtree that are above `after`. */
static void cursor_seek(struct p2l_cursor *cursor, const struct p2l_node *node, size_t width, const uint8_t *after)
{
    const struct p2l_node *path[P2L_DEPTH_MAX + 1];
    size_t length = 0, at = 0;
    int difference;
    for (; !is_leaf(node); node = as_fork(node)->child[key_bit(after, node->mark)]) {
        if (!fork_open(node))
            return;
        path[length++] = node;
    }
    path[length] = node;
    difference = first_difference(leaf_key(node), after, width);
    /* Keep of every fork on the path of `after` what lies right of it; then judge the subtree at which `after`
     * leaves the tree: all its keys are above it or all below it. */
    for (; at < length && (difference < 0 || path[at]->mark < difference); at++) {
        cursor->waiting[cursor->depth] = as_fork(path[at])->child[1];
        cursor->depth += !key_bit(after, path[at]->mark);
    }
    if (difference >= 0 && !key_bit(after, (unsigned)difference))
        cursor->waiting[cursor->depth++] = path[at];
}

void p2l_cursor_open(struct p2l_cursor *cursor, const struct p2l_state *state, unsigned table,
                     const uint8_t *prefix, size_t prefix_size, const uint8_t *after)
{
    const int order = after == nullptr ? -1 : prefix_size > 0 ? memcmp(after, prefix, prefix_size) : 0;
    const int may_have_rows = order <= 0 && !(prefix_size > 0 && memo_lacks_kind(state, table, prefix));
    const struct p2l_node *node = may_have_rows ? prefix_subtree(state, table, prefix, prefix_size) : nullptr;
    cursor->depth = cursor->misses = 0;
    if (node != nullptr && order == 0)
        cursor_seek(cursor, node, state->widths[table], after);
    else if (node != nullptr)
        cursor->waiting[cursor->depth++] = node;
}

struct read_ahead {
    const struct p2l_node *tops[P2L_MAX_LOADS];
    size_t count, limit, steps_left;
};

static void read_ahead_add(struct read_ahead *ahead, const struct p2l_node *node)
{
    if (ahead->count >= ahead->limit || ahead->steps_left == 0 || is_leaf(node))
        return;
    ahead->steps_left--;
    if (!fork_is_cold(node)) {
        read_ahead_add(ahead, as_fork(node)->child[0]);
        read_ahead_add(ahead, as_fork(node)->child[1]);
    } else {
        ahead->tops[ahead->count++] = node;
    }
}

/* Loads a cold fork, and the more of the following ones the longer the scan has gone on. A failure ends the scan. */
static int cursor_load(struct p2l_cursor *cursor, const struct p2l_node *top)
{
    struct read_ahead ahead = {{top}, 1, cursor->misses, 4 * P2L_MAX_LOADS};
    cursor->misses += cursor->misses < P2L_MAX_LOADS;
    for (size_t at = cursor->depth; at > 0; at--)
        read_ahead_add(&ahead, cursor->waiting[at - 1]);
    if (p2l_pages_load(ahead.tops, ahead.count))
        return 1;
    cursor->depth = 0;
    return 0;
}

int p2l_cursor_next(struct p2l_cursor *cursor, struct p2l_span *key, struct p2l_span *value)
{
    const struct p2l_node *node;
    if (cursor->depth == 0)
        return 0;
    node = cursor->waiting[--cursor->depth];
    for (; !is_leaf(node); node = as_fork(node)->child[0]) {
        if (fork_is_cold(node) && !cursor_load(cursor, node))
            return 0;
        __builtin_prefetch(as_fork(node)->child[1]);
        cursor->waiting[cursor->depth++] = as_fork(node)->child[1];
    }
    key->data = leaf_key(node);
    key->size = leaf_width(node);
    *value = leaf_value(node);
    return 1;
}

static int cursor_open_top(struct p2l_cursor *cursor)
{
    const struct fork *fork = as_fork(cursor->waiting[cursor->depth - 1]);
    if (!fork_open(&fork->node))
        return 0;
    __builtin_prefetch(fork->child[0]);
    __builtin_prefetch(fork->child[1]);
    cursor->waiting[cursor->depth - 1] = fork->child[1];
    cursor->waiting[cursor->depth++] = fork->child[0];
    return 1;
}

static struct p2l_span cursor_take(struct p2l_cursor *cursor, struct p2l_span *key)
{
    struct p2l_span value = {nullptr, 0};
    p2l_cursor_next(cursor, key, &value);
    return value;
}

/* Both cursors hold what is left of their trees as subtrees in order. Two next ones that are equal are passed over;
 * else the one that may hold more is opened, until both are leaves. What was opened only because the other tree has a row
 * more before it is met again piece by piece: a path for each difference. */
int p2l_cursors_differ(struct p2l_cursor *before, struct p2l_cursor *after, struct p2l_span *key, struct p2l_span *was,
                       struct p2l_span *is)
{
    *was = *is = (struct p2l_span){nullptr, 0};
    while (before->depth > 0 && after->depth > 0) {
        const struct p2l_node *old = before->waiting[before->depth - 1], *new = after->waiting[after->depth - 1];
        int order;
        if (nodes_equal(old, new)) {
            before->depth--;
            after->depth--;
        } else if (!is_leaf(old) && (is_leaf(new) || old->mark <= new->mark)) {
            if (!cursor_open_top(before))
                return 0;
        } else if (!is_leaf(new)) {
            if (!cursor_open_top(after))
                return 0;
        } else {
            order = memcmp(leaf_key(old), leaf_key(new), leaf_width(old));
            if (order <= 0)
                *was = cursor_take(before, key);
            if (order >= 0)
                *is = cursor_take(after, key);
            return 1;
        }
    }
    return before->depth > 0 ? p2l_cursor_next(before, key, was) : p2l_cursor_next(after, key, is);
}
