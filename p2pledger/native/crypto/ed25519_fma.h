/* The field of Ed25519 in doubles, with the fused multiply-add: for AVX2, and for AVX-512 without IFMA, whose integer
 * multiplications have only 32 bits and half of whose work would be small products and their sums. An element is five limbs
 * in radix 2^51, each an integer in a double, of either sign.
 *
 * Products. With a constant C = 3 x 2^102, h = ab + C is rounded to a multiple of 2^51, so that its bits, read as an
 * integer, are those of C plus H where ab = 2^51 H + L. Then ab + (C' - h) with C' = C + 3 x 2^51 is 3 x 2^51 + L, which is
 * exact, and its bits are those of 3 x 2^51 plus L. (The idea is Emmart's, for 52 bits and another rounding.) So H and L
 * are added up as integers, and what the bits of the constants add to a column is known beforehand. This holds while
 * |ab| <= 2^102, however the processor rounds: |L| is below 2^51, or at most 2^50 if it rounds to nearest.
 *
 * Bounds, of magnitudes:
 *
 *   carried   limbs below 2^50 + 2^14: what every function returns
 *   factor    limbs of at most 2^51: what a multiplication accepts; constants are
 *
 * Sums and differences of products are formed from the columns before the carry. P2L_DEBUG checks every bound.
 *
 * What the including file defines: LANES, PAIR and LEVEL for ed25519_lanes.h; the vectors `real` and `word`; `fe`, with five
 * reals `limb`; REAL(x) and WORD_CONSTANT(x) with x in all lanes, and WORD_EVERYWHERE(x) to begin a static one with;
 * BITS_OF(real) and REAL_OF(word) between them; REAL_ADD, REAL_SUBTRACT; WORD_ADD, WORD_SUBTRACT, WORD_AND, WORD_OR,
 * WORD_SHIFT (right), WORD_SHIFT_LEFT, WORD_MULTIPLY of the low halves, WORD_AND_OR(a, b, c) = ab | c; lanes_of(mask), which
 * REAL_CHOOSE(zero, one, lanes) and REAL_NEGATE(a, lanes) take; lanes_zero(word) and lanes_odd(word), masks. And either
 * SIXTEEN_REGISTERS, for vectors of 256 bits, or REAL_MULTIPLY_ADD(a, b, c) = ab + c. */

typedef struct {
    word column[5];
} columns;

/* Multiplications are functions, of which there is one copy: where they were part of whoever calls them, an addition of
 * points did not fit in the processor's store of decoded instructions. */
#define FUNCTION static __attribute__((noinline))

#define LIMB_MASK (((uint64_t)1 << 51) - 1)
#define SPLIT REAL(0x1.8p103)
#define SPLIT_REST REAL(0x1.8p103 + 0x1.8p52)
#define TO_INTEGER REAL(0x1.8p52)
/* The bits of SPLIT and of TO_INTEGER. */
#define HIGH_BITS 0x4668000000000000u
#define LOW_BITS 0x4338000000000000u

INLINE void check_within(const fe *a, double bound)
{
#ifdef P2L_DEBUG
    /* On whole vectors: lane by lane, this check took most of the time of a sanitized build. Up to 2^51, adding
     * TO_INTEGER rounds to an integer. */
    word good = WORD_CONSTANT(-1);
    for (int i = 0; i < 5; i++) {
        const real limb = a->limb[i];
        good &= (limb <= bound) & (limb >= -bound) & (limb + 0x1.8p52 - 0x1.8p52 == limb);
    }
    assert(lanes_zero(good) == 0);
#else
    (void)a, (void)bound;
#endif
}
#define CHECK_CARRIED(a) check_within(a, 0x1p50 + 0x1p14)
#define CHECK_FACTOR(a) check_within(a, 0x1p51)

INLINE word nineteen_times(word a)
{
    return WORD_ADD(WORD_ADD(a, WORD_ADD(a, a)), WORD_SHIFT_LEFT(a, 4));
}

