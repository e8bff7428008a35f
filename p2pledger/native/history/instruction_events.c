/* The events of changed instructions, and the marks by which instructions are found; see events.h. */

#include "history/events.h"

#include "market/instructions.h"

#include <stdlib.h>

enum { MAX_LEGS = 16, MAX_PARTICIPANTS = 16, STATUS_MAX = 24, AFTER_MOVEMENTS = 0x40000000, ABSENT_BITS = 10 };

/* Events -------------------------------------------------------------------------------------------------------- */

/* status in settlement/views/reports.py. 0 if it is for Python. */
static int status_of(const struct p2l_state *state, const struct p2l_instruction *row, char status[STATUS_MAX])
{
    struct p2l_instruction principal;
    const char *reason;
    if (row->participants > 2 && !row->is_principal) { /* only the principal counts a third party */
        if (!p2l_instruction_read(state, row->pair, &principal))
            return 0;
        row = &principal;
    }
    strcpy(status, row->settlement == SETTLED                                      ? "settled"
                   : row->processing == REJECTED                                   ? "rejected"
                   : row->processing == CANCELLED                                  ? "cancelled"
                   : row->irrevocable.height != 0 || row->irrevocable.time_ms != 0 ? "locked"
                   : row->settlement == FAILING                                    ? "failing"
                   : row->matched == MATCHED                                       ? "matched"
                                                                                   : "unmatched");
    reason = row->reason;
    if (row->is_principal && (row->matched != MATCHED || row->affirmed != row->participants) &&
        (strcmp(reason, "FUTU") == 0 || strcmp(reason, "CYCL") == 0))
        reason = "OTHR";
    if (reason[0] != 0)
        strcat(strcat(strcat(status, " ("), reason), ")");
    return 1;
}

/* 0, with nothing written, if the instruction is for Python. */
static int add_instruction(struct p2l_events *events, const uint8_t key[32], uint32_t position, uint32_t writer)
{
    struct p2l_instruction row, old;
    struct p2l_leg legs[MAX_LEGS];
    struct p2l_affirmation said[MAX_PARTICIPANTS];
    struct p2l_span reference, stored;
    struct p2l_event event;
    const uint8_t *accounts[2 + 2 * MAX_LEGS + MAX_PARTICIPANTS];
    const int is_new = !p2l_state_get(events->before, INSTRUCTIONS, key, &stored);
    char before[STATUS_MAX] = "", after[STATUS_MAX];
    int count = 0, leg_count, participants;
    uint32_t offset;
    if (!p2l_instruction_read(events->after, key, &row) || !p2l_reference_of(&row, &reference) ||
        !status_of(events->after, &row, after) ||
        !(is_new || (p2l_instruction_read(events->before, key, &old) && status_of(events->before, &old, before))) ||
        (strstr(before, "(OTHR)") != nullptr && strcmp(before, after) != 0)) /* its follower has an event too */
        return 0;
    if ((leg_count = p2l_legs_of(events->after, key, legs, MAX_LEGS)) == 0 && row.has_pair)
        leg_count = p2l_legs_of(events->after, row.pair, legs, MAX_LEGS);
    if (leg_count <= 0 || (participants = p2l_affirmations_of(events->after, key, said, MAX_PARTICIPANTS)) < 0)
        return 0;

    memcpy(event.data, "\x91\x97", event.size = 2);
    p2l_event_number(&event, writer);
    p2l_event_number(&event, 1);
    p2l_event_number(&event, INSTRUCTIONS);
    p2l_event_bytes(&event, key, 32);
    p2l_event_text(&event, reference);
    p2l_event_text(&event, p2l_word(before));
    p2l_event_text(&event, p2l_word(after));
    offset = p2l_events_add(events, &event);

    accounts[count++] = row.by;
    if (row.counterparty != nullptr)
        accounts[count++] = row.counterparty;
    for (int i = 0; i < participants; i++)
        accounts[count++] = said[i].account;
    for (int i = 0; i < leg_count; i++) {
        accounts[count++] = legs[i].deliverer;
        accounts[count++] = legs[i].receiver;
    }
    for (int i = 0; i < count; i++) {
        int earlier = 0;
        while (memcmp(accounts[earlier], accounts[i], 32) != 0)
            earlier++;
        if (earlier == i)
            p2l_events_post_to_account(events, accounts[i], writer, AFTER_MOVEMENTS + position, offset);
    }
    for (int i = 0; i < leg_count; i++) {
        int earlier = 0;
        while (memcmp(legs[earlier].asset, legs[i].asset, P2L_ISIN) != 0)
            earlier++;
        if (earlier == i)
            p2l_events_post_to_security(events, legs[i].asset, writer, AFTER_MOVEMENTS + position, offset);
    }
    if (is_new && reference.size > 0) {
        struct p2l_sha256 hash;
        uint8_t digest[32];
        p2l_sha256_init(&hash);
        p2l_sha256_update(&hash, "reference", 9);
        p2l_sha256_update(&hash, reference.data, reference.size);
        p2l_sha256_final(&hash, digest);
        p2l_events_mark(events, digest, p2l_load32(key) >> 8);
    }
    return 1;
}

static void load_ahead(const struct p2l_events *events, struct p2l_span changes)
{
    const uint8_t *ids[P2L_AHEAD];
    struct p2l_record record;
    size_t count = 0;
    while (count < P2L_AHEAD && p2l_record_next(&changes, &record) > 0 && record.key.size == 32)
        ids[count++] = record.key.data;
    p2l_load_ahead(events->before, INSTRUCTIONS, ids, count, 32, 0);
    p2l_load_ahead(events->after, INSTRUCTIONS, ids, count, 32, 0);
    p2l_load_ahead(events->after, LEGS, ids, count, 35, 1);
    p2l_load_ahead(events->after, AFFIRMATIONS, ids, count, 32, 0xff);
}

