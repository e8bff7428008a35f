/* Accounts, storage, logs and their journal. */

#include "evm/world.h"

#include "allocator.h"

enum { CODE_PADDING = 33, FIRST_BUCKET_BITS = 5, FIRST_CAPACITY = 1024 };

/* The cell's value before a change, or else a note that the cell was cold. */
struct change {
    struct p2l_evm_cell *cell;
    int was_cold;
    struct p2l_word value;
};

/* Followed by its topics and its data, so it is not aligned. */
struct log {
    const struct p2l_evm_actor *actor;
    size_t topics_size, data_size;
};

static void *checked(struct p2l_evm_world *world, void *memory)
{
    if (memory == nullptr)
        world->error = P2L_NO_MEMORY;
    return memory;
}

static void *allocate_zeros(struct p2l_evm_world *world, size_t size)
{
    void *memory = checked(world, p2l_allocate(size));
    return memory ? memset(memory, 0, size) : nullptr;
}

int p2l_evm_reserve(struct p2l_evm_world *world, struct p2l_evm_buffer *buffer, uint64_t size)
{
    uint64_t capacity = buffer->capacity ? 2 * (uint64_t)buffer->capacity : FIRST_CAPACITY;
    uint8_t *bytes;
    if (size <= buffer->capacity && buffer->bytes != nullptr)
        return 1;
    if (capacity < size)
        capacity = size;
    bytes = checked(world, capacity <= PTRDIFF_MAX ? p2l_reallocate(buffer->bytes, (size_t)capacity) : nullptr);
    if (bytes == nullptr)
        return 0;
    buffer->bytes = bytes;
    buffer->capacity = (size_t)capacity;
    return 1;
}

static void *append(struct p2l_evm_world *world, struct p2l_evm_buffer *buffer, size_t size)
{
    if (!p2l_evm_reserve(world, buffer, (uint64_t)buffer->size + size))
        return nullptr;
    buffer->size += size;
    return buffer->bytes + buffer->size - size;
}

/* Code ---------------------------------------------------------------------------------------------------------- */

int p2l_evm_code_copy(struct p2l_evm_world *world, struct p2l_evm_code *code, struct p2l_span source)
{
    code->bytes = checked(world, p2l_allocate(source.size + CODE_PADDING));
    if (code->bytes == nullptr)
        return 0;
    code->size = source.size;
    memcpy(code->bytes, source.data, source.size);
    memset(code->bytes + source.size, 0, CODE_PADDING);
    return 1;
}

/* Gas pays only for the size, so this takes the same time for any bytes: no branch or address depends on them. */
int p2l_evm_code_analyse(struct p2l_evm_world *world, struct p2l_evm_code *code)
{
    const uint8_t *restrict bytes = code->bytes;
    uint8_t *restrict marks = code->destinations = checked(world, p2l_allocate(code->size + 1));
    size_t size = code->size;
    unsigned left = 0;
    if (marks == nullptr)
        return 0;
    /* First the bytes of data that an instruction would have at each position, then those that are left of the real one
     * before it, then whether a JUMPDEST starts there. Compilers vectorise the first and the last loop. */
    for (size_t at = 0; at < size; at++)
        marks[at] = (bytes[at] & 0xe0) == 0x60 ? bytes[at] - 0x5f : 0;
#pragma GCC unroll 4
    for (size_t at = 0; at < size; at++) {
        unsigned data = marks[at];
        marks[at] = (uint8_t)left;
        left = (left - 1) & (data | -(unsigned)(left != 0)); /* left ? left - 1 : data */
    }
    for (size_t at = 0; at < size; at++)
        marks[at] = (marks[at] == 0) & (bytes[at] == 0x5b);
    return 1;
}

void p2l_evm_code_free(struct p2l_evm_code *code)
{
    free(code->bytes);
    free(code->destinations);
}

/* Cells --------------------------------------------------------------------------------------------------------- */

/* Programs choose the keys, so the hash is universal under a secret seed: pair-multiply-shift (Thorup, "High Speed
 * Hashing for Integers and Strings"). */
static struct p2l_evm_cell **bucket_of(const struct p2l_evm_world *world, const struct p2l_evm_actor *owner, unsigned kind,
                                       const struct p2l_word *key)
{
    const uint64_t *seed = world->message->seed;
    uint64_t hash = (seed[8] + (owner ? owner->number : 0)) * (seed[9] + kind);
    for (int i = 0; i < 4; i++)
        hash += (seed[2 * i] + (key->limb[i] >> 32)) * (seed[2 * i + 1] + (uint32_t)key->limb[i]);
    return &world->buckets[hash >> (64 - world->bucket_bits)];
}

