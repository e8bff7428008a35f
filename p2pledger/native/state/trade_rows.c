/* The rows of instructions as views of their records; see trade_rows.h. */

#include "state/trade_rows.h"

#include "allocator.h"
#include "state/books.h"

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

static int find_in_record(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *member)
{
    struct p2l_span stored;
    return p2l_state_get(state, INSTRUCTIONS, id, &stored) && follow_unless_open(state, stored, id, member);
}

int p2l_member_find(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *member)
{
    return p2l_trade_cache_find(state, id) == nullptr && find_in_record(state, id, member);
}

const struct p2l_member *p2l_trade_rows_find(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *buffer)
{
    const struct p2l_cached_instruction *cached = p2l_trade_cache_find(state, id);
    return cached != nullptr ? &cached->member : find_in_record(state, id, buffer) ? buffer : nullptr;
}

/* A pointer that leads nowhere is returned as it is. No rule can read it, so the node stops at a broken state. */
static struct p2l_span instruction_row(const struct p2l_state *state, const uint8_t id[32], struct p2l_span stored,
                                       uint8_t *buffer)
{
    const struct p2l_cached_instruction *cached;
    struct p2l_member member;
    struct p2l_span row;
    if (p2l_pointer_number(stored) == 0)
        return stored;
    if ((cached = p2l_trade_cache_find(state, id)) != nullptr)
        return cached->row;
    if (get_open_row(state, id, &row))
        return row;
    return p2l_pointer_follow(state, stored, id, &member) ? p2l_member_row(&member, buffer) : stored;
}

static int get_member_row(const struct p2l_member *member, unsigned table, const uint8_t *key, struct p2l_span *value)
{
    if (table == LEGS && p2l_load32(key + 32) < member->leg_count) {
        *value = member->legs[p2l_load32(key + 32)];
        return 1;
    }
    for (size_t i = 0; table == AFFIRMATIONS && i < member->affirmation_count; i++)
        if (memcmp(member->affirmations[i].account, key + 32, 32) == 0) {
            *value = member->affirmations[i].row;
            return 1;
        }
    return 0;
}

int p2l_trade_row_get(const struct p2l_state *state, unsigned table, const uint8_t *key, uint8_t *buffer,
                      struct p2l_span *value)
{
    const struct p2l_cached_instruction *cached;
    struct p2l_member member;
    if (table == INSTRUCTIONS) {
        if (!p2l_state_get(state, table, key, value))
            return 0;
        *value = instruction_row(state, key, *value, buffer);
        return 1;
    }
    if (p2l_reserved_prefix_size(table, key) > 0)
        return 0;
    if ((cached = p2l_trade_cache_find(state, key)) != nullptr)
        return get_member_row(&cached->member, table, key, value);
    return p2l_state_get(state, table, key, value) || (find_in_record(state, key, &member) && get_member_row(&member, table, key, value));
}

/* Writes -------------------------------------------------------------------------------------------------------- */

/* Opens a member, in the cache unless `cached` is nullptr. */
static int open_member(struct p2l_state *state, const struct p2l_member *member, uint64_t number,
                       struct p2l_cached_instruction *cached)
{
    uint8_t buffer[P2L_MEMBER_ROW_MAX];
    const struct p2l_span row = p2l_member_row(member, buffer);
    if (cached == nullptr)
        return p2l_member_put_loose(state, member, row);
    cached->residence = P2L_IN_CACHE;
    cached->number = number;
    cached->row = row;
    p2l_member_copy(&cached->member, member);
    cached->member.id = cached->id;
    /* The record's page may be evicted before the block ends. */
    return p2l_trade_cache_keep(state, &cached->row) == P2L_OK ? p2l_trade_cache_keep_member(state, &cached->member) : P2L_NO_MEMORY;
}

/* Prepares an instruction that is not in the cache for a write to `table`. Sets `cached` if it is there afterwards. */
static int open_instruction(struct p2l_state *state, unsigned table, const uint8_t id[32], struct p2l_cached_instruction **cached,
                            struct p2l_trade_write *write)
{
    struct p2l_cached_instruction *entry;
    struct p2l_member member;
    struct p2l_span stored, row;
    const uint64_t number = p2l_state_get(state, INSTRUCTIONS, id, &stored) ? p2l_pointer_number(stored) : 0;
    if (number == 0 && table == INSTRUCTIONS)
        return P2L_OK;
    if (p2l_trade_cache_add(state, id, &entry) != P2L_OK)
        return P2L_NO_MEMORY;
    if (entry != nullptr && entry->residence == P2L_IN_TREE)
        entry = nullptr;
    if (number != 0 && get_open_row(state, id, &row)) {
        write->is_open_row = table == INSTRUCTIONS;
    } else if (number != 0 && p2l_pointer_follow(state, stored, id, &member)) {
        write->has_opened = 1;
        write->is_open_row = table == INSTRUCTIONS;
        return open_member(state, &member, number, *cached = entry);
    } else if (number == 0 && entry != nullptr && !p2l_has_prefix(state, LEGS, id, 32) && !p2l_has_prefix(state, AFFIRMATIONS, id, 32)) {
        entry->residence = P2L_IN_CACHE;
        entry->number = entry->member.leg_count = entry->member.affirmation_count = 0;
        entry->member.id = entry->id;
        *cached = entry;
        return P2L_OK;
    }
    if (entry != nullptr)
        entry->residence = P2L_IN_TREE;
    return P2L_OK;
}

