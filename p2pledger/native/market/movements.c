/* Reserves, moves and releases units between holdings, and records each movement; see trades.h. */

#include "market/trades.h"

#include "allocator.h"
#include "market/concerns.h"

static int tell(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *giver, struct p2l_spot source,
                const uint8_t *taker, struct p2l_spot target, uint64_t amount, uint8_t operation)
{
    struct p2l_moved *moved = dealings->moved;
    uint8_t *movement;
    if (moved->size + P2L_MOVED > moved->capacity) {
        size_t capacity = moved->capacity > 0 ? 2 * moved->capacity : 32 * P2L_MOVED;
        void *memory = p2l_reallocate(moved->movements, capacity);
        if (memory == NULL)
            return 0;
        moved->movements = memory;
        moved->capacity = capacity;
    }
    movement = moved->movements + moved->size;
    p2l_store32(movement, dealings->journal.transaction);
    movement[4] = operation;
    movement[5] = source.bucket;
    movement[6] = target.bucket;
    memset(movement + 7, 0, 32);
    if (source.bucket != BUCKET_FREE || target.bucket != BUCKET_FREE)
        memcpy(movement + 7, source.bucket != BUCKET_FREE ? source.reference : target.reference, 32);
    memcpy(movement + 39, asset, 16);
    memcpy(movement + 55, giver, 32);
    memcpy(movement + 87, taker, 32);
    p2l_store64(movement + 119, amount);
    moved->size += P2L_MOVED;
    return 1;
}

/* A holding that changes: noted, with its amounts (free, locked). Other rows may move. NULL if it is not for this path. */
static struct p2l_books_row *open_holding(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account)
{
    struct p2l_books *books = dealings->books;
    struct p2l_books_row *row;
    if (!p2l_books_reserve(books, 1))
        return NULL;
    row = p2l_books_read(books, p2l_books_find(books, dealings->journal.state, HOLDINGS, asset, account));
    if (row != NULL)
        p2l_books_note(books, row);
    return row;
}

/* Whether the guards of two accounts have no part in a movement, beyond the customers' shares. */
static int is_unguarded(const struct p2l_state *state, const uint8_t *asset, const uint8_t *giver, struct p2l_spot source,
                        const uint8_t *taker, uint8_t operation)
{
    const uint64_t of_taker = p2l_account_flags(state, taker), flags = p2l_account_flags(state, giver) | of_taker;
    /* A trade has used its trust limits when it was matched. An offer meets them here. */
    if ((flags & ~(uint64_t)(ACCOUNT_OMNIBUS | ACCOUNT_TRUST_LIMITED | P2L_ACCOUNT_BY_ASSET)) ||
        (operation == TAKE_OFFER && (of_taker & ACCOUNT_TRUST_LIMITED)))
        return 0;
    return !p2l_is_concerned(state, flags, asset, giver, taker) &&
           !(source.bucket == BUCKET_SETTLING && (flags & ACCOUNT_ORDERED) &&
             p2l_may_hold_proceeds(state, taker, source.reference));
}

/* Whether the free units that remain in an account cover its customers' shares (conditions/omnibus.py). */
static int covers_shares(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account, uint64_t remaining)
{
    uint8_t key[80] = {0};
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t allocated;
    memcpy(key, account, 32);
    memcpy(key + 32, asset, 16);
    if (p2l_state_width(state, BENEFICIARIES) != sizeof key || !p2l_state_get(state, BENEFICIARIES, key, &row))
        return 1;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 2) && p2l_read_uint(&reader, &allocated) && remaining >= allocated;
}

int p2l_reserve(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, struct p2l_spot target,
                uint64_t amount, uint8_t operation)
{
    struct p2l_books_row *holding = open_holding(dealings, asset, account);
    if (holding == NULL || holding->amounts[0] < amount ||
        !covers_shares(dealings->journal.state, asset, account, holding->amounts[0] - amount))
        return 0;
    holding->amounts[0] -= amount;
    holding->amounts[1] += amount;
    return tell(dealings, asset, account, (struct p2l_spot){BUCKET_FREE, NULL}, account, target, amount, operation);
}

int p2l_give_back(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, struct p2l_spot source,
                  uint64_t amount, uint8_t operation)
{
    struct p2l_books_row *holding = open_holding(dealings, asset, account);
    if (holding == NULL || holding->amounts[1] < amount)
        return 0;
    holding->amounts[1] -= amount;
    holding->amounts[0] += amount;
    return tell(dealings, asset, account, source, account, (struct p2l_spot){BUCKET_FREE, NULL}, amount, operation);
}

int p2l_move(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *giver, struct p2l_spot source,
             const uint8_t *taker, uint64_t amount, uint8_t operation)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_asset *known = p2l_asset_find(dealings->assets, state, asset);
    const int from = source.bucket != BUCKET_FREE; /* which of the two amounts */
    struct p2l_books_row *holding;
    if (!known->is_readable || (known->flags & ~(uint64_t)P2L_ASSET_JUDGED) != 0 ||
        !is_unguarded(state, asset, giver, source, taker, operation) ||
        !p2l_asset_passes(known, dealings->conditions, dealings->books, state, giver, taker, amount))
        return 0;
    holding = open_holding(dealings, asset, giver);
    if (holding == NULL || holding->amounts[from] < amount ||
        (!from && !covers_shares(state, asset, giver, holding->amounts[0] - amount)))
        return 0;
    holding->amounts[from] -= amount;
    holding = open_holding(dealings, asset, taker);
    if (holding == NULL || holding->amounts[0] + holding->amounts[1] > UINT64_MAX - amount)
        return 0;
    holding->amounts[0] += amount;
    return tell(dealings, asset, giver, source, taker, (struct p2l_spot){BUCKET_FREE, NULL}, amount, operation);
}
