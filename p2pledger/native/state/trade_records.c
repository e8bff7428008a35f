/* Reads and writes the records of trades; see trade_records.h. */

#include "state/trade_records.h"

#include "allocator.h"
#include "messagepack.h"
#include "state/differences.h"
#include "state/memo.h"

#include <stdlib.h>

static const uint8_t RECORD_TAG[27 + 1] = "p2pledger: record of trade:", OPEN_TAG[32 + 1] = "p2pledger: an open instruction: ";
static const uint8_t LAST_NUMBER_KEY[81] = {LAST_TRADE_NUMBER};

/* A piece is its size and its bytes, or COPY plus its size and the offset of equal earlier bytes. */
enum { PIECE_MAX = 127, COPY = 0x80, COPIED_MIN = 4 };
enum {
    MEMBER_MAX = 33 + 2 + (1 + PIECE_MAX) * P2L_MEMBER_LEGS_MAX + (34 + PIECE_MAX) * P2L_MEMBER_AFFIRMATIONS_MAX +
                 2 * P2L_MEMBER_ROW_MAX,
    BODY_MAX = P2L_MEMBERS_MAX * MEMBER_MAX,
    HEAD_MAX = 2 + 3,
    PACKED_AHEAD = 32,
    FIELDS_BEFORE_PAIR = 21, /* of an instruction row, with its schema number */
};
_Static_assert(BODY_MAX <= UINT16_MAX, "an offset has two bytes");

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

static uint64_t read_last_number(const struct p2l_state *state)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t number;
    if (!p2l_state_get(state, SHARED, LAST_NUMBER_KEY, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 2) && p2l_read_uint(&reader, &number) ? number : 0;
}

