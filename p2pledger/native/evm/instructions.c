/* The instructions, in the order of _reference/evm/instructions.py and with the same order of checks.
 *
 * The interpreter is one function with a label for each opcode, so that gas, pc and stack pointer stay in registers and
 * each instruction has its own indirect jump to predict. Instructions that use the world or a range of memory are
 * functions above it. They return 1 to go on, or 0 with the reason in `halt`. */

#if defined(__GNUC__) && !defined(__clang__)
/* A vector load of limbs that were just stored one by one stalls, and merged tails would share one indirect jump. */
#pragma GCC optimize("no-tree-vectorize", "no-crossjumping", "no-gcse")
#endif

#include "crypto/keccak.h"
#include "evm/frames.h"

enum {
    WARM_GAS = 100,
    COLD_ACCOUNT_GAS = 2600,
    CODE_WORD_GAS = 6,
    COLD_SLOT_GAS = 2100,
    SET_GAS = 20000,
    RESET_GAS = 2900,
    CLEAR_REFUND = 4800,
    STIPEND = 2300,
    VALUE_GAS = 9000,
    NEW_ACCOUNT_GAS = 25000
};
enum { BALANCE = 0x31, EXTCODESIZE = 0x3b, CALL = 0xf1, CALLCODE = 0xf2, DELEGATECALL = 0xf4, STATICCALL = 0xfa };

/* Memory of this size costs more than 2^63 gas. Below it, no sum of gas overflows. */
#define MEMORY_LIMIT ((uint64_t)1 << 41)

struct context {
    struct p2l_evm_machine *machine;
    struct p2l_evm_world *world;
    struct p2l_evm_frame *frame;
    enum p2l_evm_status halt; /* P2L_EVM_ABANDONED unless an instruction has set it */
};

static int halt(struct context *context, enum p2l_evm_status status)
{
    context->halt = status;
    return 0;
}

static int charge(struct context *context, uint64_t gas)
{
    return p2l_evm_charge(context->frame, gas) || halt(context, P2L_EVM_OUT_OF_GAS);
}

static int require_writable(struct context *context)
{
    return !context->frame->call.is_static || halt(context, P2L_EVM_WRITE_IN_STATIC_CALL);
}

/* Memory -------------------------------------------------------------------------------------------------------- */

/* 3 w + w^2 / 512, without a square that overflows. */
static uint64_t memory_gas(uint64_t words)
{
    return 3 * words + words / 512 * words + words % 512 * words / 512;
}

/* Where a range ends in the frame's memory: 0 if it is empty, and at least MEMORY_LIMIT if it is too large. */
static uint64_t end_of(const struct p2l_word *offset, uint64_t size)
{
    uint64_t start = p2l_word_saturate(offset);
    return size == 0 ? 0 : (start | size) >= MEMORY_LIMIT ? MEMORY_LIMIT : start + size;
}

/* Charges some gas, and for memory up to `end`. Only then allocates it. The gas may have overflowed if `end` is too large. */
static int expand(struct context *context, uint64_t end, uint64_t gas)
{
    struct p2l_evm_range *memory = &context->frame->memory;
    uint64_t words = p2l_evm_words(end);
    if (end <= memory->size)
        return charge(context, gas);
    if (end >= MEMORY_LIMIT)
        return halt(context, P2L_EVM_OUT_OF_GAS);
    if (!charge(context, gas + memory_gas(words) - memory_gas(memory->size / 32)) ||
        !p2l_evm_reserve(context->world, &context->machine->memory, memory->at + 32 * words))
        return 0;
    memset(context->machine->memory.bytes + memory->at + memory->size, 0, (size_t)(32 * words - memory->size));
    memory->size = (size_t)(32 * words);
    return 1;
}

static int expand_both(struct context *context, uint64_t end, uint64_t other_end, uint64_t gas)
{
    return expand(context, end > other_end ? end : other_end, gas);
}

/* These two take a range for which memory has been expanded. An empty one may have any offset. */
static struct p2l_evm_range range_of(const struct context *context, const struct p2l_word *offset, uint64_t size)
{
    return (struct p2l_evm_range){context->frame->memory.at + (size ? (size_t)offset->limb[0] : 0), (size_t)size};
}

static uint8_t *bytes_at(const struct context *context, const struct p2l_word *offset, uint64_t size)
{
    return context->machine->memory.bytes + range_of(context, offset, size).at;
}

