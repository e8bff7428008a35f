/* Settlement in bulk, of what is due and of what a participant settles: trades.h.
 *
 * An instruction that is matched, affirmed and held back by nobody locks and settles in one step at its time: delivery versus
 * payment, all legs or none. The core does that if the units are there and it can evaluate all flags of the accounts and assets
 * (movements.c). It leaves to Python the instructions that are locked already, fail, may bring a market claim, or have to be
 * postponed from a closed day, and those that concern the settlement queue (queue.h).
 *
 * Holdings change in the books, and are written together at the end; instructions and the queue change at once. */

#include "market/charges.h"
#include "market/credit.h"
#include "market/queue.h"
#include "market/trades.h"
#include "market/matching.h"
#include "market/trade_checks.h"

#include <stdlib.h>

/* What one account gives of one asset, in all legs. */
struct gift {
    const uint8_t *deliverer, *asset;
    uint64_t amount;
};

/* Judging ------------------------------------------------------------------------------------------------------- */

/* That everybody agrees, nobody holds it, and it has not run out. */
static int is_ready(const struct p2l_dealings *dealings, const struct p2l_instruction *row)
{
    return row->processing == ACCEPTED && row->settlement != SETTLED && row->is_principal && row->due_kind != DUE_CYCLE &&
           row->irrevocable.height == 0 && row->irrevocable.time_ms == 0 && row->matched == MATCHED &&
           row->affirmed == row->participants && row->holds == 0 && dealings->time_ms <= row->expires_ms &&
           (row->origin == ORIGIN_PARTY || p2l_has_role(dealings->conditions, row->by, ROLE_VENUE) == 1);
}

/* The day on which it settles now; 0 if that is refused, or not yet come. */
static int find_day(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                    const struct p2l_instruction *row, int64_t *day)
{
    int64_t today = p2l_calendar_day_of(calendar, dealings->time_ms), own = (int64_t)row->effective_day;
    *day = p2l_calendar_business_day_from(calendar, own > today ? own : today);
    return !p2l_calendar_is_closed(calendar, own) && p2l_calendar_settlement_day(calendar, *day, dealings->time_ms, day) &&
           (int64_t)dealings->time_ms >= p2l_calendar_opening_ms(calendar, *day);
}

/* The position of the gift from a leg's holding; `count` if there is none. */
static int find_gift(const struct gift *gifts, int count, const struct p2l_leg *leg)
{
    int at = 0;
    while (at < count && (memcmp(gifts[at].deliverer, leg->deliverer, 32) != 0 || memcmp(gifts[at].asset, leg->asset, 16) != 0))
        at++;
    return at;
}

/* Adds up what is given, for each deliverer and asset in the order of the legs; -1 if that is too much. */
static int add_up(const struct p2l_leg *legs, int leg_count, struct gift *gifts)
{
    int count = 0;
    for (int i = 0; i < leg_count; i++) {
        const int at = find_gift(gifts, count, &legs[i]);
        if (at == count)
            gifts[count++] = (struct gift){legs[i].deliverer, legs[i].asset, 0};
        if (gifts[at].amount > UINT64_MAX - legs[i].amount)
            return -1;
        gifts[at].amount += legs[i].amount;
    }
    return count;
}

/* Whether makers may instruct all that moves of an asset, and who else gives may affirm his part. */
static int check_makers(const struct p2l_dealings *dealings, const uint8_t *const makers[2], const struct gift *gifts,
                        int count)
{
    int reason = P2L_REASON_OK;
    for (int i = 0; i < count && reason == P2L_REASON_OK; i++) {
        uint64_t total = 0;
        for (int k = 0; k < count; k++) {
            if (memcmp(gifts[k].asset, gifts[i].asset, 16) != 0)
                continue;
            if (total > UINT64_MAX - gifts[k].amount)
                return P2L_UNDECIDED;
            total += gifts[k].amount;
        }
        for (int k = 0; k < 2 && reason == P2L_REASON_OK; k++)
            reason = p2l_permission_check(dealings->conditions, INSTRUCT, makers[k], gifts[i].asset, total, nullptr);
        if (reason == P2L_REASON_OK && memcmp(gifts[i].deliverer, makers[0], 32) != 0 &&
            memcmp(gifts[i].deliverer, makers[1], 32) != 0)
            reason =
                p2l_permission_check(dealings->conditions, AFFIRM, gifts[i].deliverer, gifts[i].asset, gifts[i].amount, nullptr);
    }
    return reason;
}

