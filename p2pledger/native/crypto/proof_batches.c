/* Verification of many proofs by one sum of multiples.
 *
 * Every equation of every proof gets a weight of 128 bits, and the weighted sum must be the identity. The weights are drawn from
 * a transcript of all bytes of the batch, so nobody can choose errors that cancel: each attempt succeeds with probability
 * 2^-128. No randomness is used, and the same batch takes the same steps on every node. Equal points, such as keys and the
 * commitments that a range proof shares with validity proofs, are one term. So is each generator.
 *
 * If the sum is not the identity, the first half is summed; the rest is the value of the second half, at no cost. So n proofs
 * take at most n sums, as they would singly, and one bad proof takes log n. A proof is refused only if its own sum is not the
 * identity. Range proofs stand last, so that sums without them skip the 256 generators G_i and H_i. */

#include "allocator.h"
#include "crypto/proofs.h"

enum { SLICE = 512 }; /* proofs in one sum */
static_assert(SLICE * P2L_PROOF_POINTS <= P2L_MULTIPLIER_POINTS, "the points of a slice fit in a multiplier");

struct item {
    struct p2l_equations proof;
    uint16_t numbers[P2L_PROOF_POINTS]; /* of its points in the multiplier */
    uint8_t *flag;
};

struct batch {
    struct p2l_multiplier multiplier;
    struct item *items, **pending;
    p2l_scalar *challenges, *inverses; /* of the range proofs */
    uint16_t *table;                   /* a point's number + 1, by its hash */
    size_t table_size;
    /* One sum. By number: the scalar of a point, and whether it is among the terms. */
    p2l_scalar *scalars;
    uint8_t *is_term;
    uint16_t *terms;
    uint64_t (*vector_sums)[8];
};

static size_t lay_out(struct batch *b, size_t count, uint8_t *base)
{
    struct p2l_arena arena = {base, 0};
    const size_t points = P2L_PROOF_POINTS * count;
    for (b->table_size = 64; b->table_size < 2 * points;)
        b->table_size *= 2;
    b->items = p2l_take(&arena, count, sizeof *b->items);
    b->pending = p2l_take(&arena, count, sizeof *b->pending);
    b->challenges = p2l_take(&arena, P2L_RANGE_INVERSES * count, sizeof *b->challenges);
    b->inverses = p2l_take(&arena, P2L_RANGE_INVERSES * count, sizeof *b->inverses);
    b->table = p2l_take(&arena, b->table_size, sizeof *b->table);
    b->scalars = p2l_take(&arena, points, sizeof *b->scalars);
    b->is_term = p2l_take(&arena, points, 1);
    b->terms = p2l_take(&arena, points, sizeof *b->terms);
    b->vector_sums = p2l_take(&arena, 2 * P2L_RANGE_BITS, sizeof *b->vector_sums);
    return arena.used;
}

static void add_outer_product(uint64_t (*sums)[8], const struct p2l_outer_product *vector)
{
    for (size_t i = 0; i < P2L_RANGE_BITS; i++)
        p2l_scalar_add_product(sums[i], &vector->high[i / 8], &vector->low[i % 8]);
}

