/* The idempotency keys of transactions (idempotency.c). The reference is market/features/idempotency/rules.py. */

#ifndef P2L_IDEMPOTENCY_H
#define P2L_IDEMPOTENCY_H

#include "market/refusals.h"

/* Checks the key of transaction `index`: P2L_REASON_OK, a refusal that has begun `rule`, or P2L_UNDECIDED. */
int p2l_once_check(const struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place,
                   struct p2l_rule *rule);
/* Records the key of a transaction that has succeeded. P2L_OK or P2L_NO_MEMORY. */
int p2l_once_use(struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place);

#endif
