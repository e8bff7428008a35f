/* Checks of market conditions against the rows of the state; see conditions.h. */

#include "market/conditions.h"

#include "allocator.h"
#include "messagepack.h"
#include "generated/numbers.h"
#include "state/memo.h"

#include <stdlib.h>

enum { TOPIC_SIZE = 16, ASKED = 256 };

static const struct p2l_span COUNTRY = {(const uint8_t *)"country", 7};

struct permission {
    const uint8_t *name;                              /* 32 bytes, padded with zeros */
    const uint8_t *party, *instrument_class, *keeper; /* party, keeper: nullptr for all of them; keeper: a register */
    size_t class_size;
    uint64_t denies, role, most_amount, from_ms, until_ms;
    unsigned operations; /* bits of operation_bit() */
};

struct p2l_conditions {
    const struct p2l_state *state;
    uint64_t time_ms;
    int permissions_read; /* 1; -1 if they cannot be */
    size_t permission_count;
    struct permission *permissions;
    unsigned operations; /* those that any permission lists */
    /* Who was found to fulfil the conditions of which asset: a block is mostly about the same ones. */
    struct {
        int known;
        uint8_t asset[16], holder[32];
    } fulfilled[ASKED];
};

struct p2l_conditions *p2l_conditions_open(const struct p2l_state *state, uint64_t time_ms)
{
    static const struct {
        unsigned table, width;
    } TABLES[] = {{PARTIES, 32},     {OWNERS, 32},      {PERMISSIONS, 32}, {INSTRUMENTS, 16}, {HOLDER_RULES, 16},
                  {HOLDER_SUMS, 48}, {CLAIMS, 80},      {TRUSTED, 48},     {FLOWS, 16},       {OFFERS, 32},
                  {DUE, 41},         {ENCUMBRANCES, 80}, {CALENDARS, 16},   {INSTRUCTIONS, 32},
                  {LEGS, 36},        {AFFIRMATIONS, 64}, {MATCHING, 64},
                  {VENUES, 48},      {ORDER_BOOKS, 81},  {SHARED, 81}};
    struct p2l_conditions *conditions;
    for (size_t i = 0; i < sizeof TABLES / sizeof *TABLES; i++)
        if (p2l_state_width(state, TABLES[i].table) != TABLES[i].width)
            return nullptr;
    conditions = p2l_allocate(sizeof *conditions);
    if (conditions != nullptr) {
        memset(conditions, 0, sizeof *conditions);
        conditions->state = state;
        conditions->time_ms = time_ms;
    }
    return conditions;
}

void p2l_conditions_close(struct p2l_conditions *conditions)
{
    if (conditions != nullptr)
        free(conditions->permissions);
    free(conditions);
}

int p2l_holder_of(const struct p2l_state *state, const uint8_t *account, const uint8_t **holder)
{
    struct p2l_resolved_account *resolved = p2l_memo_account(state, account);
    struct p2l_span row;
    const uint8_t *owner = nullptr;
    *holder = account;
    if (resolved != nullptr && resolved->has_owner) {
        owner = resolved->owner;
    } else if (p2l_state_get(state, OWNERS, account, &row)) {
        struct p2l_reader reader = p2l_reader_over(row);
        if (!p2l_read_versioned(&reader, 6) || !p2l_read_bytes(&reader, 32, &owner))
            return 0;
    }
    if (resolved != nullptr) {
        resolved->owner = owner;
        resolved->has_owner = 1;
    }
    if (owner != nullptr)
        *holder = owner;
    return 1;
}

static const uint8_t *read_customer(const struct p2l_state *state, const uint8_t *account)
{
    uint8_t key[81] = {SUB_ACCOUNT};
    struct p2l_span row;
    struct p2l_reader reader;
    const uint8_t *customer;
    memcpy(key + 1, account, 32);
    if (p2l_state_width(state, SHARED) != sizeof key || !p2l_state_get(state, SHARED, key, &row))
        return nullptr;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 3) && p2l_read_bytes(&reader, 32, &customer) ? customer : nullptr;
}

const uint8_t *p2l_customer_of(const struct p2l_state *state, const uint8_t *account)
{
    struct p2l_resolved_account *resolved = p2l_memo_account(state, account);
    if (resolved == nullptr)
        return read_customer(state, account);
    if (!resolved->has_customer) {
        resolved->customer = read_customer(state, account);
        resolved->has_customer = 1;
    }
    return resolved->customer;
}

