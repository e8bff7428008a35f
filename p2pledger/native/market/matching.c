/* Matching of the two instructions of a trade; see matching.h. */

#include "market/matching.h"

static const char TAG[] = "p2pl.mt1";

/* Statements ---------------------------------------------------------------------------------------------------- */

static struct p2l_span since(const struct p2l_reader *reader, size_t start)
{
    return (struct p2l_span){reader->data + start, reader->position - start};
}

static int read_side(struct p2l_reader *reader, struct p2l_span *side)
{
    size_t start = reader->position;
    const uint8_t *bytes;
    int read = p2l_read_bytes(reader, 32, &bytes);
    *side = since(reader, start);
    return read;
}

static int read_text(struct p2l_reader *reader, struct p2l_span *text)
{
    if (!p2l_read_text(reader, 0, SIZE_MAX, &text->data))
        return 0;
    text->size = (size_t)(reader->data + reader->position - text->data);
    return 1;
}

static int read_statement(struct p2l_span row, struct p2l_statement *statement)
{
    struct p2l_reader reader = p2l_reader_over(row);
    size_t days_at, moved_at, quantities_at;
    uint64_t count, quantity;
    if (!p2l_read_versioned(&reader, 12) || !read_side(&reader, &statement->sides[0]) ||
        !read_side(&reader, &statement->sides[1]) || !read_text(&reader, &statement->reference))
        return 0;
    days_at = reader.position;
    if (!p2l_read_uint(&reader, &statement->trade_day) || !p2l_read_uint(&reader, &statement->settle_day) ||
        !read_text(&reader, &statement->calendar))
        return 0;
    statement->days = since(&reader, days_at);
    if (!p2l_read_uint(&reader, &statement->tolerance))
        return 0;
    moved_at = reader.position;
    if (!p2l_read_bytes(&reader, 32, &statement->securities))
        return 0;
    quantities_at = reader.position;
    if (!p2l_read_array(&reader, &count))
        return 0;
    while (count-- > 0)
        if (!p2l_read_uint(&reader, &quantity))
            return 0;
    statement->quantities = since(&reader, quantities_at);
    if (!p2l_read_bytes(&reader, 32, &statement->cash))
        return 0;
    statement->moved = since(&reader, moved_at);
    if (!p2l_read_array(&reader, &statement->amount_count) || statement->amount_count > P2L_LEGS_MAX)
        return 0;
    for (uint64_t i = 0; i < statement->amount_count; i++)
        if (!p2l_read_uint(&reader, &statement->amounts[i]))
            return 0;
    return reader.position == reader.end;
}

static uint8_t *append(uint8_t *out, struct p2l_span span)
{
    memcpy(out, span.data, span.size);
    return out + span.size;
}

/* The digest over all mandatory fields, and that over the parties alone; `reverse`: those of the counterpart. */
static void digests_of(const struct p2l_statement *statement, int reverse, uint8_t exact[32], uint8_t parties[32])
{
    uint8_t said[1 + P2L_STATEMENT_MAX] = {0x92}, *out = said + 1;
    out = append(out, statement->sides[reverse]);
    out = append(out, statement->sides[!reverse]);
    p2l_sha256_tagged(TAG, said, (size_t)(out - said), parties);
    said[0] = 0x98;
    out = append(out, statement->moved);
    out = append(out, statement->days);
    p2l_sha256_tagged(TAG, said, (size_t)(out - said), exact);
}

/* By giver, taker, asset and amount. */
static int leg_before(const struct p2l_leg *one, const struct p2l_leg *other)
{
    int order = memcmp(one->fields.data, other->fields.data, P2L_LEG_SIDES);
    return order != 0 ? order < 0 : one->amount < other->amount;
}

/* A list has at most P2L_LEGS_MAX items. */
static uint8_t *write_list_head(uint8_t *out, size_t count)
{
    if (count < 16) {
        *out++ = (uint8_t)(0x90 | count);
        return out;
    }
    *out++ = 0xdc;
    *out++ = 0;
    *out++ = (uint8_t)count;
    return out;
}

