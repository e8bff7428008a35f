/* Updates the indexes of instructions, offers, customers' shares and crossings from the rows that a block changed.
 *
 * The reference is indexes.py of the features settlement, offers, parties and links for the entries, and
 * change_entries() in market/reading/indexes.py for the pages. Both paths must write the same rows.
 *
 * It compares the stored rows: first the loose ones, and then the members of trades' records (state/trade_records.h). */

#include "market/instructions.h"

#include "allocator.h"
#include "sorting.h"
#include "state/differences.h"
#include "state/trade_rows.h"

#include <stdlib.h>

enum {
    KEY = 81,
    PART = 6, /* bytes of an identifier in an entry */
    ENTRY = INDEX_SUBJECT_BYTES + PART,
    GENERATION_ENTRY = 1 + ENTRY,
    SHARE_ENTRY = INDEX_SUBJECT_BYTES + INDEX_SHARES_WIDTH,
    ASSETS_SEEN = 64,
    COUNTED = 33,      /* a maker and an outcome */
    OUTCOME_ENDED = 3, /* cancelled or rejected; the other outcomes are the statuses of settlement */
    INDEXES = INDEX_OFFERS_BY_ASSET + 1, /* Python updates some of these, which have no changes here */
};

struct buffer {
    uint8_t *bytes;
    size_t size, capacity;
};

/* The changes of each index: an entry, followed by one byte that is 1 to add it and 0 to remove it. */
struct update {
    const struct p2l_state *states[2]; /* before and after the block */
    struct buffer changes[INDEXES], entries, spare;
    struct buffer participations, references; /* the changes of the two indexes by generation */
    struct buffer member_counts;              /* the outcomes of members, of which those of sub-accounts are not counted */
    int is_out_of_memory;
    struct p2l_span asset_cursor; /* a table and key: later rows are not in the indexes by asset yet */
    struct seen_asset {
        uint8_t name[16], subject[32];
        int is_known, is_money;
    } assets[ASSETS_SEEN];
};

static inline int reserve(struct update *update, struct buffer *buffer, size_t size)
{
    if (buffer->size + size > buffer->capacity) {
        size_t capacity = 2 * (buffer->size + size) + 1024;
        void *memory = p2l_reallocate(buffer->bytes, capacity);
        if (memory == nullptr) {
            update->is_out_of_memory = 1;
            return 0;
        }
        buffer->bytes = memory;
        buffer->capacity = capacity;
    }
    return 1;
}

static inline int append(struct update *update, struct buffer *buffer, const uint8_t *bytes, size_t size)
{
    if (!reserve(update, buffer, size))
        return 0;
    if (size > 0)
        memcpy(buffer->bytes + buffer->size, bytes, size);
    buffer->size += size;
    return 1;
}

/* memcmp for entries. Their first eight bytes nearly always decide, without a call. */
static inline int compare_bytes(const uint8_t *one, const uint8_t *other, size_t width)
{
    const uint64_t left = p2l_load64(one), right = p2l_load64(other);
    return left != right ? (left > right) - (left < right) : memcmp(one + 8, other + 8, width - 8);
}

/* Sorts the changes from `start` on, of entries with this width. */
static int sort_changes(struct update *update, struct buffer *changes, size_t start, size_t width)
{
    const size_t size = changes->size - start;
    if (size <= width + 1)
        return 1;
    if (!reserve(update, &update->spare, size))
        return 0;
    p2l_sort_items(changes->bytes + start, size / (width + 1), width + 1, width, update->spare.bytes);
    return 1;
}

/* Entries ------------------------------------------------------------------------------------------------------- */

/* The fields of an instruction that its entries depend on. All are zero where there is no row. */
struct fields {
    const uint8_t *by, *legs_digest;
    struct p2l_span reference, own_reference; /* the second is empty if it repeats the first */
    struct p2l_span side;                     /* the own reference in any case */
    struct p2l_span counterparty;
    struct p2l_span added_charges; /* as they are written; empty before the sixth schema */
    uint64_t trade_day, first_trade_day, participants, outcome, settled_height;
    int is_open_principal;
    const struct p2l_member *member; /* nullptr if the row is loose */
    uint8_t generation;              /* of its record */
};

static int skip(struct p2l_reader *reader, int count)
{
    return count >= 0 && p2l_skip_fields(reader, (size_t)count);
}

static int is_same(struct p2l_span one, struct p2l_span other)
{
    return one.size == other.size && (one.size == 0 || memcmp(one.data, other.data, one.size) == 0);
}

