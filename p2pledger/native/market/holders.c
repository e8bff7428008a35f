/* The number of holders of an asset, and the total of each holder; see holders.h. */

#include "market/holders.h"

/* Under which the holders are counted. */
static const uint8_t NOBODY[32] = {0};

/* One who has nothing and will get something. */
static int is_coming(const uint64_t sum[2])
{
    return sum[0] == 0 && sum[1] > 0;
}

/* Whether present / whole > ppm / 1,000,000. */
static int exceeds(uint64_t present, uint64_t ppm, uint64_t whole)
{
    uint64_t present_high = 0, most_high = 0;
    uint64_t present_low = p2l_multiply_add(present, 1000000, 0, &present_high);
    uint64_t most_low = p2l_multiply_add(ppm, whole, 0, &most_high);
    return present_high != most_high ? present_high > most_high : present_low > most_low;
}

static int refuse_by_limit(struct p2l_rule *rule, const struct p2l_holder_rules *rules, uint64_t limit, const char *unit)
{
    p2l_rule_begin_holders(rule, P2L_REASON_HOLDER_LIMIT, rules->asset);
    p2l_rule_add_number(rule, limit);
    p2l_rule_add(rule, unit);
    return P2L_REASON_HOLDER_LIMIT;
}

/* Whether a holder may come to hold more, as `judge`. Sums: amount, promised; that of the receiver has room for the amount.
 * `deliverer` is nullptr for units that enter the register, which has room for them. `count`: how many hold, and how many more will.
 */
static int check_receiver(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, const uint8_t *holder,
                       const uint64_t *deliverer, const uint64_t receiver[2], const uint64_t count[2], uint64_t amount,
                       struct p2l_rule *rule)
{
    const uint64_t whole = rules->issue_size != 0 ? rules->issue_size : rules->circulating + (deliverer == nullptr ? amount : 0);
    int reason;
    if (memcmp(holder, rules->issuer, 32) == 0)
        return P2L_REASON_OK;
    if ((reason = p2l_eligibility_check(conditions, rules, holder, rule)) != P2L_REASON_OK)
        return reason;
    if (rules->most_holders != 0 && receiver[0] == 0 && receiver[1] == 0) {
        uint64_t leaves = deliverer != nullptr && deliverer[0] == amount && deliverer[1] == 0;
        if (count[0] + count[1] + 1 - leaves > rules->most_holders)
            return refuse_by_limit(rule, rules, rules->most_holders, " holders");
    }
    if (rules->most_share_ppm != 0 && exceeds(receiver[0] + receiver[1] + amount, rules->most_share_ppm, whole))
        return refuse_by_limit(rule, rules, rules->most_share_ppm, " ppm");
    return P2L_REASON_OK;
}

int p2l_holders_move(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, struct p2l_books *books,
                     const struct p2l_state *state, const uint8_t *deliverer, const uint8_t *receiver, uint64_t amount,
                     struct p2l_rule *rule)
{
    struct p2l_books_row *from = nullptr, *to = nullptr, *counts;
    int reason;

    if (deliverer != nullptr && receiver != nullptr && memcmp(deliverer, receiver, 32) == 0)
        return P2L_REASON_OK;
    if (!p2l_books_reserve(books, 3) ||
        (counts = p2l_books_read(books, p2l_books_find(books, state, HOLDER_SUMS, rules->asset, NOBODY))) == nullptr)
        return P2L_UNDECIDED;
    if (deliverer != nullptr) {
        from = p2l_books_read(books, p2l_books_find(books, state, HOLDER_SUMS, rules->asset, deliverer));
        /* No state that grew by the rules has a deliverer who is not counted. */
        if (from == nullptr || from->amounts[0] < amount || counts->amounts[0] == 0)
            return P2L_UNDECIDED;
    }
    if (receiver != nullptr) {
        to = p2l_books_read(books, p2l_books_find(books, state, HOLDER_SUMS, rules->asset, receiver));
        if (to == nullptr || to->amounts[0] + to->amounts[1] > UINT64_MAX - amount ||
            (is_coming(to->amounts) && counts->amounts[1] == 0))
            return P2L_UNDECIDED;
        reason = check_receiver(conditions, rules, receiver, from != nullptr ? from->amounts : nullptr, to->amounts, counts->amounts,
                                amount, rule);
        if (reason != P2L_REASON_OK)
            return reason;
    }

