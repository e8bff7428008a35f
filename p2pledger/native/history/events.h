/* The events of a block's everyday business, for the index: transfers, instructions and trading orders.
 *
 * market/history/ defines the result, and does whatever is left here. events.c writes the journal (packed.py), movement_events.c
 * follows causes.py, order_events.c follows exchange/executions.py and causes.py, and instruction_events.c follows statuses.py and
 * marks.py. Nothing here allocates. */

#ifndef P2L_HISTORY_EVENTS_H
#define P2L_HISTORY_EVENTS_H

#include "generated/numbers.h"
#include "history/records.h"
#include "messagepack.h"

/* A movement of either kind that execution reports. `number` is that of its transaction from 1, or 0 for a scheduled task. */
struct p2l_move {
    uint32_t number, sequence;
    const uint8_t *reported; /* its P2L_MOVED bytes; nullptr if it was read from the transaction */
    const uint8_t *source, *target;
    uint8_t operation, left, came, has_reference; /* `left` and `came` are buckets */
    uint8_t asset[16], reference[32];
    uint64_t amount;
    struct p2l_span payment_reference;
    int is_done; /* it has its event */
};
/* Both append to `moves` and return the new count. `first` transactions precede these; it is negative for scheduled tasks. */
size_t p2l_moves_of_columns(const struct p2l_columns *columns, const uint8_t *codes, int64_t first, struct p2l_move *moves,
                            size_t count);
size_t p2l_moves_of_report(struct p2l_span moved, int64_t first, struct p2l_move *moves, size_t count);
/* At least as many as p2l_moves_of_columns appends. */
size_t p2l_moves_bound(const struct p2l_columns *columns);

/* A transaction wrote a row with this key, or moved units for it. */
struct p2l_touch {
    const uint8_t *key;
    uint32_t number;
    int wrote_instruction;
};
size_t p2l_touches_of_report(struct p2l_span written, int64_t first, struct p2l_touch *touches, size_t count);
size_t p2l_touches_of_moves(const struct p2l_move *moves, size_t move_count, struct p2l_touch *touches, size_t count);

struct p2l_known_order {
    const uint8_t *id, *book, *account;
    struct p2l_span reference, replaces, rule;
    uint64_t side, price, quantity, filled, value, sequence, time_in_force, expires_ms, status, reason;
    uint8_t is_by_venue; /* as it is encoded */
};

struct p2l_changed_table {
    unsigned table;
    struct p2l_span records;
    const uint8_t *skipped; /* a flag for each first byte of a key */
};

struct p2l_events {
    const struct p2l_state *before, *after;
    uint64_t height, time_ms;
    struct p2l_move *moves;
    size_t move_count;
    struct p2l_touch *touches;
    size_t touch_count;
    struct p2l_span noted;   /* the sorted identifiers on which rules have left a Note */
    struct p2l_span own[3];  /* the changes of INSTRUCTIONS, LEGS and AFFIRMATIONS */
    const struct p2l_changed_table *searched; /* tables whose rows may name instructions */
    size_t searched_count;
    struct p2l_known_order *orders; /* room for two for each move */
    uint32_t *order_slots;          /* a power of two, more than that */
    size_t order_count, slot_count;
    struct p2l_out journal, postings, marks;
    struct p2l_out other_instructions; /* of each, its position among the changes and its last writer, 4 bytes each */
};
/* 1, with the moves in the order of execution; or 0 if the whole block is left to the caller. It may be repeated. */
int p2l_block_events(struct p2l_events *events);

/* Between the files ---------------------------------------------------------------------------------------------- */

enum { P2L_IN_TABLE = 0xffff00, P2L_CAUSE_TEXT_MAX = 100, P2L_ISIN = 12 };

/* An event while it is encoded. The longest is a fill's movement, with two causes. */
struct p2l_event {
    size_t size;
    uint8_t data[1024];
};
static inline void p2l_event_byte(struct p2l_event *event, uint8_t byte)
{
    event->data[event->size++] = byte;
}
static inline void p2l_event_number(struct p2l_event *event, uint64_t number)
{
    event->size += p2l_write_uint(event->data + event->size, number);
}
/* Empty if `bytes` is nullptr. */
void p2l_event_bytes(struct p2l_event *event, const uint8_t *bytes, size_t size);
/* Of at most P2L_CAUSE_TEXT_MAX bytes. */
void p2l_event_text(struct p2l_event *event, struct p2l_span text);
static inline struct p2l_span p2l_word(const char *word)
{
    return (struct p2l_span){(const uint8_t *)word, strlen(word)};
}

/* Appends an event to the journal, and returns its offset. */
uint32_t p2l_events_add(struct p2l_events *events, const struct p2l_event *event);
void p2l_events_post_to_account(struct p2l_events *events, const uint8_t account[32], uint32_t number, uint32_t sequence,
                                uint32_t offset);
/* It does nothing for an asset whose code is shorter than an ISIN. */
void p2l_events_post_to_security(struct p2l_events *events, const uint8_t asset[16], uint32_t number, uint32_t sequence,
                                 uint32_t offset);
void p2l_events_post_to_stream(struct p2l_events *events, char kind, const uint8_t *name, size_t size, uint32_t sequence,
                               uint32_t offset);
void p2l_events_mark(struct p2l_events *events, const uint8_t mark[8], uint32_t number);

/* The event of a move: begin it, encode the business cause for its source and then for a different target, and end it. */
void p2l_move_begin(struct p2l_event *event, const struct p2l_move *move);
void p2l_move_end(struct p2l_events *events, const struct p2l_event *event, struct p2l_move *move);
/* nullptr stands for the move's reference as the subject, and for its other account as the counterparty. */
void p2l_event_cause(struct p2l_event *event, const char *cause, struct p2l_span reference, struct p2l_span detail,
                     const uint8_t *subject, const struct p2l_span *counterparty);
static inline int p2l_move_stays(const struct p2l_move *move)
{
    return move->source != nullptr && move->target != nullptr && memcmp(move->source, move->target, 32) == 0;
}

/* The next field as a text or as bytes. */
int p2l_span_read(struct p2l_reader *reader, int is_text, size_t most, struct p2l_span *span);
/* 1 or 0; -1 if the asset cannot be read. */
int p2l_is_money(const struct p2l_state *state, const uint8_t asset[16]);
struct p2l_instruction;
int p2l_reference_of(const struct p2l_instruction *row, struct p2l_span *reference);
/* Loads the paths to two rows of a table for each instruction, many at a time so that their cache misses overlap. Their keys go on
 * with zeros, and with zeros and `other` at offset `at`. If `other` is 0, there is one row. */
enum { P2L_AHEAD = 32 };
void p2l_load_ahead(const struct p2l_state *state, unsigned table, const uint8_t *const *ids, size_t count, size_t at,
                    uint8_t other);

void p2l_movement_events(struct p2l_events *events);
int p2l_order_events(struct p2l_events *events);
int p2l_instruction_events(struct p2l_events *events);

#endif
