/* The interpreter's host in the bulk path; see calls.h. It follows host.py and running.py. */

#include "market/calls.h"

#include "allocator.h"
#include "evm/evm.h"
#include "messagepack.h"

enum { ADDRESS = 20, KEY = 81, ABANDON = -1 };
static_assert((int)P2L_SECRET_WORDS >= (int)P2L_EVM_SEED_WORDS, "the secret of the books seeds the interpreter");

static const uint8_t ZERO[32], SYSTEM_ADDRESS[ADDRESS] = {[17] = 1}, SLOT_HEAD[4] = {0x92, 1, 0xc4, 32};

/* The items of a MessagePack array. */
struct list {
    struct p2l_buffer items;
    size_t count;
};

struct run {
    struct p2l_dealings *dealings;
    struct p2l_state *state;
    struct p2l_calls *calls;
    const struct p2l_call *call;
    const uint8_t *replay_key;
    uint8_t party[32], answer[32];
    uint64_t rules_version, slots, used_slots, event_bytes;
    int64_t growth; /* of used_slots */
    struct allowance {
        const uint8_t *asset;
        uint64_t amount;
    } allowances[PROGRAM_MAX_ALLOWANCES];
    size_t allowance_count;
    struct list events, loads, answers, movements;
    struct p2l_buffer row;
    int lacks_memory;
};

int p2l_call_read(struct p2l_reader *reader, struct p2l_call *call)
{
    if (!p2l_read_bytes(reader, 32, &call->by) || !p2l_read_bytes(reader, 32, &call->program) ||
        !p2l_read_binary(reader, 0, PROGRAM_MAX_DATA_BYTES, &call->data.data))
        return 0;
    call->data.size = (size_t)(reader->data + reader->position - call->data.data);
    if (!p2l_read_uint(reader, &call->gas))
        return 0;
    call->allowances.data = reader->data + reader->position;
    if (!p2l_skip_value(reader, 3))
        return 0;
    call->allowances.size = (size_t)(reader->data + reader->position - call->allowances.data);
    return 1;
}

int p2l_call_fits(const struct p2l_calls *calls, uint64_t gas)
{
    const uint64_t spent = calls->spent + calls->used, prepaid = calls->count * PROGRAM_PREPAID_GAS;
    const int is_within_share = 2 * calls->makers * (calls->maker_spent + calls->used) < calls->limit;
    return (is_within_share || calls->makers == 1 || 2 * spent < calls->limit) && spent + gas <= calls->limit &&
           (spent + gas <= prepaid || spent + gas - prepaid <= calls->work_limit);
}

/* Writing ------------------------------------------------------------------------------------------------------- */

static void put(struct run *run, struct p2l_buffer *buffer, const void *bytes, size_t size)
{
    if (size == 0 || run->lacks_memory)
        return;
    if (size > buffer->capacity - buffer->size) {
        const size_t capacity = 2 * (buffer->size + size) + 256;
        void *memory = p2l_reallocate(buffer->bytes, capacity);
        if (memory == nullptr) {
            run->lacks_memory = 1;
            return;
        }
        buffer->bytes = memory;
        buffer->capacity = capacity;
    }
    memcpy(buffer->bytes + buffer->size, bytes, size);
    buffer->size += size;
}

static void put_uint(struct run *run, struct p2l_buffer *buffer, uint64_t value)
{
    uint8_t bytes[9];
    put(run, buffer, bytes, p2l_write_uint(bytes, value));
}

/* Counts and sizes are below 2^16, by the limits of a run and of its gas. */
static void put_array(struct run *run, struct p2l_buffer *buffer, size_t count)
{
    const uint8_t head[3] = {(uint8_t)(count < 16 ? 0x90 + count : 0xdc), (uint8_t)(count >> 8), (uint8_t)count};
    put(run, buffer, head, count < 16 ? 1 : 3);
}

static void put_bytes(struct run *run, struct p2l_buffer *buffer, const uint8_t *bytes, size_t size)
{
    const uint8_t head[3] = {size < 256 ? 0xc4 : 0xc5, (uint8_t)(size < 256 ? size : size >> 8), (uint8_t)size};
    put(run, buffer, head, size < 256 ? 2 : 3);
    put(run, buffer, bytes, size);
}