/* Marks --------------------------------------------------------------------------------------------------------- */

/* Marks the instructions that one table's rows name. Neighbouring keys have most of their bytes in common, so `absent` remembers
 * 8 bytes with which no instruction begins. It holds them plus 1. */
struct search {
    struct p2l_events *events;
    unsigned table;
    int has_deletions;
    uint64_t absent[1 << ABSENT_BITS];
};

static void look_up(struct search *search, const uint8_t name[32])
{
    const struct p2l_state *states[2] = {search->events->after, search->events->before};
    const uint64_t start = p2l_load64(name) + 1;
    uint64_t *absent = &search->absent[start * UINT64_C(0x9e3779b97f4a7c15) >> (64 - ABSENT_BITS)], rows, bytes, similar = 0;
    struct p2l_span row;
    if (start != 0 && *absent == start)
        return;
    for (int i = 0; i <= search->has_deletions; i++) {
        p2l_state_size(states[i], INSTRUCTIONS, name, 8, &rows, &bytes);
        if (rows > 0 && p2l_state_get(states[i], INSTRUCTIONS, name, &row)) {
            p2l_events_mark(search->events, name, P2L_IN_TABLE + search->table);
            return;
        }
        similar += rows;
    }
    if (similar == 0)
        *absent = start;
}

static void search_value(struct search *search, struct p2l_span value)
{
    for (size_t at = 0; at + 34 <= value.size; at++)
        if (value.data[at] == 0xc4 && value.data[at + 1] == 32)
            look_up(search, value.data + at + 2);
}

/* row_marks in history/marks.py. */
static int search_table(struct p2l_events *events, const struct p2l_changed_table *changed, int has_deletions)
{
    struct search search = {.events = events, .table = changed->table, .has_deletions = has_deletions};
    struct p2l_span rest = changed->records, old;
    struct p2l_record record;
    int status;
    while ((status = p2l_record_next(&rest, &record)) > 0) {
        size_t used = record.key.size;
        if (used != p2l_state_width(events->before, changed->table))
            return 0;
        if (changed->skipped[record.key.data[0]])
            continue;
        while (used > 0 && record.key.data[used - 1] == 0)
            used--;
        for (size_t at = 0; at + 32 <= record.key.size && at + 32 <= used + 4; at++)
            look_up(&search, record.key.data + at);
        search_value(&search, record.value);
        if (p2l_state_get(events->before, changed->table, record.key.data, &old))
            search_value(&search, old);
    }
    return status == 0;
}

static int compare_touches(const void *one, const void *other)
{
    const struct p2l_touch *left = one, *right = other;
    const int order = memcmp(left->key, right->key, 32);
    return order != 0 ? order : (left->number > right->number) - (left->number < right->number);
}

/* Goes to the next record of one of the three tables; its key is nullptr at the end. */
static int advance(struct p2l_merging *part)
{
    const int status = p2l_record_next(&part->rest, &part->record);
    if (status <= 0)
        part->record.key.data = nullptr;
    return status == 0 || (status > 0 && part->record.key.size >= 32);
}

int p2l_instruction_events(struct p2l_events *events)
{
    const struct p2l_touch *touch = events->touches, *end = touch + events->touch_count;
    struct p2l_merging parts[3];
    uint32_t position = 0;
    int has_deletions = 0;
    for (int i = 0; i < 3; i++) {
        parts[i].rest = events->own[i];
        if (!advance(&parts[i]))
            return 0;
    }
    if (events->own[0].size + events->own[1].size + events->own[2].size > 0)
        qsort(events->touches, events->touch_count, sizeof *touch, compare_touches);
    for (;;) {
        const uint8_t *key = nullptr;
        uint32_t writer = 0;
        int is_touched = 0;
        for (int i = 0; i < 3; i++)
            if (parts[i].record.key.data != nullptr && (key == nullptr || memcmp(parts[i].record.key.data, key, 32) < 0))
                key = parts[i].record.key.data;
        if (key == nullptr)
            break;
        for (int order; touch < end && (order = memcmp(touch->key, key, 32)) <= 0; touch++)
            if (order == 0) {
                if (!is_touched || touch[-1].number != touch->number)
                    p2l_events_mark(events, key, touch->number);
                writer = touch->wrote_instruction ? touch->number : writer;
                is_touched = 1;
            }
        if (!is_touched)
            p2l_events_mark(events, key, P2L_IN_TABLE + INSTRUCTIONS);
        if (parts[0].record.key.data == key) {
            if (position % P2L_AHEAD == 0)
                load_ahead(events, parts[0].rest);
            has_deletions |= parts[0].record.value.data == nullptr;
            if (!add_instruction(events, key, position, writer)) {
                uint8_t other[8];
                p2l_store32(other, position);
                p2l_store32(other + 4, writer);
                p2l_out_put(&events->other_instructions, other, sizeof other);
            }
            position++;
        }
        for (int i = 0; i < 3; i++)
            while (parts[i].record.key.data != nullptr && memcmp(parts[i].record.key.data, key, 32) == 0)
                if (!advance(&parts[i]))
                    return 0;
    }
    if (has_deletions || p2l_state_count(events->after, INSTRUCTIONS) > 0)
        for (size_t i = 0; i < events->searched_count; i++)
            if (!search_table(events, &events->searched[i], has_deletions))
                return 0;
    return 1;
}
