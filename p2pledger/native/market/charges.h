/* Tells a trade's charges from its principal legs (charges.c), as in settlement/legs/charges.py. */

#ifndef P2L_CHARGES_H
#define P2L_CHARGES_H

#include "market/instructions.h"

/* Sets `is_charge` of each leg. `kinds` are those of their assets, and `venue` is the place of trade or nullptr.
 * Returns 0 to leave the case to Python. */
int p2l_charges_label(const struct p2l_state *state, struct p2l_leg *legs, const uint64_t *kinds, int count,
                      const uint8_t *venue);

/* Copies the principal legs, in their order, and returns their number. */
int p2l_principal_legs(const struct p2l_leg *legs, int count, struct p2l_leg *principal);

/* legs_to_fund and paid_from_proceeds in charges.py. The amounts in `legs` no longer agree with their `fields`. */
struct p2l_funding {
    int count, principal_count;
    struct p2l_leg legs[P2L_LEGS_MAX];    /* in settlement order, with the amounts that the deliverers must have */
    int numbers[P2L_LEGS_MAX];            /* of these legs in the instruction */
    uint64_t from_proceeds[P2L_LEGS_MAX]; /* by the number in the instruction */
};
/* 0 if the count is negative, or an account's proceeds exceed 64 bits. */
int p2l_funding_find(const struct p2l_leg *legs, int count, struct p2l_funding *funding);

/* 0 if has_split_price in charges.py is certain to be false. `venue` may be nullptr. */
int p2l_may_have_split_price(const struct p2l_leg *legs, int count, const uint8_t *venue);

#endif
