/* The bytes of a page: its nodes in pre-order. Each begins with 4 x number + kind. Integers are LEB128.
 *
 *     kind          number        followed by
 *     0 fork        its bit       both children
 *     1 leaf        value's size  bytes shared with the previous key, bytes that follow them, those bytes, the value
 *     2 other page  its top's bit hash (32), rows, bytes, level, segment, offset, size, segment - oldest segment
 *
 * A key is filled up with zeros. There is no checksum, because the reader recomputes the hash and the size of the top. */

#include "state/nodes.h"

#include <errno.h>

enum { KIND_FORK, KIND_LEAF, KIND_PAGE, MAX_HEAD_BYTES = 128 };

struct encoder {
    struct p2l_page_buffer *out;
    struct p2l_page *fields;
    const uint8_t *previous_key;
};

static inline uint8_t *number_write(uint8_t *out, uint64_t number)
{
    for (; number >= 0x80; number >>= 7)
        *out++ = (uint8_t)(number | 0x80);
    *out++ = (uint8_t)number;
    return out;
}

static uint8_t *leaf_write(struct encoder *encoder, const struct p2l_node *leaf, uint8_t *out)
{
    const uint8_t *key = leaf_key(leaf), *previous = encoder->previous_key;
    const struct p2l_span value = leaf_value(leaf);
    size_t shared = 0, end = leaf_width(leaf);
    while (previous != nullptr && shared + 8 <= end && memcmp(key + shared, previous + shared, 8) == 0)
        shared += 8;
    while (previous != nullptr && shared < end && key[shared] == previous[shared])
        shared++;
    while (end >= shared + 8 && p2l_load64(key + end - 8) == 0)
        end -= 8;
    out = number_write(number_write(number_write(out, 4 * value.size + KIND_LEAF), shared), end - shared);
    memcpy(out, key + shared, end - shared);
    memcpy(out + end - shared, value.data, value.size);
    encoder->previous_key = key;
    encoder->fields->memory_bytes += (uint32_t)leaf_memory_size(leaf);
    return out + end - shared + value.size;
}

static uint8_t *reference_write(struct p2l_page *fields, const struct p2l_page *page, uint8_t *out)
{
    const struct p2l_location at = page->location;
    uint64_t numbers[] = {0, 0, page->level, at.segment, at.offset, at.size, at.segment - at.oldest};
    size_add(page->top, &numbers[0], &numbers[1]);
    out = number_write(out, 4u * page->top->mark + KIND_PAGE);
    memcpy(out, kept_hash(page->top), 32);
    out += 32;
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        out = number_write(out, numbers[i]);
    fields->memory_bytes += sizeof(struct fork) + sizeof *page;
    if (fields->level <= page->level)
        fields->level = (uint8_t)(page->level + (page->level < UINT8_MAX));
    if (fields->location.oldest > at.oldest)
        fields->location.oldest = at.oldest;
    return out;
}

static int node_write(struct encoder *encoder, const struct p2l_node *node, int is_opened)
{
    const struct p2l_page *page = is_opened ? nullptr : page_of(node);
    uint8_t *out = p2l_page_buffer_reserve(encoder->out, MAX_HEAD_BYTES + (is_leaf(node) ? leaf_row_size(node) : 0));
    if (out == nullptr)
        return 0;
    if (is_leaf(node))
        out = leaf_write(encoder, node, out);
    else
        out = page != nullptr ? reference_write(encoder->fields, page, out) : number_write(out, 4u * node->mark + KIND_FORK);
    encoder->out->size = (size_t)(out - encoder->out->data);
    P2L_ASSERT(encoder->out->size <= encoder->out->capacity);
    if (is_leaf(node) || page != nullptr)
        return 1;
    P2L_ASSERT(!fork_is_cold(node));
    encoder->fields->memory_bytes += sizeof(struct fork);
    return node_write(encoder, as_fork(node)->child[0], 0) && node_write(encoder, as_fork(node)->child[1], 0);
}

int p2l_page_encode(const struct p2l_node *node, int is_opened, struct p2l_page_buffer *out, struct p2l_page *fields)
{
    struct encoder encoder = {out, fields, nullptr};
    return node_write(&encoder, node, is_opened);
}

