/* Price-time matching in one book; see matching.h.
 *
 * The result equals that of the rules in Python, with one shortcut: an incoming order is matched in memory, and its rows are
 * written only if it comes to rest. */

#include "exchange/matching.h"

#include "generated/reasons.h"
#include "market/concerns.h"
#include "market/credit.h"
#include "market/trade_checks.h"

int p2l_book_is_usual(const struct p2l_book *book, const struct p2l_order *order)
{
    const struct p2l_state *state = book->dealings->journal.state;
    const uint64_t flags = p2l_account_flags(state, order->account);
    book->dealings->has_met_new_flags |= (flags & ~(uint64_t)ACCOUNT_OMNIBUS) != 0;
    return book->listing->is_judged && !(flags & ~(uint64_t)(ACCOUNT_OMNIBUS | ACCOUNT_TRUST_LIMITED | P2L_ACCOUNT_BY_ASSET)) &&
           !p2l_is_concerned(state, flags, p2l_reserved_asset(book->terms, order->side), order->account, order->account);
}

static int is_judged_asset(struct p2l_dealings *dealings, const uint8_t *name)
{
    const struct p2l_asset *asset = p2l_asset_find(dealings->assets, dealings->journal.state, name);
    return asset->is_readable && (asset->flags & ~(uint64_t)P2L_ASSET_JUDGED) == 0;
}

const struct p2l_listing *p2l_listing_find(struct p2l_exchange *exchange, const uint8_t id[32])
{
    struct p2l_dealings *dealings = exchange->dealings;
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_listing *listing = &exchange->seen[id[0] % P2L_LISTINGS_SEEN];
    const struct p2l_book_terms *terms = &listing->terms;
    const uint8_t *party;
    if (listing->is_known && memcmp(terms->id, id, 32) == 0)
        return listing;
    listing->is_known = p2l_book_terms_read(state, id, &listing->terms);
    if (!listing->is_known)
        return nullptr;
    listing->is_judged = is_judged_asset(dealings, terms->security) && is_judged_asset(dealings, terms->money);
    listing->is_ex_dividend = p2l_is_ex_dividend(dealings, terms->security) || p2l_is_ex_dividend(dealings, terms->money);
    listing->is_watched = (p2l_asset_find(dealings->assets, state, terms->security)->flags & P2L_ASSET_WATCHED) ||
                          (p2l_asset_find(dealings->assets, state, terms->money)->flags & P2L_ASSET_WATCHED);
    listing->is_tradable = listing->is_judged && p2l_holder_of(state, terms->venue, &party) &&
                           memcmp(party, terms->venue, 32) == 0 &&
                           p2l_venue_is_on(dealings->conditions, terms->venue, terms->security) == 1 &&
                           p2l_has_role(dealings->conditions, terms->venue, ROLE_VENUE) == 1 &&
                           !(p2l_account_flags(state, terms->venue) & ACCOUNT_EXPELLED);
    return listing;
}

int p2l_book_open(struct p2l_exchange *exchange, const uint8_t id[32], struct p2l_book *book)
{
    book->dealings = exchange->dealings;
    book->listing = p2l_listing_find(exchange, id);
    book->is_changed = 0;
    if (book->listing == nullptr || book->listing->is_watched)
        return 0;
    book->terms = &book->listing->terms;
    return p2l_ticker_read(book->dealings->journal.state, id, &book->ticker);
}

int p2l_book_store(struct p2l_book *book)
{
    return !book->is_changed || p2l_ticker_write(&book->dealings->journal, book->terms->id, &book->ticker);
}

/* Reading ------------------------------------------------------------------------------------------------------- */

