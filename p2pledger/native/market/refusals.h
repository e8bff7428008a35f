/* The name of the rule behind a refusal (refusals.c), as `Refused.rule` in Python.
 *
 * The name is stored with the receipt, so its text is part of the protocol. A check that returns a reason takes a rule to write
 * into, or nullptr if its caller leaves every refusal to Python. */

#ifndef P2L_REFUSALS_H
#define P2L_REFUSALS_H

#include "internal.h"
#include "generated/reasons.h"

/* Instead of a reason: the operation is for the rules in Python. */
enum { P2L_UNDECIDED = -100 };

struct p2l_rule {
    int reason; /* P2L_REASON_OK until a refusal begins a name, which may stay empty */
    size_t size;
    int is_unwritable; /* Python would cut the name, or write a part of it in another way: the refusal is left to Python */
    char text[P2L_RULE_NAME_MAX];
};

static inline void p2l_rule_clear(struct p2l_rule *rule)
{
    rule->reason = P2L_REASON_OK;
    rule->size = 0;
    rule->is_unwritable = 0;
}

/* Begins a name, and returns the reason. */
int p2l_rule_begin(struct p2l_rule *rule, int reason, const char *text);

/* For a function that answers 1, or 0 for both a refusal and a case for Python: records a refusal, and returns 0. It must have
 * passed every check that comes earlier in Python. */
static inline int p2l_decline(struct p2l_rule *rule, int reason, const char *text)
{
    p2l_rule_begin(rule, reason, text);
    return 0;
}

/* What the answer of such a function means. */
static inline int p2l_reason_of(const struct p2l_rule *rule, int answer)
{
    return answer ? P2L_REASON_OK : rule->reason != P2L_REASON_OK ? rule->reason : P2L_UNDECIDED;
}

/* The same for one leg of an instruction, as leg_rule in settlement/rows.py. */
int p2l_decline_leg(struct p2l_rule *rule, int reason, uint64_t index);

/* These append to a name: constant text, UTF-8 from a row, a decimal number, and the names of a register and of an asset. */
void p2l_rule_add(struct p2l_rule *rule, const char *text);
void p2l_rule_add_span(struct p2l_rule *rule, struct p2l_span text);
void p2l_rule_add_number(struct p2l_rule *rule, uint64_t number);
void p2l_rule_add_register(struct p2l_rule *rule, const uint8_t code[4]);
void p2l_rule_add_asset(struct p2l_rule *rule, const uint8_t asset[16]);

/* A count of smallest units, as amount_text, and a price, as price_text in primitives/text/. */
void p2l_rule_add_amount(struct p2l_rule *rule, uint64_t units, uint64_t decimals);
void p2l_rule_add_price(struct p2l_rule *rule, uint64_t price, uint64_t tick);

/* Begins "holder rule of ASSET: ", as rule_name in conditions/claims.py. */
int p2l_rule_begin_holders(struct p2l_rule *rule, int reason, const uint8_t asset[16]);

#endif
