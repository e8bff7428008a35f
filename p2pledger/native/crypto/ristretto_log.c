/* The discrete logarithm of vG for v below 2^32, by baby-step giant-step.
 *
 * Times four, each element of ristretto255 is one point, whose y identifies it up to its sign. So a table of the y of 4jG for j
 * up to 2^16 covers a stride of 2^17. It takes 1 MB, and is built at the first use and kept. */

#include "allocator.h"
#include "crypto/ristretto.h"

enum { BABY_STEPS = 1 << 16, STRIDE = 2 * BABY_STEPS, GIANT_STEPS = 1 << 15, SLOTS = 1 << 17, BATCH = 32 };

struct slot {
    uint32_t tag, step; /* 32 bits of y; j + 1, or 0 in a free slot */
};

/* Encodes the next BATCH points of point, point - step, ..., with one inversion. */
static void advance(uint64_t point[P2L_POINT_WORDS], const uint64_t step[P2L_POINT_WORDS], uint8_t (*encodings)[32])
{
    uint64_t points[BATCH][P2L_POINT_WORDS];
    for (size_t i = 0; i < BATCH; i++) {
        memcpy(points[i], point, sizeof *points);
        p2l_ed25519_difference(point, step, point);
    }
    p2l_ed25519_encode((const uint64_t(*)[P2L_POINT_WORDS])points, BATCH, encodings);
}

static const struct slot *baby_steps(const uint64_t base[P2L_POINT_WORDS])
{
    static _Atomic(struct slot *) kept;
    struct slot *table = atomic_load(&kept), *other = nullptr;
    uint64_t point[P2L_POINT_WORDS] = {0}, step[P2L_POINT_WORDS] = {0};
    uint8_t encodings[BATCH][32];
    if (table != nullptr || (table = p2l_allocate(SLOTS * sizeof *table)) == nullptr)
        return table;
    memset(table, 0, SLOTS * sizeof *table);
    p2l_ristretto_scale(base, (p2l_scalar){{0}}, point);
    p2l_ristretto_scale(base, (p2l_scalar){{4}}, step);
    for (uint32_t j = 0; j <= BABY_STEPS; j++) {
        if (j % BATCH == 0)
            advance(point, step, encodings);
        uint32_t place = p2l_load32(encodings[j % BATCH]) % SLOTS;
        while (table[place].step != 0)
            place = (place + 1) % SLOTS;
        table[place] = (struct slot){p2l_load32(encodings[j % BATCH] + 4), j + 1};
    }
    if (atomic_compare_exchange_strong(&kept, &other, table))
        return table;
    free(table);
    return other;
}

static int is_logarithm(int64_t value, const uint64_t base[P2L_POINT_WORDS], const uint8_t point[32])
{
    uint64_t multiple[P2L_POINT_WORDS];
    uint8_t encoding[32];
    if (value < 0 || value > UINT32_MAX)
        return 0;
    p2l_ristretto_scale(base, (p2l_scalar){{(uint64_t)value}}, multiple);
    p2l_ristretto_encode(multiple, encoding);
    return memcmp(encoding, point, 32) == 0;
}

int p2l_ristretto_log(const uint8_t point[32], int64_t *value)
{
    uint64_t base[P2L_POINT_WORDS] = {0}, rest[P2L_POINT_WORDS] = {0}, stride[P2L_POINT_WORDS] = {0};
    uint8_t encodings[BATCH][32];
    if (p2l_ristretto_decode(point, rest) != P2L_OK)
        return P2L_NOT_A_POINT;
    p2l_ristretto_decode(P2L_RISTRETTO_BASE, base);
    const struct slot *const table = baby_steps(base);
    if (table == nullptr)
        return P2L_NO_MEMORY;
    p2l_ristretto_scale(rest, (p2l_scalar){{4}}, rest);
    p2l_ristretto_scale(base, (p2l_scalar){{4 * STRIDE}}, stride);
    for (int64_t giant = 0; giant <= GIANT_STEPS; giant++) {
        const uint8_t *const y = encodings[giant % BATCH];
        if (giant % BATCH == 0)
            advance(rest, stride, encodings);
        for (uint32_t place = p2l_load32(y) % SLOTS; table[place].step != 0; place = (place + 1) % SLOTS)
            for (int64_t sign = -1; sign <= 1 && table[place].tag == p2l_load32(y + 4); sign += 2) {
                *value = giant * STRIDE + sign * (table[place].step - 1);
                if (is_logarithm(*value, base, point))
                    return P2L_OK;
            }
    }
    *value = -1;
    return P2L_OK;
}