/* Unlike p2l_instruction_read(), this reads every version of the row: a later one only appends fields. */
static int read_fields(struct p2l_span value, struct fields *row)
{
    struct p2l_reader reader = p2l_reader_over(value);
    uint64_t count, processing, settlement, height;
    uint8_t is_principal;
    memset(row, 0, sizeof *row);
    if (value.data == nullptr || p2l_pointer_number(value) != 0)
        return 1;
    if (!p2l_read_array(&reader, &count) || !skip(&reader, 1) || !p2l_read_bytes(&reader, 32, &row->by) ||
        !skip(&reader, 1) || !p2l_read_binary(&reader, 0, 32, &row->counterparty.data))
        return 0;
    row->counterparty.size = (size_t)(reader.data + reader.position - row->counterparty.data);
    if (!p2l_read_text(&reader, 0, SIZE_MAX, &row->reference.data))
        return 0;
    row->reference.size = (size_t)(reader.data + reader.position - row->reference.data);
    if (!p2l_read_uint(&reader, &row->trade_day) || !skip(&reader, 4) ||
        !p2l_read_bytes(&reader, 32, &row->legs_digest) || !skip(&reader, 1) ||
        !p2l_read_uint(&reader, &processing) || !skip(&reader, 1) || !p2l_read_uint(&reader, &settlement) ||
        !skip(&reader, 2) || !p2l_read_uint(&reader, &row->participants) || !skip(&reader, 4) ||
        !p2l_read_head(&reader, &is_principal) || !skip(&reader, 8) || !p2l_read_fields(&reader, 2) ||
        !p2l_read_uint(&reader, &height))
        return 0;
    if (count >= 38) {
        if (!skip(&reader, 5) || !p2l_read_text(&reader, 0, P2L_OWN_REFERENCE_MAX, &row->own_reference.data))
            return 0;
        row->own_reference.size = (size_t)(reader.data + reader.position - row->own_reference.data);
        row->side = row->own_reference;
        if (!skip(&reader, 1) || !p2l_read_uint(&reader, &row->first_trade_day))
            return 0;
        if (is_same(row->own_reference, row->reference))
            row->own_reference.size = 0;
    }
    if (count >= 46) {
        if (!skip(&reader, 7))
            return 0;
        row->added_charges.data = reader.data + reader.position;
        if (!p2l_skip_value(&reader, 3))
            return 0;
        row->added_charges.size = (size_t)(reader.data + reader.position - row->added_charges.data);
    }
    row->outcome = processing > ACCEPTED ? OUTCOME_ENDED : settlement;
    row->is_open_principal = is_principal == 0xc3 && processing <= ACCEPTED && settlement != SETTLED;
    row->settled_height = is_principal == 0xc3 ? height : 0;
    return 1;
}

int p2l_derived_side_has_subject(const struct p2l_state *state, const uint8_t sender[32], struct p2l_span own_reference,
                                 const uint8_t subject[32])
{
    uint8_t id[32], buffer[P2L_MEMBER_ROW_MAX], subjects[2][32];
    struct p2l_span value;
    struct fields row;
    p2l_side_derive_id(sender, own_reference, id);
    if (!p2l_trade_row_get(state, INSTRUCTIONS, id, buffer, &value))
        return 0;
    if (!read_fields(value, &row) || row.by == nullptr)
        return 1;
    if (row.side.size == 0)
        return 0;
    p2l_side_subject(row.by, row.trade_day, row.side, subjects[0]);
    p2l_side_subject(row.by, row.first_trade_day != 0 ? row.first_trade_day : row.trade_day, row.side, subjects[1]);
    return memcmp(subjects[0], subject, 32) == 0 || memcmp(subjects[1], subject, 32) == 0;
}

static int note(struct update *update, int index, const uint8_t *subject, const uint8_t *id, int adds)
{
    uint8_t change[ENTRY + 1];
    memcpy(change, subject, INDEX_SUBJECT_BYTES);
    memcpy(change + INDEX_SUBJECT_BYTES, id, PART);
    change[ENTRY] = (uint8_t)adds;
    return append(update, &update->changes[index], change, sizeof change);
}

static int note_in_generation(struct update *update, struct buffer *changes, uint8_t generation, const uint8_t *subject,
                              const uint8_t *id, int adds)
{
    uint8_t change[GENERATION_ENTRY + 1] = {generation};
    memcpy(change + 1, subject, INDEX_SUBJECT_BYTES);
    memcpy(change + 1 + INDEX_SUBJECT_BYTES, id, PART);
    change[GENERATION_ENTRY] = (uint8_t)adds;
    return append(update, changes, change, sizeof change);
}

/* Keeps one of each entry that was noted for a row, whose changes begin at `start`. */
static int drop_repeated(struct update *update, struct buffer *changes, size_t start)
{
    size_t kept = start;
    if (!sort_changes(update, changes, start, ENTRY))
        return 0;
    for (size_t at = start; at < changes->size; at += ENTRY + 1) {
        if (kept == start || memcmp(changes->bytes + kept - (ENTRY + 1), changes->bytes + at, ENTRY) != 0) {
            memmove(changes->bytes + kept, changes->bytes + at, ENTRY + 1);
            kept += ENTRY + 1;
        }
    }
    changes->size = kept;
    return 1;
}

