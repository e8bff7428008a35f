/* What signatures and proofs share. The flow of the first stands in ed25519.c, the arithmetic modulo the order of
 * the group in ed25519_scalar.c; curve arithmetic is written once, in ed25519_lanes.h, over the field of a level. */

#ifndef P2L_ED25519_H
#define P2L_ED25519_H

#include "internal.h"

/* A debug build checks the bounds that are written beside the arithmetic; setup.py asks for it with the sanitizers. */
#ifdef P2L_DEBUG
/* Sanitizers multiply the code of what is inlined; the compiler would take minutes. */
#define P2L_INLINE static
#elif defined(__GNUC__)
#define P2L_INLINE static inline __attribute__((always_inline))
#else
#define P2L_INLINE static inline
#endif

/* Points between kernels are records of whole words, so that a lane can load one with a few wide loads.
 *
 *   affine: y + x, y - x, 2dxy                five words each, one of padding
 *   point:  Y + X, Y - X, Z, T = XY/Z         five words each, four of padding
 *
 * A field element is five limbs in radix 2^51: integers, but at the level avx2 doubles of either sign. Records never leave
 * the level that made them, except through `reduce`, which writes integers. */
enum { P2L_AFFINE_WORDS = 16, P2L_POINT_WORDS = 24, P2L_LANES_MAX = 8 };

/* The part of a bucket's entries that one lane adds up. An entry is a point's number times two, plus one if it is
 * to be subtracted. */
struct p2l_task {
    uint32_t first, count, bucket;
};

/* Points that are added up stand in blocks of 64 records: number n is record n % 64 of block n / 64. */
enum { P2L_BLOCK_POINTS = 64 };
typedef const uint64_t (*p2l_block)[P2L_AFFINE_WORDS];

struct p2l_ed25519_kernels {
    size_t lanes;
    /* Below `least` signatures the portable level is faster; up to `few`, checks one by one beat the equation. */
    size_t least, few;
    /* The base point and 2^128 times it as affine records. */
    void (*base)(uint64_t record[P2L_AFFINE_WORDS], uint64_t shifted[P2L_AFFINE_WORDS]);
    /* For each i of `items`: encodings[i], 32 bytes, -> points[i], an affine record; valid[i] is 0 where the bytes are no
     * point. */
    void (*decompress)(const uint8_t *const *encodings, const uint32_t *items, size_t count,
                       uint64_t (*points)[P2L_AFFINE_WORDS], uint8_t *valid);
    /* The same for the first `count` encodings of ristretto255. */
    void (*decode)(const uint8_t *const *encodings, size_t count, uint64_t (*points)[P2L_AFFINE_WORDS], uint8_t *valid);
    /* For each i of `items`: shifted[i] = 2^bits points[i]. */
    void (*shift)(const uint64_t (*points)[P2L_AFFINE_WORDS], const uint32_t *items, size_t count, uint32_t bits,
                  uint64_t (*shifted)[P2L_AFFINE_WORDS]);
    /* The sum of each task's entries, written to buckets[task.bucket]. Best if neighbours are of similar length. */
    void (*fill)(const p2l_block *blocks, const uint16_t *entries, const struct p2l_task *tasks, size_t count,
                 uint64_t (*buckets)[P2L_POINT_WORDS]);
    /* For each lane i: sums[i] = sum over j of (j + 1) buckets[i x count + j], in radix 2^51. */
    void (*reduce)(const uint64_t (*buckets)[P2L_POINT_WORDS], size_t count, uint64_t (*sums)[P2L_POINT_WORDS]);
    /* For each lane i and each j from count - 1 down to 0: sums[i] = 2^(lanes / 4) sums[i] + buckets[j x lanes + i]. The sums
     * begin at zero in the `first` call, and in the last, for which there are no buckets, they come out in radix 2^51. nullptr
     * where there are fewer than four lanes. */
    void (*climb)(const uint64_t (*buckets)[P2L_POINT_WORDS], size_t count, int first, uint64_t (*sums)[P2L_POINT_WORDS]);
    /* For each lane i: the multiples 1, 3, 5 .. 63 of points[i] to tables[i]. nullptr as before. */
    void (*multiples)(const uint64_t *const *points, uint64_t (*const *tables)[P2L_AFFINE_WORDS]);
    /* table[w x 2^(width - 1) + d - 1] = d 2^(width x w) times the point, for each window w of 256 bits and each digit d from 1
     * to 2^(width - 1). The width is 4 or 8. */
    void (*windows)(const uint64_t point[P2L_AFFINE_WORDS], unsigned width, uint64_t (*table)[P2L_AFFINE_WORDS]);
    /* For each of at most `lanes` items: verdicts[i] = whether [8]([s]B - [k]A - R) = 0. */
    void (*verify_each)(const uint64_t *const *keys, const uint64_t *const *nonces, const uint64_t (*k)[4],
                        const uint64_t (*s)[4], size_t count, uint8_t *verdicts);
    /* One SHA-512 compression per lane: state[word][lane]; lanes outside of the mask keep their state. */
    void (*sha512_compress)(uint64_t (*state)[P2L_LANES_MAX], const uint8_t *const *blocks, unsigned mask);
    /* For tests: one field operation on `operands` elements per lane, five words each; see p2l_ed25519_probe(). */
    void (*probe)(int operation, const uint64_t *operands, uint64_t *results);
};

