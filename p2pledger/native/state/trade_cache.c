/* The write-back cache for the rows of instructions; see trade_cache.h. */

#include "state/trade_cache.h"

#include "state/books.h"
#include "state/nodes.h"

enum { ENTRIES_MIN = 16, ENTRIES_MAX = 1 << 16, CHUNK_BYTES = 32 << 10 };

struct p2l_trade_cache {
    uint64_t secret[P2L_SECRET_WORDS];
    struct p2l_cached_instruction **entries; /* in the order in which they were added */
    struct p2l_cached_instruction **slots;   /* twice the capacity */
    struct p2l_cached_instruction *recent;   /* Most calls are for the same instruction as the one before. */
    size_t count, capacity;
    uint8_t *unused; /* the rest of the newest chunk of rows */
    size_t unused_size;
};

/* Memory -------------------------------------------------------------------------------------------------------- */

static void *add_chunk(struct p2l_state *state, size_t size)
{
    struct trade_chunk *chunk = p2l_allocate(sizeof *chunk + size);
    if (chunk == nullptr)
        return nullptr;
    chunk->previous = state->trade_chunks;
    state->trade_chunks = chunk;
    return chunk->words;
}

static struct p2l_trade_cache *require_cache(struct p2l_state *state)
{
    if (state->trades == nullptr && (state->trades = add_chunk(state, sizeof *state->trades)) != nullptr) {
        memset(state->trades, 0, sizeof *state->trades);
        p2l_random((uint8_t *)state->trades->secret, sizeof state->trades->secret);
    }
    return state->trades;
}

void *p2l_trade_cache_allocate(struct p2l_state *state, size_t size)
{
    struct p2l_trade_cache *cache = require_cache(state);
    size = (size + 7) & ~(size_t)7;
    P2L_ASSERT(size <= CHUNK_BYTES);
    if (cache == nullptr)
        return nullptr;
    if (cache->unused == nullptr || size > cache->unused_size) {
        if ((cache->unused = add_chunk(state, CHUNK_BYTES)) == nullptr)
            return nullptr;
        cache->unused_size = CHUNK_BYTES;
    }
    cache->unused += size;
    cache->unused_size -= size;
    return cache->unused - size;
}

int p2l_trade_cache_keep(struct p2l_state *state, struct p2l_span *span)
{
    uint8_t *copy = p2l_trade_cache_allocate(state, span->size);
    if (copy == nullptr)
        return P2L_NO_MEMORY;
    span->data = memcpy(copy, span->data, span->size);
    return P2L_OK;
}

static int keep_account(struct p2l_state *state, const uint8_t **account)
{
    struct p2l_span span = {*account, 32};
    const int status = p2l_trade_cache_keep(state, &span);
    *account = span.data;
    return status;
}

int p2l_trade_cache_keep_member(struct p2l_state *state, struct p2l_member *member)
{
    for (size_t i = 0; i < member->leg_count; i++)
        if (p2l_trade_cache_keep(state, &member->legs[i]) != P2L_OK)
            return P2L_NO_MEMORY;
    for (size_t i = 0; i < member->affirmation_count; i++)
        if (keep_account(state, &member->affirmations[i].account) != P2L_OK ||
            p2l_trade_cache_keep(state, &member->affirmations[i].row) != P2L_OK)
            return P2L_NO_MEMORY;
    return P2L_OK;
}

/* Entries ------------------------------------------------------------------------------------------------------- */

/* The slot that has this identifier, or would get it. */
static struct p2l_cached_instruction **find_slot(const struct p2l_trade_cache *cache, const uint8_t id[32])
{
    const size_t mask = 2 * cache->capacity - 1;
    size_t at = (size_t)p2l_key_print(cache->secret, id, 32) & mask;
    while (cache->slots[at] != nullptr && memcmp(cache->slots[at]->id, id, 32) != 0)
        at = (at + 1) & mask;
    return &cache->slots[at];
}

static struct p2l_cached_instruction *find_entry(struct p2l_trade_cache *cache, const uint8_t id[32])
{
    struct p2l_cached_instruction *cached;
    if (cache == nullptr || cache->count == 0)
        return nullptr;
    if (memcmp(cache->recent->id, id, 32) == 0)
        return cache->recent;
    if ((cached = *find_slot(cache, id)) != nullptr)
        cache->recent = cached;
    return cached;
}

struct p2l_cached_instruction *p2l_trade_cache_find(const struct p2l_state *state, const uint8_t id[32])
{
    struct p2l_cached_instruction *cached = find_entry(state->trades, id);
    return cached != nullptr && cached->residence == P2L_IN_CACHE ? cached : nullptr;
}

/* The slots stand after the entries, in the same allocation. */
static int grow(struct p2l_state *state)
{
    struct p2l_trade_cache *cache = state->trades;
    const size_t capacity = cache->capacity > 0 ? 4 * cache->capacity : ENTRIES_MIN;
    struct p2l_cached_instruction **entries = add_chunk(state, 3 * capacity * sizeof *entries);
    if (entries == nullptr)
        return 0;
    if (cache->count > 0)
        memcpy(entries, cache->entries, cache->count * sizeof *entries);
    cache->entries = entries;
    cache->capacity = capacity;
    cache->slots = memset(entries + capacity, 0, 2 * capacity * sizeof *entries);
    for (size_t i = 0; i < cache->count; i++)
        *find_slot(cache, entries[i]->id) = entries[i];
    return 1;
}

