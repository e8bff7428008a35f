/* The index by which a common reference finds its trade; see trade_keys.h. */

#include "market/trade_keys.h"

#include "market/conditions.h"
#include "state/books.h"

static const char TAG[] = "p2pl.mt1";
static const uint8_t UPGRADE_KEY[81] = {MATCHING_UPGRADE};
static const uint8_t PRICE_UPGRADE_KEY[81] = {MATCHING_UPGRADE, GATE_DEFINED_PRICE};

/* Where the parts of a row's key begin. */
enum { AT_DAY = 1, AT_SUBJECT = 5, AT_REFERENCE = 21, AT_UNBOOKED = 37, AT_ID = 38 };
enum { AT_CLASS = 21, AT_HIGHEST = 22, AT_LOWEST = 30 };

static int read_subject(const struct p2l_state *state, const struct p2l_leg *leg, uint8_t subject[80])
{
    const uint8_t *firms[2];
    int first;
    if (!p2l_holder_of(state, leg->deliverer, &firms[0]) || !p2l_holder_of(state, leg->receiver, &firms[1]))
        return 0;
    if (memcmp(firms[0], firms[1], 32) == 0) {
        firms[0] = leg->deliverer;
        firms[1] = leg->receiver;
    }
    first = memcmp(firms[0], firms[1], 32) > 0;
    memcpy(subject, firms[first], 32);
    memcpy(subject + 32, firms[!first], 32);
    memcpy(subject + 64, leg->asset, 16);
    return 1;
}

static int bit_of_firm(const struct p2l_trade_key *key, const uint8_t *firm)
{
    return memcmp(firm, key->subject, 32) == 0 ? 1 : memcmp(firm, key->subject + 32, 32) == 0 ? 2 : 0;
}

int p2l_trade_key_bit(const struct p2l_trade_key *key, const struct p2l_state *state, const uint8_t *account)
{
    return bit_of_firm(key, account) || p2l_holder_of(state, account, &account) ? bit_of_firm(key, account) : -1;
}

int p2l_trade_key_make(struct p2l_trade_key *key, const struct p2l_state *state, const struct p2l_instruction *row,
                       const struct p2l_instruction *pair, const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    const int has_reference = row->reference.size > 0 || (pair != nullptr && pair->reference.size > 0);
    return has_reference ? p2l_trade_subject_make(key, state, row, pair, legs, kinds, count) : 0;
}

int p2l_trade_subject_make(struct p2l_trade_key *key, const struct p2l_state *state, const struct p2l_instruction *row,
                           const struct p2l_instruction *pair, const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    const struct p2l_span reference = row->reference.size > 0 || pair == nullptr ? row->reference : pair->reference;
    uint8_t subject[sizeof key->subject], digest[32];
    int has_security = 0;
    for (int i = 0; i < count; i++) {
        if (kinds[i] != KIND_SECURITY)
            continue;
        if (!read_subject(state, &legs[i], subject))
            return -1;
        if (has_security && memcmp(subject, key->subject, sizeof subject) != 0)
            return 0;
        memcpy(key->subject, subject, sizeof subject);
        has_security = 1;
    }
    if (!has_security)
        return 0;
    key->sender_bit = 0;
    if (row->origin != ORIGIN_VENUE && (key->sender_bit = p2l_trade_key_bit(key, state, row->by)) <= 0)
        return key->sender_bit;
    key->trade_day = row->trade_day;
    key->has_reference = reference.size > 0;
    memset(key->row_key, 0, sizeof key->row_key);
    key->row_key[0] = KEYED_INSTRUCTION;
    p2l_store32(key->row_key + AT_DAY, row->trade_day < UINT32_MAX ? (uint32_t)row->trade_day : UINT32_MAX);
    if (key->has_reference) {
        p2l_sha256_tagged(TAG, key->subject, sizeof key->subject, digest);
        p2l_sha256_tagged(TAG, reference.data, reference.size, key->reference);
        memcpy(key->row_key + AT_SUBJECT, digest, 16);
        memcpy(key->row_key + AT_REFERENCE, key->reference, 16);
    }
    return p2l_state_width(state, SHARED) == sizeof key->row_key ? 1 : -1;
}

int p2l_trade_key_lists_any(struct p2l_trade_key *key, const struct p2l_state *state, int unbooked, const uint8_t *besides)
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    key->row_key[AT_UNBOOKED] = (uint8_t)unbooked;
    p2l_cursor_open(&cursor, state, SHARED, key->row_key, AT_ID, nullptr);
    while (p2l_cursor_next(&cursor, &found, &row))
        if (besides == nullptr || memcmp(found.data + AT_ID, besides, 32) != 0)
            return 1;
    return 0;
}

