/* Packed records, in which the index keeps its history (records.c, pages.c). _reference/records.py describes the formats and the
 * results. Only the comparison of trades allocates. Records may come from a damaged file, so every read is bounded. */

#ifndef P2L_HISTORY_RECORDS_H
#define P2L_HISTORY_RECORDS_H

#include "internal.h"

/* An output that counts what does not fit, so that the caller can try again with enough room. */
struct p2l_out {
    uint8_t *data;
    size_t size, room;
};
static inline void p2l_out_put(struct p2l_out *out, const void *data, size_t size)
{
    if (size > 0 && out->size + size <= out->room)
        memcpy(out->data + out->size, data, size);
    out->size += size;
}

enum { P2L_RECORD_HEAD = 1 + 4, P2L_RECORD_OVERHEAD = P2L_RECORD_HEAD + 8 };
struct p2l_record {
    struct p2l_span whole, key, value; /* the data of the value is nullptr in a deletion */
    uint64_t height;
};
/* Takes the first record off `rest`. 1; 0 at the end; -1 if it is cut short. */
static inline int p2l_record_next(struct p2l_span *rest, struct p2l_record *record)
{
    size_t key_size, stored, size;
    if (rest->size < P2L_RECORD_OVERHEAD)
        return rest->size > 0 ? -1 : 0;
    key_size = rest->data[0];
    stored = p2l_load32(rest->data + 1);
    size = stored > 0 ? stored - 1 : 0;
    if (size > rest->size || key_size + P2L_RECORD_OVERHEAD > rest->size - size)
        return -1;
    record->whole = (struct p2l_span){rest->data, P2L_RECORD_OVERHEAD + key_size + size};
    record->key = (struct p2l_span){rest->data + P2L_RECORD_HEAD, key_size};
    record->height = p2l_load64(record->key.data + key_size);
    record->value = (struct p2l_span){stored > 0 ? record->key.data + key_size + 8 : nullptr, size};
    rest->data += record->whole.size;
    rest->size -= record->whole.size;
    return 1;
}

/* The rows in which a table differs between two hashed states: the stored ones, or with `is_view` those of trade_rows.h.
 * `skipped` has a flag for each first byte of a key. P2L_OK or P2L_NO_MEMORY. */
int p2l_records_of_changes(const struct p2l_state *before, const struct p2l_state *after, unsigned table, int is_view,
                           uint64_t height, const uint8_t skipped[256], struct p2l_out *out);
/* The hashes of the subtrees in which these records' keys lie; of all 256 if there are no records. */
int p2l_records_of_subtrees(const struct p2l_state *state, unsigned table, uint64_t height, struct p2l_span records,
                            struct p2l_out *out);

/* A posting: the key, padded with zeros, and its size; two numbers that order the key's postings; and the offset of an event. */
enum { P2L_POSTING_KEY = 67, P2L_POSTING = P2L_POSTING_KEY + 1 + 4 + 4 + 4 };
/* Sorts the postings in place. */
int p2l_records_of_postings(uint8_t *postings, size_t count, uint64_t height, struct p2l_out *out);

enum { P2L_ALL_VERSIONS, P2L_NEWEST_VERSIONS, P2L_CURRENT_ROWS };
struct p2l_selection {
    struct p2l_span start, end;
    uint64_t first, last, limit;
    int versions;
};
struct p2l_merging {
    struct p2l_span rest;
    struct p2l_record record;
};
/* The caller sets `rest` of each part. `heap` has room for `count` pointers. P2L_OK or P2L_MALFORMED, like those below. */
int p2l_records_merge(struct p2l_merging *parts, struct p2l_merging **heap, size_t count,
                      const struct p2l_selection *selection, struct p2l_out *out);
/* The data of found->whole is nullptr if the key has no version up to the height. */
int p2l_records_find(struct p2l_span records, struct p2l_span key, uint64_t height, struct p2l_record *found);

/* A filter has at least 8 bytes. */
int p2l_filter_add(uint8_t *filter, size_t size, struct p2l_span records);
int p2l_filter_has(struct p2l_span filter, struct p2l_span key);

enum { P2L_PLACE = 16 };
void p2l_places_sort(uint8_t *places, size_t count);

/* Compresses the first records: as many as give at most `limit` bytes and have at most P2L_PAGE_RECORDS, but at least one.
 * Returns their size, or 0 if the first is cut short. */
enum { P2L_PAGE_RECORDS = 49152 };
size_t p2l_page_compress(struct p2l_span records, size_t limit, struct p2l_out *page);
/* `size` is that in the page's first 4 bytes. */
int p2l_page_expand(struct p2l_span page, uint8_t *records, size_t size);

#endif