/* Copies from a source that goes on with zeros. */
static void copy_padded(uint8_t *target, size_t size, const uint8_t *source, size_t source_size, uint64_t offset)
{
    size_t start = offset < source_size ? (size_t)offset : source_size;
    size_t present = size < source_size - start ? size : source_size - start;
    memcpy(target, source + start, present);
    memset(target + present, 0, size - present);
}

/* In all functions, `top` is the first operand, top[-1] the second, and so on. The result replaces the last operand.
 * The source is named by the address of its pointer, because call data moves when memory grows. */
static int copy(struct context *context, const struct p2l_word *top, uint8_t *const *source, size_t at, size_t source_size)
{
    uint64_t size = p2l_word_saturate(top - 2);
    if (!expand(context, end_of(top, size), 3 * p2l_evm_words(size)))
        return 0;
    copy_padded(bytes_at(context, top, size), (size_t)size, *source + at, source_size, p2l_word_saturate(top - 1));
    return 1;
}

static int copy_return_data(struct context *context, const struct p2l_word *top)
{
    const struct p2l_evm_buffer *returned = &context->machine->returned;
    uint64_t offset = p2l_word_saturate(top - 1);
    if (!copy(context, top, &returned->bytes, 0, returned->size))
        return 0;
    return (offset <= returned->size && top[-2].limb[0] <= returned->size - offset) ||
           halt(context, P2L_EVM_RETURN_DATA_OUT_OF_BOUNDS);
}

static int copy_memory(struct context *context, const struct p2l_word *top)
{
    uint64_t size = p2l_word_saturate(top - 2);
    if (!expand_both(context, end_of(top, size), end_of(top - 1, size), 3 * p2l_evm_words(size)))
        return 0;
    memmove(bytes_at(context, top, size), bytes_at(context, top - 1, size), (size_t)size);
    return 1;
}

static int hash_memory(struct context *context, struct p2l_word *top)
{
    uint64_t size = p2l_word_saturate(top - 1);
    uint8_t hash[32];
    if (!expand(context, end_of(top, size), 6 * p2l_evm_words(size)))
        return 0;
    p2l_keccak256(bytes_at(context, top, size), (size_t)size, hash);
    top[-1] = p2l_word_load(hash);
    return 1;
}

static int append_log(struct context *context, const struct p2l_word *top, size_t topics)
{
    uint64_t size = p2l_word_saturate(top - 1);
    return expand(context, end_of(top, size), 8 * size) && require_writable(context) &&
           p2l_evm_log(context->world, context->frame->call.actor, top - 1 - topics, topics,
                       (struct p2l_span){bytes_at(context, top, size), (size_t)size});
}

static int end_with_output(struct context *context, const struct p2l_word *top, enum p2l_evm_status status)
{
    uint64_t size = p2l_word_saturate(top - 1);
    return expand(context, end_of(top, size), 0) &&
           halt(context, p2l_evm_finish(context->machine, status, bytes_at(context, top, size), (size_t)size));
}

/* Accounts and storage ------------------------------------------------------------------------------------------ */

/* On the ledger, work on a program's code is charged by its size. */
static int charge_code(struct context *context, struct p2l_evm_actor *actor)
{
    return !context->world->message->has_system ||
           (p2l_evm_actor_load(context->world, actor) && charge(context, CODE_WORD_GAS * p2l_evm_words(actor->code.size)));
}

/* Charges for the access to an account (EIP-2929). */
static struct p2l_evm_actor *access_account(struct context *context, const struct p2l_word *address)
{
    struct p2l_evm_actor *actor = p2l_evm_actor(context->world, address);
    if (actor == nullptr)
        return nullptr;
    if (actor->cell.is_warm)
        return charge(context, WARM_GAS) ? actor : nullptr;
    return charge(context, COLD_ACCOUNT_GAS) && charge_code(context, actor) && p2l_evm_warm(context->world, &actor->cell) ? actor : nullptr;
}

static int is_alive(const struct p2l_evm_actor *actor)
{
    return actor->code.size > 0 || actor->has_nonce || !p2l_word_is_zero(&actor->cell.value);
}

