/* The scheduled tasks of the exchange: expiry, and the stages of market/features/exchange/uncrossing.py with the price
 * search of auction_price.py.
 *
 * A page of steps is done wholly here or wholly in Python. The two steps that change the book's own row are Python's: the halt
 * for an obstacle, and the new reference price at the close. A function that returns 0 leaves the page to Python. */

#include "exchange/matching.h"

#include "generated/reasons.h"

enum { NO_STAGE = STAGE_CLOSING + 1 }; /* no work is left */

static void begin(struct p2l_uncrossing *work, uint64_t stage, uint64_t round)
{
    *work = (struct p2l_uncrossing){.stage = stage, .round = round};
}

/* Copies the key of the book's first row of a kind; 0 if there is none. */
static int first_key(const struct p2l_book *book, uint8_t kind, uint8_t key[P2L_BOOK_KEY])
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    p2l_book_key(key, kind, book->terms->id, nullptr);
    p2l_cursor_open(&cursor, book->dealings->journal.state, ORDER_BOOKS, key, 1 + 32, nullptr);
    if (!p2l_cursor_next(&cursor, &found, &row))
        return 0;
    memcpy(key, found.data, P2L_BOOK_KEY);
    return 1;
}

/* The work that the book needs in its present phase. */
static uint64_t next_stage(const struct p2l_book *book)
{
    const struct p2l_book_terms *terms = book->terms;
    uint8_t key[P2L_BOOK_KEY];
    if ((terms->phase == BOOK_CONTINUOUS || terms->phase == BOOK_BATCH) && !terms->is_halted && p2l_book_is_crossed(book))
        return STAGE_PRICING;
    if (terms->phase != BOOK_CALL && terms->phase != BOOK_LOCKED_CALL && first_key(book, EXCHANGE_IMMEDIATE, key))
        return STAGE_CLEARING;
    return terms->must_close ? STAGE_CLOSING : NO_STAGE;
}

static int next_queued(const struct p2l_book *book, const struct p2l_uncrossing *work, uint64_t side,
                       struct p2l_queued *queued)
{
    const struct p2l_front *front = &work->fronts[side];
    return p2l_book_best(book, side, front->has_after ? front->after : nullptr, queued);
}

static struct p2l_front front_at(const struct p2l_queued *queued, uint64_t price, uint64_t left)
{
    struct p2l_front front = {.has_after = 1, .price = price, .left = left};
    memcpy(front.after, queued->position, P2L_POSITION);
    return front;
}

/* Pricing ------------------------------------------------------------------------------------------------------- */

static int needs_order(const struct p2l_front *front)
{
    return front->left == 0 && !front->is_at_end;
}

static int is_searching(const struct p2l_uncrossing *work)
{
    return needs_order(&work->fronts[SIDE_BUY]) || needs_order(&work->fronts[SIDE_SELL]);
}

static void offset(struct p2l_uncrossing *work)
{
    struct p2l_front *bid = &work->fronts[SIDE_BUY], *ask = &work->fronts[SIDE_SELL];
    const uint64_t quantity = bid->left < ask->left ? bid->left : ask->left;
    if (quantity != 0 && bid->price >= ask->price) {
        work->low = ask->price;
        work->high = bid->price;
        work->volume += quantity; /* at most the units of all asks, which are reserved */
    } else if (work->volume != 0) {
        if (bid->price > work->low)
            work->low = bid->price;
        if (ask->price != 0 && ask->price < work->high)
            work->high = ask->price;
        if (bid->price != work->low || work->low >= work->high || work->high != ask->price)
            return;
    } else {
        return;
    }
    bid->left -= quantity;
    ask->left -= quantity;
}

static uint64_t distance(uint64_t one, uint64_t other)
{
    return one > other ? one - other : other - one;
}

static uint64_t price_of(const struct p2l_book *book, const struct p2l_uncrossing *work)
{
    const uint64_t low = work->low, high = work->high, tick = book->terms->tick;
    const uint64_t reference = book->ticker.last_price != 0 ? book->ticker.last_price : book->terms->reference_price;
    if (low == high || work->fronts[SIDE_BUY].price == low)
        return high;
    if (work->fronts[SIDE_SELL].price == high)
        return low;
    if (book->terms->auction_rule == AUCTION_SHANGHAI) /* the midpoint, rounded half up, without overflow */
        return (low / tick / 2 + high / tick / 2 + ((low / tick | high / tick) & 1)) * tick;
    return reference != 0 && distance(reference, low) < distance(reference, high) ? low : high;
}

/* Counts a buyer that would be a new holder under a limit on their number. */
static int count_newcomer(const struct p2l_book *book, struct p2l_uncrossing *work, const uint8_t *party)
{
    struct p2l_dealings *dealings = book->dealings;
    struct p2l_asset *security = p2l_asset_find(dealings->assets, dealings->journal.state, book->terms->security);
    if (!(security->flags & ASSET_HOLDERS))
        return 1;
    return p2l_asset_rules(security, dealings->conditions) != nullptr &&
           p2l_holders_count_newcomer(&security->rules, dealings->books, dealings->journal.state, party, &work->newcomers);
}

