/* Runs a call. Frames are kept in a buffer, so their depth does not depend on the C stack. */

#include "evm/frames.h"

#include <stdlib.h>

enum { SHA256 = 2, IDENTITY = 4, MIN_SYSTEM_GAS = 1000 };

static size_t frame_count(const struct p2l_evm_machine *machine)
{
    return machine->frames.size / sizeof(struct p2l_evm_frame);
}

static struct p2l_evm_frame *top_frame(const struct p2l_evm_machine *machine)
{
    return (struct p2l_evm_frame *)machine->frames.bytes + frame_count(machine) - 1;
}

static int can_pay(struct p2l_evm_world *world, const struct p2l_evm_call *call)
{
    return !call->moves_value ||
           (p2l_evm_actor_load(world, call->sender) && !p2l_word_is_less(&call->sender->cell.value, &call->value));
}

static int transfer(struct p2l_evm_world *world, const struct p2l_evm_call *call)
{
    struct p2l_word balance;
    p2l_word_subtract(&balance, &call->sender->cell.value, &call->value);
    if (!p2l_evm_set(world, &call->sender->cell, &balance) || !p2l_evm_actor_load(world, call->actor))
        return 0;
    p2l_word_add(&balance, &call->actor->cell.value, &call->value);
    return p2l_evm_set(world, &call->actor->cell, &balance);
}

/* Adds a frame. It runs `code`, or that of the call's owner if this is nullptr. */
static int enter(struct p2l_evm_machine *machine, const struct p2l_evm_call *call, struct p2l_evm_code *code, size_t stack_at,
                 size_t memory_at)
{
    struct p2l_evm_world *world = &machine->world;
    if (p2l_evm_built_in(world, call->code_owner)) {
        code = code != nullptr && code->size > 0 ? code : nullptr;
    } else if (code == nullptr) {
        if (!p2l_evm_actor_load(world, call->code_owner))
            return 0;
        code = &call->code_owner->code;
    }
    if (!p2l_evm_reserve(world, &machine->frames, machine->frames.size + sizeof(struct p2l_evm_frame)) ||
        !p2l_evm_reserve(world, &machine->stack, (stack_at + P2L_EVM_MAX_STACK) * sizeof(struct p2l_word)))
        return 0;
    machine->frames.size += sizeof(struct p2l_evm_frame);
    *top_frame(machine) = (struct p2l_evm_frame){*call, code, p2l_evm_checkpoint(world), {memory_at, 0}, stack_at, 0, 0, call->gas};
    machine->returned.size = 0;
    return !call->moves_value || transfer(world, call);
}

/* Gives the top frame the result of its call. */
static void resume(struct p2l_evm_machine *machine, struct p2l_evm_range output, int has_succeeded, int64_t gas_left)
{
    struct p2l_evm_frame *frame = top_frame(machine);
    size_t size = output.size < machine->returned.size ? output.size : machine->returned.size;
    memcpy(machine->memory.bytes + output.at, machine->returned.bytes, size);
    ((struct p2l_word *)machine->stack.bytes)[frame->stack_at + frame->stack_size++] = p2l_word_of((uint64_t)has_succeeded);
    frame->gas += gas_left;
    frame->pc++;
}

static enum p2l_evm_status call_system(struct p2l_evm_machine *machine, struct p2l_evm_frame *frame, struct p2l_span data)
{
    struct p2l_evm_world *world = &machine->world;
    struct p2l_evm_system_call call = {.sender = frame->call.sender->address, .data = data, .gas = frame->gas,
                                       .is_static = frame->call.is_static, .depth = (int)frame_count(machine) - 2};
    uint64_t min_gas = MIN_SYSTEM_GAS + 3 * p2l_evm_words(data.size);
    if ((uint64_t)frame->gas < min_gas)
        return P2L_EVM_OUT_OF_GAS;
    if (!p2l_evm_host_answered(world, world->host->system(world->host->context, &call)))
        return P2L_EVM_ABANDONED;
    world->system_calls += call.has_succeeded != 0;
    if (!p2l_evm_charge(frame, call.gas_used > min_gas ? call.gas_used : min_gas))
        return P2L_EVM_OUT_OF_GAS;
    return p2l_evm_finish(machine, call.has_succeeded ? P2L_EVM_RETURNED : P2L_EVM_REVERTED, call.output.data, call.output.size);
}

