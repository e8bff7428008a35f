/* What the two fields in eight lanes of AVX-512 have in common, which is all but their arithmetic: operations on words of 64
 * bits, records, and how SHA-512 loads and stores. It needs AVX-512 F, and BW for turning bytes.
 *
 * What the including file defines: INLINE; `fe`, with five vectors `limb`; WORD_OF(limb) and LIMB_OF(word), between a limb
 * and the words that stand for it in records. */

typedef __m512i word;
#define WORD_CONSTANT(x) _mm512_set1_epi64((int64_t)(x))
#define WORD_ADD(a, b) _mm512_add_epi64(a, b)
#define WORD_SHIFT(a, by) _mm512_srli_epi64(a, by)
#define WORD_ROTATE(a, by) _mm512_ror_epi64(a, by)
#define WORD_XOR3(a, b, c) _mm512_ternarylogic_epi64(a, b, c, 0x96)
#define WORD_CHOOSE(e, f, g) _mm512_ternarylogic_epi64(e, f, g, 0xca)
#define WORD_MAJORITY(a, b, c) _mm512_ternarylogic_epi64(a, b, c, 0xe8)

/* Eight rows of eight words become eight vectors with a word of each row, and back. */
INLINE void transpose(__m512i v[8])
{
    __m512i t[8], u[8];
    for (int i = 0; i < 8; i += 2) {
        t[i] = _mm512_unpacklo_epi64(v[i], v[i + 1]);
        t[i + 1] = _mm512_unpackhi_epi64(v[i], v[i + 1]);
    }
    for (int i = 0; i < 8; i += 4)
        for (int j = 0; j < 2; j++) {
            u[i + j] = _mm512_shuffle_i64x2(t[i + j], t[i + j + 2], 0x88);
            u[i + j + 2] = _mm512_shuffle_i64x2(t[i + j], t[i + j + 2], 0xdd);
        }
    /* u[j]: words j, j + 4 of rows 0 .. 3; u[j + 2]: words j + 2, j + 6 */
    for (int j = 0; j < 4; j++) {
        v[j] = _mm512_shuffle_i64x2(u[j], u[j + 4], 0x88);
        v[j + 4] = _mm512_shuffle_i64x2(u[j], u[j + 4], 0xdd);
    }
}

/* count is 3 or 4; records have room for whole vectors. */
INLINE void fe_load(fe *r, const uint64_t *const *rows, int count)
{
    for (int first = 0; first < 5 * count; first += 8) {
        __m512i v[8];
        for (int i = 0; i < 8; i++)
            v[i] = _mm512_loadu_si512(rows[i] + first);
        transpose(v);
        for (int i = 0; i < 8 && first + i < 5 * count; i++)
            r[(first + i) / 5].limb[(first + i) % 5] = LIMB_OF(v[i]);
    }
}

INLINE void fe_store(uint64_t *const *rows, const fe *a, int count)
{
    for (int first = 0; first < 5 * count; first += 8) {
        __m512i v[8];
        for (int i = 0; i < 8; i++)
            v[i] = first + i < 5 * count ? WORD_OF(a[(first + i) / 5].limb[(first + i) % 5]) : _mm512_setzero_si512();
        transpose(v);
        for (int i = 0; i < 8; i++)
            _mm512_storeu_si512(rows[i] + first, v[i]);
    }
}

/* Single elements of five words, without room behind them. */
static inline void fe_load_words(fe *r, const uint64_t *const *rows)
{
    for (int i = 0; i < 5; i++)
        r->limb[i] = LIMB_OF(_mm512_set_epi64((int64_t)rows[7][i], (int64_t)rows[6][i], (int64_t)rows[5][i],
                                              (int64_t)rows[4][i], (int64_t)rows[3][i], (int64_t)rows[2][i],
                                              (int64_t)rows[1][i], (int64_t)rows[0][i]));
}

static inline void fe_store_words(uint64_t *const *rows, const fe *a)
{
    for (int i = 0; i < 5; i++) {
        uint64_t lanes[8];
        _mm512_storeu_si512(lanes, WORD_OF(a->limb[i]));
        for (int lane = 0; lane < 8; lane++)
            rows[lane][i] = lanes[lane];
    }
}

/* The words of 32 bytes from each of eight pointers. */
INLINE void load_words(__m512i w[4], const uint8_t *const *bytes)
{
    __m512i v[8];
    for (int i = 0; i < 8; i++)
        v[i] = _mm512_zextsi256_si512(_mm256_loadu_si256((const __m256i *)bytes[i]));
    transpose(v);
    memcpy(w, v, 4 * sizeof *w);
}

/* SHA-512 --------------------------------------------------------------------------------------------------------- */

INLINE void load_block(word w[16], const uint8_t *const *blocks)
{
    const __m512i swap = _mm512_broadcast_i32x4(_mm_set_epi64x(0x08090a0b0c0d0e0fLL, 0x0001020304050607LL));
    for (int half = 0; half < 2; half++) {
        for (int i = 0; i < 8; i++)
            w[8 * half + i] = _mm512_loadu_si512(blocks[i] + 64 * half);
        transpose(w + 8 * half);
        for (int i = 0; i < 8; i++)
            w[8 * half + i] = _mm512_shuffle_epi8(w[8 * half + i], swap);
    }
}

INLINE void load_state(word s[8], uint64_t (*state)[P2L_LANES_MAX])
{
    for (int i = 0; i < 8; i++)
        s[i] = _mm512_loadu_si512(state[i]);
}

INLINE void add_to_state(uint64_t (*state)[P2L_LANES_MAX], const word s[8], unsigned mask)
{
    for (int i = 0; i < 8; i++) {
        __m512i before = _mm512_loadu_si512(state[i]);
        _mm512_storeu_si512(state[i], _mm512_mask_add_epi64(before, (__mmask8)mask, before, s[i]));
    }
}