static void put_list(struct run *run, struct p2l_buffer *buffer, const struct list *list)
{
    put_array(run, buffer, list->count);
    put(run, buffer, list->items.bytes, list->items.size);
}

/* Starts an item that is an array. */
static struct p2l_buffer *add_item(struct run *run, struct list *list, size_t fields)
{
    list->count++;
    put_array(run, &list->items, fields);
    return &list->items;
}

/* Rows ---------------------------------------------------------------------------------------------------------- */

/* The key of a row of the called program. */
static const uint8_t *key_of(const struct run *run, uint8_t key[KEY], uint8_t kind, const uint8_t slot[32])
{
    memset(key, 0, KEY);
    key[0] = kind;
    memcpy(key + 1, run->call->program, 32);
    memcpy(key + 33, slot, 32);
    return key;
}

static int is_program_at(const struct p2l_state *state, const uint8_t *address)
{
    uint8_t prefix[1 + ADDRESS] = {PROGRAM_ROW};
    struct p2l_cursor cursor;
    struct p2l_span key, value;
    memcpy(prefix + 1, address, ADDRESS);
    p2l_cursor_open(&cursor, state, PROGRAMS, prefix, sizeof prefix, nullptr);
    return p2l_cursor_next(&cursor, &key, &value);
}

static int is_unguarded(struct p2l_span account)
{
    struct p2l_reader reader = p2l_reader_over(account);
    uint64_t flags;
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &flags) && (flags & ~(uint64_t)ACCOUNT_PROGRAM) == 0;
}

/* The one account with this address, if no guard watches it; else nullptr. */
static const uint8_t *unguarded_account_at(const struct p2l_state *state, const uint8_t *address)
{
    struct p2l_cursor cursor;
    struct p2l_span key, value, second;
    p2l_cursor_open(&cursor, state, ACCOUNTS, address, ADDRESS, nullptr);
    if (!p2l_cursor_next(&cursor, &key, &value) || !is_unguarded(value) || p2l_cursor_next(&cursor, &second, &value))
        return nullptr;
    return key.data;
}

/* Reads the row of a program that has not finished. */
static int read_program(struct run *run)
{
    uint8_t key[KEY];
    struct p2l_span row;
    struct p2l_reader reader;
    const uint8_t *party, *heir;
    if (!p2l_state_get(run->state, ACCOUNTS, run->call->program, &row) || !is_unguarded(row) ||
        !p2l_state_get(run->state, PROGRAMS, key_of(run, key, PROGRAM_ROW, ZERO), &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 6) || !p2l_read_bytes(&reader, 32, &party) ||
        !p2l_read_uint(&reader, &run->rules_version) || !p2l_read_uint(&reader, &run->slots) ||
        !p2l_read_uint(&reader, &run->used_slots) || !p2l_read_binary(&reader, 0, 0, &heir))
        return 0;
    memcpy(run->party, party, 32);
    return 1;
}

static int write_program(struct run *run)
{
    uint8_t key[KEY];
    struct p2l_buffer *row = &run->row;
    row->size = 0;
    put_array(run, row, 6);
    put_uint(run, row, 1);
    put_bytes(run, row, run->party, 32);
    put_uint(run, row, run->rules_version);
    put_uint(run, row, run->slots);
    put_uint(run, row, run->used_slots);
    put_bytes(run, row, nullptr, 0);
    return !run->lacks_memory &&
           p2l_journal_put(&run->dealings->journal, PROGRAMS, key_of(run, key, PROGRAM_ROW, ZERO), row->bytes, row->size);
}

static struct allowance *allowance_of(struct run *run, const uint8_t *asset)
{
    for (size_t i = 0; i < run->allowance_count; i++)
        if (memcmp(run->allowances[i].asset, asset, 16) == 0)
            return &run->allowances[i];
    return nullptr;
}

