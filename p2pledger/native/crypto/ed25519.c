/* Verification of many Ed25519 signatures under the rules of ZIP 215.
 *
 * A signature (R, S) of message M under key A is valid if S < L, if R and A are encodings of points (y taken modulo p,
 * any sign bit), and if
 *
 *     [8] ([S]B - [k]A - R) = 0      with k = SHA-512(R || A || M) mod L over the bytes as they came.
 *
 * Multiplied by 8, the left side lies in a group of prime order L. So a batch is checked by one equation,
 *
 *     [8] ( [sum z S]B - sum [z k]A - sum [z]R ) = 0,
 *
 * with z random, of 128 bits, not zero, and unknown to whoever made the batch: if a signature is invalid, it holds by
 * chance with probability below 2^-127. Because of the cofactor 8 this is the same rule as for one signature alone,
 * with keys and nonces of any order. (The signs are turned: R and A come in with plus, B with minus.) What the
 * equation does not confirm is halved and tried again, up to a budget of work, and in the end signatures are checked
 * one by one; a signature is refused only by a check of its own.
 *
 * The sum of multiples is Pippenger's (ed25519_buckets.c). Equal keys are one term. The points of keys that come again are kept
 * (ed25519_keys.c); where 2^128 times each key is at hand, too, all scalars are cut into halves of 128 bits, and half of
 * the windows, with their buckets and doublings, fall away: in small batches they are what costs most. In the smallest, sparse
 * digits take the place of windows (ed25519_sparse.c), and odd multiples of keys that come very often are kept, too
 * (ed25519_multiples.c). A small batch whose keys all sign frequently is first tried without any of this (ed25519_tables.c).
 *
 * Nothing here is secret but the seed of z, and nothing runs in constant time. */

#include "allocator.h"
#include "crypto/ed25519.h"

#include <stdlib.h>

enum {
    SLICE = 16383,      /* signatures in one equation: the numbers of 2 n + 1 points, times two, have 16 bits */
    HALVED_MOST = 1024, /* more signatures do not gain by it */
    FEW_NEW = 8,        /* one key in so many may be shifted for a single batch */
    FEW_MOST = 128,     /* up to so many signatures sparse digits beat windows, if all keys are shifted */
};

struct batch {
    const struct p2l_ed25519_kernels *kernels;
    size_t count, keys;
    struct p2l_sha512_message *messages;
    const uint8_t **encodings;                /* keys, then nonces */
    uint32_t *order, *table, *key_of;         /* key_of[i]: the number of signature i's key */
    uint8_t *hashes, *valid, *flags;
    uint32_t *wanted;                         /* points to be made */
    uint8_t *known;                           /* what is known of each key */
    int halved, few;                          /* whether scalars are cut into halves, and those into sparse digits */
    p2l_block *blocks;                        /* the points, then the multiples of each key, if it has them */
    unsigned first_multiple;
    uint64_t (*points)[P2L_AFFINE_WORDS];     /* keys, nonces, base, 2^128 base, 2^128 keys if there are few signatures */
    uint64_t (*k)[4], (*s)[4], (*z)[2];
    uint64_t (*key_sums)[8];
    uint32_t *pending, *stamps, *stamped, stamp;
    int64_t budget;

    struct p2l_sum sum;
    void *few_room;
};

/* Memory ---------------------------------------------------------------------------------------------------------- */

static size_t table_size(size_t count)
{
    size_t size = 4;
    while (size < 2 * count)
        size *= 2;
    return size;
}

/* How many blocks the points of n signatures fill. */
static size_t point_blocks(size_t n)
{
    return ((n <= HALVED_MOST ? 3 : 2) * n + 2 + P2L_BLOCK_POINTS - 1) / P2L_BLOCK_POINTS;
}

