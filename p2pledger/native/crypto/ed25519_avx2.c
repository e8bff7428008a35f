/* Ed25519 at the level avx2: four lanes, with the field in doubles. */

#include "crypto/ed25519.h"

#ifdef P2L_X86_64

P2L_TARGET_BEGIN("avx2,bmi2,fma")
/* Without it GCC moves single operations so far that the sixteen registers do not do: SHA-512 takes a third longer. */
P2L_GCC_OPTIMIZE("no-tree-ter")
#include <immintrin.h>

#define LANES 4
#define PAIR 2
#define LEAST 2
#define FEW 8
#define LEVEL(name) name##_avx2
#define INLINE P2L_INLINE

#define SIXTEEN_REGISTERS

typedef __m256d real;
typedef __m256i word;
typedef struct {
    real limb[5];
} fe;
#define REAL(x) _mm256_set1_pd(x)
#define REAL_ADD(a, b) _mm256_add_pd(a, b)
#define REAL_SUBTRACT(a, b) _mm256_sub_pd(a, b)
#define REAL_CHOOSE(zero, one, lanes) _mm256_blendv_pd(zero, one, REAL_OF(lanes))
#define REAL_NEGATE(a, lanes) REAL_OF(WORD_XOR(BITS_OF(a), WORD_SHIFT_LEFT(lanes, 63)))
#define BITS_OF(a) _mm256_castpd_si256(a)
#define REAL_OF(a) _mm256_castsi256_pd(a)
#define WORD_CONSTANT(x) _mm256_set1_epi64x((int64_t)(x))
#define WORD_EVERYWHERE(x) {(int64_t)(x), (int64_t)(x), (int64_t)(x), (int64_t)(x)}
#define WORD_ADD(a, b) _mm256_add_epi64(a, b)
#define WORD_SUBTRACT(a, b) _mm256_sub_epi64(a, b)
#define WORD_MULTIPLY(a, b) _mm256_mul_epu32(a, b)
#define WORD_AND(a, b) _mm256_and_si256(a, b)
#define WORD_OR(a, b) _mm256_or_si256(a, b)
#define WORD_XOR(a, b) _mm256_xor_si256(a, b)
#define WORD_AND_OR(a, b, c) WORD_OR(WORD_AND(a, b), c)
#define WORD_SHIFT(a, by) _mm256_srli_epi64(a, by)
#define WORD_SHIFT_LEFT(a, by) _mm256_slli_epi64(a, by)

INLINE word lanes_of(unsigned mask)
{
    const word bits = _mm256_set_epi64x(8, 4, 2, 1);
    return _mm256_cmpeq_epi64(WORD_AND(WORD_CONSTANT(mask), bits), bits);
}

INLINE unsigned lanes_odd(word a)
{
    return (unsigned)_mm256_movemask_pd(REAL_OF(WORD_SHIFT_LEFT(a, 63)));
}

INLINE unsigned lanes_zero(word a)
{
    return (unsigned)_mm256_movemask_pd(REAL_OF(_mm256_cmpeq_epi64(a, _mm256_setzero_si256())));
}

#include "crypto/ed25519_fma.h"

/* Four words of each of four rows, from byte `at` on, become four vectors with a word of each row. The halves are put
 * together on the way from memory, which is cheaper than turning whole registers. */
INLINE void load_columns(word v[4], const uint8_t *const *rows, size_t at)
{
    for (size_t half = 0; half < 2; half++) {
        word pair[2];
        for (int i = 0; i < 2; i++) {
            const __m128i low = _mm_loadu_si128((const __m128i *)(rows[i] + at + 16 * half));
            const __m128i high = _mm_loadu_si128((const __m128i *)(rows[i + 2] + at + 16 * half));
            pair[i] = _mm256_inserti128_si256(_mm256_castsi128_si256(low), high, 1);
        }
        v[2 * half] = _mm256_unpacklo_epi64(pair[0], pair[1]);
        v[2 * half + 1] = _mm256_unpackhi_epi64(pair[0], pair[1]);
    }
}