/* Columns 5 to 9 count 2^255 = 19 times in 0 to 4. */
INLINE void fold(columns *t, const word c[10])
{
    for (int k = 0; k < 5; k++)
        t->column[k] = WORD_ADD(c[k], nineteen_times(c[k + 5]));
}

#ifdef SIXTEEN_REGISTERS
/* The products of limbs, in assembly: ten columns, the two constants and what is in the making just fit in the sixteen
 * registers, while compilers keep half of the columns in memory. LIMB loads a_i; a PRODUCT of it with b_j adds its low part
 * to column k and its high part to the next; OPENS does the same where that column is still empty. */
#define LIMB(i) "vmovapd 32*" #i "(%[a]), %[limb]\n\t"
#define DOUBLED "vaddpd %[limb], %[limb], %[limb]\n\t"
#define COLUMN(k) "%[c" #k "]"
#define PARTS(j, high, low)                                          \
    "vmovapd %[split], " high "\n\t"                                 \
    "vfmadd231pd 32*" #j "(%[b]), %[limb], " high "\n\t"             \
    "vsubpd " high ", %[split_rest], " low "\n\t"                    \
    "vfmadd231pd 32*" #j "(%[b]), %[limb], " low "\n\t"
#define ADD_TO(column, part) "vpaddq " part ", " column ", " column "\n\t"
#define FIRST PARTS(0, COLUMN(1), COLUMN(0))
#define PRODUCT(j, k, next) PARTS(j, "%[high]", "%[low]") ADD_TO(COLUMN(k), "%[low]") ADD_TO(COLUMN(next), "%[high]")
#define OPENS(j, k, next) PARTS(j, COLUMN(next), "%[low]") ADD_TO(COLUMN(k), "%[low]")
#define COLUMNS(t, a_at, b_at, products)                                                                               \
    do {                                                                                                               \
        word c0, c1, c2, c3, c4, c5, c6, c7, c8, c9;                                                                   \
        real high_part, low_part, a_limb;                                                                              \
        __asm__(products                                                                                               \
                : [c0] "=&x"(c0), [c1] "=&x"(c1), [c2] "=&x"(c2), [c3] "=&x"(c3), [c4] "=&x"(c4), [c5] "=&x"(c5),       \
                  [c6] "=&x"(c6), [c7] "=&x"(c7), [c8] "=&x"(c8), [c9] "=&x"(c9), [high] "=&x"(high_part),             \
                  [low] "=&x"(low_part), [limb] "=&x"(a_limb)                                                          \
                : [a] "r"(a_at), [b] "r"(b_at), [split] "x"(SPLIT), [split_rest] "x"(SPLIT_REST), "m"(*(a_at)),        \
                  "m"(*(b_at)));                                                                                       \
        const word all[10] = {c0, c1, c2, c3, c4, c5, c6, c7, c8, c9};                                                 \
        fold(t, all);                                                                                                  \
    } while (0)

INLINE void multiply_limbs(columns *t, const fe *a, const fe *b)
{
    COLUMNS(t, a, b,
            LIMB(0) FIRST OPENS(1, 1, 2) OPENS(2, 2, 3) OPENS(3, 3, 4) OPENS(4, 4, 5)
            LIMB(1) PRODUCT(0, 1, 2) PRODUCT(1, 2, 3) PRODUCT(2, 3, 4) PRODUCT(3, 4, 5) OPENS(4, 5, 6)
            LIMB(2) PRODUCT(0, 2, 3) PRODUCT(1, 3, 4) PRODUCT(2, 4, 5) PRODUCT(3, 5, 6) OPENS(4, 6, 7)
            LIMB(3) PRODUCT(0, 3, 4) PRODUCT(1, 4, 5) PRODUCT(2, 5, 6) PRODUCT(3, 6, 7) OPENS(4, 7, 8)
            LIMB(4) PRODUCT(0, 4, 5) PRODUCT(1, 5, 6) PRODUCT(2, 6, 7) PRODUCT(3, 7, 8) OPENS(4, 8, 9));
}

