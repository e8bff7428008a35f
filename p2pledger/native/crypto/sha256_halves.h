/* SHA-256 by a processor's own instructions for it, which work on two halves of the state: one message, or two beside each
 * other, since the instructions take longer to answer than to do their work.
 *
 * What the including file defines: LEVEL(name); `four_words`, a vector; `struct halves`, with state_load, state_store and
 * sum_of; words_load, which reads a block; four_rounds, which also makes the words that are due sixteen rounds later. */

void LEVEL(p2l_sha256_compress)(uint32_t state[8], const uint8_t *blocks, size_t count)
{
    struct halves s = state_load(state);
    for (; count > 0; count--, blocks += 64) {
        const struct halves before = s;
        four_words w[4];
        words_load(w, blocks);
#pragma GCC unroll 16
        for (int i = 0; i < 16; i++)
            four_rounds(&s, w, i);
        s = sum_of(s, before);
    }
    state_store(state, s);
}

/* Two messages: words 0 .. 7 of the states are the first's, 8 .. 15 the second's. */
void LEVEL(p2l_sha256_lanes)(uint32_t *states, const uint8_t *const *blocks, size_t count)
{
    struct halves s = state_load(states), r = state_load(states + 8);
    const uint8_t *one = blocks[0], *other = blocks[1];
    for (; count > 0; count--, one += 64, other += 64) {
        const struct halves s_before = s, r_before = r;
        four_words w[4], v[4];
        words_load(w, one);
        words_load(v, other);
#pragma GCC unroll 16
        for (int i = 0; i < 16; i++) {
            four_rounds(&s, w, i);
            four_rounds(&r, v, i);
        }
        s = sum_of(s, s_before);
        r = sum_of(r, r_before);
    }
    state_store(states, s);
    state_store(states + 8, r);
}
