/* Entering and cancelling trading orders, in the sequence of checks of market/features/exchange/order_rules.py.
 *
 * Where surcharges apply, an unusual order goes to Python before anything is refused. Elsewhere its flags are read only when its
 * units are to move, as in the core of rules version 5 (was_for_python in market/execute.c). */

#include "exchange/matching.h"

#include "generated/reasons.h"
#include "market/concerns.h"
#include "market/credit.h"
#include "market/trades.h"

static int read_optional(struct p2l_reader *reader, const uint8_t **bytes)
{
    if (!p2l_read_binary(reader, 0, 32, bytes))
        return 0;
    if (reader->data + reader->position != *bytes + 32)
        *bytes = nullptr;
    return 1;
}

int p2l_order_operation_read(struct p2l_reader *reader, uint64_t code, struct p2l_order_operation *operation)
{
    const uint8_t *text;
    size_t start;
    if (!p2l_read_bytes(reader, 32, &operation->by))
        return 0;
    operation->book = nullptr;
    if (code == CANCEL_TRADING_ORDER)
        return p2l_read_bytes(reader, 32, &operation->old);
    if (!p2l_read_bytes(reader, 16, &operation->salt) || !p2l_read_bytes(reader, 32, &operation->book) ||
        !p2l_read_uint(reader, &operation->side) || !p2l_read_uint(reader, &operation->quantity) ||
        !p2l_read_uint(reader, &operation->price) || !p2l_read_uint(reader, &operation->time_in_force) ||
        !p2l_read_uint(reader, &operation->expires_ms) || !p2l_read_uint(reader, &operation->self_trade))
        return 0;
    start = reader->position;
    if (!p2l_read_text(reader, 0, TRADING_REFERENCE_BYTES, &text))
        return 0;
    operation->reference = (struct p2l_span){reader->data + start, reader->position - start};
    operation->text = (struct p2l_span){text, (size_t)(reader->data + reader->position - text)};
    if (!read_optional(reader, &operation->account) || !read_optional(reader, &operation->old))
        return 0;
    if (operation->account == nullptr)
        operation->account = operation->by;
    return operation->side <= SIDE_SELL;
}

void p2l_order_identify(struct p2l_order_operation *operation)
{
    uint8_t named[1 + 32 + 16] = {ENTER_TRADING_ORDER};
    memcpy(named + 1, operation->by, 32);
    memcpy(named + 33, operation->salt, 16);
    p2l_sha256_tagged("p2pl.ob1", named, sizeof named, operation->id);
}

/* Checks -------------------------------------------------------------------------------------------------------- */

/* A refusal that the core of rules version 5 decided too, so it leaves the rule's `reason` empty. */
static int refuse(struct p2l_exchange *exchange, int reason, const char *rule)
{
    p2l_rule_add(&exchange->dealings->rule, rule);
    return reason;
}

static int is_immediate(uint64_t time_in_force)
{
    return time_in_force == TIME_IN_FORCE_IOC || time_in_force == TIME_IN_FORCE_FOK;
}

static int require_open(struct p2l_exchange *exchange, const uint8_t id[32], struct p2l_order *order)
{
    static const char *const ENDS[] = {[TRADING_FILLED] = "filled", [TRADING_CANCELLED] = "cancelled",
                                       [TRADING_EXPIRED] = "expired", [TRADING_REPLACED] = "replaced"};
    const struct p2l_dealings *dealings = exchange->dealings;
    int found = p2l_order_read(dealings->journal.state, id, order), status;
    if (found != 0)
        return found > 0 ? P2L_REASON_OK : P2L_UNDECIDED;
    status = p2l_finished_status(dealings->journal.state, dealings->time_ms, id);
    if (status < 0)
        return P2L_UNDECIDED;
    if (status == TRADING_OPEN)
        return P2L_REASON_UNKNOWN_TRADING_ORDER;
    return refuse(exchange, P2L_REASON_TRADING_ORDER_ENDED, ENDS[status]);
}

