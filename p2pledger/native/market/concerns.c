/* Searches the rows of regulatory orders and debts; see concerns.h. Where rows cannot be read, the asset is concerned. */

#include "market/concerns.h"

#include "market/conditions.h"
#include "messagepack.h"
#include "state/memo.h"

enum { OVER_KEY = 80, DEBT_KEY = 81 };

/* Whether an account's row may end with the unusable key of a sub-account, which is all zeros after its first byte. */
static int may_be_sub_account(struct p2l_span row)
{
    static const uint8_t zeros[8];
    return row.size >= 32 && memcmp(row.data + row.size - 24, zeros, sizeof zeros) == 0;
}

/* Whether a row over all assets of a subject holds its party's units, or with `is_account` those of that account. */
static int has_freeze(const struct p2l_state *state, const uint8_t *subject, int is_account)
{
    uint8_t prefix[32 + 16] = {0};
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    memcpy(prefix, subject, 32);
    p2l_cursor_open(&cursor, state, ORDERS_OVER, prefix, sizeof prefix, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        struct p2l_reader reader = p2l_reader_over(row);
        uint64_t holds, base, takes, all_hold;
        if (!p2l_read_versioned(&reader, 7) || !p2l_read_uint(&reader, &holds) || !p2l_read_uint(&reader, &base) ||
            !p2l_read_uint(&reader, &takes) || !p2l_read_uint(&reader, &all_hold) || all_hold != 0 || (is_account && holds != 0))
            return 1;
    }
    return 0;
}

const uint8_t *p2l_sub_account_broker(const struct p2l_state *state, const uint8_t *account, int *is_frozen)
{
    struct p2l_span row;
    struct p2l_reader reader;
    const uint8_t *broker, *custodian, *omnibus;
    uint64_t tier, kind;
    if (p2l_customer_of(state, account) == nullptr || !p2l_state_get(state, OWNERS, account, &row))
        return nullptr;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 6) || !p2l_read_bytes(&reader, 32, &broker) || !p2l_read_bytes(&reader, 32, &custodian) ||
        !p2l_read_uint(&reader, &tier) || !p2l_read_uint(&reader, &kind) || !p2l_read_bytes(&reader, 32, &omnibus))
        return nullptr;
    *is_frozen = p2l_state_count(state, ORDERS_OVER) > 0 && (has_freeze(state, omnibus, 1) || has_freeze(state, broker, 0));
    return broker;
}

/* A sub-account counts as expelled with its customer or its broker, which as parties are no sub-accounts. So it does while its
 * omnibus account is frozen: the flag hands its business to Python, which names the reason (wind_down_reason). */
static uint64_t inherited_flags(const struct p2l_state *state, const uint8_t *account)
{
    const uint8_t *broker, *customer = p2l_customer_of(state, account);
    int is_frozen = 0;
    if (customer == nullptr)
        return 0;
    if (!p2l_holder_of(state, account, &broker))
        return UINT64_MAX;
    if (p2l_state_count(state, ORDERS_OVER) > 0 && p2l_sub_account_broker(state, account, &is_frozen) != nullptr && is_frozen)
        return ACCOUNT_EXPELLED;
    return (p2l_account_flags(state, customer) | p2l_account_flags(state, broker)) & ACCOUNT_EXPELLED;
}

static uint64_t read_flags(const struct p2l_state *state, const uint8_t *account)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t flags;
    if (!p2l_state_get(state, ACCOUNTS, account, &row))
        return UINT64_MAX;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 3) || !p2l_read_uint(&reader, &flags))
        return UINT64_MAX;
    return may_be_sub_account(row) ? flags | inherited_flags(state, account) : flags;
}

uint64_t p2l_account_flags(const struct p2l_state *state, const uint8_t *account)
{
    struct p2l_resolved_account *resolved = p2l_memo_account(state, account);
    uint64_t flags;
    if (resolved != nullptr && resolved->has_flags)
        return resolved->flags;
    flags = read_flags(state, account);
    if (resolved != nullptr) {
        resolved = p2l_memo_account(state, account); /* Its customer or broker may have taken the entry. */
        resolved->flags = flags;
        resolved->has_flags = 1;
    }
    return flags;
}

static int has_rows_over(const struct p2l_state *state, const uint8_t *prefix, size_t size)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    p2l_cursor_open(&cursor, state, ORDERS_OVER, prefix, size, nullptr);
    return p2l_cursor_next(&cursor, &key, &row);
}

/* Whether an order over an account or a party names this asset, or all assets. */
static int is_ordered_subject(const struct p2l_state *state, const uint8_t *subject, const uint8_t *asset)
{
    uint8_t prefix[32 + 16] = {0};
    memcpy(prefix, subject, 32);
    if (has_rows_over(state, prefix, sizeof prefix))
        return 1;
    memcpy(prefix + 32, asset, 16);
    return has_rows_over(state, prefix, sizeof prefix);
}

static int is_ordered(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account)
{
    const uint8_t *party;
    if (p2l_state_width(state, ORDERS_OVER) != OVER_KEY || p2l_state_width(state, OWNERS) != 32 ||
        !p2l_beneficial_owner_of(state, account, &party))
        return 1;
    return is_ordered_subject(state, account, asset) || (party != account && is_ordered_subject(state, party, asset));
}

/* A debt that is not due yet has no sum, but a queue, which a receipt wakes. */
static int is_indebted(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account)
{
    uint8_t named[DEBT_KEY] = {DEBTS_PAYABLE}, queue[DEBT_KEY] = {DEBTS_COLLECTION};
    struct p2l_span row;
    memcpy(named + 1, account, 32);
    memcpy(named + 33, asset, 16);
    if (p2l_state_width(state, OBLIGATIONS) != DEBT_KEY || p2l_state_get(state, OBLIGATIONS, named, &row))
        return 1;
    named[0] = DEBTS_DOMAIN;
    p2l_sha256_tagged("p2pl.ob1", named, 1 + 32 + 16, queue + 1);
    return p2l_state_get(state, OBLIGATIONS, queue, &row);
}

int p2l_search_concerns(const struct p2l_state *state, uint64_t flags, const uint8_t *asset, const uint8_t *account)
{
    return ((flags & ACCOUNT_ORDERED) && is_ordered(state, asset, account)) ||
           ((flags & ACCOUNT_INDEBTED) && is_indebted(state, asset, account));
}

int p2l_may_hold_proceeds(const struct p2l_state *state, const uint8_t *account, const uint8_t instruction[32])
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    if (p2l_state_width(state, ORDERS_OVER) != OVER_KEY)
        return 1;
    p2l_cursor_open(&cursor, state, ORDERS_OVER, account, 32, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row)) /* An attachment contains the reference of its spot. */
        for (size_t at = 0; at + 32 <= row.size; at++)
            if (memcmp(row.data + at, instruction, 32) == 0)
                return 1;
    return 0;
}
