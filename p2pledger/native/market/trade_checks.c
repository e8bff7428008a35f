/* Bars, the ex-date and payments in several registers; see trade_checks.h. */

#include "market/trade_checks.h"

#include "messagepack.h"

enum { ACTION_KEY = 81, MS_PER_DAY = 86400000, ACTIONS_MAX = 256, INSTRUMENT_SIZE = 12 };

struct action {
    const uint8_t *asset;
    uint64_t kind, record_day, payment_day, record_ms, ex_ms, status;
};

int p2l_may_trade(const struct p2l_dealings *dealings, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                  uint64_t amount)
{
    return !p2l_has_bars(dealings) ||
           p2l_side_check(dealings->conditions, operation, account, asset, amount,
                          p2l_asset_find(dealings->assets, dealings->journal.state, asset)->kind != KIND_SECURITY) == P2L_REASON_OK;
}

static int skip(struct p2l_reader *reader, uint64_t count)
{
    while (count-- > 0)
        if (!p2l_skip_value(reader, 2))
            return 0;
    return 1;
}

static int read_action(const struct p2l_state *state, const uint8_t *id, struct action *action)
{
    uint8_t key[ACTION_KEY] = {ACTIONS_ACTION};
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t count;
    memcpy(key + 1, id, 32);
    if (!p2l_state_get(state, CORPORATE_ACTIONS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_array(&reader, &count) && skip(&reader, 1) /* version */ && p2l_read_array(&reader, &count) && count >= 9 &&
           skip(&reader, 2) /* by, salt */ && p2l_read_uint(&reader, &action->kind) &&
           p2l_read_bytes(&reader, 16, &action->asset) && skip(&reader, 3) /* per, money, amount */ &&
           p2l_read_uint(&reader, &action->record_day) && p2l_read_uint(&reader, &action->payment_day) &&
           skip(&reader, count - 9) && p2l_read_uint(&reader, &action->record_ms) && skip(&reader, 1) /* pay_ms */ &&
           p2l_read_uint(&reader, &action->ex_ms) && p2l_read_uint(&reader, &action->status);
}

/* Reads the open actions of the assets that begin with `size` bytes of this one. Returns their number, or -1. */
static int read_open_actions(const struct p2l_state *state, const uint8_t *asset, size_t size, struct action actions[ACTIONS_MAX])
{
    uint8_t prefix[1 + 16] = {ACTIONS_OPEN};
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    int count = 0;
    memcpy(prefix + 1, asset, size);
    p2l_cursor_open(&cursor, state, CORPORATE_ACTIONS, prefix, 1 + size, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row))
        if (count == ACTIONS_MAX || !read_action(state, key.data + sizeof prefix, &actions[count++]))
            return -1;
    return count;
}

/* The start of the ex-date of the asset's pending bonus issue, if that has begun; else 0. UINT64_MAX for a bad row. */
static uint64_t find_bonus_ex_ms(const struct p2l_state *state, const uint8_t *asset, uint64_t time_ms)
{
    uint8_t key[ACTION_KEY] = {ACTIONS_BONUS};
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t ex_ms;
    memcpy(key + 1, asset, 16);
    if (!p2l_state_get(state, CORPORATE_ACTIONS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 3) || !p2l_read_uint(&reader, &ex_ms))
        return UINT64_MAX;
    return ex_ms <= time_ms ? ex_ms : 0;
}

static int find_ex_dividend(const struct p2l_state *state, const uint8_t *asset, uint64_t time_ms)
{
    uint8_t key[ACTION_KEY] = {CLAIM_DAYS};
    struct action actions[ACTIONS_MAX];
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t made_from;
    int count;
    memcpy(key + 1, asset, 16);
    if (p2l_state_width(state, CORPORATE_ACTIONS) != sizeof key || !p2l_state_get(state, CORPORATE_ACTIONS, key, &row))
        return 1;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 4) || !skip(&reader, 2) || !p2l_read_uint(&reader, &made_from))
        return 1;
    count = made_from > time_ms / MS_PER_DAY + 1 ? 0 : read_open_actions(state, asset, 16, actions);
    for (int i = 0; i < count; i++)
        if (actions[i].status == ACTION_ANNOUNCED && actions[i].ex_ms <= time_ms && time_ms < actions[i].record_ms)
            return 1;
    return count < 0 || find_bonus_ex_ms(state, asset, time_ms) != 0;
}

int p2l_is_ex_dividend(const struct p2l_dealings *dealings, const uint8_t *name)
{
    struct p2l_asset *asset = p2l_asset_find(dealings->assets, dealings->journal.state, name);
    if (!(asset->flags & ASSET_CLAIMS) || dealings->rules_version < GATE_EX_DATE_ON_EVERY_ROUTE)
        return 0;
    if (asset->is_ex_dividend == 0)
        asset->is_ex_dividend = find_ex_dividend(dealings->journal.state, name, dealings->time_ms) ? 1 : -1;
    return asset->is_ex_dividend > 0;
}

static int outdates_prices(const struct action *action, int counts_coupons)
{
    return action->kind == ACTION_DIVIDEND || action->kind == ACTION_RIGHTS ||
           (counts_coupons && (action->kind == ACTION_INTEREST || action->kind == ACTION_AMORTISATION));
}