int p2l_has_trade_records(const struct p2l_state *state)
{
    return p2l_has_trade_tables(state) && read_last_number(state) > 0;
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

static void load_record(const struct p2l_state *state, uint64_t number, struct p2l_trade_record *record)
{
    uint8_t key[36];
    struct p2l_span row;
    record->count = 0;
    if (number != 0 && p2l_state_get(state, LEGS, p2l_trade_record_key(number, key), &row))
        p2l_trade_record_read(row, record);
}

const struct p2l_member *p2l_trade_record_member(const struct p2l_trade_record *record, const uint8_t id[32])
{
    for (size_t i = 0; i < record->count; i++)
        if (memcmp(record->members[i].id, id, 32) == 0)
            return &record->members[i];
    return NULL;
}

int p2l_pointer_follow(const struct p2l_state *state, struct p2l_span row, const uint8_t id[32], struct p2l_member *member)
{
    struct p2l_trade_record record;
    const struct p2l_member *found;
    load_record(state, p2l_pointer_number(row), &record);
    if ((found = p2l_trade_record_member(&record, id)) != NULL)
        *member = *found;
    return found != NULL;
}

struct p2l_span p2l_member_row(const struct p2l_member *member, uint8_t buffer[P2L_MEMBER_ROW_MAX])
{
    struct p2l_span piece;
    size_t size = 0;
    for (size_t at = member->row_at; read_piece(member->body, &at, &piece); size += piece.size)
        memmove(buffer + size, piece.data, piece.size); /* GCC would expand memcpy to a string instruction, which starts slowly. */
    return (struct p2l_span){buffer, size};
}

/* Writing ------------------------------------------------------------------------------------------------------- */

struct writer {
    uint8_t *body;
    size_t size;
};

static const uint8_t *find_piece(const struct writer *writer, const uint8_t *piece, size_t size)
{
    const uint8_t *at = writer->body, *end;
    if (size < COPIED_MIN || size > writer->size)
        return NULL;
    for (end = at + (writer->size - size) + 1; (at = memchr(at, piece[0], (size_t)(end - at))) != NULL; at++)
        if (at[size - 1] == piece[size - 1] && memcmp(at, piece, size) == 0)
            return at;
    return NULL;
}

static void write_piece(struct writer *writer, const uint8_t *piece, size_t size)
{
    const uint8_t *earlier = find_piece(writer, piece, size);
    uint8_t *out = writer->body + writer->size;
    if (earlier != NULL) {
        out[0] = (uint8_t)(COPY | size);
        out[1] = (uint8_t)((earlier - writer->body) >> 8);
        out[2] = (uint8_t)(earlier - writer->body);
        writer->size += 3;
    } else {
        out[0] = (uint8_t)size;
        memcpy(out + 1, piece, size);
        writer->size += 1 + size;
    }
}

static void write_pieces(struct writer *writer, const uint8_t *bytes, size_t size)
{
    for (size_t at = 0; at < size; at += PIECE_MAX)
        write_piece(writer, bytes + at, size - at < PIECE_MAX ? size - at : PIECE_MAX);
}

/* The instruction row is cut around its values of 32 bytes, since these repeat: accounts, identifiers and digests. */
static void write_member(struct writer *writer, const struct p2l_member *member, struct p2l_span row)
{
    size_t written = 0;
    write_piece(writer, member->id, 32);
    writer->body[writer->size++] = (uint8_t)member->leg_count;
    writer->body[writer->size++] = (uint8_t)member->affirmation_count;
    for (size_t i = 0; i < member->leg_count; i++)
        write_piece(writer, member->legs[i].data, member->legs[i].size);
    for (size_t i = 0; i < member->affirmation_count; i++) {
        write_piece(writer, member->affirmations[i].account, 32);
        write_piece(writer, member->affirmations[i].row.data, member->affirmations[i].row.size);
    }
    for (size_t at = 2; at + 32 <= row.size; at++)
        if (row.data[at - 2] == 0xc4 && row.data[at - 1] == 32) {
            write_pieces(writer, row.data + written, at - written);
            write_piece(writer, row.data + at, 32);
            written = at + 32;
            at = written - 1;
        }
    write_pieces(writer, row.data + written, row.size - written);
    writer->body[writer->size++] = 0;
}

/* Packing ------------------------------------------------------------------------------------------------------- */

/* An instruction that the block has written. */
struct change {
    uint8_t is_follower, id[32]; /* the order in which they are packed */
    uint8_t is_open;
    uint64_t number;     /* of the record that had it; 0 if it is new */
    struct p2l_span row; /* its data is NULL if it was deleted */
    const uint8_t *pair; /* NULL if it has none */
};

struct packing {
    struct p2l_state *state;
    struct change *changes;
    size_t count, capacity;
    uint64_t last_number;
    struct p2l_memo memo;
    struct p2l_trade_record own, other;
    uint8_t row[P2L_MEMBER_ROW_MAX], record[HEAD_MAX + BODY_MAX];
};

static void read_pair(struct change *change)
{
    struct p2l_reader reader = p2l_reader_over(change->row);
    const uint8_t *pair;
    uint64_t count;
    uint8_t is_principal;
    if (!p2l_read_array(&reader, &count))
        return;
    for (int i = 0; i < FIELDS_BEFORE_PAIR; i++)
        if (!p2l_skip_value(&reader, 2))
            return;
    if (p2l_read_bytes(&reader, 32, &pair) && p2l_read_head(&reader, &is_principal)) {
        change->pair = pair;
        change->is_follower = is_principal == 0xc2;
    }
}

static int add_change(struct packing *packing, const uint8_t *id, uint64_t number, struct p2l_span row, int is_open)
{
    struct change *change;
    if (packing->count == packing->capacity) {
        const size_t capacity = 2 * packing->capacity + 64;
        void *memory = p2l_reallocate(packing->changes, capacity * sizeof *change);
        if (memory == NULL)
            return 0;
        packing->changes = memory;
        packing->capacity = capacity;
    }
    change = &packing->changes[packing->count++];
    *change = (struct change){.is_open = (uint8_t)is_open, .number = number, .row = row};
    memcpy(change->id, id, 32);
    read_pair(change);
    return 1;
}

/* Finds the records of the open members from `first` on, together. One without a pointer is dropped. */
static void find_open_records(struct packing *packing, size_t first)
{
    struct p2l_search pointers[PACKED_AHEAD];
    size_t kept = first;
    for (; first < packing->count; first += PACKED_AHEAD) {
        const size_t count = packing->count - first < PACKED_AHEAD ? packing->count - first : PACKED_AHEAD;
        for (size_t i = 0; i < count; i++)
            pointers[i].key = packing->changes[first + i].id;
        p2l_state_search(packing->state, INSTRUCTIONS, pointers, count);
        for (size_t i = 0; i < count; i++)
            if ((packing->changes[first + i].number = p2l_pointer_number(pointers[i].value)) != 0)
                packing->changes[kept++] = packing->changes[first + i];
    }
    packing->count = kept;
}

static int add_stored_change(void *packing, struct p2l_span key, struct p2l_span was, struct p2l_span is)
{
    const uint64_t number = p2l_pointer_number(was);
    const int stays_loose = was.data != NULL && number == 0;
    return stays_loose || p2l_pointer_number(is) != 0 || add_change(packing, key.data, number, is, 0);
}

static int list_changes(struct packing *packing, const struct p2l_state *parent)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    size_t first_open;
    if (!p2l_differences_visit(parent, packing->state, INSTRUCTIONS, add_stored_change, packing))
        return 0;
    first_open = packing->count;
    p2l_cursor_open(&cursor, packing->state, AFFIRMATIONS, OPEN_TAG, 32, NULL);
    while (p2l_cursor_next(&cursor, &key, &row))
        if (!add_change(packing, key.data + 32, 0, row, 1))
            return 0;
    find_open_records(packing, first_open);
    return 1;
}

