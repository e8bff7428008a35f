/* The canonical scan: a signed batch, or single signed transactions, into columns (docs/reference/protocol/README.md).
 *
 * One pass, item by item, over bytes that nobody has judged yet. Every read is bounded by the end; a length is
 * compared with the bytes that are left before it is used; nothing is allocated for a count before its items were
 * read. The first wrong item ends the scan with a refusal and its offset; which one is found first is part of the
 * contract with _reference/. */

#include "allocator.h"
#include "internal.h"
#include "messagepack.h"
#include "generated/numbers.h"

#include <stdlib.h>

const char *p2l_refusal_name(int refusal)
{
    static const char *const NAMES[] = {
        "none",          "truncated", "trailing", "not_canonical",     "wrong_type", "unknown_version",
        "wrong_network", "too_large", "too_many", "unknown_operation", "bad_form",   "signatures_unsorted",
        "empty"};
    return NAMES[refusal >= 0 && refusal <= P2L_EMPTY ? refusal : 0];
}

/* The schemas of the operations (docs/reference/protocol/transactions.md), as primitives/schema/schemas.py lists them. */
enum {
    FIELD_BYTES,            /* least .. most of them */
    FIELD_BYTES_OR_NOTHING, /* most, or none */
    FIELD_NUMBER,           /* least .. most */
    FIELD_SWITCH,
    FIELD_TEXT, /* least .. most bytes */
    FIELD_POLICY,
    FIELD_RECORD,        /* an array of the next `most` fields */
    FIELD_LIST,          /* least .. most of what the next field says, which with all inside it is `span` fields */
    FIELD_ASCENDING_LIST /* the same; items are not records of lists, and strictly ascend by (the first of) their bytes */
};
struct field {
    uint8_t kind;
    uint8_t span;
    uint64_t least, most;
};
/* One way to encode an operation. Those of a code stand in the order of their rules versions, and end with one whose
 * `fields` is nullptr. */
struct schema {
    const struct field *fields;
    uint32_t rules_version;
    uint16_t count; /* of the operation's own fields, without those inside others */
    uint16_t added; /* so many at the end came with one later version; they may not all be zero or empty */
};
#include "generated/operation_schemas.h"

/* Of an item of a list: the bytes by which it is ordered. Numbers in canonical form ascend as their bytes do. */
struct order {
    const uint8_t *bytes;
    size_t size;
};

static int order_before(const struct order *one, const struct order *other)
{
    int found = memcmp(one->bytes, other->bytes, one->size < other->size ? one->size : other->size);
    return found < 0 || (found == 0 && one->size < other->size);
}

static const struct field *read_field(struct p2l_reader *reader, const struct field *field, struct order *order);

/* The field behind the list's, or nullptr. */
static const struct field *read_list(struct p2l_reader *reader, const struct field *field)
{
    struct order order, previous = {nullptr, 0};
    size_t at = reader->position;
    uint64_t count;
    if (!p2l_read_array(reader, &count))
        return nullptr;
    if (count < field->least || count > field->most) {
        p2l_refuse(reader, P2L_BAD_FORM, at);
        return nullptr;
    }
    for (uint64_t i = 0; i < count; i++, previous = order) {
        at = reader->position;
        if (read_field(reader, field + 1, &order) == nullptr)
            return nullptr;
        if (field->kind == FIELD_ASCENDING_LIST && i > 0 && !order_before(&previous, &order)) {
            p2l_refuse(reader, P2L_BAD_FORM, at);
            return nullptr;
        }
    }
    return field + 1 + field->span;
}

/* Reads one field, however much is in it. The field behind it, or nullptr with the refusal in the reader. As deep as forms
 * are, three at most. */
