/* The index by which a common reference finds its trade; see trade_keys.h. */

#include "market/trade_keys.h"

#include "market/conditions.h"

static const char TAG[] = "p2pl.mt1";
static const uint8_t UPGRADE_KEY[81] = {MATCHING_UPGRADE};

/* Where the parts of a row's key begin. */
enum { AT_DAY = 1, AT_SUBJECT = 5, AT_REFERENCE = 21, AT_UNBOOKED = 37, AT_ID = 38 };

static int read_subject(const struct p2l_state *state, const struct p2l_leg *leg, uint8_t subject[80])
{
    const uint8_t *firms[2];
    int first;
    if (!p2l_holder_of(state, leg->giver, &firms[0]) || !p2l_holder_of(state, leg->taker, &firms[1]))
        return 0;
    if (memcmp(firms[0], firms[1], 32) == 0) {
        firms[0] = leg->giver;
        firms[1] = leg->taker;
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
    const struct p2l_span reference = row->reference.size > 0 || pair == NULL ? row->reference : pair->reference;
    uint8_t subject[sizeof key->subject], digest[32];
    int has_security = 0;
    for (int i = 0; reference.size > 0 && i < count; i++) {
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
    p2l_sha256_tagged(TAG, key->subject, sizeof key->subject, digest);
    p2l_sha256_tagged(TAG, reference.data, reference.size, key->reference);
    memset(key->row_key, 0, sizeof key->row_key);
    key->row_key[0] = KEYED_INSTRUCTION;
    p2l_store32(key->row_key + AT_DAY, row->trade_day < UINT32_MAX ? (uint32_t)row->trade_day : UINT32_MAX);
    memcpy(key->row_key + AT_SUBJECT, digest, 16);
    memcpy(key->row_key + AT_REFERENCE, key->reference, 16);
    return p2l_state_width(state, SHARED) == sizeof key->row_key ? 1 : -1;
}

int p2l_trade_key_lists_any(struct p2l_trade_key *key, const struct p2l_state *state, int unbooked, const uint8_t *besides)
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    key->row_key[AT_UNBOOKED] = (uint8_t)unbooked;
    p2l_cursor_open(&cursor, state, SHARED, key->row_key, AT_ID, NULL);
    while (p2l_cursor_next(&cursor, &found, &row))
        if (besides == NULL || memcmp(found.data + AT_ID, besides, 32) != 0)
            return 1;
    return 0;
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

int p2l_trade_key_list(struct p2l_trade_key *key, struct p2l_journal *journal, int unbooked, const uint8_t id[32])
{
    static const uint8_t WITHOUT_LEGS[3] = {0x92, 1, 0x90};
    if (!mark_if_unregistered(journal, key->subject) || !mark_if_unregistered(journal, key->subject + 32))
        return 0;
    return p2l_journal_put(journal, SHARED, complete_key(key, unbooked, id), WITHOUT_LEGS, sizeof WITHOUT_LEGS);
}

static int has_shared_row(const struct p2l_state *state, const uint8_t *prefix, size_t size)
{
    struct p2l_cursor cursor;
    struct p2l_span found, row;
    p2l_cursor_open(&cursor, state, SHARED, prefix, size, NULL);
    return p2l_cursor_next(&cursor, &found, &row);
}

static int has_former_keys(const struct p2l_trade_key *key, const struct p2l_state *state)
{
    uint8_t prefix[81] = {REKEYING};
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

int p2l_trade_key_may_be_earlier(const struct p2l_trade_key *key, const struct p2l_state *state)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t day;
    if (has_former_keys(key, state))
        return 1;
    if (!p2l_state_get(state, SHARED, UPGRADE_KEY, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 4) || !p2l_read_uint(&reader, &day))
        return 1;
    return key->trade_day < day && p2l_references_may_list(state, key->reference);
}

int p2l_trade_keys_begin(struct p2l_journal *journal, const struct p2l_instruction *row)
{
    static const uint8_t EMPTY[5] = {0x94, 1, 0, 0, 0};
    struct p2l_span upgrade;
    struct p2l_reader reader;
    uint64_t day, height, time_ms;
    if (p2l_state_width(journal->state, SHARED) != sizeof UPGRADE_KEY)
        return 0;
    if (!p2l_state_get(journal->state, SHARED, UPGRADE_KEY, &upgrade))
        return p2l_journal_put(journal, SHARED, UPGRADE_KEY, EMPTY, sizeof EMPTY);
    if (row->own_reference_size == 0 || row->reference.size == 0)
        return 1;
    reader = p2l_reader_over(upgrade);
    return p2l_read_versioned(&reader, 4) && p2l_read_uint(&reader, &day) && p2l_read_uint(&reader, &height) &&
           p2l_read_uint(&reader, &time_ms) && row->settle_day >= time_ms / UINT64_C(86400000);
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
