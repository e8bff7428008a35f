/* Matching of the two instructions of a trade; see matching.h. */

#include "market/matching.h"

#include "market/firms.h"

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

/* The last fields of the second schema. */
static int read_accounts_and_charges(struct p2l_reader *reader, struct p2l_statement *statement)
{
    struct p2l_leg charge;
    size_t charges_at;
    if (!p2l_read_binary(reader, 0, SIZE_MAX, &statement->accounts.data))
        return 0;
    statement->accounts.size = (size_t)(reader->data + reader->position - statement->accounts.data);
    if (!p2l_read_array(reader, &statement->charge_count))
        return 0;
    charges_at = reader->position;
    for (uint64_t i = 0; i < statement->charge_count; i++)
        if (!p2l_leg_read(reader, &charge))
            return 0;
    statement->charges = since(reader, charges_at);
    return 1;
}

static int read_statement(struct p2l_span row, struct p2l_statement *statement)
{
    struct p2l_reader reader = p2l_reader_over(row);
    size_t days_at, moved_at, quantities_at;
    uint64_t count, version, quantity;
    if (!p2l_read_array(&reader, &count) || !p2l_read_uint(&reader, &version) ||
        !((version == 1 && count == 12) || (version == 2 && count == 14)) || !read_side(&reader, &statement->sides[0]) ||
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
    if (!p2l_read_array(&reader, &statement->quantity_count))
        return 0;
    for (uint64_t i = 0; i < statement->quantity_count; i++)
        if (!p2l_read_uint(&reader, &quantity))
            return 0;
    statement->quantities = since(&reader, quantities_at);
    if (!p2l_read_bytes(&reader, 32, &statement->cash))
        return 0;
    statement->moved = since(&reader, moved_at);
    if (!p2l_read_array(&reader, &statement->amount_count))
        return 0;
    /* A statement with more amounts than an own one can have differs by their number, so they need not be kept. */
    for (uint64_t i = 0; i < statement->amount_count; i++)
        if (!p2l_read_uint(&reader, &statement->amounts[i % P2L_LEGS_MAX]))
            return 0;
    statement->terms = since(&reader, (size_t)(statement->sides[0].data - reader.data));
    statement->accounts = statement->charges = since(&reader, reader.position);
    statement->charge_count = 0;
    return (version == 1 || read_accounts_and_charges(&reader, statement)) && reader.position == reader.end;
}

static int read_other(const struct p2l_statement *mine, struct p2l_span row, struct p2l_statement *other)
{
    return read_statement(row, other) && other->amount_count <= mine->amounts_max;
}

static int is_large(const struct p2l_statement *statement)
{
    return statement->quantity_count + statement->amount_count + statement->charge_count > P2L_LEGS_MAX;
}

static uint8_t *append(uint8_t *out, struct p2l_span span)
{
    memcpy(out, span.data, span.size);
    return out + span.size;
}

/* The digest over all mandatory fields, unless `exact` is nullptr, and that over the parties alone.
 * `reverse`: those of the counterpart. */
static void digests_of(const struct p2l_statement *statement, int reverse, uint8_t exact[32], uint8_t parties[32])
{
    uint8_t said[1 + P2L_STATEMENT_MAX] = {0x92}, *out = said + 1;
    out = append(out, statement->sides[reverse]);
    out = append(out, statement->sides[!reverse]);
    p2l_sha256_tagged(TAG, said, (size_t)(out - said), parties);
    if (exact == nullptr)
        return;
    said[0] = 0x98;
    out = append(out, statement->moved);
    out = append(out, statement->days);
    p2l_sha256_tagged(TAG, said, (size_t)(out - said), exact);
}

static void reference_digest(struct p2l_span reference, uint8_t out[4])
{
    uint8_t digest[32] = {0};
    if (reference.size > 0)
        p2l_sha256_tagged(TAG, reference.data, reference.size, digest);
    memcpy(out, digest, 4);
}

/* Over the mandatory fields other than the parties. */
static void terms_digest(const struct p2l_statement *statement, uint8_t out[5])
{
    uint8_t said[1 + P2L_STATEMENT_MAX], digest[32];
    const uint8_t *end = append(append(said + 1, statement->moved), statement->days);
    said[0] = 0x96;
    p2l_sha256_tagged(TAG, said, (size_t)(end - said), digest);
    memcpy(out, digest, 5);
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
        if (kinds[i] != kind || legs[i].is_charge)
            continue;
        for (; at > 0 && p2l_leg_is_before(&legs[i], sorted[at - 1]); at--)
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

/* stated_accounts in firms.py. `ours` and `theirs` are the two firms. */
static uint8_t *write_accounts(uint8_t *out, const struct p2l_leg *legs, const struct p2l_leg *by_firm, int leg_count,
                               const uint8_t *ours, const uint8_t *theirs)
{
    int numbers[P2L_LEGS_MAX];
    const int count = p2l_firms_sort(by_firm, leg_count, 0, numbers), size = 2 * P2L_ACCOUNT_BYTES * count;
    *out++ = size > UINT8_MAX ? 0xc5 : 0xc4;
    if (size > UINT8_MAX)
        *out++ = (uint8_t)(size >> 8);
    *out++ = (uint8_t)size;
    memset(out, 0, (size_t)size);
    for (int i = 0; i < 2 * count; i++, out += P2L_ACCOUNT_BYTES) {
        const int at = numbers[i / 2];
        const uint8_t *firm = i % 2 ? by_firm[at].receiver : by_firm[at].deliverer,
                      *account = i % 2 ? legs[at].receiver : legs[at].deliverer;
        if (memcmp(firm, ours, 32) == 0 || (memcmp(firm, theirs, 32) == 0 && memcmp(account, firm, 32) != 0))
            memcpy(out, account, P2L_ACCOUNT_BYTES);
    }
    return out;
}

static uint8_t *write_charges(uint8_t *out, const struct p2l_leg *by_firm, int leg_count)
{
    int numbers[P2L_LEGS_MAX];
    const int count = p2l_firms_sort(by_firm, leg_count, 1, numbers);
    out = write_list_head(out, (size_t)count);
    for (int i = 0; i < count; i++) {
        *out++ = 0x94;
        out = append(out, by_firm[numbers[i]].fields);
    }
    return out;
}

int p2l_statement_make(struct p2l_own_statement *mine, const struct p2l_instruction *row, const struct p2l_leg *legs,
                       const uint64_t *kinds, int leg_count, uint64_t rules_version)
{
    enum { AT_SENDER = 4, AT_COUNTERPARTY = AT_SENDER + 34 };
    struct p2l_leg_copies by_firm;
    const struct p2l_leg *const stated = legs;
    const int has_accounts = rules_version >= GATE_PLACE_OF_TRADE;
    uint8_t *out = mine->row;
    *out++ = has_accounts ? 0x9e : 0x9c;
    *out++ = has_accounts ? 2 : 1;
    out = append(out, (struct p2l_span){row->terms, 34});
    out = append(out, row->statement);
    if (row->firms_size > 0) {
        memcpy(mine->row + AT_SENDER, row->firms, 32);
        memcpy(mine->row + AT_COUNTERPARTY, row->firms + 32, 32);
        p2l_firms_legs(row, legs, leg_count, &by_firm);
        legs = by_firm.legs;
    }
    out = write_legs(out, legs, kinds, leg_count, KIND_SECURITY);
    out = write_legs(out, legs, kinds, leg_count, KIND_MONEY);
    if (has_accounts) {
        out = write_accounts(out, stated, legs, leg_count, mine->row + AT_SENDER, mine->row + AT_COUNTERPARTY);
        out = write_charges(out, legs, leg_count);
    }
    mine->size = (size_t)(out - mine->row);
    if (!read_statement((struct p2l_span){mine->row, mine->size}, &mine->says))
        return 0;
    mine->says.amounts_max = rules_version >= GATE_POOLS_HAVE_NO_LEGS ? UINT64_MAX : P2L_LEGS_MAX; /* see was_for_python */
    mine->prefers_clients = has_accounts && row->firms_size > 0;
    mine->named = !has_accounts && row->firms_size > 0 && memcmp(row->counterparty, row->firms + 32, 32) != 0 ? row->counterparty : nullptr;
    mine->is_ordered = rules_version >= GATE_ORDERED_MATCHING;
    mine->ends_at_large = rules_version >= GATE_SIMPLE_DEALINGS;
    digests_of(&mine->says, 1, mine->is_ordered ? nullptr : mine->exact, mine->parties);
    if (mine->is_ordered) {
        reference_digest(mine->says.reference, mine->reference);
        terms_digest(&mine->says, mine->terms);
    }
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
        *apart = p2l_saturating_add(*apart, difference);
    }
    return 1;
}

static int references_agree(const struct p2l_statement *one, const struct p2l_statement *other)
{
    return one->reference.size == 0 || other->reference.size == 0 || same(one->reference, other->reference);
}

static int is_stated(const uint8_t *account)
{
    static const uint8_t UNSTATED[P2L_ACCOUNT_BYTES] = {0};
    return memcmp(account, UNSTATED, sizeof UNSTATED) != 0;
}

static int accounts_agree(const struct p2l_statement *one, const struct p2l_statement *other)
{
    const size_t size = one->accounts.size < other->accounts.size ? one->accounts.size : other->accounts.size;
    for (size_t at = 0; at + P2L_ACCOUNT_BYTES <= size; at += P2L_ACCOUNT_BYTES) {
        const uint8_t *ours = one->accounts.data + at, *theirs = other->accounts.data + at;
        if (is_stated(ours) && is_stated(theirs) && memcmp(ours, theirs, P2L_ACCOUNT_BYTES) != 0)
            return 0;
    }
    return 1;
}

/* Whether each charge that only one of two sides states is paid by that side. */
static int charges_agree(const struct p2l_statement *one, const struct p2l_statement *other)
{
    const struct p2l_statement *const sides[2] = {one, other};
    const uint64_t tolerance = one->tolerance < other->tolerance ? one->tolerance : other->tolerance;
    struct p2l_reader readers[2] = {p2l_reader_over(one->charges), p2l_reader_over(other->charges)};
    struct p2l_leg next[2];
    int has_next[2];
    for (int side = 0; side < 2; side++)
        has_next[side] = sides[side]->charge_count > 0 && p2l_leg_read(&readers[side], &next[side]);
    while (has_next[0] || has_next[1]) {
        const int order = !has_next[0] ? 1 : !has_next[1] ? -1 : p2l_firms_compare_charges(&next[0], &next[1], tolerance);
        if (order != 0 && memcmp(next[order > 0].deliverer, sides[order > 0]->sides[0].data + 2, 32) != 0)
            return 0;
        for (int side = 0; side < 2; side++)
            if (order == 0 || side == (order > 0))
                has_next[side] = readers[side].position < readers[side].end && p2l_leg_read(&readers[side], &next[side]);
    }
    return 1;
}

static int find_by_digest(const struct p2l_state *state, const struct p2l_own_statement *mine, uint8_t found[32])
{
    uint64_t best_apart = UINT64_MAX, apart;
    int best_differs = 1, is_found = 0;
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    p2l_cursor_open(&cursor, state, MATCHING, mine->exact, 32, nullptr);
    for (int i = 0; i < MAX_COUNTERPARTS && p2l_cursor_next(&cursor, &key, &row); i++) {
        struct p2l_statement other;
        int differs;
        if (!read_other(&mine->says, row, &other))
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
        {accounts_agree(one, other), "NMAT"},
        {charges_agree(one, other), "DMON"},
    };
    int count = 0;
    for (size_t i = sizeof fields / sizeof *fields; i-- > 0;)
        if (!fields[i].agrees) {
            *reason = fields[i].reason;
            count++;
        }
    return count;
}

/* The most similar instruction so far; none while `differing` is 0. */
struct neighbour {
    int differing, ends_at_large, has_ended;
    uint8_t *id;
    const char **reason;
};

/* Compares the first rows under a prefix. 0 if one cannot be read. */
static int compare_first(const struct p2l_state *state, const uint8_t *prefix, size_t size, int rows,
                         const struct p2l_statement *mine, struct neighbour *best)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    p2l_cursor_open(&cursor, state, MATCHING, prefix, size, nullptr);
    while (best->differing != 1 && !best->has_ended && rows-- > 0 && p2l_cursor_next(&cursor, &key, &row)) {
        struct p2l_statement other;
        const char *first = nullptr;
        int count;
        if (!read_other(mine, row, &other))
            return 0;
        best->has_ended = best->ends_at_large && is_large(&other);
        count = differences(mine, &other, &first);
        if (count == 0 || (best->differing > 0 && count >= best->differing))
            continue;
        best->differing = count;
        *best->reason = first;
        memcpy(best->id, key.data + 32, 32);
    }
    return 1;
}