/* The digest over who gives whom what, in legs of one kind, and their amounts in the same order. */
static uint8_t *write_legs(uint8_t *out, const struct p2l_leg *legs, const uint64_t *kinds, int leg_count,
                           uint64_t kind)
{
    const struct p2l_leg *sorted[P2L_LEGS_MAX];
    uint8_t sides[3 + P2L_LEGS_MAX * (1 + P2L_LEG_SIDES)], *end;
    size_t count = 0;
    for (int i = 0; i < leg_count; i++) {
        size_t at = count;
        if (kinds[i] != kind)
            continue;
        for (; at > 0 && leg_before(&legs[i], sorted[at - 1]); at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = &legs[i];
        count++;
    }
    end = write_list_head(sides, count);
    for (size_t i = 0; i < count; i++) {
        *end++ = 0x93;
        end = append(end, (struct p2l_span){sorted[i]->fields.data, P2L_LEG_SIDES});
    }
    *out++ = 0xc4;
    *out++ = 32;
    p2l_sha256_tagged(TAG, sides, (size_t)(end - sides), out);
    out = write_list_head(out + 32, count);
    for (size_t i = 0; i < count; i++)
        out += p2l_write_uint(out, sorted[i]->amount);
    return out;
}

int p2l_statement_make(struct p2l_own_statement *mine, const struct p2l_instruction *row, const struct p2l_leg *legs,
                       const uint64_t *kinds, int leg_count)
{
    uint8_t *out = mine->row;
    *out++ = 0x9c;
    *out++ = 1;
    out = append(out, (struct p2l_span){row->terms, 34});
    out = append(out, row->statement);
    out = write_legs(out, legs, kinds, leg_count, KIND_SECURITY);
    out = write_legs(out, legs, kinds, leg_count, KIND_MONEY);
    mine->size = (size_t)(out - mine->row);
    if (!read_statement((struct p2l_span){mine->row, mine->size}, &mine->says))
        return 0;
    digests_of(&mine->says, 1, mine->exact, mine->parties);
    return 1;
}

/* Comparing ----------------------------------------------------------------------------------------------------- */

static int same(struct p2l_span one, struct p2l_span other)
{
    return one.size == other.size && memcmp(one.data, other.data, one.size) == 0;
}

/* Whether each amount is near enough; `apart`: how far they are in all, UINT64_MAX if that is more. */
static int amounts_agree(const struct p2l_statement *one, const struct p2l_statement *other, uint64_t *apart)
{
    uint64_t most = one->tolerance < other->tolerance ? one->tolerance : other->tolerance;
    *apart = 0;
    if (one->amount_count != other->amount_count)
        return 0;
    for (uint64_t i = 0; i < one->amount_count; i++) {
        uint64_t mine = one->amounts[i], theirs = other->amounts[i];
        uint64_t difference = mine > theirs ? mine - theirs : theirs - mine;
        if (difference > most)
            return 0;
        *apart = *apart > UINT64_MAX - difference ? UINT64_MAX : *apart + difference;
    }
    return 1;
}

static int references_agree(const struct p2l_statement *one, const struct p2l_statement *other)
{
    return one->reference.size == 0 || other->reference.size == 0 || same(one->reference, other->reference);
}

int p2l_matching_find(const struct p2l_state *state, const struct p2l_own_statement *mine, uint8_t found[32])
{
    uint64_t best_apart = UINT64_MAX, apart;
    int best_differs = 1, is_found = 0;
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    p2l_cursor_open(&cursor, state, MATCHING, mine->exact, 32, NULL);
    for (int i = 0; i < MOST_COUNTERPARTS && p2l_cursor_next(&cursor, &key, &row); i++) {
        struct p2l_statement other;
        int differs;
        if (!read_statement(row, &other))
            return -1;
        if (!amounts_agree(&mine->says, &other, &apart) || !references_agree(&mine->says, &other))
            continue;
        if (apart == UINT64_MAX)
            return -1;
        differs = !same(mine->says.reference, other.reference);
        if (is_found && (apart > best_apart || (apart == best_apart && differs >= best_differs)))
            continue;
        memcpy(found, key.data + 32, 32);
        is_found = 1;
        best_apart = apart;
        best_differs = differs;
        if (apart == 0 && !differs)
            break; /* those behind it in the order of identifiers cannot be better */
    }
    return is_found;
}

/* In how many fields two statements differ, and the ISO name of the first. */
static int differences(const struct p2l_statement *one, const struct p2l_statement *other, const char **reason)
{
    uint64_t apart;
    const struct {
        int agrees;
        const char *reason;
    } fields[] = {
        {memcmp(one->securities, other->securities, 32) == 0, "DSEC"},
        {same(one->quantities, other->quantities), "DQUA"},
        {memcmp(one->cash, other->cash, 32) == 0, "DMON"},
        {one->trade_day == other->trade_day, "DTRD"},
        {one->settle_day == other->settle_day, "DDAT"},
        {same(one->calendar, other->calendar), "DDAT"},
        {amounts_agree(one, other, &apart), "DMON"},
        {references_agree(one, other), "NMAT"},
    };
    int count = 0;
    for (size_t i = sizeof fields / sizeof *fields; i-- > 0;)
        if (!fields[i].agrees) {
            *reason = fields[i].reason;
            count++;
        }
    return count;
}

int p2l_matching_nearest(const struct p2l_state *state, const struct p2l_own_statement *mine, uint8_t found[32],
                         const char **reason)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    int least = 0;
    p2l_cursor_open(&cursor, state, MATCHING, mine->parties, 32, NULL);
    for (int i = 0; i < MOST_NEIGHBOURS && p2l_cursor_next(&cursor, &key, &row); i++) {
        struct p2l_statement other;
        const char *first = NULL;
        int count;
        if (!read_statement(row, &other))
            return -1;
        count = differences(&mine->says, &other, &first);
        if (count == 0 || (least > 0 && count >= least))
            continue;
        least = count;
        *reason = first;
        memcpy(found, key.data + 32, 32);
    }
    return least > 0;
}