int p2l_beneficial_owner_of(const struct p2l_state *state, const uint8_t *account, const uint8_t **owner)
{
    struct p2l_span row;
    struct p2l_reader reader;
    const uint8_t *custodian, *customer;
    *owner = account;
    if (!p2l_state_get(state, OWNERS, account, &row))
        return 1;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 6) || !p2l_read_bytes(&reader, 32, owner) || !p2l_read_bytes(&reader, 32, &custodian))
        return 0;
    /* A sub-account's party is also its custodian, so other accounts rarely need the second search. */
    if (memcmp(*owner, custodian, 32) == 0 && (customer = p2l_customer_of(state, account)) != nullptr)
        *owner = customer;
    return 1;
}

int p2l_same_party(const struct p2l_state *state, const uint8_t *one, const uint8_t *other)
{
    const uint8_t *first, *second;
    if (!p2l_holder_of(state, one, &first) || !p2l_holder_of(state, other, &second))
        return -1;
    return memcmp(first, second, 32) == 0 &&
           (memcmp(one, other, 32) == 0 || (p2l_customer_of(state, one) == nullptr && p2l_customer_of(state, other) == nullptr));
}

/* Something that holds up to a moment, the moment itself included; 0 is without end. */
static int holds_until(uint64_t until_ms, uint64_t time_ms)
{
    return until_ms == 0 || time_ms <= until_ms;
}

static int read_text(struct p2l_reader *reader, struct p2l_span *text)
{
    size_t most = reader->end - reader->position;
    if (!p2l_read_text(reader, 0, most, &text->data))
        return 0;
    text->size = (size_t)(reader->data + reader->position - text->data);
    return 1;
}

static int same_text(struct p2l_span one, struct p2l_span other)
{
    return one.size == other.size && memcmp(one.data, other.data, one.size) == 0;
}

/* The claim about a topic that counts, the first by issuer: 1 with its value, 0 if there is none, -1 if a row cannot be
 * read. */
static int find_claim(const struct p2l_conditions *conditions, const uint8_t *subject, struct p2l_span topic,
                      struct p2l_span *value)
{
    uint8_t prefix[32 + TOPIC_SIZE] = {0}, trusted[TOPIC_SIZE + 32];
    struct p2l_cursor cursor;
    struct p2l_span key, row, ignored;
    if (topic.size > TOPIC_SIZE)
        return -1;
    memcpy(prefix, subject, 32);
    memcpy(prefix + 32, topic.data, topic.size);
    memcpy(trusted, prefix + 32, TOPIC_SIZE);
    p2l_cursor_open(&cursor, conditions->state, CLAIMS, prefix, sizeof prefix, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        struct p2l_reader reader = p2l_reader_over(row);
        uint64_t since_ms, until_ms;
        if (!p2l_read_versioned(&reader, 4) || !read_text(&reader, value) || !p2l_read_uint(&reader, &since_ms) ||
            !p2l_read_uint(&reader, &until_ms))
            return -1;
        memcpy(trusted + TOPIC_SIZE, key.data + sizeof prefix, 32);
        if (holds_until(until_ms, conditions->time_ms) &&
            p2l_state_get(conditions->state, TRUSTED, trusted, &ignored))
            return 1;
    }
    return 0;
}

/* A reader that stands at the roles of a party; 0 if it is none, -1 if its row cannot be read. */
static int find_party(const struct p2l_conditions *conditions, const uint8_t *party, struct p2l_reader *reader)
{
    struct p2l_span row, name;
    if (!p2l_state_get(conditions->state, PARTIES, party, &row))
        return 0;
    *reader = p2l_reader_over(row);
    return p2l_read_versioned(reader, 7) && read_text(reader, &name) ? 1 : -1;
}

/* Where a party is from, by a claim or else as it was registered; empty where nobody knows. */
static int read_country(const struct p2l_conditions *conditions, const uint8_t *party, struct p2l_span *country)
{
    struct p2l_reader reader;
    struct p2l_span ignored;
    uint64_t roles;
    int found = find_claim(conditions, party, COUNTRY, country);
    if (found != 0)
        return found > 0;
    *country = (struct p2l_span){(const uint8_t *)"", 0};
    found = find_party(conditions, party, &reader);
    if (found <= 0)
        return found == 0;
    if (!p2l_read_array(&reader, &roles))
        return 0;
    while (roles-- > 0)
        if (!read_text(&reader, &ignored))
            return 0;
    return read_text(&reader, &ignored) /* LEI */ && read_text(&reader, country);
}

