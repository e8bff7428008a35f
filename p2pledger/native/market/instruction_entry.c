/* Entry, matching and affirmation of settlement instructions; see trades.h. */

#include "market/queue.h"
#include "market/trades.h"

#include "market/charges.h"
#include "market/concerns.h"
#include "market/credit.h"
#include "market/firms.h"
#include "market/matching.h"
#include "market/trade_keys.h"
#include "state/books.h"

/* Parts of an instruction --------------------------------------------------------------------------------------- */

enum { NOT_TRADING = ACCOUNT_EXPELLED | ACCOUNT_PROGRAM };

/* Whether the account exists, is no program's, and its party is not expelled. */
static int may_trade(const struct p2l_state *state, const uint8_t *account)
{
    return !(p2l_account_flags(state, account) & NOT_TRADING);
}

/* 0 if there is no such asset, or its instructions are for Python. */
static int read_kind(const struct p2l_state *state, const uint8_t *asset, uint64_t *kind)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t flags;
    if (!p2l_state_get(state, ASSETS, asset, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 8) && p2l_read_uint(&reader, &flags) && !(flags & P2L_ASSET_WATCHED) &&
           p2l_read_uint(&reader, kind);
}

/* Reads the rest of a reorganisation's `count` terms after its record date. Whether a trade date is from its ex-date on. */
static int is_ex_bonus(struct p2l_reader *reader, uint64_t count, uint64_t trade_day)
{
    enum { AT_RECORD_DAY = 4, AT_EX_DAY = 12 };
    uint64_t ex_day;
    if (count <= AT_EX_DAY)
        return 0;
    for (int field = AT_RECORD_DAY + 1; field < AT_EX_DAY; field++)
        if (!p2l_skip_value(reader, 3))
            return 0;
    return p2l_read_uint(reader, &ex_day) && ex_day != 0 && ex_day <= trade_day;
}

/* Whether a trade date is after the record dates of all reorganisations of a security, or from their ex-dates on. */
static int has_present_units(const struct p2l_state *state, const uint8_t *asset, uint64_t trade_day)
{
    uint8_t prefix[1 + 16] = {ACTIONS_REORGANISED};
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    memcpy(prefix + 1, asset, 16);
    p2l_cursor_open(&cursor, state, CORPORATE_ACTIONS, prefix, sizeof prefix, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        struct p2l_reader reader = p2l_reader_over(row);
        uint64_t count, record_day;
        if (!p2l_read_versioned(&reader, 3) || !p2l_read_array(&reader, &count))
            return 0;
        for (int field = 0; field < 4; field++) /* by, salt, kind and asset */
            if (!p2l_skip_value(&reader, 1))
                return 0;
        if (!p2l_read_uint(&reader, &record_day) || (trade_day <= record_day && !is_ex_bonus(&reader, count, trade_day)))
            return 0;
    }
    return 1;
}

/* The legs of an instruction with the kinds of their assets: their number, or -1 if that is not for this path. */
static int read_legs(const struct p2l_state *state, const uint8_t id[32], struct p2l_leg legs[P2L_LEGS_MAX],
                     uint64_t kinds[P2L_LEGS_MAX])
{
    int count = p2l_legs_of(state, id, legs, P2L_LEGS_MAX);
    for (int i = 0; i < count; i++)
        if (!read_kind(state, legs[i].asset, &kinds[i]))
            return -1;
    return count;
}

/* Whether it may enter after its settlement date. If that day was closed at short notice, Python decides. */
static int may_be_overdue(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                          const struct p2l_instruction *row)
{
    int64_t day = (int64_t)row->settle_day;
    return dealings->rules_version >= GATE_PAST_SETTLEMENT_DATES && row->origin == ORIGIN_PARTY &&
           row->counterparty != nullptr && p2l_calendar_business_day_from(calendar, day) == day &&
           (int64_t)dealings->time_ms <= p2l_calendar_expiry_ms(calendar, day);
}

/* The day and the times of an instruction that is entered now; 0 where that is refused. */
static int set_day(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                   struct p2l_instruction *row)
{
    int64_t today = p2l_calendar_day_of(calendar, dealings->time_ms), day = (int64_t)row->settle_day;
    if (day < today && may_be_overdue(dealings, calendar, row))
        day = p2l_calendar_business_day_from(calendar, today);
    if (row->settle_day < row->trade_day || day < today ||
        !p2l_calendar_settlement_day(calendar, day, dealings->time_ms, &day))
        return 0;
    row->expires_ms = (uint64_t)p2l_calendar_expiry_ms(calendar, day);
    /* With its last leg it is judged again, from that day on. */
    if (!p2l_calendar_settlement_day(calendar, day, dealings->time_ms, &day))
        return 0;
    row->effective_day = (uint64_t)day;
    row->settle_from_ms = (uint64_t)p2l_calendar_opening_ms(calendar, day);
    row->calendar_version = calendar->version;
    return 1;
}

/* One who must agree, unless he is among them already. */
static int add_participant(struct p2l_journal *journal, struct p2l_instruction *row, const uint8_t *account,
                           int affirmed)
{
    struct p2l_affirmation said;
    int found = p2l_affirmation_read(journal->state, row->id, account, &said);
    if (found != 0)
        return found > 0;
    memset(&said, 0, sizeof said);
    memcpy(said.account, account, 32);
    said.affirmed = affirmed;
    row->participants++;
    row->affirmed += (uint64_t)affirmed;
    return p2l_affirmation_write(journal, row->id, &said);
}

/* Adds who gives a leg. It has affirmed if the instruction is from a venue that it has authorised. */
static int add_deliverer(struct p2l_journal *journal, struct p2l_instruction *row, const uint8_t *deliverer, int from_venue)
{
    struct p2l_affirmation said;
    const int found = from_venue ? p2l_affirmation_read(journal->state, row->by, deliverer, &said) : 0;
    return found >= 0 && add_participant(journal, row, deliverer, found && said.affirmed);
}

static int exists(const struct p2l_state *state, unsigned table, const uint8_t *key)
{
    struct p2l_span row;
    return p2l_state_get(state, table, key, &row);
}