static const struct field *read_field(struct p2l_reader *reader, const struct field *field, struct order *order)
{
    size_t at = reader->position;
    const struct field *next = field + 1;
    struct p2l_policy policy;
    struct order inside;
    uint64_t value;
    uint8_t head;
    *order = (struct order){nullptr, 0};
    switch (field->kind) {
    case FIELD_BYTES:
        if (!p2l_read_binary(reader, field->least, field->most, &order->bytes))
            return nullptr;
        order->size = (size_t)(reader->data + reader->position - order->bytes);
        return next;
    case FIELD_BYTES_OR_NOTHING:
        if (!p2l_read_binary(reader, 0, field->most, &order->bytes))
            return nullptr;
        order->size = (size_t)(reader->data + reader->position - order->bytes);
        if (order->size != 0 && order->size != field->most)
            break;
        return next;
    case FIELD_NUMBER:
        if (!p2l_read_uint(reader, &value))
            return nullptr;
        if (value < field->least || value > field->most)
            break;
        *order = (struct order){reader->data + at, reader->position - at};
        return next;
    case FIELD_SWITCH:
        if (!p2l_read_head(reader, &head))
            return nullptr;
        if (head != 0xc2 && head != 0xc3) {
            p2l_refuse_type(reader, head);
            return nullptr;
        }
        reader->position++;
        *order = (struct order){reader->data + at, 1};
        return next;
    case FIELD_TEXT:
        if (!p2l_read_text(reader, field->least, field->most, &order->bytes))
            return nullptr;
        order->size = (size_t)(reader->data + reader->position - order->bytes);
        return next;
    case FIELD_POLICY:
        return p2l_read_policy(reader, &policy) ? next : nullptr;
    case FIELD_RECORD:
        if (!p2l_read_fields(reader, field->most))
            return nullptr;
        for (uint64_t i = 0; i < field->most; i++) {
            next = read_field(reader, next, i == 0 ? order : &inside);
            if (next == nullptr)
                return nullptr;
        }
        return next;
    default:
        return read_list(reader, field);
    }
    p2l_refuse(reader, P2L_BAD_FORM, at);
    return nullptr;
}

/* Whether the item between two offsets is zero, false or empty. */
static int says_nothing(const struct p2l_reader *reader, size_t from)
{
    const uint8_t *item = reader->data + from;
    size_t size = reader->position - from;
    return size == 1 ? *item == 0x00 || *item == 0xa0 || *item == 0x90 || *item == 0xc2
                     : size == 2 && item[0] == 0xc4 && item[1] == 0;
}

/* Reads the fields of the operation that begins at `start`. */
static int read_fields(struct p2l_reader *reader, const struct schema *schema, size_t start)
{
    const struct field *field = schema->fields;
    struct order order;
    int is_needed = schema->added == 0;
    for (size_t left = schema->count; left > 0; left--) {
        size_t at = reader->position;
        field = read_field(reader, field, &order);
        if (field == nullptr)
            return 0;
        is_needed |= left <= schema->added && !says_nothing(reader, at);
    }
    return is_needed ? 1 : p2l_refuse(reader, P2L_BAD_FORM, start);
}

/* Reads `count` fields by the first schema that they fit. nullptr leaves the refusal of the last one of that length. */
static const struct schema *read_by_schemas(struct p2l_reader *reader, const struct schema *schema, uint64_t count,
                                            size_t start)
{
    const size_t at = reader->position;
    const int refusal = reader->refusal;
    int was_tried = 0;
    for (; schema->fields != nullptr; schema++) {
        if (schema->count != count)
            continue;
        reader->position = at;
        reader->refusal = refusal;
        if (read_fields(reader, schema, start))
            return schema;
        was_tried = 1;
    }
    if (!was_tried)
        p2l_refuse(reader, P2L_BAD_FORM, start);
    return nullptr;
}

