#include "messagepack.h"

#include "internal.h"

/* Heads of types that canonical MessagePack never has: maps, floats, signed integers, extensions, 0xc1. */
static int forbidden(uint8_t head)
{
    return (head >= 0x80 && head <= 0x8f) || head == 0xc1 || (head >= 0xc7 && head <= 0xcb) ||
           (head >= 0xd0 && head <= 0xd8) || head == 0xde || head == 0xdf || head >= 0xe0;
}

int p2l_refuse_type(struct p2l_reader *reader, uint8_t head)
{
    return p2l_refuse(reader, forbidden(head) ? P2L_NOT_CANONICAL : P2L_WRONG_TYPE, reader->position);
}

/* The big-endian number behind the head, which a shorter form must not have been able to carry. */
static inline int read_number(struct p2l_reader *reader, size_t width, uint64_t least, uint64_t *value)
{
    const uint8_t *bytes = reader->data + reader->position + 1;
    uint64_t number;
    if (reader->end - reader->position < 1 + width)
        return p2l_refuse(reader, P2L_TRUNCATED, reader->position);
    number = width == 8 ? p2l_load64(bytes) : width == 4 ? p2l_load32(bytes) : width == 2 ? (uint64_t)bytes[0] << 8 | bytes[1] : bytes[0];
    if (number < least)
        return p2l_refuse(reader, P2L_NOT_CANONICAL, reader->position);
    reader->position += 1 + width;
    *value = number;
    return 1;
}

int p2l_read_any_uint(struct p2l_reader *reader, uint64_t *value)
{
    uint8_t head;
    if (!p2l_read_head(reader, &head))
        return 0;
    if (head < 0x80) {
        reader->position++;
        *value = head;
        return 1;
    }
    switch (head) {
    case 0xcc:
        return read_number(reader, 1, 0x80, value);
    case 0xcd:
        return read_number(reader, 2, 0x100, value);
    case 0xce:
        return read_number(reader, 4, 0x10000, value);
    case 0xcf:
        return read_number(reader, 8, 0x100000000, value);
    default:
        return p2l_refuse_type(reader, head);
    }
}

