/* Call frames, and the machine that holds them.
 *
 * All frames share one stack and one memory: a callee's part starts where its caller's ends. A caller does not run until
 * its callee has ended, so call data is a range of the caller's memory and is never copied. Both buffers move when they
 * grow, so frames hold offsets. */

#ifndef P2L_EVM_FRAMES_H
#define P2L_EVM_FRAMES_H

#include "evm/world.h"

enum { P2L_EVM_MAX_STACK = 1024, P2L_EVM_MAX_DEPTH = 1024 };

/* Status in _reference/evm/values.py, and two outcomes that end no frame. */
enum p2l_evm_status {
    P2L_EVM_RETURNED,
    P2L_EVM_REVERTED,
    P2L_EVM_OUT_OF_GAS,
    P2L_EVM_INVALID_OPCODE,
    P2L_EVM_STACK_UNDERFLOW,
    P2L_EVM_STACK_OVERFLOW,
    P2L_EVM_BAD_JUMP,
    P2L_EVM_WRITE_IN_STATIC_CALL,
    P2L_EVM_RETURN_DATA_OUT_OF_BOUNDS,
    P2L_EVM_UNAVAILABLE,
    P2L_EVM_CALLING,  /* the frame has described a call, and waits for it */
    P2L_EVM_ABANDONED /* the world has the error */
};

/* A part of the machine's memory. */
struct p2l_evm_range {
    size_t at, size;
};

/* A request for a frame that runs the code of `code_owner` on the storage of `actor`. */
struct p2l_evm_call {
    struct p2l_evm_actor *sender, *actor, *code_owner;
    struct p2l_word value;
    struct p2l_evm_range data, output;
    int64_t gas;
    int moves_value, is_static;
};

struct p2l_evm_frame {
    struct p2l_evm_call call;
    struct p2l_evm_code *code; /* nullptr for a precompile or the system address */
    struct p2l_evm_checkpoint checkpoint;
    struct p2l_evm_range memory;
    size_t stack_at, stack_size; /* in words */
    size_t pc;
    int64_t gas;
};

struct p2l_evm_machine {
    struct p2l_evm_world world;
    struct p2l_evm_actor *origin;
    struct p2l_evm_buffer frames, stack, memory;
    struct p2l_evm_buffer returned; /* the output of the frame that ended last, if the running frame has called it */
};

static inline uint64_t p2l_evm_words(uint64_t size)
{
    return (size + 31) / 32;
}

/* Returns 0 if the frame has less gas. */
static inline int p2l_evm_charge(struct p2l_evm_frame *frame, uint64_t gas)
{
    if (gas > (uint64_t)frame->gas)
        return 0;
    frame->gas -= (int64_t)gas;
    return 1;
}

/* Ends a frame with some output. */
static inline enum p2l_evm_status p2l_evm_finish(struct p2l_evm_machine *machine, enum p2l_evm_status status,
                                                 const uint8_t *output, size_t size)
{
    if (!p2l_evm_reserve(&machine->world, &machine->returned, size))
        return P2L_EVM_ABANDONED;
    memcpy(machine->returned.bytes, output, size);
    machine->returned.size = size;
    return status;
}

/* Runs a frame from its pc until it ends or fills in `call`. The pc is left at the last instruction. */
enum p2l_evm_status p2l_evm_interpret(struct p2l_evm_machine *machine, struct p2l_evm_frame *frame, struct p2l_evm_call *call);

#endif
