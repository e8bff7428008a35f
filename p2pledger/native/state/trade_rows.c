/* The rows of instructions as views of their records; see trade_rows.h. */

#include "state/trade_rows.h"

#include "allocator.h"

#include <stdlib.h>

/* Single rows --------------------------------------------------------------------------------------------------- */

static int get_open_row(const struct p2l_state *state, const uint8_t id[32], struct p2l_span *row)
{
    uint8_t key[64];
    p2l_open_key(id, key);
    return p2l_state_get(state, AFFIRMATIONS, key, row);
}

static int follow_unless_open(const struct p2l_state *state, struct p2l_span stored, const uint8_t id[32],
                              struct p2l_member *member)
{
    struct p2l_span row;
    return p2l_pointer_number(stored) != 0 && !get_open_row(state, id, &row) && p2l_pointer_follow(state, stored, id, member);
}

int p2l_member_find(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *member)
{
    struct p2l_span stored;
    return p2l_state_get(state, INSTRUCTIONS, id, &stored) && follow_unless_open(state, stored, id, member);
}

/* A pointer that leads nowhere is returned as it is. No rule can read it, so the node stops at a broken state. */
static struct p2l_span instruction_row(const struct p2l_state *state, const uint8_t id[32], struct p2l_span stored,
                                       uint8_t *buffer)
{
    struct p2l_member member;
    struct p2l_span row;
    if (p2l_pointer_number(stored) == 0)
        return stored;
    if (get_open_row(state, id, &row))
        return row;
    return p2l_pointer_follow(state, stored, id, &member) ? p2l_member_row(&member, buffer) : stored;
}

static size_t count_rows(const struct p2l_member *member, unsigned table)
{
    return table == LEGS ? member->leg_count : member->affirmation_count;
}

/* One of a member's legs or affirmations. */
static struct p2l_span row_at(const struct p2l_member *member, unsigned table, size_t index, uint8_t key[64])
{
    memcpy(key, member->id, 32);
    if (table == LEGS) {
        p2l_store32(key + 32, (uint32_t)index);
        return member->legs[index];
    }
    memcpy(key + 32, member->affirmations[index].account, 32);
    return member->affirmations[index].row;
}

int p2l_trade_row_get(const struct p2l_state *state, unsigned table, const uint8_t *key, uint8_t *buffer,
                      struct p2l_span *value)
{
    struct p2l_member member;
    uint8_t own_key[64];
    if (p2l_reserved_prefix_size(table, key) > 0)
        return 0;
    if (p2l_state_get(state, table, key, value)) {
        if (table == INSTRUCTIONS)
            *value = instruction_row(state, key, *value, buffer);
        return 1;
    }
    if (table == INSTRUCTIONS || !p2l_member_find(state, key, &member))
        return 0;
    for (size_t i = 0; i < count_rows(&member, table); i++) {
        *value = row_at(&member, table, i, own_key);
        if (memcmp(own_key, key, p2l_state_width(state, table)) == 0)
            return 1;
    }
    return 0;
}

int p2l_trade_rows_open(struct p2l_state *state, const uint8_t id[32], enum p2l_opening *opening)
{
    static const unsigned TABLES[] = {LEGS, AFFIRMATIONS};
    struct p2l_member member;
    struct p2l_span stored, row;
    uint8_t key[64], buffer[P2L_MEMBER_ROW_MAX];
    *opening = P2L_IS_LOOSE;
    if (!p2l_state_get(state, INSTRUCTIONS, id, &stored) || p2l_pointer_number(stored) == 0)
        return P2L_OK;
    if (get_open_row(state, id, &row))
        *opening = P2L_WAS_OPEN;
    if (*opening == P2L_WAS_OPEN || !p2l_pointer_follow(state, stored, id, &member))
        return P2L_OK;
    *opening = P2L_IS_OPENED;
    for (int i = 0; i < 2; i++)
        for (size_t index = 0; index < count_rows(&member, TABLES[i]); index++) {
            row = row_at(&member, TABLES[i], index, key);
            if (p2l_state_put(state, TABLES[i], key, row.data, row.size) != P2L_OK)
                return P2L_NO_MEMORY;
        }
    row = p2l_member_row(&member, buffer);
    p2l_open_key(id, key);
    return p2l_state_put(state, AFFIRMATIONS, key, row.data, row.size);
}

