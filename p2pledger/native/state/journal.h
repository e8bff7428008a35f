/* An undo log for the rows that a transaction writes directly into the state (journal.c).
 *
 * Rows of amounts, which most transactions change, stay in the write-back cache until the end of a bulk execution (books.h).
 * Other rows are written at once, so that later transactions find them. The old values are kept until the transaction succeeds. */

#ifndef P2L_JOURNAL_H
#define P2L_JOURNAL_H

#include "internal.h"

struct p2l_journal {
    struct p2l_state *state;
    uint8_t *notes;
    size_t size, capacity;
    struct p2l_written *written; /* who wrote which instruction or offer is told here; nullptr if nobody asks */
    size_t written_before;       /* its size when the transaction at hand began */
    uint32_t transaction;
    int status; /* P2L_NO_MEMORY from the first write on that failed: the state is of no use then */
};

/* 0 where memory runs out. What a span of the state says of this very row is gone. */
int p2l_journal_put(struct p2l_journal *journal, unsigned table, const uint8_t *key, const uint8_t *value, size_t size);
int p2l_journal_delete(struct p2l_journal *journal, unsigned table, const uint8_t *key);
/* The transaction at hand succeeded, or it failed and its rows are what they were. */
void p2l_journal_keep(struct p2l_journal *journal);
void p2l_journal_take_back(struct p2l_journal *journal);
void p2l_journal_free(struct p2l_journal *journal);

#endif