static int is_listed_by_asset(const struct update *update, int table, const uint8_t id[32])
{
    const struct p2l_span cursor = update->asset_cursor;
    if (cursor.size == 0 || cursor.data[0] != table)
        return cursor.size > 0 && cursor.data[0] > table;
    return cursor.size == 1 + 32 && memcmp(id, cursor.data + 1, 32) <= 0;
}

/* Lists a row under an asset that is no money, as market/reading/asset_indexes.py does. */
static int note_security(struct update *update, const struct p2l_state *state, int index, const uint8_t name[16],
                         const uint8_t *id, int adds)
{
    struct seen_asset *asset = &update->assets[(name[0] + name[9] + 7 * name[10] + 31 * name[11]) % ASSETS_SEEN];
    if (!asset->is_known || memcmp(asset->name, name, 16) != 0) {
        struct p2l_span value;
        uint64_t kind = UINT64_MAX;
        if (p2l_state_get(state, ASSETS, name, &value)) {
            struct p2l_reader reader = p2l_reader_over(value);
            uint64_t count;
            if (!p2l_read_array(&reader, &count) || !skip(&reader, 2) || !p2l_read_uint(&reader, &kind))
                return 0;
        }
        memcpy(asset->name, name, 16);
        asset->is_known = 1;
        asset->is_money = kind == KIND_MONEY;
        p2l_sha256_many(&(struct p2l_span){name, 16}, 1, asset->subject);
    }
    return asset->is_money || note(update, index, asset->subject, id, adds);
}

static int note_added_charges(struct update *update, struct p2l_span charges, const uint8_t *id, int adds)
{
    struct p2l_reader reader = p2l_reader_over(charges);
    uint64_t count = 0, fields;
    if (charges.size > 0 && !p2l_read_array(&reader, &count))
        return 0;
    while (count-- > 0) {
        const uint8_t *payer, *payee;
        if (!p2l_read_array(&reader, &fields) || !p2l_read_bytes(&reader, 32, &payer) || !p2l_read_bytes(&reader, 32, &payee) ||
            !skip(&reader, (int)fields - 2) || !note(update, INDEX_OPEN_INSTRUCTIONS, payer, id, adds) ||
            !note(update, INDEX_OPEN_INSTRUCTIONS, payee, id, adds))
            return 0;
    }
    return 1;
}

static int note_open_leg(struct update *update, const struct p2l_state *state, const uint8_t *id, struct p2l_span row,
                         int is_listed, int adds)
{
    struct p2l_leg leg;
    return p2l_leg_decode(row, &leg) && note(update, INDEX_OPEN_INSTRUCTIONS, leg.deliverer, id, adds) &&
           note(update, INDEX_OPEN_INSTRUCTIONS, leg.receiver, id, adds) &&
           (!is_listed || note_security(update, state, INDEX_INSTRUCTIONS_BY_ASSET, leg.asset, id, adds));
}

static int note_open_loose(struct update *update, const struct p2l_state *state, const uint8_t *id, int adds)
{
    const int is_listed = is_listed_by_asset(update, INSTRUCTIONS, id);
    struct p2l_cursor cursor;
    struct p2l_span key, value;
    p2l_cursor_open(&cursor, state, AFFIRMATIONS, id, 32, nullptr);
    while (p2l_cursor_next(&cursor, &key, &value))
        if (!note(update, INDEX_OPEN_INSTRUCTIONS, key.data + 32, id, adds))
            return 0;
    p2l_cursor_open(&cursor, state, LEGS, id, 32, nullptr);
    while (p2l_cursor_next(&cursor, &key, &value))
        if (!note_open_leg(update, state, id, value, is_listed, adds))
            return 0;
    return 1;
}

static int note_open_member(struct update *update, const struct p2l_state *state, const struct p2l_member *member, int adds)
{
    for (size_t i = 0; i < member->affirmation_count; i++)
        if (!note(update, INDEX_OPEN_INSTRUCTIONS, member->affirmations[i].account, member->id, adds))
            return 0;
    for (size_t i = 0; i < member->leg_count; i++)
        if (!note_open_leg(update, state, member->id, member->legs[i], 1, adds))
            return 0;
    return 1;
}