/* The weighted sum of the equations of these items. */
static void evaluate(struct batch *b, struct item *const *items, size_t count, uint64_t value[P2L_POINT_WORDS])
{
    const size_t generators = items[count - 1]->proof.kind == P2L_RANGE_PROOF ? P2L_GENERATORS : P2L_G_VECTOR;
    p2l_scalar fixed[P2L_GENERATORS], shift = {{0}};
    size_t terms = 0;
    fixed[P2L_BASE_G] = fixed[P2L_BASE_H] = shift;
    memset(b->vector_sums, 0, (generators - P2L_G_VECTOR) * sizeof *b->vector_sums);
    for (size_t i = 0; i < count; i++) {
        const struct p2l_equations *const proof = &items[i]->proof;
        for (size_t j = 0; j < proof->point_count; j++) {
            const uint16_t number = items[i]->numbers[j];
            if (b->is_term[number]) {
                b->scalars[number] = p2l_scalar_add(b->scalars[number], proof->scalars[j]);
            } else {
                b->scalars[number] = proof->scalars[j];
                b->is_term[number] = 1;
                b->terms[terms++] = number;
            }
        }
        fixed[P2L_BASE_G] = p2l_scalar_add(fixed[P2L_BASE_G], proof->bases[P2L_BASE_G]);
        fixed[P2L_BASE_H] = p2l_scalar_add(fixed[P2L_BASE_H], proof->bases[P2L_BASE_H]);
        if (proof->kind == P2L_RANGE_PROOF) {
            add_outer_product(b->vector_sums, &proof->g);
            add_outer_product(b->vector_sums + P2L_RANGE_BITS, &proof->h[0]);
            add_outer_product(b->vector_sums + P2L_RANGE_BITS, &proof->h[1]);
            shift = p2l_scalar_add(shift, proof->shift);
        }
    }
    for (size_t i = P2L_G_VECTOR; i < generators; i++) {
        p2l_scalar_reduce(fixed[i].word, b->vector_sums[i - P2L_G_VECTOR]);
        fixed[i] = i < P2L_H_VECTOR ? p2l_scalar_subtract(fixed[i], shift) : p2l_scalar_add(fixed[i], shift);
    }
    for (size_t i = 0; i < terms; i++)
        b->is_term[b->terms[i]] = 0;
    p2l_multiplier_sum(&b->multiplier, b->scalars, b->terms, terms, fixed, generators, value);
}

/* Sets the flags of the valid items, whose sum has this value. The identity of ristretto255 is any point of small order. */
static void decide(struct batch *b, struct item *const *items, size_t count, const uint64_t value[P2L_POINT_WORDS])
{
    uint64_t first[P2L_POINT_WORDS], second[P2L_POINT_WORDS];
    const size_t half = count / 2;
    if (p2l_ed25519_is_small(value)) {
        for (size_t i = 0; i < count; i++)
            *items[i]->flag = 1;
    } else if (count > 1) {
        evaluate(b, items, half, first);
        p2l_ed25519_difference(value, first, second);
        decide(b, items, half, first);
        decide(b, items + half, count - half, second);
    }
}

/* Reads the well-formed proofs into the items, by kind, and adds them to the transcript. Returns their number. */
static size_t read_proofs(struct batch *b, const uint8_t *kinds, const struct p2l_span *proofs, size_t count, uint8_t *flags,
                          struct p2l_transcript *transcript)
{
    struct p2l_transcript start;
    size_t read = 0;
    p2l_proofs_start(&start);
    for (unsigned kind = 0; kind < P2L_PROOF_KINDS; kind++)
        for (size_t i = 0; i < count; i++)
            if (kinds[i] == kind && p2l_proof_read(&b->items[read].proof, kind, proofs[i], &start)) {
                p2l_transcript_append(transcript, (struct p2l_span){&kinds[i], 1}, proofs[i].data, proofs[i].size);
                b->items[read++].flag = &flags[i];
            }
    return read;
}

/* Numbers the distinct points, and decodes them. The table's hash is keyed by the transcript, so that nobody can choose points
 * that collide in it. The items whose points all decode become pending; returns their number. */
