/* Pre-trade checks in columns: how much an account can deliver at a venue. The reference is _reference/pretrade.py. */

#include "market/concerns.h"
#include "market/credit.h"

enum {
    RESTRICTING = ASSET_ORDERED | ASSET_INACTIVE | ASSET_UNAPPROVED | ASSET_QUARANTINED | ASSET_MATURED | ASSET_RESTRICTED |
                  ASSET_CLOSED
};
enum { UNREADABLE = -1 };

/* The first `count` numbers of a row of so many fields: 1; 0 without a row, and they are zero; -1 if it cannot be read. */
static int read_numbers(const struct p2l_state *state, unsigned table, const uint8_t *key, uint64_t fields,
                        uint64_t *numbers, size_t count)
{
    struct p2l_span value;
    struct p2l_reader reader;
    memset(numbers, 0, count * sizeof *numbers);
    if (!p2l_state_get(state, table, key, &value))
        return 0;
    reader = p2l_reader_over(value);
    if (!p2l_read_versioned(&reader, fields))
        return -1;
    for (size_t i = 0; i < count; i++)
        if (!p2l_read_uint(&reader, &numbers[i]))
            return -1;
    return 1;
}

/* The free units of an account, less the shares of its customers. */
static int read_own(const struct p2l_state *state, const uint8_t *account, const uint8_t *asset, uint64_t *own)
{
    uint8_t holding[48], shares[80] = {0};
    uint64_t allocated;
    memcpy(holding, asset, 16);
    memcpy(holding + 16, account, 32);
    memcpy(shares, account, 32);
    memcpy(shares + 32, asset, 16);
    if (read_numbers(state, HOLDINGS, holding, 3, own, 1) < 0 ||
        read_numbers(state, BENEFICIARIES, shares, 2, &allocated, 1) < 0)
        return 0;
    *own = *own > allocated ? *own - allocated : 0;
    return 1;
}

/* The most that regulatory orders can hold of a holding. Any order but a freeze counts as holding everything. */
static uint64_t sum_frozen(const struct p2l_state *state, const uint8_t *account, const uint8_t *asset)
{
    const uint8_t *owner;
    uint64_t sum = 0;
    if (p2l_state_width(state, ORDERS_OVER) != 80 || p2l_state_width(state, OWNERS) != 32 ||
        !p2l_beneficial_owner_of(state, account, &owner))
        return UINT64_MAX;
    for (int i = 0; i < (memcmp(owner, account, 32) ? 4 : 2); i++) {
        uint8_t prefix[48] = {0}; /* The account or its owner, then all assets or this one. */
        struct p2l_cursor cursor;
        struct p2l_span key, row;
        memcpy(prefix, i < 2 ? account : owner, 32);
        if (i % 2)
            memcpy(prefix + 32, asset, 16);
        p2l_cursor_open(&cursor, state, ORDERS_OVER, prefix, sizeof prefix, nullptr);
        while (p2l_cursor_next(&cursor, &key, &row)) {
            enum { HOLDS, BASE, TAKES, ALL_HOLD, ALL_TAKE, COUNT };
            uint64_t over[COUNT];
            if (read_numbers(state, ORDERS_OVER, key.data, 7, over, COUNT) != 1 || over[TAKES] || over[ALL_TAKE] ||
                !(over[HOLDS] || over[ALL_HOLD]) || over[HOLDS] > UINT64_MAX - sum ||
                over[ALL_HOLD] > UINT64_MAX - sum - over[HOLDS])
                return UINT64_MAX;
            sum += over[HOLDS] + over[ALL_HOLD];
        }
    }
    return sum;
}

/* Lowers an amount to the rest of a credit line or venue limit. Returns that limit's verdict if it did, and else `bound`. */
static int apply_limit(const struct p2l_state *state, unsigned kind, const uint8_t *account, const uint8_t *asset,
                       const uint8_t *venue, int bound, uint64_t *amount)
{
    struct p2l_credit limit;
    if (bound == UNREADABLE || p2l_credit_read(state, kind, account, asset, venue, &limit) < 0)
        return UNREADABLE;
    if (!limit.binds || p2l_credit_available(&limit) >= *amount)
        return bound;
    *amount = p2l_credit_available(&limit);
    return kind == LIMIT_CREDIT ? VERDICT_CREDIT_LINE : VERDICT_VENUE_LIMIT;
}

