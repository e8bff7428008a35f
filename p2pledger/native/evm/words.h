/* Arithmetic on words of 256 bits, modulo 2^256. A result may be written over an operand. Nothing here is constant-time. */

#ifndef P2L_EVM_WORDS_H
#define P2L_EVM_WORDS_H

#include "internal.h"

/* The least significant limb comes first. */
struct p2l_word {
    uint64_t limb[4];
};

static inline struct p2l_word p2l_word_of(uint64_t value)
{
    return (struct p2l_word){{value, 0, 0, 0}};
}

static inline struct p2l_word p2l_word_load(const uint8_t bytes[32])
{
    return (struct p2l_word){{p2l_load64(bytes + 24), p2l_load64(bytes + 16), p2l_load64(bytes + 8), p2l_load64(bytes)}};
}

static inline void p2l_word_store(uint8_t bytes[32], const struct p2l_word *word)
{
    for (int i = 0; i < 4; i++) {
        uint64_t limb = word->limb[3 - i];
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
        limb = __builtin_bswap64(limb);
#endif
        memcpy(bytes + 8 * i, &limb, 8);
    }
}

/* The word's value, or UINT64_MAX if it is larger. */
static inline uint64_t p2l_word_saturate(const struct p2l_word *a)
{
    return a->limb[1] | a->limb[2] | a->limb[3] ? UINT64_MAX : a->limb[0];
}

static inline int p2l_word_is_zero(const struct p2l_word *a)
{
    return (a->limb[0] | a->limb[1] | a->limb[2] | a->limb[3]) == 0;
}

static inline int p2l_word_is_negative(const struct p2l_word *a)
{
    return (int)(a->limb[3] >> 63);
}

static inline int p2l_word_equals(const struct p2l_word *a, const struct p2l_word *b)
{
    return ((a->limb[0] ^ b->limb[0]) | (a->limb[1] ^ b->limb[1]) | (a->limb[2] ^ b->limb[2]) | (a->limb[3] ^ b->limb[3])) == 0;
}

static inline int p2l_word_is_less(const struct p2l_word *a, const struct p2l_word *b)
{
    for (int i = 3; i > 0; i--)
        if (a->limb[i] != b->limb[i])
            return a->limb[i] < b->limb[i];
    return a->limb[0] < b->limb[0];
}

static inline int p2l_word_is_less_signed(const struct p2l_word *a, const struct p2l_word *b)
{
    return p2l_word_is_negative(a) != p2l_word_is_negative(b) ? p2l_word_is_negative(a) : p2l_word_is_less(a, b);
}

static inline unsigned p2l_word_bit_length(const struct p2l_word *a)
{
    for (unsigned i = 4; i > 0; i--)
        if (a->limb[i - 1])
            return 64 * i - (unsigned)__builtin_clzll(a->limb[i - 1]);
    return 0;
}

/* Returns the carry. */
static inline uint64_t p2l_word_add(struct p2l_word *sum, const struct p2l_word *a, const struct p2l_word *b)
{
    uint64_t carry = 0;
    for (int i = 0; i < 4; i++) {
        uint64_t limb, first = ckd_add(&limb, a->limb[i], b->limb[i]);
        carry = first + ckd_add(&limb, limb, carry);
        sum->limb[i] = limb;
    }
    return carry;
}

static inline void p2l_word_subtract(struct p2l_word *difference, const struct p2l_word *a, const struct p2l_word *b)
{
    uint64_t borrow = 0;
    for (int i = 0; i < 4; i++) {
        uint64_t limb, first = ckd_sub(&limb, a->limb[i], b->limb[i]);
        borrow = first + ckd_sub(&limb, limb, borrow);
        difference->limb[i] = limb;
    }
}

static inline struct p2l_word p2l_word_multiply(const struct p2l_word *a, const struct p2l_word *b)
{
    struct p2l_word product = {{0}};
    for (int i = 0; i < 4; i++) {
        uint64_t carry = 0;
        for (int j = 0; i + j < 3; j++)
            product.limb[i + j] = p2l_multiply_add(a->limb[i], b->limb[j], product.limb[i + j], &carry);
        product.limb[3] += a->limb[i] * b->limb[3 - i] + carry;
    }
    return product;
}

static inline void p2l_word_shift_left(struct p2l_word *a, uint64_t bits)
{
    int limbs = bits < 256 ? (int)(bits / 64) : 4;
    for (int i = 3; i >= 0; i--) {
        uint64_t high = i >= limbs ? a->limb[i - limbs] : 0, low = i > limbs ? a->limb[i - limbs - 1] : 0;
        a->limb[i] = high << bits % 64 | low >> 1 >> (63 - bits % 64);
    }
}

/* `fill` is 0, or all ones to extend a sign. */
static inline void p2l_word_shift_right(struct p2l_word *a, uint64_t bits, uint64_t fill)
{
    int limbs = bits < 256 ? (int)(bits / 64) : 4;
    for (int i = 0; i < 4; i++) {
        uint64_t low = i + limbs < 4 ? a->limb[i + limbs] : fill, high = i + limbs < 3 ? a->limb[i + limbs + 1] : fill;
        a->limb[i] = low >> bits % 64 | high << 1 << (63 - bits % 64);
    }
}

/* Each of these writes its result over its last operand. A divisor or modulus of zero gives zero. */
void p2l_word_divide(const struct p2l_word *a, struct p2l_word *divisor);
void p2l_word_divide_signed(const struct p2l_word *a, struct p2l_word *divisor);
void p2l_word_modulo(const struct p2l_word *a, struct p2l_word *modulus);
void p2l_word_modulo_signed(const struct p2l_word *a, struct p2l_word *modulus);
void p2l_word_add_modulo(const struct p2l_word *a, const struct p2l_word *b, struct p2l_word *modulus);
void p2l_word_multiply_modulo(const struct p2l_word *a, const struct p2l_word *b, struct p2l_word *modulus);
void p2l_word_power(const struct p2l_word *base, struct p2l_word *exponent);
void p2l_word_extend_sign(const struct p2l_word *byte, struct p2l_word *a);

#endif