int p2l_trade_write_begin(struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_span value,
                          struct p2l_trade_write *write)
{
    struct p2l_cached_instruction *cached = p2l_trade_cache_find(state, key);
    write->has_opened = write->is_done = write->is_open_row = 0;
    if (cached == nullptr && open_instruction(state, table, key, &cached, write) != P2L_OK)
        return P2L_NO_MEMORY;
    if (cached == nullptr || (table == INSTRUCTIONS && cached->number == 0))
        return P2L_OK;
    write->is_open_row = table == INSTRUCTIONS;
    write->is_done = p2l_cached_can_write(cached, table, key, value);
    return write->is_done ? p2l_cached_write(state, cached, table, key, value, &write->old) : p2l_cached_write_back(state, cached);
}

int p2l_trade_row_put(struct p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
{
    struct p2l_trade_write write;
    uint8_t open_key[64];
    const int status = p2l_trade_write_begin(state, table, key, (struct p2l_span){value, size}, &write);
    if (status != P2L_OK || write.is_done)
        return status;
    if (!write.is_open_row)
        return p2l_state_put(state, table, key, value, size);
    p2l_open_key(key, open_key);
    return p2l_state_put(state, AFFIRMATIONS, open_key, value, size);
}

int p2l_trade_row_delete(struct p2l_state *state, unsigned table, const uint8_t *key, int *found)
{
    struct p2l_trade_write write;
    uint8_t open_key[64];
    if (p2l_trade_write_begin(state, table, key, (struct p2l_span){nullptr, 0}, &write) != P2L_OK)
        return P2L_NO_MEMORY;
    if (write.is_done) {
        *found = write.old.data != nullptr;
        return P2L_OK;
    }
    p2l_open_key(key, open_key);
    if (write.is_open_row && p2l_state_delete(state, AFFIRMATIONS, open_key, found) != P2L_OK)
        return P2L_NO_MEMORY;
    return p2l_state_delete(state, table, key, found);
}

int p2l_trade_rows_close(struct p2l_state *state, const uint8_t id[32])
{
    struct p2l_cached_instruction *cached = p2l_trade_cache_find(state, id);
    uint8_t open_key[64];
    uint64_t count;
    int found;
    if (cached != nullptr) {
        cached->residence = P2L_NOT_WRITTEN;
        return P2L_OK;
    }
    p2l_open_key(id, open_key);
    if (p2l_state_delete(state, AFFIRMATIONS, open_key, &found) != P2L_OK ||
        p2l_state_delete_prefix(state, AFFIRMATIONS, id, 32, &count) != P2L_OK)
        return P2L_NO_MEMORY;
    return p2l_state_delete_prefix(state, LEGS, id, 32, &count);
}

int p2l_trade_legs_delete(struct p2l_state *state, const uint8_t id[32])
{
    struct p2l_cached_instruction *cached = p2l_trade_cache_find(state, id);
    struct p2l_trade_write write;
    uint64_t count;
    if (cached == nullptr && open_instruction(state, LEGS, id, &cached, &write) != P2L_OK)
        return P2L_NO_MEMORY;
    if (cached == nullptr)
        return p2l_state_delete_prefix(state, LEGS, id, 32, &count);
    cached->member.leg_count = 0;
    return P2L_OK;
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
    cursor->loose_key.data = nullptr;
}

static void advance_instructions(struct p2l_trade_cursor *cursor)
{
    if (!p2l_cursor_next(&cursor->instructions, &cursor->id, &cursor->pointer))
        cursor->id.data = nullptr;
}

/* The identifier before this one; nullptr if there is none. */
static const uint8_t *previous_id(const uint8_t id[32], uint8_t previous[32])
{
    memcpy(previous, id, 32);
    for (int at = 31; at >= 0; at--)
        if (previous[at]-- != 0)
            return previous;
    return nullptr;
}

void p2l_trade_cursor_open(struct p2l_trade_cursor *cursor, const struct p2l_state *state, unsigned table,
                           const uint8_t *prefix, size_t prefix_size, const uint8_t *after)
{
    const struct p2l_cached_instruction *cached;
    uint8_t previous[32];
    cursor->state = state;
    cursor->table = table;
    if (table == INSTRUCTIONS) {
        p2l_cursor_open(&cursor->loose, state, table, prefix, prefix_size, after);
        return;
    }
    P2L_ASSERT(prefix_size >= 32 || p2l_trade_cache_at(state, 0) == nullptr);
    if ((cursor->prefix_size = prefix_size) > 0)
        memcpy(cursor->prefix, prefix, prefix_size);
    if ((cursor->has_after = after != nullptr))
        memcpy(cursor->after, after, p2l_state_width(state, table));
    cursor->next = cursor->count = 0;
    if (prefix_size >= 32 && (cached = p2l_trade_cache_find(state, prefix)) != nullptr) {
        cursor->member = &cached->member;
        cursor->count = p2l_member_count_rows(cursor->member, table);
        cursor->id.data = cursor->loose_key.data = nullptr;
        return;
    }
    cursor->member = &cursor->stored;
    p2l_cursor_open(&cursor->loose, state, table, prefix, prefix_size, after);
    p2l_cursor_open(&cursor->instructions, state, INSTRUCTIONS, prefix, prefix_size < 32 ? prefix_size : 32,
                    after != nullptr ? previous_id(after, previous) : nullptr);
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
            *value = p2l_member_row_at(cursor->member, cursor->table, cursor->next++, cursor->key);
            *key = (struct p2l_span){cursor->key, width};
            if (memcmp(cursor->key, cursor->prefix, cursor->prefix_size) == 0 &&
                (!cursor->has_after || memcmp(cursor->key, cursor->after, width) > 0))
                return 1;
        }
        if (cursor->id.data == nullptr || (cursor->loose_key.data != nullptr && memcmp(cursor->id.data, cursor->loose_key.data, 32) > 0))
            break;
        if (follow_unless_open(cursor->state, cursor->pointer, cursor->id.data, &cursor->stored)) {
            cursor->next = 0;
            cursor->count = p2l_member_count_rows(cursor->member, cursor->table);
        }
        advance_instructions(cursor);
    }
    if (cursor->loose_key.data == nullptr)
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
    struct p2l_span key, was, is; /* the next stored difference; the key's data is nullptr at the end */
    struct compared {
        struct p2l_trade_cursor cursor;
        struct p2l_span key, value; /* the key's data is nullptr at the end */
        int is_used;
    } sides[2];
};