/* The ordered index --------------------------------------------------------------------------------------------- */

/* Where the parts of a key begin; match_index.py describes them. */
enum { AT_PARTIES = 4, AT_REFERENCE = 14, AT_TERMS = 18, AT_CLASS = 23, AT_CASH = 24, AT_ID = 32, KEY_SIZE = 64 };
static const uint8_t NO_REFERENCE[4] = {0}, ANY_REFERENCE[4] = {0xff, 0xff, 0xff, 0xff};

static int delete_keys(struct p2l_journal *journal, uint8_t keys[2][KEY_SIZE], int count)
{
    return p2l_journal_delete(journal, MATCHING, keys[0]) &&
           (count == 1 || p2l_journal_delete(journal, MATCHING, keys[1]));
}

static void begin_key(uint8_t key[KEY_SIZE], const uint8_t parties[32], const uint8_t reference[4],
                      const uint8_t terms[5])
{
    memset(key, 0xff, AT_PARTIES);
    memcpy(key + AT_PARTIES, parties, AT_REFERENCE - AT_PARTIES);
    memcpy(key + AT_REFERENCE, reference, 4);
    memcpy(key + AT_TERMS, terms, 5);
}

static uint64_t cash_of(const struct p2l_statement *statement)
{
    uint64_t sum = 0;
    for (uint64_t i = 0; i < statement->amount_count; i++)
        sum = p2l_saturating_add(sum, statement->amounts[i]);
    return sum;
}