static uint64_t find_last_ex_ms(const struct p2l_state *state, const uint8_t *asset, uint64_t time_ms, int counts_coupons)
{
    enum { AT_EX_MS = 4 };
    uint8_t key[ACTION_KEY] = {ACTIONS_CLOSED};
    struct action actions[ACTIONS_MAX];
    struct p2l_span row;
    uint64_t fields, bonus_ms, last_ms = 1;
    int count;
    memcpy(key + 1, asset, 16);
    if (p2l_state_width(state, CORPORATE_ACTIONS) != sizeof key || (count = read_open_actions(state, asset, 16, actions)) < 0)
        return UINT64_MAX;
    if (p2l_state_get(state, CORPORATE_ACTIONS, key, &row)) {
        struct p2l_reader reader = p2l_reader_over(row);
        if (!p2l_read_array(&reader, &fields) ||
            (fields > AT_EX_MS && !(skip(&reader, AT_EX_MS) && p2l_read_uint(&reader, &last_ms))))
            return UINT64_MAX;
    }
    for (const struct action *each = actions; each < actions + count; each++)
        if (outdates_prices(each, counts_coupons) && last_ms < each->ex_ms && each->ex_ms <= time_ms)
            last_ms = each->ex_ms;
    bonus_ms = find_bonus_ex_ms(state, asset, time_ms);
    return bonus_ms > last_ms ? bonus_ms : last_ms;
}

int p2l_is_old_price(const struct p2l_dealings *dealings, const uint8_t *name, uint64_t priced_ms)
{
    struct p2l_asset *asset;
    if (dealings->rules_version < GATE_PRICES_KEEP_THEIR_DATE || priced_ms == 0 || priced_ms >= dealings->time_ms)
        return 0;
    asset = p2l_asset_find(dealings->assets, dealings->journal.state, name);
    if ((asset->flags & ASSET_CLAIMS) && asset->last_ex_ms == 0) {
        const int counts_coupons = dealings->rules_version >= GATE_COUPONS_OUTDATE_PRICES && asset->kind == KIND_SECURITY;
        asset->last_ex_ms = find_last_ex_ms(dealings->journal.state, name, dealings->time_ms, counts_coupons);
    }
    return priced_ms < asset->last_ex_ms;
}

enum { DELIVERER, RECEIVER };
struct principals {
    const uint8_t *firms[2], *owners[2];
};

static int read_principals(const struct p2l_state *state, const struct p2l_delivery *delivery, struct principals *out)
{
    for (int end = DELIVERER; end <= RECEIVER; end++) {
        out->owners[end] = delivery->customers[end];
        if (!p2l_holder_of(state, delivery->accounts[end], &out->firms[end]) ||
            (out->owners[end] == nullptr && !p2l_beneficial_owner_of(state, delivery->accounts[end], &out->owners[end])))
            return 0;
    }
    return 1;
}

/* Whether both deliveries change hands, and the party at one end of the leg is at the other end of the price. */
static int is_returned(const uint8_t *const leg[2], const uint8_t *const price[2], int end)
{
    return memcmp(leg[0], leg[1], 32) != 0 && memcmp(price[0], price[1], 32) != 0 && memcmp(leg[end], price[!end], 32) == 0;
}

unsigned p2l_payment_for(const struct p2l_dealings *dealings, const struct p2l_delivery *leg, const struct p2l_delivery *price)
{
    const struct p2l_state *state = dealings->journal.state;
    struct principals of_leg, of_price;
    if (memcmp(leg->asset, price->asset, 16) == 0)
        return 0;
    if (dealings->rules_version < GATE_CLAIMS_FOLLOW_OWNERS) {
        const int is_paid = p2l_same_holder(state, price->accounts[DELIVERER], leg->accounts[RECEIVER]) &&
                            p2l_same_party(state, leg->accounts[DELIVERER], leg->accounts[RECEIVER]) != 1 &&
                            p2l_same_party(state, price->accounts[DELIVERER], price->accounts[RECEIVER]) != 1;
        return is_paid ? P2L_PAID : 0;
    }
    if (!read_principals(state, leg, &of_leg) || !read_principals(state, price, &of_price) ||
        is_returned(of_leg.firms, of_price.firms, RECEIVER))
        return P2L_PAID;
    return (is_returned(of_leg.owners, of_price.owners, RECEIVER) ? P2L_BUYER_PAYS : 0u) |
           (is_returned(of_leg.owners, of_price.owners, DELIVERER) ? P2L_SELLER_IS_PAID : 0u);
}

static int find_partly_recorded(const struct p2l_state *state, const uint8_t *asset)
{
    struct action actions[ACTIONS_MAX];
    const int count = read_open_actions(state, asset, INSTRUMENT_SIZE, actions);
    for (int i = 0; i < count; i++)
        for (int k = 0; k < count && actions[i].status == ACTION_ANNOUNCED; k++)
            if (actions[k].status != ACTION_ANNOUNCED && actions[k].kind == actions[i].kind &&
                (actions[k].record_day == actions[i].record_day || actions[k].payment_day == actions[i].payment_day) &&
                memcmp(actions[k].asset, actions[i].asset, 16) != 0)
                return 1;
    return count < 0;
}

int p2l_is_partly_recorded(const struct p2l_dealings *dealings, const uint8_t *name)
{
    struct p2l_asset *asset = p2l_asset_find(dealings->assets, dealings->journal.state, name);
    if (dealings->rules_version < GATE_INCOME_ONCE_ACROSS_REGISTERS)
        return 0;
    if (asset->is_partly_recorded == 0)
        asset->is_partly_recorded = find_partly_recorded(dealings->journal.state, name) ? 1 : -1;
    return asset->is_partly_recorded > 0;
}
