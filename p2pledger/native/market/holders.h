/* The holders of an asset in a bulk execution (holders.c), counted as in market/conditions/holders.py. */

#ifndef P2L_HOLDERS_H
#define P2L_HOLDERS_H

#include "state/books.h"
#include "market/conditions.h"

/* Most notes that one movement makes in the books. */
enum { P2L_HOLDERS_NOTES = 3 };

/* Counts units that go from one holder to another, if the rules of their asset let the receiver hold them. One of the two is nullptr
 * where units enter or leave the register. Returns P2L_REASON_OK; or, with nothing changed, the reason of a refusal or
 * P2L_UNDECIDED, as where memory runs out. Rows of the books may move. */
int p2l_holders_move(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, struct p2l_books *books,
                     const struct p2l_state *state, const uint8_t *deliverer, const uint8_t *receiver, uint64_t amount,
                     struct p2l_rule *rule);

/* Counts units that a netting cycle will bring an account, if the rules allow that, or withdraws them again: 1; else 0, and
 * nothing has changed. Each takes two notes. */
int p2l_holders_promise(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, struct p2l_books *books,
                        const struct p2l_state *state, const uint8_t *target, uint64_t amount);
int p2l_holders_withdraw(struct p2l_books *books, const struct p2l_state *state, const uint8_t *asset,
                         const uint8_t *target, uint64_t amount);

/* Whether the rules let an account receive so much from a holder that is not known yet. Rows of the books may move. */
int p2l_holders_admit(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, struct p2l_books *books,
                      const struct p2l_state *state, const uint8_t *target, uint64_t amount, struct p2l_rule *rule);
/* Adds a holder to the newcomers of an auction if it would be a new one under a limit on their number. 0 if there is no room. */
int p2l_holders_count_newcomer(const struct p2l_holder_rules *rules, struct p2l_books *books, const struct p2l_state *state,
                               const uint8_t *holder, uint64_t *newcomers);

#endif
