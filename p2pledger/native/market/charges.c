/* Tells a trade's charges from its principal legs; see charges.h. */

#include "market/charges.h"

#include <stdckdint.h>

enum { DELIVERER, RECEIVER };

/* The firms at the ends of each leg, or the accounts in a trade within one firm. */
struct ends {
    const uint8_t *of[P2L_LEGS_MAX][2];
    const uint64_t *kinds;
    int count, is_within_firm, has_security;
};

static int is_same(const uint8_t *one, const uint8_t *other)
{
    return one != nullptr && other != nullptr && memcmp(one, other, 32) == 0;
}

static int is_end_of_delivery(const struct ends *ends, const uint8_t *party, int end)
{
    for (int i = 0; i < ends->count; i++)
        if (ends->kinds[i] != KIND_MONEY && is_same(ends->of[i][end], party))
            return 1;
    return 0;
}

static int is_trader(const struct ends *ends, const uint8_t *party)
{
    return is_end_of_delivery(ends, party, DELIVERER) || is_end_of_delivery(ends, party, RECEIVER);
}

static int has_same_asset(const struct p2l_leg *one, const struct p2l_leg *other)
{
    return memcmp(one->asset, other->asset, 16) == 0;
}

int p2l_is_plain_exchange(const struct p2l_leg *legs, int count)
{
    return count == 2 && is_same(legs[0].deliverer, legs[1].receiver) && is_same(legs[0].receiver, legs[1].deliverer);
}

static int read_ends(struct ends *ends, const struct p2l_state *state, const struct p2l_leg *legs, const uint64_t *kinds,
                     int count)
{
    const uint8_t *first_firm = nullptr;
    *ends = (struct ends){.kinds = kinds, .count = count, .is_within_firm = 1};
    for (int i = 0; i < count; i++) {
        if (!p2l_holder_of(state, legs[i].deliverer, &ends->of[i][DELIVERER]) ||
            !p2l_holder_of(state, legs[i].receiver, &ends->of[i][RECEIVER]))
            return 0;
        if (kinds[i] == KIND_MONEY)
            continue;
        if (first_firm == nullptr)
            first_firm = ends->of[i][DELIVERER];
        ends->is_within_firm &= is_same(first_firm, ends->of[i][DELIVERER]) && is_same(first_firm, ends->of[i][RECEIVER]);
    }
    ends->has_security = first_firm != nullptr;
    for (int i = 0; ends->is_within_firm && i < count; i++) {
        ends->of[i][DELIVERER] = legs[i].deliverer;
        ends->of[i][RECEIVER] = legs[i].receiver;
    }
    return 1;
}

/* The defined price --------------------------------------------------------------------------------------------- */

static int is_between_traders(const struct ends *ends, int at)
{
    const uint8_t *payer = ends->of[at][DELIVERER], *payee = ends->of[at][RECEIVER];
    return !is_same(payer, payee) && is_trader(ends, payer) && is_trader(ends, payee);
}

/* Whether a leg is a charge, unless it is marked as price. */
static int is_side_payment(const struct ends *ends, int at)
{
    return ends->kinds[at] == KIND_MONEY && ends->has_security && !is_between_traders(ends, at);
}

static int is_seller(const struct ends *ends, const uint8_t *party)
{
    return is_end_of_delivery(ends, party, DELIVERER) && !is_end_of_delivery(ends, party, RECEIVER);
}

static int label_fits(const struct ends *ends, int at, uint8_t label)
{
    if (ends->kinds[at] != KIND_MONEY || label == LEG_LABEL_DELIVERY)
        return ends->kinds[at] != KIND_MONEY && label == LEG_LABEL_DELIVERY;
    return label == LEG_LABEL_PRICE || (ends->has_security && (ends->is_within_firm || !is_between_traders(ends, at)));
}

