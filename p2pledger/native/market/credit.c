/* Use and release of credit limits and committed positions by trades; see credit.h. */

#include "market/credit.h"

#include "market/charges.h"
#include "market/matching.h"

enum { LIMIT_KINDS = LIMIT_TRUST + 1, FURTHER_MAX = 5, LIMITS_MAX = LIMIT_KINDS + FURTHER_MAX };
enum { USE_WITH_FURTHER = 4 }; /* the schema of a UseRow that has further limits */

/* What one leg uses. */
struct use {
    uint8_t key[P2L_CREDIT_KEY];
    uint64_t committed, limits[LIMITS_MAX];
    unsigned further_count;
    uint8_t further[FURTHER_MAX][P2L_CREDIT_KEY]; /* the firms' limits, whose amounts follow those of the accounts */
};

/* Inherited usage and drawn units are left to Python. */
static int read_further(struct p2l_reader *reader, struct use *use)
{
    const uint8_t *key;
    uint64_t drawn;
    if (!p2l_read_fields(reader, 0) || !p2l_read_uint(reader, &drawn) || drawn > 0 || !p2l_read_fields(reader, use->further_count))
        return 0;
    for (unsigned i = 0; i < use->further_count; i++) {
        if (!p2l_read_bytes(reader, P2L_CREDIT_KEY, &key))
            return 0;
        memcpy(use->further[i], key, P2L_CREDIT_KEY);
    }
    return 1;
}

/* 1; 0 if the leg uses nothing; -1 if the row cannot be read. */
static int read_use(const struct p2l_state *state, const uint8_t id[32], int index, struct use *use)
{
    struct p2l_span value;
    struct p2l_reader reader;
    uint64_t fields, schema, count;
    memset(use, 0, sizeof *use);
    use->key[0] = CREDIT_USE;
    memcpy(use->key + 1, id, 32);
    p2l_store32(use->key + 33, (uint32_t)index);
    if (!p2l_state_get(state, CREDIT, use->key, &value))
        return 0;
    reader = p2l_reader_over(value);
    if (!p2l_read_array(&reader, &fields) || !p2l_read_uint(&reader, &schema) || !p2l_read_uint(&reader, &use->committed) ||
        !p2l_read_array(&reader, &count) || count < LIMIT_KINDS || count > LIMITS_MAX)
        return -1;
    for (unsigned i = 0; i < count; i++)
        if (!p2l_read_uint(&reader, &use->limits[i]))
            return -1;
    use->further_count = (unsigned)count - LIMIT_KINDS;
    if (use->further_count == 0)
        return schema == 1 ? 1 : -1;
    return schema == USE_WITH_FURTHER && read_further(&reader, use) ? 1 : -1;
}

static int write_use(struct p2l_journal *journal, const struct use *use)
{
    uint8_t value[6 + (1 + LIMITS_MAX) * 9 + FURTHER_MAX * (2 + P2L_CREDIT_KEY)] = {0x93, 1};
    size_t size = 2 + p2l_write_uint(value + 2, use->committed);
    value[size++] = (uint8_t)(0x90 + LIMIT_KINDS + use->further_count);
    for (unsigned i = 0; i < LIMIT_KINDS + use->further_count; i++)
        size += p2l_write_uint(value + size, use->limits[i]);
    if (use->further_count > 0) {
        value[0] = 0x96;
        value[1] = USE_WITH_FURTHER;
        value[size++] = 0x90; /* counted_for */
        value[size++] = 0;    /* drawn */
        value[size++] = (uint8_t)(0x90 + use->further_count);
    }
    for (unsigned i = 0; i < use->further_count; i++) {
        value[size++] = 0xc4;
        value[size++] = P2L_CREDIT_KEY;
        memcpy(value + size, use->further[i], P2L_CREDIT_KEY);
        size += P2L_CREDIT_KEY;
    }
    return p2l_journal_put(journal, CREDIT, use->key, value, size);
}

/* limits_over in conditions/limits.py. Returns the number of keys, or 0 if a firm cannot be read. */
static int limits_over(const struct p2l_state *state, const struct p2l_leg *leg, const uint8_t *venue, int by_firm,
                       uint8_t keys[LIMITS_MAX][P2L_CREDIT_KEY])
{
    const uint8_t *deliverers[2] = {leg->deliverer, leg->deliverer}, *receivers_firm = leg->receiver;
    int count = 0;
    if (by_firm &&
        !(p2l_holder_of(state, leg->deliverer, &deliverers[1]) && p2l_holder_of(state, leg->receiver, &receivers_firm)))
        return 0;
    for (int i = 0; i < (memcmp(deliverers[0], deliverers[1], 32) == 0 ? 1 : 2); i++) {
        p2l_credit_key(keys[count++], LIMIT_CREDIT, deliverers[i], leg->asset, nullptr);
        p2l_credit_key(keys[count++], LIMIT_VENUE, deliverers[i], leg->asset, venue);
        p2l_credit_key(keys[count++], LIMIT_COUNTERPARTY, deliverers[i], leg->asset, leg->receiver);
        if (i == 0)
            p2l_credit_key(keys[count++], LIMIT_TRUST, leg->receiver, leg->asset, nullptr);
        if (memcmp(receivers_firm, leg->receiver, 32) != 0)
            p2l_credit_key(keys[count++], LIMIT_COUNTERPARTY, deliverers[i], leg->asset, receivers_firm);
    }
    return count;
}

