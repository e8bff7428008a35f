/* Idempotency keys; see idempotency.h. */

#include "market/idempotency.h"

#include "market/concerns.h"
#include "messagepack.h"
#include "generated/numbers.h"

enum { DIGEST = 16, ROW_KEY = 81, PREFIX = 1 + 4 + DIGEST + 32 };
enum { OBJECTS_MAX = 32 * 256 }; /* a transaction with more is for Python */
enum { MS_PER_DAY = 86400000 };

/* The fields of KeyPeriod that transactions read. */
struct period {
    uint64_t number, jump_height, jump_ms;
};

/* A search for the use that a call repeats, as find_first in features/idempotency/rules.py. */
struct search {
    const struct p2l_state *state;
    struct period period;
    int has_expiry;
    uint64_t live_from_ms; /* uses that began to age earlier have expired */
    const uint8_t *first;  /* the identifier of the best match so far, in `id`; or nullptr */
    uint8_t id[32];
    uint64_t first_height;
    int is_unreadable;
};

/* The fields of UsedKey that transactions read. */
struct use {
    const uint8_t *content, *id;
    uint64_t height, time_ms, signed_ms;
};

struct page {
    size_t count, live;
    struct p2l_once_entry last; /* only if the page is full */
    int has_more;               /* likewise */
};

/* Python has decoded this row at the start of the block. */
static struct period read_period(const struct p2l_state *state)
{
    const uint8_t key[ROW_KEY] = {KEY_PERIOD};
    uint64_t count = 0, fields[7] = {0};
    struct p2l_span value;
    if (p2l_state_get(state, SHARED, key, &value)) {
        struct p2l_reader reader = p2l_reader_over(value);
        p2l_read_array(&reader, &count);
        for (size_t i = 0; i < count && i < 7; i++)
            p2l_read_uint(&reader, &fields[i]);
    }
    return (struct period){.number = fields[1], .jump_height = fields[5], .jump_ms = fields[6]};
}

static uint64_t read_lifetime_ms(const struct p2l_state *state)
{
    const uint8_t key[2] = {0, IDEMPOTENCY_DAYS};
    struct p2l_span value;
    uint64_t days = 0;
    if (p2l_state_width(state, PARAMETERS) == sizeof key && p2l_state_get(state, PARAMETERS, key, &value)) {
        struct p2l_reader reader = p2l_reader_over(value);
        if (p2l_read_versioned(&reader, 2))
            p2l_read_uint(&reader, &days);
    }
    return (days != 0 ? days : DEFAULT_IDEMPOTENCY_DAYS) * MS_PER_DAY;
}

static int is_dated(const uint8_t *once)
{
    return once[P2L_ONCE_HEAD - 1] & P2L_ONCE_DATED;
}

/* Writes the key of a transaction's row. In a dated one, the start of the content follows the request. */
static void row_key(const struct p2l_state *state, const uint8_t *data, const struct p2l_row *row, uint64_t period,
                    uint8_t key[ROW_KEY])
{
    int is_frozen;
    const uint8_t *once = data + row->once_at;
    const uint8_t *payer = data + row->fee_payer_at, *broker = p2l_sub_account_broker(state, payer, &is_frozen);
    memset(key, 0, ROW_KEY);
    key[0] = USED_KEY;
    p2l_store32(key + 1, (uint32_t)period);
    memcpy(key + 5, once, DIGEST);
    memcpy(key + 5 + DIGEST, broker != nullptr ? broker : payer, 32);
    memcpy(key + PREFIX, once + DIGEST, is_dated(once) ? ROW_KEY - PREFIX : DIGEST);
}

static struct p2l_span objects_of(const uint8_t *data, const struct p2l_row *row)
{
    const size_t at = (size_t)row->once_at + P2L_ONCE_HEAD + (is_dated(data + row->once_at) ? P2L_ONCE_TIMES : 0);
    return (struct p2l_span){data + at, row->body_end - at};
}

static int read_use(struct p2l_span value, struct use *use)
{
    struct p2l_reader reader = p2l_reader_over(value);
    const uint8_t *skipped;
    uint64_t count, version;
    use->signed_ms = 0;
    return p2l_read_array(&reader, &count) && p2l_read_uint(&reader, &version) && version <= 2 && count == 7 + version &&
           p2l_read_bytes(&reader, DIGEST, &use->content) && p2l_read_bytes(&reader, 32, &use->id) &&
           p2l_read_bytes(&reader, DIGEST, &skipped) && p2l_read_uint(&reader, &use->height) &&
           p2l_read_uint(&reader, &use->time_ms) && p2l_read_uint(&reader, &count) &&
           p2l_read_binary(&reader, 0, value.size, &skipped) && (version != 2 || p2l_read_uint(&reader, &use->signed_ms));
}

