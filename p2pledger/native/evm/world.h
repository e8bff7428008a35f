/* The journalled state that all frames of a call share.
 *
 * A failure of the host or of an allocation is noted in `error`, and the function returns nullptr or 0. The run is then
 * abandoned: such a failure is local to this node, and must never become a status. */

#ifndef P2L_EVM_WORLD_H
#define P2L_EVM_WORLD_H

#include "evm/evm.h"
#include "evm/words.h"

enum { P2L_EVM_PRECOMPILES = 10, P2L_EVM_SYSTEM_ADDRESS = 0x10000 };

struct p2l_evm_buffer {
    uint8_t *bytes;
    size_t size, capacity;
};

/* Followed by enough STOP instructions that a push at the end needs no check of its bounds. */
struct p2l_evm_code {
    uint8_t *bytes;
    size_t size;
    uint8_t *destinations; /* for each position, whether a jump may go there; nullptr until the first jump */
};

enum p2l_evm_kind { P2L_EVM_ACCOUNT, P2L_EVM_STORAGE, P2L_EVM_TRANSIENT };

/* An account's balance under its address, or a slot of its owner. Cells stay where they are until the end of the run. */
struct p2l_evm_cell {
    struct p2l_evm_cell *next; /* in its bucket */
    struct p2l_evm_actor *owner;
    struct p2l_word key, value, original;
    uint8_t kind, is_warm, is_loaded;
};

/* An account. All but its address and warmth are unknown until it is loaded. */
struct p2l_evm_actor {
    struct p2l_evm_cell cell;
    struct p2l_evm_code code;
    uint8_t address[20], has_nonce;
    uint32_t number;
};

struct p2l_evm_checkpoint {
    size_t journal, logs, system_calls;
    int64_t refund;
};

struct p2l_evm_world {
    const struct p2l_evm_host *host;
    const struct p2l_evm_message *message;
    int error;
    struct p2l_evm_cell **buckets;
    unsigned bucket_bits;
    size_t cells;
    struct p2l_evm_buffer journal, logs;
    size_t system_calls;
    int64_t refund;
};

/* Makes room for `size` bytes in all. The bytes may move; afterwards they are never nullptr. */
int p2l_evm_reserve(struct p2l_evm_world *world, struct p2l_evm_buffer *buffer, uint64_t size);
int p2l_evm_code_copy(struct p2l_evm_world *world, struct p2l_evm_code *code, struct p2l_span source);
int p2l_evm_code_analyse(struct p2l_evm_world *world, struct p2l_evm_code *code);
void p2l_evm_code_free(struct p2l_evm_code *code);

/* These two find a cell or add it, without asking the host. An address is the low 160 bits of a word. */
struct p2l_evm_actor *p2l_evm_actor(struct p2l_evm_world *world, const struct p2l_word *address);
struct p2l_evm_cell *p2l_evm_slot(struct p2l_evm_world *world, struct p2l_evm_actor *owner, enum p2l_evm_kind kind,
                                  const struct p2l_word *key);
/* The number of a precompile, P2L_EVM_SYSTEM_ADDRESS, or 0 for any other account. */
uint64_t p2l_evm_built_in(const struct p2l_evm_world *world, const struct p2l_evm_actor *actor);
/* These two ask the host, unless they have before. */
int p2l_evm_actor_load(struct p2l_evm_world *world, struct p2l_evm_actor *actor);
int p2l_evm_slot_load(struct p2l_evm_world *world, struct p2l_evm_cell *slot);

/* Changes that p2l_evm_revert undoes. */
int p2l_evm_warm(struct p2l_evm_world *world, struct p2l_evm_cell *cell);
int p2l_evm_set(struct p2l_evm_world *world, struct p2l_evm_cell *cell, const struct p2l_word *value);
/* The topics are in the order of the stack: the first one last. */
int p2l_evm_log(struct p2l_evm_world *world, const struct p2l_evm_actor *actor, const struct p2l_word *topics, size_t count,
                struct p2l_span data);

struct p2l_evm_checkpoint p2l_evm_checkpoint(const struct p2l_evm_world *world);
int p2l_evm_revert(struct p2l_evm_world *world, const struct p2l_evm_checkpoint *checkpoint);
/* Reports the logs and the changed values to the host. */
int p2l_evm_report(struct p2l_evm_world *world);
void p2l_evm_world_free(struct p2l_evm_world *world);

/* Notes what a function of the host has returned, and returns whether the run goes on. */
static inline int p2l_evm_host_answered(struct p2l_evm_world *world, int answer)
{
    if (answer != 0)
        world->error = P2L_EVM_HOST_FAILED;
    return answer == 0;
}

#endif
