/* Spreads the first attempts of a flood of fails: floods.h. */

#include "market/credit.h"
#include "market/floods.h"
#include "market/obstacles.h"
#include "market/omnibus.h"
#include "market/queue.h"

#include <stdlib.h>

enum { KEY = P2L_QUEUE_KEY, HOLDING_PREFIX = 1 + 16 + 32 };

enum { RANK = 1 + 4 + 8 + 32, CALENDAR_NAME_MAX = 16, ENTRIES_MAX = 15, ROW_MAX = 32 + ENTRIES_MAX * (2 + KEY) };

/* The keys of a trade's rows in the lists. Their number fits the head of a short array. */
struct entries {
    uint8_t keys[ENTRIES_MAX][KEY];
    size_t count;
};

struct row_bytes {
    uint8_t data[ROW_MAX];
    size_t size;
};

static void add_uint(struct row_bytes *row, uint64_t value)
{
    row->size += p2l_write_uint(row->data + row->size, value);
}

static void add_raw(struct row_bytes *row, const uint8_t *bytes, size_t size)
{
    memcpy(row->data + row->size, bytes, size);
    row->size += size;
}

static void add_array_head(struct row_bytes *row, size_t count)
{
    row->data[row->size++] = (uint8_t)(0x90 | count);
}

static void add_binary(struct row_bytes *row, const uint8_t *bytes, size_t size)
{
    row->data[row->size++] = 0xc4;
    row->data[row->size++] = (uint8_t)size;
    add_raw(row, bytes, size);
}

static void add_text(struct row_bytes *row, struct p2l_span text)
{
    row->data[row->size++] = (uint8_t)(0xa0 | text.size);
    add_raw(row, text.data, text.size);
}

static void begin_row(struct row_bytes *row, size_t field_count)
{
    row->size = 0;
    add_array_head(row, 1 + field_count);
    add_uint(row, 1);
}

static int put_row(struct p2l_dealings *dealings, const uint8_t key[KEY], const struct row_bytes *row)
{
    return p2l_journal_put(&dealings->journal, FAILS, key, row->data, row->size);
}

/* Whether there is a backlog, or FLOOD_TASKS are due after the first. */
static int is_busy(const struct p2l_dealings *dealings)
{
    const uint8_t backlog[1] = {SHARED_BACKLOG};
    uint8_t now[8];
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    if (p2l_has_prefix(dealings->journal.state, SHARED, backlog, sizeof backlog))
        return 1;
    p2l_store64(now, dealings->time_ms);
    p2l_cursor_open(&cursor, dealings->journal.state, DUE, nullptr, 0, nullptr);
    for (int i = 0; i <= FLOOD_TASKS; i++)
        if (!p2l_cursor_next(&cursor, &key, &row) || memcmp(key.data, now, sizeof now) > 0)
            return 0;
    return 1;
}

/* Lowers the threshold of a holding's queue, and sets its calendar. */
static int note_wait(struct p2l_dealings *dealings, const struct p2l_leg *leg, uint64_t needed, struct p2l_span calendar)
{
    uint8_t key[KEY];
    uint64_t threshold = UINT64_MAX, ready_ms = UINT64_MAX;
    struct row_bytes out;
    struct p2l_span row;
    struct p2l_reader reader = {0};
    int exists;

    p2l_queue_key_write(FAILS_HOLDING_QUEUE, leg->asset, leg->deliverer, key);
    if ((exists = p2l_state_get(dealings->journal.state, FAILS, key, &row))) {
        reader = p2l_reader_over(row);
        if (row.size > ROW_MAX / 2 + KEY || !p2l_read_versioned(&reader, 1 + HOLDING_QUEUE_FIELDS) ||
            !p2l_read_uint(&reader, &threshold) || !p2l_read_uint(&reader, &ready_ms) || !p2l_skip_value(&reader, 1))
            return 0;
    }
    begin_row(&out, HOLDING_QUEUE_FIELDS);
    add_uint(&out, threshold < needed ? threshold : needed - 1);
    add_uint(&out, ready_ms);
    add_text(&out, calendar);
    if (exists) {
        add_raw(&out, row.data + reader.position, row.size - reader.position);
    } else {
        add_binary(&out, key, 0);   /* after */
        add_uint(&out, UINT64_MAX); /* opens_ms */
        add_binary(&out, key, 0);   /* task */
        add_uint(&out, UINT64_MAX); /* due_ms */
        add_uint(&out, 0);          /* steps_left */
    }
    return put_row(dealings, key, &out);
}

static int add_entry(struct p2l_dealings *dealings, struct entries *entries, const uint8_t key[KEY], const struct row_bytes *row)
{
    if (entries->count == ENTRIES_MAX)
        return 0;
    memcpy(entries->keys[entries->count++], key, KEY);
    return put_row(dealings, key, row);
}