int p2l_trade_key_is_used(const struct p2l_trade_key *key, const struct p2l_state *state)
{
    return p2l_has_prefix(state, SHARED, key->row_key, AT_UNBOOKED);
}

static const uint8_t *complete_key(struct p2l_trade_key *key, int unbooked, const uint8_t id[32])
{
    key->row_key[AT_UNBOOKED] = (uint8_t)unbooked;
    memcpy(key->row_key + AT_ID, id, 32);
    return key->row_key;
}

int p2l_trade_key_lists_side(struct p2l_trade_key *key, const struct p2l_state *state, const uint8_t id[32])
{
    struct p2l_span row;
    return p2l_state_get(state, SHARED, complete_key(key, P2L_KEYED_SIDE, id), &row);
}

static int mark_if_unregistered(struct p2l_journal *journal, const uint8_t *firm)
{
    static const uint8_t EMPTY[2] = {0x91, 1};
    uint8_t key[81] = {KEYED_ACCOUNT};
    struct p2l_span row;
    if (p2l_state_get(journal->state, PARTIES, firm, &row) || p2l_state_get(journal->state, OWNERS, firm, &row))
        return 1;
    memcpy(key + 1, firm, 32);
    return p2l_state_get(journal->state, SHARED, key, &row) || p2l_journal_put(journal, SHARED, key, EMPTY, sizeof EMPTY);
}

static int put_listing(const struct p2l_trade_key *key, struct p2l_journal *journal, const uint8_t *row_key)
{
    static const uint8_t WITHOUT_LEGS[3] = {0x92, 1, 0x90};
    return mark_if_unregistered(journal, key->subject) && mark_if_unregistered(journal, key->subject + 32) &&
           p2l_journal_put(journal, SHARED, row_key, WITHOUT_LEGS, sizeof WITHOUT_LEGS);
}

int p2l_trade_key_list(struct p2l_trade_key *key, struct p2l_journal *journal, int unbooked, const uint8_t id[32])
{
    return put_listing(key, journal, complete_key(key, unbooked, id));
}

/* Keys of terms ------------------------------------------------------------------------------------------------- */

int p2l_terms_key_make(struct p2l_terms_key *terms, const struct p2l_trade_key *key, const struct p2l_state *state,
                       const struct p2l_instruction *row, const struct p2l_leg *legs, int count)
{
    uint8_t text[sizeof key->subject + 3 * 8], digest[32];
    uint64_t numbers[3] = {row->settle_day}; /* and the units that each firm delivers */
    terms->cash = 0;
    terms->tolerance = row->origin == ORIGIN_PARTY ? row->tolerance : 0;
    for (int i = 0; i < count; i++) {
        if (memcmp(legs[i].asset, key->subject + 64, 16) == 0) {
            const int bit = p2l_trade_key_bit(key, state, legs[i].deliverer);
            if (bit <= 0)
                return 0;
            numbers[bit] = p2l_saturating_add(numbers[bit], legs[i].amount);
        } else if (!legs[i].is_charge) {
            terms->cash = p2l_saturating_add(terms->cash, legs[i].amount);
        }
    }
    memcpy(text, key->subject, sizeof key->subject);
    for (int i = 0; i < 3; i++)
        p2l_store64(text + sizeof key->subject + 8 * i, numbers[i]);
    p2l_sha256_tagged(TAG, text, sizeof text, digest);
    memset(terms->row_key, 0, sizeof terms->row_key);
    memcpy(terms->row_key, key->row_key, AT_SUBJECT);
    memcpy(terms->row_key + AT_SUBJECT, digest, 16);
    return 1;
}

/* The length of with_equal_terms for one class, up to `most`. With `passes`, it is that of within_reach, where a search
 * that is cut short counts as `most`. */
static int count_within_reach(const struct p2l_terms_key *terms, const struct p2l_state *state, int class, int most, int passes)
{
    const int has_lowest = terms->cash > terms->tolerance;
    uint8_t after[sizeof terms->row_key];
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    int count = 0;
    memset(after, 0xff, sizeof after);
    memcpy(after, terms->row_key, AT_CLASS);
    after[AT_CLASS] = (uint8_t)class;
    p2l_store64(after + AT_HIGHEST, terms->cash - terms->tolerance - 1);
    p2l_cursor_open(&cursor, state, SHARED, after, AT_HIGHEST, has_lowest ? after : nullptr);
    for (int i = 0; (passes || i < MAX_CANDIDATES) && count < most && p2l_cursor_next(&cursor, &found, &row); i++) {
        if (p2l_load64(found.data + AT_LOWEST) <= p2l_saturating_add(terms->cash, terms->tolerance))
            count++;
        else if (class <= P2L_BOTH_FIRMS || most == MAX_CANDIDATES) /* The rest is further away, or too few. */
            break;
        else if (i - count == MAX_PASSED)
            return most;
    }
    return count;
}