/* Whether _first_unclear in labels.py is certain to find none. The legs have their default labels. */
static int is_price_clear(const struct ends *ends, const struct p2l_conditions *conditions, const struct p2l_leg *legs)
{
    int counts[P2L_LEGS_MAX], has_price = 0; /* whether a charge counts against the price */
    for (int i = 0; i < ends->count; i++)
        has_price |= ends->kinds[i] == KIND_MONEY && !legs[i].is_charge;
    for (int i = 0; i < ends->count; i++) {
        const uint8_t *payer = ends->of[i][DELIVERER], *payee = ends->of[i][RECEIVER];
        if (legs[i].is_charge && is_trader(ends, payee) && !is_trader(ends, payer) &&
            p2l_has_role(conditions, legs[i].deliverer, ROLE_VENUE) != 1)
            return 0;
        counts[i] = legs[i].is_charge && !is_seller(ends, payer) &&
                    !(has_price && p2l_has_role(conditions, legs[i].receiver, ROLE_VENUE) == 1);
    }
    for (int i = 0; i < ends->count; i++) {
        uint64_t price = 0, charges = 0;
        for (int k = 0; k < ends->count && counts[i]; k++) {
            if (!has_same_asset(&legs[k], &legs[i]))
                continue;
            if (!legs[k].is_charge)
                price = p2l_saturating_add(price, legs[k].amount);
            else if (counts[k] && ckd_add(&charges, charges, legs[k].amount))
                return 0;
        }
        if (charges > price)
            return 0;
    }
    return 1;
}

int p2l_charges_label(const struct p2l_state *state, const struct p2l_conditions *conditions, struct p2l_leg *legs,
                      const uint64_t *kinds, int count, struct p2l_span labels)
{
    struct ends ends;
    if (labels.size == 0 && p2l_is_plain_exchange(legs, count))
        return 1;
    if ((labels.size != 0 && labels.size != (size_t)count) || !read_ends(&ends, state, legs, kinds, count))
        return 0;
    for (int i = 0; i < count; i++) {
        if (labels.size != 0 && !label_fits(&ends, i, labels.data[i]))
            return 0;
        legs[i].is_charge = labels.size != 0 ? labels.data[i] == LEG_LABEL_CHARGE : is_side_payment(&ends, i);
    }
    return labels.size != 0 || is_price_clear(&ends, conditions, legs);
}

static int answers_for(const struct p2l_state *state, const uint8_t *signer, const uint8_t *account)
{
    const uint8_t *holder;
    return is_same(signer, account) || (p2l_holder_of(state, account, &holder) && is_same(signer, holder));
}

int p2l_may_have_foreign_leg(const struct p2l_state *state, const struct p2l_conditions *conditions, const uint8_t *sender,
                             const struct p2l_leg *legs, const uint64_t *kinds, int count)
{
    const uint8_t *signer = sender;
    struct ends ends;
    if (!read_ends(&ends, state, legs, kinds, count) ||
        (p2l_customer_of(state, sender) != nullptr && !p2l_holder_of(state, sender, &signer)))
        return 1;
    for (int i = 0; i < count; i++) {
        if (!(legs[i].is_charge || is_side_payment(&ends, i)) || answers_for(state, signer, legs[i].deliverer) ||
            answers_for(state, signer, legs[i].receiver))
            continue;
        if (legs[i].is_charge || p2l_has_role(conditions, legs[i].deliverer, ROLE_VENUE) != 0 ||
            p2l_has_role(conditions, legs[i].receiver, ROLE_VENUE) != 0)
            return 1;
    }
    return 0;
}

/* The labels of rules version 9 --------------------------------------------------------------------------------- */

static int pays_an_agent(const struct ends *ends, const uint8_t *payer)
{
    for (int i = 0; i < ends->count; i++)
        if (is_same(ends->of[i][DELIVERER], payer) && !is_same(ends->of[i][RECEIVER], payer) &&
            is_trader(ends, ends->of[i][RECEIVER]))
            return 0;
    return is_end_of_delivery(ends, payer, RECEIVER);
}

