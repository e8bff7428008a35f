/* The sum of multiples of few points, by sparse digits.
 *
 * Where there are few points, windows have many buckets for what falls into them. Here a scalar of 128 bits becomes odd digits
 * with zeros between them (a non-adjacent form), each of which stands at a place, any bit. The digits 1, 3, 5 and 7 have a
 * bucket of their own at each place, and a lane each that sums these buckets from the topmost place down, by doubling. A point
 * whose odd multiples are at hand has larger digits, and fewer: the multiple goes to the bucket of the digit 1. */

#include "crypto/ed25519.h"

/* Digits of a width are below 2^(width - 1) in size, and so many places apart at least. */
enum { WIDTH = 4, SIZES = 4, WIDTH_OF_MULTIPLES = 7, DIGITS_MOST = 33 };
/* The places 0 .. 128 and some that stay empty are taken in parts, whose buckets use the same memory. */
enum { PARTS = 3, PLACES = 44, BUCKETS = PLACES * SIZES };
enum { LENGTH_CLASSES = 1024 };

struct digit {
    uint16_t bucket, entry;
};

struct room {
    uint32_t counts[PARTS * BUCKETS];
    struct p2l_task tasks[BUCKETS], sorted[BUCKETS];
    alignas(64) uint64_t buckets[BUCKETS][P2L_POINT_WORDS];
    alignas(64) uint64_t sums[P2L_LANES_MAX][P2L_POINT_WORDS];
};

size_t p2l_ed25519_few_room(size_t terms)
{
    return sizeof(struct room) + terms * DIGITS_MOST * (sizeof(struct digit) + sizeof(uint16_t));
}

void p2l_ed25519_sort_tasks(const struct p2l_task *tasks, size_t count, struct p2l_task *sorted)
{
    uint32_t places[LENGTH_CLASSES + 1], longest = 0;
    for (size_t i = 0; i < count; i++)
        longest = tasks[i].count > longest ? tasks[i].count : longest;
    longest = longest < LENGTH_CLASSES ? longest : LENGTH_CLASSES - 1;
    memset(places, 0, (longest + 2) * sizeof *places);
    for (size_t i = 0; i < count; i++)
        places[longest + 1 - (tasks[i].count < longest ? tasks[i].count : longest)]++;
    for (size_t i = 1; i <= longest; i++)
        places[i] += places[i - 1];
    for (size_t i = 0; i < count; i++)
        sorted[places[longest - (tasks[i].count < longest ? tasks[i].count : longest)]++] = tasks[i];
}

static inline unsigned trailing_zeros(uint64_t word)
{
#ifdef __GNUC__
    return (unsigned)__builtin_ctzll(word);
#else
    unsigned count = 0;
    for (; (word & 1) == 0; word >>= 1)
        count++;
    return count;
#endif
}

/* The digits of a scalar below 2^128, the last at place 128. A digit below zero leaves a carry: then the next one begins where
 * a bit is 0. */
P2L_INLINE struct digit *find_digits(const uint64_t scalar[2], unsigned number, const int multiples, struct digit *next,
                                     uint32_t *counts)
{
    const unsigned width = multiples ? WIDTH_OF_MULTIPLES : WIDTH;
    uint64_t low = scalar[0], high = scalar[1]; /* what is left, from `place` on */
    unsigned place = 0, carry = 0;
    for (;;) {
        const uint64_t differing = low ^ -(uint64_t)carry;
        const unsigned same = differing != 0 ? trailing_zeros(differing) : 63;
        low = low >> same | high << 1 << (63 - same);
        high >>= same;
        place += same;
        if (place > 128)
            return next;
        if (differing == 0)
            continue;
        const unsigned value = (unsigned)(low & ((1u << width) - 1)) + carry;
        carry = value >> (width - 1);
        const unsigned half = (carry ? (1u << width) - value : value) / 2;
        const unsigned bucket = SIZES * place + (multiples ? 0 : half);
        *next++ = (struct digit){(uint16_t)bucket, (uint16_t)((number + (multiples ? half : 0)) << 1 | carry)};
        counts[bucket]++;
        low = low >> width | high << (64 - width);
        high >>= width;
        place += width;
    }
}

void p2l_ed25519_sum_few(const struct p2l_ed25519_kernels *kernels, const p2l_block *blocks, const uint64_t (*scalars)[4],
                         const uint16_t *points, size_t count, unsigned first_multiple, void *memory,
                         uint64_t total[P2L_POINT_WORDS])
{
    struct room *room = memory;
    struct digit *digits = (struct digit *)(room + 1), *end = digits;
    uint16_t *entries = (uint16_t *)(digits + count * DIGITS_MOST);
    memset(room->counts, 0, sizeof room->counts);
    for (size_t i = 0; i < count; i++)
        end = points[i] < first_multiple ? find_digits(scalars[i], points[i], 0, end, room->counts)
                                         : find_digits(scalars[i], points[i], 1, end, room->counts);
    for (uint32_t i = 0, placed = 0; i < PARTS * BUCKETS; i++) {
        placed += room->counts[i];
        room->counts[i] = placed;
    }
    /* Now counts says where the entries of each bucket end, and soon where they begin. */
    for (const struct digit *digit = digits; digit < end; digit++)
        entries[--room->counts[digit->bucket]] = digit->entry;
    for (uint32_t part = PARTS; part-- > 0;) {
        const uint32_t *const starts = room->counts + part * BUCKETS;
        for (uint32_t i = 0; i < BUCKETS; i++) {
            const uint32_t next = part * BUCKETS + i + 1 < PARTS * BUCKETS ? starts[i + 1] : (uint32_t)(end - digits);
            room->tasks[i] = (struct p2l_task){starts[i], next - starts[i], i};
        }
        p2l_ed25519_sort_tasks(room->tasks, BUCKETS, room->sorted);
        kernels->fill(blocks, entries, room->sorted, BUCKETS, room->buckets);
        kernels->climb((const uint64_t(*)[P2L_POINT_WORDS])room->buckets, BUCKETS / kernels->lanes, part == PARTS - 1,
                       room->sums);
    }
    kernels->climb(nullptr, 0, 0, room->sums);

    /* Lane i has the digit 2 (i % 4) + 1, and the place i / 4 of those that are climbed in one step: its sum counts once for
     * each power of two in these. */
    uint64_t parts[3 * P2L_LANES_MAX][P2L_POINT_WORDS];
    uint32_t starts[3 * P2L_LANES_MAX];
    size_t used = 0;
    for (uint32_t start = 0; start < 4; start++)
        for (uint32_t lane = 0; lane < kernels->lanes; lane++)
            if (lane / SIZES <= start && (2 * (lane % SIZES) + 1) >> (start - lane / SIZES) & 1) {
                memcpy(parts[used], room->sums[lane], sizeof *parts);
                starts[used++] = start;
            }
    p2l_ed25519_combine((const uint64_t(*)[P2L_POINT_WORDS])parts, starts, used, total);
}
