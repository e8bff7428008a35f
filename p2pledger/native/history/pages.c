/* Compresses records into pages of a given size, and expands them; see records.h.
 *
 * Records consist of identifiers, which repeat but are random, and of padding. So matches gain nearly everything, and entropy
 * coding, which takes most of zlib's time, little. Unlike a library, this stops at the record that fills a page. */

#include "history/records.h"

enum { MIN_MATCH = 4, MAX_DISTANCE = 65535, HASH_BITS = 12, IN_TOKEN = 15 };

static inline uint32_t word_at(const uint8_t *bytes)
{
    return (uint32_t)bytes[0] | (uint32_t)bytes[1] << 8 | (uint32_t)bytes[2] << 16 | (uint32_t)bytes[3] << 24;
}

static inline void put_byte(struct p2l_out *out, size_t value)
{
    if (out->size < out->room)
        out->data[out->size] = (uint8_t)value;
    out->size++;
}

static inline void put_rest_of_length(struct p2l_out *out, size_t length)
{
    if (length < IN_TOKEN)
        return;
    for (length -= IN_TOKEN; length >= 255; length -= 255)
        put_byte(out, 255);
    put_byte(out, length);
}

static inline void put_literals(struct p2l_out *out, const uint8_t *literals, size_t count, size_t match)
{
    put_byte(out, (count < IN_TOKEN ? count : IN_TOKEN) << 4 | (match < IN_TOKEN ? match : IN_TOKEN));
    put_rest_of_length(out, count);
    p2l_out_put(out, literals, count);
}

size_t p2l_page_compress(struct p2l_span records, size_t limit, struct p2l_out *page)
{
    const uint8_t *data = records.data;
    uint32_t seen[1 << HASH_BITS] = {0}; /* positions, from 1 */
    size_t at = 0, anchor = 0, done = 0;  /* the literals begin at the anchor; the accepted records end at `done` */
    struct p2l_record record;
    page->size = 4;
    while (p2l_record_next(&records, &record) > 0) {
        const size_t end = done + record.whole.size, size_before = page->size, anchor_before = anchor;
        if (done > 0 && end > P2L_PAGE_RECORDS)
            break;
        while (at + MIN_MATCH <= end) {
            const uint32_t word = word_at(data + at);
            uint32_t *slot = &seen[(uint32_t)(word * UINT32_C(2654435761)) >> (32 - HASH_BITS)];
            const size_t distance = at + 1 - *slot;
            size_t start = at;
            *slot = (uint32_t)at + 1;
            if (distance > at || distance > MAX_DISTANCE || word_at(data + at - distance) != word) {
                at++;
                continue;
            }
            while (start > anchor && start > distance && data[start - 1] == data[start - 1 - distance])
                start--;
            for (at += MIN_MATCH; at + 8 <= end && memcmp(data + at, data + at - distance, 8) == 0;)
                at += 8;
            while (at < end && data[at] == data[at - distance])
                at++;
            put_literals(page, data + anchor, start - anchor, at - start - MIN_MATCH);
            put_byte(page, distance & 255);
            put_byte(page, distance >> 8);
            put_rest_of_length(page, at - start - MIN_MATCH);
            anchor = at;
        }
        if (done > 0 && page->size + 2 + (end - anchor) + (end - anchor) / 255 > limit) {
            page->size = size_before;
            anchor = anchor_before;
            break;
        }
        done = end;
    }
    put_literals(page, data + anchor, done - anchor, 0);
    if (page->room >= 4)
        p2l_store32(page->data, (uint32_t)done);
    return done;
}

static inline int read_rest_of_length(struct p2l_span page, size_t *at, size_t *length)
{
    if (*length == IN_TOKEN)
        do {
            if (*at == page.size)
                return 0;
            *length += page.data[*at];
        } while (page.data[(*at)++] == 255);
    return 1;
}

int p2l_page_expand(struct p2l_span page, uint8_t *records, size_t size)
{
    for (size_t at = 4, done = 0; at < page.size;) {
        size_t count = page.data[at] >> 4, match = page.data[at] & IN_TOKEN, distance;
        at++;
        if (!read_rest_of_length(page, &at, &count) || count > page.size - at || count > size - done)
            break;
        /* A copy of a fixed size needs no call. Its surplus is overwritten later. */
        if (count <= 16 && page.size - at >= 16 && size - done >= 16)
            memcpy(records + done, page.data + at, 16);
        else
            memcpy(records + done, page.data + at, count);
        at += count;
        done += count;
        if (at == page.size)
            return done == size ? P2L_OK : P2L_MALFORMED;
        if (page.size - at < 2)
            break;
        distance = page.data[at] | (size_t)page.data[at + 1] << 8;
        at += 2;
        if (!read_rest_of_length(page, &at, &match) || distance == 0 || distance > done || match + MIN_MATCH > size - done)
            break;
        match += MIN_MATCH;
        if (distance >= 16 && size - done >= match + 16)
            for (size_t i = done; i < done + match; i += 16)
                memcpy(records + i, records + i - distance, 16);
        else
            for (size_t i = done; i < done + match; i++)
                records[i] = records[i - distance];
        done += match;
    }
    return P2L_MALFORMED;
}