static uint64_t cash_in(struct p2l_span key)
{
    uint64_t cash = 0;
    for (int i = AT_CASH; i < AT_ID; i++)
        cash = cash << 8 | key.data[i];
    return cash;
}

/* Opens a cursor at the first row of a tolerance class whose cash is at least `low`. */
static void open_from(struct p2l_cursor *cursor, const struct p2l_state *state, const uint8_t *band, uint64_t low)
{
    uint8_t after[KEY_SIZE];
    memcpy(after, band, AT_CASH);
    p2l_store64(after + AT_CASH, low - 1);
    memset(after + AT_ID, 0xff, 32);
    p2l_cursor_open(cursor, state, MATCHING, band, AT_CASH, low > 0 ? after : nullptr);
}

struct search {
    const struct p2l_statement *mine;
    uint64_t cash, reach, apart, steps_left;
    int compared, is_found, is_unfinished, has_failed, has_surcharges;
    uint8_t key[KEY_SIZE]; /* of the best match */
    struct p2l_span best_reference, best_row;
};

/* As _Steps in match_index.py, which must count the same. 0 if the search is for Python. */
static int take_step(struct search *search)
{
    if (search->steps_left == 0)
        search->has_failed = 1;
    else
        search->steps_left--;
    return !search->has_failed;
}

