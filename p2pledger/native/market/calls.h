/* Calls of programs in the bulk path (calls.c), by the rules of market/features/programs/.
 *
 * The core executes a call that returns, reaches no other program's code, and meets no permission, no flag and no refusal.
 * It abandons any other call at the first difference, and Python runs it from the start. An abandoned run is a prefix of the
 * one that Python charges, so no gas is interpreted more than twice. */

#ifndef P2L_CALLS_H
#define P2L_CALLS_H

#include "market/trades.h"

/* CallProgram, as it stands in scanned bytes. */
struct p2l_call {
    const uint8_t *by, *program;
    struct p2l_span data;
    uint64_t gas;
    struct p2l_span allowances; /* as they are encoded */
};
/* Reads the fields after the operation's code. */
int p2l_call_read(struct p2l_reader *reader, struct p2l_call *call);

/* GasBudget.admit in market/gas.py, without its effect. */
int p2l_call_fits(const struct p2l_calls *calls, uint64_t gas);

/* Runs a call that fits, writes its row of REPLAY, charges its gas and records it. After 0 it is for Python: `calls` is
 * unchanged, and the caller rolls back the journal and the books. */
int p2l_call_run(struct p2l_dealings *dealings, struct p2l_calls *calls, const struct p2l_call *call,
                 const uint8_t replay_key[40]);

#endif
