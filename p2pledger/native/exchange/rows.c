/* Keys and encodings of the rows of order books; see rows.h. */

#include "exchange/rows.h"

enum { DAY_MS = 86400000, ORDER_FIELDS = 15, NUMBERS_MAX = 10 };
enum { ORDER_MAX = 1 + 3 * 34 + 10 * 9 + 1 + P2L_REFERENCE_MAX };

/* Keys ---------------------------------------------------------------------------------------------------------- */

void p2l_book_key(uint8_t key[P2L_BOOK_KEY], uint8_t kind, const uint8_t first[32], const uint8_t *second)
{
    key[0] = kind;
    memcpy(key + 1, first, 32);
    memset(key + 33, 0, P2L_BOOK_KEY - 33);
    if (second != nullptr)
        memcpy(key + 33, second, 32);
}

void p2l_side_key(uint8_t key[P2L_BOOK_KEY], uint8_t kind, const uint8_t book[32], uint64_t side, uint64_t price,
                  uint64_t sequence)
{
    p2l_book_key(key, kind, book, nullptr);
    key[P2L_SIDE_PREFIX - 1] = (uint8_t)side;
    p2l_store64(key + P2L_SIDE_PREFIX, side == SIDE_BUY ? UINT64_MAX - price : price);
    p2l_store64(key + P2L_SIDE_PREFIX + 8, sequence);
}

uint64_t p2l_price_in(const uint8_t key[P2L_BOOK_KEY])
{
    const uint64_t rank = (uint64_t)p2l_load32(key + P2L_SIDE_PREFIX) << 32 | p2l_load32(key + P2L_SIDE_PREFIX + 4);
    return key[P2L_SIDE_PREFIX - 1] == SIDE_BUY ? UINT64_MAX - rank : rank;
}

void p2l_finished_key(uint8_t key[P2L_BOOK_KEY], uint64_t time_ms, unsigned days_before, const uint8_t id[32])
{
    const uint32_t day = time_ms / DAY_MS < UINT32_MAX ? (uint32_t)(time_ms / DAY_MS) : UINT32_MAX;
    memset(key, 0, P2L_BOOK_KEY);
    key[0] = EXCHANGE_FINISHED;
    p2l_store32(key + 1, day > days_before ? day - days_before : 0);
    memcpy(key + 5, id, 32);
}

void p2l_reserve_key(uint8_t key[80], const uint8_t asset[16], const uint8_t account[32], const uint8_t id[32])
{
    memcpy(key, asset, 16);
    memcpy(key + 16, account, 32);
    memcpy(key + 48, id, 32);
}

/* Fields -------------------------------------------------------------------------------------------------------- */

static int read_copy(struct p2l_reader *reader, uint8_t *out, size_t width)
{
    const uint8_t *bytes;
    if (!p2l_read_bytes(reader, width, &bytes))
        return 0;
    memcpy(out, bytes, width);
    return 1;
}

static int read_optional(struct p2l_reader *reader, uint8_t *out, size_t width, int *is_there)
{
    const uint8_t *bytes;
    if (!p2l_read_binary(reader, 0, width, &bytes))
        return 0;
    *is_there = reader->data + reader->position != bytes;
    if (*is_there && reader->data + reader->position != bytes + width)
        return 0;
    memcpy(out, bytes, *is_there ? width : 0);
    return 1;
}

static int read_switch(struct p2l_reader *reader, int *is_on)
{
    uint8_t head;
    if (!p2l_read_head(reader, &head) || (head != 0xc2 && head != 0xc3))
        return 0;
    reader->position++;
    *is_on = head == 0xc3;
    return 1;
}

static uint8_t *write_bytes(uint8_t *out, const uint8_t *bytes, size_t size)
{
    out[0] = 0xc4;
    out[1] = (uint8_t)size;
    memcpy(out + 2, bytes, size);
    return out + 2 + size;
}

static uint8_t *write_number(uint8_t *out, uint64_t number)
{
    return out + p2l_write_uint(out, number);
}

int p2l_numbers_read(const struct p2l_state *state, const uint8_t key[P2L_BOOK_KEY], uint64_t *numbers, size_t count)
{
    struct p2l_span row;
    struct p2l_reader reader;
    memset(numbers, 0, count * sizeof *numbers);
    if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
        return 1;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 1 + count))
        return 0;
    for (size_t i = 0; i < count; i++)
        if (!p2l_read_uint(&reader, &numbers[i]))
            return 0;
    return reader.position == reader.end;
}

