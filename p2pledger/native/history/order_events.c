/* The executions of trading orders, and the events of their movements; see events.h. Each depends on the ones before it, so
 * whatever is unusual here leaves the whole block to Python. */

#include "history/events.h"

#include "exchange/rows.h"

enum { ACCEPTED_ORDER, REPLACED_ORDER, FILL, CANCELLED_ORDER, EXPIRED_ORDER }; /* ExecutionKind */
enum { RESTING = 1, INCOMING, AUCTION };                                      /* Liquidity */
enum { PRICE_SCALE = 100000000, SYMBOL_MAX = 16, KNOWN_BOOKS = 64 };

struct book {
    const uint8_t *id, *venue, *security, *money;
    uint64_t tick, lot, tick_value;
    struct p2l_span symbol;
    uint8_t tape[32 + 8];
};

struct exchange {
    struct p2l_events *events;
    uint32_t executions, trades;
    struct book books[KNOWN_BOOKS];
};

struct fill {
    uint64_t trade, quantity, price, value, liquidity;
    const uint8_t *counterparty;
};

/* Texts --------------------------------------------------------------------------------------------------------- */

/* The longest is that of a fill: 6 + 20 + 1 + 10 + 9 + SYMBOL_MAX + 4 + 21 bytes. */
struct text {
    size_t size;
    uint8_t data[P2L_CAUSE_TEXT_MAX];
};

static void append(struct text *text, struct p2l_span more)
{
    memcpy(text->data + text->size, more.data, more.size);
    text->size += more.size;
}

static void append_number(struct text *text, uint64_t number, size_t min_digits)
{
    uint8_t digits[20];
    size_t count = 0;
    for (; number > 0 || count < min_digits; number /= 10)
        digits[sizeof digits - ++count] = (uint8_t)('0' + number % 10);
    append(text, (struct p2l_span){digits + sizeof digits - count, count});
}

/* price_text in primitives/text/prices.py. */
static void append_price(struct text *text, uint64_t price, uint64_t tick)
{
    uint64_t fraction = price % PRICE_SCALE;
    size_t decimals = 8;
    for (; decimals > 0 && fraction % 10 == 0 && tick % 10 == 0; decimals--) {
        fraction /= 10;
        tick /= 10;
    }
    append_number(text, price / PRICE_SCALE, 1);
    if (decimals > 0) {
        append(text, p2l_word("."));
        append_number(text, fraction, decimals);
    }
}

/* Rows ---------------------------------------------------------------------------------------------------------- */

static int skip(struct p2l_reader *reader, int count)
{
    while (count > 0 && p2l_skip_value(reader, 1))
        count--;
    return count == 0;
}

/* Leaves the reader at the row's first field. */
static int open_row(const struct p2l_state *state, const uint8_t key[P2L_BOOK_KEY], struct p2l_reader *reader)
{
    struct p2l_span row;
    uint64_t fields;
    if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
        return 0;
    *reader = p2l_reader_over(row);
    return p2l_read_array(reader, &fields) && skip(reader, 1);
}

/* The book after the block. It is valid until another one is asked for. */
static const struct book *book_of(struct exchange *exchange, const uint8_t id[32])
{
    struct book *book = &exchange->books[id[0] % KNOWN_BOOKS];
    uint8_t key[P2L_BOOK_KEY], digest[32];
    struct p2l_reader reader;
    struct p2l_sha256 hash;
    struct text terms = {0};
    uint64_t quoted_per;
    if (book->id != nullptr && memcmp(book->id, id, 32) == 0)
        return book;
    p2l_book_key(key, EXCHANGE_BOOK, id, nullptr);
    if (!open_row(exchange->events->after, key, &reader) || !p2l_read_bytes(&reader, 32, &book->venue) ||
        !p2l_read_bytes(&reader, 16, &book->security) || !p2l_read_bytes(&reader, 16, &book->money) ||
        !p2l_read_uint(&reader, &book->tick) || !p2l_read_uint(&reader, &book->lot) || !skip(&reader, 1) ||
        !p2l_read_uint(&reader, &book->tick_value) || !skip(&reader, 9) || !p2l_read_uint(&reader, &quoted_per) ||
        !p2l_span_read(&reader, 1, SYMBOL_MAX, &book->symbol) || book->tick == 0 || book->lot == 0 || book->tick_value == 0 ||
        p2l_is_money(exchange->events->after, book->security) != 0 || p2l_is_money(exchange->events->after, book->money) != 1)
        return nullptr;
    /* tape_stream in history/execution_streams.py */
    append(&terms, (struct p2l_span){book->security, 16});
    append(&terms, (struct p2l_span){book->money, 16});
    append_number(&terms, quoted_per, 1);
    p2l_sha256_init(&hash);
    p2l_sha256_update(&hash, terms.data, terms.size);
    p2l_sha256_final(&hash, digest);
    memcpy(book->tape, id, 32);
    memcpy(book->tape + 32, digest, 8);
    book->id = id;
    return book;
}

