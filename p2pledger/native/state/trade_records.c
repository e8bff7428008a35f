/* Reads and writes the records of trades; see trade_records.h. */

#include "state/trade_records.h"

#include "messagepack.h"
#include "state/nodes.h"

static const uint8_t RECORD_TAG[27 + 1] = "p2pledger: record of trade:", OPEN_TAG[32 + 1] = "p2pledger: an open instruction: ";
static const uint8_t LAST_NUMBER_KEY[81] = {LAST_TRADE_NUMBER};

/* A piece is its size and its bytes, or COPY plus its size and the offset of equal earlier bytes. */
enum { PIECE_MAX = P2L_PIECE_MAX, COPY = 0x80, COPIED_MIN = 4 };
static_assert(P2L_MEMBERS_MAX * P2L_MEMBER_MAX <= UINT16_MAX, "an offset has two bytes");

/* Keys ---------------------------------------------------------------------------------------------------------- */

/* The first byte is the generation. It spreads the records over the subtrees from which the history index rebuilds proofs. */
const uint8_t *p2l_trade_record_key(uint64_t number, uint8_t key[36])
{
    key[0] = (uint8_t)(number / GENERATION_RECORDS);
    memcpy(key + 1, RECORD_TAG, 27);
    p2l_store64(key + 28, number);
    return key;
}

void p2l_open_key(const uint8_t id[32], uint8_t key[64])
{
    memcpy(key, OPEN_TAG, 32);
    memcpy(key + 32, id, 32);
}

size_t p2l_reserved_prefix_size(unsigned table, const uint8_t *key)
{
    if (table == LEGS)
        return memcmp(key + 1, RECORD_TAG, 27) == 0 ? 28 : 0;
    return table == AFFIRMATIONS && memcmp(key, OPEN_TAG, 32) == 0 ? 32 : 0;
}

int p2l_has_trade_tables(const struct p2l_state *state)
{
    return p2l_state_width(state, INSTRUCTIONS) == 32 && p2l_state_width(state, LEGS) == 36 &&
           p2l_state_width(state, AFFIRMATIONS) == 64 && p2l_state_width(state, SHARED) == sizeof LAST_NUMBER_KEY;
}

uint64_t p2l_last_trade_number(const struct p2l_state *state)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t number;
    if (!p2l_state_get(state, SHARED, LAST_NUMBER_KEY, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 2) && p2l_read_uint(&reader, &number) ? number : 0;
}

int p2l_last_trade_number_put(struct p2l_state *state, uint64_t number)
{
    uint8_t row[2 + 9] = {0x92, 1};
    return p2l_state_put(state, SHARED, LAST_NUMBER_KEY, row, 2 + p2l_write_uint(row + 2, number));
}

int p2l_has_trade_records(const struct p2l_state *state)
{
    return p2l_has_trade_tables(state) && p2l_last_trade_number(state) > 0;
}

/* Reading ------------------------------------------------------------------------------------------------------- */

/* Pointers and records have the schema number 0, which no other row has. */
static int begin_stored(struct p2l_span row, struct p2l_reader *reader)
{
    *reader = p2l_reader_over(row);
    reader->position = 2;
    return row.size > 2 && row.data[0] == 0x92 && row.data[1] == 0;
}

uint64_t p2l_pointer_number(struct p2l_span row)
{
    struct p2l_reader reader;
    uint64_t number;
    return begin_stored(row, &reader) && p2l_read_uint(&reader, &number) && reader.position == reader.end ? number : 0;
}

static inline int read_piece(struct p2l_span body, size_t *at, struct p2l_span *piece)
{
    size_t start = *at + 1;
    if (*at >= body.size)
        return 0;
    piece->size = body.data[*at] & PIECE_MAX;
    if (body.data[*at] & COPY) {
        if ((*at += 3) > body.size)
            return 0;
        start = (size_t)body.data[start] << 8 | body.data[start + 1];
    } else {
        *at = start + piece->size;
    }
    if (piece->size == 0 || start + piece->size > body.size)
        return 0;
    piece->data = body.data + start;
    return 1;
}

static inline int read_name(struct p2l_span body, size_t *at, const uint8_t **name)
{
    struct p2l_span piece;
    if (!read_piece(body, at, &piece))
        return 0;
    *name = piece.data;
    return piece.size == 32;
}

