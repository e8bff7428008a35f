/* Rows of settlement instructions: instructions.h. */

#include "market/instructions.h"

#include "state/trade_rows.h"

/* Instructions -------------------------------------------------------------------------------------------------- */

static void make_id(const uint8_t by[32], const uint8_t salt[16], uint8_t id[32])
{
    uint8_t named[1 + 32 + 16] = {INSTRUCT};
    memcpy(named + 1, by, 32);
    memcpy(named + 33, salt, 16);
    p2l_sha256_tagged("p2pl.ob1", named, sizeof named, id);
}

static int read_switch(struct p2l_reader *reader, int *on)
{
    uint8_t head;
    if (!p2l_read_head(reader, &head) || (head != 0xc2 && head != 0xc3))
        return 0;
    reader->position++;
    *on = head == 0xc3;
    return 1;
}

/* Each label is a small number, which is encoded as that byte. */
static int read_labels(struct p2l_reader *reader, struct p2l_span *labels)
{
    uint64_t count, label;
    if (!p2l_read_array(reader, &count))
        return 0;
    *labels = (struct p2l_span){reader->data + reader->position, (size_t)count};
    while (count-- > 0)
        if (!p2l_read_uint(reader, &label) || label > LEG_LABEL_CHARGE)
            return 0;
    return 1;
}

int p2l_instruct_read(struct p2l_reader *reader, uint64_t field_count, struct p2l_instruct *operation)
{
    struct p2l_leg leg;
    uint64_t number;
    const uint8_t *bytes;
    size_t start;
    if (!p2l_read_bytes(reader, 32, &operation->by) || !p2l_read_bytes(reader, 16, &operation->salt))
        return 0;
    make_id(operation->by, operation->salt, operation->id);
    start = reader->position;
    if (!p2l_read_uint(reader, &number) /* origin */ || !p2l_read_binary(reader, 0, 32, &bytes) /* counterparty */ ||
        !p2l_read_text(reader, 0, SIZE_MAX, &bytes) /* reference */ || !p2l_read_uint(reader, &number) /* trade day */ ||
        !p2l_read_uint(reader, &number) /* settlement day */ || !p2l_read_text(reader, 0, SIZE_MAX, &bytes) ||
        !p2l_read_uint(reader, &number) /* tolerance */ || !p2l_read_uint(reader, &operation->leg_count))
        return 0;
    operation->terms = (struct p2l_span){reader->data + start, reader->position - start};
    if (!p2l_read_array(reader, &operation->there))
        return 0;
    start = reader->position;
    for (uint64_t i = 0; i < operation->there; i++)
        if (!p2l_leg_read(reader, &leg))
            return 0;
    operation->legs = (struct p2l_span){reader->data + start, reader->position - start};
    bytes = reader->data + reader->position;
    if (field_count > 11 && !p2l_read_text(reader, 0, P2L_OWN_REFERENCE_MAX, &bytes))
        return 0;
    operation->own_reference = (struct p2l_span){bytes, (size_t)(reader->data + reader->position - bytes)};
    operation->venue = nullptr;
    operation->is_otc = 0;
    operation->labels = (struct p2l_span){nullptr, 0};
    if (field_count <= 12)
        return 1;
    if (!p2l_read_binary(reader, 0, 32, &bytes))
        return 0;
    if (reader->data + reader->position - bytes == 32)
        operation->venue = bytes;
    if (!read_switch(reader, &operation->is_otc))
        return 0;
    /* A side that answers an instruction is left to the Python rules (entry/answering.py). */
    return field_count <= 14 || (read_labels(reader, &operation->labels) && p2l_read_binary(reader, 0, 0, &bytes));
}

static void copy_in_upper_case(uint8_t *out, struct p2l_span text)
{
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t letter = text.data[i];
        out[i] = (uint8_t)(letter >= 'a' && letter <= 'z' ? letter - 'a' + 'A' : letter);
    }
}

