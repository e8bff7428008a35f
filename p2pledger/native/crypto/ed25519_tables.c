/* A shortcut for small batches by frequent signers, such as certificates and batches of a few trades.
 *
 * In a small batch the doublings cost most. A table with d 2^(width x w) P for every signed digit d and every window w needs
 * none: [S]B - [k]A is the sum of 96 records, which the lanes share. If the canonical encoding of that sum is R and S < L, then
 * the signature is valid under ZIP 215. The converse is false (R may have another encoding, or differ by a point of small
 * order), so this file only ever confirms a whole batch. Every other batch is decided by ed25519.c.
 *
 * A table takes 64 KB and as long to build as two signatures take to verify without one. Frequent keys are found by the
 * counters of Misra and Gries (1982): a new key takes a free place, or else all counters go down by one, so that keys which
 * sign rarely do not displace validators. A call builds at most one table. As in ed25519_keys.c, a thread that finds the tables
 * in use does without them, and a change of level discards them. */

#include "crypto/ed25519.h"

#include <stdatomic.h>

enum { KEYS = 256, USES_TO_BUILD = 16, MAX_USES = 255 };
/* The bits of a digit. A window has a record for each of the digits 1 .. 2^(width - 1). */
enum { KEY_WIDTH = 4, KEY_RECORDS = 256 / KEY_WIDTH << (KEY_WIDTH - 1) };
enum { BASE_WIDTH = 8, BASE_RECORDS = 256 / BASE_WIDTH << (BASE_WIDTH - 1) };
enum { MAX_DIGITS = 256 / KEY_WIDTH + 256 / BASE_WIDTH };

/* 17.3 MB, of which only the tables that were built are resident. */
static struct {
    atomic_flag busy;
    const struct p2l_ed25519_kernels *kernels; /* the level that built the tables */
    int has_base;
    uint32_t prefixes[KEYS]; /* of the keys, so that a search reads little memory */
    uint8_t uses[KEYS], built[KEYS], keys[KEYS][32];
    alignas(64) uint64_t base[BASE_RECORDS][P2L_AFFINE_WORDS];
    alignas(64) uint64_t tables[KEYS][KEY_RECORDS][P2L_AFFINE_WORDS];
} cache = {.busy = ATOMIC_FLAG_INIT};

/* Counts a use of the key, and returns its place; KEYS if it has none. */
static size_t count_use(const uint8_t key[32])
{
    const uint32_t prefix = p2l_load32(key);
    for (size_t place = 0; place < KEYS; place++)
        if (cache.prefixes[place] == prefix && memcmp(cache.keys[place], key, 32) == 0) {
            cache.uses[place] += cache.uses[place] < MAX_USES;
            return place;
        }
    const uint8_t *const unused = memchr(cache.uses, 0, KEYS);
    if (unused == nullptr) {
        for (size_t place = 0; place < KEYS; place++)
            cache.uses[place]--;
        return KEYS;
    }
    const size_t place = (size_t)(unused - cache.uses);
    memcpy(cache.keys[place], key, 32);
    cache.prefixes[place] = prefix;
    cache.uses[place] = 1;
    cache.built[place] = 0;
    return place;
}

/* Builds the table of a place. A key that is not a point gets none, and its count starts again. */
static void build(size_t place)
{
    alignas(64) uint64_t points[2][P2L_AFFINE_WORDS];
    const uint8_t *const key = cache.keys[place];
    const uint32_t item = 0;
    cache.kernels->decompress(&key, &item, 1, points, &cache.built[place]);
    if (!cache.built[place]) {
        cache.uses[place] = 0;
        return;
    }
    cache.kernels->windows(points[0], KEY_WIDTH, cache.tables[place]);
    if (!cache.has_base) {
        cache.kernels->base(points[0], points[1]);
        cache.kernels->windows(points[0], BASE_WIDTH, cache.base);
        cache.has_base = 1;
    }
}

/* Whether all keys have tables, which are then at `places`. */
static int find_tables(const uint8_t *public_keys, size_t count, size_t *places)
{
    int has_all = 1, may_build = 1;
    for (size_t i = 0; i < count; i++) {
        const size_t place = places[i] = count_use(public_keys + 32 * i);
        if (place < KEYS && !cache.built[place] && cache.uses[place] >= USES_TO_BUILD && may_build) {
            build(place);
            may_build = 0;
        }
        has_all &= place < KEYS && cache.built[place];
    }
    return has_all;
}

