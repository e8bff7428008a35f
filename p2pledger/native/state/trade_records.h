/* The stored form of a trade (trade_records.c; docs/reference/protocol/trade-record.md). The reference is
 * _reference/trade_records.py.
 *
 * A *record* is one row of LEGS with all rows of a trade's instructions, its *members*. In INSTRUCTIONS, a member has only
 * a *pointer* with the record's number. Rows that stand under their own keys are *loose*. A write *opens* a member: its legs
 * and affirmations become loose, and its own row waits in AFFIRMATIONS under its `open_key`. The record and the pointer
 * stay as they are until p2l_trades_pack, so spans into a record remain valid for the whole block. Most of these loose rows
 * never reach the tree (trade_cache.h). */

#ifndef P2L_TRADE_RECORDS_H
#define P2L_TRADE_RECORDS_H

#include "internal.h"
#include "generated/numbers.h"

enum { P2L_MEMBERS_MAX = 6, P2L_MEMBER_LEGS_MAX = 16, P2L_MEMBER_AFFIRMATIONS_MAX = 18, P2L_MEMBER_ROW_MAX = 2048 };
enum {
    P2L_PIECE_MAX = 127,
    P2L_MEMBER_MAX = 33 + 2 + (1 + P2L_PIECE_MAX) * P2L_MEMBER_LEGS_MAX + (34 + P2L_PIECE_MAX) * P2L_MEMBER_AFFIRMATIONS_MAX +
                     2 * P2L_MEMBER_ROW_MAX,
    P2L_RECORD_HEAD_MAX = 2 + 3,
};

struct p2l_member {
    const uint8_t *id;
    size_t leg_count, affirmation_count;
    struct p2l_span body; /* of its record */
    size_t row_at;        /* where the pieces of its instruction row begin */
    struct p2l_span legs[P2L_MEMBER_LEGS_MAX];
    struct p2l_member_affirmation {
        const uint8_t *account;
        struct p2l_span row;
    } affirmations[P2L_MEMBER_AFFIRMATIONS_MAX];
};

struct p2l_trade_record {
    size_t count;
    struct p2l_member members[P2L_MEMBERS_MAX];
};

/* A missing or malformed record has no members. */
void p2l_trade_record_read(struct p2l_span row, struct p2l_trade_record *record);
/* nullptr if the record has no such member. */
const struct p2l_member *p2l_trade_record_member(const struct p2l_trade_record *record, const uint8_t id[32]);
/* Like an assignment, but it leaves out the unused legs and affirmations. */
void p2l_member_copy(struct p2l_member *copy, const struct p2l_member *member);
/* Joins a member's instruction row in the buffer. */
struct p2l_span p2l_member_row(const struct p2l_member *member, uint8_t buffer[P2L_MEMBER_ROW_MAX]);

/* The number of a member's rows in LEGS or AFFIRMATIONS, and one of them with its key. */
static inline size_t p2l_member_count_rows(const struct p2l_member *member, unsigned table)
{
    return table == LEGS ? member->leg_count : member->affirmation_count;
}
struct p2l_span p2l_member_row_at(const struct p2l_member *member, unsigned table, size_t index, uint8_t key[64]);
/* Writes these rows into the tree, and `row` under the open key unless its data is nullptr. P2L_OK or P2L_NO_MEMORY. */
int p2l_member_put_loose(struct p2l_state *state, const struct p2l_member *member, struct p2l_span row);

/* Whether a record can hold this leg or affirmation. */
static inline int p2l_is_piece(struct p2l_span row)
{
    return row.size > 0 && row.size <= P2L_PIECE_MAX;
}

/* Set `size` to 0, add the members in the order of their identifiers, and finish to get the stored row. */
struct p2l_record_writer {
    size_t size; /* of the body */
    uint8_t bytes[P2L_RECORD_HEAD_MAX + P2L_MEMBERS_MAX * P2L_MEMBER_MAX + 16]; /* A search reads past the body's end. */
};
void p2l_record_writer_add(struct p2l_record_writer *writer, const struct p2l_member *member, struct p2l_span row);
struct p2l_span p2l_record_writer_finish(struct p2l_record_writer *writer);

/* The number in a stored row of INSTRUCTIONS; 0 if that is no pointer. */
uint64_t p2l_pointer_number(struct p2l_span row);
/* Whether a stored row of INSTRUCTIONS points to a record with this member. */
int p2l_pointer_follow(const struct p2l_state *state, struct p2l_span row, const uint8_t id[32], struct p2l_member *member);

/* The length of the common prefix of the records (LEGS) or open members (AFFIRMATIONS) with such a key; 0 for a loose row. */
size_t p2l_reserved_prefix_size(unsigned table, const uint8_t *key);
/* Returns `key`. */
const uint8_t *p2l_trade_record_key(uint64_t number, uint8_t key[36]);
void p2l_open_key(const uint8_t id[32], uint8_t key[64]);
/* Whether the three tables have the protocol's key widths. Otherwise they are ordinary tables. */
int p2l_has_trade_tables(const struct p2l_state *state);
/* The number of the newest record; 0 if there has never been one. */
uint64_t p2l_last_trade_number(const struct p2l_state *state);
int p2l_last_trade_number_put(struct p2l_state *state, uint64_t number);
/* Whether the state has ever had a record. */
int p2l_has_trade_records(const struct p2l_state *state);

/* Ends a block (trade_packing.c): writes the open members, and the instructions that `parent` lacks, into records. Rows that
 * were loose in `parent` stay loose. P2L_OK or P2L_NO_MEMORY. */
int p2l_trades_pack(struct p2l_state *state, const struct p2l_state *parent);

#endif
