/* Frozen units; see freezes.h. */

#include "market/freezes.h"

enum { OVER_KEY = 80, AT_ORDER = 32 + 16 };

/* The rows of ORDERS_OVER about a holding: how many, up to two, and the last of them. */
struct over {
    int count;
    struct p2l_span key, row;
};

/* Counts the rows over a subject that name this asset, or all assets. */
static void count_rows(const struct p2l_state *state, const uint8_t *subject, const uint8_t *asset, struct over *over)
{
    uint8_t prefix[AT_ORDER] = {0};
    memcpy(prefix, subject, 32);
    for (int pass = 0; pass < 2; pass++) {
        struct p2l_cursor cursor;
        struct p2l_span key, row;
        p2l_cursor_open(&cursor, state, ORDERS_OVER, prefix, sizeof prefix, nullptr);
        while (over->count < 2 && p2l_cursor_next(&cursor, &key, &row))
            *over = (struct over){over->count + 1, key, row};
        memcpy(prefix + 32, asset, 16);
    }
}

/* The quantity that a row holds of an account. 0 also if it is one quantity over all accounts of a party. */
static uint64_t held_by(const struct over *over, const uint8_t *account)
{
    struct p2l_reader reader = p2l_reader_over(over->row);
    uint64_t holds, base, takes, all_hold;
    if (!p2l_read_versioned(&reader, 7) || !p2l_read_uint(&reader, &holds) || !p2l_read_uint(&reader, &base) ||
        !p2l_read_uint(&reader, &takes) || !p2l_read_uint(&reader, &all_hold))
        return 0;
    if (all_hold != 0)
        return all_hold == UINT64_MAX && holds == 0 ? UINT64_MAX : 0;
    return memcmp(over->key.data, account, 32) != 0 ? 0 : holds < base ? holds : base;
}

static int skip(struct p2l_reader *reader, int count)
{
    while (count-- > 0)
        if (!p2l_skip_value(reader, 1))
            return 0;
    return 1;
}

/* Whether an order is a freeze that stands now, and names no buckets. */
static int is_standing_freeze(const struct p2l_dealings *dealings, const uint8_t id[32])
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t power, expires_ms, status;
    if (!p2l_state_get(dealings->journal.state, ORDERS, id, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 1 + REGULATORY_ORDER_FIELDS) && p2l_read_uint(&reader, &power) &&
           (power == POWER_FREEZE || power == POWER_PARTIAL_FREEZE) && skip(&reader, 9) /* authority to entered_ms */ &&
           p2l_read_uint(&reader, &expires_ms) && (expires_ms == 0 || dealings->time_ms <= expires_ms) &&
           skip(&reader, 1) && p2l_read_fields(&reader, 0) /* consumes */ && skip(&reader, 3) &&
           p2l_read_uint(&reader, &status) && status == ORDER_STANDING;
}

const uint8_t *p2l_freeze_find(const struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account,
                               uint64_t free_units, uint64_t amount)
{
    static const uint8_t EVERYBODY[32] = {0};
    const struct p2l_state *state = dealings->journal.state;
    struct over over = {0};
    const uint8_t *party;
    uint64_t held;
    if (p2l_state_width(state, ORDERS_OVER) != OVER_KEY || p2l_state_width(state, ORDERS) != 32 ||
        !p2l_beneficial_owner_of(state, account, &party))
        return nullptr;
    count_rows(state, EVERYBODY, asset, &over);
    count_rows(state, account, asset, &over);
    if (memcmp(party, account, 32) != 0)
        count_rows(state, party, asset, &over);
    if (over.count != 1)
        return nullptr;
    held = held_by(&over, account);
    if ((held <= free_units && amount <= free_units - held) || !is_standing_freeze(dealings, over.key.data + AT_ORDER))
        return nullptr;
    return over.key.data + AT_ORDER;
}

int p2l_freeze_refusal(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t free_units,
                       uint64_t amount)
{
    const uint8_t *order = p2l_freeze_find(dealings, asset, account, free_units, amount);
    if (order == nullptr || p2l_customer_of(dealings->journal.state, account) != nullptr /* its refusals name no order */)
        return P2L_UNDECIDED;
    p2l_rule_begin(&dealings->rule, P2L_REASON_ORDER_STOPS, "order ");
    for (int i = 0; i < 8; i++) {
        const uint8_t byte = order[i / 2];
        const char digit[2] = {"0123456789abcdef"[i % 2 == 0 ? byte >> 4 : byte & 15], 0};
        p2l_rule_add(&dealings->rule, digit);
    }
    return P2L_REASON_ORDER_STOPS;
}