/* One entry for each participant, deliverer, receiver and security, however often it occurs. */
static int note_open(struct update *update, const struct p2l_state *state, const uint8_t *id, const struct fields *row, int adds)
{
    struct buffer *by_account = &update->changes[INDEX_OPEN_INSTRUCTIONS];
    struct buffer *by_asset = &update->changes[INDEX_INSTRUCTIONS_BY_ASSET];
    const size_t accounts_start = by_account->size, assets_start = by_asset->size;
    if (!note_added_charges(update, row->added_charges, id, adds) ||
        !(row->member != nullptr ? note_open_member(update, state, row->member, adds) : note_open_loose(update, state, id, adds)))
        return 0;
    return drop_repeated(update, by_account, accounts_start) && drop_repeated(update, by_asset, assets_start);
}

/* An offer is listed under the securities that it gives and takes. */
static int note_offer(struct update *update, const struct p2l_state *state, const uint8_t *id, struct p2l_span value,
                      int adds)
{
    struct p2l_reader reader = p2l_reader_over(value);
    const size_t start = update->changes[INDEX_OFFERS_BY_ASSET].size;
    const uint8_t *gives, *takes;
    uint64_t count;
    if (value.data == nullptr)
        return 1;
    if (!p2l_read_array(&reader, &count) || !skip(&reader, 2) || !p2l_read_bytes(&reader, 16, &gives) ||
        !skip(&reader, 1) || !p2l_read_bytes(&reader, 16, &takes) ||
        !note_security(update, state, INDEX_OFFERS_BY_ASSET, gives, id, adds) ||
        !note_security(update, state, INDEX_OFFERS_BY_ASSET, takes, id, adds))
        return 0;
    return drop_repeated(update, &update->changes[INDEX_OFFERS_BY_ASSET], start);
}

/* The entries by which the rules find a repeated side. A member needs none if its identifier derives from its own reference. */
static int note_side(struct update *update, const uint8_t *id, const struct fields *row, const struct fields *other, int adds)
{
    uint8_t subject[32];
    if (row->side.size == 0 ||
        (is_same(row->side, other->side) && row->trade_day == other->trade_day && row->first_trade_day == other->first_trade_day))
        return 1;
    if (row->member != nullptr) {
        p2l_side_derive_id(row->by, row->side, subject);
        if (memcmp(subject, id, 32) == 0)
            return 1;
    }
    p2l_side_subject(row->by, row->trade_day, row->side, subject);
    if (!note(update, INDEX_REFERENCES, subject, id, adds))
        return 0;
    if (row->first_trade_day == 0 || row->first_trade_day == row->trade_day)
        return 1;
    p2l_side_subject(row->by, row->first_trade_day, row->side, subject);
    return note(update, INDEX_REFERENCES, subject, id, adds);
}

static int has_same_accounts(const struct p2l_member *one, const struct p2l_member *other)
{
    int is_equal = one->leg_count == other->leg_count && one->affirmation_count == other->affirmation_count;
    for (size_t i = 0; is_equal && i < one->leg_count; i++)
        is_equal = is_same(one->legs[i], other->legs[i]);
    for (size_t i = 0; is_equal && i < one->affirmation_count; i++)
        is_equal = memcmp(one->affirmations[i].account, other->affirmations[i].account, 32) == 0;
    return is_equal;
}

/* Whether the other version of an open principal is known to have the same entries by account and asset. */
static int stays_open(const struct fields *row, const struct fields *other)
{
    if (!other->is_open_principal || !is_same(row->added_charges, other->added_charges))
        return 0;
    if (row->member != nullptr)
        return has_same_accounts(row->member, other->member);
    return row->participants == other->participants && is_same(row->counterparty, other->counterparty) &&
           memcmp(row->legs_digest, other->legs_digest, 32) == 0;
}

/* Notes the entries of one version of a row, except those that the other version is known to share. */
static int note_instruction(struct update *update, const struct p2l_state *state, const uint8_t *id,
                            const struct fields *row, const struct fields *other, int adds)
{
    uint8_t subject[COUNTED + 1];
    if (row->by == nullptr)
        return 1;
    if (row->is_open_principal && !stays_open(row, other) && !note_open(update, state, id, row, adds))
        return 0;
    for (int i = 0; i < 2; i++) {
        const struct p2l_span text = i ? row->own_reference : row->reference;
        if (text.size == 0 || is_same(text, i ? other->own_reference : other->reference))
            continue;
        p2l_sha256_tagged("p2pl.mt1", text.data, text.size, subject);
        if (!(row->member != nullptr ? note_in_generation(update, &update->references, row->generation, subject, id, adds)
                                  : note(update, INDEX_REFERENCES, subject, id, adds)))
            return 0;
    }
    if (!note_side(update, id, row, other, adds))
        return 0;
    p2l_store64(subject, row->settled_height);
    if (row->settled_height != 0 &&
        !note(update, INDEX_SETTLED_INSTRUCTIONS, subject + 8 - INDEX_SUBJECT_BYTES, id, adds))
        return 0;
    if (other->by != nullptr && row->outcome == other->outcome && memcmp(row->by, other->by, 32) == 0)
        return 1;
    memcpy(subject, row->by, 32);
    subject[32] = (uint8_t)row->outcome;
    subject[COUNTED] = (uint8_t)adds;
    return append(update, row->member != nullptr ? &update->member_counts : &update->changes[INDEX_OUTCOME_COUNTS], subject,
                  sizeof subject);
}