static int require_idle(const struct p2l_exchange *exchange, const struct p2l_book *book)
{
    struct p2l_uncrossing work;
    const int found = p2l_uncrossing_read(book->dealings->journal.state, book->terms->id, &work);
    if (found == 0)
        return P2L_REASON_OK;
    return found < 0 || exchange->has_begun_work ? P2L_UNDECIDED : P2L_REASON_BLOCK_FULL;
}

static int require_unlocked(struct p2l_exchange *exchange, const struct p2l_book *book, const struct p2l_order *order)
{
    const uint64_t time_ms = book->dealings->time_ms;
    if (book->terms->phase == BOOK_LOCKED_CALL &&
        (time_ms < order->entered_ms || time_ms - order->entered_ms < TRADING_MAX_LOCK_MS))
        return refuse(exchange, P2L_REASON_BOOK_CLOSED, "a locked call takes no cancellations");
    return P2L_REASON_OK;
}

static int require_unused(const struct p2l_dealings *dealings, const uint8_t id[32])
{
    struct p2l_order order;
    int found = p2l_order_read(dealings->journal.state, id, &order);
    if (found == 0)
        found = p2l_finished_status(dealings->journal.state, dealings->time_ms, id);
    return found == 0 ? P2L_REASON_OK : found > 0 ? P2L_REASON_IDENTIFIER_USED : P2L_UNDECIDED;
}

/* Refuses an order that repeats one by its salt. Otherwise a later repeat will find it. */
static int claim_identifier(struct p2l_dealings *dealings, const struct p2l_order_operation *operation)
{
    const struct p2l_repeatable repeatable = {ENTER_TRADING_ORDER, operation->by, operation->salt, operation->id, operation->text, 0};
    struct p2l_repeats repeats;
    int reason = P2L_REASON_OK;
    if (!p2l_repeats_find(dealings, &repeatable, &repeats))
        return P2L_UNDECIDED;
    for (int i = 0; i < repeats.count && reason == P2L_REASON_OK; i++)
        reason = require_unused(dealings, repeats.ids[i]);
    return reason != P2L_REASON_OK || p2l_repeats_note(dealings, &repeats) ? reason : P2L_UNDECIDED;
}

static int may_sign_for(const struct p2l_book *book, const struct p2l_order_operation *operation)
{
    const struct p2l_state *state = book->dealings->journal.state;
    const uint8_t *by = operation->by, *account = operation->account;
    struct p2l_affirmation said;
    struct p2l_credit position;
    return memcmp(by, book->terms->venue, 32) == 0 && p2l_affirmation_read(state, by, account, &said) == 1 && said.affirmed &&
           p2l_credit_read(state, COMMITMENT, account, p2l_reserved_asset(book->terms, operation->side), by, &position) >= 0 &&
           !(book->dealings->time_ms < position.ends_ms &&
             (position.binds ||
              (book->dealings->rules_version >= GATE_RESERVATIONS_SERVE_BOOKS && p2l_credit_available(&position) > 0)));
}

static uint64_t lot_of(const struct p2l_book_terms *terms, uint64_t side)
{
    return side == SIDE_BUY && terms->buy_lot != 0 ? terms->buy_lot : terms->lot;
}

/* The limit of an order, or 0 if its terms do not fit the book. */
static uint64_t limit_of(const struct p2l_book *book, const struct p2l_order_operation *operation)
{
    const struct p2l_book_terms *terms = book->terms;
    const int is_bid = operation->side == SIDE_BUY, is_continuous = terms->phase == BOOK_CONTINUOUS;
    const uint64_t lot = lot_of(terms, operation->side), price = operation->price;
    if (operation->quantity == 0 || operation->quantity % lot != 0 || price % terms->tick != 0 ||
        (operation->time_in_force == TIME_IN_FORCE_FOK && !is_continuous) ||
        (operation->expires_ms != 0 && is_immediate(operation->time_in_force)) ||
        p2l_has_expired(book, operation->expires_ms))
        return 0;
    if (price != 0)
        return terms->lowest <= price && price <= terms->highest ? price : 0;
    if (!is_immediate(operation->time_in_force) || !is_continuous || (is_bid && terms->price_limit == TRADING_NO_RATE))
        return 0;
    return is_bid ? terms->highest : terms->lowest;
}

