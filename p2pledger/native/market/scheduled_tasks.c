/* Scheduled tasks in bulk: instructions that are due (settlement.c) and steps of netting cycles (netting.c), in queue order.
 * Execution stops at the first task that is left to the rules in Python. */

#include "market/trades.h"

#include "allocator.h"

/* The first item of the queue, if it is an instruction or a cycle whose time has come. */
static int next_due(const struct p2l_dealings *dealings, uint8_t key[41])
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    uint8_t now[8];
    p2l_cursor_open(&cursor, dealings->journal.state, DUE, NULL, 0, NULL);
    if (!p2l_cursor_next(&cursor, &found, &row))
        return 0;
    memcpy(key, found.data, 41);
    p2l_store64(now, dealings->time_ms);
    return memcmp(key, now, sizeof now) <= 0 && (key[8] == DUE_SETTLE || key[8] == DUE_RECYCLE || key[8] == DUE_CYCLE);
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

int p2l_settle_due(struct p2l_state *state, uint64_t height, uint64_t time_ms, uint64_t rules_version, uint64_t budget,
                   struct p2l_moved *moved)
{
    const uint64_t failed_before = p2l_failed_allocations();
    uint64_t secret[P2L_SECRET_WORDS] = {0};
    struct p2l_books books = {.secret = secret};
    struct p2l_assets assets = {.secret = secret};
    struct p2l_dealings dealings = {.books = &books, .assets = &assets, .journal = {.state = state}, .height = height,
                                    .time_ms = time_ms, .rules_version = rules_version, .moved = moved};
    uint8_t key[41];
    int status;
    if (p2l_state_width(state, DUE) != 41 || time_ms > P2L_TIME_MAX || !next_due(&dealings, key))
        return P2L_OK;
    dealings.conditions = p2l_conditions_open(state, time_ms);
    p2l_random((uint8_t *)secret, sizeof secret); /* without it the prints are no secret */

    while (dealings.conditions != NULL && moved->cost < budget && next_due(&dealings, key)) {
        size_t told = moved->size;
        uint64_t cost = 0;
        int has_settled = key[8] != DUE_CYCLE && p2l_journal_delete(&dealings.journal, DUE, key) &&
                          p2l_settle_one(&dealings, key + 9, 0, &cost);
        if (!keep_if(&dealings, has_settled, told) &&
            (dealings.journal.status != P2L_OK || !keep_if(&dealings, p2l_advance_cycle(&dealings, key, &cost), told)))
            break;
        moved->cost += cost;
    }
    status = p2l_failed_allocations() != failed_before ? P2L_NO_MEMORY : dealings.journal.status;
    if (status == P2L_OK)
        status = p2l_books_write(&books, state);
    p2l_conditions_close(dealings.conditions);
    p2l_books_free(&books);
    p2l_dealings_free(&dealings);
    return status;
}
