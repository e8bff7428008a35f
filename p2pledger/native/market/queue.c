/* The trades that the core leaves to the settlement queue: queue.h. */

#include "market/credit.h"
#include "market/omnibus.h"
#include "market/queue.h"

enum { KEY = P2L_QUEUE_KEY, HOLDING_PREFIX = 1 + 16 + 32 };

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

void p2l_queue_key_write(uint8_t kind, const uint8_t *asset, const uint8_t *account, uint8_t key[KEY])
{
    memset(key, 0, KEY);
    key[0] = kind;
    memcpy(key + 1, asset, 16);
    memcpy(key + 17, account, 32);
}

/* is_contended in queue/turns.py. A row that cannot be read counts as contended. */
static int is_holding_contended(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account)
{
    uint8_t key[KEY];
    uint64_t threshold, ready_ms, free_units;
    struct p2l_reader reader;
    struct p2l_span row;

    p2l_queue_key_write(FAILS_HOLDING_QUEUE, asset, account, key);
    if (!p2l_state_get(dealings->journal.state, FAILS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return !p2l_read_versioned(&reader, 1 + HOLDING_QUEUE_FIELDS) || !p2l_read_uint(&reader, &threshold) ||
           !p2l_read_uint(&reader, &ready_ms) || ready_ms <= dealings->time_ms ||
           !p2l_free_units_read(dealings, asset, account, &free_units) || free_units > threshold;
}

int p2l_is_contended(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count, int of_receivers)
{
    for (int i = 0; i < count && may_have_queue(dealings); i++)
        if (is_holding_contended(dealings, legs[i].asset, of_receivers ? legs[i].receiver : legs[i].deliverer))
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

int p2l_stopped_units_read(const struct p2l_state *state, const uint8_t key[KEY], uint64_t *stopped)
{
    static const uint8_t ZERO[8] = {0};
    const uint8_t *units;
    struct p2l_reader reader;
    struct p2l_span row;
    *stopped = 0;
    if (!p2l_state_get(state, FAILS, key, &row))
        return 1;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 2) || !p2l_read_bytes(&reader, 16, &units))
        return 0;
    for (int i = 8; i < 16; i++)
        *stopped = *stopped << 8 | units[i];
    return memcmp(units, ZERO, 8) == 0;
}

/* Orders and debts need no check: the core does not move the units of a holding that they concern. */
static int is_short_for_stopped(struct p2l_dealings *dealings, const struct p2l_leg *leg)
{
    const struct p2l_state *state = dealings->journal.state;
    uint8_t key[KEY], before[8];
    uint64_t free_units, stopped;
    struct p2l_cursor cursor;
    struct p2l_span found, row;

    p2l_queue_key_write(FAILS_STOPPED_TOTAL, leg->asset, leg->deliverer, key);
    if (p2l_stopped_units_read(state, key, &stopped) &&
        (stopped == 0 || (p2l_free_units_read(dealings, leg->asset, leg->deliverer, &free_units) && stopped <= free_units &&
                          p2l_shares_check(state, leg->asset, leg->deliverer, free_units - stopped, nullptr) == P2L_REASON_OK)))
        return 0;
    key[0] = FAILS_STOPPED_DELIVERY;
    p2l_store64(before, recheck_before_ms(dealings));
    p2l_cursor_open(&cursor, state, FAILS, key, HOLDING_PREFIX, nullptr);
    return p2l_cursor_next(&cursor, &found, &row) && memcmp(found.data + HOLDING_PREFIX, before, 8) < 0;
}

int p2l_may_overtake_stopped(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count)
{
    for (int i = 0; i < count && may_have_queue(dealings); i++)
        if (is_short_for_stopped(dealings, &legs[i]))
            return 1;
    return 0;
}

/* Late matches: fails/late_matching.py -------------------------------------------------------------------------- */

/* _is_imported_history. The row's calendar has been found, so its name fits the key. */
static int is_imported_history(const struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    uint8_t key[KEY] = {FAILS_RULES};
    struct p2l_span rules;
    if (row->origin != ORIGIN_PARTY || row->own_reference_size != 0 || row->has_pair || dealings->settled_later == nullptr ||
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