static size_t decode_points(struct batch *b, size_t count, struct p2l_transcript *transcript)
{
    struct p2l_multiplier *const m = &b->multiplier;
    const p2l_scalar secret = p2l_transcript_challenge(transcript, p2l_label("table"));
    const size_t mask = b->table_size - 1;
    size_t points = 0, pending = 0;
    memset(b->table, 0, b->table_size * sizeof *b->table);
    for (struct item *item = b->items; item < b->items + count; item++)
        for (size_t j = 0; j < item->proof.point_count; j++) {
            const uint8_t *const point = item->proof.points[j];
            size_t place = (size_t)p2l_ed25519_key_hash(point, secret.word) & mask;
            while (b->table[place] != 0 && memcmp(m->encodings[b->table[place] - 1], point, 32) != 0)
                place = (place + 1) & mask;
            if (b->table[place] == 0) {
                m->encodings[points++] = point;
                b->table[place] = (uint16_t)points;
            }
            item->numbers[j] = (uint16_t)(b->table[place] - 1);
        }
    m->sum.kernels->decode(m->encodings, points, m->points, m->valid);
    memset(b->is_term, 0, points);
    for (struct item *item = b->items; item < b->items + count; item++) {
        size_t valid = 0;
        for (size_t j = 0; j < item->proof.point_count; j++)
            valid += m->valid[item->numbers[j]];
        if (valid == item->proof.point_count)
            b->pending[pending++] = item;
    }
    return pending;
}

static void weigh_proofs(struct batch *b, size_t count, struct p2l_transcript *transcript)
{
    size_t inverses = 0;
    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < P2L_RANGE_INVERSES && b->pending[i]->proof.kind == P2L_RANGE_PROOF; j++)
            b->challenges[inverses++] = b->pending[i]->proof.challenges[j];
    p2l_scalar_invert(b->challenges, inverses, b->inverses);
    inverses = 0;
    for (size_t i = 0; i < count; i++) {
        struct p2l_equations *const proof = &b->pending[i]->proof;
        uint8_t bytes[16 * P2L_PROOF_EQUATIONS];
        p2l_scalar weights[P2L_PROOF_EQUATIONS];
        p2l_transcript_draw(transcript, p2l_label("weights"), bytes, sizeof bytes);
        for (size_t j = 0; j < P2L_PROOF_EQUATIONS; j++)
            weights[j] = (p2l_scalar){{p2l_load64_little(bytes + 16 * j), p2l_load64_little(bytes + 16 * j + 8)}};
        p2l_proof_weigh(proof, weights, b->inverses + inverses);
        inverses += proof->kind == P2L_RANGE_PROOF ? P2L_RANGE_INVERSES : 0;
    }
}

static int verify_slice(struct batch *b, const uint8_t *kinds, const struct p2l_span *proofs, size_t count, uint8_t *flags)
{
    struct p2l_transcript transcript;
    uint64_t value[P2L_POINT_WORDS];
    size_t points = 0;
    p2l_transcript_start(&transcript, p2l_label("p2pledger proof batch"));
    const size_t read = read_proofs(b, kinds, proofs, count, flags, &transcript);
    for (size_t i = 0; i < read; i++)
        points += b->items[i].proof.point_count;
    if (p2l_multiplier_open(&b->multiplier, points) != P2L_OK)
        return P2L_NO_MEMORY;
    const size_t pending = decode_points(b, read, &transcript);
    if (pending > 0) {
        weigh_proofs(b, pending, &transcript);
        evaluate(b, b->pending, pending, value);
        decide(b, b->pending, pending, value);
    }
    p2l_multiplier_close(&b->multiplier);
    return P2L_OK;
}

int p2l_proofs_verify(const uint8_t *kinds, const struct p2l_span *proofs, size_t count, uint8_t *flags)
{
    const size_t slice = count < SLICE ? count : SLICE;
    struct batch b;
    int status = P2L_OK;
    if (count == 0)
        return P2L_OK;
    uint8_t *const memory = p2l_allocate(lay_out(&b, slice, nullptr) + 64);
    if (memory == nullptr)
        return P2L_NO_MEMORY;
    lay_out(&b, slice, p2l_on_cache_line(memory));
    memset(flags, 0, count);
    for (size_t at = 0; at < count && status == P2L_OK; at += slice)
        status = verify_slice(&b, kinds + at, proofs + at, count - at < slice ? count - at : slice, flags + at);
    free(memory);
    return status;
}