enum { ROUND, BID_PRICE, ASK_PRICE, BID_QUANTITY, INTEREST_FIELDS };

static int read_interest(const struct p2l_state *state, const uint8_t *key, uint64_t round, uint64_t interest[INTEREST_FIELDS])
{
    if (!p2l_numbers_read(state, key, interest, INTEREST_FIELDS))
        return 0;
    if (interest[ROUND] != round)
        memset(interest, 0, INTEREST_FIELDS * sizeof *interest);
    interest[ROUND] = round;
    return 1;
}

/* Counts an order in its party's interest, or ends it. A sub-account has its own prices, and adds to its customer's quantity. */
static int screen(struct p2l_book *book, struct p2l_uncrossing *work, struct p2l_order *order)
{
    struct p2l_journal *journal = &book->dealings->journal;
    const int is_bid = order->side == SIDE_BUY, own_price = is_bid ? BID_PRICE : ASK_PRICE;
    uint64_t interest[INTEREST_FIELDS], of_customer[INTEREST_FIELDS], *total = interest;
    uint8_t key[P2L_BOOK_KEY], customer_key[P2L_BOOK_KEY];
    int is_sub_account;
    const uint8_t *party;
    if (p2l_has_expired(book, order->expires_ms))
        return p2l_book_finish(book, order, TRADING_EXPIRED, P2L_REASON_OK, "");
    if (!p2l_beneficial_owner_of(journal->state, order->account, &party))
        return 0;
    is_sub_account = party != order->account && p2l_customer_of(journal->state, order->account) != nullptr;
    p2l_book_key(key, EXCHANGE_INTEREST, order->book, is_sub_account ? order->account : party);
    if (!read_interest(journal->state, key, work->round, interest))
        return 0;
    if (is_sub_account && is_bid) {
        total = of_customer;
        p2l_book_key(customer_key, EXCHANGE_INTEREST, order->book, party);
        if (!read_interest(journal->state, customer_key, work->round, total))
            return 0;
    }
    if (is_bid ? interest[ASK_PRICE] != 0 && interest[ASK_PRICE] <= order->price : interest[BID_PRICE] >= order->price)
        return p2l_book_finish(book, order, TRADING_CANCELLED, P2L_REASON_SELF_TRADE, "");
    if (!p2l_book_may_fill(book, order, is_bid ? total[BID_QUANTITY] : 0) ||
        (is_bid && total[BID_QUANTITY] == 0 && !count_newcomer(book, work, party)))
        return 0;
    if (interest[own_price] == 0)
        interest[own_price] = order->price;
    if (is_bid)
        total[BID_QUANTITY] = p2l_saturating_add(total[BID_QUANTITY], p2l_order_rest(order));
    return p2l_numbers_write(journal, key, interest, INTEREST_FIELDS) &&
           (total == interest || p2l_numbers_write(journal, customer_key, total, INTEREST_FIELDS));
}

static int step_pricing(struct p2l_book *book, struct p2l_uncrossing *work)
{
    const uint64_t side = needs_order(&work->fronts[SIDE_BUY]) ? SIDE_BUY : SIDE_SELL;
    struct p2l_queued queued;
    struct p2l_order order;
    uint64_t price;
    const int found = next_queued(book, work, side, &queued);
    if (found < 0 || (found && !(p2l_book_load(book, queued.id, &order) && screen(book, work, &order))))
        return 0;
    if (found && order.status != TRADING_OPEN)
        return 1;
    work->fronts[side] = found ? front_at(&queued, order.price, p2l_order_rest(&order)) : (struct p2l_front){.is_at_end = 1};
    if (!is_searching(work))
        offset(work);
    if (is_searching(work))
        return 1;
    price = price_of(book, work);
    *work = (struct p2l_uncrossing){.stage = STAGE_FILLING, .round = work->round, .low = price, .high = price,
                                    .volume = work->volume};
    return 1;
}

/* The other stages ---------------------------------------------------------------------------------------------- */

static int step_matching(struct p2l_book *book, struct p2l_uncrossing *work)
{
    struct p2l_queued best_bid, best_ask;
    struct p2l_order bid, ask;
    const int has_bid = p2l_book_best(book, SIDE_BUY, nullptr, &best_bid), has_ask = p2l_book_best(book, SIDE_SELL, nullptr, &best_ask);
    if (has_bid < 0 || has_ask < 0)
        return 0;
    if (!has_bid || !has_ask || best_bid.price < best_ask.price)
        begin(work, STAGE_CLEARING, 1);
    else if (work->stage != STAGE_FILLING || (best_bid.price >= work->low && work->low >= best_ask.price))
        return p2l_book_load(book, best_bid.id, &bid) && p2l_book_load(book, best_ask.id, &ask) &&
               p2l_book_match(book, &bid, &ask, work->low);
    else if (work->round < TRADING_MAX_ROUNDS)
        begin(work, STAGE_PRICING, work->round + 1);
    else
        begin(work, STAGE_MATCHING, 1);
    return 1;
}

