/* Canonical MessagePack (docs/reference/protocol/encoding.md).
 *
 * Every read is bounded by the end; a length is compared with the bytes that are left before it is used. */

#ifndef P2L_MESSAGEPACK_H
#define P2L_MESSAGEPACK_H

#include "p2l.h"

#include <string.h>

/* A reader of canonical MessagePack. Each read returns 1, or 0 with refusal and refusal_at set. */
struct p2l_reader {
    const uint8_t *data;
    size_t position, end;
    int refusal;
    size_t refusal_at;
};

static inline struct p2l_reader p2l_reader_over(struct p2l_span span)
{
    return (struct p2l_reader){span.data, 0, span.size, 0, 0};
}

static inline int p2l_refuse(struct p2l_reader *reader, int refusal, size_t at)
{
    reader->refusal = refusal;
    reader->refusal_at = at;
    return 0;
}

/* Whether there is one more byte: the head of the next item. */
static inline int p2l_read_head(struct p2l_reader *reader, uint8_t *head)
{
    if (reader->position >= reader->end)
        return p2l_refuse(reader, P2L_TRUNCATED, reader->position);
    *head = reader->data[reader->position];
    return 1;
}

/* Refuses an item of another type by its head: `not_canonical` if that stands nowhere, else `wrong_type`. */
int p2l_refuse_type(struct p2l_reader *reader, uint8_t head);

/* The inline readers below take the shortest forms themselves, and leave the rest and all refusals to these. */
int p2l_read_any_uint(struct p2l_reader *reader, uint64_t *value);
int p2l_read_any_binary(struct p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes);
int p2l_skip_any_value(struct p2l_reader *reader, unsigned depth);

static inline int p2l_read_uint(struct p2l_reader *reader, uint64_t *value)
{
    if (reader->position >= reader->end || reader->data[reader->position] >= 0x80)
        return p2l_read_any_uint(reader, value);
    *value = reader->data[reader->position++];
    return 1;
}

/* A byte string of least .. most bytes, or of `width`. */
static inline int p2l_read_binary(struct p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
{
    const size_t at = reader->position;
    if (at + 2 <= reader->end && reader->data[at] == 0xc4) {
        const size_t size = reader->data[at + 1];
        if (size >= least && size <= most && at + 2 + size <= reader->end) {
            *bytes = reader->data + at + 2;
            reader->position = at + 2 + size;
            return 1;
        }
    }
    return p2l_read_any_binary(reader, least, most, bytes);
}

static inline int p2l_read_bytes(struct p2l_reader *reader, size_t width, const uint8_t **bytes)
{
    return p2l_read_binary(reader, width, width, bytes);
}

/* UTF-8 of least .. most bytes. */
int p2l_read_text(struct p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes);
/* The head of an array of any length, of one length, and of an object, which begins with its version. */
int p2l_read_array(struct p2l_reader *reader, uint64_t *count);
int p2l_read_fields(struct p2l_reader *reader, uint64_t count);
int p2l_read_versioned(struct p2l_reader *reader, uint64_t count);
/* Any one value, in at most `depth` nested arrays. */
static inline int p2l_skip_value(struct p2l_reader *reader, unsigned depth)
{
    if (reader->position >= reader->end || reader->data[reader->position] >= 0x80)
        return p2l_skip_any_value(reader, depth);
    reader->position++;
    return 1;
}
/* So many values. It checks only their types and sizes, so it is for rows that the rules have written. */
int p2l_skip_fields(struct p2l_reader *reader, size_t count);

struct p2l_policy {
    uint64_t threshold, version;
    size_t count;
    const uint8_t *keys[16];
    uint64_t weights[16];
};
int p2l_read_policy(struct p2l_reader *reader, struct p2l_policy *policy);
/* Writes up to 9 bytes and returns their number. */
size_t p2l_write_uint(uint8_t *out, uint64_t value);

#endif