static int is_charge(const struct ends *ends, const uint8_t *payer, const uint8_t *payee, const uint8_t *venue)
{
    if (!is_trader(ends, payer))
        return is_same(payer, venue) && is_trader(ends, payee);
    if (is_trader(ends, payee))
        return is_same(payee, payer);
    return !pays_an_agent(ends, payer) || is_same(payee, venue);
}

int p2l_charges_infer(const struct p2l_state *state, struct p2l_leg *legs, const uint64_t *kinds, int count,
                      const uint8_t *venue)
{
    struct ends ends;
    if (p2l_is_plain_exchange(legs, count))
        return 1;
    if (!read_ends(&ends, state, legs, kinds, count) ||
        (venue != nullptr && !ends.is_within_firm && !p2l_holder_of(state, venue, &venue)))
        return 0;
    for (int i = 0; i < count; i++)
        legs[i].is_charge = kinds[i] == KIND_MONEY && is_charge(&ends, ends.of[i][DELIVERER], ends.of[i][RECEIVER], venue);
    return 1;
}

/* Funding ------------------------------------------------------------------------------------------------------- */

int p2l_principal_legs(const struct p2l_leg *legs, int count, struct p2l_leg *principal)
{
    int found = 0;
    for (int i = 0; i < count; i++)
        if (!legs[i].is_charge)
            principal[found++] = legs[i];
    return found;
}

/* The proceeds that are left for the payer of charge `at`, after the principal legs and the earlier charges. */
static int find_proceeds(const struct p2l_leg *legs, int count, int at, const uint64_t *from_proceeds, uint64_t *left)
{
    uint64_t received = 0, spent = 0;
    for (int i = 0; i < count; i++) {
        if ((legs[i].is_charge && i >= at) || !has_same_asset(&legs[i], &legs[at]))
            continue;
        if (is_same(legs[i].deliverer, legs[at].deliverer))
            spent += from_proceeds[i];
        if (!is_same(legs[i].receiver, legs[at].deliverer))
            continue;
        if (received > UINT64_MAX - legs[i].amount)
            return 0;
        received += legs[i].amount;
    }
    *left = received - spent;
    return 1;
}

int p2l_funding_find(const struct p2l_leg *legs, int count, struct p2l_funding *funding)
{
    funding->count = 0;
    for (int i = 0; i < count; i++) {
        funding->from_proceeds[i] = 0;
        if (!legs[i].is_charge) {
            funding->numbers[funding->count] = i;
            funding->legs[funding->count++] = legs[i];
        }
    }
    funding->principal_count = funding->count;
    for (int i = 0; i < count; i++) {
        uint64_t left;
        if (!legs[i].is_charge)
            continue;
        if (!find_proceeds(legs, count, i, funding->from_proceeds, &left))
            return 0;
        funding->from_proceeds[i] = left < legs[i].amount ? left : legs[i].amount;
        if (left < legs[i].amount) {
            funding->numbers[funding->count] = i;
            funding->legs[funding->count] = legs[i];
            funding->legs[funding->count++].amount -= left;
        }
    }
    return count >= 0;
}

int p2l_may_have_split_price(const struct p2l_leg *legs, int count, const uint8_t *venue)
{
    for (int i = 0; i < count; i++) {
        uint64_t sums[2] = {0, 0}; /* of the principal legs and of the charges, in the money of this charge */
        for (int k = 0; k < count && legs[i].is_charge; k++) {
            uint64_t *sum = &sums[legs[k].is_charge];
            if (!has_same_asset(&legs[k], &legs[i]) || (legs[k].is_charge && is_same(legs[k].receiver, venue)))
                continue;
            if (*sum > UINT64_MAX - legs[k].amount)
                return 1;
            *sum += legs[k].amount;
        }
        if (sums[1] > sums[0])
            return 1;
    }
    return 0;
}