static int has_participant(const struct p2l_member *member, const uint8_t *account)
{
    for (size_t i = 0; member != nullptr && i < member->affirmation_count; i++)
        if (memcmp(member->affirmations[i].account, account, 32) == 0)
            return 1;
    return 0;
}

/* Notes an instruction in a record before and after the block. Either member may be nullptr. */
static int note_member(struct update *update, uint8_t generation, const struct p2l_member *old, const struct p2l_member *new)
{
    const struct p2l_member *const members[2] = {old, new};
    uint8_t buffers[2][P2L_MEMBER_ROW_MAX];
    struct p2l_span values[2] = {{nullptr, 0}, {nullptr, 0}};
    struct fields rows[2];
    for (int i = 0; i < 2; i++)
        if (members[i] != nullptr)
            values[i] = p2l_member_row(members[i], buffers[i]);
    if (old != nullptr && new != nullptr && is_same(values[0], values[1]) && has_same_accounts(old, new))
        return 1; /* Only another member has changed. */
    for (int i = 0; i < 2; i++) {
        if (!read_fields(values[i], &rows[i]))
            return 0;
        rows[i].member = members[i];
        rows[i].generation = generation;
    }
    for (int adds = 0; adds < 2; adds++) {
        const struct p2l_member *member = members[adds];
        if (member == nullptr)
            continue;
        for (size_t i = 0; i < member->affirmation_count; i++)
            if (!has_participant(members[!adds], member->affirmations[i].account) &&
                !note_in_generation(update, &update->participations, generation, member->affirmations[i].account, member->id, adds))
                return 0;
        if (!note_instruction(update, update->states[adds], member->id, &rows[adds], &rows[!adds], adds))
            return 0;
    }
    return 1;
}

static int note_record(void *update, struct p2l_span key, struct p2l_span was, struct p2l_span is)
{
    const uint8_t generation = key.data[0];
    struct p2l_trade_record old, new;
    if (p2l_reserved_prefix_size(LEGS, key.data) == 0)
        return 1;
    p2l_trade_record_read(was, &old);
    p2l_trade_record_read(is, &new);
    for (size_t i = 0; i < old.count; i++)
        if (!note_member(update, generation, &old.members[i], p2l_trade_record_member(&new, old.members[i].id)))
            return 0;
    for (size_t i = 0; i < new.count; i++)
        if (p2l_trade_record_member(&old, new.members[i].id) == nullptr && !note_member(update, generation, nullptr, &new.members[i]))
            return 0;
    return 1;
}

static int note_loose_instruction(void *context, struct p2l_span key, struct p2l_span was, struct p2l_span is)
{
    struct update *update = context;
    struct fields old, new;
    return read_fields(was, &old) && read_fields(is, &new) && note_instruction(update, update->states[0], key.data, &old, &new, 0) &&
           note_instruction(update, update->states[1], key.data, &new, &old, 1);
}

/* A crossing is listed under its height. */
static int note_crossing(struct update *update, const uint8_t *id, struct p2l_span value, int adds)
{
    struct p2l_reader reader = p2l_reader_over(value);
    uint8_t subject[8];
    uint64_t height;
    if (value.data == nullptr)
        return 1;
    if (!p2l_read_versioned(&reader, 7) || !skip(&reader, 4) || !p2l_read_uint(&reader, &height))
        return 0;
    p2l_store64(subject, height);
    return note(update, INDEX_CROSSINGS, subject + 8 - INDEX_SUBJECT_BYTES, id, adds);
}

/* A share is listed under its party. The sum of an account's shares has none. */
static int note_share(struct update *update, const uint8_t key[80], int adds)
{
    static const uint8_t NOBODY[32] = {0};
    uint8_t change[SHARE_ENTRY + 1];
    memcpy(change, key + 48, INDEX_SUBJECT_BYTES);
    memcpy(change + INDEX_SUBJECT_BYTES, key, INDEX_SHARES_WIDTH);
    change[SHARE_ENTRY] = (uint8_t)adds;
    return memcmp(key + 48, NOBODY, 32) == 0 || append(update, &update->changes[INDEX_SHARES], change, sizeof change);
}

