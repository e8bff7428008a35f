/* The refusal of frozen units (freezes.c), as OrderGuard.leaving in market/conditions/order_guard.py.
 *
 * The core moves no units of a holding that a regulatory order concerns. It only refuses, and only under a single freeze that
 * takes the free units first. Python serves several orders in sequence (conditions/held.py). */

#ifndef P2L_FREEZES_H
#define P2L_FREEZES_H

#include "market/trades.h"

/* The identifier of a freeze that keeps `amount` of the `free_units` of a holding from leaving; nullptr if none is certain to. */
const uint8_t *p2l_freeze_find(const struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account,
                               uint64_t free_units, uint64_t amount);
/* Returns order_stops, and names that freeze; else P2L_UNDECIDED. */
int p2l_freeze_refusal(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t free_units,
                       uint64_t amount);

#endif