/* BALANCE, EXTCODESIZE or EXTCODEHASH. */
static int inspect_account(struct context *context, struct p2l_word *top, uint8_t opcode)
{
    struct p2l_evm_actor *actor = access_account(context, top);
    if (actor == nullptr || !p2l_evm_actor_load(context->world, actor))
        return 0;
    if (opcode == BALANCE) {
        *top = actor->cell.value;
    } else if (opcode == EXTCODESIZE) {
        *top = p2l_word_of(actor->code.size);
    } else if (is_alive(actor)) {
        uint8_t hash[32];
        if (!charge_code(context, actor))
            return 0;
        p2l_keccak256(actor->code.bytes, actor->code.size, hash);
        *top = p2l_word_load(hash);
    } else {
        *top = p2l_word_of(0);
    }
    return 1;
}

static int copy_account_code(struct context *context, const struct p2l_word *top)
{
    struct p2l_evm_actor *actor = access_account(context, top);
    return actor && p2l_evm_actor_load(context->world, actor) && copy(context, top - 1, &actor->code.bytes, 0, actor->code.size);
}

static struct p2l_evm_cell *own_slot(struct context *context, enum p2l_evm_kind kind, const struct p2l_word *key)
{
    return p2l_evm_slot(context->world, context->frame->call.actor, kind, key);
}

static int load_storage(struct context *context, struct p2l_word *top)
{
    struct p2l_evm_cell *slot = own_slot(context, P2L_EVM_STORAGE, top);
    if (slot == nullptr || !charge(context, slot->is_warm ? WARM_GAS : COLD_SLOT_GAS) || !p2l_evm_warm(context->world, slot) ||
        !p2l_evm_slot_load(context->world, slot))
        return 0;
    *top = slot->value;
    return 1;
}

/* EIP-2200, with the costs of EIP-2929 and the refunds of EIP-3529. */
static int store_storage(struct context *context, const struct p2l_word *top)
{
    struct p2l_evm_world *world = context->world;
    const struct p2l_word *value = top - 1;
    struct p2l_evm_cell *slot;
    int first_change_gas, is_changed, is_first_change;
    if (context->frame->gas <= STIPEND)
        return halt(context, P2L_EVM_OUT_OF_GAS);
    slot = own_slot(context, P2L_EVM_STORAGE, top);
    if (slot == nullptr || !p2l_evm_slot_load(world, slot))
        return 0;
    first_change_gas = p2l_word_is_zero(&slot->original) ? SET_GAS : RESET_GAS;
    is_changed = !p2l_word_equals(&slot->value, value);
    is_first_change = is_changed && p2l_word_equals(&slot->original, &slot->value);
    if (!charge(context, (uint64_t)((slot->is_warm ? 0 : COLD_SLOT_GAS) + (is_first_change ? first_change_gas : WARM_GAS))) ||
        !require_writable(context) || !p2l_evm_warm(world, slot))
        return 0;
    if (!is_changed)
        return 1;
    if (!p2l_word_is_zero(&slot->original))
        world->refund += CLEAR_REFUND * (p2l_word_is_zero(value) - p2l_word_is_zero(&slot->value));
    if (p2l_word_equals(&slot->original, value))
        world->refund += first_change_gas - WARM_GAS;
    return p2l_evm_set(world, slot, value);
}

static int load_transient(struct context *context, struct p2l_word *top)
{
    const struct p2l_evm_cell *slot = own_slot(context, P2L_EVM_TRANSIENT, top);
    if (slot != nullptr)
        *top = slot->value;
    return slot != nullptr;
}

static int store_transient(struct context *context, const struct p2l_word *top)
{
    struct p2l_evm_cell *slot;
    return require_writable(context) && (slot = own_slot(context, P2L_EVM_TRANSIENT, top)) != nullptr &&
           p2l_evm_set(context->world, slot, top - 1);
}

