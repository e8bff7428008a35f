/* The write-back cache of a bulk execution; see books.h. */

#include "state/books.h"

#include "allocator.h"
#include "messagepack.h"

#include <stdlib.h>

static size_t row_width(unsigned table)
{
    switch (table) {
    case HOLDINGS:
    case HOLDER_SUMS:
        return 48;
    case LOCKS:
        return 80;
    default:
        return 32;
    }
}

static int amounts_of(unsigned table)
{
    return table == HOLDINGS || table == HOLDER_SUMS ? 2 : 1;
}

int p2l_books_reserve(struct p2l_books *books, size_t more)
{
    size_t capacity = books->capacity > 0 ? books->capacity : 128, slot_count;
    void *memory;
    if (books->count + more <= books->capacity)
        return 1;
    while (capacity < books->count + more)
        capacity *= 2;
    memory = p2l_reallocate(books->rows, capacity * sizeof *books->rows);
    if (memory == nullptr)
        return 0;
    books->rows = memory;
    slot_count = 2 * capacity; /* of which at most half are taken */
    memory = p2l_allocate(slot_count * sizeof *books->slots);
    if (memory == nullptr)
        return 0;
    free(books->slots);
    books->slots = memory;
    memset(books->slots, 0, slot_count * sizeof *books->slots);
    books->slot_count = slot_count;
    books->capacity = capacity;
    for (size_t i = 0; i < books->count; i++) {
        size_t slot = books->rows[i].print & (slot_count - 1);
        while (books->slots[slot] != 0)
            slot = (slot + 1) & (slot_count - 1);
        books->slots[slot] = (uint32_t)i + 1;
    }
    return 1;
}

int p2l_books_reserve_notes(struct p2l_books *books, size_t count)
{
    void *memory;
    if (count <= books->note_capacity)
        return 1;
    memory = p2l_reallocate(books->notes, count * sizeof *books->notes);
    if (memory == nullptr)
        return 0;
    books->notes = memory;
    books->note_capacity = count;
    return 1;
}

uint32_t p2l_books_row(struct p2l_books *books, unsigned table, const uint8_t *asset, const uint8_t *account,
                       const uint8_t *controller)
{
    uint8_t key[80];
    size_t width = row_width(table), slot;
    struct p2l_books_row *row;
    uint64_t print;

    if (width == 32) {
        memcpy(key, account, 32);
    } else {
        memcpy(key, asset, 16);
        memcpy(key + 16, account, 32);
    }
    if (table == LOCKS)
        memcpy(key + 48, controller, 32);
    print = p2l_key_print(books->secret, key, width);
    for (slot = print & (books->slot_count - 1); books->slots[slot] != 0; slot = (slot + 1) & (books->slot_count - 1)) {
        row = &books->rows[books->slots[slot] - 1];
        if (row->print == print && row->table == table && memcmp(row->key, key, width) == 0)
            return books->slots[slot] - 1;
    }
    row = &books->rows[books->count];
    row->amounts[0] = row->amounts[1] = 0;
    row->print = print;
    row->value.data = nullptr;
    row->table = (uint8_t)table;
    row->read = row->changed = 0;
    memcpy(row->key, key, width);
    books->slots[slot] = (uint32_t)++books->count;
    books->counts[table]++;
    return (uint32_t)books->count - 1;
}

uint32_t p2l_books_find(struct p2l_books *books, const struct p2l_state *state, unsigned table, const uint8_t *asset,
                        const uint8_t *account)
{
    size_t known = books->count;
    uint32_t number = p2l_books_row(books, table, asset, account, nullptr);
    struct p2l_books_row *row = &books->rows[number];
    if (books->count > known && !p2l_state_get(state, table, row->key, &row->value))
        row->value.data = nullptr;
    return number;
}

struct p2l_books_row *p2l_books_read(struct p2l_books *books, uint32_t number)
{
    struct p2l_books_row *row = &books->rows[number];
    if (!row->read) {
        if (row->value.data != nullptr) {
            struct p2l_reader reader = p2l_reader_over(row->value);
            int amounts = amounts_of(row->table);
            if (!p2l_read_versioned(&reader, 1 + (uint64_t)amounts))
                return nullptr;
            for (int i = 0; i < amounts; i++)
                if (!p2l_read_uint(&reader, &row->amounts[i]))
                    return nullptr;
            /* No state that grew by the rules breaks this sum; one that does is not for the bulk path. */
            if (reader.position != reader.end || row->amounts[0] > UINT64_MAX - row->amounts[1])
                return nullptr;
        }
        row->read = 1;
    }
    return row;
}

/* The changed rows of one table. Those that were there and still are change together; those that came or went are put
 * or deleted one by one. changes, values: room for all rows of the books. */
enum { VALUE_MAX = 2 + 2 * 9 };
static int rows_write(const struct p2l_books *books, struct p2l_state *state, unsigned table,
                      struct p2l_change *changes, uint8_t (*values)[VALUE_MAX])
{
    const int amounts = amounts_of(table);
    size_t count = 0;
    int status = P2L_OK, found;

