/* Approved steps; see approvals.h. The rows are ApprovalRow and ApprovalStep of market/features/approvals/rules.py. */

#include "market/approvals.h"

#include "generated/numbers.h"

enum { KEY = 81, ENCODED_KEY = 2 + 32, BITMAP_MAX = (APPROVAL_MAX_STEPS + 7) / 8 };
enum { OTHER_FIELDS_MAX = 2048, ROW_MAX = OTHER_FIELDS_MAX + 2 * (3 + BITMAP_MAX) };
enum { NEWEST_ROW_VERSION = 3 };

struct request {
    uint8_t key[KEY];
    const uint8_t *by;
    uint64_t step_count, posted_count, expires_ms;
    struct p2l_span keys, pending, executed;
    struct p2l_span before, after; /* the row's bytes around the two bitmaps */
};

static int read_blob(struct p2l_reader *reader, size_t max_size, struct p2l_span *blob)
{
    if (!p2l_read_binary(reader, 0, max_size, &blob->data))
        return 0;
    blob->size = (size_t)(reader->data + reader->position - blob->data);
    return 1;
}

static int read_keys(struct p2l_reader *reader, struct p2l_span *keys)
{
    const uint8_t *key;
    uint64_t count;
    if (!p2l_read_array(reader, &count))
        return 0;
    *keys = (struct p2l_span){reader->data + reader->position, (size_t)count * ENCODED_KEY};
    while (count-- > 0)
        if (!p2l_read_bytes(reader, 32, &key))
            return 0;
    return 1;
}

static int skip_fields(struct p2l_reader *reader, int count)
{
    while (count-- > 0)
        if (!p2l_skip_value(reader, 0))
            return 0;
    return 1;
}

int p2l_approved_step_read(struct p2l_reader *reader, struct p2l_approved_step *step)
{
    return p2l_read_bytes(reader, 32, &step->approval) && p2l_read_bytes(reader, 32, &step->by) &&
           p2l_read_uint(reader, &step->number) && step->number >= 1 && step->number <= APPROVAL_MAX_STEPS &&
           read_keys(reader, &step->keys);
}

static int read_terms(struct p2l_reader *reader, struct request *request)
{
    return p2l_read_fields(reader, 6) && p2l_read_bytes(reader, 32, &request->by) &&
           skip_fields(reader, 2) /* salt, digest */ && p2l_read_uint(reader, &request->step_count) &&
           p2l_read_uint(reader, &request->expires_ms) && skip_fields(reader, 1) /* note */;
}