static void link_cell(struct p2l_evm_world *world, struct p2l_evm_cell *cell)
{
    struct p2l_evm_cell **bucket = bucket_of(world, cell->owner, cell->kind, &cell->key);
    cell->next = *bucket;
    *bucket = cell;
}

static size_t bucket_count(const struct p2l_evm_world *world)
{
    return world->buckets ? (size_t)1 << world->bucket_bits : 0;
}

static int grow(struct p2l_evm_world *world)
{
    size_t count = bucket_count(world);
    unsigned bits = count ? world->bucket_bits + 2 : FIRST_BUCKET_BITS;
    struct p2l_evm_cell **old = world->buckets, **buckets = allocate_zeros(world, sizeof *buckets << bits);
    if (buckets == nullptr)
        return 0;
    world->buckets = buckets;
    world->bucket_bits = bits;
    for (size_t i = 0; i < count; i++)
        for (struct p2l_evm_cell *cell = old[i], *next; cell != nullptr; cell = next) {
            next = cell->next;
            link_cell(world, cell);
        }
    free(old);
    return 1;
}

struct p2l_evm_cell *p2l_evm_slot(struct p2l_evm_world *world, struct p2l_evm_actor *owner, enum p2l_evm_kind kind,
                                  const struct p2l_word *key)
{
    struct p2l_evm_cell *cell;
    if (world->cells == bucket_count(world) && !grow(world))
        return nullptr;
    for (cell = *bucket_of(world, owner, kind, key); cell != nullptr; cell = cell->next)
        if (cell->owner == owner && cell->kind == kind && p2l_word_equals(&cell->key, key))
            return cell;
    cell = allocate_zeros(world, kind == P2L_EVM_ACCOUNT ? sizeof(struct p2l_evm_actor) : sizeof *cell);
    if (cell == nullptr)
        return nullptr;
    cell->owner = owner;
    cell->kind = (uint8_t)kind;
    cell->key = *key;
    link_cell(world, cell);
    world->cells++;
    return cell;
}

uint64_t p2l_evm_built_in(const struct p2l_evm_world *world, const struct p2l_evm_actor *actor)
{
    uint64_t address = p2l_word_saturate(&actor->cell.key);
    return address <= P2L_EVM_PRECOMPILES || (address == P2L_EVM_SYSTEM_ADDRESS && world->message->has_system) ? address : 0;
}

struct p2l_evm_actor *p2l_evm_actor(struct p2l_evm_world *world, const struct p2l_word *address)
{
    struct p2l_word key = {{address->limb[0], address->limb[1], (uint32_t)address->limb[2], 0}};
    struct p2l_evm_actor *actor = (struct p2l_evm_actor *)p2l_evm_slot(world, nullptr, P2L_EVM_ACCOUNT, &key);
    if (actor != nullptr && actor->number == 0) {
        uint8_t bytes[32];
        p2l_word_store(bytes, &key);
        memcpy(actor->address, bytes + 12, 20);
        actor->number = (uint32_t)world->cells;
        actor->cell.is_warm = p2l_evm_built_in(world, actor) || !memcmp(actor->address, world->message->sender, 20) ||
                              !memcmp(actor->address, world->message->target, 20) ||
                              !memcmp(bytes, world->message->environment[P2L_EVM_COINBASE], 32);
    }
    return actor;
}

int p2l_evm_actor_load(struct p2l_evm_world *world, struct p2l_evm_actor *actor)
{
    struct p2l_evm_account account;
    if (actor->cell.is_loaded)
        return 1;
    if (!p2l_evm_host_answered(world, world->host->account(world->host->context, actor->address, &account)))
        return 0;
    actor->cell.value = actor->cell.original = p2l_word_load(account.balance);
    actor->has_nonce = account.has_nonce != 0;
    actor->cell.is_loaded = 1;
    return p2l_evm_code_copy(world, &actor->code, account.code);
}

int p2l_evm_slot_load(struct p2l_evm_world *world, struct p2l_evm_cell *slot)
{
    uint8_t key[32], value[32];
    if (slot->is_loaded)
        return 1;
    p2l_word_store(key, &slot->key);
    if (!p2l_evm_host_answered(world, world->host->load(world->host->context, slot->owner->address, key, value)))
        return 0;
    slot->value = slot->original = p2l_word_load(value);
    slot->is_loaded = 1;
    return 1;
}