/* Why limit_of has found no limit, if it is an everyday mistake; as _limit_of and _require_sound. */
static int refuse_terms(const struct p2l_book *book, const struct p2l_order_operation *operation)
{
    const struct p2l_book_terms *terms = book->terms;
    struct p2l_dealings *dealings = book->dealings;
    struct p2l_rule *rule = &dealings->rule;
    const uint64_t lot = lot_of(terms, operation->side), price = operation->price;
    if (price == 0)
        return P2L_UNDECIDED;
    if (price % terms->tick != 0) {
        p2l_rule_begin(rule, P2L_REASON_BAD_TRADING_ORDER, "tick ");
        p2l_rule_add_price(rule, terms->tick, 0);
    } else if (price < terms->lowest || price > terms->highest) {
        p2l_rule_begin(rule, P2L_REASON_OFF_LIMITS, "price limits ");
        p2l_rule_add_price(rule, terms->lowest, terms->tick);
        p2l_rule_add(rule, " to ");
        p2l_rule_add_price(rule, terms->highest, terms->tick);
    } else if (operation->quantity % lot != 0) {
        p2l_rule_begin(rule, P2L_REASON_BAD_TRADING_ORDER, "lot ");
        p2l_rule_add_amount(rule, lot, p2l_asset_find(dealings->assets, dealings->journal.state, terms->security)->decimals);
    }
    return p2l_reason_of(rule, 0);
}

/* Entering ------------------------------------------------------------------------------------------------------ */

/* Ends the replaced order. The new one takes over its fills, and its priority if it has earned that. */
static int replace(struct p2l_exchange *exchange, struct p2l_book *book, struct p2l_order *order)
{
    struct p2l_order old;
    int reason = require_open(exchange, order->replaces, &old);
    if (reason != P2L_REASON_OK)
        return reason;
    if (!p2l_book_accepts(book, &old) || memcmp(old.account, order->account, 32) != 0 || old.side != order->side)
        return P2L_UNDECIDED;
    reason = require_unlocked(exchange, book, &old);
    if (reason != P2L_REASON_OK)
        return reason;
    if (p2l_has_expired(book, old.expires_ms))
        return refuse(exchange, P2L_REASON_TRADING_ORDER_ENDED, "expired");
    if (order->quantity <= old.filled)
        return refuse(exchange, P2L_REASON_BAD_TRADING_ORDER, "the quantity must be above what has filled");
    if (order->price == old.price && order->quantity <= old.quantity)
        order->sequence = old.sequence;
    order->filled = old.filled;
    order->value = old.value;
    return p2l_book_finish(book, &old, TRADING_REPLACED, P2L_REASON_OK, "") ? P2L_REASON_OK : P2L_UNDECIDED;
}

/* Lets an order rest until the book uncrosses. */
static int wait_for_uncrossing(struct p2l_book *book, struct p2l_order *order)
{
    uint8_t key[P2L_BOOK_KEY];
    p2l_book_key(key, EXCHANGE_IMMEDIATE, order->book, order->id);
    return p2l_book_rest(book, order) &&
           (order->time_in_force != TIME_IN_FORCE_IOC || p2l_numbers_write(&book->dealings->journal, key, nullptr, 0));
}

static int schedule_uncrossing(struct p2l_book *book)
{
    return p2l_task_schedule(&book->dealings->journal, book->dealings->time_ms, DUE_UNCROSS_BOOK, book->terms->id);
}

/* Collects an order for an auction. */
static int collect(struct p2l_book *book, struct p2l_order *order)
{
    if (!wait_for_uncrossing(book, order))
        return 0;
    if (book->terms->phase == BOOK_BATCH && (order->time_in_force == TIME_IN_FORCE_IOC || p2l_book_is_crossed(book)))
        return schedule_uncrossing(book);
    return 1;
}