/* The operation by which an account has agreed, or else its party, as in describe_instruction; 0 if it has not. */
static uint64_t consent_of(const struct p2l_state *state, const struct p2l_instruction *row, const struct p2l_leg *legs,
                           int count, const uint8_t *account)
{
    for (int is_by_party = 0; is_by_party < 2; is_by_party++)
        for (int i = -2; i < count; i++) {
            const uint8_t *other = i >= 0                                 ? legs[i].deliverer
                                   : i == -1 && row->counterparty != nullptr ? row->counterparty
                                                                          : row->by;
            if (is_by_party ? p2l_same_holder(state, other, account) : memcmp(other, account, 32) == 0)
                return i == -2 || (i == -1 && row->has_pair) ? INSTRUCT : AFFIRM;
        }
    return 0;
}

static int is_security(const struct p2l_dealings *dealings, const uint8_t *asset)
{
    return p2l_asset_find(dealings->assets, dealings->journal.state, asset)->kind == KIND_SECURITY;
}

static int check_sides(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct p2l_leg *legs, int count)
{
    int reason = P2L_REASON_OK;
    for (int i = 0; i < 2 * count && reason == P2L_REASON_OK && p2l_has_bars(dealings); i++) {
        const struct p2l_leg *leg = &legs[i / 2];
        const uint8_t *account = i % 2 == 0 ? leg->deliverer : leg->receiver;
        const uint64_t consent = consent_of(dealings->journal.state, row, legs, count, account);
        if (consent != 0)
            reason = p2l_side_check(dealings->conditions, consent, account, leg->asset, leg->amount, !is_security(dealings, leg->asset));
    }
    return reason;
}

/* Whether a venue that made the instruction is still on for all securities that it moves. */
static int check_venue(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const struct gift *gifts,
                       int count)
{
    for (int i = 0; i < count && row->origin == ORIGIN_VENUE; i++) {
        const int is_on = is_security(dealings, gifts[i].asset) ? p2l_venue_is_on(dealings->conditions, row->by, gifts[i].asset) : 1;
        if (is_on != 1)
            return is_on == 0 ? P2L_REASON_VENUE_OFF : P2L_UNDECIDED;
    }
    return P2L_REASON_OK;
}

/* validate_senders in settling/validation.py. Of several refusals it may return another. */
static int check_permitted(const struct p2l_dealings *dealings, const struct p2l_instruction *row, const uint8_t *const makers[2],
                           const struct p2l_leg *legs, int leg_count, const struct gift *gifts, int gift_count)
{
    int reason;
    if ((reason = check_makers(dealings, makers, gifts, gift_count)) != P2L_REASON_OK ||
        (reason = check_sides(dealings, row, legs, leg_count)) != P2L_REASON_OK)
        return reason;
    return check_venue(dealings, row, gifts, gift_count);
}

/* Whether the income of what is given may belong to the other side than to the one that has it: by the days of the trade. */
int p2l_may_bring_claim(const struct p2l_dealings *dealings, const struct p2l_instruction *row,
                        const struct p2l_leg *legs, int count)
{
    const struct p2l_state *state = dealings->journal.state;
    for (int i = 0; i < count; i++) {
        uint8_t key[81] = {CLAIM_DAYS};
        uint64_t due_before, made_before, made_from;
        struct p2l_reader reader;
        struct p2l_span found;
        if (!(p2l_asset_find(dealings->assets, state, legs[i].asset)->flags & ASSET_CLAIMS))
            continue;
        memcpy(key + 1, legs[i].asset, 16);
        if (!p2l_state_get(state, CORPORATE_ACTIONS, key, &found))
            return 1;
        reader = p2l_reader_over(found);
        if (!p2l_read_versioned(&reader, 4) || !p2l_read_uint(&reader, &due_before) ||
            !p2l_read_uint(&reader, &made_before) || !p2l_read_uint(&reader, &made_from) ||
            row->settle_day < due_before || row->trade_day < made_before || row->trade_day >= made_from)
            return 1;
    }
    return 0;
}