INLINE void square_limbs(columns *t, const fe *a)
{
    COLUMNS(t, a, a,
            LIMB(0) FIRST DOUBLED OPENS(1, 1, 2) OPENS(2, 2, 3) OPENS(3, 3, 4) OPENS(4, 4, 5)
            LIMB(1) PRODUCT(1, 2, 3) DOUBLED PRODUCT(2, 3, 4) PRODUCT(3, 4, 5) OPENS(4, 5, 6)
            LIMB(2) PRODUCT(2, 4, 5) DOUBLED PRODUCT(3, 5, 6) OPENS(4, 6, 7)
            LIMB(3) PRODUCT(3, 6, 7) DOUBLED OPENS(4, 7, 8)
            LIMB(4) OPENS(4, 8, 9));
}
#else
/* All columns fit in the registers, with both factors. */
INLINE void add_product(word c[10], int i, int j, real a, real b)
{
    const real high = REAL_MULTIPLY_ADD(a, b, SPLIT), low = REAL_MULTIPLY_ADD(a, b, REAL_SUBTRACT(SPLIT_REST, high));
    c[i + j] = WORD_ADD(c[i + j], BITS_OF(low));
    c[i + j + 1] = WORD_ADD(c[i + j + 1], BITS_OF(high));
}

INLINE void multiply_limbs(columns *t, const fe *a, const fe *b)
{
    word c[10];
    for (int k = 0; k < 10; k++)
        c[k] = WORD_CONSTANT(0);
#pragma GCC unroll 5
    for (int i = 0; i < 5; i++)
#pragma GCC unroll 5
        for (int j = 0; j < 5; j++)
            add_product(c, i, j, a->limb[i], b->limb[j]);
    fold(t, c);
}

INLINE void square_limbs(columns *t, const fe *a)
{
    word c[10];
    for (int k = 0; k < 10; k++)
        c[k] = WORD_CONSTANT(0);
#pragma GCC unroll 5
    for (int i = 0; i < 5; i++) {
        const real twice = REAL_ADD(a->limb[i], a->limb[i]);
        add_product(c, i, i, a->limb[i], a->limb[i]);
#pragma GCC unroll 5
        for (int j = i + 1; j < 5; j++)
            add_product(c, i, j, twice, a->limb[j]);
    }
    fold(t, c);
}
#endif

/* Up to 5 low parts and 5 high parts, each below 2^51 and counted 19 times at most: columns are of magnitude below
 * (5 + 5) x 19 x 2^51 < 2^59, beside the constants. */
INLINE void columns_of_product(columns *t, const fe *a, const fe *b)
{
    CHECK_FACTOR(a);
    CHECK_FACTOR(b);
    multiply_limbs(t, a, b);
}

/* The same with equal factors: 15 products, with one limb doubled where they differ. So `a` is carried. */
INLINE void columns_of_square(columns *t, const fe *a)
{
    CHECK_CARRIED(a);
    square_limbs(t, a);
}

/* What the constants' bits add to column k: as often as a product has its low, or its high part there. */
#define BITS_IN(k, low, high) \
    ((low(k) + 19 * low((k) + 5)) * LOW_BITS + (high(k) + 19 * high((k) + 5)) * HIGH_BITS)
#define PRODUCTS(k) (uint64_t)((k) < 5 ? (k) + 1 : 9 - (k))
#define PRODUCTS_BEFORE(k) PRODUCTS((k) - 1)
#define SQUARES(k) (uint64_t)((k) < 5 ? (k) / 2 + 1 : (10 - (k)) / 2)
#define SQUARES_BEFORE(k) ((k) == 0 ? 0 : SQUARES((k) - 1))
#define PRODUCT_BITS(k) BITS_IN(k, PRODUCTS, PRODUCTS_BEFORE)
#define SQUARE_BITS(k) BITS_IN(k, SQUARES, SQUARES_BEFORE)