int p2l_terms_key_lists_any(const struct p2l_terms_key *terms, const struct p2l_state *state, int class)
{
    return count_within_reach(terms, state, class, 1, 0);
}

int p2l_terms_key_may_reach(const struct p2l_terms_key *terms, const struct p2l_state *state, int class)
{
    return count_within_reach(terms, state, class, 1, 1);
}

int p2l_terms_key_is_full(const struct p2l_terms_key *terms, const struct p2l_state *state, int class)
{
    return count_within_reach(terms, state, class, MAX_CANDIDATES, 0) == MAX_CANDIDATES;
}

int p2l_terms_key_concerns_report(const struct p2l_terms_key *terms, const struct p2l_state *state, uint64_t rules_version)
{
    uint8_t overflow[AT_SUBJECT + 8], after[sizeof terms->row_key];
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    memcpy(overflow, terms->row_key, AT_SUBJECT);
    memcpy(overflow + AT_SUBJECT, terms->row_key + AT_SUBJECT + 8, 8);
    if (rules_version >= GATE_EXACT_LINKS && p2l_has_prefix(state, SHARED, overflow, sizeof overflow))
        return 1;
    /* Usually all three classes are empty, which one seek shows. */
    memset(after, 0xff, sizeof after);
    memcpy(after, terms->row_key, AT_CLASS);
    after[AT_CLASS] = P2L_AWAITING_REPORT;
    p2l_cursor_open(&cursor, state, SHARED, after, AT_CLASS, after);
    if (!p2l_cursor_next(&cursor, &found, &row))
        return 0;
    for (int class = found.data[AT_CLASS]; class <= P2L_UNREPORTED; class++)
        if (count_within_reach(terms, state, class, 1, rules_version >= GATE_BOUNDS_DECIDE_NOTHING))
            return 1;
    return 0;
}

int p2l_terms_key_list(struct p2l_terms_key *terms, const struct p2l_trade_key *key, struct p2l_journal *journal, int class,
                       const uint8_t id[32])
{
    const uint64_t tolerance = class <= P2L_BOTH_FIRMS ? 0 : terms->tolerance;
    terms->row_key[AT_CLASS] = (uint8_t)class;
    p2l_store64(terms->row_key + AT_HIGHEST, p2l_saturating_add(terms->cash, tolerance));
    p2l_store64(terms->row_key + AT_LOWEST, terms->cash > tolerance ? terms->cash - tolerance : 0);
    memcpy(terms->row_key + AT_ID, id, 32);
    return put_listing(key, journal, terms->row_key);
}

/* Upgrades and registrations ------------------------------------------------------------------------------------ */

static int has_shared_row(const struct p2l_state *state, const uint8_t *prefix, size_t size)
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    p2l_cursor_open(&cursor, state, SHARED, prefix, size, nullptr);
    return p2l_cursor_next(&cursor, &found, &row);
}

/* Whether _former_firms in former_firms.py has an account to read. */
static int has_former_firms(const struct p2l_trade_key *key, const struct p2l_state *state)
{
    enum { AT_PARTY = 1 + 8, AT_LAST_DAY = AT_PARTY + 32 };
    uint8_t first[81] = {KEYED_ACCOUNT};
    if (!has_shared_row(state, first, AT_PARTY))
        return 0;
    memcpy(first + AT_LAST_DAY, key->row_key + AT_DAY, 4);
    for (int i = 0; i < 2; i++) {
        struct p2l_cursor cursor;
        struct p2l_span found, row;
        const uint8_t *firm;
        if (!p2l_holder_of(state, key->subject + 32 * i, &firm))
            return 1;
        memcpy(first + AT_PARTY, firm, 32);
        p2l_cursor_open(&cursor, state, SHARED, first, AT_LAST_DAY, first);
        if (p2l_cursor_next(&cursor, &found, &row))
            return 1;
    }
    return 0;
}

int p2l_trade_key_is_being_rekeyed(const struct p2l_trade_key *key, const struct p2l_state *state)
{
    uint8_t prefix[81] = {REKEYING};
    if (has_former_firms(key, state))
        return 1;
    if (!has_shared_row(state, prefix, 1))
        return 0;
    for (int i = 0; i < 2; i++) {
        const uint8_t *firm;
        if (!p2l_holder_of(state, key->subject + 32 * i, &firm))
            return 1;
        memcpy(prefix + 1, firm, 32);
        if (has_shared_row(state, prefix, 1 + 32))
            return 1;
    }
    return 0;
}

struct upgrade {
    uint64_t day, height, time_ms, terms_height, price_height;
};

