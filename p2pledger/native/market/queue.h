/* The trades that the core leaves to the settlement queue in Python (market/features/settlement/queue/). */

#ifndef P2L_QUEUE_H
#define P2L_QUEUE_H

#include "market/trades.h"

int p2l_is_queued(const struct p2l_dealings *dealings, const uint8_t id[32]);
/* Whether a waiting trade may be able to use a holding of the legs' deliverers, or of their receivers. */
int p2l_is_contended(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count, int of_receivers);
/* After the legs have moved: whether trades that a rule has stopped may have to go first (queue/stopped.py). */
int p2l_may_overtake_stopped(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count);
/* Puts off a first attempt that is part of a flood of fails (queue/floods.py); 0 if it is not. */
int p2l_spread_flood(struct p2l_dealings *dealings, const uint8_t id[32], uint64_t *cost);
/* Whether a trade that is agreed now has missed its intended settlement date (fails/late_matching.py). */
int p2l_is_overdue(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar, const struct p2l_instruction *row);

#endif
