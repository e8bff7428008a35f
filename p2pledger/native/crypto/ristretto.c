/* Sums of multiples in ristretto255. A sum has three parts, each with its own method:
 *
 *   given points   Pippenger's method (ed25519_buckets.c)
 *   G and H        a table with every signed digit of every window of 4 bits: 64 additions each, no doubling
 *   G_i and H_i    one pass of Pippenger's method. Byte j of a scalar is a signed digit for lane j % lanes, and the table
 *                  has each generator times 2^(8 x lanes x k) for all k. So there are 128 buckets a lane and few doublings.
 *
 * The tables are built at the first use of a level and kept: 0.26 MB with eight lanes, 1.2 MB with one. */

#include "crypto/ristretto.h"

#include "allocator.h"
#include "crypto/keccak.h"

enum { WIDTH = 4, TABLE_RECORDS = 256 / WIDTH << (WIDTH - 1) }; /* of G, and of H */
enum { VECTORS = 2 * P2L_RANGE_BITS, DIGITS = 32, BUCKETS = 128 };
enum { MAX_RECORDS = 2 * TABLE_RECORDS + DIGITS * VECTORS };
/* Up to so many points with scalars of 64 bits are multiplied one by one, at the portable level. */
enum { MAX_SINGLY = 2 };

const uint8_t P2L_RISTRETTO_BASE[32] = {0xe2, 0xf2, 0xae, 0x0a, 0x6a, 0xbc, 0x4e, 0x71, 0xa8, 0x84, 0xa9,
                                        0x61, 0xc5, 0x00, 0x51, 0x5f, 0x58, 0xe3, 0x0b, 0x6a, 0xa5, 0x82,
                                        0xdd, 0x8d, 0xb6, 0xa6, 0x59, 0x45, 0xe0, 0x8d, 0x2d, 0x76};
static const uint64_t IDENTITY[P2L_POINT_WORDS] = {[0] = 1, [5] = 1, [10] = 1};
static const uint32_t NO_DOUBLINGS[P2L_LANES_MAX + 1];

struct p2l_generator_tables {
    const struct p2l_generator_tables *next; /* of another level */
    const struct p2l_ed25519_kernels *kernels;
    uint8_t encodings[P2L_GENERATORS][32];
    p2l_block blocks[MAX_RECORDS / P2L_BLOCK_POINTS]; /* G's windows, H's, then the vectors for each k */
};

struct p2l_vector_room {
    uint64_t buckets[P2L_LANES_MAX * BUCKETS][P2L_POINT_WORDS];
    struct p2l_task tasks[P2L_LANES_MAX * BUCKETS], sorted[P2L_LANES_MAX * BUCKETS];
    int8_t digits[VECTORS][DIGITS];
    uint16_t entries[VECTORS * DIGITS];
};

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* The generators ---------------------------------------------------------------------------------------------------- */

static void derive_generators(uint8_t (*encodings)[32])
{
    uint8_t hashes[P2L_RANGE_BITS][64];
    memcpy(encodings[P2L_BASE_G], P2L_RISTRETTO_BASE, 32);
    p2l_keccak_expand(P2L_RISTRETTO_BASE, 32, 72, 6, hashes[0], 64);
    p2l_ristretto_from_hash(hashes[0], encodings[P2L_BASE_H]);
    for (int chain = 0; chain < 2; chain++) {
        const char *const label = chain ? "GeneratorsChainH" : "GeneratorsChainG";
        p2l_keccak_expand((const uint8_t *)label, strlen(label), 136, 31, (uint8_t *)hashes, sizeof hashes);
        for (int i = 0; i < P2L_RANGE_BITS; i++)
            p2l_ristretto_from_hash(hashes[i], encodings[P2L_G_VECTOR + P2L_RANGE_BITS * chain + i]);
    }
}

