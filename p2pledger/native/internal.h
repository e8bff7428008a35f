/* Declarations that the C files share. The interface to Python is p2l.h.
 *
 * This folder holds the CPU dispatch, the allocator and the MessagePack scan. crypto/ holds hashes, signatures and proofs,
 * state/ the state tree with its cache and undo log, market/ the bulk execution of transactions, exchange/ its order
 * books, evm/ the interpreter of programs, rows/ the accelerators of the rules in Python, binding/ the parts of _core.pyx, and
 * generated/ the headers written from the Python definitions. Includes name their path from this folder. */

#ifndef P2L_INTERNAL_H
#define P2L_INTERNAL_H

#include "p2l.h"

#include <stdckdint.h>
#include <string.h>

/* Checks an invariant in a debug build, which setup.py makes for the sanitizers. Other builds only check its syntax and
 * types. Never assert on bytes from a peer or a disk. */
#ifdef P2L_DEBUG
#undef NDEBUG
#include <assert.h>
#define P2L_ASSERT(condition) assert(condition)
#else
#define P2L_ASSERT(condition) ((void)sizeof(!(condition)))
#endif

/* One CPU level; what runs at it is looked up by its index, which on x86-64 is P2L_PORTABLE .. P2L_AVX512. */
struct p2l_level {
    const char *name;
    int (*available)(void);
    const struct p2l_ed25519_kernels *ed25519;
};
enum { P2L_PORTABLE, P2L_AVX2, P2L_AVX512 };

#if defined(__x86_64__) && defined(__GNUC__)
#define P2L_X86_64 1
#elif defined(__aarch64__) && defined(__GNUC__) && !defined(__AARCH64EB__)
#define P2L_AARCH64 1
#endif

/* The functions between P2L_TARGET_BEGIN and P2L_TARGET_END may use the named CPU features. GCC's setting lasts to the end
 * of the file, so no code may follow. P2L_GCC_OPTIMIZE sets options that only GCC has. */
#define P2L_PRAGMA(...) _Pragma(#__VA_ARGS__)
#ifdef __clang__
#define P2L_TARGET_BEGIN(features) P2L_PRAGMA(clang attribute push(__attribute__((target(features))), apply_to = function))
#define P2L_TARGET_END P2L_PRAGMA(clang attribute pop)
#define P2L_GCC_OPTIMIZE(...)
#else
#define P2L_TARGET_BEGIN(features) P2L_PRAGMA(GCC target(features))
#define P2L_TARGET_END
#define P2L_GCC_OPTIMIZE(...) P2L_PRAGMA(GCC optimize(__VA_ARGS__))
#endif

/* SHA-256 ------------------------------------------------------------------------------------------------------- */

extern const uint32_t P2L_SHA256_ROUND[64], P2L_SHA256_START[8];

/* A kernel that compresses `width` messages side by side, `count` blocks of each. Of two the states stand one after the
 * other; of sixteen word k of lane i stands at states[16 * k + i]. */
enum { P2L_HASH_LANES_MAX = 16 };
struct p2l_lanes {
    void (*compress)(uint32_t *states, const uint8_t *const *blocks, size_t count);
    size_t width;
};

/* tag || data to each hash; a tag has at most 8 bytes. */
struct p2l_message {
    const uint8_t *data;
    size_t size;
    uint8_t *hash;
};

/* Two hashes side by side in a tree, and where the hash of their parent goes. */
struct p2l_pair {
    const uint8_t *left, *right;
    uint8_t *hash;
    uint32_t tag; /* 1 or 3 bytes of it; if 1, the same in all pairs of a call */
};

/* What SHA-256 runs on at one level. A width of 0, or a null pointer, is what there is none of. */
struct p2l_hashing {
    void (*compress)(uint32_t state[8], const uint8_t *blocks, size_t count);
    struct p2l_lanes narrow, wide;
    /* `abreast_width` whole messages, all of the same number of blocks, tag and padding included. `one_size`: all of the
     * same size, too; if then their last block is nothing but padding, `padding` may be what its 64 rounds add, word
     * and constant together, else it is nullptr. If there are fewer messages, one of them is repeated. */
    void (*abreast)(const uint8_t *tag, size_t tag_size, const struct p2l_message *messages, int one_size,
                    const uint32_t *padding);
    /* So many nodes, the same way. */
    void (*nodes)(const struct p2l_pair *pairs, int tag_size);
    size_t abreast_width;
    /* Below so many at a time the last two do not pay. */
    size_t abreast_least;
};
enum { P2L_ABREAST_MAX = 16 };
/* At the level in use. */
const struct p2l_hashing *p2l_hashing(void);