int p2l_book_best(const struct p2l_book *book, uint64_t side, const uint8_t *after, struct p2l_queued *queued)
{
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    struct p2l_reader reader;
    const uint8_t *id;
    p2l_side_key(key, EXCHANGE_QUEUED, book->terms->id, side, 0, 0);
    if (after != nullptr)
        memcpy(key + P2L_SIDE_PREFIX, after, P2L_POSITION);
    p2l_cursor_open(&cursor, book->dealings->journal.state, ORDER_BOOKS, key, P2L_SIDE_PREFIX, after != nullptr ? key : nullptr);
    if (!p2l_cursor_next(&cursor, &found, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 2) || !p2l_read_bytes(&reader, 32, &id))
        return -1;
    memcpy(queued->id, id, 32);
    memcpy(queued->position, found.data + P2L_SIDE_PREFIX, P2L_POSITION);
    queued->price = p2l_price_in(found.data);
    return 1;
}

int p2l_book_is_crossed(const struct p2l_book *book)
{
    uint64_t prices[2];
    for (int side = SIDE_BUY; side <= SIDE_SELL; side++) {
        uint8_t key[P2L_BOOK_KEY];
        struct p2l_cursor cursor;
        struct p2l_span found, row;
        p2l_side_key(key, EXCHANGE_LEVEL, book->terms->id, (uint64_t)side, 0, 0);
        p2l_cursor_open(&cursor, book->dealings->journal.state, ORDER_BOOKS, key, P2L_SIDE_PREFIX, nullptr);
        if (!p2l_cursor_next(&cursor, &found, &row))
            return 0;
        prices[side] = p2l_price_in(found.data);
    }
    return prices[SIDE_BUY] >= prices[SIDE_SELL];
}

/* What the rest of an order needs; 0 if there is no rest, or its money exceeds 64 bits. */
static uint64_t reserve_of(const struct p2l_book *book, const struct p2l_order *order)
{
    const uint64_t rest = p2l_order_rest(order);
    return order->side == SIDE_BUY ? p2l_book_value(book->terms, rest, order->price) : rest;
}

static void reserve_key(uint8_t key[80], const struct p2l_book *book, const struct p2l_order *order)
{
    p2l_reserve_key(key, p2l_reserved_asset(book->terms, order->side), order->account, order->id);
}