/* The journal --------------------------------------------------------------------------------------------------- */

static int note(struct p2l_evm_world *world, struct p2l_evm_cell *cell, int was_cold)
{
    struct change *change = append(world, &world->journal, sizeof *change);
    if (change != nullptr)
        *change = (struct change){cell, was_cold, cell->value};
    return change != nullptr;
}

int p2l_evm_warm(struct p2l_evm_world *world, struct p2l_evm_cell *cell)
{
    if (cell->is_warm)
        return 1;
    cell->is_warm = 1;
    return note(world, cell, 1);
}

int p2l_evm_set(struct p2l_evm_world *world, struct p2l_evm_cell *cell, const struct p2l_word *value)
{
    if (!note(world, cell, 0))
        return 0;
    cell->value = *value;
    return 1;
}

int p2l_evm_log(struct p2l_evm_world *world, const struct p2l_evm_actor *actor, const struct p2l_word *topics, size_t count,
                struct p2l_span data)
{
    struct log log = {actor, 32 * count, data.size};
    uint8_t *at = append(world, &world->logs, sizeof log + log.topics_size + data.size);
    if (at == nullptr)
        return 0;
    memcpy(at, &log, sizeof log);
    for (at += sizeof log; count > 0; at += 32)
        p2l_word_store(at, &topics[--count]);
    memcpy(at, data.data, data.size);
    return 1;
}

struct p2l_evm_checkpoint p2l_evm_checkpoint(const struct p2l_evm_world *world)
{
    return (struct p2l_evm_checkpoint){world->journal.size, world->logs.size, world->system_calls, world->refund};
}

int p2l_evm_revert(struct p2l_evm_world *world, const struct p2l_evm_checkpoint *checkpoint)
{
    while (world->journal.size > checkpoint->journal) {
        const struct change *change = (struct change *)(world->journal.bytes + (world->journal.size -= sizeof *change));
        if (change->was_cold)
            change->cell->is_warm = 0;
        else
            change->cell->value = change->value;
    }
    world->logs.size = checkpoint->logs;
    world->refund = checkpoint->refund;
    if (world->system_calls == checkpoint->system_calls)
        return 1;
    world->system_calls = checkpoint->system_calls;
    return p2l_evm_host_answered(world, world->host->undo(world->host->context, world->system_calls));
}

/* Values are reported in the order of their first change, as the reference does, and never in the order of the buckets. */
int p2l_evm_report(struct p2l_evm_world *world)
{
    const struct p2l_evm_host *host = world->host;
    int answer = 0;
    for (size_t at = 0; at < world->logs.size && answer == 0;) {
        struct log log;
        const uint8_t *topics = world->logs.bytes + at + sizeof log;
        memcpy(&log, world->logs.bytes + at, sizeof log);
        answer = host->report_log(host->context, log.actor->address, (struct p2l_span){topics, log.topics_size},
                                  (struct p2l_span){topics + log.topics_size, log.data_size});
        at += sizeof log + log.topics_size + log.data_size;
    }
    for (size_t at = 0; at < world->journal.size && answer == 0; at += sizeof(struct change)) {
        const struct change *change = (struct change *)(world->journal.bytes + at);
        struct p2l_evm_cell *cell = change->cell;
        uint8_t key[32], value[32];
        if (change->was_cold || cell->kind == P2L_EVM_TRANSIENT || p2l_word_equals(&cell->value, &cell->original))
            continue;
        cell->original = cell->value; /* so that it is reported once */
        p2l_word_store(key, &cell->key);
        p2l_word_store(value, &cell->value);
        answer = cell->owner ? host->report_storage(host->context, cell->owner->address, key, value)
                             : host->report_balance(host->context, key + 12, value);
    }
    return p2l_evm_host_answered(world, answer);
}

void p2l_evm_world_free(struct p2l_evm_world *world)
{
    for (size_t i = 0; i < bucket_count(world); i++)
        for (struct p2l_evm_cell *cell = world->buckets[i], *next; cell != nullptr; cell = next) {
            next = cell->next;
            if (cell->kind == P2L_EVM_ACCOUNT)
                p2l_evm_code_free(&((struct p2l_evm_actor *)cell)->code);
            free(cell);
        }
    free(world->buckets);
    free(world->journal.bytes);
    free(world->logs.bytes);
}