static enum p2l_evm_status run_built_in(struct p2l_evm_machine *machine, struct p2l_evm_frame *frame)
{
    struct p2l_span data = {machine->memory.bytes + frame->call.data.at, frame->call.data.size};
    uint8_t hash[32];
    switch (p2l_evm_built_in(&machine->world, frame->call.code_owner)) {
    case SHA256:
        if (!p2l_evm_charge(frame, 60 + 12 * p2l_evm_words(data.size)))
            return P2L_EVM_OUT_OF_GAS;
        p2l_sha256_many(&data, 1, hash);
        return p2l_evm_finish(machine, P2L_EVM_RETURNED, hash, sizeof hash);
    case IDENTITY:
        if (!p2l_evm_charge(frame, 15 + 3 * p2l_evm_words(data.size)))
            return P2L_EVM_OUT_OF_GAS;
        return p2l_evm_finish(machine, P2L_EVM_RETURNED, data.data, data.size);
    case P2L_EVM_SYSTEM_ADDRESS:
        return frame->call.actor == frame->call.code_owner ? call_system(machine, frame, data) : P2L_EVM_UNAVAILABLE;
    default:
        return P2L_EVM_UNAVAILABLE;
    }
}

/* Runs until the outermost frame has ended or the world has an error. */
static void run_frames(struct p2l_evm_machine *machine)
{
    struct p2l_evm_world *world = &machine->world;
    while (world->error == P2L_OK) {
        struct p2l_evm_frame *frame = top_frame(machine);
        struct p2l_evm_call call;
        enum p2l_evm_status status = frame->code ? p2l_evm_interpret(machine, frame, &call) : run_built_in(machine, frame);
        if (world->error != P2L_OK)
            return;
        if (status == P2L_EVM_CALLING) {
            machine->returned.size = 0;
            if (frame_count(machine) <= P2L_EVM_MAX_DEPTH && can_pay(world, &call))
                enter(machine, &call, nullptr, frame->stack_at + frame->stack_size, frame->memory.at + frame->memory.size);
            else
                resume(machine, call.output, 0, call.gas);
            continue;
        }
        if (status > P2L_EVM_REVERTED) {
            frame->gas = 0;
            machine->returned.size = 0;
        }
        if (status != P2L_EVM_RETURNED && !p2l_evm_revert(world, &frame->checkpoint))
            return;
        machine->frames.size -= sizeof *frame;
        if (machine->frames.size == 0) {
            struct p2l_evm_end end = {status, frame->gas, world->refund, {machine->returned.bytes, machine->returned.size}, frame->pc};
            if (p2l_evm_report(world))
                p2l_evm_host_answered(world, world->host->report_end(world->host->context, &end));
            return;
        }
        resume(machine, frame->call.output, status == P2L_EVM_RETURNED, frame->gas);
    }
}

static struct p2l_evm_actor *actor_at(struct p2l_evm_world *world, const uint8_t address[20])
{
    uint8_t bytes[32] = {0};
    struct p2l_word word;
    memcpy(bytes + 12, address, 20);
    word = p2l_word_load(bytes);
    return p2l_evm_actor(world, &word);
}

static int enter_outermost(struct p2l_evm_machine *machine, struct p2l_evm_code *code)
{
    struct p2l_evm_world *world = &machine->world;
    const struct p2l_evm_message *message = world->message;
    struct p2l_evm_call call = {.value = p2l_word_load(message->value), .data = {0, message->data.size}, .gas = message->gas,
                                .is_static = message->is_static};
    call.moves_value = !p2l_word_is_zero(&call.value);
    call.sender = machine->origin = actor_at(world, message->sender);
    call.actor = call.code_owner = actor_at(world, message->target);
    if (world->error != P2L_OK || !p2l_evm_reserve(world, &machine->memory, message->data.size) ||
        !p2l_evm_reserve(world, &machine->returned, 0) || (message->code.data && !p2l_evm_code_copy(world, code, message->code)))
        return 0;
    memcpy(machine->memory.bytes, message->data.data, message->data.size);
    if (can_pay(world, &call))
        return enter(machine, &call, message->code.data ? code : nullptr, 0, message->data.size);
    if (world->error == P2L_OK)
        world->error = P2L_EVM_VALUE_MISSING;
    return 0;
}

int p2l_evm_run(const struct p2l_evm_host *host, const struct p2l_evm_message *message)
{
    struct p2l_evm_machine machine = {.world = {.host = host, .message = message}};
    struct p2l_evm_code code = {0};
    if (enter_outermost(&machine, &code))
        run_frames(&machine);
    p2l_evm_code_free(&code);
    p2l_evm_world_free(&machine.world);
    free(machine.frames.bytes);
    free(machine.stack.bytes);
    free(machine.memory.bytes);
    free(machine.returned.bytes);
    return machine.world.error;
}
