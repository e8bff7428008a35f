/* Runs of plain holders in a corporate action. The rule in Python keeps the action's row and hands over the holders
 * (market/holdings/bulk_tasks.py). Each function stops before the first holder that needs the rule, and has
 * written nothing for that holder. */

#include "market/concerns.h"
#include "generated/numbers.h"
#include "internal.h"
#include "messagepack.h"

enum { KEY = 81, HOLDING_KEY = 16 + 32, SHARE_KEY = 32 + 16 + 32, PAIR_MAX = 2 + 2 * 9 };

/* Amounts ------------------------------------------------------------------------------------------------------- */

/* The quotient and the remainder of a x b / divisor. 0 if the quotient exceeds 64 bits, or the divisor is 0. */
static int multiply_divide(uint64_t a, uint64_t b, uint64_t divisor, uint64_t *quotient, uint64_t *remainder)
{
    uint64_t high = 0, low = p2l_multiply_add(a, b, 0, &high);
    if (high >= divisor)
        return 0;
    if (high == 0) {
        *quotient = low / divisor;
        *remainder = low % divisor;
        return 1;
    }
    for (int bit = 0; bit < 64; bit++) { /* Long division: the quotient's bits enter `low` from the right. */
        const uint64_t carry = high >> 63;
        high = high << 1 | low >> 63;
        low <<= 1;
        if (carry || high >= divisor) {
            high -= divisor;
            low |= 1;
        }
    }
    *quotient = low;
    *remainder = high;
    return 1;
}

/* As `payable` in conditions/corporate_actions.py. 0 if the amount exceeds 64 bits. */
static int apply_ratio(const struct p2l_ratio *ratio, uint64_t units, uint64_t *amount)
{
    uint64_t rest, lacking;
    if (!multiply_divide(units, ratio->numerator, ratio->denominator, amount, &rest))
        return 0;
    lacking = ratio->denominator - rest;
    if (ratio->rounding == ROUNDING_DOWN || rest < lacking ||
        (rest == lacking && ratio->rounding == ROUNDING_HALF_EVEN && *amount % 2 == 0))
        return 1;
    return ++*amount != 0;
}

/* Rows ---------------------------------------------------------------------------------------------------------- */

static int has_tables(const struct p2l_state *state)
{
    return p2l_state_width(state, ACCOUNTS) == 32 && p2l_state_width(state, HOLDINGS) == HOLDING_KEY &&
           p2l_state_width(state, BENEFICIARIES) == SHARE_KEY && p2l_state_width(state, CORPORATE_ACTIONS) == KEY;
}

/* A row of two numbers: a holding (free, locked), or an account's entitlement without customers (units, got). */
static int read_pair(struct p2l_span row, uint64_t pair[2])
{
    struct p2l_reader reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &pair[0]) && p2l_read_uint(&reader, &pair[1]) &&
           reader.position == reader.end;
}

static int read_holding(struct p2l_span row, uint64_t holding[2])
{
    return read_pair(row, holding) && holding[0] <= UINT64_MAX - holding[1];
}

static int put_pair(struct p2l_state *state, unsigned table, const uint8_t *key, uint64_t first, uint64_t second)
{
    uint8_t row[PAIR_MAX] = {0x93, 1};
    size_t size = 2 + p2l_write_uint(row + 2, first);
    size += p2l_write_uint(row + size, second);
    return p2l_state_put(state, table, key, row, size);
}

/* The first row with a prefix after a key (nullptr: from the start). Writes move rows, so no cursor is kept. */
static int next_row(const struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t prefix_size,
                    const uint8_t *after, struct p2l_span *key, struct p2l_span *row)
{
    struct p2l_cursor cursor;
    p2l_cursor_open(&cursor, state, table, prefix, prefix_size, after);
    return p2l_cursor_next(&cursor, key, row);
}

static int is_unguarded(const struct p2l_state *state, const uint8_t *asset, const uint8_t *payer, const uint8_t *account)
{
    const uint64_t flags = p2l_account_flags(state, payer) | p2l_account_flags(state, account);
    return !(flags & ~(uint64_t)P2L_ACCOUNT_BY_ASSET) && !p2l_is_concerned(state, flags, asset, payer, account);
}

/* Whether customers have shares in an account's holding: any, or those after one customer. */
static int has_shares(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account, const uint8_t *after)
{
    uint8_t key[SHARE_KEY];
    struct p2l_span found, row;
    memcpy(key, account, 32);
    memcpy(key + 32, asset, 16);
    if (after != nullptr)
        memcpy(key + 48, after, 32);
    return next_row(state, BENEFICIARIES, key, 48, after != nullptr ? key : nullptr, &found, &row);
}