/* The class of an asset, and a reader that stands behind it; 0 if nobody has described it, -1 if its row cannot be read. */
static int find_instrument(const struct p2l_conditions *conditions, const uint8_t *asset, struct p2l_reader *reader,
                           struct p2l_span *instrument_class)
{
    struct p2l_span row;
    uint64_t number;
    *instrument_class = (struct p2l_span){(const uint8_t *)"", 0};
    if (!p2l_state_get(conditions->state, INSTRUMENTS, asset, &row))
        return 0;
    *reader = p2l_reader_over(row);
    return p2l_read_versioned(reader, 12) && p2l_read_uint(reader, &number) /* status */ &&
                   p2l_read_uint(reader, &number) /* nature */ && read_text(reader, instrument_class)
               ? 1
               : -1;
}

/* 0 is written if the asset has none. */
static int read_issue_size(const struct p2l_conditions *conditions, const uint8_t *asset, uint64_t *size)
{
    struct p2l_span text;
    struct p2l_reader reader;
    int found = find_instrument(conditions, asset, &reader, &text);
    *size = 0;
    return found == 0 || (found > 0 && read_text(&reader, &text) /* venue */ && read_text(&reader, &text) /* ticker */ &&
                          read_text(&reader, &text) /* currency */ && p2l_read_uint(&reader, size));
}

static int read_circulating(const struct p2l_conditions *conditions, const uint8_t *asset, uint64_t issued,
                            uint64_t redeemed, uint64_t *circulating)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t arrived = 0, departed = 0;
    if (p2l_state_get(conditions->state, FLOWS, asset, &row)) {
        reader = p2l_reader_over(row);
        if (!p2l_read_versioned(&reader, 3) || !p2l_read_uint(&reader, &arrived) || !p2l_read_uint(&reader, &departed))
            return 0;
    }
    /* A register holds less than 2^64 units, so the result is exact even if a partial sum wraps. */
    *circulating = issued + arrived - redeemed - departed;
    return 1;
}

int p2l_holder_rules_read(const struct p2l_conditions *conditions, const uint8_t *asset, struct p2l_span row,
                          struct p2l_holder_rules *rules)
{
    struct p2l_reader reader = p2l_reader_over(row);
    struct p2l_span rules_row, text;
    const uint8_t *issuer;
    uint64_t number, issued, redeemed, count;
    size_t start;

    if (!p2l_read_versioned(&reader, 8) || !p2l_read_uint(&reader, &number) || !p2l_read_uint(&reader, &number) ||
        !p2l_read_uint(&reader, &number) || !p2l_read_bytes(&reader, 32, &issuer) || !p2l_read_uint(&reader, &issued) ||
        !p2l_read_uint(&reader, &redeemed) || !p2l_holder_of(conditions->state, issuer, &rules->issuer))
        return 0;
    if (!p2l_state_get(conditions->state, HOLDER_RULES, asset, &rules_row))
        return 0;
    reader = p2l_reader_over(rules_row);
    if (!p2l_read_versioned(&reader, 7) || !p2l_read_uint(&reader, &number))
        return 0;
    start = reader.position;
    for (int i = 0; i < 3; i++) {
        if (!p2l_read_array(&reader, &count))
            return 0;
        while (count-- > 0)
            if (!read_text(&reader, &text))
                return 0;
    }
    memcpy(rules->asset, asset, 16);
    rules->conditions = (struct p2l_span){reader.data + start, reader.position - start};
    if (!p2l_read_uint(&reader, &rules->most_holders) || !p2l_read_uint(&reader, &rules->most_share_ppm))
        return 0;
    rules->issue_size = 0;
    return read_circulating(conditions, asset, issued, redeemed, &rules->circulating) &&
           (rules->most_share_ppm == 0 || read_issue_size(conditions, asset, &rules->issue_size));
}

