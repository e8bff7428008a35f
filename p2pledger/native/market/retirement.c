/* The duplicate check, and the sweep's passes over instructions and retired identifiers.
 *
 * The references are market/sweep.py for a pass and its cost, features/retention/ for the rows that retire, and
 * conditions/retired.py and repeats.py for the identifiers.
 * A pass stops before the first row that it leaves to Python. */

#include "market/trades.h"

#include "allocator.h"
#include "market/matching.h"
#include "market/prefetch.h"
#include "state/packed.h"
#include "state/trade_rows.h"

enum { KEY = P2L_PACKED_KEY, ID = 16, ENTRY = ID + 4, CYCLE_ID = 20, DAY_MS = 86400000 };
static const uint8_t IDS_PREFIX[1] = {RETIRED_IDS};
static const struct p2l_packed IDS = {{IDS_PREFIX, 1}, ID, ENTRY - ID};

/* What became of a row. After CHANGED it is visited again, if it is still there. */
enum verdict { FOR_PYTHON, KEPT, CHANGED };

/* Identifiers --------------------------------------------------------------------------------------------------- */

static uint32_t day_in(const uint8_t *value)
{
    return (uint32_t)value[0] << 24 | (uint32_t)value[1] << 16 | (uint32_t)value[2] << 8 | value[3];
}