int p2l_read_any_binary(struct p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
{
    size_t start = reader->position;
    uint64_t length;
    uint8_t head;
    int good;
    if (!p2l_read_head(reader, &head))
        return 0;
    if (head == 0xc4)
        good = read_number(reader, 1, 0, &length);
    else if (head == 0xc5)
        good = read_number(reader, 2, 0x100, &length);
    else if (head == 0xc6)
        good = read_number(reader, 4, 0x10000, &length);
    else
        return p2l_refuse_type(reader, head);
    if (!good)
        return 0;
    if (length > reader->end - reader->position)
        return p2l_refuse(reader, P2L_TRUNCATED, start);
    if (length < least || length > most)
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    *bytes = reader->data + reader->position;
    reader->position += length;
    return 1;
}

int p2l_read_array(struct p2l_reader *reader, uint64_t *count)
{
    size_t start = reader->position;
    uint8_t head;
    if (!p2l_read_head(reader, &head))
        return 0;
    if (head >= 0x90 && head <= 0x9f) {
        *count = head & 0x0f;
        reader->position++;
    } else if (head == 0xdc) {
        if (!read_number(reader, 2, 0x10, count))
            return 0;
    } else if (head == 0xdd) {
        if (!read_number(reader, 4, 0x10000, count))
            return 0;
    } else {
        return p2l_refuse_type(reader, head);
    }
    /* Every element has at least one byte, so a count beyond the bytes that are left is cut off for certain. */
    if (*count > reader->end - reader->position)
        return p2l_refuse(reader, P2L_TRUNCATED, start);
    return 1;
}

int p2l_read_fields(struct p2l_reader *reader, uint64_t count)
{
    size_t start = reader->position;
    uint64_t found;
    if (!p2l_read_array(reader, &found))
        return 0;
    return found == count || p2l_refuse(reader, P2L_BAD_FORM, start);
}

/* The version is judged before the number of the fields. */
int p2l_read_versioned(struct p2l_reader *reader, uint64_t count)
{
    size_t start = reader->position, at;
    uint64_t found, version;
    if (!p2l_read_array(reader, &found))
        return 0;
    if (found == 0)
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    at = reader->position;
    if (!p2l_read_uint(reader, &version))
        return 0;
    if (version != 1)
        return p2l_refuse(reader, P2L_UNKNOWN_VERSION, at);
    return found == count || p2l_refuse(reader, P2L_BAD_FORM, start);
}

/* UTF-8 as RFC 3629 has it: no surrogates, nothing above U+10FFFF, shortest forms only. */
static int utf8_valid(const uint8_t *text, size_t size)
{
    size_t i = 0;
    while (i < size) {
        uint8_t head = text[i];
        size_t more;
        uint8_t least = 0x80, most = 0xbf; /* of the second byte */
        if (head < 0x80) {
            i++;
            continue;
        }
        if (head >= 0xc2 && head <= 0xdf) {
            more = 1;
        } else if (head >= 0xe0 && head <= 0xef) {
            more = 2;
            if (head == 0xe0)
                least = 0xa0;
            if (head == 0xed)
                most = 0x9f;
        } else if (head >= 0xf0 && head <= 0xf4) {
            more = 3;
            if (head == 0xf0)
                least = 0x90;
            if (head == 0xf4)
                most = 0x8f;
        } else {
            return 0;
        }
        if (more >= size - i || text[i + 1] < least || text[i + 1] > most)
            return 0;
        for (size_t k = 2; k <= more; k++)
            if ((text[i + k] & 0xc0) != 0x80)
                return 0;
        i += 1 + more;
    }
    return 1;
}

int p2l_read_text(struct p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
{
    size_t start = reader->position;
    uint64_t length;
    uint8_t head;
    int good = 1;
    if (!p2l_read_head(reader, &head))
        return 0;
    if (head >= 0xa0 && head <= 0xbf) {
        length = head & 0x1f;
        reader->position++;
    } else if (head == 0xd9) {
        good = read_number(reader, 1, 0x20, &length);
    } else if (head == 0xda) {
        good = read_number(reader, 2, 0x100, &length);
    } else if (head == 0xdb) {
        good = read_number(reader, 4, 0x10000, &length);
    } else {
        return p2l_refuse_type(reader, head);
    }
    if (!good)
        return 0;
    if (length > reader->end - reader->position)
        return p2l_refuse(reader, P2L_TRUNCATED, start);
    if (!utf8_valid(reader->data + reader->position, length))
        return p2l_refuse(reader, P2L_NOT_CANONICAL, start);
    if (length < least || length > most)
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    *bytes = reader->data + reader->position;
    reader->position += length;
    return 1;
}

int p2l_read_policy(struct p2l_reader *reader, struct p2l_policy *policy)
{
    size_t threshold_at, at;
    uint64_t count, total = 0;
    if (!p2l_read_fields(reader, 3))
        return 0;
    threshold_at = reader->position;
    if (!p2l_read_uint(reader, &policy->threshold))
        return 0;
    at = reader->position;
    if (!p2l_read_array(reader, &count))
        return 0;
    if (count < 1 || count > 16)
        return p2l_refuse(reader, P2L_BAD_FORM, at);
    policy->count = (size_t)count;
    for (size_t i = 0; i < count; i++) {
        if (!p2l_read_fields(reader, 2))
            return 0;
        at = reader->position;
        if (!p2l_read_bytes(reader, 32, &policy->keys[i]))
            return 0;
        if (i > 0 && memcmp(policy->keys[i], policy->keys[i - 1], 32) <= 0)
            return p2l_refuse(reader, P2L_BAD_FORM, at);
        at = reader->position;
        if (!p2l_read_uint(reader, &policy->weights[i]))
            return 0;
        if (policy->weights[i] < 1 || policy->weights[i] > UINT32_MAX)
            return p2l_refuse(reader, P2L_BAD_FORM, at);
        total += policy->weights[i]; /* 16 weights below 2^32 */
    }
    if (policy->threshold < 1 || policy->threshold > total)
        return p2l_refuse(reader, P2L_BAD_FORM, threshold_at);
    at = reader->position;
    if (!p2l_read_uint(reader, &policy->version))
        return 0;
    return policy->version != 0 || p2l_refuse(reader, P2L_BAD_FORM, at);
}

int p2l_skip_any_value(struct p2l_reader *reader, unsigned depth)
{
    const uint8_t *bytes;
    uint64_t number;
    uint8_t head;
    if (!p2l_read_head(reader, &head))
        return 0;
    if (head == 0xc0 || head == 0xc2 || head == 0xc3) {
        reader->position++;
        return 1;
    }
    if (head >= 0xc4 && head <= 0xc6)
        return p2l_read_binary(reader, 0, SIZE_MAX, &bytes);
    if ((head >= 0xa0 && head <= 0xbf) || (head >= 0xd9 && head <= 0xdb))
        return p2l_read_text(reader, 0, SIZE_MAX, &bytes);
    if (head < 0x80 || (head >= 0xcc && head <= 0xcf))
        return p2l_read_uint(reader, &number);
    if (depth == 0)
        return p2l_refuse(reader, P2L_BAD_FORM, reader->position);
    if (!p2l_read_array(reader, &number))
        return 0;
    while (number-- > 0)
        if (!p2l_skip_value(reader, depth - 1))
            return 0;
    return 1;
}

int p2l_skip_fields(struct p2l_reader *reader, size_t count)
{
    size_t at = reader->position;
    for (; count > 0 && at < reader->end; count--) {
        const uint8_t head = reader->data[at];
        if (head < 0x80 || head == 0xc2 || head == 0xc3) {
            at++;
        } else if (head >= 0xcc && head <= 0xcf) {
            at += 1 + ((size_t)1 << (head - 0xcc));
        } else if (head >= 0xa0 && head <= 0xbf) {
            at += 1 + (head & 0x1fu);
        } else if (head == 0xc4 && at + 1 < reader->end) {
            at += 2 + (size_t)reader->data[at + 1];
        } else if (head >= 0x90 && head <= 0x9f) {
            at++;
            count += head & 0x0fu;
        } else {
            reader->position = at;
            if (!p2l_skip_any_value(reader, 3))
                return 0;
            at = reader->position;
        }
    }
    if (count > 0 || at > reader->end)
        return p2l_refuse(reader, P2L_TRUNCATED, reader->position);
    reader->position = at;
    return 1;
}

size_t p2l_write_uint(uint8_t *out, uint64_t value)
{
    if (value < 0x80) {
        out[0] = (uint8_t)value;
        return 1;
    }
    if (value < 0x100) {
        out[0] = 0xcc;
        out[1] = (uint8_t)value;
        return 2;
    }
    if (value < 0x10000) {
        out[0] = 0xcd;
        out[1] = (uint8_t)(value >> 8);
        out[2] = (uint8_t)value;
        return 3;
    }
    if (value < 0x100000000) {
        out[0] = 0xce;
        p2l_store32(out + 1, (uint32_t)value);
        return 5;
    }
    out[0] = 0xcf;
    p2l_store64(out + 1, value);
    return 9;
}
