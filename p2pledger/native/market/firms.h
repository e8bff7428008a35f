/* Firms match, not accounts (firms.c), as in matching/firms.py. A function returns 0 to leave the case to Python. */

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
/* _with_own_affirmations in placing.py. The row is not written. */
int p2l_firms_affirm_own(struct p2l_journal *journal, struct p2l_instruction *row);
/* exchange_accounts in firms.py. It writes the legs and participants, but not the two rows. */
int p2l_firms_exchange_accounts(struct p2l_journal *journal, struct p2l_instruction *row, struct p2l_instruction *other);
/* Whether two accounts have one holder: 1, 0, or -1 if that cannot be read. */
int p2l_firms_are_same(const struct p2l_state *state, const uint8_t *one, const uint8_t *other);

#endif