int p2l_has_counterparty_limit(const struct p2l_state *state, const struct p2l_leg *leg)
{
    static const uint8_t NO_VENUE[32];
    uint8_t keys[LIMITS_MAX][P2L_CREDIT_KEY];
    const int count = limits_over(state, leg, NO_VENUE, 1, keys);
    for (int i = 0; i < count; i++) {
        struct p2l_credit limit;
        const int found = keys[i][0] == LIMIT_COUNTERPARTY ? p2l_credit_read_key(state, keys[i], &limit) : 0;
        if (found < 0 || (found > 0 && limit.binds))
            return found;
    }
    return count > 0 ? 0 : -1;
}

/* The limit of a kind, or the position, that concerns a leg. */
static int read_for(const struct p2l_state *state, unsigned kind, const struct p2l_instruction *row,
                    const struct p2l_leg *leg, struct p2l_credit *credit)
{
    return p2l_credit_read(state, kind, kind == LIMIT_TRUST ? leg->receiver : leg->deliverer, leg->asset,
                           kind == LIMIT_COUNTERPARTY ? leg->receiver : row->by, credit);
}

/* The amount is available, so the sum has room. */
static int add_used(struct p2l_journal *journal, struct p2l_credit *credit, uint64_t amount)
{
    credit->used += amount;
    if (credit->peak < credit->used)
        credit->peak = credit->used;
    return p2l_credit_write(journal, credit);
}

static int add_freed(struct p2l_journal *journal, struct p2l_credit *credit, uint64_t amount)
{
    if (credit->used < amount)
        return 0;
    credit->used -= amount;
    credit->freed = p2l_saturating_add(credit->freed, amount);
    return p2l_credit_write(journal, credit);
}

static int affirm_covered(struct p2l_journal *journal, struct p2l_instruction *row, const struct p2l_leg *legs,
                          const int *is_covered, int count)
{
    for (int i = 0; i < count; i++) {
        struct p2l_affirmation said;
        int agrees = is_covered[i];
        for (int k = 0; k < count && agrees; k++)
            agrees = is_covered[k] || memcmp(legs[k].deliverer, legs[i].deliverer, 32) != 0;
        if (!agrees)
            continue;
        if (p2l_affirmation_read(journal->state, row->id, legs[i].deliverer, &said) != 1)
            return 0;
        if (said.affirmed)
            continue;
        said.affirmed = 1;
        row->affirmed++;
        if (!p2l_affirmation_write(journal, row->id, &said))
            return 0;
    }
    return 1;
}

int p2l_use_commitments(struct p2l_dealings *dealings, struct p2l_instruction *row, const struct p2l_leg *all, int count)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_funding funding;
    const struct p2l_leg *legs = funding.legs;
    int is_covered[P2L_LEGS_MAX] = {0};
    if (!p2l_has_credit(journal->state))
        return 1;
    if (!p2l_funding_find(all, count, &funding))
        return 0;
    for (int i = 0; i < funding.count; i++) {
        struct p2l_credit position;
        struct use use;
        if (read_for(journal->state, COMMITMENT, row, &legs[i], &position) < 0)
            return 0;
        if (dealings->time_ms >= position.ends_ms)
            continue;
        is_covered[i] = legs[i].amount <= p2l_credit_available(&position);
        if ((position.binds && !is_covered[i]) || read_use(journal->state, row->id, funding.numbers[i], &use) != 0)
            return 0;
        use.committed = is_covered[i] ? legs[i].amount : p2l_credit_available(&position);
        is_covered[i] &= position.binds || dealings->rules_version < GATE_REVOKED_AUTHORITY_ENDS;
        position.amount = position.amount > use.committed ? position.amount - use.committed : 0;
        if (use.committed > 0 && !(add_used(journal, &position, use.committed) && write_use(journal, &use)))
            return 0;
    }
    return affirm_covered(journal, row, legs, is_covered, funding.count);
}

