/* Firms match, not accounts (firms.c), as in search/firms.py. A function returns 0 to leave the case to Python. */

#ifndef P2L_FIRMS_H
#define P2L_FIRMS_H

#include "market/instructions.h"

/* Legs that own their bytes, so that their accounts can change. It is never copied. */
struct p2l_leg_copies {
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint8_t bytes[P2L_LEGS_MAX][P2L_LEG_MAX];
};

/* with_firms in firms.py. The row is not written. */
int p2l_firms_set(const struct p2l_state *state, struct p2l_instruction *row, const struct p2l_leg *legs, int count);
/* legs_by_firm in firms.py. */
void p2l_firms_legs(const struct p2l_instruction *row, const struct p2l_leg *legs, int count, struct p2l_leg_copies *out);
/* with_own_affirmations in placing.py. The row is not written. */
int p2l_firms_affirm_own(struct p2l_journal *journal, struct p2l_instruction *row);
/* with_clients in firms.py. The row is not written. */
int p2l_firms_set_clients(struct p2l_instruction *row, const struct p2l_leg *legs, int count);
/* sorted_numbers in terms.py; returns how many there are. */
int p2l_firms_sort(const struct p2l_leg *legs, int count, int is_charge, int numbers[P2L_LEGS_MAX]);
/* One step of _common_charges in terms.py: 0 if both are the same charge, and below 0 if the first comes first. */
int p2l_firms_compare_charges(const struct p2l_leg *one, const struct p2l_leg *other, uint64_t tolerance);
/* _exchange_accounts in pairing.py, or in legacy/joining.py without `compares_clients`. It writes the legs and
 * participants, but not the two rows. A follower with charges that its principal lacks is left to Python. */
int p2l_firms_exchange_accounts(struct p2l_journal *journal, struct p2l_instruction *head, struct p2l_instruction *tail,
                                int compares_clients);
/* Whether two accounts have one holder: 1, 0, or -1 if that cannot be read. */
int p2l_firms_are_same(const struct p2l_state *state, const uint8_t *one, const uint8_t *other);

#endif