/* The greatest cash from `low` to below `end`, by bisection; 0 if there is none. */
static int greatest_cash(const struct p2l_state *state, struct search *search, const uint8_t *band, uint64_t low,
                         uint64_t end, uint64_t *greatest)
{
    int is_found = 0;
    for (uint64_t start = low; start < end && take_step(search); start = low + (end - low) / 2) {
        struct p2l_cursor cursor;
        struct p2l_span key, row;
        open_from(&cursor, state, band, start);
        if (p2l_cursor_next(&cursor, &key, &row) && cash_in(key) < end) {
            *greatest = cash_in(key);
            low = *greatest + 1;
            is_found = 1;
        } else {
            end = start;
        }
    }
    return is_found;
}

/* Compares one row; 0 if the search ends in this direction. */
static int consider(struct search *search, struct p2l_span key, struct p2l_span row)
{
    const uint64_t cash = cash_in(key), gap = cash > search->cash ? cash - search->cash : search->cash - cash;
    struct p2l_statement other;
    const char *reason;
    uint64_t apart = 0;
    if (gap > search->reach || (search->is_found && gap >= search->apart) || !take_step(search))
        return 0;
    if (!read_other(search->mine, row, &other) || (search->has_surcharges && is_large(&other))) {
        search->has_failed = 1;
        return 0;
    }
    if (differences(search->mine, &other, &reason) == 0 && amounts_agree(search->mine, &other, &apart) &&
        (!search->is_found || apart < search->apart)) {
        search->is_found = 1;
        search->apart = apart;
        search->best_reference = other.reference;
        search->best_row = row;
        memcpy(search->key, key.data, KEY_SIZE);
    }
    search->has_failed |= apart == UINT64_MAX;
    return ++search->compared < MAX_COUNTERPARTS;
}