/* Waiting ------------------------------------------------------------------------------------------------------- */

/* An instruction stands under both digests. */
static void matching_keys(const uint8_t exact[32], const uint8_t parties[32], const uint8_t id[32], uint8_t keys[2][64])
{
    memcpy(keys[0], exact, 32);
    memcpy(keys[1], parties, 32);
    memcpy(keys[0] + 32, id, 32);
    memcpy(keys[1] + 32, id, 32);
}

static void own_keys(const struct p2l_own_statement *mine, const uint8_t id[32], uint8_t keys[2][64])
{
    uint8_t exact[32], parties[32];
    digests_of(&mine->says, 0, exact, parties);
    matching_keys(exact, parties, id, keys);
}

int p2l_matching_wait(struct p2l_journal *journal, const uint8_t id[32], const struct p2l_own_statement *mine)
{
    uint8_t keys[2][64];
    own_keys(mine, id, keys);
    return p2l_journal_put(journal, MATCHING, keys[0], mine->row, mine->size) &&
           p2l_journal_put(journal, MATCHING, keys[1], mine->row, mine->size);
}

static int strike(struct p2l_journal *journal, uint8_t keys[2][64])
{
    return p2l_journal_delete(journal, MATCHING, keys[0]) && p2l_journal_delete(journal, MATCHING, keys[1]);
}

int p2l_matching_strike(struct p2l_journal *journal, const uint8_t id[32], const struct p2l_own_statement *mine)
{
    uint8_t keys[2][64];
    own_keys(mine, id, keys);
    return strike(journal, keys);
}

int p2l_matching_strike_counterpart(struct p2l_journal *journal, const uint8_t id[32],
                                    const struct p2l_own_statement *mine)
{
    uint8_t keys[2][64];
    matching_keys(mine->exact, mine->parties, id, keys);
    return strike(journal, keys);
}
