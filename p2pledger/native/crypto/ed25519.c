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
 * The sum of multiples is Pippenger's: the scalars are cut into windows of signed digits; within a window, points of
 * the same digit are added into a bucket, and sum j x bucket[j] by running sums. The terms of a window are sorted by
 * digit first, so that a lane can add up one bucket after the other without ever meeting another lane's. The number of
 * windows is chosen by a count of the additions. Equal keys are one term. The points of keys that come again are kept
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
    WINDOWS_MAX = 84,   /* of at least three bits */
    WINDOW_BITS_MAX = 13,
    SCALAR_BITS = 253,
    HALF_BITS = 128,    /* of a scalar that is cut into halves, and of z */
    HALVED_MOST = 1024, /* more signatures do not gain by it */
    FEW_NEW = 8,        /* one key in so many may be shifted for a single batch */
    FEW_MOST = 128,     /* up to so many signatures sparse digits beat windows, if all keys are shifted */
};

/* Where the windows lie: window w has the bits from starts[w] up to starts[w + 1]. */
struct plan {
    size_t windows, short_windows; /* the second for scalars of HALF_BITS */
    uint32_t starts[WINDOWS_MAX + 1];
    unsigned digit_bits_max;
    uint64_t bias[4], short_bias[4]; /* half of each window's range, which makes the digits unsigned */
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

    /* One sum of multiples. */
    unsigned digit_bits_max;
    uint64_t (*scalars)[4];
    uint16_t *term_points, *entries;
    uint32_t *counts;
    int16_t *digits;
    struct p2l_task *tasks, *sorted;
    uint64_t (*buckets)[P2L_POINT_WORDS], (*sums)[P2L_POINT_WORDS];
    void *few_room;
};

/* Memory ---------------------------------------------------------------------------------------------------------- */

struct arena {
    uint8_t *base; /* NULL while measuring */
    size_t used;
};

/* The next `count` items, on a cache line of their own. */
static void *take(struct arena *arena, size_t count, size_t size)
{
    void *place = arena->base != NULL ? arena->base + arena->used : NULL;
    arena->used += (count * size + 63) / 64 * 64;
    return place;
}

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
    struct arena arena = {base, 0};
    size_t n = b->count, hashed = n > 4 ? n : 4;
    b->messages = take(&arena, hashed, sizeof *b->messages);
    b->encodings = take(&arena, 2 * n, sizeof *b->encodings);
    b->order = take(&arena, hashed, sizeof *b->order);
    b->table = take(&arena, table_size(n), sizeof *b->table);
    b->key_of = take(&arena, n, sizeof *b->key_of);
    b->hashes = take(&arena, hashed, 64);
    b->valid = take(&arena, 2 * n, 1);
    b->wanted = take(&arena, 2 * n, sizeof *b->wanted);
    b->known = take(&arena, n, 1);
    b->points = take(&arena, (n <= HALVED_MOST ? 3 : 2) * n + 2, sizeof *b->points);
    b->blocks = take(&arena, point_blocks(n) + (n <= FEW_MOST ? n : 0), sizeof *b->blocks);
    b->k = take(&arena, n, sizeof *b->k);
    b->s = take(&arena, n, sizeof *b->s);
    b->z = take(&arena, n + 4, sizeof *b->z);
    b->key_sums = take(&arena, n, sizeof *b->key_sums);
    b->pending = take(&arena, n, sizeof *b->pending);
    b->stamps = take(&arena, n, sizeof *b->stamps);
    b->stamped = take(&arena, n + 1, sizeof *b->stamped);
    return arena.used;
}

static size_t lay_out_sum(struct batch *b, size_t terms, uint8_t *base)
{
    struct arena arena = {base, 0};
    b->scalars = take(&arena, terms, sizeof *b->scalars);
    b->term_points = take(&arena, terms, sizeof *b->term_points);
    if (b->few) {
        b->few_room = take(&arena, p2l_ed25519_few_room(terms), 1);
        return arena.used;
    }
    const size_t lanes = b->kernels->lanes, buckets = lanes << (b->digit_bits_max - 1);
    b->entries = take(&arena, lanes * terms, sizeof *b->entries);
    b->counts = take(&arena, buckets + lanes, sizeof *b->counts);
    b->digits = take(&arena, lanes * terms, sizeof *b->digits);
    b->tasks = take(&arena, buckets, sizeof *b->tasks);
    b->sorted = take(&arena, buckets, sizeof *b->sorted);
    b->buckets = take(&arena, buckets, sizeof *b->buckets);
    b->sums = take(&arena, WINDOWS_MAX + P2L_LANES_MAX, sizeof *b->sums);
    return arena.used;
}