static int read_operation(struct p2l_reader *reader, struct p2l_row *row, uint32_t *only_dealings)
{
    size_t start = reader->position, at;
    uint64_t count, number;
    const struct schema *schema;
    if (!p2l_read_array(reader, &count))
        return 0;
    if (count == 0)
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    at = reader->position;
    if (!p2l_read_uint(reader, &number))
        return 0;
    if (number >= sizeof SCHEMAS / sizeof *SCHEMAS || SCHEMAS[number] == nullptr)
        return p2l_refuse(reader, P2L_UNKNOWN_OPERATION, at);
    schema = read_by_schemas(reader, SCHEMAS[number], count - 1, start);
    if (schema == nullptr)
        return 0;
    if (start == row->operations_at)
        row->approved = number == EXECUTE_APPROVED;
    else
        row->approved &= number == INSTRUCT || number == AFFIRM || number == TRANSFER;
    /* The core reads no other later schema. */
    if (schema != SCHEMAS[number] && number != TRANSFER && number != TAKE_OFFER && number != INSTRUCT && number != AFFIRM)
        row->plain = row->bulk = row->groups = row->approved = *only_dealings = 0;
    if (number == INSTRUCT || number == AFFIRM || number == SETTLE || number == ENTER_TRADING_ORDER ||
        number == CANCEL_TRADING_ORDER)
        row->groups &= P2L_SIMPLE_DEALINGS;
    else if (number == TRANSFER)
        row->groups &= P2L_SIMPLE_MOVEMENTS | P2L_SIMPLE_ENTRY;
    else if (number == APPEND_ENTRY)
        row->groups &= row->plain ? P2L_SIMPLE_ENTRY : 0; /* a second one follows an operation that is not plain */
    else
        row->groups &= number <= RELEASE || number == ALLOCATE || number == CROSS ? P2L_SIMPLE_MOVEMENTS : 0;
    row->plain &= number <= RELEASE;
    row->call = number == CALL_PROGRAM && row->operation_count == 1 && schema == SCHEMAS[number];
    *only_dealings &= number == INSTRUCT || number == AFFIRM || number == SETTLE || number == ENTER_TRADING_ORDER ||
                      number == CANCEL_TRADING_ORDER || number == ALLOCATE;
    row->bulk &= number <= RELEASE || number == PLACE_OFFER || number == INSTRUCT || number == AFFIRM ||
                 number == ALLOCATE || number == CROSS || (number == TAKE_OFFER && row->operation_count == 1);
    if (schema->rules_version > row->rules_version)
        row->rules_version = schema->rules_version;
    return 1;
}

static int read_once(struct p2l_reader *reader, struct p2l_row *row)
{
    const size_t start = reader->position, objects = 32 * (size_t)row->operation_count;
    const uint8_t *bytes;
    if (!p2l_read_binary(reader, P2L_ONCE_HEAD, P2L_ONCE_HEAD + P2L_ONCE_TIMES + objects, &bytes))
        return 0;
    row->once_at = (uint32_t)(bytes - reader->data);
    const uint8_t flags = bytes[P2L_ONCE_HEAD - 1], *times = bytes + P2L_ONCE_HEAD;
    const int is_dated = flags & P2L_ONCE_DATED;
    const size_t size = reader->position - row->once_at, head = is_dated ? P2L_ONCE_HEAD + P2L_ONCE_TIMES : P2L_ONCE_HEAD;
    const uint32_t rules_version = is_dated ? GATE_KEYS_EXPIRE : GATE_IDEMPOTENCY_KEYS;
    if ((size != head && size != head + objects) || flags > (P2L_ONCE_STRICT | P2L_ONCE_DATED))
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    if (is_dated && (p2l_load64(times) == 0 || p2l_load64(times) > p2l_load64(times + 8)))
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    if (row->rules_version < rules_version)
        row->rules_version = rules_version;
    return 1;
}

static int read_path(struct p2l_reader *reader, struct p2l_row *row)
{
    const size_t start = reader->position;
    const uint8_t *bytes;
    if (!p2l_read_binary(reader, 32, 32 * P2L_MAX_PATH_HASHES, &bytes))
        return 0;
    const size_t size = (size_t)(reader->data + reader->position - bytes);
    if (size % 32 != 0)
        return p2l_refuse(reader, P2L_BAD_FORM, start);
    row->path_hashes = (uint32_t)(size / 32);
    if (row->rules_version < GATE_BUNDLES)
        row->rules_version = GATE_BUNDLES;
    return 1;
}

/* Room for one more item of `size` bytes, doubling; never more than the scanned bytes justify. */
static int grow(void *array, size_t wanted, size_t size)
{
    void *memory;
    memcpy(&memory, array, sizeof memory);
    memory = p2l_reallocate(memory, wanted * size);
    if (memory == nullptr)
        return 0;
    memcpy(array, &memory, sizeof memory);
    return 1;
}