/* Columns of magnitude below 2^62, with `bits` from constants in them -> carried. 2^62 makes them positive, and 2^50 in
 * the limb and less than it afterwards turns limbs of 0 .. 2^51 into such of both signs. A column gives less than 2^12 to
 * the next, of which 2^11 come from the 2^62, or 19 times that. */
#define CARRY(r, t, bits)                                                                                          \
    do {                                                                                                           \
        static const word CONSTANTS[7] = {                                                                         \
            WORD_EVERYWHERE(TO_POSITIVE - bits(0)), WORD_EVERYWHERE(TO_POSITIVE - bits(1)),                        \
            WORD_EVERYWHERE(TO_POSITIVE - bits(2)), WORD_EVERYWHERE(TO_POSITIVE - bits(3)),                        \
            WORD_EVERYWHERE(TO_POSITIVE - bits(4)), WORD_EVERYWHERE(LIMB_MASK), WORD_EVERYWHERE(0x4330000000000000)}; \
        const word *constants = CONSTANTS;                                                                         \
        __asm__("" : "+r"(constants)); /* else compilers make each constant anew, in two instructions */           \
        word full[5], given[5];                                                                                    \
        for (int i = 0; i < 5; i++) {                                                                              \
            full[i] = WORD_ADD((t)->column[i], constants[i]);                                                      \
            given[i] = WORD_SHIFT(full[i], 51);                                                                    \
        }                                                                                                          \
        given[4] = WORD_MULTIPLY(given[4], WORD_CONSTANT(19));                                                     \
        for (int i = 0; i < 5; i++) {                                                                              \
            word limb = WORD_ADD(WORD_AND_OR(full[i], constants[5], constants[6]), given[(i + 4) % 5]);            \
            (r)->limb[i] = REAL_SUBTRACT(REAL_OF(limb), REAL(0x1p52 + 0x1p50 + (i == 0 ? 19 : 1) * 0x1p11));       \
        }                                                                                                          \
        CHECK_CARRIED(r);                                                                                          \
    } while (0)
#define TO_POSITIVE (((uint64_t)1 << 62) + ((uint64_t)1 << 50))

#define TWICE_PRODUCT_BITS(k) (2 * PRODUCT_BITS(k))
#define TWICE_SQUARE_BITS(k) (2 * SQUARE_BITS(k))
#define NO_BITS(k) ((uint64_t)0 * (k))
#define SUM_BITS(k) (2 * LOW_BITS + PRODUCT_BITS(k))
#define DIFFERENCE_BITS(k) (2 * LOW_BITS - PRODUCT_BITS(k))
#define INTEGERS_BITS(k) (2 * LOW_BITS + NO_BITS(k))
#define DOUBLING_BITS(k) (4 * SQUARE_BITS(k) - 2 * PRODUCT_BITS(k))

FUNCTION void fe_multiply(fe *r, const fe *a, const fe *b)
{
    columns t;
    columns_of_product(&t, a, b);
    CARRY(r, &t, PRODUCT_BITS);
}

FUNCTION void fe_square(fe *r, const fe *a)
{
    columns t;
    columns_of_square(&t, a);
    CARRY(r, &t, SQUARE_BITS);
}

INLINE void fe_square_each(fe *x)
{
    for (int k = 0; k < PAIR; k++)
        fe_square(&x[k], &x[k]);
}

INLINE void columns_both(columns *sum, columns *difference, const columns *s, const columns *t)
{
    for (int i = 0; i < 5; i++) {
        sum->column[i] = WORD_ADD(s->column[i], t->column[i]);
        difference->column[i] = WORD_SUBTRACT(s->column[i], t->column[i]);
    }
}

FUNCTION void fe_multiply_both(fe *sum, fe *difference, const fe *a, const fe *b, const fe *c, const fe *d)
{
    columns ab, cd, plus, minus;
    columns_of_product(&ab, a, b);
    columns_of_product(&cd, c, d);
    columns_both(&plus, &minus, &ab, &cd);
    CARRY(sum, &plus, TWICE_PRODUCT_BITS);
    CARRY(difference, &minus, NO_BITS);
}