static int refuse_holder(struct p2l_rule *rule, const struct p2l_holder_rules *rules, const char *text, struct p2l_span topic)
{
    p2l_rule_begin_holders(rule, P2L_REASON_INELIGIBLE, rules->asset);
    p2l_rule_add(rule, text);
    p2l_rule_add_span(rule, topic);
    return P2L_REASON_INELIGIBLE;
}

/* Checks the next list of topics: a holder has a claim that counts about each (`is_required`), or about none. */
static int check_claims(const struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, const uint8_t *holder,
                        struct p2l_reader *topics, int is_required, struct p2l_rule *rule)
{
    struct p2l_reader entry;
    struct p2l_span topic, value;
    uint64_t count;
    int is_known = 1;
    if (!p2l_read_array(topics, &count))
        return P2L_UNDECIDED;
    /* Nobody can know that an unknown holder is not under sanctions. */
    if (count > 0 && !is_required && !p2l_state_get(conditions->state, OWNERS, holder, &value))
        is_known = find_party(conditions, holder, &entry);
    while (count-- > 0) {
        int found;
        if (is_known < 0 || !read_text(topics, &topic) || (found = find_claim(conditions, holder, topic, &value)) < 0)
            return P2L_UNDECIDED;
        if (!is_known || found != is_required)
            return refuse_holder(rule, rules, is_required ? "" : "not ", topic);
    }
    return P2L_REASON_OK;
}

/* The three lists of an asset's conditions: topics that are required, topics that shut out, and countries. */
static int check_conditions(const struct p2l_conditions *conditions, const struct p2l_holder_rules *rules,
                            const uint8_t *holder, struct p2l_rule *rule)
{
    struct p2l_reader reader = p2l_reader_over(rules->conditions);
    struct p2l_span text, country;
    uint64_t count;
    int reason;

    if ((reason = check_claims(conditions, rules, holder, &reader, 1, rule)) != P2L_REASON_OK ||
        (reason = check_claims(conditions, rules, holder, &reader, 0, rule)) != P2L_REASON_OK)
        return reason;
    if (!p2l_read_array(&reader, &count))
        return P2L_UNDECIDED;
    if (count == 0)
        return P2L_REASON_OK;
    if (!read_country(conditions, holder, &country))
        return P2L_UNDECIDED;
    while (count-- > 0) {
        if (!read_text(&reader, &text))
            return P2L_UNDECIDED;
        if (same_text(text, country))
            return P2L_REASON_OK;
    }
    return refuse_holder(rule, rules, "", COUNTRY);
}

int p2l_eligibility_check(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, const uint8_t *holder,
                          struct p2l_rule *rule)
{
    int reason;
    size_t slot = (holder[0] ^ rules->asset[0] ^ rules->asset[11]) & (ASKED - 1);
    if (conditions->fulfilled[slot].known && memcmp(conditions->fulfilled[slot].asset, rules->asset, 16) == 0 &&
        memcmp(conditions->fulfilled[slot].holder, holder, 32) == 0)
        return P2L_REASON_OK;
    if ((reason = check_conditions(conditions, rules, holder, rule)) != P2L_REASON_OK)
        return reason;
    conditions->fulfilled[slot].known = 1;
    memcpy(conditions->fulfilled[slot].asset, rules->asset, 16);
    memcpy(conditions->fulfilled[slot].holder, holder, 32);
    return P2L_REASON_OK;
}

/* Permissions --------------------------------------------------------------------------------------------------- */

static unsigned operation_bit(uint64_t operation)
{
    static const uint64_t JUDGED[] = {TRANSFER, LOCK, PLACE_OFFER, INSTRUCT, AFFIRM, SETTLE, TAKE_OFFER,
                                      ENTER_TRADING_ORDER, CANCEL_TRADING_ORDER, ALLOCATE, CROSS, APPEND_ENTRY};
    for (unsigned i = 0; i < sizeof JUDGED / sizeof *JUDGED; i++)
        if (operation == JUDGED[i])
            return 1U << i;
    return 0;
}

/* A byte string of `width`, or an empty one: then nullptr. */
static int read_optional(struct p2l_reader *reader, size_t width, const uint8_t **bytes)
{
    size_t start = reader->position;
    if (!p2l_read_binary(reader, 0, width, bytes))
        return 0;
    if (reader->position - start < 2 + width) {
        *bytes = nullptr;
        return reader->position - start == 2;
    }
    return 1;
}