static void write_seniority(const struct p2l_instruction *row, uint8_t seniority[RANK - 1])
{
    p2l_store32(seniority, (uint32_t)row->settle_day);
    p2l_store64(seniority + 4, row->entry.time_ms);
    memcpy(seniority + 12, row->id, 32);
}

/* _list_under_holding. */
static int list_under_holding(struct p2l_dealings *dealings, const struct p2l_instruction *row, struct p2l_obstacle obstacle,
                              struct entries *entries)
{
    const struct p2l_leg *leg = obstacle.unfunded;
    uint8_t consent[33] = {FAILS_PARTIAL_CONSENT}, rank[RANK] = {1}, key[KEY];
    struct row_bytes out;
    uint64_t free_units, needed = 1;

    if (!p2l_free_units_read(dealings, leg->asset, leg->deliverer, &free_units) || free_units == UINT64_MAX)
        return 0;
    memcpy(consent + 1, leg->deliverer, 32);
    if (obstacle.is_frozen || !p2l_has_prefix(dealings->journal.state, FAILS, consent, sizeof consent))
        needed = leg->amount > free_units ? leg->amount : free_units + 1;
    write_seniority(row, rank + 1);

    p2l_queue_key_write(FAILS_WAIT_BY_RANK, leg->asset, leg->deliverer, key);
    memcpy(key + HOLDING_PREFIX, rank, KEY - HOLDING_PREFIX);
    begin_row(&out, 4);
    add_binary(&out, rank, RANK);
    add_uint(&out, needed);
    add_text(&out, row->calendar);
    add_uint(&out, dealings->time_ms);
    if (!add_entry(dealings, entries, key, &out))
        return 0;

    key[0] = FAILS_WAIT_BY_SIZE;
    p2l_store64(key + HOLDING_PREFIX, needed);
    memcpy(key + HOLDING_PREFIX + 8, row->id, KEY - HOLDING_PREFIX - 8);
    begin_row(&out, 1);
    add_binary(&out, rank, RANK);
    return add_entry(dealings, entries, key, &out) && note_wait(dealings, leg, needed, row->calendar);
}

static int add_stopped_delivery(struct p2l_dealings *dealings, const uint8_t id[32], const struct p2l_leg *leg, uint64_t units,
                                struct entries *entries)
{
    uint8_t key[KEY], total[16] = {0};
    struct row_bytes out;
    uint64_t stopped;

    p2l_queue_key_write(FAILS_STOPPED_TOTAL, leg->asset, leg->deliverer, key);
    if (!p2l_stopped_units_read(dealings->journal.state, key, &stopped) || stopped > UINT64_MAX - units)
        return 0;
    p2l_store64(total + 8, stopped + units);
    begin_row(&out, 1);
    add_binary(&out, total, sizeof total);
    if (!put_row(dealings, key, &out))
        return 0;

    key[0] = FAILS_STOPPED_DELIVERY;
    p2l_store64(key + HOLDING_PREFIX, dealings->time_ms);
    memcpy(key + HOLDING_PREFIX + 8, id, KEY - HOLDING_PREFIX - 8);
    begin_row(&out, 2);
    add_binary(&out, id, 32);
    add_uint(&out, units);
    return add_entry(dealings, entries, key, &out);
}

/* wait_for_rule in listing.py. */
static int wait_for_rule(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs, int count,
                         struct entries *entries)
{
    uint8_t key[KEY] = {FAILS_WAIT_FOR_RULE};
    struct row_bytes out;
    for (int i = 0; i < count; i++) {
        const uint64_t units = p2l_delivery_total(legs, count, &legs[i]);
        if (units != 0 && !add_stopped_delivery(dealings, row->id, &legs[i], units, entries))
            return 0;
    }
    write_seniority(row, key + 1);
    begin_row(&out, 1);
    add_binary(&out, row->id, 32);
    return add_entry(dealings, entries, key, &out);
}

/* _count_for_firm. */
static int count_for_firm(struct p2l_dealings *dealings, const uint8_t id[32], const uint8_t *account, struct entries *entries,
                          uint64_t *spread_ms)
{
    uint8_t key[KEY] = {FAILS_DEFERRED_ATTEMPT};
    const uint8_t *firm;
    struct row_bytes out;
    struct p2l_cursor cursor;
    struct p2l_span found, value;

    if (!p2l_holder_of(dealings->journal.state, account, &firm))
        return 0;
    memcpy(key + 1, firm, 32);
    memcpy(key + 33, id, 32);
    p2l_cursor_open(&cursor, dealings->journal.state, FAILS, key, 33, nullptr);
    for (*spread_ms = 0; *spread_ms < FLOOD_SPREAD_MS && p2l_cursor_next(&cursor, &found, &value);)
        *spread_ms += FLOOD_STEP_MS;
    begin_row(&out, 0);
    return add_entry(dealings, entries, key, &out);
}

