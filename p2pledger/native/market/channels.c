/* Channel entries; see channels.h. The row and the record are in docs/reference/protocol/channels.md. */

#include "market/channels.h"

enum { KEY = 81, ENCODED_ID = 2 + 32, MEMBERS_MAX = 3 + CHANNEL_MAX_MEMBERS * ENCODED_ID };
enum { ROW_MAX = 2 + 2 * MEMBERS_MAX + 4 * 9 + ENCODED_ID };

struct channel {
    size_t fixed_size; /* of the fields before `count`, which no entry changes */
    uint64_t count, last_height, previous_height;
    const uint8_t *running_hash;
};

static int read_encoded(struct p2l_reader *reader, struct p2l_span *value)
{
    const size_t start = reader->position;
    const int is_read = p2l_skip_value(reader, 1);
    *value = (struct p2l_span){reader->data + start, reader->position - start};
    return is_read;
}

int p2l_channel_entry_read(struct p2l_reader *reader, struct p2l_channel_entry *entry)
{
    if (!p2l_read_bytes(reader, 32, &entry->by) || !p2l_read_bytes(reader, 32, &entry->owner) ||
        !p2l_read_text(reader, 1, KEY - 33, &entry->name.data))
        return 0;
    entry->name.size = (size_t)(reader->data + reader->position - entry->name.data);
    return read_encoded(reader, &entry->data) && read_encoded(reader, &entry->header);
}

/* Reads a channel's row, and checks that the author may write. */
static int check_channel(struct p2l_span row, const struct p2l_channel_entry *entry, struct channel *channel)
{
    struct p2l_reader reader = p2l_reader_over(row);
    int may_write = memcmp(entry->by, entry->owner, 32) == 0;
    const uint8_t *member;
    uint64_t count, opened_height;
    if (!p2l_read_versioned(&reader, 8))
        return P2L_UNDECIDED;
    for (int are_writers = 1; are_writers >= 0; are_writers--) {
        if (!p2l_read_array(&reader, &count) || count > CHANNEL_MAX_MEMBERS)
            return P2L_UNDECIDED;
        while (count-- > 0) {
            if (!p2l_read_bytes(&reader, 32, &member))
                return P2L_UNDECIDED;
            may_write |= are_writers && memcmp(member, entry->by, 32) == 0;
        }
    }
    if (!p2l_read_uint(&reader, &opened_height))
        return P2L_UNDECIDED;
    channel->fixed_size = reader.position;
    if (!p2l_read_uint(&reader, &channel->count) || !p2l_read_bytes(&reader, 32, &channel->running_hash) ||
        !p2l_read_uint(&reader, &channel->last_height) || !p2l_read_uint(&reader, &channel->previous_height) ||
        reader.position != reader.end || channel->count == UINT64_MAX)
        return P2L_UNDECIDED;
    return may_write ? P2L_REASON_OK : P2L_REASON_UNKNOWN_CHANNEL;
}

static int check_paid_key(const struct p2l_state *state, const struct p2l_channel_entry *entry, struct p2l_paid_key *key)
{
    const struct p2l_span header = {entry->header.data + 2, entry->header.size - 2}; /* it has under 256 bytes */
    const uint8_t code = APPEND_ENTRY;
    struct p2l_sha256 hash;
    key->is_used = header.size > 0 && header.data[0] == CHANNEL_KEY_TAG;
    if (!key->is_used)
        return P2L_REASON_OK;
    p2l_sha256_init(&hash);
    p2l_sha256_update(&hash, "p2pl.ob1", 8);
    p2l_sha256_update(&hash, &code, 1);
    p2l_sha256_update(&hash, entry->by, 32);
    p2l_sha256_update(&hash, entry->owner, 32);
    p2l_sha256_update(&hash, entry->name.data, entry->name.size);
    p2l_sha256_update(&hash, "", 1);
    p2l_sha256_update(&hash, header.data, header.size);
    p2l_sha256_final(&hash, key->id);
    return p2l_identifier_check(state, key->id);
}

static uint8_t *write_id(uint8_t *out, const uint8_t id[32])
{
    *out++ = 0xc4;
    *out++ = 32;
    memcpy(out, id, 32);
    return out + 32;
}