/* Reads a MatchingUpgrade, in any of its schemas. */
static int read_upgrade(struct p2l_span row, struct upgrade *upgrade)
{
    struct p2l_reader reader = p2l_reader_over(row);
    uint64_t count, version;
    *upgrade = (struct upgrade){};
    return p2l_read_array(&reader, &count) && p2l_read_uint(&reader, &version) && version <= 3 &&
           p2l_read_uint(&reader, &upgrade->day) && p2l_read_uint(&reader, &upgrade->height) &&
           p2l_read_uint(&reader, &upgrade->time_ms) && (version < 2 || p2l_read_uint(&reader, &upgrade->terms_height)) &&
           (version < 3 || p2l_read_uint(&reader, &upgrade->price_height));
}

uint64_t p2l_price_height(const struct p2l_state *state)
{
    struct p2l_span found;
    struct upgrade upgrade;
    const int has_row = p2l_state_width(state, SHARED) == sizeof UPGRADE_KEY && p2l_state_get(state, SHARED, UPGRADE_KEY, &found);
    return has_row && read_upgrade(found, &upgrade) ? upgrade.price_height : 0;
}

int p2l_may_have_earlier_trades(const struct p2l_state *state, uint64_t trade_day)
{
    static const uint8_t ANY_PASS[1] = {REKEYING};
    uint8_t mark[81] = {MATCHING_UPGRADE, GATE_DEFINED_PRICE};
    struct p2l_span found;
    struct upgrade upgrade;
    if (p2l_state_width(state, SHARED) != sizeof PRICE_UPGRADE_KEY || !p2l_state_get(state, SHARED, PRICE_UPGRADE_KEY, &found))
        return 0;
    if (!read_upgrade(found, &upgrade) || trade_day < upgrade.day)
        return 1;
    p2l_store64(mark + 2, trade_day);
    return p2l_state_get(state, SHARED, mark, &found) || has_shared_row(state, ANY_PASS, sizeof ANY_PASS);
}

int p2l_has_defined_price(const struct p2l_state *state, const struct p2l_instruction *row)
{
    const uint64_t height = p2l_price_height(state);
    return height > 0 && height <= row->entry.height;
}

int p2l_trade_key_may_be_earlier(const struct p2l_trade_key *key, const struct p2l_state *state)
{
    struct p2l_span row;
    struct upgrade upgrade;
    if (p2l_trade_key_is_being_rekeyed(key, state))
        return 1;
    if (!p2l_state_get(state, SHARED, UPGRADE_KEY, &row))
        return 0;
    if (!read_upgrade(row, &upgrade))
        return 1;
    return key->trade_day < upgrade.day && p2l_references_may_list(state, key->reference);
}

/* _mark_start_of_matching in entry/instructing.py. The row gains a height of 1 with each of two rules versions. */
static int put_first_upgrade(struct p2l_journal *journal, uint64_t rules_version)
{
    const int heights = (rules_version >= GATE_PLACE_OF_TRADE) + (rules_version >= GATE_DEFINED_PRICE);
    const uint8_t row[7] = {(uint8_t)(0x94 + heights), (uint8_t)(1 + heights), 0, 0, 0, 1, 1};
    return p2l_journal_put(journal, SHARED, UPGRADE_KEY, row, (size_t)(5 + heights));
}

int p2l_trade_keys_begin(struct p2l_journal *journal, const struct p2l_instruction *row, uint64_t rules_version)
{
    struct p2l_span found;
    struct upgrade upgrade;
    if (p2l_state_width(journal->state, SHARED) != sizeof UPGRADE_KEY)
        return 0;
    if (!p2l_state_get(journal->state, SHARED, UPGRADE_KEY, &found))
        return put_first_upgrade(journal, rules_version);
    if (row->own_reference_size == 0 || row->reference.size == 0)
        return 1;
    return read_upgrade(found, &upgrade) && row->settle_day >= upgrade.time_ms / UINT64_C(86400000);
}

int p2l_references_may_list(const struct p2l_state *state, const uint8_t subject[32])
{
    enum { ENTRY = INDEX_SUBJECT_BYTES + 6 };
    uint8_t after[81] = {INDEX_PAGE, INDEX_REFERENCES};
    struct p2l_cursor cursor;
    struct p2l_span key, page;
    memcpy(after + 2, subject, INDEX_SUBJECT_BYTES);
    p2l_cursor_open(&cursor, state, SHARED, after, 2, after);
    while (p2l_cursor_next(&cursor, &key, &page)) {
        struct p2l_reader reader = p2l_reader_over(page);
        const uint8_t *entry;
        if (!p2l_read_versioned(&reader, 2) || !p2l_read_binary(&reader, 0, SIZE_MAX, &entry))
            return 1;
        for (; reader.data + reader.position - entry >= ENTRY; entry += ENTRY)
            if (memcmp(entry, subject, INDEX_SUBJECT_BYTES) >= 0)
                return memcmp(entry, subject, INDEX_SUBJECT_BYTES) == 0;
    }
    return 0;
}
