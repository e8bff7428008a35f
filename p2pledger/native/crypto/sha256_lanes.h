/* The compression of SHA-256 (FIPS 180-4, section 6.2.2), written once for all vectors: as many messages side by side as
 * they have lanes. The including file defines `word`, the operations on it, and how it loads and stores. */

static inline word small_sigma0(word x)
{
    return XOR3(ROTATE(x, 7), ROTATE(x, 18), SHIFT(x, 3));
}

static inline word small_sigma1(word x)
{
    return XOR3(ROTATE(x, 17), ROTATE(x, 19), SHIFT(x, 10));
}

/* What is known beforehand of a block's words. */
enum words {
    ANY_WORDS,
    ENDS_ONLY, /* w[1] .. w[14] are zero, as in the last block of a node's hash: what they would add is left out */
    NO_WORDS, /* the words are the same in all lanes: `rounds` has them in it, and w is not looked at */
};

/* One compression; `rounds` holds what round t adds in all lanes alike. */
static inline __attribute__((always_inline)) void compress(word s[8], word w[16], const uint32_t rounds[64],
                                                           const enum words known)
{
    word a = s[0], b = s[1], c = s[2], d = s[3], e = s[4], f = s[5], g = s[6], h = s[7];
#define ZERO(t) (known == ENDS_ONLY && (t) >= 1 && (t) <= 14)
#pragma GCC unroll 64
    for (int t = 0; t < 64; t++) {
        word t1 = ADD(h, CONSTANT(rounds[t])), t2;
        if (t >= 16 && known != NO_WORDS) {
            /* w[t & 15] is word t - 16, for which word t is put. */
            word next = ZERO(t - 16) ? CONSTANT(0) : w[t & 15];
            if (!ZERO(t - 15))
                next = ADD(next, small_sigma0(w[(t - 15) & 15]));
            if (!ZERO(t - 7))
                next = ADD(next, w[(t - 7) & 15]);
            if (!ZERO(t - 2))
                next = ADD(next, small_sigma1(w[(t - 2) & 15]));
            w[t & 15] = next;
        }
        if (known != NO_WORDS && !ZERO(t))
            t1 = ADD(t1, w[t & 15]);
        t1 = ADD(t1, ADD(XOR3(ROTATE(e, 6), ROTATE(e, 11), ROTATE(e, 25)), CHOOSE(e, f, g)));
        t2 = ADD(XOR3(ROTATE(a, 2), ROTATE(a, 13), ROTATE(a, 22)), MAJORITY(a, b, c));
        h = g;
        g = f;
        f = e;
        e = ADD(d, t1);
        d = c;
        c = b;
        b = a;
        a = ADD(t1, t2);
    }
#undef ZERO
    s[0] = ADD(s[0], a);
    s[1] = ADD(s[1], b);
    s[2] = ADD(s[2], c);
    s[3] = ADD(s[3], d);
    s[4] = ADD(s[4], e);
    s[5] = ADD(s[5], f);
    s[6] = ADD(s[6], g);
    s[7] = ADD(s[7], h);
}