static int leg_fits(struct p2l_dealings *dealings, const struct p2l_credit *limit, int index, uint64_t amount)
{
    const int does_fit = p2l_limit_fits(dealings, limit, amount);
    if (does_fit == 0) {
        p2l_decline_leg(&dealings->rule, P2L_REASON_OVER_LIMIT, (uint64_t)index);
        p2l_rule_add(&dealings->rule, ": ");
        p2l_limit_add_name(&dealings->rule, limit);
    }
    return does_fit > 0;
}

int p2l_use_limits(struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct p2l_funding funding;
    const int by_firm = dealings->rules_version >= GATE_FIRMS_ARE_RESPONSIBLE;
    int count;
    if (row->affirmed != row->participants || !p2l_has_credit(journal->state))
        return 1;
    count = p2l_legs_of(journal->state, row->id, legs, P2L_LEGS_MAX);
    if (!p2l_funding_find(legs, count, &funding))
        return 0;
    for (int i = 0; i < count; i++) {
        struct use use;
        uint8_t keys[LIMITS_MAX][P2L_CREDIT_KEY];
        const int key_count = limits_over(journal->state, &legs[i], row->by, by_firm, keys);
        int uses_any = 0;
        if (key_count == 0 || read_use(journal->state, row->id, i, &use) < 0 || use.further_count > 0 ||
            use.committed > legs[i].amount - funding.from_proceeds[i])
            return 0;
        for (int at = 0; at < key_count; at++) {
            const unsigned kind = keys[at][0];
            const uint64_t amount = legs[i].amount - (kind == LIMIT_CREDIT ? use.committed + funding.from_proceeds[i] : 0);
            struct p2l_credit limit;
            struct p2l_affirmation said;
            if (amount == 0 || (kind == LIMIT_VENUE && row->origin != ORIGIN_VENUE))
                continue;
            if (p2l_credit_read_key(journal->state, keys[at], &limit) < 0)
                return 0;
            if (!limit.binds)
                continue;
            if (!leg_fits(dealings, &limit, i, amount))
                return 0;
            if (kind == LIMIT_TRUST && p2l_affirmation_read(journal->state, row->id, legs[i].receiver, &said) == 0)
                continue; /* the receiver has no say in this delivery, so it must not use its limit */
            if (!add_used(journal, &limit, amount))
                return 0;
            use.limits[at < LIMIT_KINDS ? kind : LIMIT_KINDS + use.further_count] = amount;
            if (at >= LIMIT_KINDS)
                memcpy(use.further[use.further_count++], keys[at], P2L_CREDIT_KEY);
            uses_any = 1;
        }
        if (uses_any && !write_use(journal, &use))
            return 0;
    }
    return 1;
}

static int draw(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *leg,
                uint64_t amount, uint8_t operation)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_credit position;
    if (read_for(journal->state, COMMITMENT, row, leg, &position) != 1 || position.units < amount)
        return 0;
    position.units -= amount;
    return add_freed(journal, &position, amount) && p2l_credit_write_units(journal, &position) &&
           p2l_give_back(dealings, leg->asset, leg->deliverer, (struct p2l_spot){BUCKET_COMMITTED, position.name}, amount,
                         operation);
}

int p2l_uses_commitments(const struct p2l_state *state, const struct p2l_instruction *row, int count)
{
    for (int i = 0; i < count && p2l_has_credit(state); i++) {
        struct use use;
        int found = read_use(state, row->id, i, &use);
        if (found < 0 || (found > 0 && use.committed > 0))
            return 1;
    }
    return 0;
}

int p2l_free_credit(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs,
                    int count, uint8_t operation)
{
    struct p2l_journal *journal = &dealings->journal;
    if (!p2l_has_credit(journal->state))
        return 1;
    if (!p2l_books_reserve_notes(dealings->books, dealings->books->note_count + (size_t)count))
        return 0;
    for (int i = 0; i < count; i++) {
        struct p2l_credit limit;
        struct use use;
        int found = read_use(journal->state, row->id, i, &use);
        if (found == 0)
            continue;
        if (found < 0 || (use.committed > 0 && !draw(dealings, row, &legs[i], use.committed, operation)))
            return 0;
        for (unsigned kind = 0; kind < LIMIT_KINDS; kind++)
            if (use.limits[kind] > 0 && (read_for(journal->state, kind, row, &legs[i], &limit) != 1 ||
                                         !add_freed(journal, &limit, use.limits[kind])))
                return 0;
        for (unsigned at = 0; at < use.further_count; at++)
            if (p2l_credit_read_key(journal->state, use.further[at], &limit) != 1 ||
                !add_freed(journal, &limit, use.limits[LIMIT_KINDS + at]))
                return 0;
        if (!p2l_journal_delete(journal, CREDIT, use.key))
            return 0;
    }
    return 1;
}
