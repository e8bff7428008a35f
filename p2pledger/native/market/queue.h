/* The trades that the core leaves to the settlement queue in Python (market/features/settlement/queue/). */

#ifndef P2L_QUEUE_H
#define P2L_QUEUE_H

#include "market/trades.h"

enum { P2L_QUEUE_KEY = 81 };

/* Writes the first key of a holding's rows of one kind. */
void p2l_queue_key_write(uint8_t kind, const uint8_t *asset, const uint8_t *account, uint8_t key[P2L_QUEUE_KEY]);
int p2l_is_queued(const struct p2l_dealings *dealings, const uint8_t id[32]);
/* Whether a waiting trade may be able to use a holding of the legs' deliverers, or of their receivers. */
int p2l_is_contended(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count, int of_receivers);
/* After the legs have moved: whether trades that a rule has stopped may have to go first (queue/stopped.py). */
int p2l_may_overtake_stopped(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count);
/* stopped_units in queue/stopped.py; 0 if the row cannot be read, or the sum exceeds 64 bits. */
int p2l_stopped_units_read(const struct p2l_state *state, const uint8_t key[P2L_QUEUE_KEY], uint64_t *stopped);
/* Whether a trade that is agreed now has missed its intended settlement date (fails/late_matching.py). */
int p2l_is_overdue(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar, const struct p2l_instruction *row);

#endif