static int row_add(struct p2l_columns *columns, struct p2l_row **row)
{
    if (columns->count == columns->capacity) {
        size_t wanted = columns->capacity ? 2 * columns->capacity : 16;
        if (!grow(&columns->rows, wanted, sizeof *columns->rows) || !grow(&columns->ids, wanted, 32))
            return 0;
        columns->capacity = wanted;
    }
    *row = &columns->rows[columns->count];
    return 1;
}

static int signature_add(struct p2l_columns *columns, const uint8_t *public_key, const uint8_t *signature)
{
    if (columns->signature_count == columns->signature_capacity) {
        size_t wanted = columns->signature_capacity ? 2 * columns->signature_capacity : 16;
        if (!grow(&columns->public_keys, wanted, 32) || !grow(&columns->signatures, wanted, 64))
            return 0;
        columns->signature_capacity = wanted;
    }
    memcpy(columns->public_keys + 32 * columns->signature_count, public_key, 32);
    memcpy(columns->signatures + 64 * columns->signature_count, signature, 64);
    columns->signature_count++;
    return 1;
}

/* Reads one signed transaction and adds its row. P2L_MALFORMED leaves the refusal in the reader and the columns with
 * perhaps too many signatures, which the caller takes back. */
static int read_transaction(struct p2l_columns *columns, struct p2l_reader *reader, const uint8_t network[8],
                            const struct p2l_limits *limits, uint64_t signature_room)
{
    size_t start = reader->position, body_at, body_end, at;
    uint64_t count, valid_until, max_fee;
    const uint8_t *bytes, *previous = nullptr;
    struct p2l_row *row;

    if (!row_add(columns, &row))
        return P2L_NO_MEMORY;
    const int is_bundled = start < reader->end && reader->data[start] == 0x93;
    if (!p2l_read_fields(reader, is_bundled ? 3 : 2))
        return P2L_MALFORMED;
    body_at = reader->position;
    const int has_once = body_at < reader->end && reader->data[body_at] == 0x98;
    if (!p2l_read_versioned(reader, has_once ? 8 : 7))
        return P2L_MALFORMED;
    at = reader->position;
    if (!p2l_read_bytes(reader, 8, &bytes))
        return P2L_MALFORMED;
    if (memcmp(bytes, network, 8) != 0) {
        p2l_refuse(reader, P2L_WRONG_NETWORK, at);
        return P2L_MALFORMED;
    }
    if (!p2l_read_uint(reader, &valid_until) || !p2l_read_bytes(reader, 16, &bytes) ||
        !p2l_read_bytes(reader, 32, &bytes))
        return P2L_MALFORMED;
    row->fee_payer_at = (uint32_t)(bytes - reader->data);
    if (!p2l_read_uint(reader, &max_fee))
        return P2L_MALFORMED;
    at = reader->position;
    if (!p2l_read_array(reader, &count))
        return P2L_MALFORMED;
    if (count == 0 || count > limits->operations) {
        p2l_refuse(reader, count == 0 ? P2L_EMPTY : P2L_TOO_MANY, at);
        return P2L_MALFORMED;
    }
    row->operations_at = (uint32_t)reader->position;
    row->operation_count = (uint32_t)count;
    uint32_t only_dealings = 1;
    row->plain = row->bulk = row->rules_version = 1;
    row->groups = P2L_SIMPLE_MOVEMENTS | P2L_SIMPLE_ENTRY | (count <= P2L_MAX_SIMPLE_DEALINGS ? P2L_SIMPLE_DEALINGS : 0);
    for (uint64_t i = 0; i < count; i++)
        if (!read_operation(reader, row, &only_dealings))
            return P2L_MALFORMED;
    row->bulk |= only_dealings; /* what a settlement or a fill moves is told apart, and cannot be sorted among transfers */
    row->bulk |= (row->groups & P2L_SIMPLE_ENTRY) != 0;
    row->bulk |= row->approved;
    row->once_at = 0;
    if (has_once && !read_once(reader, row))
        return P2L_MALFORMED;
    body_end = reader->position;
    if (!p2l_read_array(reader, &count))
        return P2L_MALFORMED;
    if (count == 0 || count > limits->signatures || count > signature_room) {
        p2l_refuse(reader, count == 0 ? P2L_EMPTY : P2L_TOO_MANY, body_end);
        return P2L_MALFORMED;
    }
    row->first_signature = (uint32_t)columns->signature_count;
    row->signature_count = (uint32_t)count;
    for (uint64_t i = 0; i < count; i++) {
        const uint8_t *public_key, *signature;
        if (!p2l_read_fields(reader, 2))
            return P2L_MALFORMED;
        at = reader->position;
        if (!p2l_read_bytes(reader, 32, &public_key))
            return P2L_MALFORMED;
        if (previous != nullptr && memcmp(public_key, previous, 32) <= 0) {
            p2l_refuse(reader, P2L_SIGNATURES_UNSORTED, at);
            return P2L_MALFORMED;
        }
        previous = public_key;
        if (!p2l_read_bytes(reader, 64, &signature))
            return P2L_MALFORMED;
        if (!signature_add(columns, public_key, signature))
            return P2L_NO_MEMORY;
    }
    row->path_hashes = 0;
    if (is_bundled && !read_path(reader, row))
        return P2L_MALFORMED;
    if (reader->position - start > limits->transaction_bytes) {
        p2l_refuse(reader, P2L_TOO_LARGE, start);
        return P2L_MALFORMED;
    }
    row->start = (uint32_t)start;
    row->end = (uint32_t)reader->position;
    row->valid_until = valid_until;
    row->max_fee = max_fee;
    row->body_at = (uint32_t)body_at;
    row->body_end = (uint32_t)body_end;
    columns->count++;
    return P2L_OK;
}

