/* Packed sets; see packed.h. */

#include "state/packed.h"

#include "messagepack.h"

enum { PAGE_MAX = (PACKED_MAX_ENTRIES + 1) * P2L_PACKED_ENTRY_MAX };

/* The page of a key, and the range of its entry; empty where it would stand. */
struct position {
    uint8_t page[P2L_PACKED_KEY];
    struct p2l_span entries;
    size_t start, end;
};

static void page_key(const struct p2l_packed *set, const uint8_t *bound, uint8_t end, uint8_t key[P2L_PACKED_KEY])
{
    P2L_ASSERT(set->prefix.size + set->key_width < P2L_PACKED_KEY);
    memset(key, 0, P2L_PACKED_KEY);
    memcpy(key, set->prefix.data, set->prefix.size);
    memcpy(key + set->prefix.size, bound, set->key_width);
    key[set->prefix.size + set->key_width] = end;
}

int p2l_packed_entries(const struct p2l_packed *set, struct p2l_span row, struct p2l_span *entries)
{
    const size_t width = set->key_width + set->value_width;
    struct p2l_reader reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 2) || !p2l_read_binary(&reader, 0, PACKED_MAX_ENTRIES * width, &entries->data))
        return 0;
    entries->size = (size_t)(reader.data + reader.position - entries->data);
    return entries->size % width == 0;
}

static int locate(const struct p2l_state *state, const struct p2l_packed *set, const uint8_t *key, struct position *at)
{
    const size_t width = set->key_width + set->value_width;
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    size_t low = 0, high;
    page_key(set, key, 0, at->page);
    p2l_cursor_open(&cursor, state, SHARED, set->prefix.data, set->prefix.size, at->page);
    if (!p2l_cursor_next(&cursor, &found, &row)) {
        memset(at->page + set->prefix.size, 0xff, set->key_width);
        at->page[set->prefix.size + set->key_width] = 1;
        at->entries = (struct p2l_span){key, 0};
        at->start = at->end = 0;
        return 1;
    }
    memcpy(at->page, found.data, P2L_PACKED_KEY);
    if (!p2l_packed_entries(set, row, &at->entries))
        return 0;
    for (high = at->entries.size / width; low < high;) {
        const size_t middle = (low + high) / 2;
        if (memcmp(at->entries.data + middle * width, key, set->key_width) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    at->start = at->end = low * width;
    if (at->start < at->entries.size && memcmp(at->entries.data + at->start, key, set->key_width) == 0)
        at->end += width;
    return 1;
}

int p2l_packed_write(struct p2l_state *state, const uint8_t page[P2L_PACKED_KEY], const uint8_t *entries, size_t size)
{
    uint8_t row[5 + PAGE_MAX], *out = row;
    int found;
    P2L_ASSERT(size <= PAGE_MAX);
    if (size == 0)
        return p2l_state_delete(state, SHARED, page, &found);
    *out++ = 0x92;
    *out++ = 1;
    *out++ = size > UINT8_MAX ? 0xc5 : 0xc4;
    if (size > UINT8_MAX)
        *out++ = (uint8_t)(size >> 8);
    *out++ = (uint8_t)size;
    memcpy(out, entries, size);
    return p2l_state_put(state, SHARED, page, row, (size_t)(out - row) + size);
}

int p2l_packed_find(const struct p2l_state *state, const struct p2l_packed *set, const uint8_t *key, const uint8_t **value)
{
    struct position at;
    if (!locate(state, set, key, &at))
        return -1;
    if (at.end == at.start)
        return 0;
    *value = at.entries.data + at.start + set->key_width;
    return 1;
}

int p2l_packed_add(struct p2l_state *state, const struct p2l_packed *set, const uint8_t *entry, size_t max_entries)
{
    const size_t width = set->key_width + set->value_width;
    uint8_t entries[PAGE_MAX], lower[P2L_PACKED_KEY];
    struct position at;
    size_t size, half = 0;
    if (!locate(state, set, entry, &at))
        return P2L_MALFORMED;
    memcpy(entries, at.entries.data, at.start);
    memcpy(entries + at.start, entry, width);
    memcpy(entries + at.start + width, at.entries.data + at.end, at.entries.size - at.end);
    size = at.start + width + at.entries.size - at.end;
    if (size > max_entries * width) {
        half = size / width / 2 * width;
        page_key(set, entries + half - width, 1, lower);
        if (p2l_packed_write(state, lower, entries, half) != P2L_OK)
            return P2L_NO_MEMORY;
    }
    return p2l_packed_write(state, at.page, entries + half, size - half);
}
