/* Ed25519 in eight lanes of AVX-512 without IFMA, as the Xeons of the families Skylake and Cascade Lake have it: the field in
 * doubles, like at the level avx2, in twice as many lanes and registers. */

#include "crypto/ed25519.h"

#ifdef P2L_X86_64

P2L_TARGET_BEGIN("avx512f,avx512bw,bmi2")
/* Without it GCC moves single operations so far that not even 32 registers do. */
P2L_GCC_OPTIMIZE("no-tree-ter")
#include <immintrin.h>

#define LANES 8
#define PAIR 2
#define LEAST 2
#define FEW 8
#define LEVEL(name) name##_avx512f
#define INLINE P2L_INLINE

typedef __m512d real;
typedef struct {
    real limb[5];
} fe;

#define BITS_OF(a) _mm512_castpd_si512(a)
#define REAL_OF(a) _mm512_castsi512_pd(a)
#define WORD_OF(limb) BITS_OF(limb)
#define LIMB_OF(word) REAL_OF(word)
#include "crypto/ed25519_avx512_common.h"

#define REAL(x) _mm512_set1_pd(x)
#define REAL_ADD(a, b) _mm512_add_pd(a, b)
#define REAL_SUBTRACT(a, b) _mm512_sub_pd(a, b)
#define REAL_MULTIPLY_ADD(a, b, c) _mm512_fmadd_pd(a, b, c)
#define REAL_CHOOSE(zero, one, lanes) _mm512_mask_blend_pd(lanes, zero, one)
#define REAL_NEGATE(a, lanes) \
    REAL_OF(_mm512_mask_xor_epi64(BITS_OF(a), lanes, BITS_OF(a), WORD_CONSTANT((uint64_t)1 << 63)))
#define WORD_HALF(x) (int64_t)(x), (int64_t)(x), (int64_t)(x), (int64_t)(x)
#define WORD_EVERYWHERE(x) {WORD_HALF(x), WORD_HALF(x)}
#define WORD_SUBTRACT(a, b) _mm512_sub_epi64(a, b)
#define WORD_MULTIPLY(a, b) _mm512_mul_epu32(a, b)
#define WORD_AND(a, b) _mm512_and_si512(a, b)
#define WORD_OR(a, b) _mm512_or_si512(a, b)
#define WORD_AND_OR(a, b, c) _mm512_ternarylogic_epi64(a, b, c, 0xea)
#define WORD_SHIFT_LEFT(a, by) _mm512_slli_epi64(a, by)

#define lanes_of(mask) ((__mmask8)(mask))
#define lanes_odd(a) ((unsigned)_mm512_test_epi64_mask(a, WORD_CONSTANT(1)))
#define lanes_zero(a) ((unsigned)_mm512_testn_epi64_mask(a, a))

#include "crypto/ed25519_fma.h"

INLINE void fe_from_bytes(fe *r, const uint8_t *const *bytes)
{
    word w[4];
    load_words(w, bytes);
    fe_from_words(r, w);
}

#include "crypto/sha512_lanes.h"

#define ONE_IN_RECORDS 0x3ff0000000000000 /* 1.0 */
#include "crypto/ed25519_lanes.h"

P2L_TARGET_END

#else
typedef int p2l_nothing_here; /* An empty file is not C. */
#endif
