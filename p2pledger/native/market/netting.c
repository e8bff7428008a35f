/* The two phases of a netting cycle that touch every instruction, gathering and confirming; see trades.h.
 *
 * Each step is either done completely, with the same rows and cost as in market/features/netting/, or left completely to
 * those rules. They also run the step that ends a phase. The only units that move here are the charges of confirmed trades. */

#include "market/charges.h"
#include "market/concerns.h"
#include "market/credit.h"
#include "market/queue.h"
#include "market/trades.h"
#include "market/matching.h"

enum { KEY = 81, CYCLE_ID = 20, RANK = 40, DUE_KEY = 41 };

/* The numbers in the row of a cycle. Its three moments are arrays of two. */
enum {
    OPENED_MS, PHASE, CLOSING_HEIGHT, CLOSING_MS, IRREVOCABLE_HEIGHT, IRREVOCABLE_MS, CLOSED_HEIGHT, CLOSED_MS,
    ENTERED, REMOVED, NOVATED, GRIDLOCKED, UNTIL_MS, DUE_MS, NUMBERS
};
enum { CYCLE_FIELDS = 15, NET_NUMBERS = 7, ENTRY_FIELDS = 5, FALSE_BYTE = 0xc2 };

struct cycle {
    struct p2l_dealings *dealings;
    const struct p2l_calendar *calendar;
    struct p2l_conditions *present; /* at the block's time; those of `dealings` go back to the close while it gathers */
    uint8_t id[CYCLE_ID], cursor[KEY];
    size_t cursor_size;
    uint64_t numbers[NUMBERS], cost, budget;
};

/* Rows ---------------------------------------------------------------------------------------------------------- */

/* A key that begins with `size` bytes of the cycle's id: 16 name its market. Returns where the rest belongs. */
static uint8_t *begin_key(const struct cycle *cycle, uint8_t kind, size_t size, uint8_t key[KEY])
{
    memset(key, 0, KEY);
    key[0] = kind;
    memcpy(key + 1, cycle->id, size);
    return key + 1 + size;
}

static int open_row(const struct cycle *cycle, unsigned table, const uint8_t *key, struct p2l_reader *reader)
{
    struct p2l_span row;
    if (!p2l_state_get(cycle->dealings->journal.state, table, key, &row))
        return 0;
    *reader = p2l_reader_over(row);
    return 1;
}

static int next_is_false(struct p2l_reader *reader)
{
    uint8_t head;
    return p2l_read_head(reader, &head) && head == FALSE_BYTE;
}

static int begins_moment(int number)
{
    return number == CLOSING_HEIGHT || number == IRREVOCABLE_HEIGHT || number == CLOSED_HEIGHT;
}

/* 0 where a record day has ended during the close. */
static int read_cycle(struct cycle *cycle)
{
    uint8_t key[KEY], parameter[2] = {0, DUE_PER_BLOCK};
    struct p2l_reader reader;
    const uint8_t *bytes;

    if (!open_row(cycle, PARAMETERS, parameter, &reader) || !p2l_read_versioned(&reader, 2) ||
        !p2l_read_uint(&reader, &cycle->budget))
        return 0;
    cycle->budget = cycle->budget < NETTING_PIECE ? cycle->budget : NETTING_PIECE;
    memcpy(cycle->id, cycle->calendar->key, 16);
    p2l_store32(cycle->id + 16, (uint32_t)cycle->calendar->cycle);
    begin_key(cycle, NETTING_CYCLE, CYCLE_ID, key);
    if (!open_row(cycle, NETTING, key, &reader) || !p2l_read_versioned(&reader, CYCLE_FIELDS))
        return 0;
    for (int i = 0; i < NUMBERS; i++)
        if ((begins_moment(i) && !p2l_read_fields(&reader, 2)) || !p2l_read_uint(&reader, &cycle->numbers[i]))
            return 0;
    if (!p2l_read_binary(&reader, 0, KEY, &bytes))
        return 0;
    cycle->cursor_size = (size_t)(reader.data + reader.position - bytes);
    memcpy(cycle->cursor, bytes, cycle->cursor_size);
    return p2l_read_binary(&reader, 0, 0, &bytes) && next_is_false(&reader);
}