/* Checks the amount and the accounts of a leg, and reads the kind of its asset. */
static int check_leg(struct p2l_dealings *dealings, const struct p2l_leg *leg, uint32_t index, int from_venue, uint64_t *kind)
{
    const struct p2l_state *state = dealings->journal.state;
    const uint8_t *const sides[2] = {leg->deliverer, leg->receiver};
    const int is_same =
        from_venue ? p2l_same_party(state, leg->deliverer, leg->receiver) : memcmp(leg->deliverer, leg->receiver, 32) == 0;
    if (leg->amount == 0)
        return p2l_decline_leg(&dealings->rule, P2L_REASON_ZERO_AMOUNT, index);
    if (is_same != 0)
        return is_same > 0 && p2l_decline_leg(&dealings->rule, P2L_REASON_SELF_TRADE, index);
    for (int i = 0; i < 2; i++) {
        const uint64_t flags = p2l_account_flags(state, sides[i]);
        if (flags & NOT_TRADING)
            return !exists(state, ACCOUNTS, sides[i]) && p2l_decline_leg(&dealings->rule, P2L_REASON_UNKNOWN_ACCOUNT, index);
        if ((flags & ACCOUNT_POOL) && dealings->rules_version >= GATE_POOLS_HAVE_NO_LEGS)
            return 0;
        dealings->has_pool_leg |= (flags & ACCOUNT_POOL) != 0;
    }
    return read_kind(state, leg->asset, kind) ||
           (!exists(state, ASSETS, leg->asset) && p2l_decline_leg(&dealings->rule, P2L_REASON_UNKNOWN_ASSET, index));
}

/* may_be_closed in reading/readers.py. */
static int may_be_closed(const struct p2l_state *state)
{
    return p2l_has_prefix(state, CLAIMS, nullptr, 0) || !p2l_has_prefix(state, REGISTERS, nullptr, 0);
}

/* _label in entry/legs.py, and write_labels before rules version 10. */
static int label_legs(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_instruct *operation,
                      struct p2l_leg *legs, const uint64_t *kinds)
{
    const struct p2l_state *state = dealings->journal.state;
    const int count = (int)operation->there, from_venue = row->origin == ORIGIN_VENUE;
    if (dealings->rules_version < GATE_DEFINED_PRICE)
        return dealings->rules_version < GATE_LABELLED_CHARGES ||
               p2l_charges_infer(state, legs, kinds, count, from_venue ? row->by : operation->venue);
    if (!p2l_charges_label(state, dealings->conditions, legs, kinds, count, operation->labels))
        return 0;
    if (from_venue || row->counterparty == nullptr || (operation->labels.size == 0 && p2l_is_plain_exchange(legs, count)))
        return 1;
    return !may_be_closed(state) || !p2l_may_have_foreign_leg(state, dealings->conditions, row->by, legs, kinds, count);
}

/* Checks and writes the legs, and adds who gives. */
static int take_legs(struct p2l_dealings *dealings, struct p2l_instruction *row, const struct p2l_instruct *operation,
                     struct p2l_leg *legs, uint64_t *kinds)
{
    struct p2l_journal *journal = &dealings->journal;
    const int from_venue = row->origin == ORIGIN_VENUE;
    struct p2l_reader reader = p2l_reader_over(operation->legs);
    for (uint32_t i = 0; i < operation->there; i++) {
        struct p2l_leg *leg = &legs[i];
        if (!p2l_leg_read(&reader, leg) || !check_leg(dealings, leg, i, from_venue, &kinds[i]) ||
            (kinds[i] == KIND_SECURITY && (!has_present_units(journal->state, leg->asset, row->trade_day) ||
                                           (from_venue && p2l_venue_is_on(dealings->conditions, row->by, leg->asset) != 1))) ||
            !add_deliverer(journal, row, leg->deliverer, from_venue))
            return 0;
        p2l_digest_add(row->legs_digest, leg);
    }
    if (!label_legs(dealings, row, operation, legs, kinds))
        return 0;
    for (uint32_t i = 0; i < operation->there; i++)
        if (!p2l_leg_write(journal, row->id, i, &legs[i]))
            return 0;
    row->legs_there = operation->there;
    return 1;
}

/* Trade keys ---------------------------------------------------------------------------------------------------- */

static int matches_by_firm(const struct p2l_dealings *dealings)
{
    return dealings->rules_version >= GATE_FIRMS_MATCH;
}

static int knows_places(const struct p2l_dealings *dealings)
{
    return dealings->rules_version >= GATE_PLACE_OF_TRADE;
}

static int links_exactly(const struct p2l_dealings *dealings)
{
    return dealings->rules_version >= GATE_EXACT_LINKS;
}

static int is_side(const struct p2l_instruction *row)
{
    return row != nullptr && row->origin == ORIGIN_PARTY && row->counterparty != nullptr && row->own_reference_size > 0;
}

/* Whether a venue was ever enabled for one of these assets. Rules version 9 lists only their trades for reports. */
static int may_have_venue(const struct p2l_state *state, const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    for (int i = 0; i < count; i++)
        if (kinds[i] == KIND_SECURITY && p2l_has_prefix(state, VENUES, legs[i].asset, 16))
            return 1;
    return 0;
}

/* Whether comparison_legs in labels.py may give a stored instruction's legs other labels, under rules version 10. */
static int may_be_relabelled(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs,
                             int count)
{
    return dealings->rules_version >= GATE_DEFINED_PRICE && count > 1 && !p2l_is_plain_exchange(legs, count) &&
           !p2l_has_defined_price(dealings->journal.state, row);
}

/* subject_of in trade_keys.py, for a party's trade. `pair` may be nullptr. */
static int make_key_of_trade(const struct p2l_dealings *dealings, struct p2l_trade_key *key, const struct p2l_instruction *row,
                             const struct p2l_instruction *pair, const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    const struct p2l_state *state = dealings->journal.state;
    const int has_key = p2l_trade_subject_make(key, state, row, pair, legs, kinds, count);
    if (has_key != 0 || pair == nullptr || !links_exactly(dealings))
        return has_key;
    return p2l_trade_subject_make(key, state, pair, row, legs, kinds, count);
}

/* list_by_terms in trade_keys.py, for a party's trade that has just matched. `pair` may be nullptr. */
static int list_as_unreported(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_instruction *pair)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_trade_key key;
    struct p2l_terms_key terms;
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    int count, has_key;
    if (!knows_places(dealings) || !((is_side(row) && !row->is_otc) || (is_side(pair) && !pair->is_otc)))
        return 1;
    if (!links_exactly(dealings) && !p2l_has_prefix(state, VENUES, nullptr, 0))
        return 1;
    if ((count = read_legs(state, row->id, legs, kinds)) < 0)
        return 0;
    if (!links_exactly(dealings) && !may_have_venue(state, legs, kinds, count))
        return 1;
    if ((has_key = make_key_of_trade(dealings, &key, row, pair, legs, kinds, count)) <= 0)
        return has_key == 0;
    if (may_be_relabelled(dealings, row, legs, count) ||
        (dealings->rules_version < GATE_DEFINED_PRICE && !p2l_charges_infer(state, legs, kinds, count, nullptr)))
        return 0;
    return p2l_terms_key_make(&terms, &key, state, row, legs, count) &&
           p2l_terms_key_list(&terms, &key, &dealings->journal, P2L_UNREPORTED, row->id);
}

