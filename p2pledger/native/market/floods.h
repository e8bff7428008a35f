/* Floods of fails (market/features/settlement/queue/floods.py). */

#ifndef P2L_FLOODS_H
#define P2L_FLOODS_H

#include "market/trades.h"

/* Puts off a first attempt that is part of a flood of fails; 0 if it is not. */
int p2l_spread_flood(struct p2l_dealings *dealings, const uint8_t id[32], uint64_t *cost);

#endif
