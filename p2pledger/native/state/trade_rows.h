/* The rows of INSTRUCTIONS, LEGS and AFFIRMATIONS as rules and views see them, whether they are loose or in a record
 * (trade_rows.c). All access to these tables goes through here: p2l_state_get and its kin give the stored rows.
 * The reference is _reference/trade_rows.py. The state must have the three tables (p2l_has_trade_tables). */

#ifndef P2L_TRADE_ROWS_H
#define P2L_TRADE_ROWS_H

#include "state/trade_cache.h"

static inline int p2l_is_trade_table(const struct p2l_state *state, unsigned table)
{
    return (table == INSTRUCTIONS || table == LEGS || table == AFFIRMATIONS) && p2l_has_trade_tables(state);
}

/* Whether an instruction's rows are in a record, and it is not open. */
int p2l_member_find(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *member);
/* As p2l_state_get. Only a row of INSTRUCTIONS may be joined in the buffer, which the other tables do not need. */
int p2l_trade_row_get(const struct p2l_state *state, unsigned table, const uint8_t *key, uint8_t *buffer,
                      struct p2l_span *value);

/* The legs and affirmations of an instruction in a record or in the cache; nullptr if they stand loose in the tree. */
const struct p2l_member *p2l_trade_rows_find(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *buffer);

/* Begins a write, and ends it too if the cache takes the row. The data of `value` is nullptr for a deletion.
 * P2L_OK or P2L_NO_MEMORY, like the functions below. */
struct p2l_trade_write {
    int has_opened;      /* It has opened a member, which changes no row that a reader sees. */
    int is_done;         /* Otherwise the caller writes to the tree. */
    int is_open_row;     /* The row is an open member's own, which stands under p2l_open_key there. */
    struct p2l_span old; /* the former value if it is done; its data is nullptr if there was none */
};
int p2l_trade_write_begin(struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_span value,
                          struct p2l_trade_write *write);
/* Undoes the opening, once the writes since then are undone. */
int p2l_trade_rows_close(struct p2l_state *state, const uint8_t id[32]);
int p2l_trade_row_put(struct p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size);
int p2l_trade_row_delete(struct p2l_state *state, unsigned table, const uint8_t *key, int *found);
int p2l_trade_legs_delete(struct p2l_state *state, const uint8_t id[32]);
/* Deletes an instruction with its legs and affirmations. */
int p2l_trade_rows_delete(struct p2l_state *state, const uint8_t id[32]);

/* As p2l_cursor. A key and its value are valid until the next step. In LEGS and AFFIRMATIONS, a prefix that is shorter than an
 * identifier needs p2l_trade_cache_write_back first. */
struct p2l_trade_cursor {
    const struct p2l_state *state;
    unsigned table;
    uint8_t prefix[64], after[64];
    size_t prefix_size;
    int has_after;
    struct p2l_cursor loose, instructions;
    struct p2l_span loose_key, loose_value, id, pointer; /* the next of each; the key's data is nullptr at the end */
    const struct p2l_member *member;
    struct p2l_member stored;
    size_t next, count; /* of the member's rows */
    uint8_t key[64], row[P2L_MEMBER_ROW_MAX];
};
void p2l_trade_cursor_open(struct p2l_trade_cursor *cursor, const struct p2l_state *state, unsigned table,
                           const uint8_t *prefix, size_t prefix_size, const uint8_t *after);
int p2l_trade_cursor_next(struct p2l_trade_cursor *cursor, struct p2l_span *key, struct p2l_span *value);

/* As p2l_cursors_differ, for the keys above `after_key`, which may be nullptr. Opening returns nullptr without memory. It takes time
 * in proportion to all changed records, because these are not in the order of their members. */
struct p2l_trade_changes;
struct p2l_trade_changes *p2l_trade_changes_open(const struct p2l_state *before, const struct p2l_state *after,
                                                 unsigned table, const uint8_t *after_key);
int p2l_trade_changes_next(struct p2l_trade_changes *changes, struct p2l_span *key, struct p2l_span *was, struct p2l_span *is);
void p2l_trade_changes_close(struct p2l_trade_changes *changes);
/* Whether the stored rows of one table may hide a change of another one. All three then count as changed. */
int p2l_trade_records_may_differ(const struct p2l_state *before, const struct p2l_state *after);

#endif
