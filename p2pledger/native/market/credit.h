/* Credit limits and committed positions: their rows (credit_rows.c), their checks (limits.c), and their use and release by
 * trades (credit.c), as in credit/usage.py.
 * A function for trades that returns 0 leaves the operation to Python (trades.h). */

#ifndef P2L_CREDIT_H
#define P2L_CREDIT_H

#include "market/trades.h"

enum { P2L_CREDIT_KEY = 81 };

/* A limit or a position. Their rows begin alike. */
struct p2l_credit {
    uint8_t key[P2L_CREDIT_KEY];
    uint8_t name[32]; /* the grantor of a limit; the reference of a position */
    int binds;        /* the limit is active; the position is capped */
    uint64_t amount;  /* the limit; what is reserved of the position */
    uint64_t used, peak, freed;
    uint64_t ends_ms, units; /* of a position only; `units` lie in its spot */
};
/* `kind` is LIMIT_ something or COMMITMENT. 1; 0 if there is none, and all figures are zero; -1 if it cannot be read. */
int p2l_credit_read(const struct p2l_state *state, unsigned kind, const uint8_t *account, const uint8_t *asset,
                    const uint8_t *grantor, struct p2l_credit *row);
int p2l_credit_read_key(const struct p2l_state *state, const uint8_t key[P2L_CREDIT_KEY], struct p2l_credit *row);
void p2l_credit_key(uint8_t key[P2L_CREDIT_KEY], unsigned kind, const uint8_t *account, const uint8_t *asset,
                    const uint8_t *grantor);
int p2l_credit_write(struct p2l_journal *journal, const struct p2l_credit *row);
/* Writes the `units` of a position into ENCUMBRANCES. */
int p2l_credit_write_units(struct p2l_journal *journal, const struct p2l_credit *row);

/* What is there for new trades. */
static inline uint64_t p2l_credit_available(const struct p2l_credit *row)
{
    uint64_t whole = row->key[0] == COMMITMENT ? row->units : row->amount;
    return whole > row->used ? whole - row->used : 0;
}

static inline int p2l_has_credit(const struct p2l_state *state)
{
    return p2l_state_width(state, CREDIT) == P2L_CREDIT_KEY && p2l_state_count(state, CREDIT) > 0;
}

/* Whether an amount fits under a limit; under a trust limit, together with the units that its account holds. Returns 1, 0, or
 * -1 if the holding cannot be read. */
int p2l_limit_fits(struct p2l_dealings *dealings, const struct p2l_credit *limit, uint64_t amount);
void p2l_limit_add_name(struct p2l_rule *rule, const struct p2l_credit *limit);
/* Whether an account accepts so much more of an asset, as TrustGuard: P2L_REASON_OK, over_limit or P2L_UNDECIDED. Rows of the
 * books may move. */
int p2l_trust_check(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t amount,
                    struct p2l_rule *rule);

/* Whether a counterparty limit of its accounts or their firms covers a leg: 1, 0, or -1 if that cannot be read. */
int p2l_has_counterparty_limit(const struct p2l_state *state, const struct p2l_leg *leg);

/* A venue's trade was entered. Deliverers whose legs are all covered count as affirmed; the row is not written. */
int p2l_use_commitments(struct p2l_dealings *dealings, struct p2l_instruction *row, const struct p2l_leg *legs,
                        int count);
/* A trade is matched, and its last affirmation may just have come. */
int p2l_use_limits(struct p2l_dealings *dealings, const struct p2l_instruction *row);
/* Whether committed units wait for one of its legs, or that cannot be read. */
int p2l_uses_commitments(const struct p2l_state *state, const struct p2l_instruction *row, int count);
/* A trade is about to settle: its committed units become free, and its limits are freed. Takes a note for each leg. */
int p2l_free_credit(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs,
                    int count, uint8_t operation);

#endif