static int write_cycle(const struct cycle *cycle)
{
    uint8_t key[KEY], row[2 + 10 * NUMBERS + 2 + KEY + 3] = {0x90 | CYCLE_FIELDS, 1};
    size_t size = 2;
    for (int i = 0; i < NUMBERS; i++) {
        if (begins_moment(i))
            row[size++] = 0x92;
        size += p2l_write_uint(row + size, cycle->numbers[i]);
    }
    row[size++] = 0xc4;
    row[size++] = (uint8_t)cycle->cursor_size;
    memcpy(row + size, cycle->cursor, cycle->cursor_size);
    size += cycle->cursor_size;
    row[size] = 0xc4; /* no payee, and no record day */
    row[size + 2] = FALSE_BYTE;
    begin_key(cycle, NETTING_CYCLE, CYCLE_ID, key);
    return p2l_journal_put(&cycle->dealings->journal, NETTING, key, row, size + 3);
}

/* Adds a leg to what its deliverer gives, or to what its receiver takes. */
static int add_to_net(const struct cycle *cycle, const struct p2l_leg *leg, int of_taker)
{
    uint8_t key[KEY], row[2 + 9 * NET_NUMBERS] = {0x91 + NET_NUMBERS, 1};
    uint8_t *position = begin_key(cycle, NETTING_NET, CYCLE_ID, key);
    uint64_t sums[2] = {0, 0};
    struct p2l_reader reader;
    size_t size = 2;
    int is_there;

    memcpy(position, leg->asset, 16);
    memcpy(position + 16, of_taker ? leg->receiver : leg->deliverer, 32);
    is_there = open_row(cycle, NETTING, key, &reader);
    if (is_there && !p2l_read_versioned(&reader, 1 + NET_NUMBERS))
        return 0;
    sums[of_taker] = leg->amount;
    for (int i = 0; i < NET_NUMBERS; i++) {
        uint64_t number = 0, more = i < 2 ? sums[i] : 0;
        if ((is_there && !p2l_read_uint(&reader, &number)) || number > UINT64_MAX - more)
            return 0;
        size += p2l_write_uint(row + size, number + more);
    }
    return p2l_journal_put(&cycle->dealings->journal, NETTING, key, row, size);
}

/* Lists an instruction under the positions that it takes units from, or strikes it there. Its legs are in the nets, so their
 * sums fit. */
static int index_entry(const struct cycle *cycle, const uint8_t rank[RANK], const struct p2l_leg *legs, int count, int on)
{
    static const uint8_t ROW[2] = {0x91, 1};
    struct p2l_journal *journal = &cycle->dealings->journal;
    for (int i = 0; i < count; i++) {
        uint8_t key[KEY], position[48], *rest = begin_key(cycle, NETTING_GIVES, 16, key);
        uint64_t gives = 0, takes = 0;
        for (int k = 0; k < count; k++)
            if (memcmp(legs[k].asset, legs[i].asset, 16) == 0) {
                gives += memcmp(legs[k].deliverer, legs[i].deliverer, 32) == 0 ? legs[k].amount : 0;
                takes += memcmp(legs[k].receiver, legs[i].deliverer, 32) == 0 ? legs[k].amount : 0;
            }
        if (gives <= takes)
            continue;
        memcpy(position, legs[i].asset, 16);
        memcpy(position + 16, legs[i].deliverer, 32);
        p2l_sha256_tagged("p2pl.ob1", position, sizeof position, rest);
        for (int k = 0; k < RANK; k++)
            key[KEY - RANK + k] = (uint8_t)~rank[k];
        if (!(on ? p2l_journal_put(journal, NETTING, key, ROW, sizeof ROW) : p2l_journal_delete(journal, NETTING, key)))
            return 0;
    }
    return 1;
}

/* The legs of an instruction, if the core can evaluate the flags of their assets; else -1. So few have an array head of one byte. */
static int plain_legs(const struct cycle *cycle, const uint8_t *id, struct p2l_leg legs[P2L_LEGS_MAX])
{
    const struct p2l_state *state = cycle->dealings->journal.state;
    int count = p2l_legs_of(state, id, legs, P2L_LEGS_MAX < 15 ? P2L_LEGS_MAX : 15);
    for (int i = 0; i < count; i++) {
        const struct p2l_asset *asset = p2l_asset_find(cycle->dealings->assets, state, legs[i].asset);
        if (!asset->is_there || !asset->is_readable || asset->flags & ~(uint64_t)P2L_ASSET_JUDGED)
            return -1;
    }
    return count;
}