/* Lists a party's trade that has just matched for the firms without a booking on it. `pair` may be nullptr. */
static int list_trade(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_instruction *pair)
{
    const struct p2l_state *state = dealings->journal.state;
    const int has_reference = row->reference.size > 0 || (pair != nullptr && pair->reference.size > 0);
    struct p2l_trade_key key;
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    int count, has_key;
    if (!list_as_unreported(dealings, row, pair))
        return 0;
    if (!matches_by_firm(dealings) || !has_reference || (is_side(row) && is_side(pair) && !links_exactly(dealings)))
        return 1;
    if ((count = read_legs(state, row->id, legs, kinds)) < 0)
        return 0;
    if ((has_key = make_key_of_trade(dealings, &key, row, pair, legs, kinds, count)) <= 0)
        return has_key == 0;
    const int own_bit = is_side(row) ? p2l_trade_key_bit(&key, state, row->by) : 0;
    const int other_bit = is_side(pair) ? p2l_trade_key_bit(&key, state, pair->by) : 0;
    if (own_bit < 0 || other_bit < 0)
        return 0;
    const int unbooked = P2L_BOTH_FIRMS & ~(own_bit | other_bit);
    return unbooked == 0 || p2l_trade_key_list(&key, &dealings->journal, unbooked, row->id);
}

/* Whether sides_with in linking.py has anything to read. */
static int may_have_sides(struct p2l_trade_key *key, const struct p2l_state *state, const uint8_t *besides)
{
    return p2l_trade_key_may_be_earlier(key, state) || p2l_trade_key_lists_any(key, state, P2L_KEYED_SIDE, besides);
}

/* Whether a side has a trade with its common reference to compare. */
static int may_have_trade(struct p2l_trade_key *key, const struct p2l_state *state)
{
    return p2l_trade_key_may_be_earlier(key, state) || p2l_trade_key_lists_any(key, state, key->sender_bit, nullptr) ||
           p2l_trade_key_lists_any(key, state, P2L_BOTH_FIRMS, nullptr);
}

static int count_charges(const struct p2l_leg *legs, int count)
{
    int charges = 0;
    while (count-- > 0)
        charges += legs[count].is_charge;
    return charges;
}

/* Whether a principal leg may have an end that is neither of the two firms: has_agents_price in labels.py. */
static int may_have_agent(const struct p2l_state *state, const struct p2l_trade_key *key, const struct p2l_leg *legs, int count)
{
    const uint8_t *one = key->subject, *other = key->subject + 32, *firm, *other_firm;
    if (!p2l_holder_of(state, one, &firm) || !p2l_holder_of(state, other, &other_firm))
        return 1;
    const int is_within_firm = memcmp(firm, other_firm, 32) == 0; /* Then the traders are exactly these two accounts. */
    for (int i = 0; i < count && is_within_firm; i++) {
        const uint8_t *giver = legs[i].deliverer, *taker = legs[i].receiver;
        const int is_between = (memcmp(giver, one, 32) == 0 && memcmp(taker, other, 32) == 0) ||
                               (memcmp(giver, other, 32) == 0 && memcmp(taker, one, 32) == 0);
        if (!legs[i].is_charge && !is_between)
            return 1;
    }
    for (int i = 0; i < count; i++) {
        const int giver = p2l_trade_key_bit(key, state, legs[i].deliverer), taker = p2l_trade_key_bit(key, state, legs[i].receiver);
        if (!legs[i].is_charge && (giver <= 0 || taker <= 0 || giver == taker))
            return 1;
    }
    return 0;
}

/* Whether one of two classes may list a trade under the second key of sought_terms in trade_keys.py, or for at_any_cash
 * in earlier_prices.py. A side that names a venue reads the latter only if it has a paying agent. */
static int may_equal_earlier_trade(const struct p2l_state *state, const struct p2l_trade_key *key, const struct p2l_instruction *row,
                                   const struct p2l_leg *legs, const uint64_t *kinds, int count, int class, int other_class)
{
    const uint8_t *venue = row->origin == ORIGIN_VENUE ? row->by : row->venue_size > 0 ? row->venue : nullptr;
    struct p2l_leg inferred[P2L_LEGS_MAX];
    struct p2l_terms_key terms;
    const int side_names_venue = is_side(row) && row->venue_size > 0;
    if (side_names_venue && count_charges(legs, count) == 0 && (count == 1 || p2l_is_plain_exchange(legs, count)))
        return 0;
    if (!p2l_may_have_earlier_trades(state, row->trade_day))
        return 0;
    for (int i = 0; i < count; i++) {
        inferred[i] = legs[i];
        inferred[i].is_charge = 0;
    }
    if (!p2l_charges_infer(state, inferred, kinds, count, venue) || !p2l_terms_key_make(&terms, key, state, row, inferred, count))
        return 1;
    if (!side_names_venue || may_have_agent(state, key, legs, count))
        terms.tolerance = UINT64_MAX;
    return p2l_terms_key_may_reach(&terms, state, class) || (other_class != class && p2l_terms_key_may_reach(&terms, state, other_class));
}

/* Whether a side has the terms of a venue's trade or an allocation that its firm has not booked, or that is unknown. */
static int may_have_equal_trade(const struct p2l_state *state, const struct p2l_trade_key *key, const struct p2l_instruction *row,
                                const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    struct p2l_terms_key terms;
    if (!p2l_has_prefix(state, SHARED, key->row_key, P2L_TRADE_DATE_PREFIX))
        return 0;
    return !p2l_terms_key_make(&terms, key, state, row, legs, count) || p2l_terms_key_lists_any(&terms, state, key->sender_bit) ||
           p2l_terms_key_lists_any(&terms, state, P2L_BOTH_FIRMS) ||
           may_equal_earlier_trade(state, key, row, legs, kinds, count, key->sender_bit, P2L_BOTH_FIRMS);
}

/* Whether doubted_trade in decision.py may find one for a waiting instruction. */
static int may_be_in_doubt(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs,
                           const uint64_t *kinds, int count)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_trade_key key;
    int has_key;
    if (!knows_places(dealings) || !is_side(row) || (row->is_otc && row->reference.size > 0))
        return 0;
    has_key = p2l_trade_subject_make(&key, state, row, nullptr, legs, kinds, count);
    return has_key < 0 ||
           (has_key && (may_be_relabelled(dealings, row, legs, count) || may_have_equal_trade(state, &key, row, legs, kinds, count)));
}