    for (size_t i = 0; i < books->count && status == P2L_OK; i++) {
        const struct p2l_books_row *row = &books->rows[i];
        uint8_t *value = values[count];
        size_t size = 2;
        if (row->table != table || !row->changed)
            continue;
        if (row->amounts[0] == 0 && row->amounts[1] == 0) {
            if (row->value.data != nullptr)
                status = p2l_state_delete(state, table, row->key, &found);
            continue;
        }
        value[0] = (uint8_t)(0x91 + amounts);
        value[1] = 1;
        for (int k = 0; k < amounts; k++)
            size += p2l_write_uint(value + size, row->amounts[k]);
        if (row->value.data == nullptr)
            status = p2l_state_put(state, table, row->key, value, size);
        else
            changes[count++] = (struct p2l_change){row->key, value, size};
    }
    return status == P2L_OK ? p2l_state_change(state, table, changes, count) : status;
}

int p2l_books_write(const struct p2l_books *books, struct p2l_state *state)
{
    static const unsigned TABLES[] = {HOLDINGS, LOCKS, NATIVE, HOLDER_SUMS};
    size_t count = books->count;
    struct p2l_change *changes = p2l_allocate(count * sizeof *changes + 1);
    uint8_t (*values)[VALUE_MAX] = p2l_allocate(count * sizeof *values + 1);
    int status = changes != nullptr && values != nullptr ? P2L_OK : P2L_NO_MEMORY;

    for (size_t i = 0; i < sizeof TABLES / sizeof *TABLES && status == P2L_OK; i++)
        if (books->counts[TABLES[i]] > 0)
            status = rows_write(books, state, TABLES[i], changes, values);
    free(changes);
    free(values);
    return status;
}

void p2l_books_free(struct p2l_books *books)
{
    free(books->rows);
    free(books->slots);
    free(books->notes);
}

/* The slot of a key: that of its row, or the empty one where it belongs. Half of an id tells it from all others. */
static uint32_t *memory_slot(const struct p2l_memory *memory, const uint8_t key[40])
{
    size_t slot = p2l_key_print(memory->secret, key + 8, 16) & (memory->slot_count - 1);
    while (memory->slots[slot] != 0 && memcmp(memory->rows[memory->slots[slot] - 1].key, key, 40) != 0)
        slot = (slot + 1) & (memory->slot_count - 1);
    return &memory->slots[slot];
}

int p2l_memory_reserve(struct p2l_memory *memory, size_t more)
{
    size_t capacity = memory->capacity > 0 ? memory->capacity : 64;
    void *fresh;
    if (memory->count + more <= memory->capacity)
        return 1;
    while (capacity < memory->count + more)
        capacity *= 2;
    fresh = p2l_reallocate(memory->rows, capacity * sizeof *memory->rows);
    if (fresh == nullptr)
        return 0;
    memory->rows = fresh;
    fresh = p2l_allocate(2 * capacity * sizeof *memory->slots);
    if (fresh == nullptr)
        return 0;
    free(memory->slots);
    memory->slots = fresh;
    memory->slot_count = 2 * capacity;
    memset(memory->slots, 0, memory->slot_count * sizeof *memory->slots);
    memory->capacity = capacity;
    for (size_t i = 0; i < memory->count; i++)
        *memory_slot(memory, memory->rows[i].key) = (uint32_t)i + 1;
    return 1;
}

int p2l_memory_holds(const struct p2l_memory *memory, const uint8_t key[40])
{
    return *memory_slot(memory, key) != 0;
}

void p2l_memory_add(struct p2l_memory *memory, const uint8_t key[40], uint64_t height, int reason, uint32_t operation)
{
    struct p2l_remembered *row = &memory->rows[memory->count];
    size_t size = 2;
    memcpy(row->key, key, 40);
    row->value[0] = 0x94;
    row->value[1] = 1;
    size += p2l_write_uint(row->value + size, height);
    size += p2l_write_uint(row->value + size, (uint64_t)reason);
    size += p2l_write_uint(row->value + size, operation);
    row->size = (uint8_t)size;
    *memory_slot(memory, key) = (uint32_t)++memory->count;
}

void p2l_memory_add_written(struct p2l_memory *memory, const uint8_t key[40])
{
    p2l_memory_add(memory, key, 0, 0, 0);
    memory->rows[memory->count - 1].size = 0;
}

/* A row with the name of a rule has version 2, and one field more. */
int p2l_memory_name_last(struct p2l_memory *memory, struct p2l_state *state, const char *rule, size_t length)
{
    struct p2l_remembered *row = &memory->rows[memory->count - 1];
    uint8_t value[sizeof row->value + 2 + P2L_RULE_NAME_MAX] = {0x95, 2};
    size_t size = row->size;
    memcpy(value + 2, row->value + 2, size - 2);
    if (length >= 32)
        value[size++] = 0xd9;
    value[size++] = (uint8_t)(length >= 32 ? length : 0xa0 + length);
    memcpy(value + size, rule, length);
    row->size = 0;
    return p2l_state_put(state, REPLAY, row->key, value, size + length);
}

int p2l_memory_write(const struct p2l_memory *memory, struct p2l_state *state)
{
    struct p2l_change *rows;
    size_t count = 0;
    int status;
    if (memory->count == 0)
        return P2L_OK;
    rows = p2l_allocate(memory->count * sizeof *rows);
    if (rows == nullptr)
        return P2L_NO_MEMORY;
    for (size_t i = 0; i < memory->count; i++) {
        const struct p2l_remembered *row = &memory->rows[i];
        if (row->size > 0)
            rows[count++] = (struct p2l_change){row->key, row->value, row->size};
    }
    status = p2l_state_insert_all(state, REPLAY, rows, count);
    free(rows);
    return status;
}

void p2l_memory_free(struct p2l_memory *memory)
{
    free(memory->rows);
    free(memory->slots);
}
