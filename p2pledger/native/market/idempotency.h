/* The idempotency keys of transactions (idempotency.c). The reference is market/features/idempotency/rules.py. */

#ifndef P2L_IDEMPOTENCY_H
#define P2L_IDEMPOTENCY_H

#include "market/refusals.h"

/* A use, as the index by content lists it. */
struct p2l_once_entry {
    int is_set;
    uint8_t request[16], content[16];
    uint64_t height;
};

/* Checks the key of transaction `index`: P2L_REASON_OK, a refusal that has begun `rule`, or P2L_UNDECIDED.
 * If the key's first page in the current period is full, `page_end` gets its last use, for p2l_once_use. */
int p2l_once_check(const struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place,
                   struct p2l_rule *rule, struct p2l_once_entry *page_end);
/* Records the key of a transaction that has succeeded. P2L_OK or P2L_NO_MEMORY. */
int p2l_once_use(struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place,
                 const struct p2l_once_entry *page_end);

#endif