/* 1; 0 if retention was never on; -1 if the row cannot be read. */
static int read_horizon(const struct p2l_state *state, uint64_t *day)
{
    const uint8_t key[KEY] = {RETIRED_HORIZON};
    struct p2l_span row;
    struct p2l_reader reader;
    if (p2l_state_width(state, SHARED) != KEY || !p2l_state_get(state, SHARED, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 2) && p2l_read_uint(&reader, day) ? 1 : -1;
}

int p2l_is_no_duplicate(const struct p2l_state *state, const uint8_t id[32], uint64_t day)
{
    const uint8_t *value;
    uint64_t horizon;
    int found = read_horizon(state, &horizon);
    if (found <= 0)
        return found == 0;
    found = p2l_packed_find(state, &IDS, id, &value);
    return day >= horizon && (found == 0 || (found > 0 && day_in(value) < horizon));
}

int p2l_identifier_check(const struct p2l_state *state, const uint8_t id[32])
{
    const uint8_t *value;
    uint64_t horizon = 0;
    const int found = p2l_packed_find(state, &IDS, id, &value);
    if (found < 0 || (found && read_horizon(state, &horizon) < 0))
        return P2L_UNDECIDED;
    return found && day_in(value) >= horizon ? P2L_REASON_IDENTIFIER_USED : P2L_REASON_OK;
}

int p2l_identifier_remember(struct p2l_state *state, const uint8_t id[32], uint64_t time_ms, uint64_t day)
{
    uint8_t entry[ENTRY];
    if (day < time_ms / DAY_MS)
        day = time_ms / DAY_MS;
    memcpy(entry, id, ID);
    p2l_store32(entry + ID, day < UINT32_MAX ? (uint32_t)day : UINT32_MAX);
    return p2l_packed_add(state, &IDS, entry, p2l_has_trade_records(state) ? RETIRED_MAX_ENTRIES : PACKED_MAX_ENTRIES);
}

static void make_public_id(const struct p2l_repeatable *operation, uint8_t id[32])
{
    enum { SALT_AT = 1 + 32, TAIL_AT = SALT_AT + SALT_SHARED_BYTES };
    uint8_t named[SALT_AT + 16] = {operation->code}, tail[32];
    p2l_sha256_tagged("p2pl.ps1", operation->reference.data, operation->reference.size, tail);
    memcpy(named + 1, operation->by, 32);
    memcpy(named + SALT_AT, operation->salt, SALT_SHARED_BYTES);
    memcpy(named + TAIL_AT, tail, sizeof named - TAIL_AT);
    p2l_sha256_tagged("p2pl.ob1", named, sizeof named, id);
}

int p2l_repeats_find(const struct p2l_dealings *dealings, const struct p2l_repeatable *operation, struct p2l_repeats *repeats)
{
    const struct p2l_state *state = dealings->journal.state;
    const int is_instruction = operation->code == INSTRUCT;
    uint8_t *const public_id = repeats->ids[1];
    struct p2l_span row;
    memcpy(repeats->ids[0], operation->id, 32);
    repeats->count = 1;
    repeats->has_row = 0;
    if (dealings->rules_version < GATE_PRIVATE_IDENTIFIERS || (operation->salt[0] << 8 | operation->salt[1]) != SALT_MARKER)
        return 1;
    if (p2l_state_width(state, SHARED) != sizeof repeats->key)
        return 0;
    make_public_id(operation, public_id);
    repeats->count = 2;
    repeats->has_row = memcmp(public_id, operation->id, 32) != 0;
    memset(repeats->key, 0, sizeof repeats->key);
    repeats->key[0] = is_instruction ? PRIVATE_INSTRUCTION_ID : PRIVATE_ID;
    if (is_instruction)
        p2l_store32(repeats->key + 1, operation->settle_day < UINT32_MAX ? (uint32_t)operation->settle_day : UINT32_MAX);
    memcpy(repeats->key + (is_instruction ? 5 : 1), public_id, 32);
    return !p2l_state_get(state, SHARED, repeats->key, &row);
}

int p2l_repeats_note(struct p2l_dealings *dealings, const struct p2l_repeats *repeats)
{
    uint8_t row[4 + 32] = {0x92, 1, 0xc4, 32};
    memcpy(row + 4, repeats->ids[0], 32);
    return !repeats->has_row || p2l_journal_put(&dealings->journal, SHARED, repeats->key, row, sizeof row);
}

static enum verdict visit_page(struct p2l_state *state, struct p2l_sweep *sweep, const uint8_t *key, struct p2l_span row)
{
    uint8_t kept[PACKED_MAX_ENTRIES * ENTRY];
    struct p2l_span entries;
    uint64_t horizon;
    size_t size = 0;
    if (read_horizon(state, &horizon) != 1 || !p2l_packed_entries(&IDS, row, &entries))
        return FOR_PYTHON;
    for (size_t at = 0; at < entries.size; at += ENTRY)
        if (day_in(entries.data + at + ID) >= horizon) {
            memcpy(kept + size, entries.data + at, ENTRY);
            size += ENTRY;
        }
    if (size == entries.size)
        return KEPT;
    sweep->status = p2l_packed_write(state, key, kept, size);
    sweep->cost += RETIRED_PAGE_COST;
    return CHANGED;
}

/* Instructions -------------------------------------------------------------------------------------------------- */

static int has_rows(const struct p2l_state *state, unsigned table, uint8_t kind, const uint8_t *name, size_t size)
{
    uint8_t prefix[KEY] = {kind};
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    memcpy(prefix + 1, name, size);
    p2l_cursor_open(&cursor, state, table, prefix, 1 + size, nullptr);
    return p2l_cursor_next(&cursor, &key, &row);
}

/* Whether a guarantee names the instruction, or its legs cannot be read. */
static int is_guaranteed(const struct p2l_state *state, const uint8_t market[16], const uint8_t id[32])
{
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct p2l_span row;
    uint8_t key[KEY] = {NETTING_GUARANTEE};
    int count;
    if (!has_rows(state, NETTING, NETTING_GUARANTEE, market, 16))
        return 0;
    count = p2l_legs_of(state, id, legs, P2L_LEGS_MAX);
    memcpy(key + 1, market, 16);
    memcpy(key + 49, id, 32);
    for (int i = 0; i < 2 * count; i++) {
        memcpy(key + 17, i % 2 ? legs[i / 2].receiver : legs[i / 2].deliverer, 32);
        if (p2l_state_get(state, NETTING, key, &row))
            return 1;
    }
    return count < 0;
}

/* 1 if a cycle may list the instruction, else 0; -1 if a cycle cannot be read. */
static int is_in_cycle(const struct p2l_state *state, const uint8_t market[16], const struct p2l_instruction *row)
{
    uint8_t prefix[1 + 16] = {NETTING_CYCLE}, entry[KEY] = {NETTING_ENTRY};
    struct p2l_cursor cursor;
    struct p2l_span key, value;
    memcpy(prefix + 1, market, 16);
    p2l_store64(entry + 1 + CYCLE_ID, row->entry.height);
    memcpy(entry + 1 + CYCLE_ID + 8, row->id, 32);
    p2l_cursor_open(&cursor, state, NETTING, prefix, sizeof prefix, nullptr);
    for (int number = 0; p2l_cursor_next(&cursor, &key, &value); number++) {
        struct p2l_reader reader = p2l_reader_over(value);
        uint64_t skipped, opened_ms;
        if (!p2l_read_array(&reader, &skipped) || !p2l_read_uint(&reader, &skipped) || !p2l_read_uint(&reader, &opened_ms))
            return -1;
        if (opened_ms > row->final.time_ms)
            break;
        memcpy(entry + 1, key.data + 1, CYCLE_ID);
        if (number == RETIRED_MAX_CYCLES || p2l_state_get(state, NETTING, entry, &value))
            return 1;
    }
    return 0;
}

static int add_leaf(struct p2l_sweep *sweep, unsigned table, struct p2l_span key, struct p2l_span value)
{
    const size_t length = 1 + key.size + value.size, size = sweep->size + sizeof length + length;
    uint8_t *out;
    if (size > sweep->capacity) {
        void *memory = p2l_reallocate(sweep->leaves, 2 * size + 4096);
        if (memory == nullptr)
            return 0;
        sweep->leaves = memory;
        sweep->capacity = 2 * size + 4096;
    }
    out = sweep->leaves + sweep->size;
    memcpy(out, &length, sizeof length);
    out[sizeof length] = (uint8_t)table;
    memcpy(out + sizeof length + 1, key.data, key.size);
    memcpy(out + sizeof length + 1 + key.size, value.data, value.size);
    sweep->size = size;
    return 1;
}

/* Commits to an instruction's rows in one table, and charges for them. The caller deletes them. */
static void add_leaves(const struct p2l_state *state, struct p2l_sweep *sweep, unsigned table, const uint8_t id[32])
{
    struct p2l_trade_cursor cursor;
    struct p2l_span key, value;
    p2l_trade_cursor_open(&cursor, state, table, id, 32, nullptr);
    for (; sweep->status == P2L_OK && p2l_trade_cursor_next(&cursor, &key, &value); sweep->cost += RETIRED_ROW_COST)
        if (!add_leaf(sweep, table, key, value))
            sweep->status = P2L_NO_MEMORY;
}

static void retire_legs(struct p2l_state *state, struct p2l_sweep *sweep, const uint8_t id[32])
{
    add_leaves(state, sweep, LEGS, id);
    if (sweep->status == P2L_OK)
        sweep->status = p2l_trade_legs_delete(state, id);
}

/* The same for all rows of a member, which reads its record once. */
static void add_member_leaves(struct p2l_sweep *sweep, const struct p2l_member *member)
{
    uint8_t key[64], buffer[P2L_MEMBER_ROW_MAX];
    int is_added = add_leaf(sweep, INSTRUCTIONS, (struct p2l_span){member->id, 32}, p2l_member_row(member, buffer));
    memcpy(key, member->id, 32);
    for (size_t i = 0; i < member->leg_count; i++) {
        p2l_store32(key + 32, (uint32_t)i);
        is_added = is_added && add_leaf(sweep, LEGS, (struct p2l_span){key, 36}, member->legs[i]);
    }
    for (size_t i = 0; i < member->affirmation_count; i++) {
        memcpy(key + 32, member->affirmations[i].account, 32);
        is_added = is_added && add_leaf(sweep, AFFIRMATIONS, (struct p2l_span){key, 64}, member->affirmations[i].row);
    }
    sweep->cost += RETIRED_ROW_COST * (1 + member->leg_count + member->affirmation_count);
    if (!is_added)
        sweep->status = P2L_NO_MEMORY;
}

static void retire_half(struct p2l_state *state, struct p2l_sweep *sweep, const uint8_t id[32], uint64_t trade_day)
{
    struct p2l_member member;
    int found;
    if (p2l_member_find(state, id, &member)) {
        add_member_leaves(sweep, &member);
        if (sweep->status == P2L_OK)
            sweep->status = p2l_state_delete(state, INSTRUCTIONS, id, &found);
    } else {
        add_leaves(state, sweep, INSTRUCTIONS, id);
        add_leaves(state, sweep, LEGS, id);
        add_leaves(state, sweep, AFFIRMATIONS, id);
        if (sweep->status == P2L_OK)
            sweep->status = p2l_trade_rows_delete(state, id);
    }
    if (sweep->status == P2L_OK)
        sweep->status = p2l_identifier_remember(state, id, sweep->time_ms, trade_day);
    sweep->cost += RETIRED_ROW_COST;
}

/* _remember_own_reference in retention/instructions.py, for a settled trade and its followers. It returns 0, with
 * nothing written, if one cannot be read. */
static int remember_own_references(struct p2l_state *state, struct p2l_sweep *sweep, const struct p2l_instruction *row)
{
    static const uint8_t UPGRADE[KEY] = {MATCHING_UPGRADE};
    struct p2l_instruction followers[1 + USUAL_LINKS];
    struct p2l_span value;
    int count = 0;
    if (!p2l_state_get(state, SHARED, UPGRADE, &value))
        return 1;
    if (row->has_pair && !p2l_instruction_read(state, row->pair, &followers[count++]))
        return 0;
    for (size_t at = 0; at < row->links_size; at += 32)
        if (!p2l_instruction_read(state, row->links + at, &followers[count++]))
            return 0;
    for (int i = 0; i <= count && sweep->status == P2L_OK; i++) {
        const struct p2l_instruction *side = i == 0 ? row : &followers[i - 1];
        const uint8_t *firm;
        uint8_t subject[32];
        if (side->own_reference_size == 0 || p2l_side_has_derived_id(side) || !p2l_holder_of(state, side->by, &firm))
            continue;
        p2l_side_subject(firm, 0, (struct p2l_span){side->own_reference, side->own_reference_size}, subject);
        sweep->status = p2l_identifier_remember(state, subject, sweep->time_ms, side->trade_day);
    }
    return 1;
}

/* The second half of a pair loses its legs if they repeat the principal's. */
static enum verdict visit_follower(struct p2l_state *state, struct p2l_sweep *sweep, const struct p2l_instruction *row)
{
    struct p2l_instruction principal;
    struct p2l_span value;
    uint8_t first_leg[36] = {0};
    memcpy(first_leg, row->id, 32);
    if (row->leg_count > P2L_LEGS_MAX || !p2l_trade_row_get(state, LEGS, first_leg, nullptr, &value))
        return KEPT;
    if (!p2l_instruction_read(state, row->pair, &principal))
        return FOR_PYTHON;
    if (memcmp(principal.pair, row->id, 32) != 0 || memcmp(row->legs_digest, principal.legs_digest, 32) != 0)
        return KEPT;
    retire_legs(state, sweep, row->id);
    return CHANGED;
}

static enum verdict keep_until(struct p2l_sweep *sweep, uint64_t finished_ms)
{
    if (finished_ms < sweep->earliest_ms)
        sweep->earliest_ms = finished_ms;
    return KEPT;
}

/* `height` is the subject under which the index lists the row, or nullptr in a pass over the table. */
static enum verdict visit_instruction(struct p2l_state *state, struct p2l_sweep *sweep, const uint8_t id[32],
                                      const uint8_t *height)
{
    struct p2l_instruction row;
    const uint8_t *value;
    uint8_t market[16] = {0};
    int is_listed;
    if (!p2l_instruction_read(state, id, &row) || row.calendar.size > sizeof market)
        return FOR_PYTHON;
    if (height != nullptr && (!row.is_principal || row.final.time_ms > sweep->before_ms ||
                           row.final.height != p2l_load64(height) >> 8 * (8 - INDEX_SUBJECT_BYTES)))
        return FOR_PYTHON;
    if (!row.is_principal)
        return visit_follower(state, sweep, &row);
    if (row.processing <= ACCEPTED && row.settlement != SETTLED)
        return KEPT;
    if (row.final.time_ms > sweep->before_ms)
        return keep_until(sweep, row.final.time_ms);
    memcpy(market, row.calendar.data, row.calendar.size);
    if (row.final.time_ms == 0 || row.leg_count > P2L_LEGS_MAX || has_rows(state, FAILS, FAILS_PIECES, id, 32) ||
        has_rows(state, SHARED, RETIRED_PIECE_OF, id, 32) || has_rows(state, FAILS, FAILS_PENALTY, id, 32) ||
        has_rows(state, CORPORATE_ACTIONS, ACTIONS_MARKET_CLAIM, id, 32) ||
        has_rows(state, CORPORATE_ACTIONS, ACTIONS_LATE_LEG, id, 32) || is_guaranteed(state, market, id) ||
        has_rows(state, SHARED, HELD_REPORT, id, 32) || (is_listed = is_in_cycle(state, market, &row)) < 0)
        return FOR_PYTHON;
    if (is_listed) {
        sweep->cost += RETIRED_ROW_COST;
        return row.final.time_ms > 1 && sweep->before_ms - row.final.time_ms < DAY_MS ? keep_until(sweep, row.final.time_ms)
                                                                                      : KEPT;
    }
    if (p2l_packed_find(state, &IDS, id, &value) < 0 || (row.has_pair && p2l_packed_find(state, &IDS, row.pair, &value) < 0))
        return FOR_PYTHON;
    for (size_t at = 0; at < row.links_size; at += 32)
        if (p2l_packed_find(state, &IDS, row.links + at, &value) < 0)
            return FOR_PYTHON;
    if (!remember_own_references(state, sweep, &row))
        return FOR_PYTHON;
    retire_half(state, sweep, id, row.trade_day);
    if (row.has_pair)
        retire_half(state, sweep, row.pair, row.trade_day);
    for (size_t at = 0; at < row.links_size; at += 32)
        retire_half(state, sweep, row.links + at, row.trade_day);
    return CHANGED;
}

/* A pass -------------------------------------------------------------------------------------------------------- */

static int has_tables(const struct p2l_state *state)
{
    return p2l_has_trade_tables(state) && p2l_state_width(state, FAILS) == KEY && p2l_state_width(state, NETTING) == KEY &&
           p2l_state_width(state, CORPORATE_ACTIONS) == KEY;
}

int p2l_sweep_rows(struct p2l_state *state, unsigned table, struct p2l_sweep *sweep)
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    uint8_t key[KEY];
    enum verdict verdict = CHANGED;
    if ((table != INSTRUCTIONS && table != SHARED) || !has_tables(state))
        return P2L_OK;
    while (sweep->status == P2L_OK && sweep->cost < sweep->budget) {
        if (verdict == CHANGED) /* A cursor does not survive a write. */
            p2l_cursor_open(&cursor, state, table, IDS_PREFIX, table == SHARED, sweep->after_size ? sweep->after : nullptr);
        if (!p2l_cursor_next(&cursor, &found, &row))
            break;
        memcpy(key, found.data, found.size);
        verdict = table == SHARED ? visit_page(state, sweep, key, row) : visit_instruction(state, sweep, key, nullptr);
        if (verdict == FOR_PYTHON)
            break;
        sweep->cost++;
        if (verdict == KEPT)
            memcpy(sweep->after, key, sweep->after_size = found.size);
    }
    return sweep->status;
}

