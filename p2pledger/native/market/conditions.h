/* The market conditions that the bulk path checks itself (conditions.c).
 *
 * They are read from the same rows as in market/conditions/. A function named _check returns P2L_REASON_OK, the reason of a
 * refusal with its rule (refusals.h), or P2L_UNDECIDED. The others answer yes (1), or leave the case to the rules in Python (0).
 * A needless 0 costs only time. But a transfer or lock that succeeds bears no surcharge under these conditions
 * (market/execution/surcharges.py), so a needless 0 for one would let a block take longer than its work says. */

#ifndef P2L_CONDITIONS_H
#define P2L_CONDITIONS_H

#include "market/refusals.h"

/* Of a state that does not change while they are asked. */
struct p2l_conditions;
/* nullptr without memory, or where the state lacks tables of the market. */
struct p2l_conditions *p2l_conditions_open(const struct p2l_state *state, uint64_t time_ms);
void p2l_conditions_close(struct p2l_conditions *conditions);

/* Who counts as the holder of what is in an account. */
int p2l_holder_of(const struct p2l_state *state, const uint8_t *account, const uint8_t **holder);
/* The customer of a sub-account, or nullptr for any other account. */
const uint8_t *p2l_customer_of(const struct p2l_state *state, const uint8_t *account);
/* The customer of a sub-account, or else the holder. */
int p2l_beneficial_owner_of(const struct p2l_state *state, const uint8_t *account, const uint8_t **owner);
/* Whether two accounts are one, or belong to one party: 1, 0, or -1 if that cannot be read. */
int p2l_same_party(const struct p2l_state *state, const uint8_t *one, const uint8_t *other);

/* Whether an account belongs to a party of this role: 1, 0, or -1 if that cannot be read. */
int p2l_has_role(const struct p2l_conditions *conditions, const uint8_t *account, uint64_t role);
/* Whether a venue, named by an account of its party, may bring in trades of a security: 1, 0, or -1 if a row
 * cannot be read. */
int p2l_venue_is_on(const struct p2l_conditions *conditions, const uint8_t *venue, const uint8_t *asset);

/* What the rules of an asset ask of its holders. `conditions`: its row of HOLDER_RULES from the required topics on. */
struct p2l_holder_rules {
    uint8_t asset[16];
    struct p2l_span conditions;
    const uint8_t *issuer;         /* the holder that the issuer is: nothing is asked of it */
    uint64_t most_holders;         /* 0: no limit, as of the next */
    uint64_t most_share_ppm;       /* of the issue size or, if that is 0, of the units in circulation */
    uint64_t issue_size, circulating; /* the second in this register */
};
int p2l_holder_rules_read(const struct p2l_conditions *conditions, const uint8_t *asset, struct p2l_span row,
                          struct p2l_holder_rules *rules);
/* Whether a holder other than the issuer fulfils the conditions: topics and countries, not numbers and shares. */
int p2l_eligibility_check(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, const uint8_t *holder,
                          struct p2l_rule *rule);

/* Whether the permissions of the ledger let an account do an operation of the bulk path with so much of an asset; of an operation
 * that is about none, `asset` is nullptr. The rulebook is not read: it leaves all of these but `allocate` to those who sign. */
int p2l_permission_check(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                         uint64_t amount, struct p2l_rule *rule);

/* As require_side, for an omnibus customer; and for an account together with its customer, if it has one. */
int p2l_customer_is_permitted(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *customer,
                              const uint8_t *asset, uint64_t amount, int is_money);
int p2l_side_check(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                   uint64_t amount, int is_money);

static inline int p2l_is_permitted(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *account,
                                   const uint8_t *asset, uint64_t amount)
{
    return p2l_permission_check(conditions, operation, account, asset, amount, nullptr) == P2L_REASON_OK;
}

#endif
