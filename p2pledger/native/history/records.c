/* Makes, merges and searches packed records; see records.h. */

#include "history/records.h"

#include "state/trade_rows.h"

#include <stdlib.h>

static void put_head(struct p2l_out *out, struct p2l_span key, uint64_t height, size_t stored_size)
{
    uint8_t head[P2L_RECORD_OVERHEAD + 255] = {(uint8_t)key.size};
    p2l_store32(head + 1, (uint32_t)stored_size);
    memcpy(head + P2L_RECORD_HEAD, key.data, key.size);
    p2l_store64(head + P2L_RECORD_HEAD + key.size, height);
    p2l_out_put(out, head, P2L_RECORD_OVERHEAD + key.size);
}

static inline int compare_keys(struct p2l_span one, struct p2l_span other)
{
    const int order = memcmp(one.data, other.data, one.size < other.size ? one.size : other.size);
    return order != 0 ? order : (one.size > other.size) - (one.size < other.size);
}

/* Making -------------------------------------------------------------------------------------------------------- */

int p2l_records_of_changes(const struct p2l_state *before, const struct p2l_state *after, unsigned table, int is_view,
                           uint64_t height, const uint8_t skipped[256], struct p2l_out *out)
{
    struct p2l_trade_changes *trades = is_view ? p2l_trade_changes_open(before, after, table, nullptr) : nullptr;
    struct p2l_cursor old, new;
    struct p2l_span key, was, is;
    if (is_view && trades == nullptr)
        return P2L_NO_MEMORY;
    p2l_cursor_open(&old, before, table, nullptr, 0, nullptr);
    p2l_cursor_open(&new, after, table, nullptr, 0, nullptr);
    while (is_view ? p2l_trade_changes_next(trades, &key, &was, &is) : p2l_cursors_differ(&old, &new, &key, &was, &is))
        if (!skipped[key.data[0]]) {
            put_head(out, key, height, is.data != nullptr ? is.size + 1 : 0);
            p2l_out_put(out, is.data, is.size);
        } else if (!is_view) { /* The other rows of a skipped kind are not compared. */
            uint8_t last[P2L_KEY_WIDTH_MAX];
            memset(last, 255, sizeof last);
            last[0] = key.data[0];
            p2l_cursor_open(&old, before, table, nullptr, 0, last);
            p2l_cursor_open(&new, after, table, nullptr, 0, last);
        }
    p2l_trade_changes_close(trades);
    return P2L_OK;
}

int p2l_records_of_subtrees(const struct p2l_state *state, unsigned table, uint64_t height, struct p2l_span records,
                            struct p2l_out *out)
{
    uint8_t is_wanted[256], hash[32];
    struct p2l_record record;
    int status;
    memset(is_wanted, records.size == 0, sizeof is_wanted);
    while ((status = p2l_record_next(&records, &record)) > 0)
        if (record.key.size > 0)
            is_wanted[record.key.data[0]] = 1;
    for (unsigned first = 0; first < 256; first++)
        if (is_wanted[first]) {
            const uint8_t key[2] = {(uint8_t)table, (uint8_t)first};
            p2l_state_prefix_root(state, table, key + 1, 1, hash);
            put_head(out, (struct p2l_span){key, 2}, height, sizeof hash + 1);
            p2l_out_put(out, hash, sizeof hash);
        }
    return status < 0 ? P2L_MALFORMED : P2L_OK;
}

static int compare_postings(const void *one, const void *other)
{
    return memcmp(one, other, P2L_POSTING);
}

int p2l_records_of_postings(uint8_t *postings, size_t count, uint64_t height, struct p2l_out *out)
{
    qsort(postings, count, P2L_POSTING, compare_postings);
    for (size_t first = 0, end; first < count; first = end) {
        const uint8_t *key = postings + first * P2L_POSTING;
        if (key[P2L_POSTING_KEY] > P2L_POSTING_KEY)
            return P2L_MALFORMED;
        for (end = first + 1; end < count && memcmp(key, postings + end * P2L_POSTING, P2L_POSTING_KEY + 1) == 0;)
            end++;
        put_head(out, (struct p2l_span){key, key[P2L_POSTING_KEY]}, height, 4 * (end - first) + 1);
        for (size_t i = first; i < end; i++)
            p2l_out_put(out, postings + (i + 1) * P2L_POSTING - 4, 4);
    }
    return P2L_OK;
}

/* Merging and searching ----------------------------------------------------------------------------------------- */

static inline int precedes(const struct p2l_merging *one, const struct p2l_merging *other)
{
    const int order = compare_keys(one->record.key, other->record.key);
    return order != 0 ? order < 0 : one->record.height < other->record.height;
}