extern const struct p2l_ed25519_kernels p2l_ed25519_portable;
#ifdef P2L_X86_64
extern const struct p2l_ed25519_kernels p2l_ed25519_avx2, p2l_ed25519_avx512f, p2l_ed25519_avx512;
#endif
/* At the level in use. */
const struct p2l_ed25519_kernels *p2l_ed25519_kernels(void);

/* Points as records in radix 2^51 (ed25519_portable.c): the sum over i of 2^starts[i] sums[i], a difference, and whether
 * 8 times a point is the identity. */
void p2l_ed25519_combine(const uint64_t (*sums)[P2L_POINT_WORDS], const uint32_t *starts, size_t count,
                         uint64_t total[P2L_POINT_WORDS]);
void p2l_ed25519_difference(const uint64_t one[P2L_POINT_WORDS], const uint64_t other[P2L_POINT_WORDS],
                            uint64_t result[P2L_POINT_WORDS]);
int p2l_ed25519_is_small(const uint64_t record[P2L_POINT_WORDS]);
/* The canonical encodings of 1 .. P2L_CONFIRM_MAX such records (RFC 8032, section 5.1.2). */
void p2l_ed25519_encode(const uint64_t (*records)[P2L_POINT_WORDS], size_t count, uint8_t (*encodings)[32]);

/* 1 if the tables of frequent keys show that all signatures are valid (ed25519_tables.c); 0 says nothing about them. Above
 * P2L_CONFIRM_MAX signatures the equation is faster. */
enum { P2L_CONFIRM_MAX = 48 };
int p2l_ed25519_confirm(const uint8_t *public_keys, const uint8_t *signatures, const struct p2l_span *messages,
                        size_t count);

/* Appends an entry (see struct p2l_task) for each nonzero digit of a scalar, from the table of `windows` that begins with
 * record `first`. The scalar is below 2^253, so the top digit leaves no carry. */
static inline uint16_t *p2l_append_digits(uint16_t *next, const uint64_t scalar[4], const unsigned width, unsigned first,
                                          unsigned subtract)
{
    const unsigned half = 1u << (width - 1);
    unsigned carry = 0;
    for (unsigned bit = 0; bit < 256; bit += width, first += half) {
        const unsigned value = (unsigned)(scalar[bit / 64] >> bit % 64 & (2 * half - 1)) + carry;
        carry = value > half;
        const unsigned size = carry ? 2 * half - value : value;
        *next = (uint16_t)((first + size - 1) << 1 | (carry ^ subtract));
        next += size != 0;
    }
    return next;
}

/* One allocation is cut into arrays in two passes: the first only measures. */
struct p2l_arena {
    uint8_t *base; /* on a cache line; nullptr while measuring */
    size_t used;
};

/* The next `count` items, on a cache line of their own. */
static inline void *p2l_take(struct p2l_arena *arena, size_t count, size_t size)
{
    void *place = arena->base != nullptr ? arena->base + arena->used : nullptr;
    arena->used += (count * size + 63) / 64 * 64;
    return place;
}

static inline uint8_t *p2l_on_cache_line(uint8_t *memory)
{
    return memory + (64 - (uintptr_t)memory % 64) % 64;
}

/* A sum of multiples (ed25519_buckets.c). The caller sets `blocks`, and before each sum the terms. */
struct p2l_sum {
    const struct p2l_ed25519_kernels *kernels;
    const p2l_block *blocks; /* of at most 2^15 points */
    uint64_t (*scalars)[4];
    uint16_t *term_points;

    unsigned digit_bits_max;
    uint16_t *entries;
    uint32_t *counts;
    int16_t *digits;
    struct p2l_task *tasks, *sorted;
    uint64_t (*buckets)[P2L_POINT_WORDS], (*sums)[P2L_POINT_WORDS];
};
/* Chooses the widest window, for the largest sum that will be asked for. */
void p2l_sum_plan(struct p2l_sum *sum, const struct p2l_ed25519_kernels *kernels, size_t long_terms, size_t short_terms);
void p2l_sum_lay_out(struct p2l_sum *sum, size_t terms, struct p2l_arena *arena);
/* total = the sum of scalars[i] x point number term_points[i]. The first `long_terms` scalars are below L, the others below
 * 2^128. All are overwritten. */
void p2l_sum_multiples(struct p2l_sum *sum, size_t long_terms, size_t short_terms, uint64_t total[P2L_POINT_WORDS]);

/* The sum of scalars[i], of 128 bits, times points[i], for some hundred points at most, at levels that can climb
 * (ed25519_sparse.c). From number `first_multiple` on, a point is the first of its odd multiples up to 63. `memory`: on a cache
 * line, as much as few_room says. */
size_t p2l_ed25519_few_room(size_t terms);
void p2l_ed25519_sum_few(const struct p2l_ed25519_kernels *kernels, const p2l_block *blocks, const uint64_t (*scalars)[4],
                         const uint16_t *points, size_t count, unsigned first_multiple, void *memory,
                         uint64_t total[P2L_POINT_WORDS]);
