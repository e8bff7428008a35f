/* The rows of order books (rows.c), as in market/features/exchange/rows.py.
 *
 * A reader returns 1, or 0 if the row is not one that the core knows. A writer returns 0 without memory. Rows are copied when
 * they are read, because writes to the tree free what a span points at. */

#ifndef P2L_EXCHANGE_ROWS_H
#define P2L_EXCHANGE_ROWS_H

#include "state/journal.h"
#include "messagepack.h"
#include "generated/numbers.h"

enum { P2L_BOOK_KEY = 81, P2L_POSITION = 16, P2L_REFERENCE_MAX = 2 + TRADING_REFERENCE_BYTES };

/* The key of a row under one or two identifiers; `second` may be nullptr. */
void p2l_book_key(uint8_t key[P2L_BOOK_KEY], uint8_t kind, const uint8_t first[32], const uint8_t *second);
/* The key of a level (sequence 0) or of a place in the queue. Its first P2L_SIDE_PREFIX bytes name the side of the book, and the
 * position follows. */
enum { P2L_SIDE_PREFIX = 1 + 32 + 1 };
void p2l_side_key(uint8_t key[P2L_BOOK_KEY], uint8_t kind, const uint8_t book[32], uint64_t side, uint64_t price,
                  uint64_t sequence);
uint64_t p2l_price_in(const uint8_t key[P2L_BOOK_KEY]);
void p2l_finished_key(uint8_t key[P2L_BOOK_KEY], uint64_t time_ms, unsigned days_before, const uint8_t id[32]);
void p2l_reserve_key(uint8_t key[80], const uint8_t asset[16], const uint8_t account[32], const uint8_t id[32]);

/* The fields of BookRow that matching needs. The core never changes this row. */
struct p2l_book_terms {
    uint8_t id[32], venue[32], security[16], money[16];
    uint64_t tick, lot, buy_lot, tick_value, lowest, highest, reference_price, auction_rule, phase, price_limit;
    uint64_t next_ms, closes_ms;
    int members_only, is_halted, must_close;
};
int p2l_book_terms_read(const struct p2l_state *state, const uint8_t id[32], struct p2l_book_terms *terms);
static_assert(USUAL_ORDER_VALUE_BITS == 64, "an order is unusual exactly if its value overflows");
/* The money for a quantity at a price; 0 if it exceeds 64 bits. */
uint64_t p2l_book_value(const struct p2l_book_terms *terms, uint64_t quantity, uint64_t price);

struct p2l_ticker {
    uint64_t sequence, lots[2], trades, volume, turnover, first_price, high_price, low_price, last_price;
};
int p2l_ticker_read(const struct p2l_state *state, const uint8_t book[32], struct p2l_ticker *ticker);
int p2l_ticker_write(struct p2l_journal *journal, const uint8_t book[32], const struct p2l_ticker *ticker);

struct p2l_order {
    uint8_t id[32], book[32], account[32], replaces[32];
    uint64_t side, price, quantity, filled, value, sequence, time_in_force, expires_ms, self_trade, entered_ms;
    int is_by_venue, has_replaced;
    size_t reference_size;
    uint8_t reference[P2L_REFERENCE_MAX]; /* as it is encoded */
    int is_stored;   /* it has its rows. An incoming order gets them only if it comes to rest */
    uint64_t status; /* TRADING_OPEN until it ends */
};
static inline uint64_t p2l_order_rest(const struct p2l_order *order)
{
    return order->quantity - order->filled;
}
int p2l_order_decode(struct p2l_span row, const uint8_t id[32], struct p2l_order *order);
/* 1; 0 if no such order is open; -1 if it cannot be read. */
int p2l_order_read(const struct p2l_state *state, const uint8_t id[32], struct p2l_order *order);
int p2l_order_write(struct p2l_journal *journal, const struct p2l_order *order);
/* The status of an order that ended today or yesterday; TRADING_OPEN if there is none; -1 if it cannot be read. */
int p2l_finished_status(const struct p2l_state *state, uint64_t time_ms, const uint8_t id[32]);
/* `rule` has fewer than 32 bytes. */
int p2l_finished_write(struct p2l_journal *journal, const struct p2l_order *order, int reason, const char *rule,
                       uint64_t time_ms);

/* A row of ORDER_BOOKS that has only numbers, at most 10. They are zero if it is absent. */
int p2l_numbers_read(const struct p2l_state *state, const uint8_t key[P2L_BOOK_KEY], uint64_t *numbers, size_t count);
int p2l_numbers_write(struct p2l_journal *journal, const uint8_t key[P2L_BOOK_KEY], const uint64_t *numbers, size_t count);

struct p2l_front {
    uint8_t after[P2L_POSITION];
    int has_after, is_at_end;
    uint64_t price, left;
};
struct p2l_uncrossing {
    uint64_t stage, round;
    struct p2l_front fronts[2]; /* by side */
    uint64_t low, high, volume, newcomers;
};
/* 1; 0 if the book has no such work; -1 if it cannot be read. */
int p2l_uncrossing_read(const struct p2l_state *state, const uint8_t book[32], struct p2l_uncrossing *work);
int p2l_uncrossing_write(struct p2l_journal *journal, const uint8_t book[32], const struct p2l_uncrossing *work);

/* Both return 0 if the task is parked, which is for Python to handle. */
int p2l_task_schedule(struct p2l_journal *journal, uint64_t time_ms, uint8_t kind, const uint8_t reference[32]);
int p2l_task_unschedule(struct p2l_journal *journal, uint64_t time_ms, uint8_t kind, const uint8_t reference[32]);

#endif
