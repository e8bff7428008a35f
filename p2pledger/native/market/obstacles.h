/* Finds the rule that stops a trade's settlement (obstacles.c), so that a flood of such trades can give way in bulk. */

#ifndef P2L_OBSTACLES_H
#define P2L_OBSTACLES_H

#include "market/charges.h"
#include "market/trades.h"

struct p2l_obstacle {
    const struct p2l_leg *unfunded; /* the leg of the funding that further units may cure, or nullptr */
    int is_frozen;                  /* whether a freeze stops that leg */
};

/* Returns 1 if settle_instruction in finality.py is certain to refuse an agreed trade now, for this obstacle. It takes back
 * the open changes of the books. */
int p2l_obstacle_find(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, const struct p2l_instruction *row,
                      const struct p2l_leg *legs, int count, const struct p2l_funding *funding, struct p2l_obstacle *obstacle);

/* The units that the legs take from the holding of `leg`, if that is its first leg, or else 0. The sum must fit. */
uint64_t p2l_delivery_total(const struct p2l_leg *legs, int count, const struct p2l_leg *leg);

#endif