/* place_report in venue_reports.py, for a report that no instruction of its firms concerns. */
static int list_venue_trade(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs,
                            const uint64_t *kinds, int count)
{
    struct p2l_journal *journal = &dealings->journal;
    const struct p2l_state *state = journal->state;
    struct p2l_trade_key key;
    struct p2l_terms_key terms;
    const int has_key = (knows_places(dealings) ? p2l_trade_subject_make : p2l_trade_key_make)(&key, state, row, nullptr, legs, kinds, count);
    if (has_key <= 0)
        return has_key == 0;
    if (key.has_reference) {
        const int is_concerned = links_exactly(dealings)
                                     ? p2l_trade_key_may_be_earlier(&key, state) || p2l_trade_key_is_used(&key, state)
                                     : may_have_sides(&key, state, nullptr);
        if (is_concerned || !p2l_trade_key_list(&key, journal, P2L_BOTH_FIRMS, row->id))
            return 0;
    }
    if (!knows_places(dealings))
        return 1;
    if (p2l_trade_key_is_being_rekeyed(&key, state) || !p2l_terms_key_make(&terms, &key, state, row, legs, count))
        return 0;
    return !p2l_terms_key_concerns_report(&terms, state, dealings->rules_version) &&
           !may_equal_earlier_trade(state, &key, row, legs, kinds, count, P2L_UNREPORTED, P2L_UNREPORTED) &&
           p2l_terms_key_list(&terms, &key, journal, P2L_BOTH_FIRMS, row->id);
}

/* Matching ------------------------------------------------------------------------------------------------------ */

/* Whether the first cash of these legs goes to this account or its party: 1, 0, or -1 if that cannot be read.
 * A broker also sells for its sub-account, unless it is the buyer. */
static int sells(const struct p2l_state *state, const struct p2l_instruction *row, const struct p2l_leg *legs,
                 const uint64_t *kinds, int leg_count)
{
    const uint8_t *by = row->by;
    for (int i = 0; i < leg_count; i++) {
        const uint8_t *broker;
        int found;
        if (kinds[i] != KIND_MONEY || legs[i].is_charge)
            continue;
        if (row->firms_size > 0)
            return p2l_firms_are_same(state, by, legs[i].receiver);
        if ((found = p2l_same_party(state, by, legs[i].receiver)) != 0 || p2l_customer_of(state, legs[i].receiver) == nullptr)
            return found;
        if (!p2l_holder_of(state, legs[i].receiver, &broker) || (found = p2l_same_party(state, by, legs[i].deliverer)) < 0)
            return -1;
        return found ? 0 : p2l_same_party(state, by, broker);
    }
    return 0;
}

/* _sells_through_agent in pairing.py: 1, 0, or -1 if that cannot be read. */
static int sells_through_agent(const struct p2l_state *state, const struct p2l_instruction *row, const struct p2l_leg *legs,
                               const uint64_t *kinds, int count)
{
    const struct p2l_leg *delivery = nullptr;
    const uint8_t *ours, *deliverer, *receiver;
    int has_price = 0;
    for (int i = 0; i < count; i++) {
        has_price |= kinds[i] == KIND_MONEY && !legs[i].is_charge;
        if (kinds[i] != KIND_MONEY && delivery == nullptr)
            delivery = &legs[i];
    }
    if (delivery == nullptr || !has_price)
        return 0;
    if (!p2l_holder_of(state, row->by, &ours) || !p2l_holder_of(state, delivery->deliverer, &deliverer) ||
        !p2l_holder_of(state, delivery->receiver, &receiver))
        return -1;
    return (memcmp(ours, deliverer, 32) == 0 && memcmp(ours, receiver, 32) != 0) || memcmp(row->by, delivery->deliverer, 32) == 0;
}

/* What the participants of the follower have said counts for the principal too. */
static int carry(struct p2l_dealings *dealings, struct p2l_instruction *head, const struct p2l_instruction *tail)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_affirmation said[P2L_PARTICIPANTS_MAX], present;
    int same_legs = memcmp(head->legs_digest, tail->legs_digest, 32) == 0;
    int count = p2l_affirmations_of(journal->state, tail->id, said, P2L_PARTICIPANTS_MAX);
    for (int i = 0; i < count; i++) {
        /* Who instructed agrees to the counterpart within the tolerance; others agreed to the legs that they saw. */
        int agrees = memcmp(said[i].account, tail->by, 32) == 0 || (said[i].affirmed && same_legs);
        if (!agrees && said[i].affirmed && matches_by_firm(dealings))
            agrees = p2l_firms_are_same(journal->state, said[i].account, tail->by);
        if (agrees < 0 || !add_participant(journal, head, said[i].account, 0) ||
            p2l_affirmation_read(journal->state, head->id, said[i].account, &present) != 1)
            return 0;
        head->affirmed += (uint64_t)(agrees && !present.affirmed);
        head->holds += (uint64_t)(said[i].held && !present.held);
        present.affirmed |= agrees;
        present.held |= said[i].held;
        if (!p2l_affirmation_write(journal, head->id, &present))
            return 0;
    }
    return count >= 0;
}

static uint64_t first_attempt_ms(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                                 const struct p2l_instruction *row)
{
    const int64_t day = (int64_t)row->effective_day;
    if (dealings->rules_version < GATE_REAL_TIME_SETTLEMENT || calendar->netting != NETTING_GROSS)
        return (uint64_t)p2l_calendar_first_attempt_ms(calendar, day, dealings->time_ms);
    return (uint64_t)p2l_calendar_gross_attempt_ms(calendar, day, dealings->time_ms,
                                                   row->affirmed == row->participants && row->holds == 0);
}

/* Brings a matched instruction's attempt forward after its last affirmation (timing/real_time.py). */
static int advance_attempt(struct p2l_dealings *dealings, struct p2l_instruction *row)
{
    const struct p2l_calendar *calendar;
    uint64_t due_ms;
    if (dealings->rules_version < GATE_REAL_TIME_SETTLEMENT || row->affirmed != row->participants)
        return 1;
    if ((calendar = p2l_calendar_find(&dealings->calendars, dealings->journal.state, row->calendar)) == nullptr)
        return 0;
    if (p2l_is_overdue(dealings, calendar, row))
        return 0;
    if ((dealings->rules_version < GATE_RECORDED_OBSTACLES || row->due_kind != DUE_RECYCLE) &&
        (row->holds != 0 || calendar->netting != NETTING_GROSS || (row->due_kind != DUE_SETTLE && row->due_kind != DUE_RECYCLE)))
        return 1;
    due_ms = first_attempt_ms(dealings, calendar, row);
    return due_ms >= row->due_ms || p2l_instruction_due(&dealings->journal, row, row->due_kind, due_ms);
}

