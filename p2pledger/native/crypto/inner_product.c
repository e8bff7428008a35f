/* The prover's inner-product argument (Bünz et al., ePrint 2017/1066, protocol 2). Its vectors are blinded, so it may take
 * variable time.
 *
 * The bases are not folded: folded base j is the sum of factors[i] x generator i over all i = j modulo the length. So each L and
 * R is a sum over the generators, for which there are tables. */

#include "crypto/proofs.h"

enum { N = P2L_RANGE_BITS };

struct argument {
    p2l_scalar w, a[N], b[N], g_factors[N], h_factors[N];
};

/* L if `side` is `half`, R if it is 0. */
static void commit(struct p2l_multiplier *multiplier, const struct argument *p, size_t half, size_t side, uint8_t point[32])
{
    p2l_scalar scalars[P2L_GENERATORS] = {{{0}}};
    uint64_t product[8] = {0}, total[P2L_POINT_WORDS];
    for (size_t j = side; j < side + half; j++)
        p2l_scalar_add_product(product, &p->a[j ^ half], &p->b[j]);
    p2l_scalar_reduce(scalars[P2L_BASE_G].word, product);
    scalars[P2L_BASE_G] = p2l_scalar_multiply(scalars[P2L_BASE_G], p->w);
    for (size_t i = 0; i < N; i++) {
        const size_t opposite = (i % (2 * half)) ^ half;
        if ((i & half) == side)
            scalars[P2L_G_VECTOR + i] = p2l_scalar_multiply(p->a[opposite], p->g_factors[i]);
        else
            scalars[P2L_H_VECTOR + i] = p2l_scalar_multiply(p->b[opposite], p->h_factors[i]);
    }
    p2l_multiplier_sum(multiplier, nullptr, nullptr, 0, scalars, P2L_GENERATORS, total);
    p2l_ristretto_encode(total, point);
}

static void fold(struct argument *p, size_t half, p2l_scalar u)
{
    p2l_scalar inverse;
    p2l_scalar_invert(&u, 1, &inverse);
    for (size_t j = 0; j < half; j++) {
        p->a[j] = p2l_scalar_add(p2l_scalar_multiply(p->a[j], u), p2l_scalar_multiply(p->a[half + j], inverse));
        p->b[j] = p2l_scalar_add(p2l_scalar_multiply(p->b[j], inverse), p2l_scalar_multiply(p->b[half + j], u));
    }
    for (size_t i = 0; i < N; i++) {
        p->g_factors[i] = p2l_scalar_multiply(p->g_factors[i], i & half ? u : inverse);
        p->h_factors[i] = p2l_scalar_multiply(p->h_factors[i], i & half ? inverse : u);
    }
}

int p2l_inner_product_prove(struct p2l_transcript *transcript, const uint8_t *scalars, uint8_t proof[P2L_INNER_PRODUCT_SIZE])
{
    const p2l_scalar one = {{1}}, y = p2l_scalar_of(scalars + 32);
    struct p2l_multiplier multiplier;
    struct argument p = {.w = p2l_scalar_of(scalars)};
    p2l_scalar y_inverse;
    if (!p2l_scalars_are_reduced(scalars, 2 + 2 * N))
        return P2L_NOT_A_SCALAR;
    if (p2l_multiplier_open(&multiplier, 0) != P2L_OK)
        return P2L_NO_MEMORY;
    p2l_scalar_invert(&y, 1, &y_inverse);
    for (size_t i = 0; i < N; i++) {
        p.a[i] = p2l_scalar_of(scalars + 32 * (2 + i));
        p.b[i] = p2l_scalar_of(scalars + 32 * (2 + N + i));
        p.g_factors[i] = one;
        p.h_factors[i] = i > 0 ? p2l_scalar_multiply(p.h_factors[i - 1], y_inverse) : one;
    }
    p2l_inner_product_begin(transcript);
    for (size_t half = N / 2; half > 0; half /= 2, proof += 64) {
        commit(&multiplier, &p, half, half, proof);
        commit(&multiplier, &p, half, 0, proof + 32);
        fold(&p, half, p2l_inner_product_round(transcript, proof));
    }
    p2l_store_little(proof, p.a[0].word);
    p2l_store_little(proof + 32, p.b[0].word);
    p2l_multiplier_close(&multiplier);
    return P2L_OK;
}
