/* The exchange in the bulk path, by the rules of market/features/exchange/. orders.c enters and cancels trading orders,
 * uncrossing.c runs the scheduled tasks, and both use matching.c and rows.c. prefetch.c only saves time.
 *
 * The core decides ordinary business, and the refusals that belong to it: a cancellation that comes too late, a closed or busy
 * book, a wrong tick, lot or price, too little money, a holder rule, permission or trust limit at entry, a fill-or-kill order that
 * does not fill. It leaves the rest to Python, above all a resting order that a rule stops. The caller then rolls back the journal
 * and the books. */

#ifndef P2L_EXCHANGE_H
#define P2L_EXCHANGE_H

#include "exchange/rows.h"
#include "market/trades.h"

/* A book's terms, with the checks that concern all its orders. None of this changes during a bulk execution. */
struct p2l_listing {
    struct p2l_book_terms terms;
    int is_known;
    int is_judged;   /* the core can move both assets */
    int is_ex_dividend; /* a fill brings a market claim */
    int is_watched;  /* an asset has a flag under which even refusals are for Python */
    int is_tradable; /* also, the venue is enabled and not expelled */
};

enum { P2L_LISTINGS_SEEN = 32 };
struct p2l_exchange {
    struct p2l_dealings *dealings;
    uint64_t matches_left; /* of the block's MatchBudget */
    uint64_t effort_left;  /* the matches that the transaction at hand may make without a surcharge */
    int has_begun_work;    /* that transaction has made a book uncross */
    struct p2l_listing seen[P2L_LISTINGS_SEEN];
};

/* EnterTradingOrder or CancelTradingOrder, as it stands in scanned bytes. A cancellation has only `by` and `old`. */
struct p2l_order_operation {
    const uint8_t *by, *salt, *book, *account;
    const uint8_t *old; /* the order that it cancels or replaces, or nullptr */
    uint64_t side, quantity, price, time_in_force, expires_ms, self_trade;
    struct p2l_span reference; /* as it is encoded */
    struct p2l_span text;      /* of the reference */
    uint8_t id[32];            /* set by p2l_order_identify */
};
/* Reads the fields behind the operation's code. */
int p2l_order_operation_read(struct p2l_reader *reader, uint64_t code, struct p2l_order_operation *operation);
void p2l_order_identify(struct p2l_order_operation *operation);
/* Loads the rows of these operations into the processor's caches (prefetch.c). */
void p2l_orders_prefetch(struct p2l_exchange *exchange, const struct p2l_order_operation *const *operations, size_t count);

/* Both return P2L_REASON_OK, the reason of a refusal, or P2L_UNDECIDED. */
int p2l_order_enter(struct p2l_exchange *exchange, const struct p2l_order_operation *operation);
int p2l_order_cancel(struct p2l_exchange *exchange, const struct p2l_order_operation *operation);

/* The scheduled tasks. Both return their cost, or 0 if they are for Python. */
uint64_t p2l_order_expire(struct p2l_exchange *exchange, const uint8_t id[32]);
uint64_t p2l_book_uncross(struct p2l_exchange *exchange, const uint8_t id[32]);

#endif
