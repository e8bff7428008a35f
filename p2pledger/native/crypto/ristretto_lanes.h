/* Decoding of ristretto255 (RFC 9496) in the lanes of a level. Part of ed25519_lanes.h, whose field it uses. */

/* SQRT_RATIO_M1 (section 4.2) up to the root's sign: the root of u/v in the lanes of `is_square`, else of sqrt(-1) u/v.
 * The candidate is r = u (uv)^((p - 5) / 8), for which v r^2 is u times a fourth root of unity. */
static void sqrt_ratio(fe *root, unsigned *is_square, const fe *u, const fe *v)
{
    fe product[PAIR], unit;
    EACH fe_multiply(&product[k], &u[k], &v[k]);
    power_of_root(root, product);
    fe_constant(&unit, SQRT_MINUS_1);
    EACH {
        fe check, other;
        fe_multiply(&root[k], &root[k], &u[k]);
        fe_square(&check, &root[k]);
        fe_multiply(&check, &check, &v[k]);
        fe_add(&other, &check, &u[k]);
        const unsigned flipped = fe_zero_lanes(&other);
        fe_subtract(&other, &check, &u[k]);
        is_square[k] = flipped | fe_zero_lanes(&other);
        fe_multiply(&other, &u[k], &unit);
        fe_add(&other, &check, &other);
        const unsigned turned = flipped | fe_zero_lanes(&other);
        fe_multiply(&other, &root[k], &unit);
        fe_select(&root[k], &root[k], &other, turned);
    }
}

/* Whether 32 bytes are an even integer below p. */
static inline int is_canonical_and_even(const uint8_t bytes[32])
{
    uint64_t w[4];
    for (int i = 0; i < 4; i++)
        w[i] = p2l_load64_little(bytes + 8 * i);
    const int reaches_p = w[3] == UINT64_MAX >> 1 && (w[2] & w[1]) == UINT64_MAX && w[0] >= UINT64_MAX - 18;
    return !(w[0] & 1) && !(w[3] >> 63) && !reaches_p;
}

/* Section 4.3.1, without the checks of the bytes. The sign of the inverse root cancels. */
static void decode_pair(const uint8_t *const *encodings, affine *points, unsigned *valid)
{
    fe s[PAIR], u1[PAIR], u2[PAIR], v[PAIR], one[PAIR], radicand[PAIR], root[PAIR], constant;
    fe_constant(&constant, CURVE_D);
    EACH {
        fe square, zero;
        fe_constant(&one[k], ONE);
        fe_from_bytes(&s[k], encodings + LANES * k);
        fe_square(&square, &s[k]);
        fe_subtract(&u1[k], &one[k], &square);
        fe_add(&u2[k], &one[k], &square);
        fe_square(&v[k], &u1[k]);
        fe_multiply(&v[k], &v[k], &constant);
        fe_square(&square, &u2[k]);
        fe_add(&v[k], &v[k], &square);
        fe_subtract(&zero, &one[k], &one[k]);
        fe_subtract(&v[k], &zero, &v[k]); /* -d u1^2 - u2^2 */
        fe_multiply(&radicand[k], &v[k], &square);
    }
    sqrt_ratio(root, valid, one, radicand);
    fe_constant(&constant, CURVE_2D);
    EACH {
        fe denominator, x, y, t;
        fe_multiply(&denominator, &root[k], &u2[k]);
        fe_multiply(&x, &s[k], &denominator);
        fe_add(&x, &x, &x);
        fe_negate_where(&x, fe_odd_lanes(&x));
        fe_multiply(&y, &root[k], &denominator);
        fe_multiply(&y, &y, &v[k]);
        fe_multiply(&y, &y, &u1[k]);
        fe_multiply(&t, &x, &y);
        valid[k] &= ~fe_odd_lanes(&t) & ~fe_zero_lanes(&y);
        fe_add(&points[k].plus, &y, &x);
        fe_subtract(&points[k].minus, &y, &x);
        fe_multiply(&points[k].t2d, &t, &constant);
    }
}

static void LEVEL(decode)(const uint8_t *const *encodings, size_t count, uint64_t (*points)[P2L_AFFINE_WORDS], uint8_t *valid)
{
    for (size_t first = 0; first < count; first += PAIR * LANES) {
        const uint8_t *from[PAIR * LANES];
        alignas(64) uint64_t spare[P2L_AFFINE_WORDS];
        uint64_t *rows[PAIR * LANES];
        affine found[PAIR];
        unsigned good[PAIR];
        for (size_t i = 0; i < PAIR * LANES; i++) {
            from[i] = encodings[first + i < count ? first + i : first];
            rows[i] = first + i < count ? points[first + i] : spare;
        }
        decode_pair(from, found, good);
        EACH affine_store(rows + LANES * k, &found[k]);
        for (size_t i = 0; i < PAIR * LANES && first + i < count; i++)
            valid[first + i] = (good[i / LANES] >> i % LANES & 1) && is_canonical_and_even(from[i]);
    }
}