/* Returns whether a use is live. It then matches, unless `content` is given and differs from its own. */
static int compare_use(struct search *search, const struct use *use, const uint8_t *content)
{
    uint64_t second_ms = use->signed_ms;
    if (second_ms == 0 && use->height < search->period.jump_height)
        second_ms = search->period.jump_ms;
    if (use->time_ms < search->live_from_ms && second_ms < search->live_from_ms)
        return 0;
    const int is_better = search->first == nullptr || (search->has_expiry && use->height > search->first_height);
    if (is_better && (content == nullptr || memcmp(use->content, content, DIGEST) == 0)) {
        search->first = memcpy(search->id, use->id, 32);
        search->first_height = use->height;
    }
    return 1;
}

static struct p2l_once_entry make_entry(const uint8_t *request, const uint8_t *content, uint64_t height)
{
    struct p2l_once_entry entry = {.is_set = 1, .height = height};
    memcpy(entry.request, request, DIGEST);
    memcpy(entry.content, content, DIGEST);
    return entry;
}

static struct page compare_page(struct search *search, const uint8_t *prefix, size_t size, const uint8_t *content)
{
    const size_t limit = search->has_expiry ? USED_KEYS_COMPARED_WITH_EXPIRY : USED_KEYS_COMPARED;
    struct page page = {0};
    struct p2l_cursor cursor;
    struct p2l_span found, value;
    p2l_cursor_open(&cursor, search->state, SHARED, prefix, size, nullptr);
    while (page.count < limit && p2l_cursor_next(&cursor, &found, &value)) {
        struct use use;
        if (!read_use(value, &use)) {
            search->is_unreadable = 1;
            break;
        }
        page.live += (size_t)compare_use(search, &use, content);
        if (++page.count == USED_KEYS_COMPARED_WITH_EXPIRY)
            page.last = make_entry(found.data + PREFIX, use.content, use.height);
    }
    page.has_more = page.last.is_set && p2l_cursor_next(&cursor, &found, &value);
    return page;
}

/* Writes the prefix of a content's rows of UsedContent. */
static void index_prefix(const uint8_t prefix[PREFIX], const uint8_t *content, uint8_t key[PREFIX + DIGEST])
{
    memcpy(key, prefix, PREFIX);
    key[0] = USED_CONTENT;
    memcpy(key + PREFIX, content, DIGEST);
}

/* Compares the uses that have the request of the newest indexed one with this content. */
static void compare_indexed(struct search *search, const uint8_t prefix[PREFIX], const uint8_t *content)
{
    uint8_t key[PREFIX + DIGEST];
    const uint8_t *request;
    struct p2l_cursor cursor;
    struct p2l_span found, value;
    index_prefix(prefix, content, key);
    p2l_cursor_open(&cursor, search->state, SHARED, key, sizeof key, nullptr);
    if (!p2l_cursor_next(&cursor, &found, &value))
        return;
    struct p2l_reader reader = p2l_reader_over(value);
    if (!p2l_read_versioned(&reader, 2) || !p2l_read_bytes(&reader, DIGEST, &request)) {
        search->is_unreadable = 1;
        return;
    }
    key[0] = USED_KEY;
    memcpy(key + PREFIX, request, DIGEST);
    compare_page(search, key, sizeof key, content);
}

static int has_uses(const struct p2l_state *state, const uint8_t prefix[PREFIX])
{
    struct p2l_cursor cursor;
    struct p2l_span found, value;
    p2l_cursor_open(&cursor, state, SHARED, prefix, PREFIX, nullptr);
    return p2l_cursor_next(&cursor, &found, &value);
}

static int has_index(const struct p2l_state *state, const uint8_t prefix[PREFIX])
{
    uint8_t key[PREFIX];
    memcpy(key, prefix, PREFIX);
    key[0] = USED_CONTENT;
    return has_uses(state, key);
}

/* Whether an approval request or a draft holds the key whose uses have this prefix, at least against this content. */
static int is_held(const struct p2l_state *state, const uint8_t prefix[PREFIX], const uint8_t content[DIGEST])
{
    uint8_t key[ROW_KEY] = {HELD_KEY};
    struct p2l_span value;
    memcpy(key + 1, prefix + 5, DIGEST + 32);
    if (p2l_state_get(state, SHARED, key, &value))
        return 1;
    memcpy(key + 1 + DIGEST + 32, content, DIGEST);
    return p2l_state_get(state, SHARED, key, &value);
}

static uint64_t live_from_ms(const struct p2l_state *state, const uint8_t *once, const struct p2l_place *place)
{
    const uint64_t earliest_ms = is_dated(once) ? p2l_load64(once + P2L_ONCE_HEAD) : 0;
    const uint64_t at_ms = earliest_ms < place->time_ms ? earliest_ms : place->time_ms;
    const uint64_t lifetime_ms = read_lifetime_ms(state);
    return at_ms < lifetime_ms ? 0 : at_ms - lifetime_ms + 1;
}

