/* The index by which a common reference finds its trade (trade_keys.c), as in trade/trade_keys.py. The core writes
 * it, and leaves an instruction to Python if the index lists anything that concerns it. */

#ifndef P2L_TRADE_KEYS_H
#define P2L_TRADE_KEYS_H

#include "market/instructions.h"

/* The classes of rows, beside the bits 1 and 2 of the two firms. */
enum { P2L_KEYED_SIDE = 0, P2L_BOTH_FIRMS = 3, P2L_ON_VENUE_TRADE = 4, P2L_AWAITING_REPORT = 4, P2L_UNREPORTED = 7 };
enum { P2L_REPORTED = 8 };

/* The bytes of `row_key` that all rows of its trade date begin with. */
enum { P2L_TRADE_DATE_PREFIX = 5 };

struct p2l_trade_key {
    uint8_t subject[32 + 32 + 16]; /* the two firms and the security */
    uint8_t reference[32];         /* its subject in the index of references */
    uint8_t row_key[81];
    uint64_t trade_day;
    int sender_bit, has_reference;
};

struct p2l_terms_key {
    uint8_t row_key[81];
    uint64_t cash, tolerance;
};

/* key_of: 1; 0 if there is none; -1 if it is for Python. `pair` may be nullptr. */
int p2l_trade_key_make(struct p2l_trade_key *key, const struct p2l_state *state, const struct p2l_instruction *row,
                       const struct p2l_instruction *pair, const struct p2l_leg *legs, const uint64_t *kinds, int count);
/* subject_of, likewise. Without `has_reference`, the key serves only to make a key of terms. */
int p2l_trade_subject_make(struct p2l_trade_key *key, const struct p2l_state *state, const struct p2l_instruction *row,
                           const struct p2l_instruction *pair, const struct p2l_leg *legs, const uint64_t *kinds, int count);
/* terms_key, of labelled legs. 0 if it is for Python. */
int p2l_terms_key_make(struct p2l_terms_key *terms, const struct p2l_trade_key *key, const struct p2l_state *state,
                       const struct p2l_instruction *row, const struct p2l_leg *legs, int count);
/* Whether with_equal_terms finds anything in one class. */
int p2l_terms_key_lists_any(const struct p2l_terms_key *terms, const struct p2l_state *state, int class);
/* Whether within_reach finds anything in one class, or is cut short, under rules version 10. For a class without
 * tolerances, it equals p2l_terms_key_lists_any. */
int p2l_terms_key_may_reach(const struct p2l_terms_key *terms, const struct p2l_state *state, int class);
/* Whether a side finds its class full, and so belongs in the overflow (list_side_by_terms). */
int p2l_terms_key_is_full(const struct p2l_terms_key *terms, const struct p2l_state *state, int class);
/* Whether a report finds a side or a firms' trade by its terms, or any account's overflow has a side. */
int p2l_terms_key_concerns_report(const struct p2l_terms_key *terms, const struct p2l_state *state, uint64_t rules_version);
int p2l_terms_key_list(struct p2l_terms_key *terms, const struct p2l_trade_key *key, struct p2l_journal *journal, int class,
                       const uint8_t id[32]);
/* is_being_rekeyed in placing.py, or move_former_listings in former_firms.py may have work. */
int p2l_trade_key_is_being_rekeyed(const struct p2l_trade_key *key, const struct p2l_state *state);
/* TradeKey.bit_of, or -1. */
int p2l_trade_key_bit(const struct p2l_trade_key *key, const struct p2l_state *state, const uint8_t *account);
/* Whether any instruction is listed, apart from `besides`, which may be nullptr. */
int p2l_trade_key_lists_any(struct p2l_trade_key *key, const struct p2l_state *state, int unbooked, const uint8_t *besides);
/* Whether any class lists an instruction under the key. */
int p2l_trade_key_is_used(const struct p2l_trade_key *key, const struct p2l_state *state);
int p2l_trade_key_lists_side(struct p2l_trade_key *key, const struct p2l_state *state, const uint8_t id[32]);
int p2l_trade_key_list(struct p2l_trade_key *key, struct p2l_journal *journal, int unbooked, const uint8_t id[32]);
/* Whether list_earlier_trades or list_from_former_keys in earlier_trades.py has anything to read. */
int p2l_trade_key_may_be_earlier(const struct p2l_trade_key *key, const struct p2l_state *state);
/* Writes an empty MatchingUpgrade, unless there is one. 0 for a side with a common reference that was due before it. */
int p2l_trade_keys_begin(struct p2l_journal *journal, const struct p2l_instruction *row, uint64_t rules_version);
/* price_height and has_defined_price in settlement/rows.py. */
uint64_t p2l_price_height(const struct p2l_state *state);
int p2l_has_defined_price(const struct p2l_state *state, const struct p2l_instruction *row);
/* may_have_earlier_trades in trade_keys.py. It is also true during a registration's pass on an upgraded network. */
int p2l_may_have_earlier_trades(const struct p2l_state *state, uint64_t trade_day);

/* Whether the index of references may list an instruction under this subject. */
int p2l_references_may_list(const struct p2l_state *state, const uint8_t subject[32]);

#endif