/* Searches one tolerance class: upward from the own cash, then downward. */
static void search_class(const struct p2l_state *state, const uint8_t *band, struct search *search)
{
    const uint64_t widest = band[AT_CLASS] >= 64 ? UINT64_MAX : ((uint64_t)1 << band[AT_CLASS]) - 1;
    const uint64_t each = search->mine->tolerance < widest ? search->mine->tolerance : widest;
    const uint64_t count = search->mine->amount_count;
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    uint64_t low, end = search->cash;
    if (ckd_mul(&search->reach, each, count))
        search->reach = UINT64_MAX;
    low = search->cash > search->reach ? search->cash - search->reach : 0;
    open_from(&cursor, state, band, search->cash);
    while (p2l_cursor_next(&cursor, &key, &row) && consider(search, key, row))
        continue;
    while (!(search->is_found && search->apart == 0) && greatest_cash(state, search, band, low, end, &end)) {
        open_from(&cursor, state, band, end);
        while (p2l_cursor_next(&cursor, &key, &row) && cash_in(key) == end)
            if (!consider(search, key, row))
                return;
    }
}

static void search_group(const struct p2l_state *state, const struct p2l_own_statement *mine,
                         const uint8_t reference[4], struct search *search)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    uint8_t band[KEY_SIZE];
    begin_key(band, mine->parties, reference, mine->terms);
    memset(band + AT_CASH, 0xff, KEY_SIZE - AT_CASH);
    search->compared = 0;
    p2l_cursor_open(&cursor, state, MATCHING, band, AT_CLASS, nullptr);
    while (!(search->is_found && search->apart == 0) && p2l_cursor_next(&cursor, &key, &row) && take_step(search)) {
        band[AT_CLASS] = key.data[AT_CLASS];
        search_class(state, band, search);
        p2l_cursor_open(&cursor, state, MATCHING, band, AT_CLASS, band);
    }
    search->is_unfinished |= search->compared >= MAX_COUNTERPARTS;
}

/* _sent_by in match_index.py. It replaces `found` if there is such an instruction. */
static void prefer_sender(const struct p2l_state *state, const uint8_t prefix[AT_ID], struct p2l_span statement,
                          const uint8_t *sender, uint8_t found[32])
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    p2l_cursor_open(&cursor, state, MATCHING, prefix, AT_ID, nullptr);
    for (int i = 0; i < MAX_SIMILAR && p2l_cursor_next(&cursor, &key, &row); i++)
        if (same(row, statement) && p2l_instruction_is_sent_by(state, key.data + AT_ID, sender)) {
            memcpy(found, key.data + AT_ID, 32);
            return;
        }
}