static size_t lay_out_batch(struct batch *b, uint8_t *base)
{
    struct p2l_arena arena = {base, 0};
    size_t n = b->count, hashed = n > 4 ? n : 4;
    b->messages = p2l_take(&arena, hashed, sizeof *b->messages);
    b->encodings = p2l_take(&arena, 2 * n, sizeof *b->encodings);
    b->order = p2l_take(&arena, hashed, sizeof *b->order);
    b->table = p2l_take(&arena, table_size(n), sizeof *b->table);
    b->key_of = p2l_take(&arena, n, sizeof *b->key_of);
    b->hashes = p2l_take(&arena, hashed, 64);
    b->valid = p2l_take(&arena, 2 * n, 1);
    b->wanted = p2l_take(&arena, 2 * n, sizeof *b->wanted);
    b->known = p2l_take(&arena, n, 1);
    b->points = p2l_take(&arena, (n <= HALVED_MOST ? 3 : 2) * n + 2, sizeof *b->points);
    b->blocks = p2l_take(&arena, point_blocks(n) + (n <= FEW_MOST ? n : 0), sizeof *b->blocks);
    b->k = p2l_take(&arena, n, sizeof *b->k);
    b->s = p2l_take(&arena, n, sizeof *b->s);
    b->z = p2l_take(&arena, n + 4, sizeof *b->z);
    b->key_sums = p2l_take(&arena, n, sizeof *b->key_sums);
    b->pending = p2l_take(&arena, n, sizeof *b->pending);
    b->stamps = p2l_take(&arena, n, sizeof *b->stamps);
    b->stamped = p2l_take(&arena, n + 1, sizeof *b->stamped);
    return arena.used;
}

static size_t lay_out_sum(struct batch *b, size_t terms, uint8_t *base)
{
    struct p2l_arena arena = {base, 0};
    if (b->few) {
        b->sum.scalars = p2l_take(&arena, terms, sizeof *b->sum.scalars);
        b->sum.term_points = p2l_take(&arena, terms, sizeof *b->sum.term_points);
        b->few_room = p2l_take(&arena, p2l_ed25519_few_room(terms), 1);
    } else {
        p2l_sum_lay_out(&b->sum, terms, &arena);
    }
    return arena.used;
}

/* Verdicts -------------------------------------------------------------------------------------------------------- */

/* The number of a key's point, or of 2^128 times it. The key after the last is the base point. */
static uint16_t point_of(const struct batch *b, size_t key, int shifted)
{
    const size_t base = b->keys + b->count;
    if (key == b->keys)
        return (uint16_t)(base + (size_t)shifted);
    if (b->few && b->blocks[b->first_multiple / P2L_BLOCK_POINTS + key] != nullptr)
        return (uint16_t)(b->first_multiple + P2L_BLOCK_POINTS * key + (shifted ? P2L_BLOCK_POINTS / 2 : 0));
    return (uint16_t)(shifted ? base + 2 + key : key);
}

/* What stands in the equation of these signatures before it is multiplied by 8. */
static void evaluate(struct batch *b, const uint32_t *items, size_t count, uint64_t value[P2L_POINT_WORDS])
{
    uint64_t base_sum[8] = {0}, *scalar;
    size_t terms = 0, long_terms;
    b->stamp++;
    for (size_t i = 0; i < count; i++) {
        uint32_t item = items[i], key = b->key_of[item];
        if (b->stamps[key] != b->stamp) {
            b->stamps[key] = b->stamp;
            b->stamped[terms++] = key;
            memset(b->key_sums[key], 0, sizeof b->key_sums[key]);
        }
        p2l_scalar_accumulate(b->key_sums[key], b->z[item], b->k[item]);
        p2l_scalar_accumulate(base_sum, b->z[item], b->s[item]);
    }
    for (size_t i = 0; i < terms; i++)
        p2l_scalar_reduce(b->sum.scalars[i], b->key_sums[b->stamped[i]]);
    b->stamped[terms] = (uint32_t)b->keys;
    p2l_scalar_reduce(b->sum.scalars[terms], base_sum);
    p2l_scalar_negate(b->sum.scalars[terms++]);
    for (size_t i = 0; i < terms; i++)
        b->sum.term_points[i] = point_of(b, b->stamped[i], 0);
    long_terms = terms;
    for (size_t i = 0; i < long_terms && b->halved; i++, terms++) {
        uint64_t *low = b->sum.scalars[i], *high = b->sum.scalars[terms];
        b->sum.term_points[terms] = point_of(b, b->stamped[i], 1);
        memcpy(high, low + 2, 2 * sizeof *high);
        high[2] = high[3] = low[2] = low[3] = 0;
    }
    long_terms = b->halved ? 0 : long_terms;
    for (size_t i = 0; i < count; i++) {
        b->sum.term_points[terms + i] = (uint16_t)(b->keys + items[i]);
        scalar = b->sum.scalars[terms + i];
        scalar[0] = b->z[items[i]][0];
        scalar[1] = b->z[items[i]][1];
        scalar[2] = scalar[3] = 0;
    }
    if (b->few)
        p2l_ed25519_sum_few(b->kernels, b->blocks, (const uint64_t(*)[4])b->sum.scalars, b->sum.term_points, terms + count,
                            b->first_multiple, b->few_room, value);
    else
        p2l_sum_multiples(&b->sum, long_terms, terms - long_terms + count, value);
}