static int read_permission(struct p2l_span row, struct permission *permission)
{
    struct p2l_reader reader = p2l_reader_over(row);
    struct p2l_span text;
    const uint8_t *by;
    uint64_t count, operation;
    if (!p2l_read_versioned(&reader, 11) || !p2l_read_bytes(&reader, 32, &by) ||
        !p2l_read_uint(&reader, &permission->denies) || !p2l_read_uint(&reader, &permission->role) ||
        !read_optional(&reader, 32, &permission->party) || !p2l_read_array(&reader, &count))
        return 0;
    permission->operations = 0;
    while (count-- > 0) {
        if (!p2l_read_uint(&reader, &operation))
            return 0;
        permission->operations |= operation_bit(operation);
    }
    if (!read_text(&reader, &text) || !read_optional(&reader, 4, &permission->keeper))
        return 0;
    permission->instrument_class = text.data;
    permission->class_size = text.size;
    return p2l_read_uint(&reader, &permission->most_amount) && p2l_read_uint(&reader, &permission->from_ms) &&
           p2l_read_uint(&reader, &permission->until_ms) && reader.position == reader.end;
}

static int read_permissions(struct p2l_conditions *conditions)
{
    size_t count = (size_t)p2l_state_count(conditions->state, PERMISSIONS), read = 0;
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    if (count == 0)
        return 1;
    conditions->permissions = p2l_allocate(count * sizeof *conditions->permissions);
    if (conditions->permissions == nullptr)
        return 0;
    p2l_cursor_open(&cursor, conditions->state, PERMISSIONS, nullptr, 0, nullptr);
    while (read < count && p2l_cursor_next(&cursor, &key, &row)) {
        conditions->permissions[read].name = key.data;
        if (!read_permission(row, &conditions->permissions[read]))
            return 0;
        conditions->operations |= conditions->permissions[read++].operations;
    }
    conditions->permission_count = read;
    return read == count;
}

/* Whether a party has the role of a number: 1, 0, or -1 if that cannot be read. */
static int has_role(const struct p2l_conditions *conditions, const uint8_t *party, uint64_t role)
{
    static const char *const NAMES[] = {ROLES};
    struct p2l_reader reader;
    struct p2l_span text;
    uint64_t count;
    if (role >= sizeof NAMES / sizeof *NAMES)
        return -1;
    if (party == nullptr)
        return 0;
    if (find_party(conditions, party, &reader) != 1 || !p2l_read_array(&reader, &count))
        return -1;
    while (count-- > 0) {
        if (!read_text(&reader, &text))
            return -1;
        if (text.size == strlen(NAMES[role]) && memcmp(text.data, NAMES[role], text.size) == 0)
            return 1;
    }
    return 0;
}

/* The party of an account, or nullptr; 0 if the rows cannot be read. */
static int read_party(const struct p2l_conditions *conditions, const uint8_t *account, const uint8_t **party)
{
    struct p2l_span row;
    if (!p2l_holder_of(conditions->state, account, party))
        return 0;
    if (*party == account && !p2l_state_get(conditions->state, PARTIES, account, &row))
        *party = nullptr;
    return 1;
}

int p2l_has_role(const struct p2l_conditions *conditions, const uint8_t *account, uint64_t role)
{
    const uint8_t *party;
    return read_party(conditions, account, &party) ? has_role(conditions, party, role) : -1;
}

