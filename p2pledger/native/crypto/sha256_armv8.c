/* SHA-256 compression with the SHA-2 instructions of ARMv8 (Arm Architecture Reference Manual, SHA256H and its
 * neighbours). Two of them do four rounds. */

#include "internal.h"

#ifdef P2L_AARCH64

#if defined(__clang__)
#pragma clang attribute push(__attribute__((target("sha2"))), apply_to = function)
#ifndef __ARM_FEATURE_SHA2
#define __ARM_FEATURE_SHA2 1 /* without it the header of clang before 16 keeps them back */
#endif
#else
#pragma GCC target("+crypto") /* for SHA-2 alone; older compilers know them by this name only */
#endif
#include <arm_neon.h>

#define LEVEL(name) name##_armv8
typedef uint32x4_t four_words;

struct halves {
    uint32x4_t abcd, efgh;
};

static inline struct halves state_load(const uint32_t state[8])
{
    return (struct halves){vld1q_u32(state), vld1q_u32(state + 4)};
}

static inline void state_store(uint32_t state[8], struct halves s)
{
    vst1q_u32(state, s.abcd);
    vst1q_u32(state + 4, s.efgh);
}

static inline void words_load(uint32x4_t w[4], const uint8_t *block)
{
    for (int i = 0; i < 4; i++)
        w[i] = vreinterpretq_u32_u8(vrev32q_u8(vld1q_u8(block + 16 * i)));
}

/* Rounds 4i .. 4i + 3. */
static inline __attribute__((always_inline)) void four_rounds(struct halves *s, uint32x4_t w[4], int i)
{
    const uint32x4_t sum = vaddq_u32(w[i & 3], vld1q_u32(P2L_SHA256_ROUND + 4 * i)), abcd = s->abcd;
    s->abcd = vsha256hq_u32(abcd, s->efgh, sum);
    s->efgh = vsha256h2q_u32(s->efgh, abcd, sum);
    if (i < 12) /* The four words that are due sixteen rounds later take the place of those just used. */
        w[i & 3] = vsha256su1q_u32(vsha256su0q_u32(w[i & 3], w[(i + 1) & 3]), w[(i + 2) & 3], w[(i + 3) & 3]);
}

static inline struct halves sum_of(struct halves one, struct halves other)
{
    return (struct halves){vaddq_u32(one.abcd, other.abcd), vaddq_u32(one.efgh, other.efgh)};
}

#include "crypto/sha256_halves.h"

#if defined(__clang__)
#pragma clang attribute pop
#endif

#else
typedef int p2l_nothing_here; /* An empty file is not C. */
#endif
