/* The interface of the EVM interpreter, for the binding. _reference/evm/ is its specification.
 *
 * words.c has the arithmetic, world.c the journalled state, instructions.c runs one frame, and machine.c the calls
 * between frames. Addresses are 20 bytes, and words 32 bytes, big-endian. */

#ifndef P2L_EVM_H
#define P2L_EVM_H

#include "p2l.h"

/* Beside P2L_OK and P2L_NO_MEMORY: a function of the host has failed; the sender lacks the message's value. */
enum { P2L_EVM_HOST_FAILED = -16, P2L_EVM_VALUE_MISSING = -17 };

/* The values of the block and the transaction, in the order of `environment`. */
enum {
    P2L_EVM_TIMESTAMP,
    P2L_EVM_NUMBER,
    P2L_EVM_CHAIN_ID,
    P2L_EVM_COINBASE,
    P2L_EVM_GAS_PRICE,
    P2L_EVM_GAS_LIMIT,
    P2L_EVM_BASE_FEE,
    P2L_EVM_BLOB_BASE_FEE,
    P2L_EVM_PREVRANDAO,
    P2L_EVM_ENVIRONMENT
};

enum { P2L_EVM_SEED_WORDS = 10 };

struct p2l_evm_message {
    uint8_t environment[P2L_EVM_ENVIRONMENT][32];
    uint8_t sender[20], target[20], value[32];
    struct p2l_span data, code; /* code.data is nullptr unless it replaces the target's */
    int64_t gas;
    int is_static, has_system;
    const uint64_t *seed; /* secret random words for the hash table; no result depends on them */
};

struct p2l_evm_account {
    struct p2l_span code;
    uint8_t balance[32];
    int has_nonce;
};

struct p2l_evm_system_call {
    const uint8_t *sender;
    struct p2l_span data;
    int64_t gas;
    int is_static, depth;
    /* Set by the host. */
    int has_succeeded;
    uint64_t gas_used;
    struct p2l_span output;
};

struct p2l_evm_end {
    int status;
    int64_t gas_left, refund;
    struct p2l_span output;
    size_t pc;
};

/* Each function returns 0, or -1 to abandon the run. Bytes from the host must stay until the next call to it. */
struct p2l_evm_host {
    void *context;
    int (*account)(void *context, const uint8_t *address, struct p2l_evm_account *account);
    int (*load)(void *context, const uint8_t *address, const uint8_t *key, uint8_t *value);
    int (*system)(void *context, struct p2l_evm_system_call *call);
    int (*undo)(void *context, size_t count);
    /* The result, reported after the outermost frame has ended. */
    int (*report_log)(void *context, const uint8_t *address, struct p2l_span topics, struct p2l_span data);
    int (*report_storage)(void *context, const uint8_t *address, const uint8_t *key, const uint8_t *value);
    int (*report_balance)(void *context, const uint8_t *address, const uint8_t *balance);
    int (*report_end)(void *context, const struct p2l_evm_end *end);
};

/* Runs a call to its end and reports the result. Everything that it has allocated is freed, whatever it returns. */
int p2l_evm_run(const struct p2l_evm_host *host, const struct p2l_evm_message *message);

#endif