/* The words 16 .. 63 of a block's schedule from the first sixteen. */
void p2l_sha256_expand(uint32_t w[64]);
void p2l_sha256_compress_portable(uint32_t state[8], const uint8_t *blocks, size_t count);
#ifdef P2L_X86_64
void p2l_sha256_compress_avx2(uint32_t state[8], const uint8_t *blocks, size_t count);
void p2l_sha256_compress_sha_ni(uint32_t state[8], const uint8_t *blocks, size_t count);
void p2l_sha256_lanes_sha_ni(uint32_t *states, const uint8_t *const *blocks, size_t count);
void p2l_sha256_lanes_avx512(uint32_t *states, const uint8_t *const *blocks, size_t count);
void p2l_sha256_abreast_avx512(const uint8_t *tag, size_t tag_size, const struct p2l_message *messages, int one_size,
                               const uint32_t *padding);
void p2l_sha256_nodes_avx512(const struct p2l_pair *pairs, int tag_size);
void p2l_sha256_abreast_avx2(const uint8_t *tag, size_t tag_size, const struct p2l_message *messages, int one_size,
                             const uint32_t *padding);
void p2l_sha256_nodes_avx2(const struct p2l_pair *pairs, int tag_size);
#endif
#ifdef P2L_AARCH64
void p2l_sha256_compress_armv8(uint32_t state[8], const uint8_t *blocks, size_t count);
void p2l_sha256_lanes_armv8(uint32_t *states, const uint8_t *const *blocks, size_t count);
#endif

/* Of so many bytes with their padding. */
static inline uint64_t p2l_sha256_blocks(uint64_t size)
{
    return (size + 8) / 64 + 1;
}

void p2l_sha256_compress(uint32_t state[8], const uint8_t *blocks, size_t count);

void p2l_sha256_messages(const uint8_t *tag, size_t tag_size, const struct p2l_message *messages, size_t count);
void p2l_sha256_spans(const uint8_t *tag, size_t tag_size, const struct p2l_span *spans, size_t count, uint8_t *hashes);
/* The hashes of tag (1 or 3 bytes, the low ones of pair.tag) || left || right. In one call a parent may be written over
 * children of its own pair and of pairs before it, so a level of a tree may be made in the place of the one below. */
void p2l_sha256_nodes(const struct p2l_pair *pairs, size_t count, int tag_size);

struct p2l_sha256 {
    uint32_t state[8];
    uint64_t size;
    uint8_t buffer[64];
};
void p2l_sha256_init(struct p2l_sha256 *hash);
void p2l_sha256_update(struct p2l_sha256 *hash, const void *data, size_t size);
void p2l_sha256_final(struct p2l_sha256 *hash, uint8_t out[32]);

void p2l_merkle_leaf(const uint8_t *data, size_t size, uint8_t hash[32]);
void p2l_merkle_node(const uint8_t left[32], const uint8_t right[32], uint8_t hash[32]);

/* Random bytes of the operating system (random.c); 0 if it has none to give. */
int p2l_random(uint8_t *bytes, size_t size);

/* The sum, or UINT64_MAX if it does not fit. */
static inline uint64_t p2l_saturating_add(uint64_t one, uint64_t other)
{
    uint64_t sum;
    return ckd_add(&sum, one, other) ? UINT64_MAX : sum;
}

/* a x b + c + *carry; returns the low word and leaves the high one in *carry. Cannot overflow. */
static inline uint64_t p2l_multiply_add(uint64_t a, uint64_t b, uint64_t c, uint64_t *carry)
{
#ifdef __SIZEOF_INT128__
    unsigned __int128 sum = (unsigned __int128)a * b + c + *carry;
    *carry = (uint64_t)(sum >> 64);
    return (uint64_t)sum;
#else
    uint64_t a0 = a & 0xffffffff, a1 = a >> 32, b0 = b & 0xffffffff, b1 = b >> 32;
    uint64_t low = a0 * b0, middle = a1 * b0 + (low >> 32), other = a0 * b1 + (middle & 0xffffffff);
    uint64_t high = a1 * b1 + (middle >> 32) + (other >> 32);
    low = other << 32 | (low & 0xffffffff);
    low += c;
    high += low < c;
    low += *carry;
    high += low < *carry;
    *carry = high;
    return low;
#endif
}

static inline uint32_t p2l_load32(const uint8_t *bytes)
{
    return (uint32_t)bytes[0] << 24 | (uint32_t)bytes[1] << 16 | (uint32_t)bytes[2] << 8 | bytes[3];
}

static inline uint64_t p2l_load64(const uint8_t *bytes)
{
    return (uint64_t)p2l_load32(bytes) << 32 | p2l_load32(bytes + 4);
}

static inline void p2l_store32(uint8_t *bytes, uint32_t value)
{
    bytes[0] = (uint8_t)(value >> 24);
    bytes[1] = (uint8_t)(value >> 16);
    bytes[2] = (uint8_t)(value >> 8);
    bytes[3] = (uint8_t)value;
}

static inline void p2l_store64(uint8_t *bytes, uint64_t value)
{
    p2l_store32(bytes, (uint32_t)(value >> 32));
    p2l_store32(bytes + 4, (uint32_t)value);
}

#endif