/* An order has no matches left: it continues in a scheduled task. */
static int cut_short(struct p2l_exchange *exchange, struct p2l_book *book, struct p2l_order *order, unsigned count)
{
    const struct p2l_uncrossing work = {.stage = STAGE_MATCHING, .round = 1};
    if (order->time_in_force == TIME_IN_FORCE_FOK)
        return count == TRADING_MAX_MATCHES ? P2L_UNDECIDED : P2L_REASON_BLOCK_FULL;
    exchange->has_begun_work = 1;
    return wait_for_uncrossing(book, order) && p2l_uncrossing_write(&book->dealings->journal, order->book, &work) &&
                   schedule_uncrossing(book)
               ? P2L_REASON_OK
               : P2L_UNDECIDED;
}

/* As _match_cost, for two orders whose reserves no regulatory order concerns. */
static uint64_t match_cost(const struct p2l_book *book, const struct p2l_order *order, const struct p2l_order *resting)
{
    const struct p2l_state *state = book->dealings->journal.state;
    if (book->dealings->rules_version >= GATE_FLAGS_BY_ASSET)
        return 1;
    return (p2l_account_flags(state, order->account) | p2l_account_flags(state, resting->account)) & ACCOUNT_ORDERED
               ? TRADING_ORDERED_MATCH_COST
               : 1;
}

/* Matches an incoming order in continuous trading. */
static int match(struct p2l_exchange *exchange, struct p2l_book *book, struct p2l_order *order)
{
    int is_done = 1;
    for (unsigned count = 0; order->status == TRADING_OPEN; count++) {
        struct p2l_queued best;
        struct p2l_order resting;
        uint64_t cost, effort;
        const int found = p2l_book_best(book, !order->side, nullptr, &best);
        if (found < 0)
            return P2L_UNDECIDED;
        if (found == 0 || (order->side == SIDE_BUY ? best.price > order->price : best.price < order->price))
            break;
        if (!exchange->dealings->has_surcharges &&
            (count == TRADING_MAX_MATCHES || (count >= TRADING_INCLUDED_MATCHES && exchange->matches_left == 0)))
            return cut_short(exchange, book, order, count);
        if (!p2l_book_load(book, best.id, &resting))
            return P2L_UNDECIDED;
        cost = count < TRADING_INCLUDED_MATCHES ? 0 : match_cost(book, order, &resting);
        effort = cost != 0 ? cost : (uint64_t)exchange->dealings->is_surchargeable; /* then included matches count too */
        if (count < TRADING_MAX_MATCHES && exchange->effort_left < effort)
            return P2L_UNDECIDED;
        if (count == TRADING_MAX_MATCHES || exchange->matches_left < cost)
            return cut_short(exchange, book, order, count);
        exchange->matches_left -= cost;
        exchange->effort_left -= effort;
        if (!p2l_book_match(book, order, &resting, 0))
            return P2L_UNDECIDED;
    }
    if (order->time_in_force == TIME_IN_FORCE_FOK && order->status != TRADING_FILLED)
        return order->status == TRADING_OPEN ? P2L_REASON_NOT_FILLED : P2L_REASON_SELF_TRADE;
    if (order->status == TRADING_OPEN)
        is_done = order->time_in_force == TIME_IN_FORCE_IOC
                      ? p2l_book_finish(book, order, TRADING_CANCELLED, P2L_REASON_NOT_FILLED, "")
                      : p2l_book_rest(book, order);
    return is_done ? P2L_REASON_OK : P2L_UNDECIDED;
}

static void order_begin(struct p2l_order *order, struct p2l_book *book, const struct p2l_order_operation *operation)
{
    *order = (struct p2l_order){.side = operation->side,
                                .price = limit_of(book, operation),
                                .quantity = operation->quantity,
                                .sequence = ++book->ticker.sequence,
                                .time_in_force = operation->time_in_force,
                                .expires_ms = operation->expires_ms,
                                .self_trade = operation->self_trade,
                                .entered_ms = book->dealings->time_ms,
                                .is_by_venue = memcmp(operation->account, operation->by, 32) != 0,
                                .has_replaced = operation->old != nullptr,
                                .reference_size = operation->reference.size,
                                .status = TRADING_OPEN};
    memcpy(order->id, operation->id, 32);
    memcpy(order->book, operation->book, 32);
    memcpy(order->account, operation->account, 32);
    memcpy(order->reference, operation->reference.data, operation->reference.size);
    if (order->has_replaced)
        memcpy(order->replaces, operation->old, 32);
}