static int refuse_repeat(const uint8_t id[32], struct p2l_rule *rule)
{
    char digits[65] = {0};
    for (size_t i = 0; i < 64; i++)
        digits[i] = "0123456789abcdef"[i % 2 ? id[i / 2] & 15 : id[i / 2] >> 4];
    return p2l_rule_begin(rule, P2L_REASON_ALREADY_DONE, digits);
}

int p2l_once_check(const struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place,
                   struct p2l_rule *rule, struct p2l_once_entry *page_end)
{
    const struct p2l_row *row = &columns->rows[index];
    const uint8_t *once = columns->data + row->once_at;
    const int is_strict = once[P2L_ONCE_HEAD - 1] & P2L_ONCE_STRICT;
    int is_reused = 0;
    if (!place->judges_rules || p2l_state_width(state, SHARED) != ROW_KEY || objects_of(columns->data, row).size > OBJECTS_MAX)
        return P2L_UNDECIDED;
    p2l_rule_clear(rule);
    page_end->is_set = 0;
    struct search search = {.state = state, .period = read_period(state), .has_expiry = place->rules_version >= GATE_KEYS_EXPIRE};
    uint8_t key[ROW_KEY];
    row_key(state, columns->data, row, search.period.number, key);
    if (is_held(state, key, once + 2 * DIGEST))
        return P2L_UNDECIDED;
    for (unsigned age = search.period.number > 0 ? 2 : 1; age-- > 0;) {
        p2l_store32(key + 1, (uint32_t)search.period.number - age);
        if (!has_uses(state, key))
            continue;
        search.live_from_ms = live_from_ms(state, once, place);
        const struct page same_request = compare_page(&search, key, PREFIX + DIGEST, nullptr);
        const struct page page = compare_page(&search, key, PREFIX, once + 2 * DIGEST);
        if (page.last.is_set) {
            compare_indexed(&search, key, once + 2 * DIGEST);
            is_reused |= page.has_more && !has_index(state, key);
        }
        if (age == 0)
            *page_end = page.last;
        is_reused |= is_strict && (page.live > 0 || page.count == USED_KEYS_COMPARED_WITH_EXPIRY);
        is_reused |= same_request.count == USED_KEYS_COMPARED_WITH_EXPIRY;
    }
    if (search.is_unreadable)
        return P2L_UNDECIDED;
    if (search.first != nullptr)
        return refuse_repeat(search.first, rule);
    return is_reused ? p2l_rule_begin(rule, P2L_REASON_KEY_REUSED, "") : P2L_REASON_OK;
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

static int index_use(struct p2l_state *state, const uint8_t prefix[PREFIX], const struct p2l_once_entry *entry)
{
    uint8_t key[ROW_KEY] = {0}, value[4 + DIGEST] = {0x92, 1};
    index_prefix(prefix, entry->content, key);
    p2l_store64(key + PREFIX + DIGEST, UINT64_MAX - entry->height);
    write_binary(value + 2, entry->request, DIGEST);
    return p2l_state_put(state, SHARED, key, value, sizeof value);
}

int p2l_once_use(struct p2l_state *state, const struct p2l_columns *columns, size_t index, const struct p2l_place *place,
                 const struct p2l_once_entry *page_end)
{
    const struct p2l_row *row = &columns->rows[index];
    const uint8_t *once = columns->data + row->once_at;
    const struct p2l_span objects = objects_of(columns->data, row);
    uint8_t key[ROW_KEY], value[2 + 2 * (2 + DIGEST) + 34 + 4 * 9 + 3 + OBJECTS_MAX], *out = value;
    *out++ = is_dated(once) ? 0x99 : 0x98;
    *out++ = is_dated(once) ? 2 : 1;
    out = write_binary(out, once + 2 * DIGEST, DIGEST);
    out = write_binary(out, columns->ids + 32 * index, 32);
    out = write_binary(out, columns->public_keys + 32 * (size_t)row->first_signature, DIGEST);
    out += p2l_write_uint(out, place->height);
    out += p2l_write_uint(out, place->time_ms);
    out += p2l_write_uint(out, row->operation_count);
    out = write_binary(out, objects.data, objects.size);
    if (is_dated(once))
        out += p2l_write_uint(out, p2l_load64(once + P2L_ONCE_HEAD + 8));
    row_key(state, columns->data, row, read_period(state).number, key);
    if (page_end->is_set) { /* The new use lies beyond the page, or displaces its last one. */
        const struct p2l_once_entry own = make_entry(once + DIGEST, once + 2 * DIGEST, place->height);
        if (index_use(state, key, page_end) != P2L_OK || index_use(state, key, &own) != P2L_OK)
            return P2L_NO_MEMORY;
    }
    return p2l_state_put(state, SHARED, key, value, (size_t)(out - value));
}
