/* Reserves, moves and releases units between holdings, and records each movement; see trades.h. */

#include "market/trades.h"

#include "allocator.h"
#include "market/concerns.h"
#include "market/credit.h"
#include "market/omnibus.h"

static int tell(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *deliverer, struct p2l_spot source,
                const uint8_t *receiver, struct p2l_spot target, uint64_t amount, uint8_t operation)
{
    struct p2l_moved *moved = dealings->moved;
    uint8_t *movement;
    if (moved->size + P2L_MOVED > moved->capacity) {
        size_t capacity = moved->capacity > 0 ? 2 * moved->capacity : 32 * P2L_MOVED;
        void *memory = p2l_reallocate(moved->movements, capacity);
        if (memory == nullptr)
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
    memcpy(movement + 55, deliverer, 32);
    memcpy(movement + 87, receiver, 32);
    p2l_store64(movement + 119, amount);
    moved->size += P2L_MOVED;
    return 1;
}

int p2l_free_units_read(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t *units)
{
    const struct p2l_books_row *holding;
    if (!p2l_books_reserve(dealings->books, 1))
        return 0;
    holding = p2l_books_read(dealings->books, p2l_books_find(dealings->books, dealings->journal.state, HOLDINGS, asset, account));
    if (holding != nullptr)
        *units = holding->amounts[0];
    return holding != nullptr;
}

/* A holding that changes: noted, with its amounts (free, locked). Other rows may move. nullptr if it is not for this path. */
static struct p2l_books_row *open_holding(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account)
{
    struct p2l_books *books = dealings->books;
    struct p2l_books_row *row;
    if (!p2l_books_reserve(books, 1))
        return nullptr;
    row = p2l_books_read(books, p2l_books_find(books, dealings->journal.state, HOLDINGS, asset, account));
    if (row != nullptr)
        p2l_books_note(books, row);
    return row;
}

/* Whether the guards of two accounts let a movement pass and have nothing to write. The caller checks the customers' shares. */
static int passes_guards(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *deliverer, struct p2l_spot source,
                         const uint8_t *receiver, uint64_t amount, uint8_t operation)
{
    const struct p2l_state *state = dealings->journal.state;
    const uint64_t flags = p2l_account_flags(state, deliverer) | p2l_account_flags(state, receiver);
    if (flags & ~(uint64_t)(ACCOUNT_OMNIBUS | ACCOUNT_TRUST_LIMITED | P2L_ACCOUNT_BY_ASSET))
        return 0;
    dealings->has_met_new_flags |= (flags & P2L_ACCOUNT_BY_ASSET) != 0;
    /* An instruction has used its trust limits when it was matched. An offer and a fill meet them here. */
    if ((flags & ACCOUNT_TRUST_LIMITED) && (operation == TAKE_OFFER || operation == ENTER_TRADING_ORDER) &&
        p2l_trust_check(dealings, asset, receiver, amount, nullptr) != P2L_REASON_OK)
        return 0;
    return !p2l_is_concerned(state, flags, asset, deliverer, receiver) &&
           !(source.bucket == BUCKET_SETTLING && (flags & ACCOUNT_ORDERED) &&
             p2l_may_hold_proceeds(state, receiver, source.reference));
}

int p2l_reserve(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, struct p2l_spot target,
                uint64_t amount, uint8_t operation)
{
    struct p2l_books_row *holding = open_holding(dealings, asset, account);
    if (holding == nullptr || holding->amounts[0] < amount ||
        p2l_shares_check(dealings->journal.state, asset, account, holding->amounts[0] - amount, &dealings->rule) != P2L_REASON_OK)
        return 0;
    holding->amounts[0] -= amount;
    holding->amounts[1] += amount;
    return tell(dealings, asset, account, (struct p2l_spot){BUCKET_FREE, nullptr}, account, target, amount, operation);
}

int p2l_give_back(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, struct p2l_spot source,
                  uint64_t amount, uint8_t operation)
{
    struct p2l_books_row *holding = open_holding(dealings, asset, account);
    if (holding == nullptr || holding->amounts[1] < amount)
        return 0;
    holding->amounts[1] -= amount;
    holding->amounts[0] += amount;
    return tell(dealings, asset, account, source, account, (struct p2l_spot){BUCKET_FREE, nullptr}, amount, operation);
}

int p2l_move(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *deliverer, struct p2l_spot source,
             const uint8_t *receiver, uint64_t amount, uint8_t operation)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_asset *known = p2l_asset_find(dealings->assets, state, asset);
    const int from = source.bucket != BUCKET_FREE; /* which of the two amounts */
    struct p2l_books_row *holding;
    if (!p2l_asset_is_judged(known) || !passes_guards(dealings, asset, deliverer, source, receiver, amount, operation) ||
        p2l_asset_count(known, dealings->conditions, dealings->books, state, deliverer, receiver, amount, nullptr) != P2L_REASON_OK)
        return 0;
    holding = open_holding(dealings, asset, deliverer);
    if (holding == nullptr || holding->amounts[from] < amount ||
        (!from && p2l_shares_check(state, asset, deliverer, holding->amounts[0] - amount, nullptr) != P2L_REASON_OK))
        return 0;
    holding->amounts[from] -= amount;
    holding = open_holding(dealings, asset, receiver);
    if (holding == nullptr || holding->amounts[0] + holding->amounts[1] > UINT64_MAX - amount)
        return 0;
    holding->amounts[0] += amount;
    return tell(dealings, asset, deliverer, source, receiver, (struct p2l_spot){BUCKET_FREE, nullptr}, amount, operation);
}