static void verify_one_by_one(struct batch *b, const uint32_t *items, size_t count)
{
    size_t lanes = b->kernels->lanes;
    for (size_t first = 0; first < count; first += lanes) {
        const uint64_t *keys[P2L_LANES_MAX], *nonces[P2L_LANES_MAX];
        uint64_t k[P2L_LANES_MAX][4], s[P2L_LANES_MAX][4];
        uint8_t verdicts[P2L_LANES_MAX];
        size_t used = count - first < lanes ? count - first : lanes;
        for (size_t i = 0; i < used; i++) {
            uint32_t item = items[first + i];
            keys[i] = b->points[b->key_of[item]];
            nonces[i] = b->points[b->keys + item];
            memcpy(k[i], b->k[item], sizeof k[i]);
            memcpy(s[i], b->s[item], sizeof s[i]);
        }
        b->kernels->verify_each(keys, nonces, (const uint64_t(*)[4])k, (const uint64_t(*)[4])s, used, verdicts);
        for (size_t i = 0; i < used; i++)
            b->flags[items[first + i]] = verdicts[i];
    }
}

/* Decides the items, of which the equation has this value. If it does not hold, the first half is evaluated; what is
 * left is the value of the other half, up to a point of small order, at no cost. A fault among n costs n/2 + n/4 + ...
 * terms. The depth is at most 14. */
static void decide(struct batch *b, const uint32_t *items, size_t count, const uint64_t value[P2L_POINT_WORDS])
{
    uint64_t first[P2L_POINT_WORDS] = {0}, second[P2L_POINT_WORDS] = {0};
    size_t half = count / 2;
    if (p2l_ed25519_is_small(value)) {
        for (size_t i = 0; i < count; i++)
            b->flags[items[i]] = 1;
        return;
    }
    if (count <= 4 * b->kernels->few || b->budget < (int64_t)half) {
        verify_one_by_one(b, items, count);
        return;
    }
    b->budget -= (int64_t)half;
    evaluate(b, items, half, first);
    p2l_ed25519_difference(value, first, second);
    decide(b, items, half, first);
    decide(b, items + half, count - half, second);
}

/* Numbers the distinct keys in order of appearance. The table's hash is keyed, so that nobody can choose keys that
 * collide in it. */
static void number_keys(struct batch *b, const uint8_t *public_keys, const uint64_t secret[4])
{
    size_t mask = table_size(b->count) - 1;
    memset(b->table, 0, (mask + 1) * sizeof *b->table);
    b->keys = 0;
    for (size_t i = 0; i < b->count; i++) {
        const uint8_t *key = public_keys + 32 * i;
        size_t place = (size_t)p2l_ed25519_key_hash(key, secret) & mask;
        while (b->table[place] != 0 && memcmp(b->encodings[b->table[place] - 1], key, 32) != 0)
            place = (place + 1) & mask;
        if (b->table[place] == 0) {
            b->encodings[b->keys++] = key;
            b->table[place] = (uint32_t)b->keys;
        }
        b->key_of[i] = b->table[place] - 1;
    }
}

/* The points of all keys and nonces. Those of keys that came before may be at hand; those of keys that come again are
 * kept. */