void p2l_side_derive_id(const uint8_t by[32], struct p2l_span own_reference, uint8_t id[32])
{
    uint8_t text[P2L_OWN_REFERENCE_MAX], salt[32];
    copy_in_upper_case(text, own_reference);
    p2l_sha256_tagged("sese.023", text, own_reference.size, salt);
    make_id(by, salt, id);
}

int p2l_side_has_derived_id(const struct p2l_instruction *row)
{
    uint8_t id[32];
    p2l_side_derive_id(row->by, (struct p2l_span){row->own_reference, row->own_reference_size}, id);
    return memcmp(id, row->id, 32) == 0;
}

void p2l_side_subject(const uint8_t by[32], uint64_t trade_day, struct p2l_span own_reference, uint8_t subject[32])
{
    uint8_t text[40 + P2L_OWN_REFERENCE_MAX];
    memcpy(text, by, 32);
    p2l_store64(text + 32, trade_day);
    copy_in_upper_case(text + 40, own_reference);
    p2l_sha256_tagged("p2pl.mt1", text, 40 + own_reference.size, subject);
}

int p2l_affirm_read(struct p2l_reader *reader, uint64_t field_count, struct p2l_affirm *operation)
{
    operation->separate = 0;
    return p2l_read_bytes(reader, 32, &operation->instruction) && p2l_read_bytes(reader, 32, &operation->account) &&
           p2l_read_bytes(reader, 32, &operation->legs_digest) && (field_count < 4 || p2l_read_head(reader, &operation->separate));
}

int p2l_settle_read(struct p2l_reader *reader, struct p2l_settle *operation)
{
    return p2l_read_bytes(reader, 32, &operation->instruction) && p2l_read_bytes(reader, 32, &operation->by);
}

void p2l_instructions_prefetch(const struct p2l_state *state, const uint8_t *const *ids, size_t count)
{
    enum { SOME = 32 };
    uint8_t keys[SOME][P2L_KEY_WIDTH_MAX] = {{0}};
    struct p2l_search searches[SOME];
    for (size_t start = 0; start < count; start += SOME) {
        const size_t some = count - start < SOME ? count - start : SOME;
        for (size_t i = 0; i < some; i++)
            searches[i].key = memcpy(keys[i], ids[start + i], 32);
        p2l_state_prefetch(state, INSTRUCTIONS, searches, some);
        if (p2l_state_count(state, AFFIRMATIONS) < p2l_state_count(state, INSTRUCTIONS))
            continue; /* Most instructions are in records, and recent records are neighbours. */
        p2l_state_prefetch(state, LEGS, searches, some);
        p2l_state_prefetch(state, AFFIRMATIONS, searches, some);
    }
}

/* Copies the terms with which these bytes begin, and finds its way through them. */
static int copy_terms(struct p2l_instruction *row, const uint8_t *written, size_t size)
{
    struct p2l_reader reader = {row->terms, 0, size < sizeof row->terms ? size : sizeof row->terms, 0, 0};
    size_t counterparty_at, days_at, calendar_at;
    memcpy(row->terms, written, reader.end);
    if (!p2l_read_bytes(&reader, 32, &row->by) || !p2l_read_uint(&reader, &row->origin))
        return 0;
    counterparty_at = reader.position;
    if (!p2l_read_binary(&reader, 0, 32, &row->counterparty))
        return 0;
    if (reader.position == counterparty_at + 2)
        row->counterparty = nullptr;
    if (!p2l_read_text(&reader, 0, SIZE_MAX, &row->reference.data))
        return 0;
    days_at = reader.position;
    row->reference.size = (size_t)(row->terms + days_at - row->reference.data);
    if (!p2l_read_uint(&reader, &row->trade_day) || !p2l_read_uint(&reader, &row->settle_day) ||
        !p2l_read_text(&reader, 0, SIZE_MAX, &row->calendar.data))
        return 0;
    calendar_at = (size_t)(row->calendar.data - row->terms);
    row->calendar.size = reader.position - calendar_at;
    row->days = (struct p2l_span){row->terms + days_at, reader.position - days_at};
    if (!p2l_read_uint(&reader, &row->tolerance))
        return 0;
    row->statement = (struct p2l_span){row->terms + counterparty_at, reader.position - counterparty_at};
    if (!p2l_read_uint(&reader, &row->leg_count))
        return 0;
    row->terms_size = reader.position;
    return 1;
}