int p2l_trade_cache_add(struct p2l_state *state, const uint8_t id[32], struct p2l_cached_instruction **cached)
{
    struct p2l_trade_cache *cache = require_cache(state);
    struct p2l_cached_instruction *added;
    if (cache == nullptr)
        return P2L_NO_MEMORY;
    if ((*cached = find_entry(cache, id)) != nullptr || cache->count == ENTRIES_MAX)
        return P2L_OK;
    if ((cache->count == cache->capacity && !grow(state)) || (added = p2l_trade_cache_allocate(state, sizeof *added)) == nullptr)
        return P2L_NO_MEMORY;
    memcpy(added->id, id, 32);
    added->residence = P2L_NOT_WRITTEN;
    *cached = cache->recent = cache->entries[cache->count++] = *find_slot(cache, id) = added;
    return P2L_OK;
}

struct p2l_cached_instruction *p2l_trade_cache_at(const struct p2l_state *state, size_t index)
{
    return state->trades != nullptr && index < state->trades->count ? state->trades->entries[index] : nullptr;
}

/* Rows ---------------------------------------------------------------------------------------------------------- */

/* Whether an account has an affirmation. Sets its position, or the one that it would get. */
static int find_affirmation(const struct p2l_member *member, const uint8_t account[32], size_t *at)
{
    int order = 1;
    for (*at = 0; *at < member->affirmation_count; ++*at)
        if ((order = memcmp(member->affirmations[*at].account, account, 32)) >= 0)
            break;
    return order == 0;
}

int p2l_cached_can_write(const struct p2l_cached_instruction *cached, unsigned table, const uint8_t *key, struct p2l_span value)
{
    const struct p2l_member *member = &cached->member;
    size_t at;
    if (table == INSTRUCTIONS)
        return cached->number != 0 && value.data != nullptr && value.size <= P2L_MEMBER_ROW_MAX;
    if (value.data != nullptr && !p2l_is_piece(value))
        return 0;
    if (table == AFFIRMATIONS)
        return value.data == nullptr || member->affirmation_count < P2L_MEMBER_AFFIRMATIONS_MAX ||
               find_affirmation(member, key + 32, &at);
    at = p2l_load32(key + 32); /* Legs are numbered without a gap. */
    return value.data != nullptr ? at <= member->leg_count && at < P2L_MEMBER_LEGS_MAX
                              : at >= member->leg_count || at == member->leg_count - 1;
}

static void write_leg(struct p2l_member *member, size_t at, struct p2l_span value, struct p2l_span *old)
{
    const int is_there = at < member->leg_count;
    if (is_there)
        *old = member->legs[at];
    if (value.data == nullptr) {
        member->leg_count -= (size_t)is_there;
    } else {
        member->legs[at] = value;
        member->leg_count += (size_t)!is_there;
    }
}

static int write_affirmation(struct p2l_state *state, struct p2l_member *member, const uint8_t *account, struct p2l_span value,
                             struct p2l_span *old)
{
    struct p2l_member_affirmation *affirmations = member->affirmations;
    size_t at;
    if (find_affirmation(member, account, &at)) {
        *old = affirmations[at].row;
        affirmations[at].row = value;
        if (value.data == nullptr)
            memmove(affirmations + at, affirmations + at + 1, (--member->affirmation_count - at) * sizeof *affirmations);
    } else if (value.data != nullptr) {
        if (keep_account(state, &account) != P2L_OK)
            return P2L_NO_MEMORY;
        memmove(affirmations + at + 1, affirmations + at, (member->affirmation_count++ - at) * sizeof *affirmations);
        affirmations[at] = (struct p2l_member_affirmation){account, value};
    }
    return P2L_OK;
}

int p2l_cached_write(struct p2l_state *state, struct p2l_cached_instruction *cached, unsigned table, const uint8_t *key,
                     struct p2l_span value, struct p2l_span *old)
{
    *old = (struct p2l_span){nullptr, 0};
    if (value.data != nullptr && p2l_trade_cache_keep(state, &value) != P2L_OK)
        return P2L_NO_MEMORY;
    if (table == AFFIRMATIONS)
        return write_affirmation(state, &cached->member, key + 32, value, old);
    if (table == LEGS) {
        write_leg(&cached->member, p2l_load32(key + 32), value, old);
    } else {
        *old = cached->row;
        cached->row = value;
    }
    return P2L_OK;
}

int p2l_cached_write_back(struct p2l_state *state, struct p2l_cached_instruction *cached)
{
    cached->residence = P2L_IN_TREE;
    return p2l_member_put_loose(state, &cached->member, cached->number != 0 ? cached->row : (struct p2l_span){nullptr, 0});
}

int p2l_trade_cache_write_back(struct p2l_state *state)
{
    struct p2l_cached_instruction *cached;
    int status = P2L_OK;
    for (size_t i = 0; status == P2L_OK && (cached = p2l_trade_cache_at(state, i)) != nullptr; i++)
        if (cached->residence == P2L_IN_CACHE)
            status = p2l_cached_write_back(state, cached);
    trade_cache_free(state);
    return status;
}