/* Counts the legs toward the holder limits of their receivers, or withdraws them. */
static int promise(const struct cycle *cycle, const struct p2l_leg *legs, int count, int on)
{
    struct p2l_dealings *dealings = cycle->dealings;
    const struct p2l_state *state = dealings->journal.state;
    for (const struct p2l_leg *leg = legs; leg < legs + count; leg++) {
        struct p2l_asset *asset = p2l_asset_find(dealings->assets, state, leg->asset);
        const struct p2l_holder_rules *rules;
        if (!(asset->flags & ASSET_HOLDERS))
            continue;
        rules = p2l_asset_rules(asset, cycle->present);
        if (rules == nullptr || (p2l_account_flags(state, leg->receiver) & ACCOUNT_MERGING) ||
            !(on ? p2l_holders_promise(cycle->present, rules, dealings->books, state, leg->receiver, leg->amount)
                 : p2l_holders_withdraw(dealings->books, state, leg->asset, leg->receiver, leg->amount)))
            return 0;
    }
    return 1;
}

static int write_instruction(struct p2l_journal *journal, const struct p2l_instruction *row)
{
    struct p2l_instruction follower;
    if (!row->has_pair)
        return p2l_instruction_write(journal, row);
    return p2l_instruction_read(journal->state, row->pair, &follower) && p2l_instruction_write_both(journal, row, &follower);
}

/* Defaults ------------------------------------------------------------------------------------------------------ */

static int has_defaulted(const struct p2l_state *state, struct p2l_span market, const uint8_t *account)
{
    uint8_t named[1 + 32 + 16] = {DECLARE_DEFAULT}, key[KEY] = {NETTING_DEFAULT};
    struct p2l_span row;
    memcpy(named + 1, account, 32);
    memcpy(named + 33, market.data, market.size);
    p2l_sha256_tagged("p2pl.ob1", named, sizeof named, key + 1);
    return p2l_state_get(state, NETTING, key, &row);
}

int p2l_names_defaulter(const struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    static const uint8_t DEFAULTS[1] = {NETTING_DEFAULT};
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct p2l_cursor cursor;
    struct p2l_span key, ignored;
    int count;

    if (dealings->rules_version < GATE_NO_TRADES_AFTER_DEFAULT || row->calendar.size == 0 ||
        p2l_state_width(state, NETTING) != KEY)
        return 0;
    p2l_cursor_open(&cursor, state, NETTING, DEFAULTS, sizeof DEFAULTS, nullptr);
    if (!p2l_cursor_next(&cursor, &key, &ignored))
        return 0; /* Nobody has ever defaulted, so nothing needs hashing. */
    count = row->calendar.size <= 16 ? p2l_legs_of(state, row->id, legs, P2L_LEGS_MAX) : -1;
    for (int i = 0; i < count; i++)
        if (has_defaulted(state, row->calendar, legs[i].deliverer) || has_defaulted(state, row->calendar, legs[i].receiver))
            return 1;
    return count < 0;
}

/* Gathering ----------------------------------------------------------------------------------------------------- */

/* Whether an account is not in default, and under no order that concerns this asset. */
static int is_in_good_standing(const struct cycle *cycle, const uint8_t *account, const uint8_t *asset)
{
    const struct p2l_state *state = cycle->dealings->journal.state;
    const uint64_t flags = p2l_account_flags(state, account);
    struct p2l_reader reader;
    uint64_t cap;
    uint8_t key[KEY];
    if (flags == UINT64_MAX || p2l_is_concerned(state, flags & ACCOUNT_ORDERED, asset, account, account))
        return 0;
    memcpy(begin_key(cycle, NETTING_MEMBER, 16, key), account, 32);
    return !open_row(cycle, NETTING, key, &reader) || (p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &cap) &&
                                                       next_is_false(&reader));
}

