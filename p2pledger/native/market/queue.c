/* The trades that the core leaves to the settlement queue: queue.h. */

#include "market/credit.h"
#include "market/queue.h"

enum { KEY = 81 };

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

/* is_contended in queue/turns.py. A row that cannot be read counts as contended. */
static int is_holding_contended(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_books_row *holding;
    uint8_t key[KEY] = {FAILS_HOLDING_QUEUE};
    uint64_t threshold, ready_ms;
    struct p2l_reader reader;
    struct p2l_span row;

    memcpy(key + 1, asset, 16);
    memcpy(key + 17, account, 32);
    if (!p2l_state_get(state, FAILS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 1 + HOLDING_QUEUE_FIELDS) || !p2l_read_uint(&reader, &threshold) ||
        !p2l_read_uint(&reader, &ready_ms) || ready_ms <= dealings->time_ms || !p2l_books_reserve(dealings->books, 1))
        return 1;
    holding = p2l_books_read(dealings->books, p2l_books_find(dealings->books, state, HOLDINGS, asset, account));
    return holding == NULL || holding->amounts[0] > threshold;
}

int p2l_is_contended(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count, int of_receivers)
{
    for (int i = 0; i < count && may_have_queue(dealings); i++)
        if (is_holding_contended(dealings, legs[i].asset, of_receivers ? legs[i].taker : legs[i].giver))
            return 1;
    return 0;
}

static int is_behind_many_fails(struct p2l_dealings *dealings, const struct p2l_leg *leg)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_books_row *holding;
    uint8_t prefix[49] = {FAILS_WAIT_BY_RANK};
    struct p2l_cursor cursor;
    struct p2l_span key, row;

    memcpy(prefix + 1, leg->asset, 16);
    memcpy(prefix + 17, leg->giver, 32);
    p2l_cursor_open(&cursor, state, FAILS, prefix, sizeof prefix, NULL);
    for (int i = 0; i < FLOOD_ENTRIES; i++)
        if (!p2l_cursor_next(&cursor, &key, &row))
            return 0;
    if (!p2l_books_reserve(dealings->books, 1))
        return 0;
    holding = p2l_books_read(dealings->books, p2l_books_find(dealings->books, state, HOLDINGS, leg->asset, leg->giver));
    return holding != NULL && holding->amounts[0] < leg->amount;
}

int p2l_spread_flood(struct p2l_dealings *dealings, const uint8_t id[32], uint64_t *cost)
{
    const struct p2l_state *state = dealings->journal.state;
    const uint64_t due_ms = dealings->time_ms + 1 + (uint64_t)((id[0] << 8 | id[1]) % FLOOD_SPREAD_MS);
    const uint8_t backlog[1] = {SHARED_BACKLOG};
    const struct p2l_calendar *calendar;
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct p2l_instruction row;
    int count, is_behind = 0;

    if (!may_have_queue(dealings) || !p2l_has_prefix(state, SHARED, backlog, sizeof backlog) || p2l_is_queued(dealings, id) ||
        !p2l_instruction_read(state, id, &row) || row.due_kind != DUE_SETTLE || row.irrevocable.height != 0)
        return 0;
    calendar = p2l_calendar_find(&dealings->calendars, state, row.calendar);
    if (calendar == NULL || calendar->netting != NETTING_GROSS ||
        (int64_t)dealings->time_ms + 2 * FLOOD_SPREAD_MS >
            p2l_calendar_cut_off_ms(calendar, p2l_calendar_day_of(calendar, row.due_ms)))
        return 0;
    count = p2l_legs_of(state, id, legs, P2L_LEGS_MAX);
    for (int i = 0; i < count && !is_behind; i++)
        is_behind = is_behind_many_fails(dealings, &legs[i]);
    *cost = 1;
    return is_behind && !p2l_uses_commitments(state, &row, count) &&
           p2l_instruction_due(&dealings->journal, &row, DUE_RECYCLE, due_ms) && p2l_instruction_write(&dealings->journal, &row);
}

/* _is_imported_history in fails/late_matching.py. The row's calendar has been found, so its name fits the key. */
static int is_imported_history(const struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    uint8_t key[KEY] = {FAILS_RULES};
    struct p2l_span rules;
    if (row->origin != ORIGIN_PARTY || row->own_reference_size != 0 || row->has_pair || row->entry.height != dealings->height)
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