static int read_member(struct p2l_span body, size_t *at, struct p2l_member *member)
{
    struct p2l_span piece;
    size_t row_size = 0;
    if (!read_name(body, at, &member->id) || *at + 2 > body.size)
        return 0;
    member->leg_count = body.data[(*at)++];
    member->affirmation_count = body.data[(*at)++];
    if (member->leg_count > P2L_MEMBER_LEGS_MAX || member->affirmation_count > P2L_MEMBER_AFFIRMATIONS_MAX)
        return 0;
    for (size_t i = 0; i < member->leg_count; i++)
        if (!read_piece(body, at, &member->legs[i]))
            return 0;
    for (size_t i = 0; i < member->affirmation_count; i++)
        if (!read_name(body, at, &member->affirmations[i].account) || !read_piece(body, at, &member->affirmations[i].row))
            return 0;
    member->body = body;
    member->row_at = *at;
    while (*at >= body.size || body.data[*at] != 0) {
        if (!read_piece(body, at, &piece))
            return 0;
        row_size += piece.size;
    }
    ++*at;
    return row_size <= P2L_MEMBER_ROW_MAX;
}

void p2l_trade_record_read(struct p2l_span row, struct p2l_trade_record *record)
{
    struct p2l_reader reader;
    struct p2l_span body;
    size_t count = 0;
    record->count = 0;
    if (!begin_stored(row, &reader) || !p2l_read_binary(&reader, 0, SIZE_MAX, &body.data) || reader.position != reader.end)
        return;
    body.size = (size_t)(row.data + row.size - body.data);
    for (size_t at = 0; at < body.size; count++)
        if (count == P2L_MEMBERS_MAX || !read_member(body, &at, &record->members[count]))
            return;
    record->count = count;
}

const struct p2l_member *p2l_trade_record_member(const struct p2l_trade_record *record, const uint8_t id[32])
{
    for (size_t i = 0; i < record->count; i++)
        if (memcmp(record->members[i].id, id, 32) == 0)
            return &record->members[i];
    return nullptr;
}

void p2l_member_copy(struct p2l_member *copy, const struct p2l_member *member)
{
    memcpy(copy, member, offsetof(struct p2l_member, legs));
    for (size_t i = 0; i < member->leg_count; i++)
        copy->legs[i] = member->legs[i];
    for (size_t i = 0; i < member->affirmation_count; i++)
        copy->affirmations[i] = member->affirmations[i];
}

int p2l_pointer_follow(const struct p2l_state *state, struct p2l_span row, const uint8_t id[32], struct p2l_member *member)
{
    struct p2l_memo *memo = state->memo;
    struct p2l_trade_record own, *record = memo != nullptr ? &memo->record : &own;
    const struct p2l_member *found;
    const uint64_t number = p2l_pointer_number(row);
    uint8_t key[36];
    if (number == 0)
        return 0;
    if (memo == nullptr || memo->record_number != number) {
        if (!p2l_state_get(state, LEGS, p2l_trade_record_key(number, key), &row))
            return 0;
        p2l_trade_record_read(row, record);
        if (memo != nullptr)
            memo->record_number = number;
    }
    if ((found = p2l_trade_record_member(record, id)) != nullptr)
        p2l_member_copy(member, found);
    return found != nullptr;
}

struct p2l_span p2l_member_row(const struct p2l_member *member, uint8_t buffer[P2L_MEMBER_ROW_MAX])
{
    struct p2l_span piece;
    size_t size = 0;
    for (size_t at = member->row_at; read_piece(member->body, &at, &piece); size += piece.size)
        memmove(buffer + size, piece.data, piece.size); /* GCC would expand memcpy to a string instruction, which starts slowly. */
    return (struct p2l_span){buffer, size};
}

struct p2l_span p2l_member_row_at(const struct p2l_member *member, unsigned table, size_t index, uint8_t key[64])
{
    memcpy(key, member->id, 32);
    if (table == LEGS) {
        p2l_store32(key + 32, (uint32_t)index);
        return member->legs[index];
    }
    memcpy(key + 32, member->affirmations[index].account, 32);
    return member->affirmations[index].row;
}

/* Writing ------------------------------------------------------------------------------------------------------- */

int p2l_member_put_loose(struct p2l_state *state, const struct p2l_member *member, struct p2l_span row)
{
    static const unsigned TABLES[] = {LEGS, AFFIRMATIONS};
    uint8_t key[64];
    for (int i = 0; i < 2; i++)
        for (size_t index = 0; index < p2l_member_count_rows(member, TABLES[i]); index++) {
            const struct p2l_span value = p2l_member_row_at(member, TABLES[i], index, key);
            if (p2l_state_put(state, TABLES[i], key, value.data, value.size) != P2L_OK)
                return P2L_NO_MEMORY;
        }
    p2l_open_key(member->id, key);
    return row.data != nullptr ? p2l_state_put(state, AFFIRMATIONS, key, row.data, row.size) : P2L_OK;
}