/* It is matched: from now on it is due at the settlement times of its calendar, from its day on. The row is not written. */
static int set_matched(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, struct p2l_instruction *row)
{
    int64_t day = (int64_t)row->effective_day;
    const char *reason = p2l_calendar_day_of(calendar, dealings->time_ms) < day ? "FUTU" : "CYCL";
    row->matched = MATCHED;
    row->rule_size = row->firms_size = 0;
    p2l_instruction_reason(row, row->holds != 0 ? "PREA" : reason);
    return !p2l_calendar_is_closed(calendar, day) && !p2l_is_overdue(dealings, calendar, row) && p2l_use_limits(dealings, row) &&
           p2l_instruction_due(&dealings->journal, row, DUE_SETTLE, first_attempt_ms(dealings, calendar, row));
}

/* The two become one, of which `head` is the principal. */
static int join(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, struct p2l_instruction *head,
                struct p2l_instruction *tail)
{
    struct p2l_journal *journal = &dealings->journal;
    if (p2l_calendar_is_closed(calendar, (int64_t)head->effective_day) || !p2l_instruction_due(journal, tail, 0, 0) ||
        !carry(dealings, head, tail))
        return 0;
    tail->has_pair = head->has_pair = 1;
    memcpy(tail->pair, head->id, 32);
    memcpy(head->pair, tail->id, 32);
    tail->is_principal = 0;
    if (head->effective_day < tail->effective_day)
        head->effective_day = tail->effective_day;
    head->settle_from_ms = (uint64_t)p2l_calendar_opening_ms(calendar, (int64_t)head->effective_day);
    return set_matched(dealings, calendar, head) && p2l_instruction_write_both(journal, head, tail) &&
           list_trade(dealings, head, tail);
}

/* require_able_to_trade in lifecycle/participants.py. */
static int is_able_to_trade(const struct p2l_dealings *dealings, const struct p2l_instruction *row,
                            const struct p2l_leg *legs, int count)
{
    const struct p2l_state *state = dealings->journal.state;
    for (int i = 0; i < count; i++)
        if (!may_trade(state, legs[i].deliverer) || !may_trade(state, legs[i].receiver))
            return 0;
    return may_trade(state, row->by) && !p2l_names_defaulter(dealings, row);
}

/* The counterpart was found: the seller's instruction becomes the principal; without one, that which came first. */
static int join_seller(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, struct p2l_instruction *row,
                       int is_selling, int has_charges, const uint8_t found[32])
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_instruction other, *head, *tail;
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    int count = read_legs(state, found, legs, kinds), other_sells;
    if (count < 0 || !p2l_instruction_read(state, found, &other))
        return 0;
    other_sells = sells(state, &other, legs, kinds, count);
    if (other_sells < 0 || may_be_in_doubt(dealings, &other, legs, kinds, count))
        return 0;
    head = is_selling && !other_sells ? row : &other;
    tail = head == row ? &other : row;
    /* Otherwise both name the same accounts, which the new instruction has just checked. */
    if ((row->firms_size + other.firms_size > 0 || has_charges || count_charges(legs, count) > 0) &&
        !(is_able_to_trade(dealings, &other, legs, count) &&
          p2l_firms_exchange_accounts(&dealings->journal, head, tail, knows_places(dealings))))
        return 0;
    return join(dealings, calendar, head, tail);
}

/* The time at which it stops waiting for agreement, or 0 if it expires before that. */
static uint64_t find_timeout(const struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    const uint64_t timeout_ms = dealings->time_ms + MAX_UNMATCHED_DAYS * UINT64_C(86400000);
    return dealings->rules_version >= GATE_UNMATCHED_WAIT_IS_LIMITED && timeout_ms <= row->expires_ms ? timeout_ms : 0;
}

/* It waits until it expires or times out (lifecycle/expiry.py). */
static int keep_waiting(struct p2l_dealings *dealings, struct p2l_instruction *row, const char *reason)
{
    const uint64_t timeout_ms = find_timeout(dealings, row);
    p2l_instruction_reason(row, reason);
    return p2l_instruction_due(&dealings->journal, row, timeout_ms ? DUE_UNMATCHED_TIMEOUT : DUE_INSTRUCTION_EXPIRY,
                               timeout_ms ? timeout_ms : row->expires_ms + 1) &&
           p2l_instruction_write(&dealings->journal, row);
}

/* It waits for its counterpart, and says in what the nearest one differs. */
static int wait_for_counterpart(struct p2l_dealings *dealings, struct p2l_instruction *row,
                                const struct p2l_own_statement *mine)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_instruction other;
    const char *reason = "CMIS";
    uint8_t id[32];
    int found = p2l_matching_nearest(journal->state, mine, id, &reason);
    if (found < 0)
        return 0;
    if (found > 0) {
        if (!p2l_instruction_read(journal->state, id, &other))
            return 0;
        p2l_instruction_reason(&other, reason);
        if (!p2l_instruction_write(journal, &other))
            return 0;
    }
    return p2l_matching_wait(journal, row->id, mine) && keep_waiting(dealings, row, reason);
}

/* Whether `sender` may have used the side's own reference, in this block or before. Sets its `NewSide` prefix. */
static int may_have_sent(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const uint8_t *sender,
                         uint8_t prefix[33])
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_span own_reference = {row->own_reference, row->own_reference_size};
    struct p2l_cursor cursor;
    struct p2l_span found, value;
    prefix[0] = NEW_SIDE;
    p2l_side_subject(sender, row->trade_day, own_reference, prefix + 1);
    if (dealings->rules_version >= GATE_TRADE_RECORDS && p2l_derived_side_has_subject(state, sender, own_reference, prefix + 1))
        return 1;
    p2l_cursor_open(&cursor, state, SHARED, prefix, 33, nullptr);
    return p2l_cursor_next(&cursor, &found, &value) || p2l_references_may_list(state, prefix + 1);
}