int p2l_venue_is_on(const struct p2l_conditions *conditions, const uint8_t *venue, const uint8_t *asset)
{
    const uint8_t *party;
    uint8_t key[48], head;
    struct p2l_span row;
    struct p2l_reader reader;
    if (!p2l_holder_of(conditions->state, venue, &party))
        return -1;
    memcpy(key, asset, 16);
    memcpy(key + 16, party, 32);
    if (!p2l_state_get(conditions->state, VENUES, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 3) && p2l_read_head(&reader, &head) ? head == 0xc3 : -1;
}

/* Whether a permission concerns this account, party, amount and time: 1, 0, or -1 if that cannot be read. `roles` keeps the
 * answers of has_role, plus 2, because hundreds of permissions may ask for the same few. */
enum { ROLES_KEPT = 32 };
static int concerns(const struct p2l_conditions *conditions, const struct permission *permission,
                    const uint8_t *account, const uint8_t *party, uint64_t amount, uint8_t roles[ROLES_KEPT])
{
    if (permission->party != nullptr && memcmp(permission->party, account, 32) != 0 &&
        (party == nullptr || memcmp(permission->party, party, 32) != 0))
        return 0;
    if (conditions->time_ms < permission->from_ms || !holds_until(permission->until_ms, conditions->time_ms))
        return 0;
    if (permission->most_amount != 0 && (amount > permission->most_amount) != (permission->denies != 0))
        return 0;
    if (permission->role == 0)
        return 1;
    if (permission->role >= ROLES_KEPT)
        return has_role(conditions, party, permission->role);
    if (roles[permission->role] == 0)
        roles[permission->role] = (uint8_t)(has_role(conditions, party, permission->role) + 2);
    return roles[permission->role] - 2;
}

static int refuse_by_permission(struct p2l_rule *rule, const struct permission *permission)
{
    struct p2l_span name = {permission->name, 32};
    while (name.size > 0 && name.data[name.size - 1] == 0)
        name.size--;
    p2l_rule_begin(rule, P2L_REASON_NOT_PERMITTED, "");
    p2l_rule_add_span(rule, name);
    return P2L_REASON_NOT_PERMITTED;
}

/* `is_money`: the amount counts only for permissions that name a register. `is_allowed`: only denials count. */
static int check_permissions(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                             uint64_t amount, int is_money, int is_allowed, struct p2l_rule *rule)
{
    const struct permission *closing = nullptr; /* the first that allows the operation to anybody */
    const uint8_t *party;
    struct p2l_span instrument_class = {(const uint8_t *)"", 0};
    struct p2l_reader reader;
    uint8_t roles[ROLES_KEPT] = {0};
    if (conditions->permissions_read == 0)
        conditions->permissions_read = read_permissions(conditions) ? 1 : -1;
    if (conditions->permissions_read < 0)
        return P2L_UNDECIDED;
    if (!(conditions->operations & operation_bit(operation)))
        return P2L_REASON_OK;
    if (!read_party(conditions, account, &party) ||
        (asset != nullptr && find_instrument(conditions, asset, &reader, &instrument_class) < 0))
        return P2L_UNDECIDED;
    for (size_t i = 0; i < conditions->permission_count; i++) {
        const struct permission *permission = &conditions->permissions[i];
        int does;
        if (!(permission->operations & operation_bit(operation)) || permission->class_size > instrument_class.size ||
            (permission->class_size > 0 &&
             memcmp(permission->instrument_class, instrument_class.data, permission->class_size) != 0) ||
            (permission->keeper != nullptr && (asset == nullptr || memcmp(permission->keeper, asset + 12, 4) != 0)))
            continue;
        does = concerns(conditions, permission, account, party, is_money && permission->keeper == nullptr ? 0 : amount, roles);
        if (does < 0)
            return P2L_UNDECIDED;
        if (does && permission->denies)
            return refuse_by_permission(rule, permission);
        if (closing == nullptr && !permission->denies)
            closing = permission;
        is_allowed |= does; /* a permission that denies and concerns has answered above */
    }
    return is_allowed || closing == nullptr ? P2L_REASON_OK : refuse_by_permission(rule, closing);
}

int p2l_permission_check(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                         uint64_t amount, struct p2l_rule *rule)
{
    return check_permissions(conditions, operation, account, asset, amount, 0, 0, rule);
}

int p2l_customer_is_permitted(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *customer,
                              const uint8_t *asset, uint64_t amount, int is_money)
{
    return check_permissions(conditions, operation, customer, asset, amount, is_money, 1, nullptr) == P2L_REASON_OK;
}

int p2l_side_check(struct p2l_conditions *conditions, uint64_t operation, const uint8_t *account, const uint8_t *asset,
                   uint64_t amount, int is_money)
{
    const uint8_t *customer;
    int reason;
    if (conditions->permissions_read > 0 && !(conditions->operations & operation_bit(operation)))
        return P2L_REASON_OK;
    reason = check_permissions(conditions, operation, account, asset, amount, is_money, 0, nullptr);
    if (reason != P2L_REASON_OK || (customer = p2l_customer_of(conditions->state, account)) == nullptr)
        return reason;
    return check_permissions(conditions, operation, customer, asset, amount, is_money, 1, nullptr);
}