int p2l_instruction_begin(struct p2l_instruction *row, const struct p2l_instruct *operation)
{
    uint8_t terms[P2L_TERMS_MAX] = {0xc4, 32};
    memset(row, 0, sizeof *row);
    if (34 + operation->terms.size > sizeof terms)
        return 0;
    memcpy(terms + 2, operation->by, 32);
    memcpy(terms + 34, operation->terms.data, operation->terms.size);
    row->is_principal = 1;
    row->own_reference_size = operation->own_reference.size;
    memcpy(row->own_reference, operation->own_reference.data, row->own_reference_size);
    if (operation->venue != nullptr)
        memcpy(row->venue, operation->venue, row->venue_size = 32);
    row->is_otc = operation->is_otc;
    return copy_terms(row, terms, 34 + operation->terms.size);
}

static int read_moment(struct p2l_reader *reader, struct p2l_moment *moment)
{
    return p2l_read_fields(reader, 2) && p2l_read_uint(reader, &moment->height) &&
           p2l_read_uint(reader, &moment->time_ms);
}

/* A text of up to `most` bytes into a place of its own. */
static int copy_text(struct p2l_reader *reader, size_t most, void *text, size_t *size)
{
    const uint8_t *bytes;
    if (!p2l_read_text(reader, 0, most, &bytes))
        return 0;
    *size = (size_t)(reader->data + reader->position - bytes);
    memcpy(text, bytes, *size);
    return 1;
}

static int copy_binary(struct p2l_reader *reader, size_t most, uint8_t *out, size_t *size)
{
    const uint8_t *bytes;
    if (!p2l_read_binary(reader, 0, most, &bytes))
        return 0;
    *size = (size_t)(reader->data + reader->position - bytes);
    memcpy(out, bytes, *size);
    return 1;
}

/* The last fields of the fifth schema. A conflicting side is left to Python. */
static int read_firms_and_links(struct p2l_reader *reader, struct p2l_instruction *row)
{
    const uint8_t *conflict;
    return copy_binary(reader, sizeof row->firms, row->firms, &row->firms_size) &&
           copy_binary(reader, sizeof row->stated_digest, row->stated_digest, &row->stated_digest_size) &&
           copy_binary(reader, sizeof row->links, row->links, &row->links_size) && p2l_read_binary(reader, 0, 0, &conflict);
}

/* The last fields of the sixth schema. A trade with added charges is left to Python. */
static int read_place_and_clients(struct p2l_reader *reader, struct p2l_instruction *row)
{
    return copy_binary(reader, sizeof row->venue, row->venue, &row->venue_size) && read_switch(reader, &row->is_otc) &&
           copy_binary(reader, sizeof row->clients, row->clients, &row->clients_size) && p2l_read_fields(reader, 0);
}

/* The last fields of the fourth schema. A transformed instruction is left to Python. */
static int read_own_side(struct p2l_reader *reader, struct p2l_instruction *row)
{
    uint64_t transformed_ms;
    if (!p2l_read_uint(reader, &transformed_ms) || transformed_ms != 0 ||
        !copy_text(reader, sizeof row->own_reference, row->own_reference, &row->own_reference_size) ||
        !copy_binary(reader, sizeof row->former_digests, row->former_digests, &row->former_digests_size))
        return 0;
    return p2l_read_uint(reader, &row->first_trade_day);
}

int p2l_instruction_is_sent_by(const struct p2l_state *state, const uint8_t id[32], const uint8_t sender[32])
{
    enum { AT_SENDER = 6 }; /* after the headers of the array and of the bytes, and the schema's number */
    uint8_t buffer[P2L_MEMBER_ROW_MAX];
    struct p2l_span row;
    return p2l_trade_row_get(state, INSTRUCTIONS, id, buffer, &row) && row.size >= AT_SENDER + 32 &&
           memcmp(row.data + AT_SENDER, sender, 32) == 0;
}