static struct p2l_generator_tables *build_tables(const struct p2l_ed25519_kernels *kernels)
{
    const size_t copies = DIGITS / kernels->lanes, count = 2 * TABLE_RECORDS + copies * VECTORS;
    struct p2l_generator_tables *const tables = p2l_allocate(sizeof *tables + 64 + count * 8 * P2L_AFFINE_WORDS);
    if (tables == nullptr)
        return nullptr;
    uint64_t (*const records)[P2L_AFFINE_WORDS] = (void *)p2l_on_cache_line((uint8_t *)(tables + 1));
    uint64_t (*const vectors)[P2L_AFFINE_WORDS] = records + 2 * TABLE_RECORDS;
    const uint8_t *encodings[P2L_GENERATORS];
    uint32_t items[P2L_GENERATORS];
    uint8_t valid[P2L_GENERATORS];
    tables->kernels = kernels;
    derive_generators(tables->encodings);
    for (uint32_t i = 0; i < P2L_GENERATORS; i++) {
        encodings[i] = tables->encodings[i];
        items[i] = i;
    }
    kernels->decode(encodings, 2, vectors, valid);
    kernels->windows(vectors[P2L_BASE_G], WIDTH, records);
    kernels->windows(vectors[P2L_BASE_H], WIDTH, records + TABLE_RECORDS);
    kernels->decode(encodings + P2L_G_VECTOR, VECTORS, vectors, valid);
    for (size_t k = 1; k < copies; k++)
        kernels->shift((p2l_block)(vectors + (k - 1) * VECTORS), items, VECTORS, (uint32_t)(8 * kernels->lanes),
                       vectors + k * VECTORS);
    for (size_t i = 0; i < count / P2L_BLOCK_POINTS; i++)
        tables->blocks[i] = (p2l_block)(records + P2L_BLOCK_POINTS * i);
    return tables;
}

/* nullptr if memory ran out. Threads that come first at the same time each build the tables, and one set is kept. */
static const struct p2l_generator_tables *tables_of(const struct p2l_ed25519_kernels *kernels)
{
    static _Atomic(const struct p2l_generator_tables *) all;
    const struct p2l_generator_tables *first = atomic_load(&all);
    struct p2l_generator_tables *built = nullptr;
    do {
        for (const struct p2l_generator_tables *tables = first; tables != nullptr; tables = tables->next)
            if (tables->kernels == kernels) {
                free(built);
                return tables;
            }
        if (built == nullptr && (built = build_tables(kernels)) == nullptr)
            return nullptr;
        built->next = first;
    } while (!atomic_compare_exchange_strong(&all, &first, built));
    return built;
}

int p2l_ristretto_generators(uint8_t *encodings)
{
    const struct p2l_generator_tables *const tables = tables_of(p2l_ed25519_kernels());
    if (tables == nullptr)
        return P2L_NO_MEMORY;
    memcpy(encodings, tables->encodings, sizeof tables->encodings);
    return P2L_OK;
}

/* The parts of a sum ------------------------------------------------------------------------------------------------ */

static void add_point(uint64_t total[P2L_POINT_WORDS], const uint64_t point[P2L_POINT_WORDS])
{
    uint64_t both[2][P2L_POINT_WORDS];
    memcpy(both[0], total, sizeof *both);
    memcpy(both[1], point, sizeof *both);
    p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])both, NO_DOUBLINGS, 2, total);
}

/* Adds entries (see struct p2l_task) to the total; the lanes share them. */
static void add_entries(const struct p2l_ed25519_kernels *kernels, const p2l_block *blocks, const uint16_t *entries,
                        size_t count, uint64_t total[P2L_POINT_WORDS])
{
    const size_t lanes = kernels->lanes;
    struct p2l_task tasks[P2L_LANES_MAX];
    alignas(64) uint64_t buckets[P2L_LANES_MAX][P2L_POINT_WORDS];
    alignas(64) uint64_t sums[P2L_LANES_MAX + 1][P2L_POINT_WORDS];
    if (count == 0)
        return;
    for (uint32_t lane = 0; lane < lanes; lane++) {
        const size_t from = count * lane / lanes, to = count * (lane + 1) / lanes;
        tasks[lane] = (struct p2l_task){(uint32_t)from, (uint32_t)(to - from), lane};
    }
    kernels->fill(blocks, entries, tasks, lanes, buckets);
    kernels->reduce((const uint64_t(*)[P2L_POINT_WORDS])buckets, 1, sums); /* of one bucket: changes the radix */
    memcpy(sums[lanes], total, sizeof *sums);
    p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])sums, NO_DOUBLINGS, lanes + 1, total);
}