/* Counts the members whose sender is no sub-account. */
static int note_member_counts(struct update *update, const struct p2l_state *state)
{
    enum { SOME = 64, CHANGE = COUNTED + 1 };
    uint8_t keys[SOME][KEY] = {{0}};
    struct p2l_search searches[SOME];
    for (size_t start = 0; start < update->member_counts.size; start += SOME * CHANGE) {
        const uint8_t *changes = update->member_counts.bytes + start;
        size_t count = 0;
        for (; count < SOME && start + count * CHANGE < update->member_counts.size; count++) {
            keys[count][0] = SUB_ACCOUNT;
            memcpy(keys[count] + 1, changes + count * CHANGE, 32);
            searches[count].key = keys[count];
        }
        p2l_state_search(state, SHARED, searches, count);
        for (size_t i = 0; i < count; i++)
            if (searches[i].value.data == nullptr && !append(update, &update->changes[INDEX_OUTCOME_COUNTS], changes + i * CHANGE, CHANGE))
                return 0;
    }
    return 1;
}

static int note_changes(struct update *update)
{
    const struct p2l_state *before = update->states[0], *after = update->states[1];
    struct p2l_cursor old_rows, new_rows;
    struct p2l_span key, was, is;
    p2l_cursor_open(&old_rows, before, AFFIRMATIONS, nullptr, 0, nullptr);
    p2l_cursor_open(&new_rows, after, AFFIRMATIONS, nullptr, 0, nullptr);
    while (p2l_cursors_differ(&old_rows, &new_rows, &key, &was, &is))
        if ((was.data == nullptr || is.data == nullptr) && p2l_reserved_prefix_size(AFFIRMATIONS, key.data) == 0 &&
            !note(update, INDEX_PARTICIPATIONS, key.data + 32, key.data, is.data != nullptr))
            return 0;
    p2l_cursor_open(&old_rows, before, BENEFICIARIES, nullptr, 0, nullptr);
    p2l_cursor_open(&new_rows, after, BENEFICIARIES, nullptr, 0, nullptr);
    while (p2l_cursors_differ(&old_rows, &new_rows, &key, &was, &is))
        if ((was.data == nullptr || is.data == nullptr) && !note_share(update, key.data, is.data != nullptr))
            return 0;
    p2l_cursor_open(&old_rows, before, CROSSINGS, nullptr, 0, nullptr);
    p2l_cursor_open(&new_rows, after, CROSSINGS, nullptr, 0, nullptr);
    while (p2l_cursors_differ(&old_rows, &new_rows, &key, &was, &is))
        if (!note_crossing(update, key.data, was, 0) || !note_crossing(update, key.data, is, 1))
            return 0;
    p2l_cursor_open(&old_rows, before, OFFERS, nullptr, 0, nullptr);
    p2l_cursor_open(&new_rows, after, OFFERS, nullptr, 0, nullptr);
    while (update->asset_cursor.size > 0 && p2l_cursors_differ(&old_rows, &new_rows, &key, &was, &is))
        if (is_listed_by_asset(update, OFFERS, key.data) &&
            !(note_offer(update, before, key.data, was, 0) && note_offer(update, after, key.data, is, 1)))
            return 0;
    if (!p2l_differences_visit(before, after, INSTRUCTIONS, note_loose_instruction, update))
        return 0;
    return !p2l_has_trade_records(after) ||
           (p2l_differences_visit(before, after, LEGS, note_record, update) && note_member_counts(update, after));
}

/* Pages and counts ---------------------------------------------------------------------------------------------- */

/* Walks over sorted changes. `entry` is nullptr at their end; else `sum` is how often it is added, and is not zero. */
struct walk {
    const struct buffer *changes;
    size_t width, at;
    const uint8_t *entry;
    int64_t sum;
};

static void advance(struct walk *walk)
{
    const struct buffer *changes = walk->changes;
    for (walk->sum = 0; walk->sum == 0 && walk->at < changes->size;) {
        walk->entry = changes->bytes + walk->at;
        for (; walk->at < changes->size && compare_bytes(changes->bytes + walk->at, walk->entry, walk->width) == 0;
             walk->at += walk->width + 1)
            walk->sum += changes->bytes[walk->at + walk->width] ? 1 : -1;
    }
    if (walk->sum == 0)
        walk->entry = nullptr;
}

/* Without memory it is empty. */
static struct walk sorted_walk(struct update *update, struct buffer *changes, size_t width)
{
    struct walk walk = {changes, width, 0, nullptr, 0};
    if (sort_changes(update, changes, 0, width))
        advance(&walk);
    return walk;
}

static void make_key(uint8_t key[KEY], int kind, int index, const uint8_t *name, size_t size, int padding)
{
    memset(key, padding, KEY);
    key[0] = (uint8_t)kind;
    key[1] = (uint8_t)index;
    if (size > 0)
        memcpy(key + 2, name, size);
}

