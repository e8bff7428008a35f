/* Whether an amount fits under a limit, and the name of the refusal; see credit.h. */

#include "market/credit.h"

int p2l_limit_fits(struct p2l_dealings *dealings, const struct p2l_credit *limit, uint64_t amount)
{
    struct p2l_books *books = dealings->books;
    const struct p2l_books_row *holding;
    if (amount > p2l_credit_available(limit))
        return 0;
    if (limit->key[0] != LIMIT_TRUST)
        return 1;
    if (!p2l_books_reserve(books, 1))
        return -1;
    holding = p2l_books_read(books, p2l_books_find(books, dealings->journal.state, HOLDINGS, limit->key + 33, limit->key + 1));
    return holding == nullptr ? -1 : holding->amounts[0] + holding->amounts[1] <= p2l_credit_available(limit) - amount;
}

void p2l_limit_add_name(struct p2l_rule *rule, const struct p2l_credit *limit)
{
    const char *const TITLES[] = {[LIMIT_CREDIT] = "credit line in ", [LIMIT_VENUE] = "venue limit in ",
                                         [LIMIT_COUNTERPARTY] = "counterparty limit in ", [LIMIT_TRUST] = "trust limit in "};
    p2l_rule_add(rule, TITLES[limit->key[0]]);
    p2l_rule_add_asset(rule, limit->key + 33);
}

int p2l_trust_check(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t amount,
                    struct p2l_rule *rule)
{
    struct p2l_credit limit;
    int does_fit;
    if (!p2l_has_credit(dealings->journal.state))
        return P2L_REASON_OK;
    if (p2l_credit_read(dealings->journal.state, LIMIT_TRUST, account, asset, nullptr, &limit) < 0)
        return P2L_UNDECIDED;
    does_fit = limit.binds ? p2l_limit_fits(dealings, &limit, amount) : 1;
    if (does_fit != 0)
        return does_fit > 0 ? P2L_REASON_OK : P2L_UNDECIDED;
    p2l_rule_begin(rule, P2L_REASON_OVER_LIMIT, "");
    p2l_limit_add_name(rule, &limit);
    return P2L_REASON_OVER_LIMIT;
}