/* The callee gets at most 63/64 of the remaining gas (EIP-150), and a stipend with any value. */
static int describe_call(struct context *context, const struct p2l_word *top, uint8_t opcode, struct p2l_evm_call *call)
{
    struct p2l_evm_frame *frame = context->frame;
    const struct p2l_evm_call *own = &frame->call;
    int has_value = opcode == CALL || opcode == CALLCODE, moves_value = has_value && !p2l_word_is_zero(top - 2);
    int pays_other = moves_value && opcode == CALL;
    const struct p2l_word *data = top - 2 - has_value, *output = data - 2;
    uint64_t data_size = p2l_word_saturate(data - 1), output_size = p2l_word_saturate(output - 1), gas;
    struct p2l_evm_actor *target = access_account(context, top - 1);
    if (target == nullptr || (pays_other && !p2l_evm_actor_load(context->world, target)))
        return 0;
    gas = (moves_value ? VALUE_GAS : 0u) + (pays_other && !is_alive(target) ? NEW_ACCOUNT_GAS : 0u);
    if (!expand_both(context, end_of(data, data_size), end_of(output, output_size), gas) ||
        (pays_other && !require_writable(context)))
        return 0;
    gas = (uint64_t)(frame->gas - frame->gas / 64);
    if (p2l_word_saturate(top) < gas)
        gas = top->limb[0];
    frame->gas -= (int64_t)gas;
    *call = (struct p2l_evm_call){
        .sender = opcode == DELEGATECALL ? own->sender : own->actor,
        .actor = opcode == CALL || opcode == STATICCALL ? target : own->actor,
        .code_owner = target,
        .value = opcode == DELEGATECALL ? own->value : has_value ? top[-2] : p2l_word_of(0),
        .data = range_of(context, data, data_size),
        .output = range_of(context, output, output_size),
        .gas = (int64_t)gas + (moves_value ? STIPEND : 0),
        .moves_value = moves_value,
        .is_static = own->is_static || opcode == STATICCALL,
    };
    return halt(context, P2L_EVM_CALLING);
}

/* The interpreter ----------------------------------------------------------------------------------------------- */

/* Limb by limb, for the reason given at the top. */
static inline void put(struct p2l_word *target, struct p2l_word value)
{
    for (int i = 0; i < 4; i++)
        target->limb[i] = value.limb[i];
}

/* Reads up to 7 bytes beyond the push's data, which the padding of code allows. */
static inline __attribute__((always_inline)) void push(struct p2l_word *target, const uint8_t *data, int size)
{
    for (int i = 0; i < 4; i++, size -= 8)
        target->limb[i] = size >= 8 ? p2l_load64(data + size - 8) : size > 0 ? p2l_load64(data) >> (64 - 8 * size) : 0;
}

/* Checks the stack, charges the base gas, and moves the end of the stack to its place after the instruction. */
#define BEGIN(inputs, outputs, base_gas)                                                                               \
    if ((inputs) > 0 && end - bottom < (inputs))                                                                       \
        goto stack_underflow;                                                                                          \
    if ((outputs) > (inputs) && end == bottom + P2L_EVM_MAX_STACK)                                                     \
        goto stack_overflow;                                                                                           \
    if ((gas -= (base_gas)) < 0)                                                                                       \
        goto out_of_gas;                                                                                               \
    top = end - ((inputs) > 0);                                                                                        \
    end += (outputs) - (inputs)
#define NEXT goto *LABELS[*++pc]
/* An instruction that leaves one word. */
#define YIELD(inputs, base_gas, word) BEGIN(inputs, 1, base_gas); put(end - 1, word); NEXT
#define YIELD_SMALL(inputs, base_gas, value) YIELD(inputs, base_gas, p2l_word_of((uint64_t)(value)))
#define ENVIRONMENT(name) YIELD(0, 2, p2l_word_load(machine->world.message->environment[name]))
#define BITWISE(operator) BEGIN(2, 1, 3); for (int i = 0; i < 4; i++) top[-1].limb[i] operator top->limb[i]; NEXT
/* Calls a function that may charge gas, move the memory, or halt. */
#define TRY(function)                                                                                                  \
    do {                                                                                                               \
        int goes_on = (frame->gas = gas, (function));                                                                  \
        gas = frame->gas;                                                                                              \
        if (!goes_on)                                                                                                  \
            goto halted;                                                                                               \
        memory = machine->memory.bytes + frame->memory.at;                                                             \
    } while (0)
#define TOUCH(bytes) if (p2l_word_saturate(top) >= MEMORY_LIMIT || top->limb[0] + (bytes) > frame->memory.size) \
    TRY(expand(&context, end_of(top, bytes), 0))