static void make_points(struct batch *b)
{
    uint64_t (*shifted)[P2L_AFFINE_WORDS] = b->count <= HALVED_MOST ? b->points + b->keys + b->count + 2 : nullptr;
    size_t wanted = 0;
    if (b->kernels == p2l_ed25519_kernels())
        p2l_ed25519_keys_find(b->kernels, b->encodings, b->keys, b->points, shifted, b->known);
    else
        memset(b->known, P2L_KEY_NEW, b->keys);
    for (size_t i = 0; i < b->keys + b->count; i++)
        if (i < b->keys && b->known[i] >= P2L_KEY_POINT)
            b->valid[i] = 1;
        else
            b->wanted[wanted++] = (uint32_t)i;
    b->kernels->decompress(b->encodings, b->wanted, wanted, b->points, b->valid);
    for (size_t i = 0; i < b->keys; i++)
        if (b->known[i] == P2L_KEY_AGAIN && b->valid[i])
            p2l_ed25519_keys_keep(b->kernels, b->encodings[i], b->points[i], nullptr);
}

/* Multiplies the points of keys by 2^128 that come often, or all of which it is not known yet if they are few, and says
 * whether there are none left. */
static int shift_keys(struct batch *b)
{
    uint64_t (*shifted)[P2L_AFFINE_WORDS] = b->points + b->keys + b->count + 2;
    size_t missing = 0, wanted = 0;
    if (b->count > HALVED_MOST)
        return 0;
    for (size_t i = 0; i < b->keys; i++)
        missing += b->known[i] < P2L_KEY_FREQUENT && b->valid[i];
    const int all = missing * FEW_NEW <= b->keys;
    for (size_t i = 0; i < b->keys; i++)
        if (b->valid[i] && (b->known[i] == P2L_KEY_FREQUENT || (all && b->known[i] != P2L_KEY_SHIFTED)))
            b->wanted[wanted++] = (uint32_t)i;
    b->kernels->shift((const uint64_t(*)[P2L_AFFINE_WORDS])b->points, b->wanted, wanted, 128, shifted);
    for (size_t i = 0; i < wanted; i++)
        if (b->known[b->wanted[i]] != P2L_KEY_NEW)
            p2l_ed25519_keys_keep(b->kernels, b->encodings[b->wanted[i]], b->points[b->wanted[i]], shifted[b->wanted[i]]);
    return all;
}

/* z[0 .. count) from SHA-512(seed || counter), four from each. */
static void draw_coefficients(struct batch *b, const uint8_t seed[64])
{
    uint8_t *counters = (uint8_t *)b->points; /* not in use yet; 128 bytes for each signature */
    size_t hashes = (b->count + 3) / 4;
    for (size_t i = 0; i < hashes; i++) {
        p2l_store64(counters + 8 * i, i);
        b->messages[i] = (struct p2l_sha512_message){{seed, seed + 32}, {counters + 8 * i, 8}};
    }
    p2l_sha512_messages(b->messages, hashes, b->order, b->hashes);
    for (size_t i = 0; i < b->count; i++) {
        b->z[i][0] = p2l_load64_little(b->hashes + 16 * i);
        b->z[i][1] = p2l_load64_little(b->hashes + 16 * i + 8);
        if ((b->z[i][0] | b->z[i][1]) == 0)
            b->z[i][0] = 1;
    }
}

