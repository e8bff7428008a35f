/* Division, modular arithmetic and powers of words. */

#include "evm/words.h"

/* Divides high:low by a divisor that is larger than high. */
static inline uint64_t divide_limbs(uint64_t high, uint64_t low, uint64_t divisor)
{
#ifdef __SIZEOF_INT128__
    return (uint64_t)(((unsigned __int128)high << 64 | low) / divisor);
#else
    for (int bit = 0; bit < 64; bit++) {
        uint64_t carry = high >> 63;
        high = high << 1 | low >> 63;
        low <<= 1;
        if (carry || high >= divisor) {
            high -= divisor;
            low |= 1;
        }
    }
    return low;
#endif
}

/* One step of Knuth's algorithm D (The Art of Computer Programming, 4.3.1). Divides the n + 1 limbs of u by the n limbs
 * of v, whose highest bit is set; the quotient must fit a limb. Leaves the remainder in the lower n limbs of u. */
static inline __attribute__((always_inline)) uint64_t divide_step(uint64_t *u, const uint64_t *v, int n)
{
    /* This estimate is too large by at most 2 (theorem B). */
    uint64_t digit = u[n] >= v[n - 1] ? UINT64_MAX : divide_limbs(u[n], u[n - 1], v[n - 1]), carry = 0, top;
    for (int i = 0; i < n; i++) {
        uint64_t low = p2l_multiply_add(digit, v[i], 0, &carry);
        carry += ckd_sub(&u[i], u[i], low);
    }
    for (top = u[n] - carry; top != 0; top += carry, digit--) {
        carry = 0;
        for (int i = 0; i < n; i++) {
            uint64_t first = ckd_add(&u[i], u[i], v[i]);
            carry = first + ckd_add(&u[i], u[i], carry);
        }
    }
    return digit;
}

/* Divides m limbs by n limbs, with n <= m <= 8. Inlined for each n, so that its inner loops unroll. */
static inline __attribute__((always_inline)) void divide_long(const uint64_t *number, int m, const uint64_t *divisor, int n,
                                                              uint64_t *quotient, uint64_t *remainder)
{
    int shift = __builtin_clzll(divisor[n - 1]);
    uint64_t u[9], v[4], below = 0;
    for (int i = 0; i < n; i++)
        v[i] = divisor[i] << shift | (i ? divisor[i - 1] >> 1 >> (63 - shift) : 0);
    for (int i = 0; i < m; i++) {
        u[i] = number[i] << shift | below;
        below = number[i] >> 1 >> (63 - shift);
    }
    u[m] = below;
    for (int i = m - n; i >= 0; i--)
        quotient[i] = divide_step(u + i, v, n);
    for (int i = 0; i < n; i++)
        remainder[i] = u[i] >> shift | (i + 1 < n ? u[i + 1] << 1 << (63 - shift) : 0);
}

/* Divides a number of m limbs, 4 to 8, and returns the remainder. The quotient's m limbs must be zero before. */
static struct p2l_word divide(const uint64_t *number, int m, const struct p2l_word *divisor, uint64_t *quotient)
{
    struct p2l_word remainder = {{0}};
    int n = 4;
    while (n > 0 && divisor->limb[n - 1] == 0)
        n--;
    while (m > 1 && number[m - 1] == 0)
        m--;
    if (n == 0)
        return remainder;
    if (m < n) {
        memcpy(remainder.limb, number, sizeof remainder);
    } else if (m == 1) {
        quotient[0] = number[0] / divisor->limb[0];
        remainder.limb[0] = number[0] % divisor->limb[0];
    } else if (n == 1) {
        divide_long(number, m, divisor->limb, 1, quotient, remainder.limb);
    } else if (n == 2) {
        divide_long(number, m, divisor->limb, 2, quotient, remainder.limb);
    } else if (n == 3) {
        divide_long(number, m, divisor->limb, 3, quotient, remainder.limb);
    } else {
        divide_long(number, m, divisor->limb, 4, quotient, remainder.limb);
    }
    return remainder;
}

static struct p2l_word negated_if(int is_negated, struct p2l_word a)
{
    const struct p2l_word zero = {{0}};
    if (is_negated)
        p2l_word_subtract(&a, &zero, &a);
    return a;
}

static struct p2l_word magnitude(const struct p2l_word *a)
{
    return negated_if(p2l_word_is_negative(a), *a);
}

void p2l_word_divide(const struct p2l_word *a, struct p2l_word *divisor)
{
    struct p2l_word quotient = {{0}};
    divide(a->limb, 4, divisor, quotient.limb);
    *divisor = quotient;
}

void p2l_word_divide_signed(const struct p2l_word *a, struct p2l_word *divisor)
{
    struct p2l_word dividend = magnitude(a), result = magnitude(divisor);
    p2l_word_divide(&dividend, &result);
    *divisor = negated_if(p2l_word_is_negative(a) != p2l_word_is_negative(divisor), result);
}

void p2l_word_modulo(const struct p2l_word *a, struct p2l_word *modulus)
{
    uint64_t quotient[4] = {0};
    *modulus = divide(a->limb, 4, modulus, quotient);
}

void p2l_word_modulo_signed(const struct p2l_word *a, struct p2l_word *modulus)
{
    struct p2l_word dividend = magnitude(a), result = magnitude(modulus);
    p2l_word_modulo(&dividend, &result);
    *modulus = negated_if(p2l_word_is_negative(a), result);
}

void p2l_word_add_modulo(const struct p2l_word *a, const struct p2l_word *b, struct p2l_word *modulus)
{
    struct p2l_word low;
    uint64_t carry = p2l_word_add(&low, a, b), quotient[5] = {0};
    uint64_t sum[5] = {low.limb[0], low.limb[1], low.limb[2], low.limb[3], carry};
    *modulus = divide(sum, 5, modulus, quotient);
}

void p2l_word_multiply_modulo(const struct p2l_word *a, const struct p2l_word *b, struct p2l_word *modulus)
{
    uint64_t product[8] = {0}, quotient[8] = {0};
    for (int i = 0; i < 4; i++) {
        uint64_t carry = 0;
        for (int j = 0; j < 4; j++)
            product[i + j] = p2l_multiply_add(a->limb[i], b->limb[j], product[i + j], &carry);
        product[i + 4] = carry;
    }
    *modulus = divide(product, 8, modulus, quotient);
}

void p2l_word_power(const struct p2l_word *base, struct p2l_word *exponent)
{
    struct p2l_word result = p2l_word_of(1);
    for (unsigned bit = p2l_word_bit_length(exponent); bit-- > 0;) {
        result = p2l_word_multiply(&result, &result);
        if (exponent->limb[bit / 64] >> bit % 64 & 1)
            result = p2l_word_multiply(&result, base);
    }
    *exponent = result;
}

void p2l_word_extend_sign(const struct p2l_word *byte, struct p2l_word *a)
{
    uint64_t index = p2l_word_saturate(byte), sign, fill;
    if (index > 30)
        return;
    sign = (uint64_t)0x80 << 8 * (index % 8);
    fill = a->limb[index / 8] & sign ? UINT64_MAX : 0;
    a->limb[index / 8] = (a->limb[index / 8] & (sign - 1)) | (fill & ~(sign - 1));
    for (uint64_t i = index / 8 + 1; i < 4; i++)
        a->limb[i] = fill;
}
