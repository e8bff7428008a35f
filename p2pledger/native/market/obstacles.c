/* The rule that stops a settlement; see obstacles.h.
 *
 * The first refusal decides what the trade waits on, so the checks keep the order of lock_instruction: permissions, then each
 * reservation of the principal legs, those with the charges, and each principal receipt.
 * Any guard that the core does not know ends the search. */

#include "market/obstacles.h"

#include "market/concerns.h"
#include "market/credit.h"
#include "market/freezes.h"
#include "market/omnibus.h"

enum {
    KNOWN_ASSET_FLAGS = P2L_ASSET_JUDGED | ASSET_INACTIVE | ASSET_QUARANTINED | ASSET_UNAPPROVED | ASSET_ORDERED,
    KNOWN_ACCOUNT_FLAGS = ACCOUNT_OMNIBUS | ACCOUNT_TRUST_LIMITED | P2L_ACCOUNT_BY_ASSET,
};

uint64_t p2l_delivery_total(const struct p2l_leg *legs, int count, const struct p2l_leg *leg)
{
    uint64_t total = 0;
    for (const struct p2l_leg *each = legs; each < legs + count; each++) {
        if (memcmp(each->deliverer, leg->deliverer, 32) != 0 || memcmp(each->asset, leg->asset, 16) != 0)
            continue;
        if (each < leg)
            return 0;
        total += each->amount;
    }
    return total;
}

static uint64_t account_flags(const struct p2l_state *state, const struct p2l_leg *leg)
{
    return p2l_account_flags(state, leg->deliverer) | p2l_account_flags(state, leg->receiver);
}

static int has_known_guards(struct p2l_dealings *dealings, const struct p2l_leg *leg)
{
    const struct p2l_asset *asset = p2l_asset_find(dealings->assets, dealings->journal.state, leg->asset);
    return asset->is_readable && !(asset->flags & ~(uint64_t)KNOWN_ASSET_FLAGS) &&
           !(account_flags(dealings->journal.state, leg) & ~(uint64_t)KNOWN_ACCOUNT_FLAGS);
}

/* The guards of a reservation, in the order of market/move.py. */
static int check_reservation(struct p2l_dealings *dealings, const struct p2l_leg *leg, uint64_t amount)
{
    const struct p2l_state *state = dealings->journal.state;
    const uint64_t flags = p2l_asset_find(dealings->assets, state, leg->asset)->flags;
    const uint64_t deliverer_flags = p2l_account_flags(state, leg->deliverer);
    uint64_t free_units;
    int reason;
    if (!p2l_free_units_read(dealings, leg->asset, leg->deliverer, &free_units) || free_units < amount)
        return P2L_UNDECIDED;
    if (flags & ASSET_INACTIVE)
        return P2L_REASON_INACTIVE;
    if ((deliverer_flags & ACCOUNT_OMNIBUS) &&
        (reason = p2l_shares_check(state, leg->asset, leg->deliverer, free_units - amount, nullptr)) != P2L_REASON_OK)
        return reason;
    if (flags & (ASSET_QUARANTINED | ASSET_UNAPPROVED))
        return flags & ASSET_QUARANTINED ? P2L_REASON_QUARANTINED : P2L_REASON_UNAPPROVED_MONEY;
    if (((flags & ASSET_ORDERED) || (deliverer_flags & ACCOUNT_ORDERED)) &&
        p2l_freeze_find(dealings, leg->asset, leg->deliverer, free_units, amount) != nullptr)
        return P2L_REASON_ORDER_STOPS;
    if ((flags & ASSET_ORDERED) || p2l_is_concerned(state, deliverer_flags, leg->asset, leg->deliverer, leg->deliverer))
        return P2L_UNDECIDED;
    return P2L_REASON_OK;
}

static int check_reservations(struct p2l_dealings *dealings, const struct p2l_leg *legs, int count, struct p2l_obstacle *obstacle)
{
    int reason = P2L_REASON_OK;
    for (int i = 0; i < count && reason == P2L_REASON_OK; i++) {
        const uint64_t amount = p2l_delivery_total(legs, count, &legs[i]);
        if (amount != 0)
            reason = check_reservation(dealings, &legs[i], amount);
        if (reason == P2L_REASON_ORDER_STOPS || reason == P2L_REASON_INSUFFICIENT_ALLOCATION)
            *obstacle = (struct p2l_obstacle){&legs[i], reason == P2L_REASON_ORDER_STOPS};
    }
    return reason;
}

/* The holder rules of a receipt, which is counted for the later legs. Orders and debts may move its units on. */
static int check_receipt(struct p2l_dealings *dealings, const struct p2l_leg *leg)
{
    const struct p2l_state *state = dealings->journal.state;
    if ((account_flags(state, leg) & P2L_ACCOUNT_BY_ASSET) ||
        !p2l_books_reserve_notes(dealings->books, dealings->books->note_count + P2L_MOVE_NOTES))
        return P2L_UNDECIDED;
    return p2l_asset_count(p2l_asset_find(dealings->assets, state, leg->asset), dealings->conditions, dealings->books, state,
                           leg->deliverer, leg->receiver, leg->amount, nullptr);
}

int p2l_obstacle_find(struct p2l_dealings *dealings, const struct p2l_calendar *calendar, const struct p2l_instruction *row,
                      const struct p2l_leg *legs, int count, const struct p2l_funding *funding, struct p2l_obstacle *obstacle)
{
    int reason;
    *obstacle = (struct p2l_obstacle){0};
    for (int i = 0; i < count; i++)
        if (!has_known_guards(dealings, &legs[i]))
            return 0;
    reason = p2l_settlement_check(dealings, calendar, row, legs, count);
    if (reason == P2L_REASON_OK && p2l_uses_commitments(dealings->journal.state, row, count))
        return 0;
    if (reason == P2L_REASON_OK)
        reason = check_reservations(dealings, funding->legs, funding->principal_count, obstacle);
    if (reason == P2L_REASON_OK && funding->count > funding->principal_count)
        reason = check_reservations(dealings, funding->legs, funding->count, obstacle);
    for (int i = 0; i < funding->principal_count && reason == P2L_REASON_OK; i++)
        reason = check_receipt(dealings, &funding->legs[i]);
    p2l_books_take_back(dealings->books);
    return reason != P2L_REASON_OK && reason != P2L_UNDECIDED;
}