static int read_order(struct p2l_reader *reader, struct p2l_known_order *order)
{
    return p2l_read_fields(reader, 15) && p2l_read_bytes(reader, 32, &order->book) &&
           p2l_read_bytes(reader, 32, &order->account) && p2l_read_uint(reader, &order->side) &&
           p2l_read_uint(reader, &order->price) && p2l_read_uint(reader, &order->quantity) &&
           p2l_read_uint(reader, &order->filled) && p2l_read_uint(reader, &order->value) &&
           p2l_read_uint(reader, &order->sequence) && p2l_read_uint(reader, &order->time_in_force) &&
           p2l_read_uint(reader, &order->expires_ms) && skip(reader, 2) && p2l_read_head(reader, &order->is_by_venue) &&
           skip(reader, 1) && p2l_span_read(reader, 1, TRADING_REFERENCE_BYTES, &order->reference) &&
           p2l_span_read(reader, 0, 32, &order->replaces) && order->replaces.size % 32 == 0;
}

static int read_open(const struct p2l_state *state, struct p2l_known_order *order)
{
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_reader reader;
    p2l_book_key(key, EXCHANGE_OPEN, order->id, nullptr);
    return open_row(state, key, &reader) && read_order(&reader, order);
}

static int read_finished(const struct p2l_events *events, struct p2l_known_order *order)
{
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_reader reader;
    p2l_finished_key(key, events->time_ms, 0, order->id);
    return open_row(events->after, key, &reader) && read_order(&reader, order) && p2l_read_uint(&reader, &order->status) &&
           p2l_read_uint(&reader, &order->reason) && p2l_span_read(&reader, 1, P2L_CAUSE_TEXT_MAX, &order->rule);
}

/* The entry of an order, with its totals so far. Its `book` is nullptr if it is new. */
static struct p2l_known_order *entry_of(struct p2l_events *events, const uint8_t id[32])
{
    /* The time salts the hash, so that nobody can prepare identifiers for one slot. */
    size_t at = (size_t)((p2l_load64(id) + events->time_ms) * (2 * events->time_ms * UINT64_C(0x9e3779b97f4a7c15) + 1) >> 32);
    for (;; at++) {
        uint32_t *slot = &events->order_slots[at & (events->slot_count - 1)];
        if (*slot == 0) {
            events->orders[events->order_count] = (struct p2l_known_order){.id = id};
            *slot = (uint32_t)++events->order_count;
        }
        if (memcmp(events->orders[*slot - 1].id, id, 32) == 0)
            return &events->orders[*slot - 1];
    }
}

/* An order that is open now. Unless this block accepted it, it was open before. */
static struct p2l_known_order *open_order(struct p2l_events *events, const uint8_t id[32])
{
    struct p2l_known_order *order = entry_of(events, id);
    return order->book != nullptr || read_open(events->before, order) ? order : nullptr;
}

/* Executions ---------------------------------------------------------------------------------------------------- */