static uint8_t *on_cache_line(uint8_t *memory)
{
    return memory + (64 - (uintptr_t)memory % 64) % 64;
}

/* The sum of multiples ---------------------------------------------------------------------------------------------- */

static void add_bias(uint64_t scalar[4], const uint64_t bias[4])
{
    uint64_t carry = 0;
    for (int i = 0; i < 4; i++)
        scalar[i] = p2l_multiply_add(bias[i], 1, scalar[i], &carry);
}

/* How many multiplications `windows` windows cost, about. */
static double cost(size_t bits, size_t windows, size_t long_terms, size_t short_terms, size_t lanes)
{
    size_t digit_bits = (bits + windows - 1) / windows;
    size_t short_windows = ((HALF_BITS + 1) * windows + bits - 1) / bits; /* those that begin at HALF_BITS or before */
    double additions = (double)long_terms * windows + (double)short_terms * short_windows;
    /* In the topmost short window all terms crowd in few buckets, and too few lanes work. */
    size_t top_bits = HALF_BITS - bits * (short_windows - 1) / windows;
    double busy = top_bits < 5 ? (double)((size_t)1 << top_bits) : 32;
    if (busy < lanes)
        additions += (double)short_terms * (lanes / busy - 1);
    double buckets = (double)((windows + lanes - 1) / lanes * lanes) * ((size_t)1 << (digit_bits - 1));
    return 8 * additions + 22 * buckets;
}

static void make_plan(struct plan *plan, size_t long_terms, size_t short_terms, size_t lanes, unsigned digit_bits_max)
{
    const size_t bits = long_terms > 0 ? SCALAR_BITS : HALF_BITS + 1;
    size_t best = 0;
    double least = 0;
    for (size_t windows = (bits + digit_bits_max - 1) / digit_bits_max; windows <= bits / 3; windows++) {
        const double costs = cost(bits, windows, long_terms, short_terms, lanes);
        if (best == 0 || costs < least) {
            best = windows;
            least = costs;
        }
    }
    memset(plan, 0, sizeof *plan);
    plan->windows = best;
    plan->digit_bits_max = (unsigned)((bits + best - 1) / best);
    for (size_t w = 0; w <= best; w++)
        plan->starts[w] = (uint32_t)(bits * w / best);
    while (plan->short_windows < best && plan->starts[plan->short_windows] <= HALF_BITS)
        plan->short_windows++;
    for (size_t w = 0; w < best; w++) {
        uint32_t bit = plan->starts[w + 1] - 1;
        plan->bias[bit / 64] |= (uint64_t)1 << bit % 64;
        if (w < plan->short_windows)
            plan->short_bias[bit / 64] |= (uint64_t)1 << bit % 64;
    }
}

/* Where the digits of a window stand in a biased scalar: in `word` from bit `shift` on, and in the word after it. */
struct window {
    size_t word, next;
    uint64_t mask, next_mask;
    uint32_t shift;
    int half;
};

/* A full window has digits in [-2^(size - 1), 2^(size - 1)). The topmost has no upper end but the scalar's: scalars are below
 * 2^252 + 2^125 or 2^128, and with the bias, below 2^(size - 1) (1 + 2^-9) in units of the window, its digit is at most
 * 2^(size - 1) too. */
static struct window window_of(const struct plan *plan, size_t number, size_t windows)
{
    if (number >= windows)
        return (struct window){0}; /* all digits are 0 */
    const uint32_t start = plan->starts[number], size = plan->starts[number + 1] - start;
    struct window window = {start / 64, start / 64 + 1, ~(uint64_t)0, 0, start % 64, 1 << (size - 1)};
    if (number + 1 < windows)
        window.mask = ((uint64_t)1 << size) - 1;
    if (window.next < 4)
        window.next_mask = ~(uint64_t)0;
    else
        window.next = 3;
    return window;
}