#define PUSH(n) push##n: BEGIN(0, 1, 3); push(top, pc + 1, n); pc += n; NEXT;
#define DUP(n) dup##n: BEGIN(n, n + 1, 3); put(top + 1, top[1 - n]); NEXT;
#define SWAP(n) swap##n: BEGIN(n + 1, n + 1, 3); { struct p2l_word first = *top; put(top, top[-n]); put(top - n, first); } NEXT;
#define LOG(n) log##n: BEGIN(2 + n, 0, 375 * (1 + n)); TRY(append_log(&context, top, n)); NEXT;
#define FROM_1_TO_16(each) each(1) each(2) each(3) each(4) each(5) each(6) each(7) each(8) \
    each(9) each(10) each(11) each(12) each(13) each(14) each(15) each(16)
#define FROM_17_TO_32(each) each(17) each(18) each(19) each(20) each(21) each(22) each(23) each(24) \
    each(25) each(26) each(27) each(28) each(29) each(30) each(31) each(32)
#define PUSH_LABEL(n) &&push##n,
#define DUP_LABEL(n) &&dup##n,
#define SWAP_LABEL(n) &&swap##n,
#define NONE(n) &&invalid,
#define NONE_4 &&invalid, &&invalid, &&invalid, &&invalid

enum p2l_evm_status p2l_evm_interpret(struct p2l_evm_machine *machine, struct p2l_evm_frame *frame, struct p2l_evm_call *call)
{
    static const void *const LABELS[] = {
        /* 0x00 */ &&stop, &&add, &&mul, &&sub, &&div, &&sdiv, &&mod, &&smod, &&addmod, &&mulmod, &&exp, &&signextend, NONE_4,
        /* 0x10 */ &&lt, &&gt, &&slt, &&sgt, &&eq, &&iszero, &&and, &&or, &&xor, &&not, &&byte, &&shl, &&shr, &&sar,
        &&invalid, &&invalid,
        /* 0x20 */ &&keccak256, &&invalid, &&invalid, &&invalid, NONE_4, NONE_4, NONE_4,
        /* 0x30 */ &&address, &&inspect, &&origin, &&caller, &&callvalue, &&calldataload, &&calldatasize, &&calldatacopy,
        &&codesize, &&codecopy, &&gasprice, &&inspect, &&extcodecopy, &&returndatasize, &&returndatacopy, &&inspect,
        /* 0x40 */ &&blockhash, &&coinbase, &&timestamp, &&number, &&prevrandao, &&gaslimit, &&chainid, &&selfbalance,
        &&basefee, &&blobhash, &&blobbasefee, &&invalid, NONE_4,
        /* 0x50 */ &&pop, &&mload, &&mstore, &&mstore8, &&sload, &&sstore, &&jump, &&jumpi, &&pc, &&msize, &&gas, &&jumpdest,
        &&tload, &&tstore, &&mcopy, &&push0,
        /* 0x60 */ FROM_1_TO_16(PUSH_LABEL) FROM_17_TO_32(PUSH_LABEL) FROM_1_TO_16(DUP_LABEL) FROM_1_TO_16(SWAP_LABEL)
        /* 0xa0 */ &&log0, &&log1, &&log2, &&log3, &&log4, &&invalid, &&invalid, &&invalid, NONE_4, NONE_4,
        /* 0xb0 */ FROM_1_TO_16(NONE) FROM_1_TO_16(NONE) FROM_1_TO_16(NONE) FROM_1_TO_16(NONE)
        /* 0xf0 */ &&invalid, &&call_with_value, &&call_with_value, &&return_, &&call, &&invalid, NONE_4, &&call, &&invalid,
        &&invalid, &&revert, &&invalid, &&invalid};
    static_assert(sizeof LABELS / sizeof *LABELS == 256, "a label for each opcode");

