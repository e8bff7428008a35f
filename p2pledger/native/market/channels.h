/* Channel entries in the bulk path (channels.c), by the rules of market/features/channels/.
 *
 * The scan admits only transactions of one entry and any transfers (P2L_SIMPLE_ENTRY). */

#ifndef P2L_CHANNELS_H
#define P2L_CHANNELS_H

#include "market/trades.h"

/* AppendEntry, as it stands in scanned bytes. */
struct p2l_channel_entry {
    const uint8_t *by, *owner;
    struct p2l_span name, data, header; /* the last two as they are encoded */
};
/* Reads the fields after the operation's code. */
int p2l_channel_entry_read(struct p2l_reader *reader, struct p2l_channel_entry *entry);

/* The idempotency key of a paid entry. The journal cannot undo its use, so the caller remembers it after the transfers. */
struct p2l_paid_key {
    int is_used;
    uint8_t id[32];
};

/* Appends the entry of the journal's transaction. Returns P2L_REASON_OK, the reason of a refusal, or P2L_UNDECIDED. */
int p2l_channel_append(struct p2l_dealings *dealings, const struct p2l_columns *columns, const struct p2l_channel_entry *entry,
                       struct p2l_paid_key *paid_key);

#endif