/* The same back, from word `first` on. */
INLINE void store_columns(uint64_t *const *rows, int first, const word v[4])
{
    for (int half = 0; half < 2; half++)
        for (int i = 0; i < 2; i++) {
            const word pair = i == 0 ? _mm256_unpacklo_epi64(v[2 * half], v[2 * half + 1])
                                     : _mm256_unpackhi_epi64(v[2 * half], v[2 * half + 1]);
            _mm_storeu_si128((__m128i *)(rows[i] + first + 2 * half), _mm256_castsi256_si128(pair));
            _mm_storeu_si128((__m128i *)(rows[i + 2] + first + 2 * half), _mm256_extracti128_si256(pair, 1));
        }
}

/* count is 3 or 4; records have room for whole vectors. */
INLINE void fe_load(fe *r, const uint64_t *const *rows, int count)
{
    const uint8_t *bytes[4];
    for (int i = 0; i < 4; i++)
        bytes[i] = (const uint8_t *)rows[i];
    for (int first = 0; first < 5 * count; first += 4) {
        word v[4];
        load_columns(v, bytes, 8 * (size_t)first);
        for (int i = first; i < first + 4 && i < 5 * count; i++)
            r[i / 5].limb[i % 5] = REAL_OF(v[i - first]);
    }
}

INLINE void fe_store(uint64_t *const *rows, const fe *a, int count)
{
    for (int first = 0; first < 5 * count; first += 4) {
        word v[4];
        for (int i = first; i < first + 4; i++)
            v[i - first] = i < 5 * count ? BITS_OF(a[i / 5].limb[i % 5]) : _mm256_setzero_si256();
        store_columns(rows, first, v);
    }
}

/* Single elements of five words, without room behind them. */
static inline void fe_load_words(fe *r, const uint64_t *const *rows)
{
    for (int i = 0; i < 5; i++)
        r->limb[i] = REAL_OF(_mm256_set_epi64x((int64_t)rows[3][i], (int64_t)rows[2][i], (int64_t)rows[1][i], (int64_t)rows[0][i]));
}

static inline void fe_store_words(uint64_t *const *rows, const fe *a)
{
    for (int i = 0; i < 5; i++) {
        uint64_t lanes[4];
        memcpy(lanes, &a->limb[i], sizeof lanes);
        for (int lane = 0; lane < 4; lane++)
            rows[lane][i] = lanes[lane];
    }
}

INLINE void fe_from_bytes(fe *r, const uint8_t *const *bytes)
{
    word w[4];
    load_columns(w, bytes, 0);
    fe_from_words(r, w);
}

/* SHA-512 --------------------------------------------------------------------------------------------------------- */

#define WORD_ROTATE(a, by) WORD_OR(WORD_SHIFT(a, by), WORD_SHIFT_LEFT(a, 64 - (by)))
#define WORD_XOR3(a, b, c) WORD_XOR(WORD_XOR(a, b), c)
#define WORD_CHOOSE(e, f, g) WORD_XOR(g, WORD_AND(e, WORD_XOR(f, g)))
#define WORD_MAJORITY(a, b, c) WORD_XOR(WORD_AND(a, b), WORD_AND(c, WORD_XOR(a, b)))

INLINE void load_block(word w[16], const uint8_t *const *blocks)
{
    const word swap = _mm256_broadcastsi128_si256(_mm_set_epi64x(0x08090a0b0c0d0e0fLL, 0x0001020304050607LL));
    for (size_t quarter = 0; quarter < 4; quarter++)
        load_columns(w + 4 * quarter, blocks, 32 * quarter);
    for (int i = 0; i < 16; i++)
        w[i] = _mm256_shuffle_epi8(w[i], swap);
}

INLINE void load_state(word s[8], uint64_t (*state)[P2L_LANES_MAX])
{
    for (int i = 0; i < 8; i++)
        s[i] = _mm256_loadu_si256((const __m256i *)state[i]);
}

INLINE void add_to_state(uint64_t (*state)[P2L_LANES_MAX], const word s[8], unsigned mask)
{
    const word lanes = lanes_of(mask);
    for (int i = 0; i < 8; i++) {
        word before = _mm256_loadu_si256((const __m256i *)state[i]);
        _mm256_storeu_si256((__m256i *)state[i], WORD_ADD(before, WORD_AND(s[i], lanes)));
    }
}

#include "crypto/sha512_lanes.h"

#define ONE_IN_RECORDS 0x3ff0000000000000 /* 1.0 */
#include "crypto/ed25519_lanes.h"

P2L_TARGET_END

#else
typedef int p2l_nothing_here; /* An empty file is not C. */
#endif
