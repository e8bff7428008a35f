/* One book during an operation or a task (matching.c), as OrderBook in market/features/exchange/matching.py.
 *
 * A function that returns 0 leaves the operation or task to Python. */

#ifndef P2L_EXCHANGE_MATCHING_H
#define P2L_EXCHANGE_MATCHING_H

#include "exchange/exchange.h"

/* The ticker changes here, and is written by p2l_book_store. */
struct p2l_book {
    struct p2l_dealings *dealings;
    const struct p2l_listing *listing;
    const struct p2l_book_terms *terms;
    struct p2l_ticker ticker;
    int is_changed;
};

/* Valid until another book is asked for; nullptr if there is no such book, or it cannot be read. */
const struct p2l_listing *p2l_listing_find(struct p2l_exchange *exchange, const uint8_t id[32]);
int p2l_book_open(struct p2l_exchange *exchange, const uint8_t id[32], struct p2l_book *book);
int p2l_book_store(struct p2l_book *book);

static inline const uint8_t *p2l_reserved_asset(const struct p2l_book_terms *terms, uint64_t side)
{
    return side == SIDE_BUY ? terms->money : terms->security;
}

/* The first place of a side's queue after a position, or of all with nullptr: 1, 0 if there is none, -1 if it cannot be read. */
struct p2l_queued {
    uint8_t id[32], position[P2L_POSITION];
    uint64_t price;
};
int p2l_book_best(const struct p2l_book *book, uint64_t side, const uint8_t *after, struct p2l_queued *queued);
int p2l_book_is_crossed(const struct p2l_book *book);

/* Whether no flag of the book's assets, and none that concerns the order's reserve, keeps it from the core. It must agree with
 * OrderBook.note_flags. p2l_move checks what the order receives. */
int p2l_book_is_usual(const struct p2l_book *book, const struct p2l_order *order);
/* Whether the core may move the units of an order that was read from the state. Every such order passes this before it changes. */
int p2l_book_accepts(const struct p2l_book *book, const struct p2l_order *order);
/* Reads an open order that passes p2l_book_accepts. */
int p2l_book_load(const struct p2l_book *book, const uint8_t id[32], struct p2l_order *order);

/* Reserves the money or units of a usual incoming order. P2L_REASON_OK, the reason of a refusal, or P2L_UNDECIDED. */
int p2l_book_add(struct p2l_book *book, const struct p2l_order *order);
/* Writes the rows of an incoming order that stays open. */
int p2l_book_rest(struct p2l_book *book, struct p2l_order *order);
int p2l_book_finish(struct p2l_book *book, struct p2l_order *order, uint64_t status, int reason, const char *rule);

/* Whether the book's session ended at least `ago_ms` ago, even if its timetable has not caught up. */
static inline int p2l_is_past_close(const struct p2l_book *book, uint64_t ago_ms)
{
    const uint64_t closes_ms = book->terms->closes_ms, time_ms = book->dealings->time_ms;
    return closes_ms != 0 && closes_ms <= time_ms && time_ms - closes_ms >= ago_ms;
}

static inline int p2l_has_expired(const struct p2l_book *book, uint64_t expires_ms)
{
    return expires_ms != 0 && expires_ms < book->dealings->time_ms;
}

/* Whether the whole rest of an order may fill at its limit, after its party has bought `bought_before` in the same auction.
 * With 0 it may have recorded a refusal (p2l_decline). */
int p2l_book_may_fill(const struct p2l_book *book, const struct p2l_order *order, uint64_t bought_before);
/* Matches two orders that cross, at the price of an auction or, with 0, of the older one. At least one of them ends. */
int p2l_book_match(struct p2l_book *book, struct p2l_order *one, struct p2l_order *other, uint64_t auction_price);

#endif