/* Adds the multiples of the first `count` of G_0 .. G_127, H_0 .. H_127. */
static void add_vectors(const struct p2l_generator_tables *tables, struct p2l_vector_room *room, const p2l_scalar *scalars,
                        size_t count, uint64_t total[P2L_POINT_WORDS])
{
    const size_t lanes = tables->kernels->lanes;
    uint32_t places[P2L_LANES_MAX][BUCKETS + 1] = {{0}}, starts[P2L_LANES_MAX], placed = 0;
    alignas(64) uint64_t sums[P2L_LANES_MAX][P2L_POINT_WORDS];
    uint64_t sum[P2L_POINT_WORDS] = {0};
    /* Adding 128 to every digit makes them unsigned. */
    for (size_t i = 0; i < count; i++) {
        uint64_t carry = 0;
        for (size_t w = 0; w < 4; w++) {
            const uint64_t word = p2l_multiply_add(0x8080808080808080, 1, scalars[i].word[w], &carry);
            for (size_t j = 0; j < 8; j++) {
                const int digit = (int)(word >> 8 * j & 255) - 128;
                room->digits[i][8 * w + j] = (int8_t)digit;
                places[j & (lanes - 1)][abs(digit)]++;
            }
        }
    }
    /* Counts become the place of each bucket's next entry. Entries of the digit 0 are placed and left alone. */
    for (uint32_t lane = 0; lane < lanes; lane++) {
        starts[lane] = 8 * lane;
        for (uint32_t digit = 0; digit <= BUCKETS; digit++) {
            const uint32_t entries = places[lane][digit], bucket = BUCKETS * lane + digit - 1;
            if (digit > 0)
                room->tasks[bucket] = (struct p2l_task){placed, entries, bucket};
            places[lane][digit] = placed;
            placed += entries;
        }
    }
    for (size_t i = 0; i < count; i++)
        for (size_t j = 0, record = 2 * TABLE_RECORDS + i; j < DIGITS; record += VECTORS)
            for (size_t lane = 0; lane < lanes; lane++, j++) {
                const int digit = room->digits[i][j];
                room->entries[places[lane][abs(digit)]++] = (uint16_t)(record << 1 | (digit < 0));
            }
    p2l_ed25519_sort_tasks(room->tasks, lanes * BUCKETS, room->sorted);
    tables->kernels->fill(tables->blocks, room->entries, room->sorted, lanes * BUCKETS, room->buckets);
    tables->kernels->reduce((const uint64_t(*)[P2L_POINT_WORDS])room->buckets, BUCKETS, sums);
    p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])sums, starts, lanes, sum);
    add_point(total, sum);
}

void p2l_ristretto_scale(const uint64_t point[P2L_POINT_WORDS], p2l_scalar factor, uint64_t result[P2L_POINT_WORDS])
{
    uint64_t copies[256][P2L_POINT_WORDS];
    uint32_t starts[256];
    size_t count = 0;
    for (uint32_t bit = 0; bit < 256; bit++)
        if (factor.word[bit / 64] >> bit % 64 & 1) {
            memcpy(copies[count], point, sizeof *copies);
            starts[count++] = bit;
        }
    p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])copies, starts, count, result);
}

/* Multipliers ------------------------------------------------------------------------------------------------------- */

static size_t lay_out(struct p2l_multiplier *m, size_t points, uint8_t *base)
{
    struct p2l_arena arena = {base, 0};
    m->encodings = p2l_take(&arena, points, sizeof *m->encodings);
    m->points = p2l_take(&arena, points, sizeof *m->points);
    m->valid = p2l_take(&arena, points, 1);
    m->sum.blocks = m->blocks = p2l_take(&arena, points / P2L_BLOCK_POINTS + 1, sizeof *m->blocks);
    p2l_sum_lay_out(&m->sum, points, &arena);
    m->room = p2l_take(&arena, 1, sizeof *m->room);
    return arena.used;
}

int p2l_multiplier_open(struct p2l_multiplier *m, size_t points)
{
    p2l_sum_plan(&m->sum, p2l_ed25519_kernels(), points + 1, 0);
    m->tables = tables_of(m->sum.kernels);
    m->memory = m->tables != nullptr ? p2l_allocate(lay_out(m, points, nullptr) + 64) : nullptr;
    if (m->memory == nullptr)
        return P2L_NO_MEMORY;
    lay_out(m, points, p2l_on_cache_line(m->memory));
    for (size_t first = 0; first < points; first += P2L_BLOCK_POINTS)
        m->blocks[first / P2L_BLOCK_POINTS] = (p2l_block)(m->points + first);
    return P2L_OK;
}

void p2l_multiplier_close(struct p2l_multiplier *m)
{
    free(m->memory);
}