static int enter(struct cycle *cycle, struct p2l_instruction *row)
{
    struct p2l_journal *journal = &cycle->dealings->journal;
    uint8_t key[KEY], entry[3 + P2L_LEGS_MAX * (1 + P2L_LEG_MAX) + ENTRY_FIELDS] = {0x90 | ENTRY_FIELDS, 1};
    uint8_t *rank = begin_key(cycle, NETTING_ENTRY, CYCLE_ID, key);
    struct p2l_leg all[P2L_LEGS_MAX], legs[P2L_LEGS_MAX];
    const int all_count = plain_legs(cycle, row->id, all), count = p2l_principal_legs(all, all_count, legs);
    size_t size = 3;

    if (count <= 0 || p2l_may_have_split_price(all, all_count, row->origin == ORIGIN_VENUE ? row->by : nullptr) ||
        p2l_settlement_check(cycle->dealings, cycle->calendar, row, all, all_count) != P2L_REASON_OK ||
        p2l_uses_commitments(journal->state, row, all_count) || !promise(cycle, legs, count, 1))
        return 0;
    entry[2] = (uint8_t)(0x90 | count);
    for (int i = 0; i < count; i++) {
        if (!is_in_good_standing(cycle, legs[i].deliverer, legs[i].asset) || !add_to_net(cycle, &legs[i], 0) ||
            !add_to_net(cycle, &legs[i], 1))
            return 0;
        entry[size++] = 0x94;
        memcpy(entry + size, legs[i].fields.data, legs[i].fields.size);
        size += legs[i].fields.size;
    }
    entry[size] = entry[size + 2] = FALSE_BYTE; /* neither removed nor gridlocked */
    p2l_store64(rank, row->entry.height);
    memcpy(rank + 8, row->id, 32);
    cycle->numbers[ENTERED]++;
    cycle->cost += (uint64_t)all_count;
    row->due_kind = DUE_CYCLE;
    return p2l_journal_put(journal, NETTING, key, entry, size + ENTRY_FIELDS - 2) && index_entry(cycle, rank, legs, count, 1) &&
           p2l_journal_delete(journal, DUE, cycle->cursor) && write_instruction(journal, row);
}

static int waits_for(const struct cycle *cycle, const struct p2l_instruction *row)
{
    uint8_t market[16] = {0};
    memcpy(market, row->calendar.data, row->calendar.size);
    return memcmp(market, cycle->id, 16) == 0 && row->irrevocable.height == 0 && row->irrevocable.time_ms == 0;
}

static int gather(struct cycle *cycle)
{
    const struct p2l_state *state = cycle->dealings->journal.state;
    uint8_t until[8];
    p2l_store64(until, cycle->numbers[UNTIL_MS]);
    if (cycle->dealings->rules_version >= GATE_SHORT_GATHERING && cycle->budget > NETTING_GATHERING_PIECE)
        cycle->budget = NETTING_GATHERING_PIECE;
    while (cycle->cost < cycle->budget) {
        struct p2l_instruction row;
        struct p2l_cursor cursor;
        struct p2l_span key, ignored;
        int is_instruction;
        p2l_cursor_open(&cursor, state, DUE, nullptr, 0, cycle->cursor);
        if (!p2l_cursor_next(&cursor, &key, &ignored) || memcmp(key.data, until, sizeof until) > 0)
            return 0;
        memcpy(cycle->cursor, key.data, DUE_KEY);
        is_instruction = cycle->cursor[8] == DUE_SETTLE || cycle->cursor[8] == DUE_RECYCLE;
        if (is_instruction && !p2l_instruction_read(state, cycle->cursor + 9, &row))
            return 0;
        if (!is_instruction || !waits_for(cycle, &row))
            cycle->cost++;
        else if (!enter(cycle, &row))
            return 0;
    }
    return 1;
}

/* Instructions are judged at the time at which the close began. */
static int gather_as_of_closing(struct cycle *cycle)
{
    struct p2l_dealings *dealings = cycle->dealings;
    uint64_t time_ms = dealings->time_ms;
    int is_done;
    dealings->time_ms = cycle->numbers[CLOSING_MS];
    dealings->conditions = p2l_conditions_open(dealings->journal.state, dealings->time_ms);
    is_done = dealings->conditions != nullptr && gather(cycle);
    p2l_conditions_close(dealings->conditions);
    dealings->conditions = cycle->present;
    dealings->time_ms = time_ms;
    return is_done;
}

