/* SHA-256 in AVX2, for processors without the SHA extensions.
 *
 * Eight messages side by side: word i of all eight in one register. AVX2 has no masks for bytes: blocks that a message
 * does not fill are put together first, all others are read where they lie.
 *
 * One message: its rounds are serial, but a block's schedule depends on that block alone. So the schedules of eight
 * consecutive blocks are computed side by side, and the rounds run in general registers with BMI2. */

#include "internal.h"

#ifdef P2L_X86_64

P2L_TARGET_BEGIN("avx2,bmi,bmi2")
/* Without it GCC moves single operations so far that the sixteen registers do not do. */
P2L_GCC_OPTIMIZE("no-tree-ter")
#include <immintrin.h>

enum { LANES = 8 };

typedef __m256i word;
#define SHIFT(x, by) _mm256_srli_epi32(x, by)
#define ROTATE(x, by) _mm256_or_si256(_mm256_srli_epi32(x, by), _mm256_slli_epi32(x, 32 - (by)))
#define ADD(x, y) _mm256_add_epi32(x, y)
#define CONSTANT(x) _mm256_set1_epi32((int)(x))
#define XOR3(a, b, c) _mm256_xor_si256(_mm256_xor_si256(a, b), c)
#define CHOOSE(a, b, c) _mm256_xor_si256(c, _mm256_and_si256(a, _mm256_xor_si256(b, c)))
#define MAJORITY(a, b, c) _mm256_xor_si256(_mm256_and_si256(a, b), _mm256_and_si256(c, _mm256_xor_si256(a, b)))

#include "crypto/sha256_lanes.h"

/* In each half of the registers rows of four words become columns; a second time, rows again. Bytes change their order. */
static inline __attribute__((always_inline)) void turn(word w[4])
{
    const word swap = _mm256_broadcastsi128_si256(_mm_set_epi32(0x0c0d0e0f, 0x08090a0b, 0x04050607, 0x00010203));
    const word a = _mm256_unpacklo_epi32(w[0], w[1]), b = _mm256_unpackhi_epi32(w[0], w[1]);
    const word c = _mm256_unpacklo_epi32(w[2], w[3]), d = _mm256_unpackhi_epi32(w[2], w[3]);
    w[0] = _mm256_shuffle_epi8(_mm256_unpacklo_epi64(a, c), swap);
    w[1] = _mm256_shuffle_epi8(_mm256_unpackhi_epi64(a, c), swap);
    w[2] = _mm256_shuffle_epi8(_mm256_unpacklo_epi64(b, d), swap);
    w[3] = _mm256_shuffle_epi8(_mm256_unpackhi_epi64(b, d), swap);
}

/* Four words of each lane, in the order of the lanes: 0 to 3 in the lower halves, 4 to 7 in the upper ones. */
static inline __attribute__((always_inline)) void load_words(word w[4], const uint8_t *const rows[LANES], size_t at)
{
    for (size_t i = 0; i < 4; i++) {
        const __m128i low = _mm_loadu_si128((const __m128i *)(rows[i] + at));
        const __m128i high = _mm_loadu_si128((const __m128i *)(rows[i + 4] + at));
        w[i] = _mm256_inserti128_si256(_mm256_castsi128_si256(low), high, 1);
    }
    turn(w);
}

static inline __attribute__((always_inline)) void state_start(word s[8])
{
    for (int i = 0; i < 8; i++)
        s[i] = CONSTANT(P2L_SHA256_START[i]);
}

/* The states as hashes, that of lane i to hash[i]. */
static inline __attribute__((always_inline)) void state_finish(word s[8], uint8_t *const hash[LANES])
{
    for (size_t half = 0; half < 2; half++) {
        turn(s + 4 * half);
        for (size_t i = 0; i < 4; i++) {
            _mm_storeu_si128((__m128i *)(hash[i] + 16 * half), _mm256_castsi256_si128(s[4 * half + i]));
            _mm_storeu_si128((__m128i *)(hash[i + 4] + 16 * half), _mm256_extracti128_si256(s[4 * half + i], 1));
        }
    }
}

/* The block that begins `start` bytes after the beginning of the tag, with what it has of tag, data and padding. */
static void put_together(uint8_t block[64], const uint8_t *tag, size_t tag_size, const struct p2l_message *message,
                         uint64_t start, int last)
{
    const uint64_t size = tag_size + (uint64_t)message->size;
    size_t filled = 0;
    memset(block, 0, 64);
    if (start == 0) {
        memcpy(block, tag, tag_size);
        filled = tag_size;
    }
    if (start + filled < size) {
        const size_t take = size - start - filled < 64 - filled ? (size_t)(size - start) - filled : 64 - filled;
        memcpy(block + filled, message->data + (start + filled - tag_size), take);
        filled += take;
    }
    if (filled < 64 && start + filled == size)
        block[filled] = 0x80;
    if (last)
        p2l_store64(block + 56, size << 3);
}