    struct context context = {machine, &machine->world, frame, P2L_EVM_ABANDONED};
    struct p2l_evm_code *const code = frame->code;
    struct p2l_word *const bottom = (struct p2l_word *)machine->stack.bytes + frame->stack_at;
    struct p2l_word *end = bottom + frame->stack_size, *top;
    uint8_t *memory = machine->memory.bytes + frame->memory.at, padded[32];
    const uint8_t *pc = code->bytes + frame->pc;
    int64_t gas = frame->gas;
    uint64_t index;
    goto *LABELS[*pc];

add: BEGIN(2, 1, 3); p2l_word_add(top - 1, top, top - 1); NEXT;
mul: YIELD(2, 5, p2l_word_multiply(top, top - 1));
sub: BEGIN(2, 1, 3); p2l_word_subtract(top - 1, top, top - 1); NEXT;
div: BEGIN(2, 1, 5); p2l_word_divide(top, top - 1); NEXT;
sdiv: BEGIN(2, 1, 5); p2l_word_divide_signed(top, top - 1); NEXT;
mod: BEGIN(2, 1, 5); p2l_word_modulo(top, top - 1); NEXT;
smod: BEGIN(2, 1, 5); p2l_word_modulo_signed(top, top - 1); NEXT;
addmod: BEGIN(3, 1, 8); p2l_word_add_modulo(top, top - 1, top - 2); NEXT;
mulmod: BEGIN(3, 1, 8); p2l_word_multiply_modulo(top, top - 1, top - 2); NEXT;
exp:
    BEGIN(2, 1, 10);
    TRY(charge(&context, 50 * ((p2l_word_bit_length(top - 1) + 7) / 8)));
    p2l_word_power(top, top - 1);
    NEXT;
signextend: BEGIN(2, 1, 5); p2l_word_extend_sign(top, top - 1); NEXT;

lt: YIELD_SMALL(2, 3, p2l_word_is_less(top, top - 1));
gt: YIELD_SMALL(2, 3, p2l_word_is_less(top - 1, top));
slt: YIELD_SMALL(2, 3, p2l_word_is_less_signed(top, top - 1));
sgt: YIELD_SMALL(2, 3, p2l_word_is_less_signed(top - 1, top));
eq: YIELD_SMALL(2, 3, p2l_word_equals(top, top - 1));
iszero: YIELD_SMALL(1, 3, p2l_word_is_zero(top));
and: BITWISE(&=);
or: BITWISE(|=);
xor: BITWISE(^=);
not: YIELD(1, 3, ((struct p2l_word){{~top->limb[0], ~top->limb[1], ~top->limb[2], ~top->limb[3]}}));
byte:
    BEGIN(2, 1, 3);
    index = p2l_word_saturate(top);
    put(top - 1, p2l_word_of(index < 32 ? top[-1].limb[3 - index / 8] >> 8 * (7 - index % 8) & 0xff : 0));
    NEXT;
shl: BEGIN(2, 1, 3); p2l_word_shift_left(top - 1, p2l_word_saturate(top)); NEXT;
shr: BEGIN(2, 1, 3); p2l_word_shift_right(top - 1, p2l_word_saturate(top), 0); NEXT;
sar: BEGIN(2, 1, 3); p2l_word_shift_right(top - 1, p2l_word_saturate(top), -(uint64_t)p2l_word_is_negative(top - 1)); NEXT;
keccak256: BEGIN(2, 1, 30); TRY(hash_memory(&context, top)); NEXT;

address: YIELD(0, 2, frame->call.actor->cell.key);
inspect: BEGIN(1, 1, 0); TRY(inspect_account(&context, top, *pc)); NEXT;
origin: YIELD(0, 2, machine->origin->cell.key);
caller: YIELD(0, 2, frame->call.sender->cell.key);
callvalue: YIELD(0, 2, frame->call.value);
calldataload:
    BEGIN(1, 1, 3);
    copy_padded(padded, 32, machine->memory.bytes + frame->call.data.at, frame->call.data.size, p2l_word_saturate(top));
    put(top, p2l_word_load(padded));
    NEXT;
calldatasize: YIELD_SMALL(0, 2, frame->call.data.size);
calldatacopy: BEGIN(3, 0, 3); TRY(copy(&context, top, &machine->memory.bytes, frame->call.data.at, frame->call.data.size)); NEXT;
codesize: YIELD_SMALL(0, 2, code->size);
codecopy: BEGIN(3, 0, 3); TRY(copy(&context, top, &code->bytes, 0, code->size)); NEXT;
gasprice: ENVIRONMENT(P2L_EVM_GAS_PRICE);
extcodecopy: BEGIN(4, 0, 0); TRY(copy_account_code(&context, top)); NEXT;
returndatasize: YIELD_SMALL(0, 2, machine->returned.size);
returndatacopy: BEGIN(3, 0, 3); TRY(copy_return_data(&context, top)); NEXT;

blockhash: YIELD_SMALL(1, 20, 0);
coinbase: ENVIRONMENT(P2L_EVM_COINBASE);
timestamp: ENVIRONMENT(P2L_EVM_TIMESTAMP);
number: ENVIRONMENT(P2L_EVM_NUMBER);
prevrandao: ENVIRONMENT(P2L_EVM_PREVRANDAO);
gaslimit: ENVIRONMENT(P2L_EVM_GAS_LIMIT);
chainid: ENVIRONMENT(P2L_EVM_CHAIN_ID);
selfbalance:
    BEGIN(0, 1, 5);
    TRY(p2l_evm_actor_load(&machine->world, frame->call.actor));
    put(top, frame->call.actor->cell.value);
    NEXT;
basefee: ENVIRONMENT(P2L_EVM_BASE_FEE);
blobhash: YIELD_SMALL(1, 3, 0);
blobbasefee: ENVIRONMENT(P2L_EVM_BLOB_BASE_FEE);

pop: BEGIN(1, 0, 2); NEXT;
mload: BEGIN(1, 1, 3); TOUCH(32); put(top, p2l_word_load(memory + top->limb[0])); NEXT;
mstore: BEGIN(2, 0, 3); TOUCH(32); p2l_word_store(memory + top->limb[0], top - 1); NEXT;
mstore8: BEGIN(2, 0, 3); TOUCH(1); memory[top->limb[0]] = (uint8_t)top[-1].limb[0]; NEXT;
sload: BEGIN(1, 1, 0); TRY(load_storage(&context, top)); NEXT;
sstore: BEGIN(2, 0, 0); TRY(store_storage(&context, top)); NEXT;
#define JUMP                                                                                                           \
    if (code->destinations == nullptr)                                                                                 \
        TRY(p2l_evm_code_analyse(&machine->world, code));                                                              \
    if (p2l_word_saturate(top) >= code->size || !code->destinations[top->limb[0]])                                     \
        goto bad_jump;                                                                                                 \
    pc = code->bytes + top->limb[0];                                                                                   \
    BEGIN(0, 0, 1); /* the JUMPDEST */                                                                                 \
    NEXT
jump: BEGIN(1, 0, 8); JUMP;
jumpi:
    BEGIN(2, 0, 10);
    if (p2l_word_is_zero(top - 1))
        NEXT;
    JUMP;
pc: YIELD_SMALL(0, 2, pc - code->bytes);
msize: YIELD_SMALL(0, 2, frame->memory.size);
gas: YIELD_SMALL(0, 2, gas);
jumpdest: BEGIN(0, 0, 1); NEXT;
tload: BEGIN(1, 1, WARM_GAS); TRY(load_transient(&context, top)); NEXT;
tstore: BEGIN(2, 0, WARM_GAS); TRY(store_transient(&context, top)); NEXT;
mcopy: BEGIN(3, 0, 3); TRY(copy_memory(&context, top)); NEXT;

push0: YIELD_SMALL(0, 2, 0);
    FROM_1_TO_16(PUSH) FROM_17_TO_32(PUSH) FROM_1_TO_16(DUP) FROM_1_TO_16(SWAP) LOG(0) LOG(1) LOG(2) LOG(3) LOG(4)

    /* These four always halt. The result of a call is pushed when it has ended. */
call_with_value: BEGIN(7, 0, 0); TRY(describe_call(&context, top, *pc, call));
call: BEGIN(6, 0, 0); TRY(describe_call(&context, top, *pc, call));
return_: BEGIN(2, 0, 0); TRY(end_with_output(&context, top, P2L_EVM_RETURNED));
revert: BEGIN(2, 0, 0); TRY(end_with_output(&context, top, P2L_EVM_REVERTED));

stop: machine->returned.size = 0; context.halt = P2L_EVM_RETURNED; goto halted;
invalid: context.halt = P2L_EVM_INVALID_OPCODE; goto halted;
stack_underflow: context.halt = P2L_EVM_STACK_UNDERFLOW; goto halted;
stack_overflow: context.halt = P2L_EVM_STACK_OVERFLOW; goto halted;
bad_jump: context.halt = P2L_EVM_BAD_JUMP; goto halted;
out_of_gas: context.halt = P2L_EVM_OUT_OF_GAS;
halted:
    frame->gas = gas;
    frame->pc = (size_t)(pc - code->bytes);
    frame->stack_size = (size_t)(end - bottom);
    return context.halt;
}