static int read_allowances(struct run *run)
{
    struct p2l_reader reader = p2l_reader_over(run->call->allowances);
    uint64_t count;
    if (!p2l_read_array(&reader, &count) || count > PROGRAM_MAX_ALLOWANCES)
        return 0;
    while (run->allowance_count < count) {
        struct allowance each;
        if (!p2l_read_fields(&reader, 2) || !p2l_read_bytes(&reader, 16, &each.asset) ||
            !p2l_read_uint(&reader, &each.amount) || allowance_of(run, each.asset) != nullptr)
            return 0;
        run->allowances[run->allowance_count++] = each;
    }
    return 1;
}

/* The sum of a party's entries. */
static uint64_t event_bytes_in(const uint8_t *entries, size_t size, const uint8_t *party)
{
    uint64_t sum = 0;
    for (size_t at = 0; at + P2L_EMITTED <= size; at += P2L_EMITTED)
        if (memcmp(entries + at, party, 32) == 0)
            sum += p2l_load64(entries + at + 32);
    return sum;
}

static void count_event_bytes(struct run *run)
{
    struct p2l_buffer *emitted = &run->calls->emitted;
    uint8_t entry[P2L_EMITTED];
    for (size_t at = 0; at < emitted->size; at += P2L_EMITTED) {
        uint8_t *known = emitted->bytes + at;
        if (memcmp(known, run->party, 32) == 0) {
            p2l_store64(known + 32, p2l_load64(known + 32) + run->event_bytes);
            return;
        }
    }
    memcpy(entry, run->party, 32);
    p2l_store64(entry + 32, run->event_bytes);
    put(run, emitted, entry, sizeof entry);
}

/* System functions ---------------------------------------------------------------------------------------------- */

/* The last `width` bytes of an argument whose others are zero; else nullptr. */
static const uint8_t *argument(const struct p2l_evm_system_call *call, size_t index, size_t width)
{
    const size_t end = 4 + 32 * (index + 1);
    return call->data.size >= end && memcmp(call->data.data + end - 32, ZERO, 32 - width) == 0 ? call->data.data + end - width
                                                                                                : nullptr;
}

/* The asset, if it exists and has no flags; else nullptr. */
static const struct p2l_asset *plain_asset(struct run *run, const uint8_t *name)
{
    const struct p2l_asset *asset = p2l_asset_find(run->dealings->assets, run->state, name);
    return asset->is_there && asset->is_readable && asset->flags == 0 ? asset : nullptr;
}

/* Room for one row was reserved. */
static struct p2l_books_row *holding_of(struct run *run, const uint8_t *asset, const uint8_t *account)
{
    struct p2l_books *books = run->dealings->books;
    return p2l_books_read(books, p2l_books_find(books, run->state, HOLDINGS, asset, account));
}

/* The accounts differ, and no guard watches them. */
static int move(struct run *run, const uint8_t *asset, const uint8_t *source, const uint8_t *target, uint64_t amount)
{
    struct p2l_books *books = run->dealings->books;
    struct p2l_books_row *from, *to;
    struct p2l_buffer *item;
    if (plain_asset(run, asset) == nullptr)
        return 0;
    if (amount == 0)
        return 1;
    if (!p2l_books_reserve(books, 2) || !p2l_books_reserve_notes(books, books->note_count + 2))
        return 0;
    from = holding_of(run, asset, source);
    to = holding_of(run, asset, target);
    if (from == nullptr || to == nullptr || from->amounts[0] < amount || to->amounts[0] + to->amounts[1] > UINT64_MAX - amount)
        return 0;
    p2l_books_note(books, from);
    p2l_books_note(books, to);
    from->amounts[0] -= amount;
    to->amounts[0] += amount;
    item = add_item(run, &run->movements, 4);
    put_bytes(run, item, asset, 16);
    put_bytes(run, item, source, 32);
    put_bytes(run, item, target, 32);
    put_uint(run, item, amount);
    return 1;
}

static int take(struct run *run, const struct p2l_evm_system_call *call, const uint8_t *asset)
{
    const uint8_t *amount = argument(call, 1, 8);
    struct allowance *allowance = call->depth == 0 ? allowance_of(run, asset) : nullptr;
    if (amount == nullptr || p2l_load64(amount) > (allowance != nullptr ? allowance->amount : 0))
        return 0;
    if (allowance != nullptr)
        allowance->amount -= p2l_load64(amount);
    return move(run, asset, run->call->by, run->call->program, p2l_load64(amount));
}