FUNCTION void fe_square_both(fe *sum, fe *difference, const fe *a, const fe *b)
{
    columns aa, bb, plus, minus;
    columns_of_square(&aa, a);
    columns_of_square(&bb, b);
    columns_both(&plus, &minus, &aa, &bb);
    CARRY(sum, &plus, TWICE_SQUARE_BITS);
    CARRY(difference, &minus, NO_BITS);
}

/* Carried limbs as integers, beside the bits of one constant. */
INLINE void columns_of(columns *t, const fe *a)
{
    CHECK_CARRIED(a);
    for (int i = 0; i < 5; i++)
        t->column[i] = BITS_OF(REAL_ADD(a->limb[i], TO_INTEGER));
}

FUNCTION void fe_around_twice(fe *sum, fe *difference, const fe *z, const fe *a, const fe *b)
{
    columns ab, twice, plus, minus;
    columns_of_product(&ab, a, b);
    columns_of(&twice, z);
    for (int i = 0; i < 5; i++)
        twice.column[i] = WORD_ADD(twice.column[i], twice.column[i]);
    columns_both(&plus, &minus, &twice, &ab);
    CARRY(sum, &plus, SUM_BITS);
    CARRY(difference, &minus, DIFFERENCE_BITS);
}

/* twice = 2ab, rest = 4 z^2 - 2ab */
#define FE_HAS_DOUBLING
FUNCTION void fe_doubling(fe *twice, fe *rest, const fe *a, const fe *b, const fe *z)
{
    columns ab, zz, left;
    columns_of_product(&ab, a, b);
    columns_of_square(&zz, z);
    for (int i = 0; i < 5; i++) {
        ab.column[i] = WORD_ADD(ab.column[i], ab.column[i]);
        left.column[i] = WORD_SUBTRACT(WORD_SHIFT_LEFT(zz.column[i], 2), ab.column[i]);
    }
    CARRY(twice, &ab, TWICE_PRODUCT_BITS);
    CARRY(rest, &left, DOUBLING_BITS);
}

INLINE void fe_add(fe *r, const fe *a, const fe *b)
{
    columns s, t, sum, difference;
    columns_of(&s, a);
    columns_of(&t, b);
    columns_both(&sum, &difference, &s, &t);
    CARRY(r, &sum, INTEGERS_BITS);
}

INLINE void fe_subtract(fe *r, const fe *a, const fe *b)
{
    columns s, t, sum, difference;
    columns_of(&s, a);
    columns_of(&t, b);
    columns_both(&sum, &difference, &s, &t);
    CARRY(r, &difference, NO_BITS);
}

/* limbs: in radix 2^51. A factor, and carried if it is small. */
INLINE void fe_constant(fe *r, const uint64_t limbs[5])
{
    for (int i = 0; i < 5; i++)
        r->limb[i] = REAL((double)(int64_t)limbs[i]);
}

INLINE void fe_negate_where(fe *a, unsigned mask)
{
    for (int i = 0; i < 5; i++)
        a->limb[i] = REAL_NEGATE(a->limb[i], lanes_of(mask));
}

INLINE void fe_select(fe *r, const fe *where_zero, const fe *where_one, unsigned mask)
{
    for (int i = 0; i < 5; i++)
        r->limb[i] = REAL_CHOOSE(where_zero->limb[i], where_one->limb[i], lanes_of(mask));
}

INLINE void fe_swap_where(fe *a, fe *b, unsigned mask)
{
    for (int i = 0; i < 5; i++) {
        const real one = a->limb[i], other = b->limb[i];
        a->limb[i] = REAL_CHOOSE(one, other, lanes_of(mask));
        b->limb[i] = REAL_CHOOSE(other, one, lanes_of(mask));
    }
}