    p2l_books_note(books, counts);
    if (to != nullptr) {
        p2l_books_note(books, to);
        counts->amounts[0] += to->amounts[0] == 0;
        counts->amounts[1] -= (uint64_t)is_coming(to->amounts);
        to->amounts[0] += amount;
    }
    if (from != nullptr) {
        p2l_books_note(books, from);
        from->amounts[0] -= amount;
        counts->amounts[0] -= from->amounts[0] == 0;
        counts->amounts[1] += (uint64_t)is_coming(from->amounts);
    }
    return P2L_REASON_OK;
}

/* The sum of a holder, and the counts of its asset. */
static int read_sums(struct p2l_books *books, const struct p2l_state *state, const uint8_t *asset, const uint8_t *holder,
                     struct p2l_books_row **sum, struct p2l_books_row **counts)
{
    if (!p2l_books_reserve(books, 2) || !p2l_books_reserve_notes(books, books->note_count + 2))
        return 0;
    *sum = p2l_books_read(books, p2l_books_find(books, state, HOLDER_SUMS, asset, holder));
    *counts = p2l_books_read(books, p2l_books_find(books, state, HOLDER_SUMS, asset, NOBODY));
    return *sum != nullptr && *counts != nullptr && !(is_coming((*sum)->amounts) && (*counts)->amounts[1] == 0);
}

static void set_promised(struct p2l_books *books, struct p2l_books_row *sum, struct p2l_books_row *counts,
                         uint64_t promised)
{
    p2l_books_note(books, sum);
    p2l_books_note(books, counts);
    counts->amounts[1] -= (uint64_t)is_coming(sum->amounts);
    sum->amounts[1] = promised;
    counts->amounts[1] += (uint64_t)is_coming(sum->amounts);
}

int p2l_holders_promise(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, struct p2l_books *books,
                        const struct p2l_state *state, const uint8_t *target, uint64_t amount)
{
    static const uint64_t STAYS[2] = {0, 0}; /* the deliverer may remain a holder through other trades */
    const uint64_t room = UINT64_MAX - rules->circulating;
    struct p2l_books_row *sum, *counts;
    const uint8_t *holder;
    if (!p2l_beneficial_owner_of(state, target, &holder) || !read_sums(books, state, rules->asset, holder, &sum, &counts) ||
        amount > room || sum->amounts[1] > room - amount)
        return 0;
    if (check_receiver(conditions, rules, holder, STAYS, sum->amounts, counts->amounts, amount, nullptr) != P2L_REASON_OK)
        return 0;
    set_promised(books, sum, counts, sum->amounts[1] + amount);
    return 1;
}

int p2l_holders_admit(struct p2l_conditions *conditions, const struct p2l_holder_rules *rules, struct p2l_books *books,
                      const struct p2l_state *state, const uint8_t *target, uint64_t amount, struct p2l_rule *rule)
{
    static const uint64_t UNKNOWN[2] = {0, 0};
    struct p2l_books_row *sum, *counts;
    const uint8_t *holder;
    if (!p2l_beneficial_owner_of(state, target, &holder) || !read_sums(books, state, rules->asset, holder, &sum, &counts))
        return 0;
    /* An ask may want more than exists. Only a limit on shares adds the amount up. */
    if (rules->most_share_ppm != 0 && memcmp(holder, rules->issuer, 32) != 0 &&
        sum->amounts[0] + sum->amounts[1] > UINT64_MAX - amount)
        return 0;
    return check_receiver(conditions, rules, holder, UNKNOWN, sum->amounts, counts->amounts, amount, rule) == P2L_REASON_OK;
}

int p2l_holders_count_newcomer(const struct p2l_holder_rules *rules, struct p2l_books *books, const struct p2l_state *state,
                               const uint8_t *holder, uint64_t *newcomers)
{
    struct p2l_books_row *sum, *counts;
    if (rules->most_holders == 0)
        return 1;
    if (!read_sums(books, state, rules->asset, holder, &sum, &counts))
        return 0;
    if (sum->amounts[0] != 0 || sum->amounts[1] != 0)
        return 1;
    if (counts->amounts[0] + counts->amounts[1] + *newcomers >= rules->most_holders && memcmp(holder, rules->issuer, 32) != 0)
        return 0;
    ++*newcomers;
    return 1;
}

int p2l_holders_withdraw(struct p2l_books *books, const struct p2l_state *state, const uint8_t *asset,
                         const uint8_t *target, uint64_t amount)
{
    struct p2l_books_row *sum, *counts;
    const uint8_t *holder;
    if (!p2l_beneficial_owner_of(state, target, &holder) || !read_sums(books, state, asset, holder, &sum, &counts))
        return 0;
    set_promised(books, sum, counts, sum->amounts[1] > amount ? sum->amounts[1] - amount : 0);
    return 1;
}
