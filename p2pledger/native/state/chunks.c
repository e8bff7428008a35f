/* The chunks of a snapshot (ledger/snapshot.py): [table, [[key, row], ...]] in canonical MessagePack. */

#include "internal.h"
#include "messagepack.h"

/* The head of an array or of a byte string whose length has `width` bytes. */
static uint8_t *head_write(uint8_t *out, uint8_t head, size_t length, int width)
{
    *out++ = head;
    while (width-- > 0)
        *out++ = (uint8_t)(length >> 8 * width);
    return out;
}

static uint8_t *binary_write(uint8_t *out, struct p2l_span bytes)
{
    if (bytes.size < 0x100)
        out = head_write(out, 0xc4, bytes.size, 1);
    else if (bytes.size < 0x10000)
        out = head_write(out, 0xc5, bytes.size, 2);
    else
        out = head_write(out, 0xc6, bytes.size, 4);
    memcpy(out, bytes.data, bytes.size);
    return out + bytes.size;
}

size_t p2l_chunk_room(const struct p2l_state *state, unsigned table, const uint8_t *after, size_t limit)
{
    struct p2l_cursor cursor;
    struct p2l_span key, value;
    uint64_t rows, bytes;
    size_t first;
    p2l_cursor_open(&cursor, state, table, nullptr, 0, after);
    if (!p2l_cursor_next(&cursor, &key, &value))
        return 0;
    p2l_state_size(state, table, nullptr, 0, &rows, &bytes);
    bytes += (rows + 1) * P2L_CHUNK_OVERHEAD;
    first = key.size + value.size + 2 * P2L_CHUNK_OVERHEAD;
    return first > limit ? first : bytes < limit ? (size_t)bytes : limit;
}

struct p2l_span p2l_chunk_write(const struct p2l_state *state, unsigned table, const uint8_t *after, uint8_t *out,
                                size_t room, struct p2l_span *last)
{
    struct p2l_cursor cursor;
    struct p2l_span key, value;
    uint8_t *rows = out + P2L_CHUNK_OVERHEAD, *end = rows, *start;
    size_t count = 0, counted = P2L_CHUNK_OVERHEAD;
    int width;

    p2l_cursor_open(&cursor, state, table, nullptr, 0, after);
    while (p2l_cursor_next(&cursor, &key, &value)) {
        counted += key.size + value.size + P2L_CHUNK_OVERHEAD;
        if (counted > room)
            break;
        *end++ = 0x92;
        end = binary_write(binary_write(end, key), value);
        P2L_ASSERT((size_t)(end - out) <= counted);
        *last = key;
        count++;
    }
    /* The head stands directly before the rows, and its length depends on their number. */
    width = count < 16 ? 0 : count < 0x10000 ? 2 : 4;
    start = rows - 3 - width;
    start[0] = 0x92;
    start[1] = (uint8_t)table;
    head_write(start + 2, width == 0 ? (uint8_t)(0x90 | count) : width == 2 ? 0xdc : 0xdd, count, width);
    return (struct p2l_span){start, (size_t)(end - start)};
}

int p2l_chunk_add(struct p2l_state *state, struct p2l_span chunk, int keeps_rows)
{
    struct p2l_reader reader = p2l_reader_over(chunk);
    const uint8_t *last, *key, *value;
    uint64_t number, count;
    unsigned table;
    size_t width;

    if (!p2l_read_fields(&reader, 2) || !p2l_read_uint(&reader, &number) || number >= P2L_TABLES)
        return P2L_MALFORMED;
    table = (unsigned)number;
    width = p2l_state_width(state, table);
    if (width == 0 || !p2l_read_array(&reader, &count) || count == 0)
        return P2L_MALFORMED;
    for (unsigned later = table + 1; later < P2L_TABLES; later++)
        if (p2l_state_count(state, later) > 0)
            return P2L_UNSORTED;
    for (last = p2l_state_last_key(state, table); count > 0; count--, last = key) {
        if (!p2l_read_fields(&reader, 2) || !p2l_read_bytes(&reader, width, &key) ||
            !p2l_read_binary(&reader, 0, P2L_VALUE_SIZE_MAX, &value))
            return P2L_MALFORMED;
        if (last != nullptr && memcmp(key, last, width) <= 0)
            return P2L_UNSORTED;
        if (p2l_state_put(state, table, key, value, (size_t)(chunk.data + reader.position - value)) != P2L_OK)
            return P2L_NO_MEMORY;
    }
    if (reader.position != reader.end)
        return P2L_MALFORMED;
    p2l_state_hash(state); /* while the new nodes are in the caches */
    return keeps_rows ? P2L_OK : p2l_state_hollow(state, table);
}