void p2l_multiplier_sum(struct p2l_multiplier *m, const p2l_scalar *scalars, const uint16_t *numbers, size_t count,
                        const p2l_scalar *generator_scalars, size_t generators, uint64_t total[P2L_POINT_WORDS])
{
    uint16_t entries[2 * 256 / WIDTH], *end = entries;
    size_t long_terms = 0, first_short = count;
    for (size_t i = 0; i < count; i++) {
        const uint64_t *const scalar = scalars[numbers[i]].word;
        const size_t term = (scalar[2] | scalar[3]) != 0 ? long_terms++ : --first_short;
        memcpy(m->sum.scalars[term], scalar, sizeof *m->sum.scalars);
        m->sum.term_points[term] = numbers[i];
    }
    memcpy(total, IDENTITY, sizeof IDENTITY);
    if (count > 0)
        p2l_sum_multiples(&m->sum, long_terms, count - long_terms, total);
    for (unsigned i = 0; i < smaller(generators, P2L_G_VECTOR); i++)
        end = p2l_append_digits(end, generator_scalars[i].word, WIDTH, TABLE_RECORDS * i, 0);
    add_entries(m->sum.kernels, m->tables->blocks, entries, (size_t)(end - entries), total);
    if (generators > P2L_G_VECTOR)
        add_vectors(m->tables, m->room, generator_scalars + P2L_G_VECTOR, generators - P2L_G_VECTOR, total);
}

/* The interface ----------------------------------------------------------------------------------------------------- */

/* Decodes up to a block of consecutive points, and returns whether all are valid. */
static int decode_block(const struct p2l_ed25519_kernels *kernels, const uint8_t *points, size_t count,
                        uint64_t (*records)[P2L_AFFINE_WORDS], uint8_t *valid)
{
    const uint8_t *encodings[P2L_BLOCK_POINTS] = {0};
    for (size_t i = 0; i < count; i++)
        encodings[i] = points + 32 * i;
    kernels->decode(encodings, count, records, valid);
    return memchr(valid, 0, count) == nullptr;
}

static int decode_singly(const uint8_t *encodings, size_t count, uint64_t (*points)[P2L_POINT_WORDS])
{
    static const uint16_t ENTRIES[MAX_SINGLY] = {0, 2};
    static const struct p2l_task TASKS[MAX_SINGLY] = {{0, 1, 0}, {1, 1, 1}};
    uint64_t records[MAX_SINGLY][P2L_AFFINE_WORDS];
    const p2l_block block = (p2l_block)records;
    uint8_t valid[MAX_SINGLY];
    if (!decode_block(&p2l_ed25519_portable, encodings, count, records, valid))
        return P2L_NOT_A_POINT;
    p2l_ed25519_portable.fill(&block, ENTRIES, TASKS, count, points);
    return P2L_OK;
}

int p2l_ristretto_decode(const uint8_t encoding[32], uint64_t point[P2L_POINT_WORDS])
{
    return decode_singly(encoding, 1, (uint64_t(*)[P2L_POINT_WORDS])point);
}

void p2l_ristretto_valid(const uint8_t *points, size_t count, uint8_t *flags)
{
    alignas(64) uint64_t records[P2L_BLOCK_POINTS][P2L_AFFINE_WORDS];
    for (size_t at = 0; at < count; at += P2L_BLOCK_POINTS)
        decode_block(p2l_ed25519_kernels(), points + 32 * at, smaller(count - at, P2L_BLOCK_POINTS), records, flags + at);
}

int p2l_ristretto_sum(const uint8_t *added, size_t added_count, const uint8_t *subtracted, size_t subtracted_count,
                      uint8_t result[32])
{
    const struct p2l_ed25519_kernels *const kernels = p2l_ed25519_kernels();
    const size_t count = added_count + subtracted_count;
    alignas(64) uint64_t records[P2L_BLOCK_POINTS][P2L_AFFINE_WORDS];
    uint64_t total[P2L_POINT_WORDS];
    const p2l_block block = (p2l_block)records;
    memcpy(total, IDENTITY, sizeof total);
    for (size_t first = 0; first < count; first += P2L_BLOCK_POINTS) {
        const size_t part = smaller(count - first, P2L_BLOCK_POINTS);
        uint8_t points[32 * P2L_BLOCK_POINTS], valid[P2L_BLOCK_POINTS];
        uint16_t entries[P2L_BLOCK_POINTS];
        for (size_t i = 0, at = first; i < part; i++, at++) {
            memcpy(points + 32 * i, at < added_count ? added + 32 * at : subtracted + 32 * (at - added_count), 32);
            entries[i] = (uint16_t)(i << 1 | (at >= added_count));
        }
        if (!decode_block(kernels, points, part, records, valid))
            return P2L_NOT_A_POINT;
        add_entries(kernels, &block, entries, part, total);
    }
    p2l_ristretto_encode(total, result);
    return P2L_OK;
}