/* 0 unless the request exists and has not ended. */
static int read_open_request(const struct p2l_state *state, const uint8_t id[32], struct request *request)
{
    struct p2l_reader reader;
    struct p2l_span row;
    const uint8_t *ending;
    uint64_t count, version;
    *request = (struct request){.key = {APPROVAL_ROW}};
    memcpy(request->key + 1, id, 32);
    if (p2l_state_width(state, DRAFTS) != KEY || !p2l_state_get(state, DRAFTS, request->key, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_array(&reader, &count) || !p2l_read_uint(&reader, &version) || version < 1 || version > NEWEST_ROW_VERSION)
        return 0;
    if (!read_terms(&reader, request) || !skip_fields(&reader, 2) /* party, prepared_by */ || !read_keys(&reader, &request->keys) ||
        !skip_fields(&reader, 1) /* rest */ || !p2l_read_uint(&reader, &request->posted_count) ||
        !skip_fields(&reader, 1) /* size_bytes */)
        return 0;
    request->before = (struct p2l_span){row.data, reader.position};
    if (!read_blob(&reader, BITMAP_MAX, &request->pending) || !read_blob(&reader, BITMAP_MAX, &request->executed))
        return 0;
    request->after = (struct p2l_span){row.data + reader.position, row.size - reader.position};
    return p2l_read_text(&reader, 0, 0, &ending) && request->before.size + request->after.size <= OTHER_FIELDS_MAX;
}

/* Keys ---------------------------------------------------------------------------------------------------------- */

/* Each item of the list has `item_size` bytes, and ends with its key. */
static int has_key(struct p2l_span list, size_t item_size, const uint8_t key[32])
{
    for (size_t end = item_size; end <= list.size; end += item_size)
        if (memcmp(list.data + end - 32, key, 32) == 0)
            return 1;
    return 0;
}

static int have_all_signed(const struct request *request, struct p2l_span named)
{
    for (size_t end = ENCODED_KEY; end <= named.size; end += ENCODED_KEY)
        if (!has_key(request->keys, ENCODED_KEY, named.data + end - 32))
            return 0;
    return 1;
}

/* Whether the named keys satisfy the account's policy, and one of the policy's keys is among the transaction's signers. */
static int meets_policy(const struct p2l_state *state, const struct p2l_approved_step *step, struct p2l_span signers)
{
    struct p2l_reader reader;
    struct p2l_policy policy;
    struct p2l_span account;
    uint64_t weight = 0;
    int has_clerk = 0;
    if (!p2l_state_get(state, ACCOUNTS, step->by, &account))
        return 0;
    reader = p2l_reader_over(account);
    if (!p2l_read_versioned(&reader, 3) || !skip_fields(&reader, 1) /* flags */ || !p2l_read_policy(&reader, &policy))
        return 0;
    for (size_t i = 0; i < policy.count; i++) {
        has_clerk |= has_key(signers, 32, policy.keys[i]);
        if (has_key(step->keys, ENCODED_KEY, policy.keys[i]))
            weight += policy.weights[i];
    }
    return has_clerk && weight >= policy.threshold;
}

/* Steps --------------------------------------------------------------------------------------------------------- */

static size_t byte_of(uint64_t number)
{
    return (size_t)(number - 1) / 8;
}

static uint8_t bit_of(uint64_t number)
{
    return (uint8_t)(1u << (number - 1) % 8);
}

static int is_pending_among_others(struct p2l_span pending, uint64_t number)
{
    if (byte_of(number) >= pending.size || !(pending.data[byte_of(number)] & bit_of(number)))
        return 0;
    for (size_t i = pending.size; i-- > 0;)
        if (pending.data[i] != (i == byte_of(number) ? bit_of(number) : 0))
            return 1;
    return 0;
}

/* Whether the operations after the first are the stored ones. Both are canonical, so their bytes can be compared. */
static int has_stored_operations(const struct p2l_state *state, const struct p2l_columns *columns, const struct p2l_row *row,
                                 const struct p2l_approved_step *step)
{
    enum { MAX_DEPTH = 16 };
    struct p2l_reader stored, sent = {columns->data, row->operations_at, row->end, 0, 0};
    struct p2l_span value, operation;
    uint8_t key[KEY] = {APPROVAL_STEP, [33] = (uint8_t)(step->number >> 8), (uint8_t)step->number};
    memcpy(key + 1, step->approval, 32);
    if (!p2l_state_get(state, DRAFTS, key, &value))
        return 0;
    stored = p2l_reader_over(value);
    if (!p2l_read_versioned(&stored, 3) || !skip_fields(&stored, 1) /* salt */ ||
        !p2l_read_fields(&stored, row->operation_count - 1) || !p2l_skip_value(&sent, MAX_DEPTH))
        return 0;
    for (uint32_t i = 1; i < row->operation_count; i++) {
        const size_t start = sent.position;
        if (!p2l_skip_value(&sent, MAX_DEPTH) || !read_blob(&stored, SIZE_MAX, &operation))
            return 0;
        if (operation.size != sent.position - start || memcmp(operation.data, sent.data + start, operation.size) != 0)
            return 0;
    }
    return 1;
}

int p2l_step_is_approved(const struct p2l_state *state, const struct p2l_columns *columns, const struct p2l_row *row,
                         const struct p2l_approved_step *step, uint64_t time_ms)
{
    const struct p2l_span signers = {columns->public_keys + 32 * (size_t)row->first_signature, 32 * (size_t)row->signature_count};
    struct request request;
    return read_open_request(state, step->approval, &request) &&
           memcmp(request.by, step->by, 32) == 0 &&
           request.expires_ms >= time_ms &&
           request.posted_count == request.step_count &&
           have_all_signed(&request, step->keys) &&
           meets_policy(state, step, signers) &&
           is_pending_among_others(request.pending, step->number) &&
           has_stored_operations(state, columns, row, step);
}

static uint8_t *write_span(uint8_t *out, struct p2l_span span)
{
    memcpy(out, span.data, span.size);
    return out + span.size;
}

/* Encodes a bitmap with one step's bit changed, and without trailing zeros, as to_bitmap does. */
static uint8_t *write_bitmap(uint8_t *out, struct p2l_span bitmap, uint64_t number, int is_set)
{
    uint8_t bits[BITMAP_MAX] = {0};
    size_t size = bitmap.size > byte_of(number) ? bitmap.size : byte_of(number) + 1;
    memcpy(bits, bitmap.data, bitmap.size);
    if (is_set)
        bits[byte_of(number)] |= bit_of(number);
    else
        bits[byte_of(number)] &= (uint8_t)~bit_of(number);
    while (size > 0 && bits[size - 1] == 0)
        size--;
    *out++ = size > UINT8_MAX ? 0xc5 : 0xc4;
    if (size > UINT8_MAX)
        *out++ = (uint8_t)(size >> 8);
    *out++ = (uint8_t)size;
    return write_span(out, (struct p2l_span){bits, size});
}

int p2l_step_mark_executed(struct p2l_journal *journal, const struct p2l_approved_step *step)
{
    struct request request;
    uint8_t value[ROW_MAX], *out;
    if (!read_open_request(journal->state, step->approval, &request))
        return 0;
    out = write_span(value, request.before);
    out = write_bitmap(out, request.pending, step->number, 0);
    out = write_bitmap(out, request.executed, step->number, 1);
    out = write_span(out, request.after);
    return p2l_journal_put(journal, DRAFTS, request.key, value, (size_t)(out - value));
}