static size_t count_unstated(const struct p2l_statement *statement)
{
    size_t count = 0;
    for (size_t at = 0; at < statement->accounts.size; at += P2L_ACCOUNT_BYTES)
        count += !is_stated(statement->accounts.data + at);
    return count;
}

/* _most_specific in match_index.py. It replaces `found` if there is a better instruction. */
static void prefer_clients(const struct p2l_state *state, const uint8_t prefix[AT_ID], struct p2l_span best_row,
                           const struct p2l_statement *mine, uint8_t found[32])
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    struct p2l_statement best, other;
    size_t unstated = read_statement(best_row, &best) ? count_unstated(&best) : 0;
    if (unstated == 0)
        return;
    p2l_cursor_open(&cursor, state, MATCHING, prefix, AT_ID, nullptr);
    for (int i = 0; i < MAX_SIMILAR && p2l_cursor_next(&cursor, &key, &row); i++)
        if (read_statement(row, &other) && other.accounts.size > 0 && count_unstated(&other) < unstated &&
            same(other.terms, best.terms) && same(other.charges, best.charges) && accounts_agree(mine, &other)) {
            memcpy(found, key.data + AT_ID, 32);
            unstated = count_unstated(&other);
        }
}

static int take_ordered(struct p2l_journal *journal, const struct p2l_own_statement *mine, int has_surcharges, uint8_t found[32])
{
    struct search search = {.mine = &mine->says, .cash = cash_of(&mine->says), .has_surcharges = has_surcharges,
                            .steps_left = has_surcharges ? FREE_SEARCH_STEPS : UINT64_MAX};
    uint8_t keys[2][KEY_SIZE];
    int has_reference;
    if (has_surcharges && mine->says.tolerance >> USUAL_TOLERANCE_BITS != 0)
        return -1;
    search_group(journal->state, mine, mine->reference, &search);
    if (mine->says.reference.size == 0)
        search_group(journal->state, mine, ANY_REFERENCE, &search);
    else if (!search.is_found)
        search_group(journal->state, mine, NO_REFERENCE, &search);
    if (search.has_failed || !search.is_found) /* the rules in Python schedule the rest of a search */
        return search.has_failed || search.is_unfinished ? -1 : 0;
    memcpy(found, search.key + AT_ID, 32);
    memcpy(keys[0], search.key, KEY_SIZE);
    memcpy(keys[1], search.key, KEY_SIZE);
    has_reference = search.best_reference.size > 0;
    if (has_reference && mine->says.reference.size > 0)
        memcpy(keys[0] + AT_REFERENCE, mine->reference, 4);
    else
        reference_digest(search.best_reference, keys[0] + AT_REFERENCE);
    memcpy(keys[1] + AT_REFERENCE, ANY_REFERENCE, 4);
    if (mine->named != nullptr)
        prefer_sender(journal->state, keys[0], search.best_row, mine->named, found);
    if (mine->prefers_clients)
        prefer_clients(journal->state, keys[0], search.best_row, &mine->says, found);
    memcpy(keys[0] + AT_ID, found, 32);
    memcpy(keys[1] + AT_ID, found, 32);
    return delete_keys(journal, keys, 1 + has_reference) ? 1 : -1;
}

static int nearest_ordered(const struct p2l_state *state, const struct p2l_own_statement *mine, struct neighbour *best)
{
    struct p2l_cursor cursor;
    struct p2l_span first, row;
    uint8_t key[KEY_SIZE];
    begin_key(key, mine->parties, mine->reference, mine->terms);
    p2l_cursor_open(&cursor, state, MATCHING, key, AT_REFERENCE, nullptr);
    if (!p2l_cursor_next(&cursor, &first, &row))
        return 1;
    if (mine->says.reference.size > 0 && !(compare_first(state, key, AT_CLASS, MAX_SIMILAR, &mine->says, best) &&
                                           compare_first(state, key, AT_TERMS, MAX_SIMILAR, &mine->says, best)))
        return 0;
    if (best->differing > 0)
        return 1;
    memcpy(key + AT_REFERENCE, NO_REFERENCE, 4);
    if (!compare_first(state, key, AT_CLASS, MAX_SIMILAR, &mine->says, best))
        return 0;
    memcpy(key + AT_REFERENCE, ANY_REFERENCE, 4);
    return compare_first(state, key, AT_CLASS, MAX_SIMILAR, &mine->says, best) &&
           compare_first(state, key, AT_REFERENCE, MAX_NEIGHBOURS, &mine->says, best);
}

