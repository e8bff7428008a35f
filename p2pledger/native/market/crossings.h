/* Units that cross to another register under a link (crossings.c), as CrossRule in market/features/links/rules.py. */

#ifndef P2L_CROSSINGS_H
#define P2L_CROSSINGS_H

#include "market/trades.h"

/* Cross, as it stands in scanned bytes. */
struct p2l_crossing {
    const uint8_t *account, *asset, *salt;
    uint8_t target[16]; /* the asset in the other register */
    uint64_t amount;
};
/* Reads the fields behind the operation's code. */
int p2l_crossing_read(struct p2l_reader *reader, struct p2l_crossing *operation);

/* The notes that a crossing makes in the books: on each side a holding, its holder's sum and the number of holders. */
enum { P2L_CROSSING_NOTES = 6 };
/* Returns P2L_REASON_OK, the reason of a refusal, or P2L_UNDECIDED. The caller has checked the account's flags and reserved the
 * notes. `source` and `target` are the rows of the account's two holdings in the books. */
int p2l_crossing_apply(struct p2l_dealings *dealings, const struct p2l_crossing *operation, uint32_t source, uint32_t target);

#endif