/* The same for the other accounts of _possible_senders in repeats.py. */
static int firm_may_have_sent(const struct p2l_dealings *dealings, const struct p2l_instruction *row,
                              const struct p2l_instruct *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_reader reader = p2l_reader_over(operation->legs);
    struct p2l_leg leg;
    const uint8_t *firm;
    uint8_t prefix[33];
    if (!p2l_holder_of(state, row->by, &firm))
        return 1;
    if (memcmp(firm, row->by, 32) != 0 && may_have_sent(dealings, row, firm, prefix))
        return 1;
    for (uint32_t i = 0; i < operation->there; i++) {
        if (!p2l_leg_read(&reader, &leg))
            return 1;
        for (int end = 0; end < 2; end++) {
            const uint8_t *account = end ? leg.receiver : leg.deliverer, *holder;
            if (memcmp(account, row->by, 32) == 0 || memcmp(account, row->counterparty, 32) == 0)
                continue;
            if (!p2l_holder_of(state, account, &holder) ||
                (memcmp(holder, firm, 32) == 0 && may_have_sent(dealings, row, account, prefix)))
                return 1;
        }
    }
    return 0;
}

static int is_within_firm(const struct p2l_state *state, const struct p2l_instruction *row)
{
    const uint8_t *ours, *theirs;
    return p2l_holder_of(state, row->by, &ours) && p2l_holder_of(state, row->counterparty, &theirs) &&
           memcmp(ours, theirs, 32) == 0;
}

/* Writes a side's `NewSide` row. Returns 0 if it may repeat one of this block or of an earlier one. */
static int note_new_side(struct p2l_dealings *dealings, const struct p2l_instruction *row,
                         const struct p2l_instruct *operation)
{
    static const uint8_t EMPTY[2] = {0x91, 1};
    const struct p2l_state *state = dealings->journal.state;
    uint8_t key[81] = {0};
    if (p2l_state_width(state, SHARED) != sizeof key || may_have_sent(dealings, row, row->by, key))
        return 0;
    if (matches_by_firm(dealings) && row->counterparty != nullptr && firm_may_have_sent(dealings, row, operation) &&
        !is_within_firm(state, row))
        return 0;
    memcpy(key + 33, row->id, 32);
    return p2l_journal_put(&dealings->journal, SHARED, key, EMPTY, sizeof EMPTY);
}

/* Whether the instruction repeats none by its salt. If so, a later repeat will find it. */
static int claim_identifier(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_instruct *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_repeatable repeatable = {INSTRUCT, row->by, operation->salt, row->id, row->reference, row->settle_day};
    struct p2l_repeats repeats;
    if (!p2l_repeats_find(dealings, &repeatable, &repeats))
        return 0;
    for (int i = 0; i < repeats.count; i++) {
        if (exists(state, INSTRUCTIONS, repeats.ids[i])) {
            /* require_equal_prices in repeats.py may refuse it for another reason. */
            if (dealings->rules_version >= GATE_HIDDEN_PRICES_COMPARED && operation->leg_count > 2 && row->own_reference_size == 0)
                return 0;
            return p2l_decline(&dealings->rule, P2L_REASON_IDENTIFIER_USED, "");
        }
        if (!p2l_is_no_duplicate(state, repeats.ids[i], row->trade_day))
            return 0;
    }
    return p2l_repeats_note(dealings, &repeats);
}

/* A party instructs a trade, mostly with another one that it names; or a venue what was traded there. */
static int may_instruct(struct p2l_dealings *dealings, const struct p2l_instruction *row,
                        const struct p2l_instruct *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    int is_same;
    if (p2l_permission_check(dealings->conditions, INSTRUCT, row->by, nullptr, 0, &dealings->rule) != P2L_REASON_OK)
        return 0;
    if (!claim_identifier(dealings, row, operation) ||
        (row->own_reference_size > 0 && !note_new_side(dealings, row, operation)))
        return 0;
    if (row->origin == ORIGIN_VENUE)
        return row->counterparty == nullptr && p2l_has_role(dealings->conditions, row->by, ROLE_VENUE) == 1;
    if (row->counterparty == nullptr) /* Python finds a side's implied counterparty. */
        return row->own_reference_size == 0 || !matches_by_firm(dealings);
    if (!may_trade(state, row->counterparty))
        return !exists(state, ACCOUNTS, row->counterparty) && p2l_decline(&dealings->rule, P2L_REASON_UNKNOWN_ACCOUNT, "");
    is_same = p2l_same_party(state, row->by, row->counterparty);
    return is_same == 0 || (is_same > 0 && p2l_decline(&dealings->rule, P2L_REASON_SELF_TRADE, ""));
}

/* Of a venue's trade in money alone nobody's authority counts: that is left to the rules. */
static int moves_security(const uint64_t *kinds, int count)
{
    while (count-- > 0)
        if (kinds[count] == KIND_SECURITY)
            return 1;
    return 0;
}

/* require_permitted_charges in added_charges.py. */
static int may_instruct_charges(const struct p2l_dealings *dealings, const struct p2l_instruction *row,
                                const struct p2l_leg *legs, int count)
{
    for (int i = 0; i < count; i++) {
        uint64_t total = 0;
        if (!legs[i].is_charge)
            continue;
        for (int k = 0; k < count; k++)
            if (memcmp(legs[k].asset, legs[i].asset, 16) == 0)
                total = p2l_saturating_add(total, legs[k].amount);
        if (p2l_permission_check(dealings->conditions, INSTRUCT, row->by, legs[i].asset, total, nullptr) != P2L_REASON_OK)
            return 0;
    }
    return 1;
}

/* A side that names a venue waits for its report. */
static int wait_for_report(struct p2l_dealings *dealings, struct p2l_trade_key *key, struct p2l_instruction *row,
                           const struct p2l_leg *legs, int count)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_terms_key terms;
    if (row->is_otc || p2l_has_role(dealings->conditions, row->venue, ROLE_VENUE) != 1 || !keep_waiting(dealings, row, "CMIS"))
        return 0;
    if (key->has_reference)
        return p2l_trade_key_list(key, journal, P2L_KEYED_SIDE, row->id);
    return p2l_terms_key_make(&terms, key, journal->state, row, legs, count) &&
           !(links_exactly(dealings) && p2l_terms_key_is_full(&terms, journal->state, P2L_AWAITING_REPORT + key->sender_bit)) &&
           p2l_terms_key_list(&terms, key, journal, P2L_AWAITING_REPORT + key->sender_bit, row->id);
}

/* Whether decide_side in decision.py finds nothing to compare. */
static int is_new(const struct p2l_state *state, struct p2l_trade_key *key, const struct p2l_instruction *row,
                  const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    const int seeks_terms = !key->has_reference || (row->venue_size == 0 && !row->is_otc);
    if (key->has_reference ? may_have_trade(key, state) : p2l_trade_key_is_being_rekeyed(key, state))
        return 0;
    return !(seeks_terms && may_have_equal_trade(state, key, row, legs, kinds, count));
}