int p2l_book_accepts(const struct p2l_book *book, const struct p2l_order *order)
{
    uint8_t key[80];
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t bucket, amount;
    reserve_key(key, book, order);
    if (memcmp(order->book, book->terms->id, 32) != 0 || !p2l_book_is_usual(book, order) ||
        !p2l_state_get(book->dealings->journal.state, ENCUMBRANCES, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &bucket) && bucket == BUCKET_ESCROWED &&
           p2l_read_uint(&reader, &amount) && amount == reserve_of(book, order);
}

int p2l_book_load(const struct p2l_book *book, const uint8_t id[32], struct p2l_order *order)
{
    return p2l_order_read(book->dealings->journal.state, id, order) == 1 && p2l_book_accepts(book, order);
}

/* The rows of an order ------------------------------------------------------------------------------------------ */

enum { LEVEL_LOTS, LEVEL_COUNT, LEVEL_FIELDS };

static int level_add(struct p2l_book *book, const struct p2l_order *order)
{
    struct p2l_journal *journal = &book->dealings->journal;
    uint8_t key[P2L_BOOK_KEY];
    uint64_t level[LEVEL_FIELDS];
    p2l_side_key(key, EXCHANGE_LEVEL, order->book, order->side, order->price, 0);
    if (!p2l_numbers_read(journal->state, key, level, LEVEL_FIELDS))
        return 0;
    level[LEVEL_LOTS] += p2l_order_rest(order) / book->terms->lot; /* at most the total of its side */
    level[LEVEL_COUNT]++;
    return p2l_numbers_write(journal, key, level, LEVEL_FIELDS);
}

/* Takes a quantity of an order from the total of its side and from its level. An order that has ended leaves the level. */
static int take_quantity(struct p2l_book *book, const struct p2l_order *order, uint64_t quantity)
{
    struct p2l_journal *journal = &book->dealings->journal;
    uint8_t key[P2L_BOOK_KEY];
    uint64_t level[LEVEL_FIELDS];
    const uint64_t lots = quantity / book->terms->lot;
    if (book->ticker.lots[order->side] < lots)
        return 0;
    book->ticker.lots[order->side] -= lots;
    book->is_changed = 1;
    if (!order->is_stored)
        return 1;
    p2l_side_key(key, EXCHANGE_LEVEL, order->book, order->side, order->price, 0);
    if (!p2l_numbers_read(journal->state, key, level, LEVEL_FIELDS) || level[LEVEL_LOTS] < lots ||
        level[LEVEL_COUNT] == 0)
        return 0;
    level[LEVEL_LOTS] -= lots;
    level[LEVEL_COUNT] -= order->status != TRADING_OPEN;
    return level[LEVEL_COUNT] > 0 ? p2l_numbers_write(journal, key, level, LEVEL_FIELDS)
                                  : p2l_journal_delete(journal, ORDER_BOOKS, key);
}

/* Writes an open order and its encumbrance. */
static int write_open(struct p2l_book *book, const struct p2l_order *order)
{
    struct p2l_journal *journal = &book->dealings->journal;
    uint8_t key[80], row[3 + 9] = {0x93, 1, BUCKET_ESCROWED};
    reserve_key(key, book, order);
    return p2l_order_write(journal, order) &&
           p2l_journal_put(journal, ENCUMBRANCES, key, row, 3 + p2l_write_uint(row + 3, reserve_of(book, order)));
}

/* The time of the task that ends an order. */
static uint64_t expiry_due_ms(const struct p2l_order *order)
{
    return order->expires_ms < UINT64_MAX ? order->expires_ms + 1 : UINT64_MAX;
}

/* Replaces the rows of an order that has ended by its finished row. */
static int write_finished(struct p2l_book *book, const struct p2l_order *order, int reason, const char *rule)
{
    struct p2l_journal *journal = &book->dealings->journal;
    uint8_t open[P2L_BOOK_KEY], queued[P2L_BOOK_KEY], reserve[80];
    if (order->is_stored) {
        p2l_book_key(open, EXCHANGE_OPEN, order->id, nullptr);
        p2l_side_key(queued, EXCHANGE_QUEUED, order->book, order->side, order->price, order->sequence);
        reserve_key(reserve, book, order);
        if (!p2l_journal_delete(journal, ORDER_BOOKS, open) || !p2l_journal_delete(journal, ORDER_BOOKS, queued) ||
            !p2l_journal_delete(journal, ENCUMBRANCES, reserve) ||
            (order->expires_ms != 0 &&
             !p2l_task_unschedule(journal, expiry_due_ms(order), DUE_TRADING_ORDER_EXPIRY, order->id)))
            return 0;
    }
    return p2l_finished_write(journal, order, reason, rule, book->dealings->time_ms);
}

int p2l_book_rest(struct p2l_book *book, struct p2l_order *order)
{
    struct p2l_journal *journal = &book->dealings->journal;
    uint8_t key[P2L_BOOK_KEY], row[4 + 32] = {0x92, 1, 0xc4, 32};
    p2l_side_key(key, EXCHANGE_QUEUED, order->book, order->side, order->price, order->sequence);
    memcpy(row + 4, order->id, 32);
    order->is_stored = 1;
    return level_add(book, order) && write_open(book, order) &&
           p2l_journal_put(journal, ORDER_BOOKS, key, row, sizeof row) &&
           (order->expires_ms == 0 ||
            p2l_task_schedule(journal, expiry_due_ms(order), DUE_TRADING_ORDER_EXPIRY, order->id));
}

/* Movements ----------------------------------------------------------------------------------------------------- */

static struct p2l_spot spot_of(const struct p2l_order *order)
{
    return (struct p2l_spot){BUCKET_ESCROWED, order->id};
}

static int reserve_notes(const struct p2l_book *book, size_t more)
{
    struct p2l_books *books = book->dealings->books;
    return p2l_books_reserve_notes(books, books->note_count + more);
}

int p2l_book_add(struct p2l_book *book, const struct p2l_order *order)
{
    struct p2l_dealings *dealings = book->dealings;
    struct p2l_books *books = dealings->books;
    const uint8_t *asset = p2l_reserved_asset(book->terms, order->side);
    const uint64_t amount = reserve_of(book, order);
    const struct p2l_books_row *holding;
    if (amount == 0 || !p2l_books_reserve(books, 1) || !reserve_notes(book, 1))
        return P2L_UNDECIDED;
    holding = p2l_books_read(books, p2l_books_find(books, dealings->journal.state, HOLDINGS, asset, order->account));
    if (holding == nullptr)
        return P2L_UNDECIDED;
    if (holding->amounts[0] < amount)
        return P2L_REASON_INSUFFICIENT_FREE;
    if (!p2l_reserve(dealings, asset, order->account, spot_of(order), amount, ENTER_TRADING_ORDER))
        return p2l_reason_of(&dealings->rule, 0);
    /* Each open lot reserves at least one unit of an asset, whose supply fits. */
    book->ticker.lots[order->side] += p2l_order_rest(order) / book->terms->lot;
    book->is_changed = 1;
    return P2L_REASON_OK;
}

int p2l_book_finish(struct p2l_book *book, struct p2l_order *order, uint64_t status, int reason, const char *rule)
{
    order->status = status;
    return reserve_notes(book, 1) &&
           p2l_give_back(book->dealings, p2l_reserved_asset(book->terms, order->side), order->account, spot_of(order),
                         reserve_of(book, order), CANCEL_TRADING_ORDER) &&
           take_quantity(book, order, p2l_order_rest(order)) && write_finished(book, order, reason, rule);
}

/* Matching ------------------------------------------------------------------------------------------------------ */

static int is_unbarred(const struct p2l_book *book, const struct p2l_order *order)
{
    const uint64_t value = p2l_book_value(book->terms, order->quantity, order->price); /* 0 on overflow */
    return p2l_may_trade(book->dealings, ENTER_TRADING_ORDER, order->account, book->terms->security, order->quantity) &&
           p2l_may_trade(book->dealings, ENTER_TRADING_ORDER, order->account, book->terms->money, value != 0 ? value : UINT64_MAX);
}

/* The checks of require_may_fill that do not depend on the fill: price limits, the price's date, membership and permissions. */
static int may_trade(const struct p2l_book *book, const struct p2l_order *order, struct p2l_rule *rule)
{
    const struct p2l_book_terms *terms = book->terms;
    const struct p2l_state *state = book->dealings->journal.state;
    if (order->side == SIDE_BUY ? order->price > terms->highest : order->price < terms->lowest)
        return 0;
    if (p2l_is_old_price(book->dealings, p2l_reserved_asset(terms, !order->side), order->entered_ms))
        return 0;
    if (terms->members_only) {
        uint8_t key[P2L_BOOK_KEY];
        struct p2l_span row;
        const uint8_t *party;
        if (!p2l_holder_of(state, order->account, &party))
            return 0;
        p2l_book_key(key, EXCHANGE_TRADER, terms->venue, party);
        if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
            return 0;
    }
    return p2l_permission_check(book->dealings->conditions, ENTER_TRADING_ORDER, order->account, terms->security,
                                order->quantity, rule) == P2L_REASON_OK &&
           (!p2l_has_bars(book->dealings) || is_unbarred(book, order));
}

int p2l_book_may_fill(const struct p2l_book *book, const struct p2l_order *order, uint64_t bought_before)
{
    struct p2l_dealings *dealings = book->dealings;
    const struct p2l_state *state = dealings->journal.state;
    const uint64_t rest = p2l_order_rest(order);
    struct p2l_asset *received;
    uint64_t amount;
    int is_limited;
    if (!may_trade(book, order, &dealings->rule))
        return 0;
    received = p2l_asset_find(dealings->assets, state, p2l_reserved_asset(book->terms, !order->side));
    is_limited = p2l_state_count(state, CREDIT) > 0 && (p2l_account_flags(state, order->account) & ACCOUNT_TRUST_LIMITED);
    if (!(received->flags & ASSET_HOLDERS) && !is_limited)
        return 1;
    if (bought_before > UINT64_MAX - rest)
        return 0;
    amount = order->side == SIDE_BUY ? rest + bought_before : p2l_book_value(book->terms, rest, order->price);
    if (amount == 0)
        return 0;
    if ((received->flags & ASSET_HOLDERS) &&
        (p2l_asset_rules(received, dealings->conditions) == nullptr ||
         !p2l_holders_admit(dealings->conditions, &received->rules, dealings->books, state, order->account, amount, &dealings->rule)))
        return 0;
    return !is_limited || p2l_trust_check(dealings, received->name, order->account, amount, &dealings->rule) == P2L_REASON_OK;
}

static int record_fill(struct p2l_book *book, struct p2l_order *order, uint64_t quantity, uint64_t value)
{
    order->filled += quantity;
    order->value = p2l_saturating_add(order->value, value);
    if (p2l_order_rest(order) == 0)
        order->status = TRADING_FILLED;
    if (!take_quantity(book, order, quantity))
        return 0;
    if (order->status == TRADING_FILLED)
        return write_finished(book, order, P2L_REASON_OK, "");
    return !order->is_stored || write_open(book, order);
}

/* p2l_move checks the holder rules of both assets. */
static int fill(struct p2l_book *book, struct p2l_order *bid, struct p2l_order *ask, uint64_t price)
{
    const struct p2l_book_terms *terms = book->terms;
    const uint64_t quantity = p2l_order_rest(bid) < p2l_order_rest(ask) ? p2l_order_rest(bid) : p2l_order_rest(ask);
    const uint64_t value = p2l_book_value(terms, quantity, price), reserved = p2l_book_value(terms, quantity, bid->price);
    struct p2l_dealings *dealings = book->dealings;
    struct p2l_ticker *ticker = &book->ticker;
    if (book->listing->is_ex_dividend || value == 0 || reserved < value || !reserve_notes(book, 2 * P2L_MOVE_NOTES + 1) ||
        !p2l_move(dealings, terms->security, ask->account, spot_of(ask), bid->account, quantity, ENTER_TRADING_ORDER) ||
        !p2l_move(dealings, terms->money, bid->account, spot_of(bid), ask->account, value, ENTER_TRADING_ORDER) ||
        (reserved > value &&
         !p2l_give_back(dealings, terms->money, bid->account, spot_of(bid), reserved - value, ENTER_TRADING_ORDER)))
        return 0;
    ticker->trades++;
    ticker->volume = p2l_saturating_add(ticker->volume, quantity);
    ticker->turnover = p2l_saturating_add(ticker->turnover, value);
    if (ticker->first_price == 0)
        ticker->first_price = price;
    if (price > ticker->high_price)
        ticker->high_price = price;
    if (ticker->low_price == 0 || price < ticker->low_price)
        ticker->low_price = price;
    ticker->last_price = price;
    return record_fill(book, bid, quantity, value) && record_fill(book, ask, quantity, value);
}

int p2l_book_match(struct p2l_book *book, struct p2l_order *one, struct p2l_order *other, uint64_t auction_price)
{
    struct p2l_order *older = one->sequence < other->sequence ? one : other, *newer = older == one ? other : one;
    int is_same_party;
    if (p2l_has_expired(book, older->expires_ms))
        return p2l_book_finish(book, older, TRADING_EXPIRED, P2L_REASON_OK, "");
    if (p2l_has_expired(book, newer->expires_ms))
        return p2l_book_finish(book, newer, TRADING_EXPIRED, P2L_REASON_OK, "");
    is_same_party = p2l_same_party(book->dealings->journal.state, older->account, newer->account);
    if (is_same_party != 0)
        return is_same_party > 0 && p2l_book_finish(book, newer->self_trade == SELF_TRADE_CANCEL_RESTING ? older : newer,
                                                    TRADING_CANCELLED, P2L_REASON_SELF_TRADE, "");
    return may_trade(book, older, nullptr) && may_trade(book, newer, nullptr) &&
           fill(book, one->side == SIDE_BUY ? one : other, one->side == SIDE_BUY ? other : one,
                auction_price != 0 ? auction_price : older->price);
}
