/* Loads the rows that the next instructions will need; see prefetch.h.
 *
 * In a large state, nearly every step of a path waits for memory, or for a page. Walking many paths together overlaps these
 * waits, and lets the pages be verified side by side. Each round follows the keys that the one before has found. */

#include "market/prefetch.h"

#include "market/conditions.h"
#include "state/trade_rows.h"

enum { TRADES = 32, KEYS_MAX = 4 * TRADES, SHARED_KEY = 81, ID_IN_WINDOW = 16 };

/* Keys beyond its capacity are left out. */
struct keys {
    size_t count;
    struct p2l_search searches[KEYS_MAX];
    uint8_t bytes[KEYS_MAX][SHARED_KEY];
};

/* Adds the key `head || tail || zeros`, unless it is among the last few. */
static void add_key(struct keys *keys, const uint8_t *head, size_t head_size, const uint8_t *tail, size_t tail_size)
{
    uint8_t *key = keys->bytes[keys->count];
    if (keys->count == KEYS_MAX)
        return;
    memset(key, 0, SHARED_KEY);
    memcpy(key, head, head_size);
    memcpy(key + head_size, tail, tail_size);
    for (size_t back = 1; back <= 3 && back <= keys->count; back++)
        if (memcmp(keys->bytes[keys->count - back], key, head_size + tail_size) == 0)
            return;
    keys->searches[keys->count++].key = key;
}

static void add_name(struct keys *keys, const uint8_t name[32])
{
    add_key(keys, name, 32, name, 0);
}

void p2l_prefetch_begin(struct p2l_state *state, struct p2l_memo *memo)
{
    static const unsigned TABLES[] = {ACCOUNTS, OWNERS, PARTIES, ASSETS, HOLDINGS, INSTRUCTIONS, LEGS, AFFIRMATIONS, SHARED};
    uint64_t tables = 0;
    for (size_t i = 0; i < sizeof TABLES / sizeof *TABLES; i++)
        tables |= UINT64_C(1) << TABLES[i];
    p2l_state_lend_memo(state, memo, tables);
}

void p2l_prefetch_end(struct p2l_state *state)
{
    p2l_state_lend_memo(state, nullptr, 0);
}

static void load_accounts(const struct p2l_state *state, struct keys *accounts)
{
    static const uint8_t KIND[1] = {SUB_ACCOUNT};
    struct keys sub_accounts, customers;
    sub_accounts.count = customers.count = 0;
    p2l_state_search(state, ACCOUNTS, accounts->searches, accounts->count);
    p2l_state_search(state, OWNERS, accounts->searches, accounts->count);
    for (size_t i = 0; i < accounts->count; i++)
        if (accounts->searches[i].value.data != nullptr)
            add_key(&sub_accounts, KIND, 1, accounts->bytes[i], 32);
    p2l_state_search(state, SHARED, sub_accounts.searches, sub_accounts.count);
    for (size_t i = 0; i < sub_accounts.count; i++) {
        const uint8_t *customer = p2l_customer_of(state, sub_accounts.bytes[i] + 1);
        if (customer != nullptr)
            add_name(&customers, customer);
    }
    p2l_state_search(state, ACCOUNTS, customers.searches, customers.count);
}

static void add_retired(struct keys *pages, const uint8_t *id)
{
    static const uint8_t KIND[1] = {RETIRED_IDS};
    add_key(pages, KIND, 1, id, ID_IN_WINDOW);
}

/* The identifier that a side would have if its firm's main account had sent it. */
static void add_firms_side(const struct p2l_state *state, struct keys *sides, const struct p2l_instruct *operation)
{
    const uint8_t *firm;
    uint8_t id[32];
    if (operation->own_reference.size == 0 || !p2l_holder_of(state, operation->by, &firm) || memcmp(firm, operation->by, 32) == 0)
        return;
    p2l_side_derive_id(firm, operation->own_reference, id);
    add_name(sides, id);
}

