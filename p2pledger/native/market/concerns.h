/* Whether an account's regulatory orders and debts concern an asset (concerns.c), as in market/conditions/concerns.py.
 *
 * The flags ORDERED and INDEBTED say only that some asset of an account is concerned. For every other asset their guards
 * neither refuse nor write, so the core moves it. */

#ifndef P2L_CONCERNS_H
#define P2L_CONCERNS_H

#include "generated/numbers.h"
#include "internal.h"

enum { P2L_ACCOUNT_BY_ASSET = ACCOUNT_ORDERED | ACCOUNT_INDEBTED };

/* The broker that signs for a sub-account, or nullptr for any other account. `is_frozen`: whether a lasting freeze covers all assets
 * of its omnibus account. */
const uint8_t *p2l_sub_account_broker(const struct p2l_state *state, const uint8_t *account, int *is_frozen);

/* The flags of an account; all bits if it does not exist or cannot be read. */
uint64_t p2l_account_flags(const struct p2l_state *state, const uint8_t *account);

int p2l_search_concerns(const struct p2l_state *state, uint64_t flags, const uint8_t *asset, const uint8_t *account);

/* Whether orders or debts take part in a movement between two accounts, which may be the same. `flags` has those of both: a
 * guard that one of them brings in acts on both. */
static inline int p2l_is_concerned(const struct p2l_state *state, uint64_t flags, const uint8_t *asset, const uint8_t *one,
                                   const uint8_t *other)
{
    return (flags & P2L_ACCOUNT_BY_ASSET) != 0 &&
           (p2l_search_concerns(state, flags, asset, one) || (other != one && p2l_search_concerns(state, flags, asset, other)));
}

/* Whether an order over an account, in whatever asset, may be attached to this settlement. It then holds the proceeds. */
int p2l_may_hold_proceeds(const struct p2l_state *state, const uint8_t *account, const uint8_t instruction[32]);

#endif
