/* The trades that the core leaves to the settlement queue: queue.h. */

#include "market/credit.h"
#include "market/omnibus.h"
#include "market/queue.h"

enum { KEY = 81, HOLDING_PREFIX = 1 + 16 + 32 };

static int may_have_queue(const struct p2l_dealings *dealings)
{
    const struct p2l_state *state = dealings->journal.state;
    return dealings->rules_version >= GATE_SETTLEMENT_QUEUE && p2l_state_width(state, FAILS) == KEY &&
           p2l_state_count(state, FAILS) != 0;
}

int p2l_is_queued(const struct p2l_dealings *dealings, const uint8_t id[32])
{
    uint8_t key[KEY] = {FAILS_QUEUED_TRADE};
    struct p2l_span row;
    memcpy(key + 1, id, 32);
    return may_have_queue(dealings) && p2l_state_get(dealings->journal.state, FAILS, key, &row);
}

static void holding_key(uint8_t kind, const uint8_t *asset, const uint8_t *account, uint8_t key[KEY])
{
    memset(key, 0, KEY);
    key[0] = kind;
    memcpy(key + 1, asset, 16);
    memcpy(key + 17, account, 32);
}

static int read_free_units(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t *units)
{
    const struct p2l_books_row *holding;
    if (!p2l_books_reserve(dealings->books, 1))
        return 0;
    holding = p2l_books_read(dealings->books, p2l_books_find(dealings->books, dealings->journal.state, HOLDINGS, asset, account));
    if (holding != NULL)
        *units = holding->amounts[0];
    return holding != NULL;
}