int p2l_scalars_are_reduced(const uint8_t *scalars, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (!p2l_scalar_is_reduced(scalars + 32 * i))
            return 0;
    return 1;
}

/* Whether doubling and adding beats buckets, as it does for the two halves of an amount. */
static int is_tiny(const uint8_t *scalars, size_t count)
{
    static const uint8_t ZEROS[24];
    for (size_t i = 0; i < count; i++)
        if (i >= MAX_SINGLY || memcmp(scalars + 32 * i + 8, ZEROS, sizeof ZEROS) != 0)
            return 0;
    return 1;
}

static int add_singly(const uint8_t *scalars, const uint8_t *points, size_t count, uint64_t total[P2L_POINT_WORDS])
{
    uint64_t decoded[MAX_SINGLY][P2L_POINT_WORDS];
    if (decode_singly(points, count, decoded) != P2L_OK)
        return P2L_NOT_A_POINT;
    for (size_t i = 0; i < count; i++) {
        p2l_ristretto_scale(decoded[i], p2l_scalar_of(scalars + 32 * i), decoded[i]);
        add_point(total, decoded[i]);
    }
    return P2L_OK;
}

enum { SLICE = 1024 };

static int add_slice(struct p2l_multiplier *m, const uint8_t *scalars, const uint8_t *points, size_t count,
                     uint64_t total[P2L_POINT_WORDS])
{
    p2l_scalar factors[SLICE];
    uint16_t numbers[SLICE];
    uint64_t sum[P2L_POINT_WORDS];
    for (size_t i = 0; i < count; i++) {
        m->encodings[i] = points + 32 * i;
        factors[i] = p2l_scalar_of(scalars + 32 * i);
        numbers[i] = (uint16_t)i;
    }
    m->sum.kernels->decode(m->encodings, count, m->points, m->valid);
    if (memchr(m->valid, 0, count) != nullptr)
        return P2L_NOT_A_POINT;
    p2l_multiplier_sum(m, factors, numbers, count, nullptr, 0, sum);
    add_point(total, sum);
    return P2L_OK;
}

int p2l_ristretto_multiply(const uint8_t *scalars, const uint8_t *points, size_t count, const uint8_t *generator_scalars,
                           size_t generators, uint8_t result[32])
{
    struct p2l_multiplier m;
    p2l_scalar fixed[P2L_GENERATORS];
    uint64_t total[P2L_POINT_WORDS];
    if (!p2l_scalars_are_reduced(scalars, count) || !p2l_scalars_are_reduced(generator_scalars, generators))
        return P2L_NOT_A_SCALAR;
    int status = p2l_multiplier_open(&m, smaller(count, SLICE));
    if (status != P2L_OK)
        return status;
    for (size_t i = 0; i < generators; i++)
        fixed[i] = p2l_scalar_of(generator_scalars + 32 * i);
    p2l_multiplier_sum(&m, nullptr, nullptr, 0, fixed, generators, total);
    if (is_tiny(scalars, count))
        status = add_singly(scalars, points, count, total);
    else
        for (size_t at = 0; at < count && status == P2L_OK; at += SLICE)
            status = add_slice(&m, scalars + 32 * at, points + 32 * at, smaller(count - at, SLICE), total);
    p2l_multiplier_close(&m);
    p2l_ristretto_encode(total, result);
    return status;
}

/* L is 1 modulo 4, so (L - 1) P has lost the part of small order, and is minus the part of prime order. */
int p2l_ristretto_to_edwards(const uint8_t *points, size_t count, uint8_t *encodings)
{
    const p2l_scalar minus_one = p2l_scalar_subtract((p2l_scalar){{0}}, (p2l_scalar){{1}});
    for (size_t i = 0; i < count; i++) {
        uint64_t point[1][P2L_POINT_WORDS] = {{0}};
        if (p2l_ristretto_decode(points + 32 * i, point[0]) != P2L_OK)
            return P2L_NOT_A_POINT;
        p2l_ristretto_scale(point[0], minus_one, point[0]);
        p2l_ed25519_difference(IDENTITY, point[0], point[0]);
        p2l_ed25519_encode((const uint64_t(*)[P2L_POINT_WORDS])point, 1, (uint8_t(*)[32])(encodings + 32 * i));
    }
    return P2L_OK;
}