static int pay(struct run *run, const struct p2l_evm_system_call *call, const uint8_t *asset)
{
    const uint8_t *address = argument(call, 1, ADDRESS), *amount = argument(call, 2, 8), *target;
    if (address == nullptr || amount == nullptr)
        return 0;
    target = unguarded_account_at(run->state, address);
    return target != nullptr && memcmp(target, run->call->program, 32) != 0 &&
           move(run, asset, run->call->program, target, p2l_load64(amount));
}

/* The functions that return a number. */
static int read_number(struct run *run, const struct p2l_evm_system_call *call, int32_t selector, const uint8_t *name,
                       uint64_t *number)
{
    const struct p2l_asset *asset;
    if (selector == SYSTEM_ALLOWANCE) {
        const struct allowance *allowance = call->depth == 0 ? allowance_of(run, name) : nullptr;
        *number = allowance != nullptr ? allowance->amount : 0;
        return 1;
    }
    asset = plain_asset(run, name);
    if (asset != nullptr && selector == SYSTEM_DECIMALS) {
        struct p2l_reader reader = p2l_reader_over(asset->row);
        uint64_t flags, kind;
        return p2l_read_versioned(&reader, 8) && p2l_read_uint(&reader, &flags) && p2l_read_uint(&reader, &kind) &&
               p2l_read_uint(&reader, number);
    }
    if (asset != nullptr && selector == SYSTEM_HOLDING && p2l_books_reserve(run->dealings->books, 1)) {
        const struct p2l_books_row *holding = holding_of(run, name, run->call->program);
        *number = holding != nullptr ? holding->amounts[0] : 0;
        return holding != nullptr;
    }
    return 0;
}

/* The host. Only the called program has code here, so it owns every slot and event, and makes every system call. -- */

static int host_account(void *context, const uint8_t *address, struct p2l_evm_account *account)
{
    static const uint8_t SYSTEM_CODE[1] = {0xfe};
    struct run *run = context;
    uint8_t key[KEY], file[32] = {PROGRAM_CODE_FILE};
    struct p2l_span row;
    struct p2l_reader reader;
    *account = (struct p2l_evm_account){.code = {SYSTEM_CODE, 0}};
    if (memcmp(address, SYSTEM_ADDRESS, ADDRESS) == 0) {
        account->code.size = sizeof SYSTEM_CODE;
        return 0;
    }
    if (memcmp(address, run->call->program, ADDRESS) != 0)
        return is_program_at(run->state, address) ? ABANDON : 0;
    if (!p2l_state_get(run->state, PROGRAMS, key_of(run, key, PROGRAM_FILE, file), &row))
        return ABANDON;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 2) || !p2l_read_binary(&reader, 1, row.size, &account->code.data))
        return ABANDON;
    account->code.size = (size_t)(reader.data + reader.position - account->code.data);
    return 0;
}

static int host_load(void *context, const uint8_t *address, const uint8_t *slot, uint8_t *value)
{
    struct run *run = context;
    uint8_t key[KEY], load[ADDRESS + 64];
    struct p2l_span row;
    memset(value, 0, 32);
    if (p2l_state_get(run->state, PROGRAMS, key_of(run, key, PROGRAM_SLOT, slot), &row)) {
        if (row.size != sizeof SLOT_HEAD + 32 || memcmp(row.data, SLOT_HEAD, sizeof SLOT_HEAD) != 0)
            return ABANDON;
        memcpy(value, row.data + sizeof SLOT_HEAD, 32);
    }
    memcpy(load, address, ADDRESS);
    memcpy(load + ADDRESS, slot, 32);
    memcpy(load + ADDRESS + 32, value, 32);
    run->loads.count++;
    put_bytes(run, &run->loads.items, load, sizeof load);
    return 0;
}