int p2l_numbers_write(struct p2l_journal *journal, const uint8_t key[P2L_BOOK_KEY], const uint64_t *numbers, size_t count)
{
    uint8_t row[2 + 9 * NUMBERS_MAX] = {(uint8_t)(0x91 + count), 1}, *out = row + 2;
    for (size_t i = 0; i < count; i++)
        out = write_number(out, numbers[i]);
    return p2l_journal_put(journal, ORDER_BOOKS, key, row, (size_t)(out - row));
}

/* Books --------------------------------------------------------------------------------------------------------- */

enum { TRADING_BOOK_FIELDS_READ = 16 }; /* up to the price limit */

/* Skips from the price limit to `next_ms`, the last field of the row's version 1. Version 2 adds `closes_ms`. */
static int read_times(struct p2l_reader *reader, uint64_t version, struct p2l_book_terms *terms)
{
    for (int field = TRADING_BOOK_FIELDS_READ; field < TRADING_BOOK_FIELDS - 1; field++)
        if (!p2l_skip_value(reader, 2))
            return 0;
    terms->closes_ms = 0;
    return p2l_read_uint(reader, &terms->next_ms) && (version == 1 || p2l_read_uint(reader, &terms->closes_ms));
}

int p2l_book_terms_read(const struct p2l_state *state, const uint8_t id[32], struct p2l_book_terms *terms)
{
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t count, version;
    p2l_book_key(key, EXCHANGE_BOOK, id, nullptr);
    if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
        return 0;
    memcpy(terms->id, id, 32);
    reader = p2l_reader_over(row);
    return p2l_read_array(&reader, &count) && p2l_read_uint(&reader, &version) && (version == 1 || version == 2) &&
           count == version + TRADING_BOOK_FIELDS && read_copy(&reader, terms->venue, 32) &&
           read_copy(&reader, terms->security, 16) && read_copy(&reader, terms->money, 16) &&
           p2l_read_uint(&reader, &terms->tick) && p2l_read_uint(&reader, &terms->lot) &&
           p2l_read_uint(&reader, &terms->buy_lot) && p2l_read_uint(&reader, &terms->tick_value) &&
           p2l_read_uint(&reader, &terms->lowest) && p2l_read_uint(&reader, &terms->highest) &&
           p2l_read_uint(&reader, &terms->reference_price) && p2l_read_uint(&reader, &terms->auction_rule) &&
           read_switch(&reader, &terms->members_only) && p2l_read_uint(&reader, &terms->phase) &&
           read_switch(&reader, &terms->is_halted) && read_switch(&reader, &terms->must_close) &&
           p2l_read_uint(&reader, &terms->price_limit) && terms->tick != 0 && terms->lot != 0 &&
           terms->phase <= BOOK_DELISTED && read_times(&reader, version, terms);
}

uint64_t p2l_book_value(const struct p2l_book_terms *terms, uint64_t quantity, uint64_t price)
{
    uint64_t steps_over = 0, value_over = 0;
    const uint64_t steps = p2l_multiply_add(quantity / terms->lot, price / terms->tick, 0, &steps_over);
    const uint64_t value = p2l_multiply_add(steps, terms->tick_value, 0, &value_over);
    return steps_over == 0 && value_over == 0 ? value : 0;
}

int p2l_ticker_read(const struct p2l_state *state, const uint8_t book[32], struct p2l_ticker *ticker)
{
    uint8_t key[P2L_BOOK_KEY];
    uint64_t n[NUMBERS_MAX];
    p2l_book_key(key, EXCHANGE_TICKER, book, nullptr);
    if (!p2l_numbers_read(state, key, n, NUMBERS_MAX))
        return 0;
    *ticker = (struct p2l_ticker){n[0], {n[1], n[2]}, n[3], n[4], n[5], n[6], n[7], n[8], n[9]};
    return 1;
}

int p2l_ticker_write(struct p2l_journal *journal, const uint8_t book[32], const struct p2l_ticker *ticker)
{
    const uint64_t numbers[NUMBERS_MAX] = {
        ticker->sequence, ticker->lots[SIDE_BUY], ticker->lots[SIDE_SELL], ticker->trades,    ticker->volume,
        ticker->turnover, ticker->first_price,    ticker->high_price,      ticker->low_price, ticker->last_price};
    uint8_t key[P2L_BOOK_KEY];
    p2l_book_key(key, EXCHANGE_TICKER, book, nullptr);
    return p2l_numbers_write(journal, key, numbers, NUMBERS_MAX);
}