/* Whether `similar_counterparts` in match_index.py yields anything, or with `wants_all`, `waiting_counterparts`. */
static int has_candidates(const struct p2l_state *state, const struct p2l_own_statement *mine, int wants_all)
{
    const uint8_t *const references[4] = {NO_REFERENCE, ANY_REFERENCE, mine->reference, ANY_REFERENCE};
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    struct p2l_statement other;
    uint8_t key[KEY_SIZE];
    begin_key(key, mine->parties, NO_REFERENCE, mine->terms);
    p2l_cursor_open(&cursor, state, MATCHING, key, AT_REFERENCE, nullptr);
    if (!p2l_cursor_next(&cursor, &found, &row))
        return 0;
    if (wants_all)
        return 1;
    for (int i = 0; i < 4; i++) {
        memcpy(key + AT_REFERENCE, references[i], 4);
        p2l_cursor_open(&cursor, state, MATCHING, key, i < 2 ? AT_CLASS : AT_TERMS, nullptr);
        for (int rows = 0; rows < MAX_SIMILAR && p2l_cursor_next(&cursor, &found, &row); rows++)
            if (!read_statement(row, &other) || is_large(&other) || memcmp(other.securities, mine->says.securities, 32) == 0)
                return 1;
    }
    return 0;
}

static void rival_group(const struct p2l_own_statement *mine, const uint8_t parties[32], uint8_t group[32])
{
    memcpy(group, parties, 16);
    memcpy(group + 16, mine->says.quantity_count > 0 ? mine->says.securities : mine->says.cash, 16);
}

int p2l_matching_has_affirmed(const struct p2l_state *state, const struct p2l_own_statement *mine)
{
    uint8_t key[81] = {AFFIRMED_SIDES}, parties[32];
    struct p2l_span found;
    digests_of(&mine->says, 0, nullptr, parties);
    rival_group(mine, parties, key + 1);
    return p2l_state_width(state, SHARED) != sizeof key || p2l_state_get(state, SHARED, key, &found);
}

int p2l_matching_affirm(struct p2l_journal *journal, const struct p2l_instruction *row,
                        const struct p2l_own_statement *mine, int is_separate)
{
    static const uint8_t TASK[2] = {0x91, 1};
    const struct p2l_state *state = journal->state;
    uint8_t key[81] = {AFFIRMED_SIDES}, due[41], record[2 + 9 + 3 + 32 * MAX_AFFIRMED_LISTED] = {0x93, 1}, *out = record + 2;
    struct p2l_span found, kept = {key, 0};
    uint64_t until_ms = 0;
    if (p2l_state_width(state, SHARED) != sizeof key ||
        (!is_separate && (p2l_matching_has_affirmed(state, mine) || has_candidates(state, mine, row->own_reference_size > 0))))
        return 0;
    rival_group(mine, mine->parties, key + 1);
    if (p2l_state_get(state, SHARED, key, &found)) {
        struct p2l_reader reader = p2l_reader_over(found);
        if (!p2l_read_versioned(&reader, 3) || !p2l_read_uint(&reader, &until_ms) ||
            !p2l_read_binary(&reader, 0, 32 * MAX_AFFIRMED_LISTED, &kept.data))
            return 0;
        kept = since(&reader, (size_t)(kept.data - reader.data));
        if (kept.size > 32 * (MAX_AFFIRMED_LISTED - 1))
            kept = since(&reader, reader.position - 32 * (MAX_AFFIRMED_LISTED - 1));
    } else {
        p2l_store64(due, row->expires_ms + 1);
        due[8] = DUE_FORGET_AFFIRMED;
        memcpy(due + 9, key + 1, 32);
        if (!p2l_journal_put(journal, DUE, due, TASK, sizeof TASK))
            return 0;
    }
    out += p2l_write_uint(out, until_ms > row->expires_ms ? until_ms : row->expires_ms);
    *out++ = kept.size + 32 > UINT8_MAX ? 0xc5 : 0xc4;
    if (kept.size + 32 > UINT8_MAX)
        *out++ = (uint8_t)((kept.size + 32) >> 8);
    *out++ = (uint8_t)(kept.size + 32);
    out = append(append(out, kept), (struct p2l_span){row->id, 32});
    return p2l_journal_put(journal, SHARED, key, record, (size_t)(out - record));
}

