/* The results of a writer's recent lookups, so that a row which it reads again and again costs one path (tree.c).
 *
 * p2l_state_get and the searches note the leaves that they find, and the keys that are absent. Writes keep both up to date.
 * A key has one slot of each kind, so a collision only costs time. Only single puts, single deletions and
 * p2l_state_delete_prefix may change the memo's tables while it is lent.
 *
 * Many kinds of rows in SHARED are empty in most networks. A search for one would end at a random row of another kind, and load
 * its page. So the memo notes the empty kinds.
 *
 * It also keeps the accounts that the rules have resolved. A write to any row that they derive from forgets them all.
 *
 * And it keeps the trade's record that was parsed last. Only packing changes records, and it follows no pointers. */

#ifndef P2L_MEMO_H
#define P2L_MEMO_H

#include "state/trade_records.h"

enum { P2L_MEMO_BITS = 12, P2L_MEMO_ABSENCES = 512, P2L_MEMO_KEY_MIN = 16, P2L_MEMO_KEY_MAX = 81 };
enum { P2L_MEMO_ACCOUNT_BITS = 9 };

/* An account as market/conditions.c and market/concerns.c read it. Its pointers point into rows of the state. */
struct p2l_resolved_account {
    uint8_t id[32];
    uint8_t has_flags, has_owner, has_customer; /* which of the next three are resolved */
    uint64_t flags;
    const uint8_t *owner, *customer; /* nullptr if there is none */
};

struct p2l_memo {
    uint64_t tables; /* a bit for each */
    const struct p2l_node *leaves[1 << P2L_MEMO_BITS];
    uint8_t absent_from[P2L_MEMO_ABSENCES]; /* 1 + the table of the key, or 0 */
    uint8_t absent_keys[P2L_MEMO_ABSENCES][P2L_MEMO_KEY_MAX];
    uint8_t shared_kinds[256]; /* for each first byte of a key in SHARED: unknown, without rows, or perhaps with some */
    uint8_t has_account[1 << P2L_MEMO_ACCOUNT_BITS];
    struct p2l_resolved_account accounts[1 << P2L_MEMO_ACCOUNT_BITS];
    uint64_t record_number; /* 0 if it has none */
    struct p2l_trade_record record;
};

/* Tables with shorter or longer keys are left out. The memo must be taken back, with nullptr, before the call into the core ends:
 * pages may be evicted then. */
void p2l_state_lend_memo(struct p2l_state *state, struct p2l_memo *memo, uint64_t tables);
/* The memo's entry for an account, which is blank if it is new; nullptr without a memo. The next call may reuse the entry. */
struct p2l_resolved_account *p2l_memo_account(const struct p2l_state *state, const uint8_t id[32]);

#endif