/* place_instruction in placing.py, and match_by_account before it. */
static int place(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, struct p2l_instruction *row,
                 const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    struct p2l_journal *journal = &dealings->journal;
    const struct p2l_state *state = journal->state;
    struct p2l_own_statement mine;
    struct p2l_trade_key key;
    uint8_t found[32];
    int has_key = 0, is_selling, is_found;
    if (matches_by_firm(dealings) && !(p2l_firms_affirm_own(journal, row) && p2l_firms_set(state, row, legs, count)))
        return 0;
    if (knows_places(dealings)) {
        has_key = is_side(row) ? p2l_trade_subject_make(&key, state, row, nullptr, legs, kinds, count) : 0;
        if (has_key < 0 || !p2l_firms_set_clients(row, legs, count) || !may_instruct_charges(dealings, row, legs, count) ||
            (has_key ? !is_new(state, &key, row, legs, kinds, count) : row->venue_size > 0 || row->is_otc))
            return 0;
        if (row->venue_size > 0)
            return wait_for_report(dealings, &key, row, legs, count);
        has_key = has_key && key.has_reference;
    } else if (matches_by_firm(dealings)) {
        has_key = is_side(row) ? p2l_trade_key_make(&key, state, row, nullptr, legs, kinds, count) : 0;
        if (has_key < 0 || (has_key && may_have_trade(&key, state)))
            return 0;
    }
    if (!p2l_statement_make(&mine, row, legs, kinds, count, dealings->rules_version) ||
        (is_found = p2l_matching_take(journal, &mine, dealings->has_surcharges, found)) < 0)
        return 0;
    if (has_key && !(is_found && p2l_trade_key_lists_side(&key, state, found)) &&
        !p2l_trade_key_list(&key, journal, P2L_KEYED_SIDE, row->id))
        return 0;
    if (!is_found)
        return wait_for_counterpart(dealings, row, &mine);
    is_selling = sells(state, row, legs, kinds, count);
    if (is_selling == 0 && dealings->rules_version >= GATE_DEFINED_PRICE)
        is_selling = sells_through_agent(state, row, legs, kinds, count);
    if (is_selling >= 0 && join_seller(dealings, calendar, row, is_selling, count_charges(legs, count) > 0, found))
        return 1;
    if (knows_places(dealings) && is_side(row))
        dealings->rule.reason = P2L_REASON_OK; /* A limit does not refuse a side: Python lets it wait. */
    return 0;
}

static int enter(struct p2l_dealings *dealings, const struct p2l_instruct *operation)
{
    struct p2l_journal *journal = &dealings->journal;
    const struct p2l_state *state = journal->state;
    const struct p2l_calendar *calendar;
    struct p2l_instruction row;
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    const int count = (int)operation->there;

    if (operation->there != operation->leg_count || operation->there > P2L_LEGS_MAX || dealings->time_ms > P2L_TIME_MAX ||
        !p2l_instruction_begin(&row, operation))
        return 0;
    memcpy(row.id, operation->id, 32);
    if ((row.venue_size > 0 || row.is_otc) && !is_side(&row))
        return 0;
    if (!may_instruct(dealings, &row, operation) || (matches_by_firm(dealings) && !p2l_trade_keys_begin(journal, &row, dealings->rules_version)))
        return 0;
    calendar = p2l_calendar_find(&dealings->calendars, state, row.calendar);
    if (calendar == nullptr || !set_day(dealings, calendar, &row))
        return 0;
    p2l_digest_begin(&row, row.legs_digest);
    row.processing = ACCEPTED;
    row.entry = (struct p2l_moment){dealings->height, dealings->time_ms};
    if (!add_participant(journal, &row, row.by, 1) ||
        (row.counterparty != nullptr && !add_participant(journal, &row, row.counterparty, 0)) ||
        !take_legs(dealings, &row, operation, legs, kinds) || p2l_names_defaulter(dealings, &row))
        return 0;
    if (row.origin == ORIGIN_VENUE && matches_by_firm(dealings) && !list_venue_trade(dealings, &row, legs, kinds, count))
        return 0;
    if (row.origin == ORIGIN_VENUE && !(moves_security(kinds, count) && p2l_use_commitments(dealings, &row, legs, count)))
        return 0;
    if (row.origin == ORIGIN_VENUE && row.affirmed < row.participants && find_timeout(dealings, &row))
        return 0; /* Python schedules its timeout. */
    if (row.origin == ORIGIN_VENUE)
        return set_matched(dealings, calendar, &row) && p2l_instruction_write(journal, &row);
    if (row.counterparty != nullptr)
        return place(dealings, calendar, &row, legs, kinds, count);
    if (row.affirmed < row.participants)
        return keep_waiting(dealings, &row, "NMAT");
    return set_matched(dealings, calendar, &row) && p2l_instruction_write(journal, &row) && list_trade(dealings, &row, nullptr);
}

int p2l_enter(struct p2l_dealings *dealings, const struct p2l_instruct *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_reader reader = p2l_reader_over(operation->legs);
    struct p2l_leg leg;
    if (enter(dealings, operation))
        return 1;
    /* Python looks for expelled parties in all legs before it checks anything but the permissions. */
    for (uint32_t i = 0; i < operation->there && dealings->rule.reason != P2L_REASON_OK; i++)
        if (!p2l_leg_read(&reader, &leg) || (exists(state, ACCOUNTS, leg.deliverer) && !may_trade(state, leg.deliverer)) ||
            (exists(state, ACCOUNTS, leg.receiver) && !may_trade(state, leg.receiver)))
            dealings->rule.reason = P2L_REASON_OK;
    return 0;
}

/* Affirming ----------------------------------------------------------------------------------------------------- */

/* Whether the checks that rules version 8 adds to a counterparty's affirmation have nothing to read
 * (matching/bare_affirmation.py). */