/* Both layouts -------------------------------------------------------------------------------------------------- */

/* Before the ordered index an instruction stands under two whole digests. */
static void digest_keys(const uint8_t exact[32], const uint8_t parties[32], const uint8_t id[32],
                        uint8_t keys[2][KEY_SIZE])
{
    memcpy(keys[0], exact, 32);
    memcpy(keys[1], parties, 32);
    memcpy(keys[0] + AT_ID, id, 32);
    memcpy(keys[1] + AT_ID, id, 32);
}

/* The keys under which an instruction waits; returns their number. */
static int own_keys(const struct p2l_own_statement *mine, const uint8_t id[32], uint8_t keys[2][KEY_SIZE])
{
    uint8_t exact[32], parties[32], bits = 0;
    digests_of(&mine->says, 0, mine->is_ordered ? nullptr : exact, parties);
    if (!mine->is_ordered) {
        digest_keys(exact, parties, id, keys);
        return 2;
    }
    for (uint64_t rest = mine->says.tolerance; rest != 0; rest >>= 1)
        bits++;
    begin_key(keys[0], parties, mine->reference, mine->terms);
    keys[0][AT_CLASS] = bits;
    p2l_store64(keys[0] + AT_CASH, cash_of(&mine->says));
    memcpy(keys[0] + AT_ID, id, 32);
    memcpy(keys[1], keys[0], KEY_SIZE);
    memcpy(keys[1] + AT_REFERENCE, ANY_REFERENCE, 4);
    return mine->says.reference.size > 0 ? 2 : 1;
}

int p2l_matching_take(struct p2l_journal *journal, const struct p2l_own_statement *mine, int has_surcharges, uint8_t found[32])
{
    uint8_t keys[2][KEY_SIZE];
    int is_found;
    if (mine->is_ordered)
        return take_ordered(journal, mine, has_surcharges, found);
    is_found = find_by_digest(journal->state, mine, found);
    if (is_found <= 0)
        return is_found;
    digest_keys(mine->exact, mine->parties, found, keys);
    return delete_keys(journal, keys, 2) ? 1 : -1;
}

int p2l_matching_nearest(const struct p2l_state *state, const struct p2l_own_statement *mine, uint8_t found[32],
                         const char **reason)
{
    struct neighbour best = {.ends_at_large = mine->ends_at_large, .id = found, .reason = reason};
    const int is_read = mine->is_ordered ? nearest_ordered(state, mine, &best)
                                         : compare_first(state, mine->parties, 32, MAX_NEIGHBOURS, &mine->says, &best);
    return is_read ? best.differing > 0 : -1;
}

int p2l_matching_wait(struct p2l_journal *journal, const uint8_t id[32], const struct p2l_own_statement *mine)
{
    uint8_t keys[2][KEY_SIZE];
    const int count = own_keys(mine, id, keys);
    return p2l_journal_put(journal, MATCHING, keys[0], mine->row, mine->size) &&
           (count == 1 || p2l_journal_put(journal, MATCHING, keys[1], mine->row, mine->size));
}

/* An instruction that has not been moved into the ordered index yet is left to the rules in Python. */
int p2l_matching_strike(struct p2l_journal *journal, const uint8_t id[32], const struct p2l_own_statement *mine)
{
    uint8_t keys[2][KEY_SIZE];
    struct p2l_span row;
    const int count = own_keys(mine, id, keys);
    return p2l_state_get(journal->state, MATCHING, keys[0], &row) && delete_keys(journal, keys, count);
}
