/* Brings the rows that a window of trading operations will need into the processor's caches.
 *
 * An order has rows in five subtrees, and in a large book nearly every step of their paths waits for memory. Walking many paths
 * together overlaps these waits. The first round follows the keys that the operations name, and those of the best orders that
 * they may meet. The second follows the other rows of the orders that the first one found.
 *
 * This is only a guess at what will be read: it changes no result. */

#include "exchange/matching.h"

enum { SOME = 16, KEYS_MAX = 11 * SOME };

struct keys {
    size_t count;
    struct p2l_search searches[KEYS_MAX];
    uint8_t bytes[KEYS_MAX][P2L_BOOK_KEY];
};

struct prefetch {
    struct p2l_exchange *exchange;
    struct keys resting, rows, reserves;
    /* For each cached listing and side: the best order that no operation has claimed yet. */
    struct head {
        int is_read, is_there;
        struct p2l_queued queued;
    } heads[P2L_LISTINGS_SEEN][2];
};

static uint8_t *next_key(struct keys *keys)
{
    keys->searches[keys->count].key = keys->bytes[keys->count];
    return keys->bytes[keys->count++];
}

static void add_resting(struct prefetch *prefetch, const uint8_t id[32])
{
    p2l_book_key(next_key(&prefetch->resting), EXCHANGE_OPEN, id, nullptr);
    p2l_finished_key(next_key(&prefetch->rows), prefetch->exchange->dealings->time_ms, 0, id);
}

static void add_place(struct prefetch *prefetch, const struct p2l_book_terms *terms, const uint8_t *id,
                      const uint8_t *account, uint64_t side, uint64_t price, uint64_t sequence)
{
    p2l_side_key(next_key(&prefetch->rows), EXCHANGE_LEVEL, terms->id, side, price, 0);
    p2l_side_key(next_key(&prefetch->rows), EXCHANGE_QUEUED, terms->id, side, price, sequence);
    p2l_reserve_key(next_key(&prefetch->reserves), p2l_reserved_asset(terms, side), account, id);
}

/* Claims the best order that an incoming one would meet. 0 if it does not cross. */
static int add_counterpart(struct prefetch *prefetch, const struct p2l_listing *listing,
                           const struct p2l_order_operation *operation)
{
    const struct p2l_book book = {.dealings = prefetch->exchange->dealings, .listing = listing, .terms = &listing->terms};
    struct head *head = &prefetch->heads[listing - prefetch->exchange->seen][!operation->side];
    const uint64_t price = operation->price;
    if (!head->is_read)
        head->is_there = p2l_book_best(&book, !operation->side, nullptr, &head->queued) > 0;
    head->is_read = 1;
    if (!head->is_there ||
        (price != 0 && (operation->side == SIDE_BUY ? head->queued.price > price : head->queued.price < price)))
        return 0;
    add_resting(prefetch, head->queued.id);
    head->is_there = p2l_book_best(&book, !operation->side, head->queued.position, &head->queued) > 0;
    return 1;
}

static void add_operation(struct prefetch *prefetch, const struct p2l_order_operation *operation)
{
    const struct p2l_listing *listing = operation->book != nullptr ? p2l_listing_find(prefetch->exchange, operation->book) : nullptr;
    if (operation->old != nullptr)
        add_resting(prefetch, operation->old);
    if (listing == nullptr)
        return;
    p2l_book_key(next_key(&prefetch->rows), EXCHANGE_OPEN, operation->id, nullptr);
    for (unsigned days_before = 0; days_before < 2; days_before++)
        p2l_finished_key(next_key(&prefetch->rows), prefetch->exchange->dealings->time_ms, days_before, operation->id);
    if (!add_counterpart(prefetch, listing, operation) || listing->terms.phase != BOOK_CONTINUOUS)
        add_place(prefetch, &listing->terms, operation->id, operation->account, operation->side, operation->price,
                  UINT64_MAX);
}

/* An operation names at most 2 resting orders, 3 reserves and 11 other rows. */
static void prefetch_some(struct prefetch *prefetch, const struct p2l_order_operation *const *operations, size_t count)
{
    const struct p2l_state *state = prefetch->exchange->dealings->journal.state;
    prefetch->resting.count = prefetch->rows.count = prefetch->reserves.count = 0;
    for (size_t i = 0; i < count; i++)
        add_operation(prefetch, operations[i]);
    p2l_state_prefetch(state, ORDER_BOOKS, prefetch->resting.searches, prefetch->resting.count);
    for (size_t i = 0; i < prefetch->resting.count; i++) {
        const struct p2l_search *found = &prefetch->resting.searches[i];
        const struct p2l_listing *listing;
        struct p2l_order order;
        if (found->value.data != nullptr && p2l_order_decode(found->value, found->key + 1, &order) &&
            (listing = p2l_listing_find(prefetch->exchange, order.book)) != nullptr)
            add_place(prefetch, &listing->terms, order.id, order.account, order.side, order.price, order.sequence);
    }
    p2l_state_prefetch(state, ORDER_BOOKS, prefetch->rows.searches, prefetch->rows.count);
    p2l_state_prefetch(state, ENCUMBRANCES, prefetch->reserves.searches, prefetch->reserves.count);
    /* The key of a reserve begins with that of its holding. */
    p2l_state_prefetch(state, HOLDINGS, prefetch->reserves.searches, prefetch->reserves.count);
}

void p2l_orders_prefetch(struct p2l_exchange *exchange, const struct p2l_order_operation *const *operations, size_t count)
{
    struct prefetch prefetch;
    prefetch.exchange = exchange;
    memset(prefetch.heads, 0, sizeof prefetch.heads);
    for (size_t at = 0; at < count; at += SOME)
        prefetch_some(&prefetch, operations + at, count - at < SOME ? count - at : SOME);
}