int p2l_order_enter(struct p2l_exchange *exchange, const struct p2l_order_operation *operation)
{
    struct p2l_book book;
    struct p2l_order order;
    const int has_surcharges = exchange->dealings->has_surcharges;
    int reason;
    if (!p2l_book_open(exchange, operation->book, &book))
        return P2L_UNDECIDED;
    order_begin(&order, &book, operation);
    if ((has_surcharges && !p2l_book_is_usual(&book, &order)) || (order.is_by_venue && !may_sign_for(&book, operation)))
        return P2L_UNDECIDED;
    if (book.terms->is_halted)
        return refuse(exchange, P2L_REASON_BOOK_CLOSED, "halted");
    if (book.terms->phase == BOOK_CLOSED || book.terms->phase == BOOK_DELISTED)
        return refuse(exchange, P2L_REASON_BOOK_CLOSED, book.terms->phase == BOOK_CLOSED ? "closed" : "delisted");
    if (p2l_is_past_close(&book, 0))
        return refuse(exchange, P2L_REASON_BOOK_CLOSED, "closed");
    if ((reason = require_idle(exchange, &book)) != P2L_REASON_OK)
        return reason;
    if (!book.listing->is_tradable)
        return P2L_UNDECIDED;
    if ((reason = claim_identifier(book.dealings, operation)) != P2L_REASON_OK)
        return reason;
    if (order.price == 0)
        return refuse_terms(&book, operation);
    if (order.sequence == 0 || (has_surcharges && p2l_book_value(book.terms, order.quantity, order.price) == 0))
        return P2L_UNDECIDED;
    if (order.has_replaced && (reason = replace(exchange, &book, &order)) != P2L_REASON_OK)
        return reason;
    if (!has_surcharges && !p2l_book_is_usual(&book, &order))
        return P2L_UNDECIDED;
    if ((reason = p2l_book_add(&book, &order)) != P2L_REASON_OK)
        return reason;
    if (!p2l_book_may_fill(&book, &order, 0))
        return p2l_reason_of(&book.dealings->rule, 0);
    if (book.terms->phase == BOOK_CONTINUOUS)
        reason = match(exchange, &book, &order);
    else if (!collect(&book, &order))
        return P2L_UNDECIDED;
    return reason != P2L_REASON_OK || p2l_book_store(&book) ? reason : P2L_UNDECIDED;
}

/* Cancelling ---------------------------------------------------------------------------------------------------- */

int p2l_order_cancel(struct p2l_exchange *exchange, const struct p2l_order_operation *operation)
{
    const int has_surcharges = exchange->dealings->has_surcharges;
    struct p2l_book book;
    struct p2l_order order;
    int reason, is_by_account;
    if (!p2l_is_permitted(exchange->dealings->conditions, CANCEL_TRADING_ORDER, operation->by, nullptr, 0))
        return P2L_UNDECIDED;
    if ((reason = require_open(exchange, operation->old, &order)) != P2L_REASON_OK)
        return reason;
    is_by_account = memcmp(operation->by, order.account, 32) == 0;
    if (!p2l_book_open(exchange, order.book, &book) || (has_surcharges && !p2l_book_accepts(&book, &order)) ||
        (!is_by_account && memcmp(operation->by, book.terms->venue, 32) != 0))
        return P2L_UNDECIDED;
    if (!book.terms->is_halted && ((reason = require_idle(exchange, &book)) != P2L_REASON_OK ||
                                   (reason = require_unlocked(exchange, &book, &order)) != P2L_REASON_OK))
        return reason;
    if (!has_surcharges && !p2l_book_accepts(&book, &order))
        return P2L_UNDECIDED;
    return p2l_book_finish(&book, &order, TRADING_CANCELLED, P2L_REASON_OK,
                           is_by_account || order.is_by_venue ? "" : "by the venue") &&
                   p2l_book_store(&book)
               ? P2L_REASON_OK
               : P2L_UNDECIDED;
}