void p2l_prefetch_entries(const struct p2l_state *state, const struct p2l_instruct *const *operations, size_t count)
{
    struct keys accounts, pages, sides;
    for (size_t first = 0; first < count; first += TRADES) {
        accounts.count = pages.count = sides.count = 0;
        for (size_t i = first; i < count && i < first + TRADES; i++) {
            struct p2l_reader reader = p2l_reader_over(operations[i]->legs);
            struct p2l_leg leg;
            add_name(&accounts, operations[i]->by);
            for (uint64_t k = 0; k < operations[i]->there && k < 2 && p2l_leg_read(&reader, &leg); k++) {
                add_name(&accounts, leg.deliverer);
                add_name(&accounts, leg.receiver);
            }
            add_retired(&pages, operations[i]->id);
        }
        load_accounts(state, &accounts);
        p2l_state_search(state, SHARED, pages.searches, pages.count);
        for (size_t i = first; i < count && i < first + TRADES; i++)
            add_firms_side(state, &sides, operations[i]);
        p2l_state_search(state, INSTRUCTIONS, sides.searches, sides.count);
    }
}

/* Replaces the identifiers of instructions by the keys of their records, and finds these. */
static void load_records(const struct p2l_state *state, struct keys *keys)
{
    const size_t count = keys->count;
    p2l_state_search(state, INSTRUCTIONS, keys->searches, count);
    for (size_t i = 0; i < count; i++)
        p2l_trade_record_key(p2l_pointer_number(keys->searches[i].value), keys->bytes[i]);
    p2l_state_search(state, LEGS, keys->searches, count);
}

static void add_holdings(struct keys *accounts, struct keys *holdings, const struct p2l_member *member)
{
    struct p2l_leg leg;
    for (size_t i = 0; i < member->leg_count && i < 2 && p2l_leg_decode(member->legs[i], &leg); i++) {
        add_name(accounts, leg.deliverer);
        add_name(accounts, leg.receiver);
        add_key(holdings, leg.asset, 16, leg.deliverer, 32);
        add_key(holdings, leg.asset, 16, leg.receiver, 32);
    }
}

size_t p2l_prefetch_settlements(const struct p2l_state *state, uint64_t time_ms)
{
    struct keys trades, members, accounts, holdings;
    struct p2l_trade_record record;
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    trades.count = members.count = accounts.count = holdings.count = 0;
    p2l_cursor_open(&cursor, state, DUE, nullptr, 0, nullptr);
    while (trades.count < TRADES && p2l_cursor_next(&cursor, &key, &row) && key.data[8] == DUE_SETTLE &&
           p2l_load64(key.data) <= time_ms)
        add_name(&trades, key.data + 9);
    load_records(state, &trades);
    for (size_t i = 0; i < trades.count; i++) {
        p2l_trade_record_read(trades.searches[i].value, &record);
        for (size_t k = 0; k < record.count; k++)
            add_name(&members, record.members[k].id);
        if (record.count > 0)
            add_holdings(&accounts, &holdings, &record.members[0]);
    }
    p2l_state_search(state, INSTRUCTIONS, members.searches, members.count);
    load_accounts(state, &accounts);
    p2l_state_prefetch(state, HOLDINGS, holdings.searches, holdings.count);
    return trades.count;
}

size_t p2l_prefetch_retirements(const struct p2l_state *state, const uint8_t *entries, size_t width, size_t count)
{
    struct keys trades, members, pages;
    struct p2l_trade_record record;
    const size_t part = width - INDEX_SUBJECT_BYTES;
    count = count < TRADES ? count : TRADES;
    trades.count = members.count = pages.count = 0;
    for (size_t i = 0; i < count; i++)
        add_key(&trades, entries + width * i + INDEX_SUBJECT_BYTES, part, entries, 0);
    p2l_state_prefetch(state, INSTRUCTIONS, trades.searches, trades.count);
    for (size_t i = 0; i < trades.count; i++) { /* An entry has only the first bytes of an identifier. */
        struct p2l_cursor cursor;
        struct p2l_span key, row;
        p2l_cursor_open(&cursor, state, INSTRUCTIONS, trades.bytes[i], part, nullptr);
        if (p2l_cursor_next(&cursor, &key, &row))
            memcpy(trades.bytes[i], key.data, key.size);
    }
    load_records(state, &trades);
    for (size_t i = 0; i < trades.count; i++) {
        p2l_trade_record_read(trades.searches[i].value, &record);
        for (size_t k = 0; k < record.count; k++) {
            add_name(&members, record.members[k].id);
            add_retired(&pages, record.members[k].id);
        }
    }
    p2l_state_prefetch(state, INSTRUCTIONS, members.searches, members.count);
    p2l_state_prefetch(state, SHARED, pages.searches, pages.count);
    return count;
}