int p2l_trade_row_put(struct p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
{
    uint8_t open_key[64];
    enum p2l_opening opening;
    if (p2l_trade_rows_open(state, key, &opening) != P2L_OK)
        return P2L_NO_MEMORY;
    if (table != INSTRUCTIONS || opening == P2L_IS_LOOSE)
        return p2l_state_put(state, table, key, value, size);
    p2l_open_key(key, open_key);
    return p2l_state_put(state, AFFIRMATIONS, open_key, value, size);
}

int p2l_trade_row_delete(struct p2l_state *state, unsigned table, const uint8_t *key, int *found)
{
    uint8_t open_key[64];
    enum p2l_opening opening;
    p2l_open_key(key, open_key);
    if (p2l_trade_rows_open(state, key, &opening) != P2L_OK ||
        (table == INSTRUCTIONS && opening != P2L_IS_LOOSE && p2l_state_delete(state, AFFIRMATIONS, open_key, found) != P2L_OK))
        return P2L_NO_MEMORY;
    return p2l_state_delete(state, table, key, found);
}

int p2l_trade_rows_close(struct p2l_state *state, const uint8_t id[32])
{
    uint8_t open_key[64];
    uint64_t count;
    int found;
    p2l_open_key(id, open_key);
    if (p2l_state_delete(state, AFFIRMATIONS, open_key, &found) != P2L_OK ||
        p2l_state_delete_prefix(state, AFFIRMATIONS, id, 32, &count) != P2L_OK)
        return P2L_NO_MEMORY;
    return p2l_state_delete_prefix(state, LEGS, id, 32, &count);
}

int p2l_trade_rows_delete(struct p2l_state *state, const uint8_t id[32])
{
    int found;
    return p2l_trade_rows_close(state, id) == P2L_OK ? p2l_state_delete(state, INSTRUCTIONS, id, &found) : P2L_NO_MEMORY;
}

/* Scans --------------------------------------------------------------------------------------------------------- */

static void advance_loose(struct p2l_trade_cursor *cursor)
{
    while (p2l_cursor_next(&cursor->loose, &cursor->loose_key, &cursor->loose_value)) {
        const size_t reserved = p2l_reserved_prefix_size(cursor->table, cursor->loose_key.data);
        uint8_t last[64];
        if (reserved == 0)
            return;
        memset(last, 0xff, sizeof last);
        memcpy(last, cursor->loose_key.data, reserved);
        p2l_cursor_open(&cursor->loose, cursor->state, cursor->table, cursor->prefix, cursor->prefix_size, last);
    }
    cursor->loose_key.data = NULL;
}

static void advance_instructions(struct p2l_trade_cursor *cursor)
{
    if (!p2l_cursor_next(&cursor->instructions, &cursor->id, &cursor->pointer))
        cursor->id.data = NULL;
}

/* The identifier before this one; NULL if there is none. */
static const uint8_t *previous_id(const uint8_t id[32], uint8_t previous[32])
{
    memcpy(previous, id, 32);
    for (int at = 31; at >= 0; at--)
        if (previous[at]-- != 0)
            return previous;
    return NULL;
}

void p2l_trade_cursor_open(struct p2l_trade_cursor *cursor, const struct p2l_state *state, unsigned table,
                           const uint8_t *prefix, size_t prefix_size, const uint8_t *after)
{
    uint8_t previous[32];
    cursor->state = state;
    cursor->table = table;
    p2l_cursor_open(&cursor->loose, state, table, prefix, prefix_size, after);
    if (table == INSTRUCTIONS)
        return;
    if ((cursor->prefix_size = prefix_size) > 0)
        memcpy(cursor->prefix, prefix, prefix_size);
    if ((cursor->has_after = after != NULL))
        memcpy(cursor->after, after, p2l_state_width(state, table));
    cursor->next = cursor->count = 0;
    p2l_cursor_open(&cursor->instructions, state, INSTRUCTIONS, prefix, prefix_size < 32 ? prefix_size : 32,
                    after != NULL ? previous_id(after, previous) : NULL);
    advance_loose(cursor);
    advance_instructions(cursor);
}

int p2l_trade_cursor_next(struct p2l_trade_cursor *cursor, struct p2l_span *key, struct p2l_span *value)
{
    const size_t width = p2l_state_width(cursor->state, cursor->table);
    if (cursor->table == INSTRUCTIONS) {
        if (!p2l_cursor_next(&cursor->loose, key, value))
            return 0;
        *value = instruction_row(cursor->state, key->data, *value, cursor->row);
        return 1;
    }
    for (;;) {
        while (cursor->next < cursor->count) {
            *value = row_at(&cursor->member, cursor->table, cursor->next++, cursor->key);
            *key = (struct p2l_span){cursor->key, width};
            if (memcmp(cursor->key, cursor->prefix, cursor->prefix_size) == 0 &&
                (!cursor->has_after || memcmp(cursor->key, cursor->after, width) > 0))
                return 1;
        }
        if (cursor->id.data == NULL || (cursor->loose_key.data != NULL && memcmp(cursor->id.data, cursor->loose_key.data, 32) > 0))
            break;
        if (follow_unless_open(cursor->state, cursor->pointer, cursor->id.data, &cursor->member)) {
            cursor->next = 0;
            cursor->count = count_rows(&cursor->member, cursor->table);
        }
        advance_instructions(cursor);
    }
    if (cursor->loose_key.data == NULL)
        return 0;
    *key = cursor->loose_key;
    *value = cursor->loose_value;
    advance_loose(cursor);
    return 1;
}

/* Differences --------------------------------------------------------------------------------------------------- */

/* The instructions whose record, pointer or open row differs are compared row by row. For all others, the stored differences
 * are the result. */
struct p2l_trade_changes {
    const struct p2l_state *states[2];
    unsigned table;
    const uint8_t *after_key, **ids;
    size_t next, count, capacity;
    struct p2l_cursor stored[2];
    struct p2l_span key, was, is; /* the next stored difference; the key's data is NULL at the end */
    struct compared {
        struct p2l_trade_cursor cursor;
        struct p2l_span key, value; /* the key's data is NULL at the end */
        int is_used;
    } sides[2];
};

static int add_id(struct p2l_trade_changes *changes, const uint8_t *id)
{
    if (changes->after_key != NULL && memcmp(id, changes->after_key, 32) < 0)
        return 1;
    if (changes->count == changes->capacity) {
        const size_t capacity = 2 * changes->capacity + 256;
        void *memory = p2l_reallocate((void *)changes->ids, capacity * sizeof *changes->ids);
        if (memory == NULL)
            return 0;
        changes->ids = memory;
        changes->capacity = capacity;
    }
    changes->ids[changes->count++] = id;
    return 1;
}

static int add_members(struct p2l_trade_changes *changes, struct p2l_span row)
{
    struct p2l_trade_record record;
    p2l_trade_record_read(row, &record);
    for (size_t i = 0; i < record.count; i++)
        if (!add_id(changes, record.members[i].id))
            return 0;
    return 1;
}

static void open_stored(struct p2l_trade_changes *changes, unsigned table, const uint8_t *after_key)
{
    for (int i = 0; i < 2; i++)
        p2l_cursor_open(&changes->stored[i], changes->states[i], table, NULL, 0, after_key);
}

static int list_ids(struct p2l_trade_changes *changes, unsigned table)
{
    struct p2l_span key, was, is;
    int is_listed = 1;
    open_stored(changes, table, NULL);
    while (is_listed && p2l_cursors_differ(&changes->stored[0], &changes->stored[1], &key, &was, &is))
        if (table == INSTRUCTIONS && (p2l_pointer_number(was) != 0 || p2l_pointer_number(is) != 0))
            is_listed = add_id(changes, key.data);
        else if (p2l_reserved_prefix_size(table, key.data) > 0)
            is_listed = table == LEGS ? add_members(changes, was) && add_members(changes, is) : add_id(changes, key.data + 32);
    return is_listed;
}

static int compare_ids(const void *one, const void *other)
{
    return memcmp(*(const uint8_t *const *)one, *(const uint8_t *const *)other, 32);
}

static void advance_stored(struct p2l_trade_changes *changes)
{
    while (p2l_cursors_differ(&changes->stored[0], &changes->stored[1], &changes->key, &changes->was, &changes->is))
        if (p2l_reserved_prefix_size(changes->table, changes->key.data) == 0)
            return;
    changes->key.data = NULL;
}

int p2l_trade_records_may_differ(const struct p2l_state *before, const struct p2l_state *after)
{
    return (p2l_state_differs(before, after, INSTRUCTIONS) || p2l_state_differs(before, after, LEGS) ||
            p2l_state_differs(before, after, AFFIRMATIONS)) &&
           p2l_has_trade_tables(before) && p2l_has_trade_tables(after) &&
           (p2l_has_trade_records(before) || p2l_has_trade_records(after));
}

struct p2l_trade_changes *p2l_trade_changes_open(const struct p2l_state *before, const struct p2l_state *after,
                                                 unsigned table, const uint8_t *after_key)
{
    struct p2l_trade_changes *changes = p2l_allocate(sizeof *changes);
    if (changes == NULL)
        return NULL;
    changes->states[0] = before;
    changes->states[1] = after;
    changes->table = table;
    changes->after_key = after_key;
    changes->ids = NULL;
    changes->next = changes->count = changes->capacity = 0;
    for (int i = 0; i < 2; i++) {
        changes->sides[i].key.data = NULL;
        changes->sides[i].is_used = 0;
    }
    if (p2l_trade_records_may_differ(before, after) &&
        !(list_ids(changes, INSTRUCTIONS) && list_ids(changes, LEGS) && list_ids(changes, AFFIRMATIONS))) {
        p2l_trade_changes_close(changes);
        return NULL;
    }
    if (changes->count > 1)
        qsort((void *)changes->ids, changes->count, sizeof *changes->ids, compare_ids);
    open_stored(changes, table, after_key);
    advance_stored(changes);
    return changes;
}

/* The next difference among the rows of the instruction at hand. */
static int compare_rows(struct compared sides[2], struct p2l_span *key, struct p2l_span *was, struct p2l_span *is)
{
    static const struct p2l_span NONE = {NULL, 0};
    for (;;) {
        int order;
        for (int i = 0; i < 2; i++) {
            if (sides[i].is_used && !p2l_trade_cursor_next(&sides[i].cursor, &sides[i].key, &sides[i].value))
                sides[i].key.data = NULL;
            sides[i].is_used = 0;
        }
        if (sides[0].key.data == NULL && sides[1].key.data == NULL)
            return 0;
        order = sides[0].key.data == NULL   ? 1
                : sides[1].key.data == NULL ? -1
                                            : memcmp(sides[0].key.data, sides[1].key.data, sides[0].key.size);
        sides[0].is_used = order <= 0;
        sides[1].is_used = order >= 0;
        *key = sides[order > 0].key;
        *was = order <= 0 ? sides[0].value : NONE;
        *is = order >= 0 ? sides[1].value : NONE;
        if (order != 0 || was->size != is->size || memcmp(was->data, is->data, is->size) != 0)
            return 1;
    }
}

int p2l_trade_changes_next(struct p2l_trade_changes *changes, struct p2l_span *key, struct p2l_span *was, struct p2l_span *is)
{
    while (!compare_rows(changes->sides, key, was, is)) {
        const uint8_t *id = changes->next < changes->count ? changes->ids[changes->next] : NULL;
        if (id == NULL || (changes->key.data != NULL && memcmp(id, changes->key.data, 32) > 0)) {
            if (changes->key.data == NULL)
                return 0;
            *key = changes->key;
            *was = changes->was;
            *is = changes->is;
            advance_stored(changes);
            return 1;
        }
        while (changes->next < changes->count && memcmp(changes->ids[changes->next], id, 32) == 0)
            changes->next++;
        while (changes->key.data != NULL && memcmp(changes->key.data, id, 32) == 0)
            advance_stored(changes);
        for (int i = 0; i < 2; i++) {
            p2l_trade_cursor_open(&changes->sides[i].cursor, changes->states[i], changes->table, id, 32, changes->after_key);
            changes->sides[i].is_used = 1;
        }
    }
    return 1;
}

void p2l_trade_changes_close(struct p2l_trade_changes *changes)
{
    if (changes != NULL)
        free((void *)changes->ids);
    free(changes);
}