typedef uint8_t sixteen_bytes __attribute__((vector_size(16)));

static inline sixteen_bytes load_sixteen(const uint8_t *bytes)
{
    sixteen_bytes loaded;
    memcpy(&loaded, bytes, sizeof loaded);
    return loaded;
}

/* The first occurrence of a piece in the body. It tests three bytes at 16 offsets at once, since single bytes repeat often. */
static const uint8_t *find_piece(const uint8_t *body, size_t body_size, const uint8_t *piece, size_t size)
{
    const size_t middle = size / 2, last = size - 1;
    for (size_t start = 0; start + size <= body_size; start += 16) {
        const uint8_t *at = body + start;
        const sixteen_bytes hits = (sixteen_bytes)((load_sixteen(at) == piece[0]) & (load_sixteen(at + middle) == piece[middle]) &
                                                   (load_sixteen(at + last) == piece[last]));
        uint64_t halves[2];
        memcpy(halves, &hits, sizeof halves);
        if ((halves[0] | halves[1]) == 0)
            continue;
        for (size_t half = 0; half < 2; half++)
            for (uint64_t rest = p2l_load64((const uint8_t *)&halves[half]); rest != 0;) {
                const int zeros = __builtin_clzll(rest);
                const size_t offset = start + 8 * half + (size_t)zeros / 8;
                if (offset + size <= body_size && memcmp(body + offset, piece, size) == 0)
                    return body + offset;
                rest ^= UINT64_C(0xff) << (56 - zeros);
            }
    }
    return nullptr;
}

static void write_byte(struct p2l_record_writer *writer, size_t byte)
{
    writer->bytes[P2L_RECORD_HEAD_MAX + writer->size++] = (uint8_t)byte;
}

static void write_piece(struct p2l_record_writer *writer, const uint8_t *piece, size_t size)
{
    uint8_t *body = writer->bytes + P2L_RECORD_HEAD_MAX;
    const uint8_t *earlier = size >= COPIED_MIN ? find_piece(body, writer->size, piece, size) : nullptr;
    if (earlier != nullptr) {
        write_byte(writer, COPY | size);
        write_byte(writer, (size_t)(earlier - body) >> 8);
        write_byte(writer, (size_t)(earlier - body));
    } else {
        write_byte(writer, size);
        memmove(body + writer->size, piece, size);
        writer->size += size;
    }
}

static void write_pieces(struct p2l_record_writer *writer, const uint8_t *bytes, size_t size)
{
    for (size_t at = 0; at < size; at += PIECE_MAX)
        write_piece(writer, bytes + at, size - at < PIECE_MAX ? size - at : PIECE_MAX);
}

/* The instruction row is cut around its values of 32 bytes, since these repeat: accounts, identifiers and digests. */
void p2l_record_writer_add(struct p2l_record_writer *writer, const struct p2l_member *member, struct p2l_span row)
{
    size_t written = 0, at = 0;
    write_piece(writer, member->id, 32);
    write_byte(writer, member->leg_count);
    write_byte(writer, member->affirmation_count);
    for (size_t i = 0; i < member->leg_count; i++)
        write_piece(writer, member->legs[i].data, member->legs[i].size);
    for (size_t i = 0; i < member->affirmation_count; i++) {
        write_piece(writer, member->affirmations[i].account, 32);
        write_piece(writer, member->affirmations[i].row.data, member->affirmations[i].row.size);
    }
    while (at + 34 <= row.size) {
        const uint8_t *head = memchr(row.data + at, 0xc4, row.size - 33 - at);
        if (head == nullptr)
            break;
        at = (size_t)(head - row.data) + 1;
        if (head[1] == 32) {
            write_pieces(writer, row.data + written, at + 1 - written);
            write_piece(writer, head + 2, 32);
            written = at + 33;
            at = written - 2; /* The value's last bytes may begin the next head. */
        }
    }
    write_pieces(writer, row.data + written, row.size - written);
    write_byte(writer, 0);
}

struct p2l_span p2l_record_writer_finish(struct p2l_record_writer *writer)
{
    uint8_t *body = writer->bytes + P2L_RECORD_HEAD_MAX, *row = body;
    *--row = (uint8_t)writer->size;
    if (writer->size > UINT8_MAX)
        *--row = (uint8_t)(writer->size >> 8);
    *--row = writer->size > UINT8_MAX ? 0xc5 : 0xc4;
    *--row = 0;
    *--row = 0x92;
    return (struct p2l_span){row, (size_t)(body - row) + writer->size};
}
