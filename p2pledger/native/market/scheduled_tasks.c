/* Scheduled tasks in bulk: instructions that are due (settlement.c), steps of netting cycles (netting.c) and the tasks of order
 * books (exchange/uncrossing.c), in queue order. Execution stops at the first task that is left to the rules in Python. */

#include "exchange/exchange.h"
#include "market/floods.h"
#include "market/prefetch.h"
#include "market/queue.h"
#include "market/trades.h"

#include "allocator.h"

static int is_of_exchange(uint8_t kind)
{
    return kind == DUE_TRADING_ORDER_EXPIRY || kind == DUE_UNCROSS_BOOK;
}

/* The first item of the queue, if its time has come and the core knows its kind. */
static int next_due(const struct p2l_dealings *dealings, uint8_t key[41])
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    uint8_t now[8];
    p2l_cursor_open(&cursor, dealings->journal.state, DUE, nullptr, 0, nullptr);
    if (!p2l_cursor_next(&cursor, &found, &row))
        return 0;
    memcpy(key, found.data, 41);
    p2l_store64(now, dealings->time_ms);
    return memcmp(key, now, sizeof now) <= 0 &&
           (key[8] == DUE_SETTLE || key[8] == DUE_RECYCLE || key[8] == DUE_CYCLE || is_of_exchange(key[8]));
}

/* Keeps what an item has written if it is done, and takes it back otherwise. */
static int keep_if(struct p2l_dealings *dealings, int is_done, size_t told)
{
    if (is_done) {
        p2l_books_keep(dealings->books);
        p2l_journal_keep(&dealings->journal);
    } else {
        p2l_books_take_back(dealings->books);
        p2l_journal_take_back(&dealings->journal);
        dealings->moved->size = told;
    }
    return is_done;
}

/* Runs the first item of the queue. 0 if it is for Python: it has left no trace then. */
static int run_task(struct p2l_exchange *exchange, const uint8_t key[41], uint64_t *cost)
{
    struct p2l_dealings *dealings = exchange->dealings;
    const size_t told = dealings->moved->size;
    int has_settled;
    if (is_of_exchange(key[8])) {
        if (p2l_journal_delete(&dealings->journal, DUE, key))
            *cost = key[8] == DUE_UNCROSS_BOOK ? p2l_book_uncross(exchange, key + 9) : p2l_order_expire(exchange, key + 9);
        return keep_if(dealings, *cost != 0, told);
    }
    has_settled = key[8] != DUE_CYCLE && p2l_journal_delete(&dealings->journal, DUE, key) &&
                  p2l_settle_one(dealings, key + 9, 0, cost);
    return keep_if(dealings, has_settled, told) ||
           (dealings->journal.status == P2L_OK && key[8] == DUE_SETTLE &&
            keep_if(dealings, p2l_spread_flood(dealings, key + 9, cost), told)) ||
           (dealings->journal.status == P2L_OK && keep_if(dealings, p2l_advance_cycle(dealings, key, cost), told));
}

int p2l_settle_due(struct p2l_state *state, uint64_t height, uint64_t time_ms, uint64_t rules_version, uint64_t budget,
                   struct p2l_moved *moved)
{
    const uint64_t failed_before = p2l_failed_allocations();
    uint64_t secret[P2L_SECRET_WORDS] = {0};
    struct p2l_books books = {.secret = secret};
    struct p2l_assets assets = {.secret = secret};
    struct p2l_dealings dealings = {.books = &books, .assets = &assets, .journal = {.state = state}, .height = height,
                                    .time_ms = time_ms, .rules_version = rules_version, .moved = moved};
    struct p2l_exchange exchange = {.dealings = &dealings};
    struct p2l_memo memo;
    size_t settled = 0, prefetched = 0;
    uint8_t key[41];
    int status;
    if (p2l_state_width(state, DUE) != 41 || time_ms > P2L_TIME_MAX || !next_due(&dealings, key))
        return P2L_OK;
    dealings.conditions = p2l_conditions_open(state, time_ms);
    p2l_random((uint8_t *)secret, sizeof secret); /* without it the prints are no secret */

    while (dealings.conditions != nullptr && moved->cost < budget && next_due(&dealings, key)) {
        uint64_t cost = 0;
        /* Python asks before each of its tasks, so the first one shows whether the core will get far. */
        if (key[8] == DUE_SETTLE && settled++ > prefetched) {
            p2l_prefetch_begin(state, &memo);
            prefetched += p2l_prefetch_settlements(state, time_ms);
        } else if (key[8] == DUE_CYCLE) {
            p2l_prefetch_begin(state, &memo);
        }
        if (!run_task(&exchange, key, &cost))
            break;
        moved->cost += cost;
    }
    p2l_prefetch_end(state);
    status = p2l_failed_allocations() != failed_before ? P2L_NO_MEMORY : dealings.journal.status;
    if (status == P2L_OK)
        status = p2l_books_write(&books, state);
    p2l_conditions_close(dealings.conditions);
    p2l_books_free(&books);
    p2l_dealings_free(&dealings);
    return status;
}