int p2l_charge_pay(struct p2l_dealings *dealings, const uint8_t *id, const struct p2l_leg *charge, uint64_t unreserved,
                   uint8_t operation)
{
    const struct p2l_spot reserved = {BUCKET_SETTLING, id};
    return p2l_books_reserve_notes(dealings->books, dealings->books->note_count + 1 + P2L_MOVE_NOTES) &&
           (unreserved == 0 || p2l_reserve(dealings, charge->asset, charge->deliverer, reserved, unreserved, operation)) &&
           p2l_move(dealings, charge->asset, charge->deliverer, reserved, charge->receiver, charge->amount, operation);
}

/* Pays each charge from the money that is still reserved for charges, and then from the proceeds. */
static int pay_charges(struct p2l_dealings *dealings, const uint8_t *id, const struct p2l_leg *legs, int leg_count,
                       const struct p2l_funding *funding, uint8_t operation)
{
    struct gift reserves[P2L_LEGS_MAX];
    const int count = add_up(funding->legs + funding->principal_count, funding->count - funding->principal_count, reserves);
    for (const struct p2l_leg *leg = legs; leg < legs + leg_count; leg++) {
        uint64_t taken = 0;
        int at;
        if (!leg->is_charge)
            continue;
        if ((at = find_gift(reserves, count, leg)) < count) {
            taken = reserves[at].amount < leg->amount ? reserves[at].amount : leg->amount;
            reserves[at].amount -= taken;
        }
        if (!p2l_charge_pay(dealings, id, leg, leg->amount - taken, operation))
            return 0;
    }
    return 1;
}

/* What is given leaves the free units of its deliverers, and then comes to those of the receivers. The sums of the legs fit. */
static int move_all(struct p2l_dealings *dealings, const uint8_t *id, const struct p2l_leg *legs, int leg_count, uint8_t operation)
{
    const struct p2l_spot reserved = {BUCKET_SETTLING, id};
    struct p2l_funding funding;
    struct gift gifts[P2L_LEGS_MAX];
    int gift_count;
    if (!p2l_funding_find(legs, leg_count, &funding))
        return 0;
    gift_count = add_up(funding.legs, funding.count, gifts);
    if (!p2l_books_reserve_notes(dealings->books, dealings->books->note_count + (size_t)(gift_count + P2L_MOVE_NOTES * leg_count)))
        return 0;
    for (int i = 0; i < gift_count; i++)
        if (!p2l_reserve(dealings, gifts[i].asset, gifts[i].deliverer, reserved, gifts[i].amount, operation))
            return 0;
    for (const struct p2l_leg *leg = funding.legs; leg < funding.legs + funding.principal_count; leg++)
        if (!p2l_move(dealings, leg->asset, leg->deliverer, reserved, leg->receiver, leg->amount, operation))
            return 0;
    return funding.principal_count == leg_count || pay_charges(dealings, id, legs, leg_count, &funding, operation);
}

/* One instruction ----------------------------------------------------------------------------------------------- */

int p2l_settlement_check(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                         const struct p2l_instruction *row, const struct p2l_leg *legs, int count)
{
    struct p2l_instruction follower;
    struct gift gifts[P2L_LEGS_MAX];
    const uint8_t *makers[2];
    int gift_count = add_up(legs, count, gifts);
    int64_t day;
    if (gift_count < 0 || !is_ready(dealings, row) || !find_day(dealings, calendar, row, &day) ||
        (row->has_pair && !p2l_instruction_read(dealings->journal.state, row->pair, &follower)))
        return P2L_UNDECIDED;
    makers[0] = row->by;
    makers[1] = row->has_pair ? follower.by : row->by;
    return check_permitted(dealings, row, makers, legs, count, gifts, gift_count);
}

