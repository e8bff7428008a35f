/* An approved step as the authority for a transaction in the bulk path (approvals.c).
 *
 * market/features/approvals/ prepares, decides and ends requests, and gives every refusal about them. The scan admits only
 * transactions of one execute_approved, followed by instructions, affirmations and transfers. */

#ifndef P2L_APPROVALS_H
#define P2L_APPROVALS_H

#include "messagepack.h"
#include "state/journal.h"

/* ExecuteApproved, as it stands in scanned bytes. */
struct p2l_approved_step {
    const uint8_t *approval, *by;
    uint64_t number;
    struct p2l_span keys; /* the items of the list, as they are encoded */
};
/* Reads the fields after the operation's code. */
int p2l_approved_step_read(struct p2l_reader *reader, struct p2l_approved_step *step);

/* Whether the transaction is exactly a pending step, other than the last, of a request that is approved under the account's present
 * policy, and one key of that policy has signed it. */
int p2l_step_is_approved(const struct p2l_state *state, const struct p2l_columns *columns, const struct p2l_row *row,
                         const struct p2l_approved_step *step, uint64_t time_ms);

/* Records such a step as executed. 0 leaves the transaction to Python. */
int p2l_step_mark_executed(struct p2l_journal *journal, const struct p2l_approved_step *step);

#endif