static int is_affirmable(const struct p2l_dealings *dealings, struct p2l_instruction *row, const struct p2l_leg *legs,
                         const uint64_t *kinds, int count, int is_separate)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_trade_key key;
    int has_key;
    for (int i = 0; i < count; i++)
        if (kinds[i] == KIND_SECURITY && !has_present_units(state, legs[i].asset, row->trade_day))
            return 0;
    if (is_separate)
        return 1;
    if (row->firms_size > 0) { /* Earlier affirmations were recorded by account. */
        struct p2l_own_statement by_account;
        const size_t firms_size = row->firms_size;
        row->firms_size = 0;
        if (!p2l_statement_make(&by_account, row, legs, kinds, count, GATE_FIRMS_MATCH) ||
            p2l_matching_has_affirmed(state, &by_account))
            return 0;
        row->firms_size = firms_size;
    }
    has_key = is_side(row) ? p2l_trade_key_make(&key, state, row, nullptr, legs, kinds, count) : 0;
    if (has_key <= 0)
        return has_key == 0;
    if (links_exactly(dealings) && (p2l_trade_key_lists_any(&key, state, P2L_BOTH_FIRMS & ~key.sender_bit, nullptr) ||
                                    p2l_trade_key_lists_any(&key, state, P2L_REPORTED, nullptr)))
        return 0;
    return !may_have_sides(&key, state, row->id) && !p2l_trade_key_lists_any(&key, state, P2L_ON_VENUE_TRADE, nullptr);
}

/* require_no_doubt in searches.py. */
static int waits_for_counterparty(const struct p2l_dealings *dealings, const struct p2l_instruction *row,
                                  const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    static const uint8_t PASSES[1] = {REKEYING};
    return row->venue_size == 0 && row->rule_size == 0 && !p2l_has_prefix(dealings->journal.state, SHARED, PASSES, 1) &&
           !may_be_in_doubt(dealings, row, legs, kinds, count);
}

/* Removes an affirmed instruction from MATCHING. Python decides if the counterparty may have instructed the same trade
 * (matching/near_matches.py). */
static int strike(struct p2l_dealings *dealings, struct p2l_instruction *row, int is_separate)
{
    struct p2l_journal *journal = &dealings->journal;
    const uint64_t rules_version = dealings->rules_version;
    struct p2l_own_statement mine;
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    int count = read_legs(journal->state, row->id, legs, kinds);
    if (count < 0 || (knows_places(dealings) && is_side(row) && !waits_for_counterparty(dealings, row, legs, kinds, count)))
        return 0;
    return p2l_statement_make(&mine, row, legs, kinds, count, rules_version) &&
           (rules_version < GATE_FIRMS_MATCH || is_affirmable(dealings, row, legs, kinds, count, is_separate)) &&
           (rules_version < GATE_TRADES_SETTLE_ONCE || p2l_matching_affirm(journal, row, &mine, is_separate)) &&
           p2l_matching_strike(journal, row->id, &mine);
}

/* Whether an asset of the instruction may be in the middle of its conversion. */
static int may_be_converting(const struct p2l_state *state, const uint8_t id[32])
{
    static const uint8_t KEY[81] = {ACTIONS_CONVERTING};
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    struct p2l_span row;
    return p2l_state_width(state, CORPORATE_ACTIONS) == sizeof KEY && p2l_state_get(state, CORPORATE_ACTIONS, KEY, &row) &&
           read_legs(state, id, legs, kinds) < 0;
}

/* Refuses an affirmation of other legs, unless its digest may be one that leaves out other parties' fees (digest_for). */
static int decline_digest(struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs,
                          int count, const struct p2l_affirm *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    uint8_t digest[32];
    if (matches_by_firm(dealings) && (row->has_pair || row->links_size > 0))
        return 0; /* It may be the digest of a side. */
    p2l_digest_begin(row, digest);
    for (int i = 0; i < count; i++) {
        if (p2l_same_party(state, operation->account, legs[i].deliverer) != 1 &&
            p2l_same_party(state, operation->account, legs[i].receiver) != 1)
            return 0;
        p2l_digest_add(digest, &legs[i]);
    }
    return memcmp(digest, operation->legs_digest, 32) != 0 && p2l_decline(&dealings->rule, P2L_REASON_BAD_LEGS, "");
}

int p2l_affirm(struct p2l_dealings *dealings, const struct p2l_affirm *operation)
{
    struct p2l_journal *journal = &dealings->journal;
    struct p2l_instruction row, follower;
    struct p2l_affirmation said;
    const struct p2l_calendar *calendar;
    struct p2l_leg legs[P2L_LEGS_MAX];
    uint64_t kinds[P2L_LEGS_MAX];
    int matches, count;

    if (dealings->time_ms > P2L_TIME_MAX ||
        !p2l_is_permitted(dealings->conditions, AFFIRM, operation->account, nullptr, 0) ||
        !p2l_instruction_read(journal->state, operation->instruction, &follower) ||
        !p2l_instruction_read(journal->state, follower.is_principal ? follower.id : follower.pair, &row) ||
        (row.has_pair && !p2l_instruction_read(journal->state, row.pair, &follower)) ||
        p2l_affirmation_read(journal->state, row.id, operation->account, &said) != 1 || row.processing != ACCEPTED ||
        row.settlement == SETTLED || row.irrevocable.height != 0 || row.irrevocable.time_ms != 0 ||
        row.due_kind == DUE_CYCLE || row.leg_count > P2L_LEGS_MAX /* its legs are charged to the block, in Python */ ||
        (count = read_legs(journal->state, row.id, legs, kinds)) < 0)
        return 0;
    if (memcmp(operation->legs_digest, row.legs_digest, 32) != 0)
        return decline_digest(dealings, &row, legs, count, operation);
    if (knows_places(dealings) && row.matched != MATCHED && (row.origin == ORIGIN_VENUE || (said.affirmed && operation->separate == 0xc3)))
        return 0; /* It may answer a doubt. */
    if (said.affirmed)
        return 1;
    if ((row.matched != MATCHED && !may_trade(journal->state, row.by)) || p2l_names_defaulter(dealings, &row) ||
        may_be_converting(journal->state, row.id))
        return 0;
    said.affirmed = 1;
    row.affirmed++;
    if (!p2l_affirmation_write(journal, row.id, &said) ||
        (row.matched == MATCHED && !(p2l_use_limits(dealings, &row) && advance_attempt(dealings, &row))))
        return 0;
    if (row.has_pair)
        return p2l_instruction_write_both(journal, &row, &follower);
    if (row.matched == MATCHED)
        return p2l_instruction_write(journal, &row);
    if (row.counterparty == nullptr) {
        matches = row.affirmed == row.participants;
        if (!matches)
            p2l_instruction_reason(&row, "NMAT");
    } else {
        matches = memcmp(row.counterparty, operation->account, 32) == 0;
        if (matches && !strike(dealings, &row, operation->separate == 0xc3))
            return 0;
    }
    if (matches) {
        calendar = p2l_calendar_find(&dealings->calendars, journal->state, row.calendar);
        if (calendar == nullptr || !set_matched(dealings, calendar, &row) || !list_trade(dealings, &row, nullptr))
            return 0;
    }
    return p2l_instruction_write(journal, &row);
}