void p2l_sha256_abreast_avx2(const uint8_t *tag, size_t tag_size, const struct p2l_message *messages, int one_size,
                             const uint32_t *padding)
{
    const uint64_t blocks = p2l_sha256_blocks(tag_size + (uint64_t)messages[0].size);
    uint8_t scratch[LANES][64], *hashes[LANES];
    const uint8_t *rows[LANES];
    word s[8], w[16];
    (void)one_size;
    state_start(s);
    for (uint64_t block = 0; block < blocks - (padding != nullptr); block++) {
        const uint64_t start = 64 * block;
        for (size_t i = 0; i < LANES; i++) {
            rows[i] = scratch[i];
            if (start >= tag_size && start + 64 <= tag_size + (uint64_t)messages[i].size)
                rows[i] = messages[i].data + (start - tag_size);
            else
                put_together(scratch[i], tag, tag_size, &messages[i], start, block == blocks - 1);
        }
        for (size_t i = 0; i < 4; i++)
            load_words(w + 4 * i, rows, 16 * i);
        compress(s, w, P2L_SHA256_ROUND, ANY_WORDS);
    }
    if (padding != nullptr)
        compress(s, w, padding, NO_WORDS);
    for (size_t i = 0; i < LANES; i++)
        hashes[i] = messages[i].hash;
    state_finish(s, hashes);
}

/* A node hashes `tag` (1 or 3 bytes) || left (32) || right (32): its words are those of left and right, moved on by the
 * tag, and the last 1 or 3 bytes make a second block, in which nothing else differs between nodes. */
static inline __attribute__((always_inline)) void nodes(const struct p2l_pair *pairs, const int tag_size)
{
    const int down = 8 * tag_size, up = 32 - down;
    const uint8_t *left[LANES], *right[LANES];
    uint8_t *hashes[LANES];
    uint32_t tags[LANES];
    word w[16], s[8], before;

    for (size_t i = 0; i < LANES; i++) {
        left[i] = pairs[i].left;
        right[i] = pairs[i].right;
        hashes[i] = pairs[i].hash;
        tags[i] = pairs[i].tag;
    }
    for (size_t i = 0; i < 2; i++) {
        load_words(w + 4 * i, left, 16 * i);
        load_words(w + 8 + 4 * i, right, 16 * i);
    }
    before = _mm256_loadu_si256((const __m256i *)tags);
    for (int i = 0; i < 16; i++) {
        const word next = w[i];
        w[i] = _mm256_or_si256(_mm256_slli_epi32(before, up), _mm256_srli_epi32(next, down));
        before = next;
    }
    state_start(s);
    compress(s, w, P2L_SHA256_ROUND, ANY_WORDS);
    w[0] = _mm256_or_si256(_mm256_slli_epi32(before, up), CONSTANT(0x80000000u >> down));
    w[15] = CONSTANT(512 + down);
    compress(s, w, P2L_SHA256_ROUND, ENDS_ONLY);
    state_finish(s, hashes);
}

/* All children are read before the first parent is written. */
void p2l_sha256_nodes_avx2(const struct p2l_pair *pairs, int tag_size)
{
    if (tag_size == 1)
        nodes(pairs, 1);
    else
        nodes(pairs, 3);
}

static inline uint32_t rotate(uint32_t x, int by)
{
    return x >> by | x << (32 - by);
}

/* The 64 rounds of one block; round t adds scheduled[LANES * t]. */
static inline void rounds(uint32_t state[8], const uint32_t *scheduled)
{
    uint32_t a = state[0], b = state[1], c = state[2], d = state[3];
    uint32_t e = state[4], f = state[5], g = state[6], h = state[7], b_xor_c = b ^ c;
#pragma GCC unroll 64
    for (int t = 0; t < 64; t++) {
        uint32_t t1 = h + scheduled[LANES * t];
        t1 += ((f ^ g) & e) ^ g;
        t1 += rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
        const uint32_t a_xor_b = a ^ b, majority = (a_xor_b & b_xor_c) ^ b;
        const uint32_t t2 = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + majority;
        b_xor_c = a_xor_b;
        h = g;
        g = f;
        f = e;
        e = d + t1;
        d = c;
        c = b;
        b = a;
        a = t1 + t2;
    }
    state[0] += a;
    state[1] += b;
    state[2] += c;
    state[3] += d;
    state[4] += e;
    state[5] += f;
    state[6] += g;
    state[7] += h;
}

/* Word t of the schedule of block i, plus the round's constant, to scheduled[LANES * t + i]; count is 1 .. LANES. */
static void schedule(uint32_t scheduled[64 * LANES], const uint8_t *blocks, size_t count)
{
    const uint8_t *rows[LANES];
    word w[64];
    for (size_t i = 0; i < LANES; i++)
        rows[i] = blocks + 64 * (i < count ? i : 0);
    for (size_t i = 0; i < 4; i++)
        load_words(w + 4 * i, rows, 16 * i);
    for (int t = 16; t < 64; t++)
        w[t] = ADD(ADD(w[t - 16], small_sigma0(w[t - 15])), ADD(w[t - 7], small_sigma1(w[t - 2])));
    for (int t = 0; t < 64; t++)
        _mm256_storeu_si256((__m256i *)(scheduled + LANES * t), ADD(w[t], CONSTANT(P2L_SHA256_ROUND[t])));
}

void p2l_sha256_compress_avx2(uint32_t state[8], const uint8_t *blocks, size_t count)
{
    alignas(32) uint32_t scheduled[64 * LANES];
    while (count > 0) {
        const size_t some = count < LANES ? count : LANES;
        schedule(scheduled, blocks, some);
        for (size_t i = 0; i < some; i++)
            rounds(state, scheduled + i);
        blocks += 64 * some;
        count -= some;
    }
}

P2L_TARGET_END

#else
typedef int p2l_nothing_here; /* An empty file is not C. */
#endif
