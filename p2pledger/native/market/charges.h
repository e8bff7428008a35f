/* Tells a trade's charges from its principal legs (charges.c), as in settlement/charges.py. */

#ifndef P2L_CHARGES_H
#define P2L_CHARGES_H

#include "market/instructions.h"

/* Sets `is_charge` of each leg. `kinds` are those of their assets, and `venue` is the place of trade or NULL.
 * Returns 0 to leave the case to Python. */
int p2l_charges_label(const struct p2l_state *state, struct p2l_leg *legs, const uint64_t *kinds, int count,
                      const uint8_t *venue);

#endif