struct decoder {
    struct p2l_cache *cache;
    struct p2l_store *store;
    struct p2l_span rest;
    unsigned table;
    int is_malformed;
    uint8_t key[P2L_KEY_WIDTH_MAX];
};

/* The result must not be used if the decoder is malformed afterwards. */
static inline const uint8_t *bytes_read(struct decoder *decoder, uint64_t size)
{
    const uint8_t *start = decoder->rest.data;
    if (size > decoder->rest.size)
        decoder->is_malformed = 1;
    else
        decoder->rest = (struct p2l_span){start + size, decoder->rest.size - (size_t)size};
    return start;
}

static inline uint64_t number_read(struct decoder *decoder, uint64_t max)
{
    uint64_t number = 0;
    for (unsigned shift = 0; shift < 56 && decoder->rest.size > 0; shift += 7) {
        const uint8_t byte = *bytes_read(decoder, 1);
        number |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80 && number <= max)
            return number;
    }
    decoder->is_malformed = 1;
    return 0;
}

static struct p2l_node *leaf_read(struct decoder *decoder, size_t size)
{
    const size_t width = decoder->cache->widths[decoder->table];
    const size_t shared = (size_t)number_read(decoder, width), own = (size_t)number_read(decoder, width - shared);
    const uint8_t *bytes = bytes_read(decoder, own + size);
    if (decoder->is_malformed)
        return nullptr;
    memcpy(decoder->key + shared, bytes, own);
    if (shared + own < width)
        memset(decoder->key + shared + own, 0, width - shared - own);
    return leaf_make(decoder->store, decoder->key, width, bytes + own, size, size >= LARGE);
}

static int reference_read(struct decoder *decoder, struct fork *top)
{
    struct p2l_page fields = {.cache = decoder->cache, .table = (uint8_t)decoder->table};
    const uint8_t *hash = bytes_read(decoder, 32);
    const uint64_t rows = number_read(decoder, UINT32_MAX), bytes = number_read(decoder, UINT64_MAX);
    fields.level = (uint8_t)number_read(decoder, UINT8_MAX);
    fields.location.segment = (uint32_t)number_read(decoder, UINT32_MAX);
    fields.location.offset = (uint32_t)number_read(decoder, UINT32_MAX);
    fields.location.size = (uint32_t)number_read(decoder, UINT32_MAX);
    fields.location.oldest = fields.location.segment - (uint32_t)number_read(decoder, fields.location.segment);
    if (decoder->is_malformed)
        return 0;
    memcpy(top->hash, hash, 32);
    top->node.hashed = 1;
    fork_set_size(top, rows, bytes);
    return p2l_page_attach(decoder->store, top, fields);
}

/* Bits must grow downwards, which bounds the recursion. */
static struct p2l_node *node_read(struct decoder *decoder, unsigned min_bit)
{
    const unsigned head = (unsigned)number_read(decoder, 4u * P2L_VALUE_SIZE_MAX + 3), kind = head % 4, bit = head / 4;
    struct fork *fork;
    if (kind == KIND_LEAF)
        return leaf_read(decoder, head / 4);
    if (kind > KIND_PAGE || bit < min_bit || bit >= 8u * decoder->cache->widths[decoder->table])
        decoder->is_malformed = 1;
    if (decoder->is_malformed || (fork = fork_make(decoder->store, bit)) == nullptr)
        return nullptr;
    fork->child[0] = fork->child[1] = nullptr;
    if (kind == KIND_PAGE ? reference_read(decoder, fork)
                          : (fork->child[0] = node_read(decoder, bit + 1)) != nullptr &&
                                (fork->child[1] = node_read(decoder, bit + 1)) != nullptr)
        return &fork->node;
    p2l_node_release(decoder->store, &fork->node);
    return nullptr;
}

int p2l_page_decode(struct p2l_cache *cache, unsigned table, struct p2l_store *store, struct p2l_span *bytes,
                    struct p2l_node **node)
{
    struct decoder decoder = {cache, store, *bytes, table, 0, {0}};
    *node = node_read(&decoder, 0);
    *bytes = decoder.rest;
    return *node != nullptr ? 0 : decoder.is_malformed ? EBADMSG : ENOMEM;
}