int p2l_instruction_read(const struct p2l_state *state, const uint8_t id[32], struct p2l_instruction *row)
{
    struct p2l_span value;
    struct p2l_reader reader;
    const uint8_t *bytes;
    uint8_t buffer[P2L_MEMBER_ROW_MAX];
    uint64_t count, version;
    size_t at;

    memset(row, 0, sizeof *row);
    if (!p2l_trade_row_get(state, INSTRUCTIONS, id, buffer, &value))
        return 0;
    memcpy(row->id, id, 32);
    reader = p2l_reader_over(value);
    if (!p2l_read_array(&reader, &count) || !p2l_read_uint(&reader, &version) ||
        !((version == 1 && count == 33) || (version == 2 && count == 34) || (version == 4 && count == 38) ||
          (version == 5 && count == 42) || (version == 6 && count == 46)))
        return 0;
    if (!copy_terms(row, reader.data + reader.position, reader.end - reader.position))
        return 0;
    reader.position += row->terms_size;
    if (!p2l_read_bytes(&reader, 32, &bytes))
        return 0;
    memcpy(row->legs_digest, bytes, 32);
    if (!p2l_read_uint(&reader, &row->legs_there) || !p2l_read_uint(&reader, &row->processing) ||
        !p2l_read_uint(&reader, &row->matched) || !p2l_read_uint(&reader, &row->settlement) ||
        !copy_text(&reader, sizeof row->reason - 1, row->reason, &at) ||
        !copy_text(&reader, sizeof row->rule, row->rule, &row->rule_size) ||
        !p2l_read_uint(&reader, &row->participants) || !p2l_read_uint(&reader, &row->affirmed) ||
        !p2l_read_uint(&reader, &row->holds) || !p2l_read_uint(&reader, &row->cancels))
        return 0;
    at = reader.position;
    if (!p2l_read_binary(&reader, 0, 32, &bytes))
        return 0;
    row->has_pair = reader.position == at + 34;
    if (row->has_pair)
        memcpy(row->pair, bytes, 32);
    return read_switch(&reader, &row->is_principal) && p2l_read_uint(&reader, &row->effective_day) &&
           p2l_read_uint(&reader, &row->settle_from_ms) && p2l_read_uint(&reader, &row->expires_ms) &&
           p2l_read_uint(&reader, &row->due_kind) && p2l_read_uint(&reader, &row->due_ms) &&
           read_moment(&reader, &row->entry) && read_moment(&reader, &row->irrevocable) &&
           read_moment(&reader, &row->final) && p2l_read_uint(&reader, &row->rules_version) &&
           p2l_read_uint(&reader, &row->calendar_version) &&
           (version == 1 || copy_text(&reader, sizeof row->moved, row->moved, &row->moved_size)) &&
           (version < 4 || read_own_side(&reader, row)) && (version < 5 || read_firms_and_links(&reader, row)) &&
           (version < 6 || read_place_and_clients(&reader, row)) && reader.position == reader.end;
}

/* Writes numbers one behind the other; where the next one goes. */
static uint8_t *write_numbers(uint8_t *out, const uint64_t *numbers, size_t count)
{
    for (size_t i = 0; i < count; i++)
        out += p2l_write_uint(out, numbers[i]);
    return out;
}

static uint8_t *write_text(uint8_t *out, const void *text, size_t size)
{
    if (size < 32) {
        *out++ = (uint8_t)(0xa0 | size);
    } else {
        *out++ = 0xd9;
        *out++ = (uint8_t)size;
    }
    memcpy(out, text, size);
    return out + size;
}

static uint8_t *write_moment(uint8_t *out, const struct p2l_moment *moment)
{
    *out++ = 0x92;
    return write_numbers(out, (const uint64_t[2]){moment->height, moment->time_ms}, 2);
}

static uint8_t *write_binary(uint8_t *out, const uint8_t *bytes, size_t size)
{
    *out++ = 0xc4;
    *out++ = (uint8_t)size;
    memcpy(out, bytes, size);
    return out + size;
}