static int host_system(void *context, struct p2l_evm_system_call *call)
{
    struct run *run = context;
    const uint8_t *asset = argument(call, 0, 32); /* the first argument of all five functions */
    struct p2l_buffer *item;
    uint64_t number;
    int32_t selector;
    if (asset == nullptr || memcmp(asset + 16, ZERO, 16) != 0)
        return ABANDON;
    selector = (int32_t)p2l_load32(call->data.data);
    if (selector == SYSTEM_TAKE || selector == SYSTEM_PAY) {
        if (call->is_static || !(selector == SYSTEM_TAKE ? take : pay)(run, call, asset))
            return ABANDON;
        call->gas_used = PROGRAM_MOVE_GAS;
        call->output = (struct p2l_span){run->answer, 0};
    } else {
        if (!read_number(run, call, selector, asset, &number))
            return ABANDON;
        p2l_store64(run->answer + 24, number);
        call->gas_used = PROGRAM_READ_GAS;
        call->output = (struct p2l_span){run->answer, 32};
    }
    if (call->gas_used > (uint64_t)call->gas)
        return ABANDON;
    call->has_succeeded = 1;
    item = add_item(run, &run->answers, 2);
    put_uint(run, item, call->gas_used);
    put_bytes(run, item, call->output.data, call->output.size);
    return 0;
}

static int host_undo(void *context, size_t count)
{
    (void)context, (void)count;
    return ABANDON;
}

static int report_log(void *context, const uint8_t *address, struct p2l_span topics, struct p2l_span data)
{
    struct run *run = context;
    struct p2l_buffer *item;
    (void)address;
    run->event_bytes += 32 + topics.size + data.size;
    if (run->events.count == PROGRAM_MAX_EVENTS || run->event_bytes > PROGRAM_MAX_EVENT_BYTES)
        return ABANDON;
    item = add_item(run, &run->events, 3);
    put_bytes(run, item, run->call->program, 32);
    put_array(run, item, topics.size / 32);
    for (size_t at = 0; at < topics.size; at += 32)
        put_bytes(run, item, topics.data + at, 32);
    put_bytes(run, item, data.data, data.size);
    return 0;
}

static int report_storage(void *context, const uint8_t *address, const uint8_t *slot, const uint8_t *value)
{
    struct run *run = context;
    struct p2l_journal *journal = &run->dealings->journal;
    uint8_t key[KEY], row[sizeof SLOT_HEAD + 32];
    struct p2l_span before;
    (void)address;
    run->growth -= p2l_state_get(run->state, PROGRAMS, key_of(run, key, PROGRAM_SLOT, slot), &before) != 0;
    if (memcmp(value, ZERO, 32) == 0)
        return p2l_journal_delete(journal, PROGRAMS, key) ? 0 : ABANDON;
    run->growth++;
    memcpy(row, SLOT_HEAD, sizeof SLOT_HEAD);
    memcpy(row + sizeof SLOT_HEAD, value, 32);
    return p2l_journal_put(journal, PROGRAMS, key, row, sizeof row) ? 0 : ABANDON;
}

static int report_balance(void *context, const uint8_t *address, const uint8_t *balance)
{
    (void)context, (void)address, (void)balance;
    return ABANDON; /* All balances are zero on the ledger. */
}

/* A ReplayRow of version 3, with one run. */
static int write_receipt(struct run *run, const struct p2l_evm_end *end, uint64_t gas_used)
{
    static const char RETURNED[] = "\xa8returned";
    struct p2l_buffer *row = &run->row;
    const int hashes_output =
        end->output.size > PROGRAM_MAX_STORED_OUTPUT && run->dealings->rules_version >= GATE_RECEIPTS_PROVE_RESULTS;
    const int has_hash = run->events.count > 0 || hashes_output;
    uint8_t hash[32] = {0};
    row->size = 0;
    put_list(run, row, &run->events);
    if (hashes_output)
        put(run, row, end->output.data, end->output.size);
    if (has_hash && !run->lacks_memory)
        p2l_sha256_many(&(struct p2l_span){row->bytes, row->size}, 1, hash);
    row->size = 0;
    put_array(run, row, 6);
    put_uint(run, row, 3);
    put_uint(run, row, run->dealings->height);
    put(run, row, "\0\0\xa0", 3); /* ok, operation 0, no rule */
    put_array(run, row, 1);
    put_array(run, row, 6);
    put(run, row, RETURNED, sizeof RETURNED - 1);
    put_uint(run, row, gas_used);
    put_uint(run, row, end->pc);
    put_bytes(run, row, end->output.data,
              end->output.size < PROGRAM_MAX_STORED_OUTPUT ? end->output.size : PROGRAM_MAX_STORED_OUTPUT);
    put_uint(run, row, end->output.size);
    put_bytes(run, row, hash, has_hash ? sizeof hash : 0);
    return !run->lacks_memory && p2l_journal_put(&run->dealings->journal, REPLAY, run->replay_key, row->bytes, row->size);
}