static int add_id(struct p2l_trade_changes *changes, const uint8_t *id)
{
    if (changes->after_key != nullptr && memcmp(id, changes->after_key, 32) < 0)
        return 1;
    if (changes->count == changes->capacity) {
        const size_t capacity = 2 * changes->capacity + 256;
        void *memory = p2l_reallocate((void *)changes->ids, capacity * sizeof *changes->ids);
        if (memory == nullptr)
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
        p2l_cursor_open(&changes->stored[i], changes->states[i], table, nullptr, 0, after_key);
}

static int list_ids(struct p2l_trade_changes *changes, unsigned table)
{
    struct p2l_span key, was, is;
    int is_listed = 1;
    open_stored(changes, table, nullptr);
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
    changes->key.data = nullptr;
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
    if (changes == nullptr)
        return nullptr;
    changes->states[0] = before;
    changes->states[1] = after;
    changes->table = table;
    changes->after_key = after_key;
    changes->ids = nullptr;
    changes->next = changes->count = changes->capacity = 0;
    for (int i = 0; i < 2; i++) {
        changes->sides[i].key.data = nullptr;
        changes->sides[i].is_used = 0;
    }
    if (p2l_trade_records_may_differ(before, after) &&
        !(list_ids(changes, INSTRUCTIONS) && list_ids(changes, LEGS) && list_ids(changes, AFFIRMATIONS))) {
        p2l_trade_changes_close(changes);
        return nullptr;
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
    static const struct p2l_span NONE = {nullptr, 0};
    for (;;) {
        int order;
        for (int i = 0; i < 2; i++) {
            if (sides[i].is_used && !p2l_trade_cursor_next(&sides[i].cursor, &sides[i].key, &sides[i].value))
                sides[i].key.data = nullptr;
            sides[i].is_used = 0;
        }
        if (sides[0].key.data == nullptr && sides[1].key.data == nullptr)
            return 0;
        order = sides[0].key.data == nullptr   ? 1
                : sides[1].key.data == nullptr ? -1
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
        const uint8_t *id = changes->next < changes->count ? changes->ids[changes->next] : nullptr;
        if (id == nullptr || (changes->key.data != nullptr && memcmp(id, changes->key.data, 32) > 0)) {
            if (changes->key.data == nullptr)
                return 0;
            *key = changes->key;
            *was = changes->was;
            *is = changes->is;
            advance_stored(changes);
            return 1;
        }
        while (changes->next < changes->count && memcmp(changes->ids[changes->next], id, 32) == 0)
            changes->next++;
        while (changes->key.data != nullptr && memcmp(changes->key.data, id, 32) == 0)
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
    if (changes != nullptr)
        free((void *)changes->ids);
    free(changes);
}