static int compare_changes(const void *one, const void *other)
{
    const struct change *left = one, *right = other;
    return left->is_follower != right->is_follower ? left->is_follower - right->is_follower : memcmp(left->id, right->id, 32);
}

static int is_piece(struct p2l_span row)
{
    return row.size > 0 && row.size <= PIECE_MAX;
}

/* Collects an instruction's loose legs and affirmations. 0 if a record cannot hold it. */
static int gather(const struct p2l_state *state, const struct change *change, struct p2l_member *member)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    if (change->row.data == NULL || change->row.size > P2L_MEMBER_ROW_MAX)
        return 0;
    member->id = change->id;
    member->leg_count = member->affirmation_count = 0;
    p2l_cursor_open(&cursor, state, LEGS, change->id, 32, NULL);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        if (member->leg_count == P2L_MEMBER_LEGS_MAX || p2l_load32(key.data + 32) != member->leg_count || !is_piece(row))
            return 0;
        member->legs[member->leg_count++] = row;
    }
    p2l_cursor_open(&cursor, state, AFFIRMATIONS, change->id, 32, NULL);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        if (member->affirmation_count == P2L_MEMBER_AFFIRMATIONS_MAX || !is_piece(row))
            return 0;
        member->affirmations[member->affirmation_count++] = (struct p2l_member_affirmation){key.data + 32, row};
    }
    return 1;
}

/* Writes a record in which `member` takes the place of the changed instruction. With NULL, that leaves the record. */
static int write_record(struct packing *packing, uint64_t number, const struct p2l_trade_record *record,
                        const struct change *change, const struct p2l_member *member)
{
    struct writer writer = {packing->record + HEAD_MAX, 0};
    uint8_t key[36], *row = writer.body;
    int found;
    for (size_t i = 0; i <= record->count; i++) {
        const int order = i < record->count ? memcmp(record->members[i].id, change->id, 32) : 1;
        if (order >= 0 && member != NULL) {
            write_member(&writer, member, change->row);
            member = NULL;
        }
        if (order != 0 && i < record->count)
            write_member(&writer, &record->members[i], p2l_member_row(&record->members[i], packing->row));
    }
    if (writer.size == 0)
        return p2l_state_delete(packing->state, LEGS, p2l_trade_record_key(number, key), &found) == P2L_OK;
    *--row = (uint8_t)writer.size;
    if (writer.size > UINT8_MAX)
        *--row = (uint8_t)(writer.size >> 8);
    *--row = writer.size > UINT8_MAX ? 0xc5 : 0xc4;
    *--row = 0;
    *--row = 0x92;
    return p2l_state_put(packing->state, LEGS, p2l_trade_record_key(number, key), row, (size_t)(writer.body - row) + writer.size) == P2L_OK;
}

/* The record of its pair, which it joins; or 0. A principal that has a record stays there, and so does an unchanged row. */
static uint64_t choose_pairs_record(struct packing *packing, const struct change *change, const struct p2l_member *stored)
{
    struct p2l_span pointer, row;
    uint64_t number;
    if (change->pair == NULL || (stored != NULL && !change->is_follower) ||
        !p2l_state_get(packing->state, INSTRUCTIONS, change->pair, &pointer))
        return 0;
    if ((number = p2l_pointer_number(pointer)) == change->number)
        return 0;
    if (stored != NULL) {
        row = p2l_member_row(stored, packing->row);
        if (row.size == change->row.size && memcmp(row.data, change->row.data, row.size) == 0)
            return 0;
    }
    load_record(packing->state, number, &packing->other);
    return packing->other.count > 0 && packing->other.count < P2L_MEMBERS_MAX ? number : 0;
}

/* Loads the paths to the loose legs and affirmations of some changes, together. */
static void prefetch_loose_rows(const struct packing *packing, size_t first)
{
    uint8_t keys[PACKED_AHEAD][64] = {{0}};
    struct p2l_search rows[PACKED_AHEAD];
    size_t count = 0;
    for (size_t i = first; i < packing->count && i < first + PACKED_AHEAD; i++)
        if (packing->changes[i].row.data != NULL) {
            rows[count].key = memcpy(keys[count], packing->changes[i].id, 32);
            count++;
        }
    p2l_state_prefetch(packing->state, LEGS, rows, count);
    p2l_state_prefetch(packing->state, AFFIRMATIONS, rows, count);
}

