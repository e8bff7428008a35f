/* The customers' shares in omnibus accounts (omnibus.c), as in market/conditions/omnibus.py and features/parties/omnibus.py.
 *
 * Shares are written through the journal, so the state always has the present ones. */

#ifndef P2L_OMNIBUS_H
#define P2L_OMNIBUS_H

#include "market/trades.h"

/* Allocate, as it stands in scanned bytes. */
struct p2l_allocation {
    const uint8_t *account, *asset;
    const uint8_t *source, *target; /* nullptr for the house */
    uint64_t amount;
    const uint8_t *house; /* set by p2l_allocation_find_house */
};
/* Reads the fields behind the operation's code. */
int p2l_allocation_read(struct p2l_reader *reader, struct p2l_allocation *operation);
/* Finds the account's owner, who signs. Unless it is an omnibus account, returns 0 and leaves `house` nullptr. */
int p2l_allocation_find_house(const struct p2l_state *state, struct p2l_allocation *operation);

/* Both return P2L_REASON_OK, the reason of a refusal, or P2L_UNDECIDED. */
int p2l_allocation_apply(struct p2l_dealings *dealings, const struct p2l_allocation *operation);
/* Whether the free units that remain in an account cover its customers' shares. */
int p2l_shares_check(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account, uint64_t remaining,
                     struct p2l_rule *rule);

#endif