/* The holding after the run's position, unless customers' shares come first or belong to it. Its key goes to `key`. */
static int next_holding(const struct p2l_state *state, const uint8_t *asset, const struct p2l_holder_run *run,
                        uint8_t key[HOLDING_KEY], uint64_t holding[2])
{
    struct p2l_span found, row;
    if (run->has_position && run->count == 0 && has_shares(state, asset, run->position, run->position + 32))
        return 0;
    memcpy(key, asset, 16);
    memcpy(key + 16, run->position, 32);
    if (!next_row(state, HOLDINGS, asset, 16, run->has_position ? key : nullptr, &found, &row))
        return 0;
    memcpy(key, found.data, HOLDING_KEY);
    return read_holding(row, holding) && !has_shares(state, asset, key + 16, nullptr);
}

/* What an account's holding of an asset is after a credit to its free units. 0 if it would exceed 64 bits. */
static int credited(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account, uint64_t amount,
                    uint8_t key[HOLDING_KEY], uint64_t holding[2])
{
    struct p2l_span row;
    memcpy(key, asset, 16);
    memcpy(key + 16, account, 32);
    holding[0] = holding[1] = 0;
    if ((p2l_state_get(state, HOLDINGS, key, &row) && !read_holding(row, holding)) ||
        holding[0] + holding[1] > UINT64_MAX - amount)
        return 0;
    holding[0] += amount;
    return 1;
}

static void advance(struct p2l_holder_run *run, const uint8_t *account)
{
    memcpy(run->position, account, 32);
    memset(run->position + 32, 0, 32);
    run->has_position = 1;
    run->count++;
}

static void report(struct p2l_holder_run *run, const uint8_t *account, const uint64_t *amounts, size_t count)
{
    memcpy(run->moved + run->moved_size, account, 32);
    run->moved_size += 32;
    for (size_t i = 0; i < count; i++, run->moved_size += 8)
        p2l_store64(run->moved + run->moved_size, amounts[i]);
}

/* Income -------------------------------------------------------------------------------------------------------- */

int p2l_record_holders(struct p2l_state *state, const uint8_t action[32], const uint8_t asset[16],
                       const struct p2l_ratio *ratio, struct p2l_holder_run *run, uint64_t *recorded, uint64_t *due)
{
    uint8_t key[HOLDING_KEY], entitled[KEY] = {ACTIONS_ENTITLED};
    uint64_t holding[2], amount;
    struct p2l_span row;
    *recorded = *due = 0;
    memcpy(entitled + 1, action, 32);
    while (has_tables(state) && run->count < run->limit && next_holding(state, asset, run, key, holding)) {
        const uint64_t units = holding[0] + holding[1];
        memcpy(entitled + 33, key + 16, 32);
        if (!p2l_state_get(state, CORPORATE_ACTIONS, entitled, &row)) { /* else the guard recorded it before a movement */
            if (!apply_ratio(ratio, units, &amount) || amount > UINT64_MAX - *due)
                break;
            if (put_pair(state, CORPORATE_ACTIONS, entitled, units, 0) != P2L_OK)
                return P2L_NO_MEMORY;
            ++*recorded;
            *due += amount;
        }
        advance(run, key + 16);
    }
    return P2L_OK;
}

int p2l_pay_holders(struct p2l_state *state, const uint8_t action[32], const uint8_t money[16], const uint8_t payer[32],
                    const struct p2l_ratio *ratio, uint64_t funds, struct p2l_holder_run *run, uint64_t *paid)
{
    static const uint8_t NO_CUSTOMER[16] = {0};
    uint8_t key[HOLDING_KEY], entitled[KEY] = {ACTIONS_ENTITLED};
    const uint8_t *account = entitled + 33;
    uint64_t entitlement[2], holding[2], amount;
    struct p2l_span found, row;
    *paid = 0;
    memcpy(entitled + 1, action, 32);
    memcpy(entitled + 33, run->position, 48);
    while (has_tables(state) && run->count < run->limit &&
           next_row(state, CORPORATE_ACTIONS, entitled, 33, run->has_position ? entitled : nullptr, &found, &row)) {
        memcpy(entitled, found.data, KEY);
        if (memcmp(account + 32, NO_CUSTOMER, 16) != 0 || !read_pair(row, entitlement) ||
            !apply_ratio(ratio, entitlement[0], &amount) || amount > funds - *paid)
            break;
        if (amount > 0) {
            if (memcmp(account, payer, 32) == 0 || !is_unguarded(state, money, payer, account) ||
                !credited(state, money, account, amount, key, holding))
                break;
            if (put_pair(state, HOLDINGS, key, holding[0], holding[1]) != P2L_OK)
                return P2L_NO_MEMORY;
            report(run, account, &amount, 1);
        }
        if (put_pair(state, CORPORATE_ACTIONS, entitled, entitlement[0], amount) != P2L_OK)
            return P2L_NO_MEMORY;
        *paid += amount;
        advance(run, account);
    }
    return P2L_OK;
}