static int write_row(struct p2l_journal *journal, const struct p2l_instruction *row)
{
    const int has_sixth_schema = row->venue_size + row->clients_size > 0 || row->is_otc;
    const int has_fifth_schema = has_sixth_schema || row->firms_size + row->stated_digest_size + row->links_size > 0;
    uint8_t value[P2L_INSTRUCTION_MAX] = {0xdc, 0, 33, 1}, *out = value + 4;
    memcpy(out, row->terms, row->terms_size);
    out += row->terms_size;
    *out++ = 0xc4;
    *out++ = 32;
    memcpy(out, row->legs_digest, 32);
    out = write_numbers(out + 32, (const uint64_t[4]){row->legs_there, row->processing, row->matched, row->settlement},
                        4);
    out = write_text(out, row->reason, strlen(row->reason));
    out = write_text(out, row->rule, row->rule_size);
    out = write_numbers(out, (const uint64_t[4]){row->participants, row->affirmed, row->holds, row->cancels}, 4);
    *out++ = 0xc4;
    *out++ = row->has_pair ? 32 : 0;
    memcpy(out, row->pair, 32);
    out += row->has_pair ? 32 : 0;
    *out++ = row->is_principal ? 0xc3 : 0xc2;
    out = write_numbers(out,
                        (const uint64_t[5]){row->effective_day, row->settle_from_ms, row->expires_ms, row->due_kind,
                                            row->due_ms},
                        5);
    out = write_moment(out, &row->entry);
    out = write_moment(out, &row->irrevocable);
    out = write_moment(out, &row->final);
    out = write_numbers(out, (const uint64_t[2]){row->rules_version, row->calendar_version}, 2);
    if (row->own_reference_size > 0 || row->former_digests_size > 0 || has_fifth_schema) {
        value[2] = 38;
        value[3] = 4;
        out = write_text(out, row->moved, row->moved_size);
        *out++ = 0; /* transformed_ms */
        out = write_text(out, row->own_reference, row->own_reference_size);
        out = write_binary(out, row->former_digests, row->former_digests_size);
        out += p2l_write_uint(out, row->first_trade_day);
    } else if (row->moved_size > 0) { /* the second schema has one more field */
        value[2] = 34;
        value[3] = 2;
        out = write_text(out, row->moved, row->moved_size);
    }
    if (has_fifth_schema) {
        value[2] = 42;
        value[3] = 5;
        out = write_binary(out, row->firms, row->firms_size);
        out = write_binary(out, row->stated_digest, row->stated_digest_size);
        out = write_binary(out, row->links, row->links_size);
        *out++ = 0xc4;
        *out++ = 0; /* conflict */
    }
    if (has_sixth_schema) {
        value[2] = 46;
        value[3] = 6;
        out = write_binary(out, row->venue, row->venue_size);
        *out++ = row->is_otc ? 0xc3 : 0xc2;
        out = write_binary(out, row->clients, row->clients_size);
        *out++ = 0x90; /* added_charges */
    }
    return p2l_journal_put(journal, INSTRUCTIONS, row->id, value, (size_t)(out - value));
}

static int write_follower(struct p2l_journal *journal, const struct p2l_instruction *row, struct p2l_instruction *follower)
{
    follower->processing = row->processing;
    follower->matched = row->matched;
    follower->settlement = row->settlement;
    memcpy(follower->reason, row->reason, sizeof row->reason);
    memcpy(follower->rule, row->rule, sizeof row->rule);
    follower->rule_size = row->rule_size;
    follower->effective_day = row->effective_day;
    follower->settle_from_ms = row->settle_from_ms;
    follower->irrevocable = row->irrevocable;
    follower->final = row->final;
    follower->rules_version = row->rules_version;
    follower->calendar_version = row->calendar_version;
    memcpy(follower->moved, row->moved, row->moved_size);
    follower->moved_size = row->moved_size;
    return write_row(journal, follower);
}