static int compare_keys(const void *one, const void *other)
{
    return memcmp(one, other, KEY);
}

static int put_queued_trade(struct p2l_dealings *dealings, const uint8_t id[32], struct entries *entries)
{
    uint8_t key[KEY] = {FAILS_QUEUED_TRADE};
    struct row_bytes out;
    qsort(entries->keys, entries->count, KEY, compare_keys);
    begin_row(&out, 6);
    add_uint(&out, dealings->time_ms);
    add_array_head(&out, entries->count);
    for (size_t i = 0; i < entries->count; i++)
        add_binary(&out, entries->keys[i], KEY);
    add_array_head(&out, 0); /* urgent_for */
    add_uint(&out, 0);       /* retry_ms */
    add_uint(&out, 0);       /* assessed_from_ms */
    add_uint(&out, 0);       /* recheck_ms */
    memcpy(key + 1, id, 32);
    return put_row(dealings, key, &out);
}

/* _short_leg; 0 if a row cannot be read, or committed units may cover the leg. */
static int find_short_leg(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_funding *funding,
                          int count, const struct p2l_leg **short_leg)
{
    const struct p2l_leg *legs = funding->legs;
    uint64_t free_units;
    for (int i = 0; i < funding->count; i++) {
        if (!p2l_free_units_read(dealings, legs[i].asset, legs[i].deliverer, &free_units))
            return 0;
        if (free_units < legs[i].amount) {
            *short_leg = &legs[i];
            return !p2l_uses_commitments(dealings->journal.state, row, count);
        }
    }
    return count > 0;
}

/* Lists an agreed trade under its obstacle; 0 if none is certain. A funded trade joins a contended queue instead. */
static int list_deferred(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, const struct p2l_instruction *row,
                         uint64_t *spread_ms)
{
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct p2l_funding funding;
    struct p2l_obstacle obstacle = {0};
    struct entries entries = {0};

    if (row->holds == 0) {
        const int count = p2l_legs_of(dealings->journal.state, row->id, legs, P2L_LEGS_MAX);
        if (!p2l_funding_find(legs, count, &funding) || !find_short_leg(dealings, row, &funding, count, &obstacle.unfunded))
            return 0;
        if (obstacle.unfunded == nullptr &&
            (p2l_is_contended(dealings, funding.legs, funding.count, 0) ||
             !p2l_obstacle_find(dealings, calendar, row, legs, count, &funding, &obstacle) ||
             !wait_for_rule(dealings, row, funding.legs, funding.count, &entries)))
            return 0;
    }
    return (obstacle.unfunded == nullptr || list_under_holding(dealings, row, obstacle, &entries)) &&
           count_for_firm(dealings, row->id, obstacle.unfunded != nullptr ? obstacle.unfunded->deliverer : row->by, &entries,
                          spread_ms) &&
           put_queued_trade(dealings, row->id, &entries);
}

int p2l_spread_flood(struct p2l_dealings *dealings, const uint8_t id[32], uint64_t *cost)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_calendar *calendar;
    struct p2l_instruction row;
    uint64_t spread_ms = FLOOD_SPREAD_MS, delay_ms;

    if (dealings->rules_version < GATE_SETTLEMENT_QUEUE || p2l_state_width(state, FAILS) != KEY || p2l_is_queued(dealings, id) ||
        !is_busy(dealings) || !p2l_instruction_read(state, id, &row) || row.due_kind != DUE_SETTLE ||
        row.irrevocable.height != 0 || row.matched != MATCHED || row.calendar.size > CALENDAR_NAME_MAX)
        return 0;
    calendar = p2l_calendar_find(&dealings->calendars, state, row.calendar);
    if (calendar == nullptr || calendar->netting != NETTING_GROSS ||
        (int64_t)dealings->time_ms + 2 * FLOOD_SPREAD_MS >
            p2l_calendar_cut_off_ms(calendar, p2l_calendar_day_of(calendar, row.due_ms)))
        return 0;
    if (row.affirmed == row.participants && !list_deferred(dealings, calendar, &row, &spread_ms))
        return 0;
    delay_ms = spread_ms != 0 ? (uint64_t)(id[0] << 8 | id[1]) % spread_ms : 0;
    if (spread_ms < FLOOD_SPREAD_MS)
        delay_ms -= delay_ms % FLOOD_SLOT_MS;
    *cost = 1;
    return p2l_instruction_due(&dealings->journal, &row, DUE_RECYCLE, dealings->time_ms + 1 + delay_ms) &&
           p2l_instruction_write(&dealings->journal, &row);
}