/* `fill` and `replaced` may be nullptr. */
static void add_execution(struct exchange *exchange, const struct book *book, uint32_t transaction, int kind,
                          const struct p2l_known_order *order, const struct fill *fill, const struct p2l_known_order *replaced)
{
    static const struct fill NO_FILL;
    struct p2l_events *events = exchange->events;
    const uint32_t number = ++exchange->executions;
    const int has_ended = kind == CANCELLED_ORDER || kind == EXPIRED_ORDER;
    struct p2l_event event;
    uint32_t offset;
    fill = fill != nullptr ? fill : &NO_FILL;
    memcpy(event.data, "\x91\xdc\x00\x19", event.size = 4);
    p2l_event_number(&event, transaction);
    p2l_event_number(&event, number);
    p2l_event_number(&event, (uint64_t)kind);
    p2l_event_bytes(&event, order->book, 32);
    p2l_event_bytes(&event, order->id, 32);
    p2l_event_bytes(&event, order->account, 32);
    p2l_event_number(&event, order->side);
    p2l_event_number(&event, order->price);
    p2l_event_number(&event, order->quantity);
    p2l_event_number(&event, order->time_in_force);
    p2l_event_number(&event, order->expires_ms);
    p2l_event_text(&event, order->reference);
    p2l_event_byte(&event, order->is_by_venue);
    p2l_event_number(&event, order->filled);
    p2l_event_number(&event, order->value);
    p2l_event_number(&event, fill->trade);
    p2l_event_number(&event, fill->quantity);
    p2l_event_number(&event, fill->price);
    p2l_event_number(&event, fill->value);
    p2l_event_number(&event, fill->liquidity);
    p2l_event_bytes(&event, fill->counterparty, 32);
    p2l_event_bytes(&event, replaced != nullptr ? replaced->id : nullptr, 32);
    p2l_event_text(&event, replaced != nullptr ? replaced->reference : p2l_word(""));
    p2l_event_number(&event, has_ended ? order->reason : 0);
    p2l_event_text(&event, has_ended ? order->rule : p2l_word(""));
    offset = p2l_events_add(events, &event);
    p2l_events_post_to_stream(events, 'a', book->venue, 32, number, offset);
    if (memcmp(order->account, book->venue, 32) != 0)
        p2l_events_post_to_stream(events, 'a', order->account, 32, number, offset);
    if (replaced != nullptr)
        p2l_events_mark(events, replaced->id, P2L_IN_TABLE + ORDER_BOOKS);
    if (has_ended || order->filled == order->quantity)
        p2l_events_mark(events, order->id, P2L_IN_TABLE + ORDER_BOOKS);
    if (kind == FILL && order->side == SIDE_BUY) {
        memcpy(event.data, "\x91\x96\x00", event.size = 3);
        p2l_event_number(&event, fill->trade);
        p2l_event_number(&event, fill->quantity);
        p2l_event_number(&event, fill->price);
        p2l_event_number(&event, fill->value);
        p2l_event_text(&event, p2l_word(fill->liquidity == AUCTION ? "auction" : fill->liquidity == INCOMING ? "buy" : "sell"));
        p2l_events_post_to_stream(events, 't', book->tape, sizeof book->tape, number, p2l_events_add(events, &event));
    }
}

/* Units enter the reserve of an order, or leave it for their owner. */
static int add_reserve(struct exchange *exchange, struct p2l_move *move)
{
    struct p2l_events *events = exchange->events;
    const int is_release = move->left == BUCKET_ESCROWED;
    struct p2l_known_order *order = is_release ? open_order(events, move->reference) : entry_of(events, move->reference);
    const struct p2l_known_order *replaced = nullptr;
    const struct book *book;
    struct p2l_event event;
    struct text detail = {0};
    if (order == nullptr || !(is_release || read_open(events->after, order) || read_finished(events, order)) ||
        (book = book_of(exchange, order->book)) == nullptr)
        return 0;
    append(&detail, p2l_word("book "));
    append(&detail, book->symbol);
    p2l_move_begin(&event, move);
    p2l_event_cause(&event, is_release ? "trading_release" : "trading_reservation", order->reference,
                    (struct p2l_span){detail.data, detail.size}, nullptr, nullptr);
    p2l_move_end(events, &event, move);
    if (!is_release) {
        if (order->replaces.size > 0 && (replaced = open_order(events, order->replaces.data)) == nullptr)
            return 0;
        order->filled = replaced != nullptr ? replaced->filled : 0;
        order->value = replaced != nullptr ? replaced->value : 0;
        add_execution(exchange, book, move->number, replaced != nullptr ? REPLACED_ORDER : ACCEPTED_ORDER, order, nullptr, replaced);
    } else if (move->operation == CANCEL_TRADING_ORDER) {
        struct p2l_known_order ended = {.id = order->id};
        if (!read_finished(events, &ended))
            return 0;
        if (ended.status == TRADING_CANCELLED || ended.status == TRADING_EXPIRED) {
            *order = ended;
            add_execution(exchange, book, move->number, ended.status == TRADING_EXPIRED ? EXPIRED_ORDER : CANCELLED_ORDER, order,
                          nullptr, nullptr);
        }
    }
    return 1;
}