int p2l_instruction_write(struct p2l_journal *journal, const struct p2l_instruction *row)
{
    struct p2l_instruction side;
    if (!write_row(journal, row))
        return 0;
    for (size_t at = 0; at < row->links_size; at += 32)
        if (!p2l_instruction_read(journal->state, row->links + at, &side) || !write_follower(journal, row, &side))
            return 0;
    return 1;
}

int p2l_instruction_write_both(struct p2l_journal *journal, const struct p2l_instruction *row,
                               struct p2l_instruction *follower)
{
    return p2l_instruction_write(journal, row) && write_follower(journal, row, follower);
}

void p2l_instruction_reason(struct p2l_instruction *row, const char *reason)
{
    memset(row->reason, 0, sizeof row->reason);
    memcpy(row->reason, reason, strlen(reason));
}

static void due_key(const struct p2l_instruction *row, uint8_t key[41])
{
    p2l_store64(key, row->due_ms);
    key[8] = (uint8_t)row->due_kind;
    memcpy(key + 9, row->id, 32);
}

/* A parked task is left to the rules in Python, which delete its rows. */
static int is_parked(const struct p2l_state *state, const uint8_t task[41])
{
    uint8_t key[81] = {PARKED_TASK};
    struct p2l_span row;
    memcpy(key + 1, task, 41);
    return p2l_state_width(state, SHARED) == sizeof key && p2l_state_get(state, SHARED, key, &row);
}

int p2l_instruction_due(struct p2l_journal *journal, struct p2l_instruction *row, uint64_t kind, uint64_t time_ms)
{
    static const uint8_t ROW[2] = {0x91, 1};
    uint8_t key[41];
    if (row->due_kind != 0) {
        due_key(row, key);
        if (is_parked(journal->state, key) || !p2l_journal_delete(journal, DUE, key))
            return 0;
    }
    row->due_kind = kind;
    row->due_ms = kind != 0 ? time_ms : 0;
    due_key(row, key);
    return kind == 0 || p2l_journal_put(journal, DUE, key, ROW, sizeof ROW);
}

/* Legs ---------------------------------------------------------------------------------------------------------- */

static int read_fields(struct p2l_reader *reader, struct p2l_leg *leg)
{
    size_t start = reader->position;
    if (!p2l_read_bytes(reader, 32, &leg->deliverer) || !p2l_read_bytes(reader, 32, &leg->receiver) ||
        !p2l_read_bytes(reader, 16, &leg->asset) || !p2l_read_uint(reader, &leg->amount))
        return 0;
    leg->fields = (struct p2l_span){reader->data + start, reader->position - start};
    leg->is_charge = 0;
    return 1;
}

int p2l_leg_decode(struct p2l_span row, struct p2l_leg *leg)
{
    struct p2l_reader reader = p2l_reader_over(row);
    uint64_t count, version;
    return p2l_read_array(&reader, &count) && p2l_read_uint(&reader, &version) && version >= 1 && version <= 2 &&
           count == 4 + version && read_fields(&reader, leg) && (version == 1 || read_switch(&reader, &leg->is_charge));
}

int p2l_leg_read(struct p2l_reader *reader, struct p2l_leg *leg)
{
    return p2l_read_fields(reader, 4) && read_fields(reader, leg);
}

int p2l_leg_is_before(const struct p2l_leg *one, const struct p2l_leg *other)
{
    int order = memcmp(one->fields.data, other->fields.data, P2L_LEG_SIDES);
    return order != 0 ? order < 0 : one->amount < other->amount;
}

void p2l_digest_begin(const struct p2l_instruction *row, uint8_t digest[32])
{
    uint8_t said[1 + P2L_TERMS_MAX] = {0x93};
    memcpy(said + 1, row->days.data, row->days.size);
    p2l_sha256_tagged("p2pl.lg1", said, 1 + row->days.size, digest);
}

void p2l_digest_add(uint8_t digest[32], const struct p2l_leg *leg)
{
    uint8_t said[32 + 1 + P2L_LEG_MAX];
    memcpy(said, digest, 32);
    said[32] = 0x94;
    memcpy(said + 33, leg->fields.data, leg->fields.size);
    p2l_sha256_tagged("p2pl.lg1", said, 33 + leg->fields.size, digest);
}

