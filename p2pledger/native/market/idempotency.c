/* Idempotency keys; see idempotency.h. */

#include "market/idempotency.h"

#include "market/concerns.h"
#include "messagepack.h"
#include "generated/numbers.h"

enum { DIGEST = 16, ROW_KEY = 81, PREFIX = 1 + 4 + DIGEST + 32 };
enum { OBJECTS_MAX = 32 * 256 }; /* a transaction with more is for Python */

/* Writes the key of a transaction's row in the current period, and returns that period. */
static uint32_t row_key(const struct p2l_state *state, const uint8_t *data, const struct p2l_row *row, uint8_t key[ROW_KEY])
{
    int is_frozen;
    const uint8_t *payer = data + row->fee_payer_at, *broker = p2l_sub_account_broker(state, payer, &is_frozen);
    struct p2l_span value;
    uint64_t period = 0;
    memset(key, 0, ROW_KEY);
    key[0] = KEY_PERIOD;
    if (p2l_state_get(state, SHARED, key, &value)) { /* Python has decoded this row at the start of the block. */
        struct p2l_reader reader = p2l_reader_over(value);
        if (p2l_read_versioned(&reader, 4))
            p2l_read_uint(&reader, &period);
    }
    key[0] = USED_KEY;
    p2l_store32(key + 1, (uint32_t)period);
    memcpy(key + 5, data + row->once_at, DIGEST);
    memcpy(key + 5 + DIGEST, broker != NULL ? broker : payer, 32);
    memcpy(key + PREFIX, data + row->once_at + DIGEST, DIGEST);
    return (uint32_t)period;
}

static size_t objects_size(const struct p2l_row *row)
{
    return row->body_end - row->once_at - P2L_ONCE_HEAD;
}

/* Refuses with the identifier of a row's transaction, unless `content` is given and differs from the row's. */
static int refuse_repeat(struct p2l_span value, const uint8_t *content, struct p2l_rule *rule)
{
    struct p2l_reader reader = p2l_reader_over(value);
    const uint8_t *stored, *id;
    char digits[65] = {0};
    if (!p2l_read_versioned(&reader, 8) || !p2l_read_bytes(&reader, DIGEST, &stored) || !p2l_read_bytes(&reader, 32, &id))
        return P2L_UNDECIDED;
    if (content != NULL && memcmp(stored, content, DIGEST) != 0)
        return P2L_REASON_OK;
    for (size_t i = 0; i < 64; i++)
        digits[i] = "0123456789abcdef"[i % 2 ? id[i / 2] & 15 : id[i / 2] >> 4];
    return p2l_rule_begin(rule, P2L_REASON_ALREADY_DONE, digits);
}

int p2l_once_check(const struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place,
                   struct p2l_rule *rule)
{
    const struct p2l_row *row = &columns->rows[index];
    const uint8_t *once = columns->data + row->once_at;
    int is_used = 0;
    if (!place->judges_rules || p2l_state_width(state, SHARED) != ROW_KEY || objects_size(row) > OBJECTS_MAX)
        return P2L_UNDECIDED;
    p2l_rule_clear(rule);
    uint8_t key[ROW_KEY];
    const uint32_t period = row_key(state, columns->data, row, key);
    for (unsigned age = period > 0 ? 2 : 1; age-- > 0;) {
        struct p2l_cursor cursor;
        struct p2l_span found, value, exact;
        p2l_store32(key + 1, period - age);
        p2l_cursor_open(&cursor, state, SHARED, key, PREFIX, NULL);
        for (size_t i = 0; i < USED_KEYS_COMPARED && p2l_cursor_next(&cursor, &found, &value); i++) {
            const int reason = i == 0 && p2l_state_get(state, SHARED, key, &exact) ? refuse_repeat(exact, NULL, rule)
                                                                                   : refuse_repeat(value, once + 2 * DIGEST, rule);
            if (reason != P2L_REASON_OK)
                return reason;
            is_used = 1;
        }
    }
    return is_used && once[P2L_ONCE_HEAD - 1] ? p2l_rule_begin(rule, P2L_REASON_KEY_REUSED, "") : P2L_REASON_OK;
}

static uint8_t *write_binary(uint8_t *out, const uint8_t *bytes, size_t size)
{
    *out++ = size > UINT8_MAX ? 0xc5 : 0xc4;
    if (size > UINT8_MAX)
        *out++ = (uint8_t)(size >> 8);
    *out++ = (uint8_t)size;
    memcpy(out, bytes, size);
    return out + size;
}

int p2l_once_use(struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place)
{
    const struct p2l_row *row = &columns->rows[index];
    const uint8_t *once = columns->data + row->once_at;
    uint8_t key[ROW_KEY], value[2 + 2 * (2 + DIGEST) + 34 + 3 * 9 + 3 + OBJECTS_MAX], *out = value;
    *out++ = 0x98;
    *out++ = 1;
    out = write_binary(out, once + 2 * DIGEST, DIGEST);
    out = write_binary(out, columns->ids + 32 * index, 32);
    out = write_binary(out, columns->public_keys + 32 * (size_t)row->first_signature, DIGEST);
    out += p2l_write_uint(out, place->height);
    out += p2l_write_uint(out, place->time_ms);
    out += p2l_write_uint(out, row->operation_count);
    out = write_binary(out, once + P2L_ONCE_HEAD, objects_size(row));
    row_key(state, columns->data, row, key);
    return p2l_state_put(state, SHARED, key, value, (size_t)(out - value));
}
