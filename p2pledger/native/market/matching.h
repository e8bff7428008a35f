/* How two instructions about one trade find each other (matching.c), as in search/terms.py and
 * search/match_index.py. */

#ifndef P2L_MATCHING_H
#define P2L_MATCHING_H

#include "market/instructions.h"

static_assert(P2L_LEGS_MAX <= UINT64_MAX >> USUAL_TOLERANCE_BITS, "the differences of all legs add up within 64 bits");

enum { P2L_ACCOUNT_BYTES = 16 };
enum {
    P2L_STATEMENT_MAX = 2 + 34 + P2L_TERMS_MAX + 2 * (34 + 3 + 9 * P2L_LEGS_MAX) + 2 * 3 +
                        P2L_LEGS_MAX * (2 * P2L_ACCOUNT_BYTES + 1 + P2L_LEG_MAX)
};

/* A row of MATCHING: what one side says of a trade. */
struct p2l_statement {
    struct p2l_span sides[2]; /* by and counterparty; these and the next two as they are written */
    struct p2l_span days;     /* trade day, settlement day, calendar */
    struct p2l_span moved;    /* securities, quantities, cash: all that they say of legs but the amounts of money */
    struct p2l_span reference, calendar, quantities;
    struct p2l_span terms;    /* from the sender to the amounts */
    struct p2l_span accounts, charges; /* the bytes of the first, and the items of the second */
    uint64_t charge_count;
    const uint8_t *securities, *cash;
    uint64_t trade_day, settle_day, tolerance, amounts[P2L_LEGS_MAX], amount_count, quantity_count;
    uint64_t amounts_max; /* of an own one: whoever meets a statement with more is left to Python */
};

/* One's own, and where its counterpart waits. It is never copied: what points, points into the row. */
struct p2l_own_statement {
    struct p2l_statement says;
    uint8_t row[P2L_STATEMENT_MAX];
    size_t size;
    const uint8_t *named;           /* the sender that is preferred among equals, or nullptr */
    int prefers_clients;            /* see _most_specific in match_index.py */
    int is_ordered;                 /* GATE_ORDERED_MATCHING */
    int ends_at_large;              /* GATE_SIMPLE_DEALINGS; see `nearest` in match_index.py */
    uint8_t exact[32], parties[32]; /* the digests of the counterpart; `exact` only if not is_ordered */
    uint8_t reference[4], terms[5]; /* parts of the ordered keys, only if is_ordered */
};
/* `kinds`: those of the assets of the legs. 0 if the terms have another form than rows have. */
int p2l_statement_make(struct p2l_own_statement *mine, const struct p2l_instruction *row, const struct p2l_leg *legs,
                       const uint64_t *kinds, int leg_count, uint64_t rules_version);

/* Removes the instruction that matches from MATCHING: 1; 0 if none does; -1 if that is left to the rules in Python, as is
 * a search that bears a surcharge. */
int p2l_matching_take(struct p2l_journal *journal, const struct p2l_own_statement *mine, int has_surcharges, uint8_t found[32]);
/* The waiting instruction that agrees in most fields, and the ISO name of the first one that differs. As above. */
int p2l_matching_nearest(const struct p2l_state *state, const struct p2l_own_statement *mine, uint8_t found[32],
                         const char **reason);
/* As `record_affirmed` in near_matches.py. 0 if `find_own_side` has anything to compare. */
int p2l_matching_affirm(struct p2l_journal *journal, const struct p2l_instruction *row,
                        const struct p2l_own_statement *mine, int is_separate);
/* Whether the sender of a statement has affirmed instructions of its counterparty that are rivals of it. */
int p2l_matching_has_affirmed(const struct p2l_state *state, const struct p2l_own_statement *mine);
/* Puts an instruction where its counterpart will look, or takes it away from there. */
int p2l_matching_wait(struct p2l_journal *journal, const uint8_t id[32], const struct p2l_own_statement *mine);
int p2l_matching_strike(struct p2l_journal *journal, const uint8_t id[32], const struct p2l_own_statement *mine);

#endif