/* price_of_fill in exchange/executions.py; 0 unless it divides exactly. */
static uint64_t price_of(const struct book *book, uint64_t quantity, uint64_t value)
{
    const uint64_t lots = quantity / book->lot;
    if (lots == 0 || quantity % book->lot != 0 || value % lots != 0 || (value /= lots) % book->tick_value != 0)
        return 0;
    value /= book->tick_value;
    return ckd_mul(&value, value, book->tick) ? 0 : value;
}

/* moves: the units, and then the money. */
static int add_trade(struct exchange *exchange, struct p2l_move *const moves[2])
{
    static const char *const CAUSES[2] = {"trade_sale", "trade_purchase"};
    struct p2l_events *events = exchange->events;
    struct p2l_known_order *orders[2] = {open_order(events, moves[0]->reference), open_order(events, moves[1]->reference)};
    const uint32_t transaction = moves[1]->number;
    struct fill fill = {.trade = ++exchange->trades, .quantity = moves[0]->amount, .value = moves[1]->amount};
    const struct book *book;
    struct p2l_uncrossing work;
    struct p2l_event event;
    struct text detail = {0};
    int has_work = 0, older;
    if (orders[0] == nullptr || orders[1] == nullptr || (book = book_of(exchange, orders[0]->book)) == nullptr ||
        memcmp(moves[0]->asset, book->security, 16) != 0 || memcmp(moves[1]->asset, book->money, 16) != 0 ||
        (fill.price = price_of(book, fill.quantity, fill.value)) == 0 ||
        (transaction == 0 && (has_work = p2l_uncrossing_read(events->before, book->id, &work)) < 0))
        return 0;
    append(&detail, p2l_word("trade "));
    append_number(&detail, events->height, 1);
    append(&detail, p2l_word("T"));
    append_number(&detail, fill.trade, 1);
    append(&detail, p2l_word(" in book "));
    append(&detail, book->symbol);
    append(&detail, p2l_word(" at "));
    append_price(&detail, fill.price, book->tick);
    for (int own = 0; own < 2; own++) {
        const struct p2l_span text = {detail.data, detail.size};
        if (memcmp(moves[own]->source, orders[own]->account, 32) != 0 || memcmp(moves[own]->target, orders[!own]->account, 32) != 0)
            return 0;
        p2l_move_begin(&event, moves[own]);
        p2l_event_cause(&event, CAUSES[own], orders[own]->reference, text, nullptr, nullptr);
        p2l_event_cause(&event, CAUSES[!own], orders[!own]->reference, text, orders[!own]->id, nullptr);
        p2l_move_end(events, &event, moves[own]);
    }
    older = orders[0]->sequence > orders[1]->sequence;
    for (int is_newer = 0; is_newer < 2; is_newer++) {
        struct p2l_known_order *order = orders[older ^ is_newer];
        order->filled += fill.quantity;
        order->value = p2l_saturating_add(order->value, fill.value);
        fill.liquidity = transaction == 0 && !(has_work && work.stage == STAGE_MATCHING) ? AUCTION : is_newer ? INCOMING : RESTING;
        fill.counterparty = orders[!(older ^ is_newer)]->account;
        add_execution(exchange, book, transaction, FILL, order, &fill, nullptr);
    }
    return 1;
}

int p2l_order_events(struct p2l_events *events)
{
    struct exchange exchange = {.events = events};
    struct p2l_move *legs[2] = {nullptr, nullptr};
    events->order_count = 0;
    memset(events->order_slots, 0, events->slot_count * sizeof *events->order_slots);
    for (size_t i = 0; i < events->move_count; i++) {
        struct p2l_move *move = &events->moves[i];
        const int is_out = move->left == BUCKET_ESCROWED && move->came == BUCKET_FREE;
        if (move->operation != ENTER_TRADING_ORDER && move->operation != CANCEL_TRADING_ORDER)
            continue;
        if (!is_out && !(move->left == BUCKET_FREE && move->came == BUCKET_ESCROWED && p2l_move_stays(move)))
            return 0;
        if (p2l_move_stays(move)) {
            if (!add_reserve(&exchange, move))
                return 0;
        } else if (legs[0] == nullptr) {
            legs[0] = move;
        } else {
            legs[1] = move;
            if (!add_trade(&exchange, legs))
                return 0;
            legs[0] = nullptr;
        }
    }
    return legs[0] == nullptr;
}