static int verify_slice(const uint8_t *public_keys, const uint8_t *signatures, const struct p2l_span *messages,
                        size_t count, uint8_t *flags)
{
    struct batch b = {.kernels = p2l_ed25519_kernels(), .count = count, .flags = flags};
    uint8_t seed[96] = {0}, *memory, *sum_memory;
    uint64_t secret[4], value[P2L_POINT_WORDS] = {0};
    size_t pending = 0;
    if (count < b.kernels->least)
        b.kernels = &p2l_ed25519_portable;
    int random = p2l_random(seed, sizeof seed);
    memory = p2l_allocate(lay_out_batch(&b, nullptr) + 64);
    if (memory == nullptr)
        return P2L_NO_MEMORY;
    lay_out_batch(&b, p2l_on_cache_line(memory));
    memcpy(secret, seed + 64, sizeof secret);

    number_keys(&b, public_keys, secret);
    draw_coefficients(&b, seed);
    for (size_t i = 0; i < count; i++)
        b.messages[i] = (struct p2l_sha512_message){{signatures + 64 * i, public_keys + 32 * i}, messages[i]};
    p2l_sha512_messages(b.messages, count, b.order, b.hashes);
    for (size_t i = 0; i < count; i++) {
        uint64_t number[8];
        for (int j = 0; j < 8; j++)
            number[j] = p2l_load64_little(b.hashes + 64 * i + 8 * j);
        p2l_scalar_reduce(b.k[i], number);
        p2l_scalar_load(b.s[i], signatures + 64 * i + 32);
        b.encodings[b.keys + i] = signatures + 64 * i;
    }
    make_points(&b);
    for (size_t i = 0; i < count; i++) {
        flags[i] = 0;
        if (b.valid[b.key_of[i]] && b.valid[b.keys + i] && p2l_scalar_is_reduced(signatures + 64 * i + 32))
            b.pending[pending++] = (uint32_t)i;
    }

    if (pending <= b.kernels->few || !random) {
        verify_one_by_one(&b, b.pending, pending);
        free(memory);
        return P2L_OK;
    }
    b.halved = shift_keys(&b);
    b.few = b.halved && count <= FEW_MOST && b.kernels->climb != nullptr;
    const size_t key_terms = (b.halved ? 2 : 1) * (b.keys + 1), terms = key_terms + pending;
    if (!b.few)
        p2l_sum_plan(&b.sum, b.kernels, b.halved ? 0 : key_terms, b.halved ? terms : pending);
    b.sum.blocks = b.blocks;
    sum_memory = p2l_allocate(lay_out_sum(&b, terms, nullptr) + 64);
    if (sum_memory == nullptr) {
        free(memory);
        return P2L_NO_MEMORY;
    }
    lay_out_sum(&b, terms, p2l_on_cache_line(sum_memory));
    b.kernels->base(b.points[b.keys + count], b.points[b.keys + count + 1]);
    p2l_block *const multiples = b.blocks + point_blocks(count);
    for (size_t i = 0; i < point_blocks(count); i++)
        b.blocks[i] = (p2l_block)(b.points + P2L_BLOCK_POINTS * i);
    b.first_multiple = (unsigned)(P2L_BLOCK_POINTS * point_blocks(count));
    if (b.few)
        p2l_ed25519_multiples_borrow(b.kernels, b.encodings, b.valid, b.keys, (const uint64_t(*)[P2L_AFFINE_WORDS])b.points,
                                     (const uint64_t(*)[P2L_AFFINE_WORDS])(b.points + b.keys + count + 2), multiples);
    memset(b.stamps, 0, b.keys * sizeof *b.stamps);
    b.budget = 2 * (int64_t)pending;
    evaluate(&b, b.pending, pending, value);
    decide(&b, b.pending, pending, value);
    if (b.few)
        p2l_ed25519_multiples_return(multiples, b.keys);
    free(sum_memory);
    free(memory);
    return P2L_OK;
}

int p2l_ed25519_verify(const uint8_t *public_keys, const uint8_t *signatures, const struct p2l_span *messages,
                       size_t count, uint8_t *flags)
{
    if (p2l_ed25519_confirm(public_keys, signatures, messages, count)) {
        memset(flags, 1, count);
        return P2L_OK;
    }
    for (size_t first = 0; first < count; first += SLICE) {
        size_t part = count - first < SLICE ? count - first : SLICE;
        int status = verify_slice(public_keys + 32 * first, signatures + 64 * first, messages + first, part, flags + first);
        if (status != P2L_OK)
            return status;
    }
    return P2L_OK;
}

int p2l_ed25519_probe(int operation, const uint64_t *operands, uint64_t *results)
{
    const struct p2l_ed25519_kernels *kernels = p2l_ed25519_kernels();
    kernels->probe(operation, operands, results);
    return (int)kernels->lanes;
}