/* What is known once all rows are: their ids, which are hashed together, and the rules version that they need. */
static void rows_finish(struct p2l_columns *columns)
{
    struct p2l_message messages[256];
    for (size_t i = 0; i < columns->count;) {
        size_t some = 0;
        for (; some < 256 && i < columns->count; some++, i++) {
            const struct p2l_row *row = &columns->rows[i];
            if (row->rules_version > columns->rules_version)
                columns->rules_version = row->rules_version;
            messages[some] = (struct p2l_message){columns->data + row->body_at, row->body_end - row->body_at,
                                                  columns->ids + 32 * i};
        }
        p2l_sha256_messages((const uint8_t *)"p2pl.tx1", 8, messages, some);
    }
}

void p2l_columns_init(struct p2l_columns *columns, const uint8_t *data, size_t size)
{
    memset(columns, 0, sizeof *columns);
    columns->data = data;
    columns->size = size;
    columns->rules_version = 1;
}

void p2l_columns_free(struct p2l_columns *columns)
{
    free(columns->rows);
    free(columns->ids);
    free(columns->public_keys);
    free(columns->signatures);
    p2l_columns_init(columns, nullptr, 0);
}

/* Offsets are kept in 32 bits. */
static const size_t SIZE_MAX_SCANNED = 0x7fffffff;