static void leg_key(const uint8_t instruction[32], uint32_t index, uint8_t key[36])
{
    memcpy(key, instruction, 32);
    p2l_store32(key + 32, index);
}

int p2l_leg_write(struct p2l_journal *journal, const uint8_t instruction[32], uint32_t index, const struct p2l_leg *leg)
{
    uint8_t key[36], row[2 + P2L_LEG_MAX + 1] = {leg->is_charge ? 0x96 : 0x95, leg->is_charge ? 2 : 1};
    leg_key(instruction, index, key);
    memcpy(row + 2, leg->fields.data, leg->fields.size);
    row[2 + leg->fields.size] = 0xc3;
    return p2l_journal_put(journal, LEGS, key, row, 2 + leg->fields.size + (size_t)leg->is_charge);
}

int p2l_legs_of(const struct p2l_state *state, const uint8_t instruction[32], struct p2l_leg *legs, int most)
{
    struct p2l_member buffer;
    const struct p2l_member *member = p2l_trade_rows_find(state, instruction, &buffer);
    uint8_t key[36];
    if (member != nullptr) {
        for (int i = 0; i < (int)member->leg_count; i++)
            if (i == most || !p2l_leg_decode(member->legs[i], &legs[i]))
                return -1;
        return (int)member->leg_count;
    }
    for (int count = 0;; count++) {
        struct p2l_span row;
        leg_key(instruction, (uint32_t)count, key);
        if (!p2l_state_get(state, LEGS, key, &row))
            return count;
        if (count == most || !p2l_leg_decode(row, &legs[count]))
            return -1;
    }
}

/* Affirmations -------------------------------------------------------------------------------------------------- */

static int read_affirmation(struct p2l_span row, const uint8_t *account, struct p2l_affirmation *said)
{
    struct p2l_reader reader = p2l_reader_over(row);
    memcpy(said->account, account, 32);
    return p2l_read_versioned(&reader, 4) && read_switch(&reader, &said->affirmed) &&
           read_switch(&reader, &said->held) && read_switch(&reader, &said->cancels);
}

static void affirmation_key(const uint8_t instruction[32], const uint8_t *account, uint8_t key[64])
{
    memcpy(key, instruction, 32);
    memcpy(key + 32, account, 32);
}

int p2l_affirmation_read(const struct p2l_state *state, const uint8_t instruction[32], const uint8_t *account,
                         struct p2l_affirmation *said)
{
    uint8_t key[64];
    struct p2l_span row;
    affirmation_key(instruction, account, key);
    if (!p2l_trade_row_get(state, AFFIRMATIONS, key, nullptr, &row))
        return 0;
    return read_affirmation(row, account, said) ? 1 : -1;
}

int p2l_affirmation_write(struct p2l_journal *journal, const uint8_t instruction[32],
                          const struct p2l_affirmation *said)
{
    uint8_t key[64];
    const uint8_t row[5] = {0x94, 1, said->affirmed ? 0xc3 : 0xc2, said->held ? 0xc3 : 0xc2,
                            said->cancels ? 0xc3 : 0xc2};
    affirmation_key(instruction, said->account, key);
    return p2l_journal_put(journal, AFFIRMATIONS, key, row, sizeof row);
}

int p2l_affirmation_delete(struct p2l_journal *journal, const uint8_t instruction[32], const uint8_t *account)
{
    uint8_t key[64];
    affirmation_key(instruction, account, key);
    return p2l_journal_delete(journal, AFFIRMATIONS, key);
}

int p2l_affirmations_of(const struct p2l_state *state, const uint8_t instruction[32], struct p2l_affirmation *said,
                        int most)
{
    struct p2l_trade_cursor cursor;
    struct p2l_span key, row;
    int count = 0;
    p2l_trade_cursor_open(&cursor, state, AFFIRMATIONS, instruction, 32, nullptr);
    for (; p2l_trade_cursor_next(&cursor, &key, &row); count++)
        if (count == most || !read_affirmation(row, key.data + 32, &said[count]))
            return -1;
    return count;
}