/* The format is that of market/features/programs/bulk.py. */
static void record(struct run *run, const struct p2l_evm_end *end, uint64_t gas_used)
{
    struct p2l_buffer *records = &run->calls->records;
    const size_t start = records->size;
    put(run, records, ZERO, 8);
    put_array(run, records, 11);
    put_bytes(run, records, run->call->program, 32);
    put_bytes(run, records, run->call->by, 32);
    put_bytes(run, records, run->call->data.data, run->call->data.size);
    put_uint(run, records, run->call->gas);
    put_uint(run, records, gas_used);
    put_uint(run, records, end->pc);
    put_bytes(run, records, end->output.data, end->output.size);
    put_list(run, records, &run->events);
    put_list(run, records, &run->loads);
    put_list(run, records, &run->answers);
    put_list(run, records, &run->movements);
    if (run->lacks_memory)
        return;
    p2l_store32(records->bytes + start, run->dealings->journal.transaction);
    p2l_store32(records->bytes + start + 4, (uint32_t)(records->size - start - 8));
}

static int report_end(void *context, const struct p2l_evm_end *end)
{
    struct run *run = context;
    const uint64_t gas_used = run->call->gas - (uint64_t)end->gas_left;
    run->used_slots += (uint64_t)run->growth;
    if (end->status != PROGRAM_RETURNED || end->output.size > PROGRAM_MAX_DATA_BYTES || run->used_slots > run->slots ||
        (run->growth != 0 && !write_program(run)) || !write_receipt(run, end, gas_used))
        return ABANDON;
    /* Only a lack of memory can follow, which ends the whole execution. */
    record(run, end, gas_used);
    if (run->event_bytes > 0)
        count_event_bytes(run);
    run->calls->count++;
    run->calls->used += gas_used;
    return run->lacks_memory ? ABANDON : 0;
}

int p2l_call_run(struct p2l_dealings *dealings, struct p2l_calls *calls, const struct p2l_call *call,
                 const uint8_t replay_key[40])
{
    struct run run = {
        .dealings = dealings, .state = dealings->journal.state, .calls = calls, .call = call, .replay_key = replay_key};
    const struct p2l_evm_host host = {&run,       host_account,   host_load,      host_system, host_undo,
                                      report_log, report_storage, report_balance, report_end};
    struct p2l_evm_message message = {.data = call->data, .has_system = 1, .seed = dealings->books->secret};
    int status;

    message.gas = (int64_t)call->gas - PROGRAM_CALL_GAS - PROGRAM_BYTE_GAS * (int64_t)call->data.size;
    if (message.gas < 0 || p2l_state_width(run.state, PROGRAMS) != KEY || p2l_state_count(run.state, PERMISSIONS) > 0 ||
        !read_program(&run) || !read_allowances(&run) || is_program_at(run.state, call->by))
        return 0;
    if (event_bytes_in(calls->emitted_before.data, calls->emitted_before.size, run.party) +
            event_bytes_in(calls->emitted.bytes, calls->emitted.size, run.party) >= PROGRAM_MAX_EVENT_BYTES_PER_PARTY)
        return 0;
    p2l_store64(message.environment[P2L_EVM_TIMESTAMP] + 24, dealings->time_ms / 1000);
    p2l_store64(message.environment[P2L_EVM_NUMBER] + 24, dealings->height);
    p2l_store64(message.environment[P2L_EVM_CHAIN_ID] + 24, calls->chain_id);
    memcpy(message.sender, call->by, ADDRESS);
    memcpy(message.target, call->program, ADDRESS);
    status = p2l_evm_run(&host, &message);
    free(run.events.items.bytes);
    free(run.loads.items.bytes);
    free(run.answers.items.bytes);
    free(run.movements.items.bytes);
    free(run.row.bytes);
    return status == P2L_OK;
}