static inline int digit_at(const uint64_t scalar[4], const struct window *window)
{
    const uint64_t next = scalar[window->next] & window->next_mask;
    const uint64_t bits = scalar[window->word] >> window->shift | next << 1 << (63 - window->shift);
    return (int)(bits & window->mask) - window->half;
}

/* Writes the digits of terms from .. to - 1 in the windows from `first` on, one for each lane, and counts them. The windows
 * take turns: equal digits in a row would have to wait for each other's count. */
P2L_INLINE void find_digits(struct batch *b, const struct plan *plan, size_t from, size_t to, size_t first, size_t windows,
                            size_t stride, const size_t lanes)
{
    uint64_t (*const scalars)[4] = b->scalars;
    uint32_t *const counts = b->counts;
    int16_t *const digits = b->digits;
    struct window window[P2L_LANES_MAX];
    for (size_t lane = 0; lane < lanes; lane++)
        window[lane] = window_of(plan, first + lane, windows);
    for (size_t i = from; i < to; i++)
        for (size_t lane = 0; lane < lanes; lane++) {
            const int digit = digit_at(scalars[i], &window[lane]);
            digits[lanes * i + lane] = (int16_t)digit;
            counts[stride * lane + (size_t)(digit < 0 ? -digit : digit)]++;
        }
}

P2L_INLINE void place_entries(struct batch *b, size_t terms, size_t stride, const size_t lanes)
{
    const int16_t *const digits = b->digits;
    const uint16_t *const term_points = b->term_points;
    uint32_t *const counts = b->counts;
    uint16_t *const entries = b->entries;
    for (size_t i = 0; i < terms; i++) {
        const unsigned entry = (unsigned)term_points[i] << 1;
        for (size_t lane = 0; lane < lanes; lane++) {
            const int digit = digits[lanes * i + lane];
            uint32_t *place = &counts[stride * lane + (size_t)(digit < 0 ? -digit : digit)];
            entries[(*place)++] = (uint16_t)(entry | (digit < 0));
        }
    }
}

/* The entries of each bucket in the windows from `first` on, one for each lane, and the tasks to add them up. */
P2L_INLINE void sort_terms(struct batch *b, const struct plan *plan, size_t long_terms, size_t terms, size_t first,
                           const size_t lanes)
{
    const size_t per_window = (size_t)1 << (plan->digit_bits_max - 1), stride = per_window + 1;
    uint32_t placed = 0;
    memset(b->counts, 0, lanes * stride * sizeof *b->counts);
    find_digits(b, plan, 0, long_terms, first, plan->windows, stride, lanes);
    find_digits(b, plan, long_terms, terms, first, plan->short_windows, stride, lanes);
    /* counts becomes the place of each bucket's next entry. Those of the digit 0 are placed and left alone: there is no
     * branch on a digit, which no processor could predict. */
    for (size_t lane = 0; lane < lanes; lane++)
        for (size_t j = 0; j <= per_window; j++) {
            const uint32_t count = b->counts[stride * lane + j];
            if (j > 0) {
                const uint32_t bucket = (uint32_t)(lane * per_window + j - 1);
                b->tasks[bucket] = (struct p2l_task){placed, count, bucket};
            }
            b->counts[stride * lane + j] = placed;
            placed += count;
        }
    place_entries(b, terms, stride, lanes);
}

/* total = the sum of scalars[i] x points[term_points[i]], up to a point of small order. The first `long_terms` scalars are below
 * L, the others below 2^128. */