/* Hashes the list of a transaction's transfers, each without its code and its reference. */
static void hash_transfers(struct p2l_sha256 *hash, const uint8_t *data, const struct p2l_row *row)
{
    const uint32_t count = row->operation_count - 1;
    const uint8_t head[3] = {(uint8_t)(count < 16 ? 0x90 + count : 0xdc), (uint8_t)(count >> 8), (uint8_t)count};
    struct p2l_reader reader = {data, row->operations_at, row->end, 0, 0};
    struct p2l_span operation;
    p2l_sha256_update(hash, head, count < 16 ? 1 : 3);
    for (uint32_t left = count; left > 0 && read_encoded(&reader, &operation);)
        if (operation.data[1] == TRANSFER) {
            struct p2l_reader fields = {operation.data, 2, operation.size, 0, 0};
            for (int i = 0; i < 4; i++)
                p2l_skip_value(&fields, 1);
            p2l_sha256_update(hash, "\x94", 1);
            p2l_sha256_update(hash, operation.data + 2, fields.position - 2);
            left--;
        }
}

/* As hash_after(previous, record_of(...)). */
static void hash_record(const struct p2l_dealings *dealings, const struct p2l_columns *columns,
                        const struct p2l_channel_entry *entry, const uint8_t previous[32], uint8_t next[32])
{
    const size_t index = dealings->journal.transaction;
    uint8_t head[2 + 2 * 9 + 2 * ENCODED_ID] = {0x98, 1}, *out = head + 2;
    struct p2l_sha256 hash;
    out += p2l_write_uint(out, dealings->height);
    out += p2l_write_uint(out, dealings->time_ms);
    out = write_id(write_id(out, columns->ids + 32 * index), entry->by);
    p2l_sha256_init(&hash);
    p2l_sha256_update(&hash, "p2pl.en1", 8);
    p2l_sha256_update(&hash, previous, 32);
    p2l_sha256_update(&hash, head, (size_t)(out - head));
    p2l_sha256_update(&hash, entry->header.data, entry->header.size);
    p2l_sha256_update(&hash, entry->data.data, entry->data.size);
    hash_transfers(&hash, columns->data, &columns->rows[index]);
    p2l_sha256_final(&hash, next);
}

int p2l_channel_append(struct p2l_dealings *dealings, const struct p2l_columns *columns, const struct p2l_channel_entry *entry,
                       struct p2l_paid_key *paid_key)
{
    struct p2l_journal *journal = &dealings->journal;
    uint8_t key[KEY] = {CHANNEL_ROW}, value[ROW_MAX], running_hash[32], *out;
    struct channel channel;
    struct p2l_span row;
    int reason = p2l_permission_check(dealings->conditions, APPEND_ENTRY, entry->by, nullptr, 0, &dealings->rule);
    if (reason != P2L_REASON_OK)
        return reason;
    if (memchr(entry->name.data, 0, entry->name.size) != nullptr)
        return P2L_UNDECIDED;
    memcpy(key + 1, entry->owner, 32);
    memcpy(key + 33, entry->name.data, entry->name.size);
    if (!p2l_state_get(journal->state, SHARED, key, &row))
        return P2L_REASON_UNKNOWN_CHANNEL;
    if ((reason = check_channel(row, entry, &channel)) != P2L_REASON_OK)
        return reason;
    if (columns->rows[journal->transaction].operation_count > 1 &&
        (reason = check_paid_key(journal->state, entry, paid_key)) != P2L_REASON_OK)
        return reason;

    hash_record(dealings, columns, entry, channel.running_hash, running_hash);
    memcpy(value, row.data, channel.fixed_size);
    out = value + channel.fixed_size;
    out += p2l_write_uint(out, channel.count + 1);
    out = write_id(out, running_hash);
    out += p2l_write_uint(out, dealings->height);
    out += p2l_write_uint(out, channel.last_height == dealings->height ? channel.previous_height : channel.last_height);
    return p2l_journal_put(journal, SHARED, key, value, (size_t)(out - value)) ? P2L_REASON_OK : P2L_UNDECIDED;
}