/* The tasks, longest first. */
void p2l_ed25519_sort_tasks(const struct p2l_task *tasks, size_t count, struct p2l_task *sorted);

/* The multiples 1 .. 8 of the base point as affine records in radix 2^51 (ed25519_base.c). */
extern const uint64_t p2l_ed25519_base[8][P2L_AFFINE_WORDS];
/* 2^128 times the base point, the same way. */
extern const uint64_t p2l_ed25519_base_shifted[P2L_AFFINE_WORDS];

/* Keys that come again (ed25519_keys.c), by what is known of them: a key met for the first time, or met before; one of which
 * the point is kept, or that has come so often that the shifted point pays, too; and one of which both are kept. */
enum { P2L_KEY_NEW, P2L_KEY_AGAIN, P2L_KEY_POINT, P2L_KEY_FREQUENT, P2L_KEY_SHIFTED };
/* Writes what is known of each key, and its points if they are. shifted: nullptr if nobody wants them. */
void p2l_ed25519_keys_find(const struct p2l_ed25519_kernels *kernels, const uint8_t *const *keys, size_t count,
                           uint64_t (*points)[P2L_AFFINE_WORDS], uint64_t (*shifted)[P2L_AFFINE_WORDS], uint8_t *known);
/* Keeps the points of a key that was met before; shifted may be nullptr. */
void p2l_ed25519_keys_keep(const struct p2l_ed25519_kernels *kernels, const uint8_t key[32],
                           const uint64_t point[P2L_AFFINE_WORDS], const uint64_t shifted[P2L_AFFINE_WORDS]);
/* The odd multiples up to 63 of keys that come very often, and of 2^128 times them (ed25519_multiples.c): each multiples[i]
 * is a block of both, or nullptr, as for keys that are not valid. They have to be given back. */
void p2l_ed25519_multiples_borrow(const struct p2l_ed25519_kernels *kernels, const uint8_t *const *keys,
                                  const uint8_t *valid, size_t count, const uint64_t (*points)[P2L_AFFINE_WORDS],
                                  const uint64_t (*shifted)[P2L_AFFINE_WORDS], p2l_block *multiples);
void p2l_ed25519_multiples_return(const p2l_block *multiples, size_t count);
/* 64 bits that nobody can steer who does not know the secret. */
uint64_t p2l_ed25519_key_hash(const uint8_t key[32], const uint64_t secret[4]);

/* SHA-512 of prefix || data; the prefix is two times 32 bytes or, with a null pointer, empty (sha512.c). */
struct p2l_sha512_message {
    const uint8_t *prefix[2];
    struct p2l_span data;
};
/* order: room for count numbers. */
void p2l_sha512_messages(const struct p2l_sha512_message *messages, size_t count, uint32_t *order, uint8_t *hashes);

/* Integers modulo the group's order L, four words, lowest first, fully reduced (ed25519_scalar.c). */
int p2l_scalar_is_reduced(const uint8_t bytes[32]);
void p2l_scalar_load(uint64_t scalar[4], const uint8_t bytes[32]);
void p2l_scalar_reduce(uint64_t scalar[4], const uint64_t number[8]);
/* sum += z x scalar. Each product is below 2^381: there is room for 2^131 of them. */
void p2l_scalar_accumulate(uint64_t sum[8], const uint64_t z[2], const uint64_t scalar[4]);
void p2l_scalar_negate(uint64_t scalar[4]);

/* The same integers as values, for formulas. */
typedef struct {
    uint64_t word[4];
} p2l_scalar;
p2l_scalar p2l_scalar_add(p2l_scalar a, p2l_scalar b);
p2l_scalar p2l_scalar_subtract(p2l_scalar a, p2l_scalar b);
p2l_scalar p2l_scalar_multiply(p2l_scalar a, p2l_scalar b);
/* sum += ab. The sum is reduced only when it reaches 2^511. */
void p2l_scalar_add_product(uint64_t sum[8], const p2l_scalar *a, const p2l_scalar *b);
/* The inverses of scalars that are not zero, for the price of one. The arrays must not overlap. */
void p2l_scalar_invert(const p2l_scalar *scalars, size_t count, p2l_scalar *inverses);

static inline int p2l_scalar_is_zero(p2l_scalar a)
{
    return (a.word[0] | a.word[1] | a.word[2] | a.word[3]) == 0;
}

static inline p2l_scalar p2l_scalar_of(const uint8_t bytes[32])
{
    p2l_scalar scalar;
    p2l_scalar_load(scalar.word, bytes);
    return scalar;
}

static inline void p2l_store_little(uint8_t bytes[32], const uint64_t words[4])
{
    for (int i = 0; i < 32; i++)
        bytes[i] = (uint8_t)(words[i / 8] >> i % 8 * 8);
}

static inline uint64_t p2l_load64_little(const uint8_t *bytes)
{
    uint64_t word = 0;
    for (int i = 7; i >= 0; i--)
        word = word << 8 | bytes[i];
    return word;
}

#endif