/* Orders -------------------------------------------------------------------------------------------------------- */

static int read_order(struct p2l_reader *reader, struct p2l_order *order)
{
    const uint8_t *text;
    size_t start;
    if (!p2l_read_fields(reader, ORDER_FIELDS) || !read_copy(reader, order->book, 32) ||
        !read_copy(reader, order->account, 32) || !p2l_read_uint(reader, &order->side) ||
        !p2l_read_uint(reader, &order->price) || !p2l_read_uint(reader, &order->quantity) ||
        !p2l_read_uint(reader, &order->filled) || !p2l_read_uint(reader, &order->value) ||
        !p2l_read_uint(reader, &order->sequence) || !p2l_read_uint(reader, &order->time_in_force) ||
        !p2l_read_uint(reader, &order->expires_ms) || !p2l_read_uint(reader, &order->self_trade) ||
        !p2l_read_uint(reader, &order->entered_ms) || !read_switch(reader, &order->is_by_venue))
        return 0;
    start = reader->position;
    if (!p2l_read_text(reader, 0, TRADING_REFERENCE_BYTES, &text))
        return 0;
    order->reference_size = reader->position - start;
    memcpy(order->reference, reader->data + start, order->reference_size);
    return read_optional(reader, order->replaces, 32, &order->has_replaced) && order->side <= SIDE_SELL;
}

static uint8_t *write_order(uint8_t *out, const struct p2l_order *order)
{
    const uint64_t numbers[] = {order->side,     order->price,         order->quantity,   order->filled,     order->value,
                                order->sequence, order->time_in_force, order->expires_ms, order->self_trade, order->entered_ms};
    *out++ = 0x90 + ORDER_FIELDS;
    out = write_bytes(write_bytes(out, order->book, 32), order->account, 32);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        out = write_number(out, numbers[i]);
    *out++ = order->is_by_venue ? 0xc3 : 0xc2;
    memcpy(out, order->reference, order->reference_size);
    return write_bytes(out + order->reference_size, order->replaces, order->has_replaced ? 32 : 0);
}

int p2l_order_decode(struct p2l_span row, const uint8_t id[32], struct p2l_order *order)
{
    struct p2l_reader reader = p2l_reader_over(row);
    memcpy(order->id, id, 32);
    order->is_stored = 1;
    order->status = TRADING_OPEN;
    return p2l_read_versioned(&reader, 2) && read_order(&reader, order) && reader.position == reader.end &&
           order->filled < order->quantity;
}

int p2l_order_read(const struct p2l_state *state, const uint8_t id[32], struct p2l_order *order)
{
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_span row;
    p2l_book_key(key, EXCHANGE_OPEN, id, nullptr);
    if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
        return 0;
    return p2l_order_decode(row, id, order) ? 1 : -1;
}

int p2l_order_write(struct p2l_journal *journal, const struct p2l_order *order)
{
    uint8_t key[P2L_BOOK_KEY], row[2 + ORDER_MAX];
    row[0] = 0x92;
    row[1] = 1;
    p2l_book_key(key, EXCHANGE_OPEN, order->id, nullptr);
    return p2l_journal_put(journal, ORDER_BOOKS, key, row, (size_t)(write_order(row + 2, order) - row));
}

int p2l_finished_status(const struct p2l_state *state, uint64_t time_ms, const uint8_t id[32])
{
    for (unsigned days_before = 0; days_before < 2; days_before++) {
        uint8_t key[P2L_BOOK_KEY];
        struct p2l_span row;
        struct p2l_reader reader;
        struct p2l_order order;
        uint64_t status;
        p2l_finished_key(key, time_ms, days_before, id);
        if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
            continue;
        reader = p2l_reader_over(row);
        if (!p2l_read_versioned(&reader, 6) || !read_order(&reader, &order) || !p2l_read_uint(&reader, &status))
            return -1;
        return status != TRADING_OPEN && status <= TRADING_REPLACED ? (int)status : -1;
    }
    return TRADING_OPEN;
}