static void sift_down(struct p2l_merging **heap, size_t count, size_t at)
{
    struct p2l_merging *moving = heap[at];
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && precedes(heap[child + 1], heap[child]);
        if (!precedes(heap[child], moving))
            break;
        heap[at] = heap[child];
    }
    heap[at] = moving;
}

/* Goes to the part's next selected record, with the result of p2l_record_next. */
static inline int advance(struct p2l_merging *part, const struct p2l_selection *selection, int has_started)
{
    int status;
    while ((status = p2l_record_next(&part->rest, &part->record)) > 0) {
        if (!has_started && compare_keys(part->record.key, selection->start) < 0)
            continue;
        if (compare_keys(part->record.key, selection->end) >= 0)
            return 0;
        if (part->record.height >= selection->first && part->record.height <= selection->last)
            break;
    }
    return status;
}

int p2l_records_merge(struct p2l_merging *parts, struct p2l_merging **heap, size_t count,
                      const struct p2l_selection *selection, struct p2l_out *out)
{
    size_t open = 0;
    int status;
    for (size_t i = 0; i < count; i++) {
        if ((status = advance(&parts[i], selection, 0)) < 0)
            return P2L_MALFORMED;
        if (status > 0)
            heap[open++] = &parts[i];
    }
    for (size_t at = open / 2; at-- > 0;)
        sift_down(heap, open, at);
    for (uint64_t written = 0; open > 0 && written < selection->limit;) {
        const struct p2l_record record = heap[0]->record;
        if ((status = advance(heap[0], selection, 1)) < 0)
            return P2L_MALFORMED;
        if (status == 0)
            heap[0] = heap[--open];
        if (open > 0) {
            sift_down(heap, open, 0);
            if ((selection->versions != P2L_ALL_VERSIONS || heap[0]->record.height == record.height) &&
                compare_keys(heap[0]->record.key, record.key) == 0)
                continue;
        }
        if (selection->versions != P2L_CURRENT_ROWS || record.value.data != nullptr) {
            p2l_out_put(out, record.whole.data, record.whole.size);
            written++;
        }
    }
    return P2L_OK;
}

int p2l_records_find(struct p2l_span records, struct p2l_span key, uint64_t height, struct p2l_record *found)
{
    struct p2l_record record;
    int status;
    memset(found, 0, sizeof *found);
    while ((status = p2l_record_next(&records, &record)) > 0) {
        const int order = compare_keys(record.key, key);
        if (order > 0 || (order == 0 && record.height > height))
            break;
        if (order == 0)
            *found = record;
    }
    return status < 0 ? P2L_MALFORMED : P2L_OK;
}

/* Filters and places -------------------------------------------------------------------------------------------- */

/* The 4 bits of a key; *at is the offset of their word. */
static uint64_t filter_bits(struct p2l_span key, size_t filter_size, size_t *at)
{
    uint8_t padded[32] = {0};
    uint64_t hash = 0, bits = 0;
    memcpy(padded, key.data, key.size < sizeof padded ? key.size : sizeof padded);
    for (size_t i = 0; i < sizeof padded; i += 8) {
        hash = (hash ^ p2l_load64(padded + i)) * UINT64_C(0x9e3779b97f4a7c15);
        hash ^= hash >> 32;
    }
    hash *= UINT64_C(0x9e3779b97f4a7c15);
    *at = 8 * (size_t)((hash >> 32) % (filter_size / 8));
    for (unsigned shift = 8; shift < 32; shift += 6)
        bits |= UINT64_C(1) << (hash >> shift & 63);
    return bits;
}

int p2l_filter_add(uint8_t *filter, size_t size, struct p2l_span records)
{
    struct p2l_record record;
    size_t at;
    int status;
    while ((status = p2l_record_next(&records, &record)) > 0) {
        const uint64_t bits = filter_bits(record.key, size, &at);
        p2l_store64(filter + at, p2l_load64(filter + at) | bits);
    }
    return status < 0 ? P2L_MALFORMED : P2L_OK;
}

int p2l_filter_has(struct p2l_span filter, struct p2l_span key)
{
    size_t at;
    const uint64_t bits = filter_bits(key, filter.size, &at);
    return (p2l_load64(filter.data + at) & bits) == bits;
}

static int compare_places(const void *one, const void *other)
{
    const uint64_t left = p2l_load64(one), right = p2l_load64(other);
    return left != right ? (left > right) - (left < right) : memcmp(one, other, P2L_PLACE);
}

void p2l_places_sort(uint8_t *places, size_t count)
{
    qsort(places, count, P2L_PLACE, compare_places);
}