/* The value in [0, p). 2 p makes the limbs positive, and below 2^53. Two rounds of carries, one limb after the other, bring
 * them below 2^51, the lowest below 2^51 + 19, so that the value is below 2 p; adding 19 then shows by bit 255 whether p is
 * to be subtracted. */
static void canonical(word l[5], const fe *a)
{
    const word mask = WORD_CONSTANT(LIMB_MASK);
    word c = WORD_CONSTANT(0);
    columns t;
    columns_of(&t, a);
    for (int i = 0; i < 5; i++)
        l[i] = WORD_ADD(t.column[i], WORD_CONSTANT(2 * (LIMB_MASK - (i == 0 ? 18 : 0)) - LOW_BITS));
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 5; i++) {
            l[i] = WORD_ADD(l[i], c);
            c = WORD_SHIFT(l[i], 51);
            l[i] = WORD_AND(l[i], mask);
        }
        c = nineteen_times(c);
    }
    l[0] = WORD_ADD(l[0], c);
    c = WORD_CONSTANT(19);
    for (int i = 0; i < 5; i++)
        c = WORD_SHIFT(WORD_ADD(l[i], c), 51);
    c = nineteen_times(c);
    for (int i = 0; i < 5; i++) {
        l[i] = WORD_ADD(l[i], c);
        c = WORD_SHIFT(l[i], 51);
        l[i] = WORD_AND(l[i], mask);
    }
}

static unsigned fe_zero_lanes(const fe *a)
{
    word l[5];
    canonical(l, a);
    return lanes_zero(WORD_OR(WORD_OR(WORD_OR(l[0], l[1]), WORD_OR(l[2], l[3])), l[4]));
}

static unsigned fe_odd_lanes(const fe *a)
{
    word l[5];
    canonical(l, a);
    return lanes_odd(l[0]);
}

/* 255 bits, in four words -> carried. */
INLINE void fe_from_words(fe *r, const word w[4])
{
    columns t;
    t.column[0] = w[0];
    t.column[1] = WORD_OR(WORD_SHIFT(w[0], 51), WORD_SHIFT_LEFT(w[1], 13));
    t.column[2] = WORD_OR(WORD_SHIFT(w[1], 38), WORD_SHIFT_LEFT(w[2], 26));
    t.column[3] = WORD_OR(WORD_SHIFT(w[2], 25), WORD_SHIFT_LEFT(w[3], 39));
    t.column[4] = WORD_SHIFT(w[3], 12);
    for (int i = 0; i < 5; i++)
        t.column[i] = WORD_AND(t.column[i], WORD_CONSTANT(LIMB_MASK));
    CARRY(r, &t, NO_BITS);
}

/* Records hold the doubles themselves. Outside of the level, and in its tables, limbs are integers in [0, 2^51), or a little
 * above it. */
static inline void fe_words_to_radix_51(uint64_t *words, int count)
{
    for (; count > 0; count -= 5, words += 5) {
        uint64_t l[5];
        for (int i = 0; i < 5; i++) {
            double limb;
            memcpy(&limb, &words[i], sizeof limb);
            l[i] = (uint64_t)(int64_t)limb + 2 * (LIMB_MASK - (i == 0 ? 18 : 0)); /* 2 p */
        }
        for (int i = 0; i < 5; i++)
            words[i] = (l[i] & LIMB_MASK) + (i == 0 ? 19 * (l[4] >> 51) : l[i - 1] >> 51);
    }
}

static inline void fe_words_from_radix_51(uint64_t *words, int count)
{
    for (; count > 0; count -= 5, words += 5) {
        uint64_t l[5];
        for (int i = 0; i < 5; i++)
            l[i] = words[i] + ((uint64_t)1 << 50);
        for (int i = 0; i < 5; i++) {
            const int64_t given = (int64_t)(i == 0 ? 19 * (l[4] >> 51) : l[i - 1] >> 51);
            const double limb = (double)((int64_t)(l[i] & LIMB_MASK) - ((int64_t)1 << 50) + given);
            memcpy(&words[i], &limb, sizeof limb);
        }
    }
}