int p2l_finished_write(struct p2l_journal *journal, const struct p2l_order *order, int reason, const char *rule,
                       uint64_t time_ms)
{
    const size_t size = strlen(rule);
    uint8_t key[P2L_BOOK_KEY], row[2 + ORDER_MAX + 9 + 9 + 32 + 9], *out;
    row[0] = 0x96;
    row[1] = 1;
    out = write_number(write_number(write_order(row + 2, order), order->status), (uint64_t)reason);
    *out++ = (uint8_t)(0xa0 + size);
    memcpy(out, rule, size);
    out = write_number(out + size, time_ms);
    p2l_finished_key(key, time_ms, 0, order->id);
    return p2l_journal_put(journal, ORDER_BOOKS, key, row, (size_t)(out - row));
}

/* Uncrossing ---------------------------------------------------------------------------------------------------- */

static int read_front(struct p2l_reader *reader, struct p2l_front *front)
{
    return p2l_read_fields(reader, 4) && read_optional(reader, front->after, P2L_POSITION, &front->has_after) &&
           p2l_read_uint(reader, &front->price) && p2l_read_uint(reader, &front->left) &&
           read_switch(reader, &front->is_at_end);
}

int p2l_uncrossing_read(const struct p2l_state *state, const uint8_t book[32], struct p2l_uncrossing *work)
{
    uint8_t key[P2L_BOOK_KEY];
    struct p2l_span row;
    struct p2l_reader reader;
    p2l_book_key(key, EXCHANGE_UNCROSSING, book, nullptr);
    if (!p2l_state_get(state, ORDER_BOOKS, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 9) && p2l_read_uint(&reader, &work->stage) && work->stage <= STAGE_CLOSING &&
                   p2l_read_uint(&reader, &work->round) && read_front(&reader, &work->fronts[SIDE_BUY]) &&
                   read_front(&reader, &work->fronts[SIDE_SELL]) && p2l_read_uint(&reader, &work->low) &&
                   p2l_read_uint(&reader, &work->high) && p2l_read_uint(&reader, &work->volume) &&
                   p2l_read_uint(&reader, &work->newcomers) && reader.position == reader.end
               ? 1
               : -1;
}

int p2l_uncrossing_write(struct p2l_journal *journal, const uint8_t book[32], const struct p2l_uncrossing *work)
{
    uint8_t key[P2L_BOOK_KEY], row[2 + 6 * 9 + 2 * (1 + 2 + P2L_POSITION + 9 + 9 + 1)] = {0x99, 1};
    uint8_t *out = write_number(write_number(row + 2, work->stage), work->round);
    for (int side = SIDE_BUY; side <= SIDE_SELL; side++) {
        const struct p2l_front *front = &work->fronts[side];
        *out++ = 0x94;
        out = write_bytes(out, front->after, front->has_after ? P2L_POSITION : 0);
        out = write_number(write_number(out, front->price), front->left);
        *out++ = front->is_at_end ? 0xc3 : 0xc2;
    }
    out = write_number(write_number(out, work->low), work->high);
    out = write_number(write_number(out, work->volume), work->newcomers);
    p2l_book_key(key, EXCHANGE_UNCROSSING, book, nullptr);
    return p2l_journal_put(journal, ORDER_BOOKS, key, row, (size_t)(out - row));
}

/* Scheduled tasks ----------------------------------------------------------------------------------------------- */

/* Writes the key of a task's parked row, which holds its key in DUE from byte 1 on. Returns whether there is no such row. */
static int is_not_parked(const struct p2l_state *state, uint8_t key[P2L_BOOK_KEY], uint64_t time_ms, uint8_t kind,
                         const uint8_t reference[32])
{
    struct p2l_span row;
    memset(key, 0, P2L_BOOK_KEY);
    key[0] = PARKED_TASK;
    p2l_store64(key + 1, time_ms);
    key[9] = kind;
    memcpy(key + 10, reference, 32);
    return !p2l_state_get(state, SHARED, key, &row);
}

int p2l_task_schedule(struct p2l_journal *journal, uint64_t time_ms, uint8_t kind, const uint8_t reference[32])
{
    static const uint8_t ROW[2] = {0x91, 1};
    uint8_t key[P2L_BOOK_KEY];
    return is_not_parked(journal->state, key, time_ms, kind, reference) &&
           p2l_journal_put(journal, DUE, key + 1, ROW, sizeof ROW);
}

int p2l_task_unschedule(struct p2l_journal *journal, uint64_t time_ms, uint8_t kind, const uint8_t reference[32])
{
    uint8_t key[P2L_BOOK_KEY];
    return is_not_parked(journal->state, key, time_ms, kind, reference) && p2l_journal_delete(journal, DUE, key + 1);
}
