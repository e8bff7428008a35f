/* Tells a trade's charges from its principal legs (charges.c), as in settlement/legs/labels.py and charges.py. */

#ifndef P2L_CHARGES_H
#define P2L_CHARGES_H

#include "market/conditions.h"
#include "market/instructions.h"

/* Whether two accounts exchange two legs, as in most trades. Without marks, neither is a charge. */
int p2l_is_plain_exchange(const struct p2l_leg *legs, int count);

/* label_legs in labels.py: sets `is_charge` of each leg. `kinds` are those of their assets, and `labels` the operation's.
 * Returns 0 to leave the case to Python, which gives every refusal. */
int p2l_charges_label(const struct p2l_state *state, const struct p2l_conditions *conditions, struct p2l_leg *legs,
                      const uint64_t *kinds, int count, struct p2l_span labels);
/* The same under rules version 9: infer_labels in inferred_labels.py. `venue` is the place of trade or nullptr. */
int p2l_charges_infer(const struct p2l_state *state, struct p2l_leg *legs, const uint64_t *kinds, int count,
                      const uint8_t *venue);
/* 0 if foreign_legs in labels.py is certain to find none among these labelled legs. */
int p2l_may_have_foreign_leg(const struct p2l_state *state, const struct p2l_conditions *conditions, const uint8_t *sender,
                             const struct p2l_leg *legs, const uint64_t *kinds, int count);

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

/* 0 if has_split_price in inferred_labels.py is certain to be false. `venue` may be nullptr. */
int p2l_may_have_split_price(const struct p2l_leg *legs, int count, const uint8_t *venue);

#endif