/* Loads the paths to the pointers and records that some changes will read or write, together. */
static void prefetch_changes(const struct packing *packing, size_t first)
{
    uint8_t keys[PACKED_AHEAD][36];
    struct p2l_search pointers[2 * PACKED_AHEAD], records[PACKED_AHEAD];
    size_t pointer_count = 0, record_count = 0;
    for (size_t i = first; i < packing->count && i < first + PACKED_AHEAD; i++) {
        const struct change *change = &packing->changes[i];
        if (change->row.data != NULL && !change->is_open)
            pointers[pointer_count++].key = change->id;
        if (change->pair != NULL && (change->number == 0 || change->is_follower))
            pointers[pointer_count++].key = change->pair;
        if (change->number != 0) {
            records[record_count].key = p2l_trade_record_key(change->number, keys[record_count]);
            record_count++;
        }
    }
    p2l_state_search(packing->state, INSTRUCTIONS, pointers, pointer_count);
    p2l_state_prefetch(packing->state, LEGS, records, record_count);
    prefetch_loose_rows(packing, first);
}

static int pack_instruction(struct packing *packing, const struct change *change)
{
    struct p2l_state *state = packing->state;
    const struct p2l_member *stored;
    struct p2l_member member;
    uint8_t key[64], pointer[2 + 9] = {0x92, 0};
    uint64_t own, number = 0, deleted;
    int found;
    load_record(state, change->number, &packing->own);
    stored = p2l_trade_record_member(&packing->own, change->id);
    own = stored != NULL ? change->number : 0;
    if (gather(state, change, &member) && (number = choose_pairs_record(packing, change, stored)) == 0) {
        number = own != 0 ? own : ++packing->last_number;
        packing->other.count = 0;
    }
    if (own != 0 && !write_record(packing, own, &packing->own, change, number == own ? &member : NULL))
        return 0;
    if (number != 0 && number != own && !write_record(packing, number, &packing->other, change, &member))
        return 0;
    if (number != 0 && (p2l_state_delete_prefix(state, LEGS, change->id, 32, &deleted) != P2L_OK ||
                        p2l_state_delete_prefix(state, AFFIRMATIONS, change->id, 32, &deleted) != P2L_OK))
        return 0;
    if (number != 0 && (number != change->number || !change->is_open) &&
        p2l_state_put(state, INSTRUCTIONS, change->id, pointer, 2 + p2l_write_uint(pointer + 2, number)) != P2L_OK)
        return 0;
    if (!change->is_open)
        return 1;
    p2l_open_key(change->id, key);
    return (number != 0 || p2l_state_put(state, INSTRUCTIONS, change->id, change->row.data, change->row.size) == P2L_OK) &&
           p2l_state_delete(state, AFFIRMATIONS, key, &found) == P2L_OK;
}

int p2l_trades_pack(struct p2l_state *state, const struct p2l_state *parent)
{
    struct packing *packing;
    uint8_t row[2 + 9] = {0x92, 1};
    uint64_t last_before;
    int is_done;
    if (!p2l_has_trade_tables(state) || !p2l_has_trade_tables(parent) ||
        !(p2l_state_differs(parent, state, INSTRUCTIONS) || p2l_state_count(state, AFFIRMATIONS) > 0))
        return P2L_OK;
    if ((packing = p2l_allocate(sizeof *packing)) == NULL)
        return P2L_NO_MEMORY;
    packing->state = state;
    packing->changes = NULL;
    packing->count = packing->capacity = 0;
    packing->last_number = last_before = read_last_number(state);
    is_done = list_changes(packing, parent);
    if (is_done && packing->count > 1)
        qsort(packing->changes, packing->count, sizeof *packing->changes, compare_changes);
    p2l_state_lend_memo(state, &packing->memo, UINT64_C(1) << INSTRUCTIONS);
    for (size_t i = 0; is_done && i < packing->count; i++) {
        if (i % PACKED_AHEAD == 0)
            prefetch_changes(packing, i);
        is_done = pack_instruction(packing, &packing->changes[i]);
    }
    p2l_state_lend_memo(state, NULL, 0);
    if (is_done && packing->last_number != last_before)
        is_done = p2l_state_put(state, SHARED, LAST_NUMBER_KEY, row, 2 + p2l_write_uint(row + 2, packing->last_number)) == P2L_OK;
    free(packing->changes);
    free(packing);
    return is_done ? P2L_OK : P2L_NO_MEMORY;
}
