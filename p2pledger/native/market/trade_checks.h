/* The checks that are the same on every route of a trade (trade_checks.c), as in market/conditions/trades.py. The core only
 * recognises trades that pass and bring no claim. Python names each refusal and notes each claim. */

#ifndef P2L_TRADE_CHECKS_H
#define P2L_TRADE_CHECKS_H

#include "market/trades.h"

/* Whether the sides of trades have any permissions to meet. */
static inline int p2l_has_bars(const struct p2l_dealings *dealings)
{
    return dealings->rules_version >= GATE_TRADES_CHECKED_ALIKE && p2l_state_count(dealings->journal.state, PERMISSIONS) > 0;
}

/* Whether one party answers for both accounts, or their rows cannot be read. A broker answers for its sub-accounts. */
static inline int p2l_same_holder(const struct p2l_state *state, const uint8_t *one, const uint8_t *other)
{
    return !p2l_holder_of(state, one, &one) || !p2l_holder_of(state, other, &other) || memcmp(one, other, 32) == 0;
}

/* Whether an account that agrees by `operation` may deliver or receive this amount. */
int p2l_may_trade(const struct p2l_dealings *dealings, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                  uint64_t amount);

/* Whether an asset trades without a dividend whose record date has not ended, or its actions cannot be read. */
int p2l_is_ex_dividend(const struct p2l_dealings *dealings, const uint8_t *asset);

/* Whether an asset has gone ex since its buyer set the price, or its actions cannot be read. */
int p2l_is_old_price(const struct p2l_dealings *dealings, const uint8_t *asset, uint64_t priced_ms);

/* Free units that pass from the first account to the second. Only an allocation has customers. */
struct p2l_delivery {
    const uint8_t *asset, *accounts[2], *customers[2];
};
enum { P2L_BUYER_PAYS = 1, P2L_SELLER_IS_PAID = 2, P2L_PAID = P2L_BUYER_PAYS | P2L_SELLER_IS_PAID };
/* How far one delivery pays for another (execution/plain_trades.py). P2L_PAID if their owners cannot be read. */
unsigned p2l_payment_for(const struct p2l_dealings *dealings, const struct p2l_delivery *leg, const struct p2l_delivery *price);

/* Whether a payment on an asset's instrument may be recorded in some registers only (conditions/shared_payments.py). */
int p2l_is_partly_recorded(const struct p2l_dealings *dealings, const uint8_t *asset);

#endif