static void sum_multiples(struct batch *b, size_t long_terms, size_t short_terms, uint64_t total[P2L_POINT_WORDS])
{
    const struct p2l_ed25519_kernels *kernels = b->kernels;
    size_t lanes = kernels->lanes, terms = long_terms + short_terms;
    struct plan plan;
    make_plan(&plan, long_terms, short_terms, lanes, b->digit_bits_max);
    size_t per_window = (size_t)1 << (plan.digit_bits_max - 1), buckets = lanes * per_window;
    for (size_t i = 0; i < terms; i++)
        add_bias(b->scalars[i], i < long_terms ? plan.bias : plan.short_bias);

    for (size_t window = 0; window < plan.windows; window += lanes) {
        const size_t here = window < plan.short_windows ? terms : long_terms;
        /* Loops over a number of lanes that the compiler knows cost less. */
        if (lanes == 8)
            sort_terms(b, &plan, long_terms, here, window, 8);
        else if (lanes == 4)
            sort_terms(b, &plan, long_terms, here, window, 4);
        else
            sort_terms(b, &plan, long_terms, here, window, lanes);
        p2l_ed25519_sort_tasks(b->tasks, buckets, b->sorted);
        kernels->fill(b->blocks, b->entries, b->sorted, buckets, b->buckets);
        kernels->reduce((const uint64_t(*)[P2L_POINT_WORDS])b->buckets, per_window, b->sums + window);
    }
    p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])b->sums, plan.starts, plan.windows, total);
}

/* Verdicts -------------------------------------------------------------------------------------------------------- */

/* The number of a key's point, or of 2^128 times it. The key after the last is the base point. */
static uint16_t point_of(const struct batch *b, size_t key, int shifted)
{
    const size_t base = b->keys + b->count;
    if (key == b->keys)
        return (uint16_t)(base + (size_t)shifted);
    if (b->few && b->blocks[b->first_multiple / P2L_BLOCK_POINTS + key] != NULL)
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
        p2l_scalar_reduce(b->scalars[i], b->key_sums[b->stamped[i]]);
    b->stamped[terms] = (uint32_t)b->keys;
    p2l_scalar_reduce(b->scalars[terms], base_sum);
    p2l_scalar_negate(b->scalars[terms++]);
    for (size_t i = 0; i < terms; i++)
        b->term_points[i] = point_of(b, b->stamped[i], 0);
    long_terms = terms;
    for (size_t i = 0; i < long_terms && b->halved; i++, terms++) {
        uint64_t *low = b->scalars[i], *high = b->scalars[terms];
        b->term_points[terms] = point_of(b, b->stamped[i], 1);
        memcpy(high, low + 2, 2 * sizeof *high);
        high[2] = high[3] = low[2] = low[3] = 0;
    }
    long_terms = b->halved ? 0 : long_terms;
    for (size_t i = 0; i < count; i++) {
        b->term_points[terms + i] = (uint16_t)(b->keys + items[i]);
        scalar = b->scalars[terms + i];
        scalar[0] = b->z[items[i]][0];
        scalar[1] = b->z[items[i]][1];
        scalar[2] = scalar[3] = 0;
    }
    if (b->few)
        p2l_ed25519_sum_few(b->kernels, b->blocks, (const uint64_t(*)[4])b->scalars, b->term_points, terms + count,
                            b->first_multiple, b->few_room, value);
    else
        sum_multiples(b, long_terms, terms - long_terms + count, value);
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
    uint64_t (*shifted)[P2L_AFFINE_WORDS] = b->count <= HALVED_MOST ? b->points + b->keys + b->count + 2 : NULL;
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
            p2l_ed25519_keys_keep(b->kernels, b->encodings[i], b->points[i], NULL);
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
    b->kernels->shift((const uint64_t(*)[P2L_AFFINE_WORDS])b->points, b->wanted, wanted, shifted);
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
    memory = p2l_allocate(lay_out_batch(&b, NULL) + 64);
    if (memory == NULL)
        return P2L_NO_MEMORY;
    lay_out_batch(&b, on_cache_line(memory));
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
    b.few = b.halved && count <= FEW_MOST && b.kernels->climb != NULL;
    const size_t key_terms = (b.halved ? 2 : 1) * (b.keys + 1), terms = key_terms + pending;
    if (!b.few) {
        struct plan plan;
        make_plan(&plan, b.halved ? 0 : key_terms, b.halved ? terms : pending, b.kernels->lanes, WINDOW_BITS_MAX);
        b.digit_bits_max = plan.digit_bits_max;
    }
    sum_memory = p2l_allocate(lay_out_sum(&b, terms, NULL) + 64);
    if (sum_memory == NULL) {
        free(memory);
        return P2L_NO_MEMORY;
    }
    lay_out_sum(&b, terms, on_cache_line(sum_memory));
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