void p2l_set_settled(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                     struct p2l_instruction *row, int64_t day)
{
    row->settlement = SETTLED;
    row->irrevocable = row->final = (struct p2l_moment){dealings->height, dealings->time_ms};
    row->effective_day = (uint64_t)day;
    row->settle_from_ms = (uint64_t)p2l_calendar_opening_ms(calendar, day);
    row->rules_version = SETTLEMENT_RULES;
    row->calendar_version = calendar->version;
    row->rule_size = 0;
    p2l_instruction_reason(row, "");
}

int p2l_settle_one(struct p2l_dealings *dealings, const uint8_t *id, uint8_t operation, uint64_t *cost)
{
    struct p2l_journal *journal = &dealings->journal;
    const struct p2l_state *state = journal->state;
    struct p2l_instruction row, follower;
    struct p2l_leg legs[P2L_LEGS_MAX];
    struct gift gifts[P2L_LEGS_MAX];
    const struct p2l_calendar *calendar;
    const uint8_t *makers[2];
    int leg_count, gift_count;
    int64_t day;

    if (!p2l_instruction_read(state, id, &row) || !is_ready(dealings, &row) || p2l_is_queued(dealings, id) ||
        (row.has_pair && !p2l_instruction_read(state, row.pair, &follower)))
        return 0;
    calendar = p2l_calendar_find(&dealings->calendars, state, row.calendar);
    if (calendar == nullptr || !find_day(dealings, calendar, &row, &day))
        return 0;
    if (operation == 0 && (calendar->netting != NETTING_GROSS || p2l_is_due_on_closed_day(calendar, &row)))
        return 0; /* what falls due in a market that nets belongs to a cycle */
    leg_count = p2l_legs_of(state, id, legs, dealings->is_surchargeable ? USUAL_SETTLED_LEGS : P2L_LEGS_MAX);
    gift_count = leg_count > 0 ? add_up(legs, leg_count, gifts) : -1;
    makers[0] = row.by;
    makers[1] = row.has_pair ? follower.by : row.by;
    if (gift_count < 0 || check_permitted(dealings, &row, makers, legs, leg_count, gifts, gift_count) != P2L_REASON_OK ||
        p2l_may_bring_claim(dealings, &row, legs, leg_count) ||
        (operation == 0 && p2l_is_contended(dealings, legs, leg_count, 0)) ||
        !p2l_free_credit(dealings, &row, legs, leg_count, operation) ||
        !move_all(dealings, id, legs, leg_count, operation) ||
        (operation == 0 && (p2l_is_contended(dealings, legs, leg_count, 1) || p2l_may_overtake_stopped(dealings, legs, leg_count))))
        return 0;

    p2l_set_settled(dealings, calendar, &row, day);
    *cost = row.leg_count;
    return p2l_instruction_due(journal, &row, 0, 0) &&
           (row.has_pair ? p2l_instruction_write_both(journal, &row, &follower) : p2l_instruction_write(journal, &row));
}

int p2l_settle(struct p2l_dealings *dealings, const struct p2l_settle *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_instruction row;
    struct p2l_affirmation said;
    const uint8_t *principal;
    uint64_t cost;
    if (dealings->time_ms > P2L_TIME_MAX || !p2l_is_permitted(dealings->conditions, SETTLE, operation->by, nullptr, 0) ||
        !p2l_instruction_read(state, operation->instruction, &row))
        return 0;
    principal = row.is_principal ? row.id : row.pair;
    return p2l_affirmation_read(state, principal, operation->by, &said) == 1 &&
           p2l_settle_one(dealings, principal, SETTLE, &cost);
}