/* is_contended in queue/turns.py. A row that cannot be read counts as contended. */
static int is_holding_contended(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account)
{
    uint8_t key[KEY];
    uint64_t threshold, ready_ms, free_units;
    struct p2l_reader reader;
    struct p2l_span row;

    holding_key(FAILS_HOLDING_QUEUE, asset, account, key);
    if (!p2l_state_get(dealings->journal.state, FAILS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return !p2l_read_versioned(&reader, 1 + HOLDING_QUEUE_FIELDS) || !p2l_read_uint(&reader, &threshold) ||
           !p2l_read_uint(&reader, &ready_ms) || ready_ms <= dealings->time_ms ||
           !read_free_units(dealings, asset, account, &free_units) || free_units > threshold;
}

int p2l_is_contended(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count, int of_receivers)
{
    for (int i = 0; i < count && may_have_queue(dealings); i++)
        if (is_holding_contended(dealings, legs[i].asset, of_receivers ? legs[i].taker : legs[i].giver))
            return 1;
    return 0;
}

/* Stopped trades: queue/stopped.py ------------------------------------------------------------------------------ */

/* No earlier than recheck_before_ms. */
static uint64_t recheck_before_ms(const struct p2l_dealings *dealings)
{
    const uint8_t key[KEY] = {FAILS_PASS, DUE_REQUEUE_BLOCKED};
    struct p2l_span row;
    return p2l_state_get(dealings->journal.state, FAILS, key, &row) ? dealings->time_ms
                                                                    : dealings->time_ms / RECHECK_MS * RECHECK_MS;
}

/* Orders and debts need no check: the core does not move the units of a holding that they concern. */
static int is_short_for_stopped(struct p2l_dealings *dealings, const struct p2l_leg *leg)
{
    static const uint8_t ZERO[8] = {0};
    const struct p2l_state *state = dealings->journal.state;
    uint8_t key[KEY], before[8];
    const uint8_t *units;
    uint64_t free_units, stopped = 0;
    struct p2l_cursor cursor;
    struct p2l_reader reader;
    struct p2l_span found, row;

    holding_key(FAILS_STOPPED_TOTAL, leg->asset, leg->giver, key);
    if (!p2l_state_get(state, FAILS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 2) || !p2l_read_bytes(&reader, 16, &units) ||
        !read_free_units(dealings, leg->asset, leg->giver, &free_units))
        return 1;
    for (int i = 8; i < 16; i++)
        stopped = stopped << 8 | units[i];
    if (memcmp(units, ZERO, 8) == 0 && stopped <= free_units &&
        p2l_shares_check(state, leg->asset, leg->giver, free_units - stopped, NULL) == P2L_REASON_OK)
        return 0;
    key[0] = FAILS_STOPPED_DELIVERY;
    p2l_store64(before, recheck_before_ms(dealings));
    p2l_cursor_open(&cursor, state, FAILS, key, HOLDING_PREFIX, NULL);
    return p2l_cursor_next(&cursor, &found, &row) && memcmp(found.data + HOLDING_PREFIX, before, 8) < 0;
}

int p2l_may_overtake_stopped(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count)
{
    for (int i = 0; i < count && may_have_queue(dealings); i++)
        if (is_short_for_stopped(dealings, &legs[i]))
            return 1;
    return 0;
}

/* Floods: queue/floods.py --------------------------------------------------------------------------------------- */

enum { RANK = 1 + 4 + 8 + 32, CALENDAR_NAME_MAX = 16, ENTRIES_MAX = 3, ROW_MAX = 32 + ENTRIES_MAX * (2 + KEY) };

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
    p2l_cursor_open(&cursor, dealings->journal.state, DUE, NULL, 0, NULL);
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

    holding_key(FAILS_HOLDING_QUEUE, leg->asset, leg->giver, key);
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

/* _list_under_holding. `keys` receives those of the entries by rank and by size. */
static int list_under_holding(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *leg,
                              uint8_t keys[2][KEY])
{
    uint8_t consent[33] = {FAILS_PARTIAL_CONSENT}, rank[RANK] = {1};
    struct row_bytes by_rank, by_size;
    uint64_t needed;

    memcpy(consent + 1, leg->giver, 32);
    needed = p2l_has_prefix(dealings->journal.state, FAILS, consent, sizeof consent) ? 1 : leg->amount;
    p2l_store32(rank + 1, (uint32_t)row->settle_day);
    p2l_store64(rank + 5, row->entry.time_ms);
    memcpy(rank + 13, row->id, 32);

    holding_key(FAILS_WAIT_BY_RANK, leg->asset, leg->giver, keys[0]);
    memcpy(keys[0] + HOLDING_PREFIX, rank, KEY - HOLDING_PREFIX);
    begin_row(&by_rank, 4);
    add_binary(&by_rank, rank, RANK);
    add_uint(&by_rank, needed);
    add_text(&by_rank, row->calendar);
    add_uint(&by_rank, dealings->time_ms);

    holding_key(FAILS_WAIT_BY_SIZE, leg->asset, leg->giver, keys[1]);
    p2l_store64(keys[1] + HOLDING_PREFIX, needed);
    memcpy(keys[1] + HOLDING_PREFIX + 8, row->id, KEY - HOLDING_PREFIX - 8);
    begin_row(&by_size, 1);
    add_binary(&by_size, rank, RANK);

    return put_row(dealings, keys[0], &by_rank) && put_row(dealings, keys[1], &by_size) &&
           note_wait(dealings, leg, needed, row->calendar);
}

/* _count_for_firm, and for a trade that has a `short_leg` also _list_under_holding. */
static int list_deferred(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *short_leg,
                         uint64_t *spread_ms)
{
    const size_t count = short_leg != NULL ? ENTRIES_MAX : 1;
    uint8_t keys[ENTRIES_MAX][KEY] = {{0}}, key[KEY] = {FAILS_QUEUED_TRADE}, *deferred = keys[count - 1];
    const uint8_t *firm;
    struct row_bytes out;
    struct p2l_cursor cursor;
    struct p2l_span found, value;

    if (!p2l_holder_of(dealings->journal.state, short_leg != NULL ? short_leg->giver : row->by, &firm))
        return 0;
    deferred[0] = FAILS_DEFERRED_ATTEMPT;
    memcpy(deferred + 1, firm, 32);
    memcpy(deferred + 33, row->id, 32);
    p2l_cursor_open(&cursor, dealings->journal.state, FAILS, deferred, 33, NULL);
    for (*spread_ms = 0; *spread_ms < FLOOD_SPREAD_MS && p2l_cursor_next(&cursor, &found, &value);)
        *spread_ms += FLOOD_STEP_MS;
    begin_row(&out, 0);
    if (!put_row(dealings, deferred, &out) || (short_leg != NULL && !list_under_holding(dealings, row, short_leg, keys)))
        return 0;

    begin_row(&out, 6);
    add_uint(&out, dealings->time_ms);
    add_array_head(&out, count);
    for (size_t i = 0; i < count; i++)
        add_binary(&out, keys[i], KEY);
    add_array_head(&out, 0); /* urgent_for */
    add_uint(&out, 0);       /* retry_ms */
    add_uint(&out, 0);       /* assessed_from_ms */
    add_uint(&out, 0);       /* recheck_ms */
    memcpy(key + 1, row->id, 32);
    return put_row(dealings, key, &out);
}

/* The first leg that exceeds its deliverer's free units; NULL if there is none, or a row cannot be read. */
static const struct p2l_leg *find_short_leg(struct p2l_dealings *dealings, const struct p2l_instruction *row, struct p2l_leg *legs)
{
    const int count = p2l_legs_of(dealings->journal.state, row->id, legs, P2L_LEGS_MAX);
    uint64_t free_units;
    for (int i = 0; i < count && read_free_units(dealings, legs[i].asset, legs[i].giver, &free_units); i++)
        if (free_units < legs[i].amount)
            return p2l_uses_commitments(dealings->journal.state, row, count) ? NULL : &legs[i];
    return NULL;
}

int p2l_spread_flood(struct p2l_dealings *dealings, const uint8_t id[32], uint64_t *cost)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_calendar *calendar;
    const struct p2l_leg *short_leg = NULL;
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct p2l_instruction row;
    uint64_t spread_ms = FLOOD_SPREAD_MS, due_ms = dealings->time_ms + 1;

    if (dealings->rules_version < GATE_SETTLEMENT_QUEUE || p2l_state_width(state, FAILS) != KEY || p2l_is_queued(dealings, id) ||
        !is_busy(dealings) || !p2l_instruction_read(state, id, &row) || row.due_kind != DUE_SETTLE ||
        row.irrevocable.height != 0 || row.matched != MATCHED || row.calendar.size > CALENDAR_NAME_MAX)
        return 0;
    calendar = p2l_calendar_find(&dealings->calendars, state, row.calendar);
    if (calendar == NULL || calendar->netting != NETTING_GROSS ||
        (int64_t)dealings->time_ms + 2 * FLOOD_SPREAD_MS >
            p2l_calendar_cut_off_ms(calendar, p2l_calendar_day_of(calendar, row.due_ms)))
        return 0;
    if (row.affirmed == row.participants &&
        ((row.holds == 0 && (short_leg = find_short_leg(dealings, &row, legs)) == NULL) ||
         !list_deferred(dealings, &row, short_leg, &spread_ms)))
        return 0;
    if (spread_ms != 0)
        due_ms += (uint64_t)(id[0] << 8 | id[1]) % spread_ms;
    *cost = 1;
    return p2l_instruction_due(&dealings->journal, &row, DUE_RECYCLE, due_ms) && p2l_instruction_write(&dealings->journal, &row);
}

/* Late matches: fails/late_matching.py -------------------------------------------------------------------------- */

/* _is_imported_history. The row's calendar has been found, so its name fits the key. */
static int is_imported_history(const struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    uint8_t key[KEY] = {FAILS_RULES};
    struct p2l_span rules;
    if (row->origin != ORIGIN_PARTY || row->own_reference_size != 0 || row->has_pair || dealings->settled_later == NULL ||
        memcmp(dealings->settled_later, row->id, 32) != 0)
        return 0;
    memcpy(key + 1, row->calendar.data, row->calendar.size);
    return !may_have_queue(dealings) || !p2l_state_get(dealings->journal.state, FAILS, key, &rules);
}

int p2l_is_overdue(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar, const struct p2l_instruction *row)
{
    return dealings->rules_version >= GATE_PENALTIES_BY_DATE && row->affirmed == row->participants &&
           (int64_t)dealings->time_ms > p2l_calendar_cut_off_ms(calendar, (int64_t)row->settle_day) &&
           p2l_calendar_day_of(calendar, dealings->time_ms) > (int64_t)row->trade_day && !is_imported_history(dealings, row);
}
