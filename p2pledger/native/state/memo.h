/* The results of a writer's recent lookups, so that a row which it reads again and again costs one path (tree.c).
 *
 * p2l_state_get and the searches note the leaves that they find, and the keys that are absent. Writes keep both up to date.
 * A key has one slot of each kind, so a collision only costs time. Only single puts, single deletions and
 * p2l_state_delete_prefix may change the memo's tables while it is lent. */

#ifndef P2L_MEMO_H
#define P2L_MEMO_H

#include "p2l.h"

enum { P2L_MEMO_BITS = 11, P2L_MEMO_ABSENCES = 256, P2L_MEMO_KEY_MIN = 16, P2L_MEMO_KEY_MAX = 81 };

struct p2l_memo {
    uint64_t tables; /* a bit for each */
    const struct p2l_node *leaves[1 << P2L_MEMO_BITS];
    uint8_t absent_from[P2L_MEMO_ABSENCES]; /* 1 + the table of the key, or 0 */
    uint8_t absent_keys[P2L_MEMO_ABSENCES][P2L_MEMO_KEY_MAX];
};

/* Tables with shorter or longer keys are left out. The memo must be taken back, with NULL, before the call into the core ends:
 * pages may be evicted then. */
void p2l_state_lend_memo(struct p2l_state *state, struct p2l_memo *memo, uint64_t tables);

#endif