static int step_clearing(struct p2l_book *book, struct p2l_uncrossing *work)
{
    struct p2l_journal *journal = &book->dealings->journal;
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_order order;
    int found;
    if (first_key(book, EXCHANGE_INTEREST, key))
        return p2l_journal_delete(journal, ORDER_BOOKS, key);
    if (!first_key(book, EXCHANGE_IMMEDIATE, key)) {
        begin(work, next_stage(book), 1);
        return 1;
    }
    found = p2l_order_read(journal->state, key + 33, &order);
    if (found < 0 || !p2l_journal_delete(journal, ORDER_BOOKS, key))
        return 0;
    /* The identifier of an order that ended days ago may name another one by now. */
    if (!found || memcmp(order.book, book->terms->id, 32) != 0 || order.time_in_force != TIME_IN_FORCE_IOC)
        return 1;
    return p2l_book_accepts(book, &order) && p2l_book_finish(book, &order, TRADING_CANCELLED, P2L_REASON_NOT_FILLED, "");
}

static int step_closing(struct p2l_book *book, struct p2l_uncrossing *work)
{
    const uint64_t side = work->fronts[SIDE_BUY].is_at_end ? SIDE_SELL : SIDE_BUY;
    struct p2l_queued queued;
    struct p2l_order order;
    const int found = next_queued(book, work, side, &queued);
    if (book->terms->must_close || found < 0)
        return 0;
    if (!found) {
        work->fronts[side] = (struct p2l_front){.is_at_end = 1};
        if (side == SIDE_SELL)
            begin(work, next_stage(book), 1);
        return 1;
    }
    work->fronts[side] = front_at(&queued, 0, 0);
    if (p2l_order_read(book->dealings->journal.state, queued.id, &order) != 1)
        return 0;
    if (book->terms->phase == BOOK_DELISTED)
        return p2l_book_accepts(book, &order) &&
               p2l_book_finish(book, &order, TRADING_CANCELLED, P2L_REASON_BOOK_CLOSED, "delisted");
    return order.time_in_force == TIME_IN_FORCE_GTC ||
           (p2l_book_accepts(book, &order) && p2l_book_finish(book, &order, TRADING_EXPIRED, P2L_REASON_OK, ""));
}

static int step(struct p2l_book *book, struct p2l_uncrossing *work)
{
    if (work->stage == STAGE_CLEARING)
        return step_clearing(book, work);
    if (work->stage == STAGE_CLOSING)
        return step_closing(book, work);
    if (book->terms->is_halted || book->terms->phase == BOOK_DELISTED) {
        begin(work, STAGE_CLEARING, 1);
        return 1;
    }
    if (p2l_is_past_close(book, TRADING_AUCTION_GRACE_MS))
        return 0; /* The rule in Python closes the book. */
    return book->listing->is_tradable && (work->stage == STAGE_PRICING ? step_pricing(book, work) : step_matching(book, work));
}

/* Tasks --------------------------------------------------------------------------------------------------------- */

/* Whether the book may have closed without noting it, which the rule in Python then does (phases.py). */
static int lacks_close(const struct p2l_book *book)
{
    const struct p2l_book_terms *terms = book->terms;
    return book->dealings->rules_version >= GATE_DAY_ORDERS_END_WITH_DAY && terms->closes_ms == 0 &&
           (terms->phase == BOOK_CLOSED || (terms->next_ms != 0 && terms->next_ms <= book->dealings->time_ms));
}

uint64_t p2l_book_uncross(struct p2l_exchange *exchange, const uint8_t id[32])
{
    struct p2l_journal *journal = &exchange->dealings->journal;
    struct p2l_book book;
    struct p2l_uncrossing work;
    uint8_t key[P2L_BOOK_KEY];
    uint64_t steps = 0;
    const int found = p2l_uncrossing_read(journal->state, id, &work);
    if (found < 0 || !p2l_book_open(exchange, id, &book) || !book.listing->is_judged || lacks_close(&book))
        return 0;
    if (!found)
        begin(&work, next_stage(&book), 1);
    for (; work.stage != NO_STAGE && steps < TRADING_PAGE_STEPS; steps++)
        if (!step(&book, &work))
            return 0;
    if (!p2l_book_store(&book))
        return 0;
    if (work.stage != NO_STAGE)
        return p2l_uncrossing_write(journal, id, &work) &&
                       p2l_task_schedule(journal, book.dealings->time_ms, DUE_UNCROSS_BOOK, id)
                   ? steps
                   : 0;
    p2l_book_key(key, EXCHANGE_UNCROSSING, id, nullptr);
    return !p2l_journal_delete(journal, ORDER_BOOKS, key) ? 0 : steps > 0 ? steps : 1;
}

uint64_t p2l_order_expire(struct p2l_exchange *exchange, const uint8_t id[32])
{
    struct p2l_book book;
    struct p2l_order order;
    return p2l_order_read(exchange->dealings->journal.state, id, &order) == 1 &&
           p2l_book_open(exchange, order.book, &book) && p2l_has_expired(&book, order.expires_ms) &&
           p2l_book_accepts(&book, &order) && p2l_book_finish(&book, &order, TRADING_EXPIRED, P2L_REASON_OK, "") &&
           p2l_book_store(&book);
}
