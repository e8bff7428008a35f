/* The odd multiples of keys that come again and again, and of 2^128 times these keys: what ed25519_sparse.c computes with.
 *
 * 8 KB for a key, in a table of fixed size for the whole process, in sets of a few places. A key begins by taking the place of
 * one that is hardly used; where there is none, all in the set are worth one use less. When it has come some times more, its
 * multiples are made, those of a few keys in a call. Whoever computes with them has borrowed them, and until he gives them back
 * nobody writes there. As in ed25519_keys.c, nobody waits for the table, another level begins anew, and no verdict depends on
 * what is found. */

#include "crypto/ed25519.h"

#include <stdatomic.h>

enum { SETS = 256, PLACES = 4, KEYS_MOST = 128, MADE_MOST = 16, USES_TO_PAY = 2, USES_MAX = 255 };

/* Apart from the multiples, so that looking for keys touches little memory. */
struct place {
    uint8_t key[32];
    uint8_t uses, made;
    atomic_uint borrowed;
};

/* Some 8.5 MB, of which the system gives what is touched. */
static struct {
    atomic_flag busy;
    const struct p2l_ed25519_kernels *kernels;
    uint64_t secret[4];
    struct place places[SETS * PLACES];
    alignas(64) uint64_t multiples[SETS * PLACES][P2L_BLOCK_POINTS][P2L_AFFINE_WORDS];
} table = {.busy = ATOMIC_FLAG_INIT};

static int enter(const struct p2l_ed25519_kernels *kernels)
{
    if (atomic_flag_test_and_set_explicit(&table.busy, memory_order_acquire))
        return 0;
    if (table.kernels == kernels)
        return 1;
    for (size_t i = 0; i < SETS * PLACES; i++)
        table.places[i].uses = table.places[i].made = 0;
    if (table.kernels == nullptr && !p2l_random((uint8_t *)table.secret, sizeof table.secret)) {
        atomic_flag_clear_explicit(&table.busy, memory_order_release);
        return 0;
    }
    table.kernels = kernels;
    return 1;
}

static int lent(const struct place *place)
{
    return atomic_load_explicit(&place->borrowed, memory_order_acquire) != 0;
}

/* The place of a key in its set, which may have just become its own; nullptr if it has none. */
static struct place *place_of(struct place places[PLACES], const uint8_t key[32])
{
    struct place *least = nullptr;
    for (size_t i = 0; i < PLACES; i++) {
        if (places[i].uses > 0 && memcmp(places[i].key, key, 32) == 0) {
            places[i].uses += places[i].uses < USES_MAX;
            return &places[i];
        }
        if (!lent(&places[i]) && (least == nullptr || places[i].uses < least->uses))
            least = &places[i];
    }
    if (least != nullptr && least->uses <= 1) {
        memcpy(least->key, key, 32);
        least->uses = 1;
        least->made = 0;
        return least;
    }
    for (size_t i = 0; i < PLACES; i++)
        places[i].uses -= places[i].uses > 1;
    return nullptr;
}

void p2l_ed25519_multiples_borrow(const struct p2l_ed25519_kernels *kernels, const uint8_t *const *keys,
                                  const uint8_t *valid, size_t count, const uint64_t (*points)[P2L_AFFINE_WORDS],
                                  const uint64_t (*shifted)[P2L_AFFINE_WORDS], p2l_block *multiples)
{
    const uint64_t *from[2 * MADE_MOST];
    uint64_t (*to[2 * MADE_MOST])[P2L_AFFINE_WORDS];
    struct place *sets[KEYS_MOST];
    size_t used = 0;
    memset(multiples, 0, count * sizeof *multiples);
    if (count > KEYS_MOST || !enter(kernels))
        return;
    for (size_t i = 0; i < count; i++) {
        sets[i] = table.places + PLACES * (p2l_ed25519_key_hash(keys[i], table.secret) % SETS);
#ifdef __GNUC__
        __builtin_prefetch(sets[i]);
        __builtin_prefetch(sets[i] + PLACES / 2);
#endif
    }
    for (size_t i = 0; i < count; i++) {
        struct place *place = valid[i] ? place_of(sets[i], keys[i]) : nullptr;
        if (place == nullptr)
            continue;
        uint64_t (*const own)[P2L_AFFINE_WORDS] = table.multiples[place - table.places];
        if (place->made) {
            atomic_fetch_add_explicit(&place->borrowed, 1, memory_order_relaxed);
            multiples[i] = (p2l_block)own;
        } else if (place->uses >= USES_TO_PAY && used < 2 * MADE_MOST && !lent(place)) {
            from[used] = points[i];
            from[used + 1] = shifted[i];
            to[used] = own;
            to[used + 1] = own + P2L_BLOCK_POINTS / 2;
            used += 2;
            place->made = 1; /* before anybody else can enter */
        }
    }
    for (; used % kernels->lanes != 0; used++) { /* lanes left over do the same once more */
        from[used] = from[used - 2];
        to[used] = to[used - 2];
    }
    for (size_t i = 0; i < used; i += kernels->lanes)
        kernels->multiples(from + i, to + i);
    atomic_flag_clear_explicit(&table.busy, memory_order_release);
}

void p2l_ed25519_multiples_return(const p2l_block *multiples, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (multiples[i] != nullptr) {
            const size_t place = (size_t)((const uint64_t(*)[P2L_BLOCK_POINTS][P2L_AFFINE_WORDS])multiples[i] - table.multiples);
            atomic_fetch_sub_explicit(&table.places[place].borrowed, 1, memory_order_release);
        }
}