/* What is available, and the verdict on an amount above it. Under a freeze, `unfrozen` is set to a further bound. */
static int find_bound(const struct p2l_state *state, const struct p2l_conditions *conditions, uint64_t time_ms, int by_firm,
                      const uint8_t *venue, const uint8_t *account, const uint8_t *asset, uint64_t *available,
                      uint64_t *unfrozen)
{
    struct p2l_credit position, limit;
    struct p2l_affirmation said;
    const uint8_t *firm = account;
    uint64_t account_flags, flags_and_kind[2], more = 0, frozen;
    const int has_account = read_numbers(state, ACCOUNTS, account, 3, &account_flags, 1);
    const int has_asset = read_numbers(state, ASSETS, asset, 8, flags_and_kind, 2);
    const int is_authorised = p2l_affirmation_read(state, venue, account, &said);
    int is_open, is_on, bound = VERDICT_COMMITMENT;

    *available = 0;
    if (has_account < 0 || has_asset < 0 || is_authorised < 0 || (by_firm && !p2l_holder_of(state, account, &firm)) ||
        p2l_credit_read(state, COMMITMENT, account, asset, venue, &position) < 0)
        return UNREADABLE;
    is_open = time_ms < position.ends_ms;
    if (!has_account || !has_asset)
        return VERDICT_UNKNOWN;
    is_on = flags_and_kind[1] == KIND_SECURITY ? p2l_venue_is_on(conditions, venue, asset) : 1;
    if (is_on != 1)
        return is_on < 0 ? UNREADABLE : VERDICT_VENUE_OFF;
    if (!is_authorised && !(is_open && position.binds))
        return VERDICT_NOT_AUTHORISED;
    if ((p2l_account_flags(state, account) & ACCOUNT_EXPELLED) || (flags_and_kind[0] & RESTRICTING))
        return VERDICT_RESTRICTED;
    if ((account_flags & ACCOUNT_ORDERED) && (frozen = sum_frozen(state, account, asset)) > 0) {
        if (!read_own(state, account, asset, unfrozen))
            return UNREADABLE;
        /* Committed units settle through the free ones, where an uncovered freeze would catch them. */
        if (*unfrozen < frozen)
            return VERDICT_RESTRICTED;
        *unfrozen = *unfrozen - frozen + (is_open ? p2l_credit_available(&position) : 0);
    }

    if (is_authorised && !(is_open && position.binds)) {
        if (p2l_credit_read(state, LIMIT_CREDIT, account, asset, venue, &limit) < 0)
            return UNREADABLE;
        bound = limit.binds ? VERDICT_CREDIT_LINE : VERDICT_HOLDING;
        if (limit.binds)
            more = p2l_credit_available(&limit);
        else if (!read_own(state, account, asset, &more))
            return UNREADABLE;
        if (firm != account)
            bound = apply_limit(state, LIMIT_CREDIT, firm, asset, venue, bound, &more);
    }
    *available = is_open ? p2l_credit_available(&position) : 0;
    *available = p2l_saturating_add(*available, more);
    bound = apply_limit(state, LIMIT_VENUE, account, asset, venue, bound, available);
    return firm == account ? bound : apply_limit(state, LIMIT_VENUE, firm, asset, venue, bound, available);
}

/* The greatest amount up to `most` that the permissions let a venue's instruction take from an account. */
static uint64_t find_permitted(const struct p2l_state *state, struct p2l_conditions *conditions, const uint8_t *venue,
                               const uint8_t *account, const uint8_t *asset, uint64_t most)
{
    uint64_t least = 0, flags_and_kind[2];
    if (p2l_state_count(state, PERMISSIONS) == 0 || read_numbers(state, ASSETS, asset, 8, flags_and_kind, 2) != 1)
        return most;
    /* A permission that refuses an amount refuses all greater ones, so bisection finds the bound. */
    for (uint64_t amount = most; least < most; amount = least == 0 ? 1 : most - (most - least) / 2) {
        if (p2l_is_permitted(conditions, INSTRUCT, venue, asset, amount) && p2l_is_permitted(conditions, AFFIRM, account, asset, amount) &&
            p2l_side_check(conditions, AFFIRM, account, asset, amount, flags_and_kind[1] != KIND_SECURITY) == P2L_REASON_OK)
            least = amount;
        else
            most = amount - 1;
    }
    return most;
}

int p2l_check_trades(const struct p2l_state *state, uint64_t time_ms, int by_firm, const uint8_t *venue, size_t count,
                     const uint8_t *accounts, const uint8_t *assets, const uint8_t *amounts, uint8_t *verdicts,
                     uint8_t *available)
{
    struct p2l_conditions *conditions;
    size_t i;
    if (p2l_state_width(state, ACCOUNTS) != 32 || p2l_state_width(state, ASSETS) != 16 ||
        p2l_state_width(state, HOLDINGS) != 48 || p2l_state_width(state, BENEFICIARIES) != 80 ||
        p2l_state_width(state, CREDIT) != P2L_CREDIT_KEY || (conditions = p2l_conditions_open(state, time_ms)) == nullptr)
        return 0;
    for (i = 0; i < count; i++) {
        uint64_t most, permitted, unfrozen = UINT64_MAX;
        int bound = find_bound(state, conditions, time_ms, by_firm, venue, accounts + 32 * i, assets + 16 * i, &most, &unfrozen);
        if (bound == UNREADABLE)
            break;
        permitted = find_permitted(state, conditions, venue, accounts + 32 * i, assets + 16 * i, most < unfrozen ? most : unfrozen);
        if (permitted < most) {
            bound = VERDICT_RESTRICTED;
            most = permitted;
        }
        p2l_store64(available + 8 * i, most);
        /* Big-endian numbers compare as their bytes do. */
        verdicts[i] = (uint8_t)(most > 0 && memcmp(amounts + 8 * i, available + 8 * i, 8) <= 0 ? VERDICT_OK : bound);
    }
    p2l_conditions_close(conditions);
    return i == count;
}
