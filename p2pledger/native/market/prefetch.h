/* Loads the rows that the next instructions will need (prefetch.c). Nothing here changes a result. */

#ifndef P2L_MARKET_PREFETCH_H
#define P2L_MARKET_PREFETCH_H

#include "market/instructions.h"
#include "state/memo.h"

/* Lends the state a memo for the tables that an instruction reads again and again. */
void p2l_prefetch_begin(struct p2l_state *state, struct p2l_memo *memo);
void p2l_prefetch_end(struct p2l_state *state);

/* For the entry of instructions: their accounts, their place in the duplicate window, and the sides that they may repeat. */
void p2l_prefetch_entries(const struct p2l_state *state, const struct p2l_instruct *const *operations, size_t count);
/* For the first settlements in the queue of scheduled tasks: their records, accounts and holdings. Returns their number. */
size_t p2l_prefetch_settlements(const struct p2l_state *state, uint64_t time_ms);
/* For the first entries of the index of settled instructions: their records, and their place in the duplicate window. Returns
 * the number of entries. */
size_t p2l_prefetch_retirements(const struct p2l_state *state, const uint8_t *entries, size_t width, size_t count);

#endif