/* Returns 0 without memory. */
static int put_row(struct update *update, struct p2l_state *state, const uint8_t key[KEY], const uint8_t *value,
                   size_t size)
{
    int found;
    if ((size > 0 ? p2l_state_put(state, SHARED, key, value, size) : p2l_state_delete(state, SHARED, key, &found)) !=
        P2L_OK)
        update->is_out_of_memory = 1;
    return !update->is_out_of_memory;
}

/* Loads the paths to the pages or counts of some changes from `start` on, together. Returns the end of these changes. */
static size_t prefetch_rows(const struct p2l_state *state, int kind, int index, const struct walk *walk, size_t start)
{
    enum { SOME = 32 };
    uint8_t keys[SOME][KEY];
    struct p2l_search searches[SOME];
    size_t count = 0;
    for (; count < SOME && start < walk->changes->size; count++, start += walk->width + 1) {
        make_key(keys[count], kind, index, walk->changes->bytes + start, walk->width, 0);
        searches[count].key = keys[count];
    }
    p2l_state_prefetch(state, SHARED, searches, count);
    return start;
}

static int write_counts(struct update *update, struct p2l_state *state)
{
    struct walk walk = sorted_walk(update, &update->changes[INDEX_OUTCOME_COUNTS], COUNTED);
    size_t prefetched = 0;
    for (; walk.entry != nullptr; advance(&walk)) {
        uint8_t key[KEY], row[2 + 9] = {0x92, 1};
        struct p2l_span value;
        uint64_t count = 0;
        int64_t sum;
        if (walk.at > prefetched)
            prefetched = prefetch_rows(state, INDEX_COUNT, INDEX_OUTCOME_COUNTS, &walk, (size_t)(walk.entry - walk.changes->bytes));
        make_key(key, INDEX_COUNT, INDEX_OUTCOME_COUNTS, walk.entry, COUNTED, 0);
        if (p2l_state_get(state, SHARED, key, &value)) {
            struct p2l_reader reader = p2l_reader_over(value);
            if (!p2l_read_versioned(&reader, 2) || !p2l_read_uint(&reader, &count) || count > INT64_MAX / 2)
                return 0;
        }
        sum = (int64_t)count + walk.sum;
        if (!put_row(update, state, key, row, sum > 0 ? 2 + p2l_write_uint(row + 2, (uint64_t)sum) : 0))
            return 0;
    }
    return 1;
}

/* The head of a page is written before its entries, over bytes that are no longer needed. */
enum { HEAD_MAX = 2 + 5 };

static int put_page(struct update *update, struct p2l_state *state, const uint8_t key[KEY], uint8_t *entries, size_t size)
{
    const size_t length_bytes = size > UINT16_MAX ? 4 : size > UINT8_MAX ? 2 : 1;
    uint8_t *row = entries - length_bytes - 3;
    row[0] = 0x92;
    row[1] = 1;
    row[2] = (uint8_t)(0xc4 + length_bytes / 2);
    for (size_t i = 0; i < length_bytes; i++)
        row[3 + i] = (uint8_t)(size >> 8 * (length_bytes - 1 - i));
    return put_row(update, state, key, row, 3 + length_bytes + size);
}

/* Appends the entries of a page to the update's, with the changes up to the page's bound. */
static int merge(struct update *update, struct walk *walk, struct p2l_span page, const uint8_t *bound)
{
    const size_t width = walk->width;
    size_t at = 0;
    for (; walk->entry != nullptr && compare_bytes(walk->entry, bound, width) <= 0; advance(walk)) {
        const size_t start = at;
        int64_t count = walk->sum;
        while (at < page.size && compare_bytes(page.data + at, walk->entry, width) < 0)
            at += width;
        if (!append(update, &update->entries, page.data + start, at - start))
            return 0;
        for (; at < page.size && compare_bytes(page.data + at, walk->entry, width) == 0; at += width)
            count++;
        for (; count > 0; count--)
            if (!append(update, &update->entries, walk->entry, width))
                return 0;
    }
    return append(update, &update->entries, page.data + at, page.size - at);
}

static int put_pieces(struct update *update, struct p2l_state *state, int index, const uint8_t key[KEY], size_t count,
                      size_t width)
{
    uint8_t *entries = update->entries.bytes + HEAD_MAX, lower[KEY];
    const size_t capacity = INDEX_PAGE_BYTES / width, pieces = (count + capacity - 1) / capacity;
    size_t start = 0;
    for (size_t piece = 1; piece < pieces; piece++) {
        size_t end = (size_t)((uint64_t)count * piece / pieces);
        if (end <= start)
            continue;
        while (end < count && memcmp(entries + width * end, entries + width * (end - 1), width) == 0)
            end++;
        if (end == count)
            break;
        make_key(lower, INDEX_PAGE, index, entries + width * (end - 1), width, 0xff);
        if (!put_page(update, state, lower, entries + width * start, width * (end - start)))
            return 0;
        start = end;
    }
    return put_page(update, state, key, entries + width * start, width * (count - start));
}