int p2l_sweep_entries(struct p2l_state *state, const uint8_t *entries, size_t size, struct p2l_sweep *sweep)
{
    enum { PART = 6, WIDTH = INDEX_SUBJECT_BYTES + PART };
    struct p2l_memo memo;
    size_t prefetched = 0;
    if (!has_tables(state))
        return P2L_OK;
    p2l_prefetch_begin(state, &memo);
    for (; size >= WIDTH && sweep->status == P2L_OK && sweep->cost < sweep->budget; entries += WIDTH, size -= WIDTH) {
        struct p2l_cursor cursor;
        struct p2l_span found, row;
        uint8_t id[32];
        if (prefetched == 0)
            prefetched = p2l_prefetch_retirements(state, entries, WIDTH, size / WIDTH);
        prefetched--;
        p2l_cursor_open(&cursor, state, INSTRUCTIONS, entries + INDEX_SUBJECT_BYTES, PART, nullptr);
        if (!p2l_cursor_next(&cursor, &found, &row))
            break;
        memcpy(id, found.data, sizeof id);
        /* Python chooses among identifiers that begin alike. */
        if (p2l_cursor_next(&cursor, &found, &row) || visit_instruction(state, sweep, id, entries) == FOR_PYTHON)
            break;
        sweep->cost++;
        memcpy(sweep->after, entries, sweep->after_size = WIDTH);
    }
    p2l_prefetch_end(state);
    return sweep->status;
}