/* Reorganisations ----------------------------------------------------------------------------------------------- */

/* As `Change.credits` in conditions/reorganisations.py. 0 if an amount, or its sum with `sums`, exceeds 64 bits. */
static int work_out(const struct p2l_conversion *terms, uint64_t units, const uint64_t *sums, uint64_t *amounts)
{
    amounts[0] = units;
    for (size_t i = 0; i < terms->count; i++) {
        const struct p2l_outturn *outturn = &terms->outturns[i];
        uint64_t rest;
        if (!multiply_divide(units, outturn->ratio.numerator, outturn->ratio.denominator, &amounts[1 + i], &rest) ||
            (outturn->for_rest.denominator != 0 && !apply_ratio(&outturn->for_rest, rest, &amounts[1 + i])))
            return 0;
    }
    for (size_t i = 0; i <= terms->count; i++)
        if (amounts[i] > UINT64_MAX - sums[i])
            return 0;
    return 1;
}

/* Whether an account can take its outturns from the payer. Several may be in one asset. */
static int may_receive(const struct p2l_state *state, const struct p2l_conversion *terms, const uint8_t *account,
                       const uint64_t *amounts)
{
    uint8_t key[HOLDING_KEY];
    uint64_t holding[2], total = 0;
    for (size_t i = 1; i < terms->count; i++) {
        if (amounts[i] == 0)
            continue;
        if (amounts[i] > UINT64_MAX - total || memcmp(account, terms->payer, 32) == 0)
            return 0;
        total += amounts[i];
        if (!is_unguarded(state, terms->outturns[i].asset, terms->payer, account) ||
            !credited(state, terms->outturns[i].asset, account, total, key, holding))
            return 0;
    }
    return p2l_account_flags(state, account) == 0;
}

static int convert(struct p2l_state *state, const struct p2l_conversion *terms, const uint8_t key[HOLDING_KEY],
                   uint64_t units, const uint64_t *amounts)
{
    uint8_t other[HOLDING_KEY];
    uint64_t holding[2];
    int status = P2L_OK, found;
    if (amounts[0] != units)
        status = amounts[0] > 0 ? put_pair(state, HOLDINGS, key, amounts[0], 0) : p2l_state_delete(state, HOLDINGS, key, &found);
    for (size_t i = 1; i < terms->count && status == P2L_OK; i++)
        if (amounts[i] > 0 && credited(state, terms->outturns[i].asset, key + 16, amounts[i], other, holding))
            status = put_pair(state, HOLDINGS, other, holding[0], holding[1]);
    return status;
}

int p2l_convert_holders(struct p2l_state *state, const struct p2l_conversion *terms, struct p2l_holder_run *run,
                        uint64_t sums[1 + P2L_OUTTURNS_MAX])
{
    uint8_t key[HOLDING_KEY];
    uint64_t holding[2], amounts[1 + P2L_OUTTURNS_MAX];
    memset(sums, 0, (1 + terms->count) * sizeof *sums);
    while (has_tables(state) && run->count < run->limit && next_holding(state, terms->outturns[0].asset, run, key, holding) &&
           holding[0] > 0 && holding[1] == 0 && work_out(terms, holding[0], sums, amounts)) {
        if (!terms->only_counts) {
            if (!may_receive(state, terms, key + 16, amounts + 1))
                break;
            if (convert(state, terms, key, holding[0], amounts + 1) != P2L_OK)
                return P2L_NO_MEMORY;
            report(run, key + 16, amounts, 1 + terms->count);
        }
        for (size_t i = 0; i <= terms->count; i++)
            sums[i] += amounts[i];
        advance(run, key + 16);
    }
    return P2L_OK;
}
