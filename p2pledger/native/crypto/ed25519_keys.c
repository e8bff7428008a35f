/* Keys that come again: brokers, venues and validators sign every day, and most others once. What it costs to make a key's
 * point from its bytes, and 2^128 times that point, is paid once for those who stay.
 *
 * A table of fixed size for the whole process, in sets of a few places. A key that is met for the first time leaves only a
 * mark; met again, it gives its point. Each visit makes it harder to push out: a newcomer takes the place of one that has
 * not come again, and where there is none, all in the set are worth one visit less. So a flood of keys that come once
 * passes by those who stay. The place depends on a secret: nobody can choose keys that crowd one set.
 *
 * Nobody waits for the table: whoever finds it in use does without. What is kept are the records of one level; another
 * level begins anew. It never matters for a verdict whether a key was known. */

#include "crypto/ed25519.h"

#include <stdatomic.h>

enum { SETS = 4096, PLACES = 4, AT_ONCE = 32, FREQUENT = 4, VISITS_MAX = 255 };

/* fingerprint is never 0 where there is a key. */
struct mark {
    uint32_t fingerprint;
    uint8_t visits, known;
};

struct kept {
    uint8_t key[32];
    uint64_t point[P2L_AFFINE_WORDS], shifted[P2L_AFFINE_WORDS];
};

/* Some 4.8 MB, of which the system gives what is touched. */
static struct {
    atomic_flag busy;
    const struct p2l_ed25519_kernels *kernels; /* those that made the points; nullptr before the first key */
    uint64_t secret[4];
    unsigned turn; /* where the search for the least visited place begins */
    struct mark marks[SETS][PLACES];
    struct kept kept[SETS][PLACES];
} table = {.busy = ATOMIC_FLAG_INIT};

uint64_t p2l_ed25519_key_hash(const uint8_t key[32], const uint64_t secret[4])
{
    uint64_t words[4], low, carry = 0;
    p2l_scalar_load(words, key);
    low = p2l_multiply_add(words[0] ^ secret[0], words[1] ^ secret[1], 0, &carry);
    low ^= carry;
    carry = 0;
    low ^= p2l_multiply_add(words[2] ^ secret[2], words[3] ^ secret[3], low, &carry);
    return low ^ carry;
}

/* 0 if the table is in use, or if there is no secret to be had. */
static int enter(const struct p2l_ed25519_kernels *kernels)
{
    if (atomic_flag_test_and_set_explicit(&table.busy, memory_order_acquire))
        return 0;
    if (table.kernels != kernels) {
        memset(table.marks, 0, sizeof table.marks);
        if (table.kernels == nullptr && !p2l_random((uint8_t *)table.secret, sizeof table.secret)) {
            atomic_flag_clear_explicit(&table.busy, memory_order_release);
            return 0;
        }
        table.kernels = kernels;
    }
    return 1;
}

static void leave(void)
{
    atomic_flag_clear_explicit(&table.busy, memory_order_release);
}

/* The place of a key in its set; PLACES if it has none. */
static size_t place_of(size_t set, uint32_t fingerprint, const uint8_t key[32])
{
    for (size_t i = 0; i < PLACES; i++) {
        const struct mark *mark = &table.marks[set][i];
        if (mark->fingerprint == fingerprint &&
            (mark->known < P2L_KEY_POINT || memcmp(table.kept[set][i].key, key, 32) == 0))
            return i;
    }
    return PLACES;
}

/* Of places alike it is another one each time: else two keys that come together would push out each other for ever. */
static void leave_mark(struct mark marks[PLACES], uint32_t fingerprint)
{
    size_t least = ++table.turn % PLACES;
    for (size_t i = 0; i < PLACES; i++)
        if (marks[i].visits < marks[least].visits)
            least = i;
    if (marks[least].visits == 0)
        marks[least] = (struct mark){fingerprint, 0, P2L_KEY_AGAIN};
    else
        for (size_t i = 0; i < PLACES; i++)
            marks[i].visits--;
}

void p2l_ed25519_keys_find(const struct p2l_ed25519_kernels *kernels, const uint8_t *const *keys, size_t count,
                           uint64_t (*points)[P2L_AFFINE_WORDS], uint64_t (*shifted)[P2L_AFFINE_WORDS], uint8_t *known)
{
    memset(known, P2L_KEY_NEW, count);
    for (size_t first = 0; first < count; first += AT_ONCE) {
        const size_t some = count - first < AT_ONCE ? count - first : AT_ONCE;
        uint64_t hashes[AT_ONCE];
        if (!enter(kernels))
            continue;
        for (size_t i = 0; i < some; i++) {
            hashes[i] = p2l_ed25519_key_hash(keys[first + i], table.secret);
#ifdef __GNUC__
            __builtin_prefetch(table.marks[hashes[i] % SETS]);
#endif
        }
#ifdef __GNUC__
        for (size_t i = 0; i < some; i++) {
            const size_t set = hashes[i] % SETS;
            for (size_t place = 0; place < PLACES; place++)
                if (table.marks[set][place].fingerprint == ((uint32_t)(hashes[i] >> 32) | 1))
                    for (size_t line = 0; line < sizeof(struct kept); line += 64)
                        __builtin_prefetch((const char *)&table.kept[set][place] + line);
        }
#endif
        for (size_t i = 0; i < some; i++) {
            const size_t set = hashes[i] % SETS, item = first + i;
            const uint32_t fingerprint = (uint32_t)(hashes[i] >> 32) | 1;
            const size_t place = place_of(set, fingerprint, keys[item]);
            if (place == PLACES) {
                leave_mark(table.marks[set], fingerprint);
                continue;
            }
            struct mark *mark = &table.marks[set][place];
            const struct kept *kept = &table.kept[set][place];
            mark->visits += mark->visits < VISITS_MAX;
            known[item] = mark->known;
            if (mark->known >= P2L_KEY_POINT)
                memcpy(points[item], kept->point, sizeof kept->point);
            if (mark->known == P2L_KEY_SHIFTED && shifted != nullptr)
                memcpy(shifted[item], kept->shifted, sizeof kept->shifted);
            else if (mark->known == P2L_KEY_POINT && mark->visits >= FREQUENT)
                known[item] = P2L_KEY_FREQUENT;
        }
        leave();
    }
}

void p2l_ed25519_keys_keep(const struct p2l_ed25519_kernels *kernels, const uint8_t key[32],
                           const uint64_t point[P2L_AFFINE_WORDS], const uint64_t shifted[P2L_AFFINE_WORDS])
{
    if (!enter(kernels))
        return;
    const uint64_t hash = p2l_ed25519_key_hash(key, table.secret);
    const size_t set = hash % SETS, place = place_of(set, (uint32_t)(hash >> 32) | 1, key);
    if (place < PLACES) {
        struct kept *kept = &table.kept[set][place];
        memcpy(kept->key, key, sizeof kept->key);
        memcpy(kept->point, point, sizeof kept->point);
        if (shifted != nullptr)
            memcpy(kept->shifted, shifted, sizeof kept->shifted);
        if (table.marks[set][place].known != P2L_KEY_SHIFTED)
            table.marks[set][place].known = shifted != nullptr ? P2L_KEY_SHIFTED : P2L_KEY_POINT;
    }
    leave();
}