static int read_batch(struct p2l_columns *columns, struct p2l_reader *reader, const uint8_t network[8],
                      const struct p2l_limits *limits, const uint8_t *digest)
{
    size_t batch_at, batch_end, at;
    uint64_t count, signature_room = limits->batch_signatures;
    const uint8_t *bytes;

    if (columns->size > SIZE_MAX_SCANNED) {
        p2l_refuse(reader, P2L_TOO_LARGE, 0);
        return P2L_MALFORMED;
    }
    if (!p2l_read_fields(reader, 2))
        return P2L_MALFORMED;
    batch_at = reader->position;
    if (!p2l_read_versioned(reader, 6))
        return P2L_MALFORMED;
    at = reader->position;
    if (!p2l_read_bytes(reader, 8, &bytes))
        return P2L_MALFORMED;
    if (memcmp(bytes, network, 8) != 0) {
        p2l_refuse(reader, P2L_WRONG_NETWORK, at);
        return P2L_MALFORMED;
    }
    if (!p2l_read_bytes(reader, 32, &bytes))
        return P2L_MALFORMED;
    columns->maker_at = (uint32_t)(bytes - reader->data);
    if (!p2l_read_uint(reader, &columns->epoch) || !p2l_read_uint(reader, &columns->sequence))
        return P2L_MALFORMED;
    at = reader->position;
    if (!p2l_read_array(reader, &count))
        return P2L_MALFORMED;
    if (count == 0 || count > limits->transactions) {
        p2l_refuse(reader, count == 0 ? P2L_EMPTY : P2L_TOO_MANY, at);
        return P2L_MALFORMED;
    }
    for (uint64_t i = 0; i < count; i++) {
        int status = read_transaction(columns, reader, network, limits, signature_room);
        if (status != P2L_OK)
            return status;
        signature_room -= columns->rows[columns->count - 1].signature_count;
    }
    batch_end = reader->position;
    if (!p2l_read_bytes(reader, 64, &bytes))
        return P2L_MALFORMED;
    columns->maker_signature_at = (uint32_t)(bytes - reader->data);
    if (reader->position != reader->end) {
        p2l_refuse(reader, P2L_TRAILING, reader->position);
        return P2L_MALFORMED;
    }
    rows_finish(columns);
    if (digest != nullptr)
        memcpy(columns->digest, digest, 32);
    else
        p2l_sha256_tagged("p2pl.ba1", reader->data + batch_at, batch_end - batch_at, columns->digest);
    return P2L_OK;
}

int p2l_batch_scan(struct p2l_columns *columns, const uint8_t network[8], const struct p2l_limits *limits,
                   const uint8_t *digest)
{
    struct p2l_reader reader = {columns->data, 0, columns->size, 0, 0};
    int status = read_batch(columns, &reader, network, limits, digest);
    columns->refusal = reader.refusal;
    columns->refusal_at = reader.refusal_at;
    return status;
}

int p2l_transactions_scan(struct p2l_columns *columns, const size_t *sizes, size_t count, const uint8_t network[8],
                          const struct p2l_limits *limits, int *refusals)
{
    size_t start = 0;
    for (size_t i = 0; i < count; start += sizes[i], i++) {
        struct p2l_reader reader = {columns->data, start, start + sizes[i], 0, 0};
        size_t rows = columns->count, signatures = columns->signature_count;
        int status = read_transaction(columns, &reader, network, limits, UINT64_MAX);
        if (status == P2L_NO_MEMORY)
            return status;
        if (status == P2L_OK && reader.position != reader.end) {
            p2l_refuse(&reader, P2L_TRAILING, reader.position);
            status = P2L_MALFORMED;
        }
        refusals[i] = status == P2L_OK ? 0 : reader.refusal;
        if (status != P2L_OK) {
            columns->count = rows;
            columns->signature_count = signatures;
        }
    }
    rows_finish(columns);
    return P2L_OK;
}

static uint64_t cost_of(const uint8_t *costs, uint64_t code, size_t size)
{
    return p2l_load32(costs + 8 * code) + (uint64_t)p2l_load32(costs + 8 * code + 4) * size;
}

uint64_t p2l_columns_work(const struct p2l_columns *columns, size_t index, const uint8_t costs[P2L_COSTS])
{
    struct p2l_row row = columns->rows[index];
    struct p2l_reader reader = {columns->data, row.operations_at, row.body_end, 0, 0};
    uint64_t work = cost_of(costs, 0, row.end - row.start), count, code;
    uint32_t unused = 0;
    if (row.once_at != 0)
        work += 3 * cost_of(costs, 0, 0);
    for (uint32_t i = 0; i < row.operation_count; i++) {
        struct p2l_reader head = reader;
        size_t start = reader.position;
        /* The scan has read all of this before, and knows no code above 255. */
        if (!p2l_read_array(&head, &count) || !p2l_read_uint(&head, &code) || !read_operation(&reader, &row, &unused))
            break;
        work += cost_of(costs, code, reader.position - start);
    }
    return work;
}