/* points[i] = [S]B - [k]A, with k from hashes[i]. `count` is a power of two up to the number of lanes. */
static void sum_group(const size_t *places, const uint8_t *signatures, const uint8_t *hashes, size_t count,
                      uint64_t (*points)[P2L_POINT_WORDS])
{
    static const uint32_t NO_DOUBLINGS[P2L_LANES_MAX];
    const size_t lanes = cache.kernels->lanes, shares = lanes / count;
    p2l_block blocks[(BASE_RECORDS + P2L_LANES_MAX * KEY_RECORDS) / P2L_BLOCK_POINTS];
    uint16_t entries[P2L_LANES_MAX * MAX_DIGITS], *end = entries;
    struct p2l_task tasks[P2L_LANES_MAX];
    alignas(64) uint64_t buckets[P2L_LANES_MAX][P2L_POINT_WORDS];
    alignas(64) uint64_t sums[P2L_LANES_MAX][P2L_POINT_WORDS];

    for (size_t record = 0; record < BASE_RECORDS; record += P2L_BLOCK_POINTS)
        blocks[record / P2L_BLOCK_POINTS] = (p2l_block)(cache.base + record);
    for (size_t i = 0; i < count; i++) {
        const size_t first = BASE_RECORDS + i * KEY_RECORDS, start = (size_t)(end - entries);
        uint64_t hash[8], k[4], s[4];
        for (size_t record = 0; record < KEY_RECORDS; record += P2L_BLOCK_POINTS)
            blocks[(first + record) / P2L_BLOCK_POINTS] = (p2l_block)(cache.tables[places[i]] + record);
        p2l_scalar_load(hash, hashes + 64 * i);
        p2l_scalar_load(hash + 4, hashes + 64 * i + 32);
        p2l_scalar_reduce(k, hash);
        p2l_scalar_load(s, signatures + 64 * i + 32);
        end = p2l_append_digits(end, s, BASE_WIDTH, 0, 0);
        end = p2l_append_digits(end, k, KEY_WIDTH, (unsigned)first, 1);
        const size_t digits = (size_t)(end - entries) - start;
        for (size_t share = 0; share < shares; share++) {
            const size_t from = digits * share / shares, to = digits * (share + 1) / shares, lane = i * shares + share;
            tasks[lane] = (struct p2l_task){(uint32_t)(start + from), (uint32_t)(to - from), (uint32_t)lane};
        }
    }
    cache.kernels->fill(blocks, entries, tasks, lanes, buckets);
    cache.kernels->reduce((const uint64_t(*)[P2L_POINT_WORDS])buckets, 1, sums); /* of one bucket: changes the radix */
    for (size_t i = 0; i < count; i++)
        p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])sums + i * shares, NO_DOUBLINGS, shares, points[i]);
}

static int confirm(const uint8_t *public_keys, const uint8_t *signatures, const struct p2l_span *messages, size_t count)
{
    size_t places[P2L_CONFIRM_MAX];
    struct p2l_sha512_message hashed[P2L_CONFIRM_MAX];
    uint32_t order[P2L_CONFIRM_MAX];
    uint8_t hashes[64 * P2L_CONFIRM_MAX], nonces[P2L_CONFIRM_MAX][32];
    uint64_t points[P2L_CONFIRM_MAX][P2L_POINT_WORDS];

    if (count == 0 || !find_tables(public_keys, count, places))
        return 0;
    for (size_t i = 0; i < count; i++) {
        if (!p2l_scalar_is_reduced(signatures + 64 * i + 32))
            return 0;
        hashed[i] = (struct p2l_sha512_message){{signatures + 64 * i, public_keys + 32 * i}, messages[i]};
    }
    p2l_sha512_messages(hashed, count, order, hashes);
    for (size_t at = 0, group = cache.kernels->lanes; at < count; at += group) {
        while (group > count - at)
            group /= 2;
        sum_group(places + at, signatures + 64 * at, hashes + 64 * at, group, points + at);
    }
    p2l_ed25519_encode((const uint64_t(*)[P2L_POINT_WORDS])points, count, nonces);
    for (size_t i = 0; i < count; i++)
        if (memcmp(nonces[i], signatures + 64 * i, 32) != 0)
            return 0;
    return 1;
}

int p2l_ed25519_confirm(const uint8_t *public_keys, const uint8_t *signatures, const struct p2l_span *messages,
                        size_t count)
{
    const struct p2l_ed25519_kernels *const kernels = p2l_ed25519_kernels();
    if (count > P2L_CONFIRM_MAX || atomic_flag_test_and_set_explicit(&cache.busy, memory_order_acquire))
        return 0;
    if (cache.kernels != kernels) {
        memset(cache.uses, 0, sizeof cache.uses);
        memset(cache.built, 0, sizeof cache.built);
        cache.has_base = 0;
        cache.kernels = kernels;
    }
    const int confirmed = confirm(public_keys, signatures, messages, count);
    atomic_flag_clear_explicit(&cache.busy, memory_order_release);
    return confirmed;
}