static int write_pages(struct update *update, struct p2l_state *state, int index, struct walk walk)
{
    const size_t width = walk.width, capacity = INDEX_PAGE_BYTES / width;
    uint8_t key[KEY], last[KEY];
    size_t count = 0; /* the entries that a sparse page passes on */
    size_t prefetched = 0;
    make_key(last, INDEX_PAGE, index, nullptr, 0, 0xff);
    while (walk.entry != nullptr || count > 0) {
        struct p2l_cursor cursor;
        struct p2l_span found, value, page = {last, 0};
        if (count == 0) {
            if (walk.at > prefetched)
                prefetched = prefetch_rows(state, INDEX_PAGE, index, &walk, (size_t)(walk.entry - walk.changes->bytes));
            make_key(key, INDEX_PAGE, index, walk.entry, width, 0);
            update->entries.size = 0;
            if (!append(update, &update->entries, last, HEAD_MAX))
                return 0;
        }
        p2l_cursor_open(&cursor, state, SHARED, last, 2, key);
        if (p2l_cursor_next(&cursor, &found, &value)) {
            struct p2l_reader reader = p2l_reader_over(value);
            if (!p2l_read_versioned(&reader, 2) || !p2l_read_binary(&reader, 0, SIZE_MAX, &page.data))
                return 0;
            page.size = (size_t)(reader.data + reader.position - page.data);
            memcpy(key, found.data, KEY);
        } else {
            memcpy(key, last, KEY);
        }
        if (page.size % width != 0 || !merge(update, &walk, page, key + 2))
            return 0;
        count = (update->entries.size - HEAD_MAX) / width;
        if (count == 0 || (count < capacity / 4 && memcmp(key, last, KEY) != 0)) {
            if (!put_row(update, state, key, nullptr, 0))
                return 0;
        } else {
            if (!put_pieces(update, state, index, key, count, width))
                return 0;
            count = 0;
        }
    }
    return 1;
}

static int write_index(struct update *update, struct p2l_state *state, int index)
{
    struct buffer *changes = &update->changes[index];
    return write_pages(update, state, index, sorted_walk(update, changes, index == INDEX_SHARES ? SHARE_ENTRY : ENTRY));
}

static int write_generations(struct update *update, struct p2l_state *state, int index, struct buffer *changes)
{
    return write_pages(update, state, index, sorted_walk(update, changes, GENERATION_ENTRY));
}

static int delete_new_sides(struct update *update, struct p2l_state *state, const struct p2l_state *after)
{
    static const uint8_t KIND[1] = {NEW_SIDE};
    struct p2l_cursor cursor;
    struct p2l_span key, value;
    p2l_cursor_open(&cursor, after, SHARED, KIND, 1, nullptr);
    while (p2l_cursor_next(&cursor, &key, &value))
        if (!put_row(update, state, key.data, nullptr, 0))
            return 0;
    return 1;
}

int p2l_index_instructions(struct p2l_state *state, const struct p2l_state *before, const struct p2l_state *after,
                           const uint8_t *asset_cursor, size_t cursor_size, int *is_done)
{
    struct update update = {.states = {before, after}, .asset_cursor = {asset_cursor, cursor_size}};
    const struct p2l_state *const *states = update.states;
    *is_done = p2l_state_width(state, SHARED) == KEY && p2l_state_width(after, SHARED) == KEY;
    for (int i = 0; i < 2; i++)
        *is_done = *is_done && p2l_state_width(states[i], INSTRUCTIONS) == 32 &&
                   p2l_state_width(states[i], LEGS) == 36 && p2l_state_width(states[i], AFFIRMATIONS) == 64 &&
                   p2l_state_width(states[i], CROSSINGS) == 32 && p2l_state_width(states[i], BENEFICIARIES) == 80 &&
                   p2l_state_width(states[i], OFFERS) == 32 && p2l_state_width(states[i], ASSETS) == 16;
    *is_done = *is_done && note_changes(&update) && write_counts(&update, state);
    for (int index = 0; index < INDEXES; index++) {
        *is_done = *is_done && (index == INDEX_OUTCOME_COUNTS || write_index(&update, state, index));
        free(update.changes[index].bytes);
    }
    *is_done = *is_done && write_generations(&update, state, INDEX_PARTICIPATIONS_BY_GENERATION, &update.participations) &&
               write_generations(&update, state, INDEX_REFERENCES_BY_GENERATION, &update.references) &&
               delete_new_sides(&update, state, after);
    free(update.participations.bytes);
    free(update.references.bytes);
    free(update.member_counts.bytes);
    free(update.entries.bytes);
    free(update.spare.bytes);
    return update.is_out_of_memory ? P2L_NO_MEMORY : P2L_OK;
}