/* Confirming ---------------------------------------------------------------------------------------------------- */

static int mark_settled(struct cycle *cycle, const uint8_t rank[RANK])
{
    struct p2l_dealings *dealings = cycle->dealings;
    int64_t day = p2l_calendar_day_of(cycle->calendar, cycle->numbers[CLOSING_MS]);
    struct p2l_instruction row;
    struct p2l_leg all[P2L_LEGS_MAX], legs[P2L_LEGS_MAX];
    const int all_count = plain_legs(cycle, rank + 8, all), count = p2l_principal_legs(all, all_count, legs);

    if (count <= 0 || day < 0 || p2l_is_queued(dealings, rank + 8) ||
        !p2l_instruction_read(dealings->journal.state, rank + 8, &row) ||
        p2l_may_bring_claim(dealings, &row, all, all_count) || !promise(cycle, legs, count, 0) ||
        !p2l_free_credit(dealings, &row, all, all_count, 0))
        return 0;
    for (const struct p2l_leg *leg = all; leg < all + all_count; leg++)
        if (leg->is_charge && !p2l_charge_pay(dealings, rank + 8, leg, leg->amount, 0))
            return 0;
    p2l_set_settled(dealings, cycle->calendar, &row, day);
    row.irrevocable = (struct p2l_moment){cycle->numbers[IRREVOCABLE_HEIGHT], cycle->numbers[IRREVOCABLE_MS]};
    row.due_kind = row.due_ms = 0;
    cycle->cost += (uint64_t)all_count;
    return index_entry(cycle, rank, legs, count, 0) && write_instruction(&dealings->journal, &row);
}

/* The piece ends before the first instruction that was removed. */
static int confirm(struct cycle *cycle)
{
    uint8_t prefix[KEY];
    begin_key(cycle, NETTING_ENTRY, CYCLE_ID, prefix);
    while (cycle->cost < cycle->budget) {
        struct p2l_cursor cursor;
        struct p2l_reader reader;
        struct p2l_span key, entry;
        struct p2l_leg leg;
        uint64_t count;
        p2l_cursor_open(&cursor, cycle->dealings->journal.state, NETTING, prefix, 1 + CYCLE_ID,
                        cycle->cursor_size != 0 ? cycle->cursor : nullptr);
        if (!p2l_cursor_next(&cursor, &key, &entry))
            break;
        reader = p2l_reader_over(entry);
        if (!p2l_read_versioned(&reader, ENTRY_FIELDS) || !p2l_read_array(&reader, &count))
            return 0;
        while (count-- > 0)
            if (!p2l_leg_read(&reader, &leg))
                return 0;
        if (!next_is_false(&reader))
            break;
        memcpy(cycle->cursor, key.data, KEY);
        cycle->cursor_size = KEY;
        if (!mark_settled(cycle, cycle->cursor + 1 + CYCLE_ID))
            return 0;
    }
    return cycle->cost > 0;
}

int p2l_advance_cycle(struct p2l_dealings *dealings, const uint8_t item[41], uint64_t *cost)
{
    const struct p2l_state *state = dealings->journal.state;
    struct cycle cycle = {.dealings = dealings, .present = dealings->conditions};
    struct p2l_span market = {item + 9, 16};
    struct p2l_instruction row;
    int is_done;

    if (item[8] != DUE_CYCLE) { /* an instruction lends its turn to the cycle of its market */
        if (!p2l_instruction_read(state, item + 9, &row))
            return 0;
        market = row.calendar;
    }
    cycle.calendar = p2l_calendar_find(&dealings->calendars, state, market);
    if (cycle.calendar == nullptr || cycle.calendar->netting != NETTING_BOTH || !read_cycle(&cycle) ||
        (item[8] != DUE_CYCLE && (!waits_for(&cycle, &row) || p2l_is_due_on_closed_day(cycle.calendar, &row))))
        return 0;
    if (cycle.numbers[PHASE] == PHASE_GATHERING)
        is_done = gather_as_of_closing(&cycle);
    else
        is_done = cycle.numbers[PHASE] == PHASE_CONFIRMING && confirm(&cycle);
    *cost = cycle.cost;
    return is_done && write_cycle(&cycle);
}
