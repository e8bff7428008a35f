/* The legs of an instruction by firm, and the exchange of accounts at a match; see firms.h. */

#include "market/firms.h"

#include "market/conditions.h"
#include "market/credit.h"

enum { THIRD_PARTY, SENDER, COUNTERPARTY };
enum { AT_ROLES = 64 };

static int is_same(const uint8_t *one, const uint8_t *other)
{
    return memcmp(one, other, 32) == 0;
}

/* End 0 is the deliverer, and end 1 the receiver. */
static const uint8_t *account_at(const struct p2l_leg *leg, int end)
{
    return end == 0 ? leg->deliverer : leg->receiver;
}

static void set_account(struct p2l_leg_copies *copies, int leg, int end, const uint8_t *account)
{
    memcpy(copies->bytes[leg] + 2 + 34 * end, account, 32);
}

static void copy_legs(const struct p2l_leg *legs, int count, struct p2l_leg_copies *out)
{
    for (int i = 0; i < count; i++) {
        const uint8_t *bytes = memcpy(out->bytes[i], legs[i].fields.data, legs[i].fields.size);
        out->legs[i] = (struct p2l_leg){bytes + 2, bytes + 36, bytes + 70, legs[i].amount, {bytes, legs[i].fields.size},
                                        legs[i].is_charge};
    }
}

int p2l_firms_are_same(const struct p2l_state *state, const uint8_t *one, const uint8_t *other)
{
    if (is_same(one, other))
        return 1;
    return p2l_holder_of(state, one, &one) && p2l_holder_of(state, other, &other) ? is_same(one, other) : -1;
}

int p2l_firms_set(const struct p2l_state *state, struct p2l_instruction *row, const struct p2l_leg *legs, int count)
{
    const uint8_t *ours, *theirs;
    int has_other_accounts;
    row->firms_size = 0;
    if (!p2l_holder_of(state, row->by, &ours) || !p2l_holder_of(state, row->counterparty, &theirs))
        return 0;
    if (is_same(ours, theirs))
        return 1;
    has_other_accounts = !is_same(row->by, ours) || !is_same(row->counterparty, theirs);
    for (int i = 0; i < 2 * count; i++) {
        const uint8_t *account = account_at(&legs[i / 2], i % 2), *firm;
        if (is_same(account, row->by))
            firm = ours;
        else if (is_same(account, row->counterparty))
            firm = theirs;
        else if (!p2l_holder_of(state, account, &firm))
            return 0;
        row->firms[AT_ROLES + i] = is_same(firm, ours) ? SENDER : is_same(firm, theirs) ? COUNTERPARTY : THIRD_PARTY;
        has_other_accounts |= row->firms[AT_ROLES + i] != THIRD_PARTY && !is_same(account, firm);
    }
    memcpy(row->firms, ours, 32);
    memcpy(row->firms + 32, theirs, 32);
    row->firms_size = has_other_accounts ? (size_t)(AT_ROLES + 2 * count) : 0;
    return 1;
}

void p2l_firms_legs(const struct p2l_instruction *row, const struct p2l_leg *legs, int count, struct p2l_leg_copies *out)
{
    copy_legs(legs, count, out);
    for (int i = 0; row->firms_size > 0 && i < 2 * count; i++)
        if (row->firms[AT_ROLES + i] != THIRD_PARTY)
            set_account(out, i / 2, i % 2, row->firms[AT_ROLES + i] == SENDER ? row->firms : row->firms + 32);
}

int p2l_firms_set_clients(struct p2l_instruction *row, const struct p2l_leg *legs, int count)
{
    row->clients_size = 0;
    for (int i = 0; row->firms_size > 0 && i < 2 * count; i++) {
        const uint8_t *account = account_at(&legs[i / 2], i % 2);
        size_t at = 0;
        if (row->firms[AT_ROLES + i] != COUNTERPARTY || is_same(account, row->firms + 32))
            continue;
        while (at < row->clients_size && memcmp(row->clients + at, account, 32) < 0)
            at += 32;
        if (at < row->clients_size && is_same(row->clients + at, account))
            continue;
        if (row->clients_size == sizeof row->clients)
            return 0;
        memmove(row->clients + at + 32, row->clients + at, row->clients_size - at);
        memcpy(row->clients + at, account, 32);
        row->clients_size += 32;
    }
    return 1;
}

static int read_signer(const struct p2l_state *state, const uint8_t *account, const uint8_t **signer)
{
    *signer = account;
    return p2l_customer_of(state, account) == nullptr || p2l_holder_of(state, account, signer);
}

int p2l_firms_affirm_own(struct p2l_journal *journal, struct p2l_instruction *row)
{
    struct p2l_affirmation said[P2L_PARTICIPANTS_MAX];
    const int count = row->participants == 2 ? 0 : p2l_affirmations_of(journal->state, row->id, said, P2L_PARTICIPANTS_MAX);
    for (int i = 0; i < count; i++) {
        const uint8_t *signer, *sender;
        if (said[i].affirmed || is_same(said[i].account, row->counterparty))
            continue;
        if (!read_signer(journal->state, said[i].account, &signer) || !read_signer(journal->state, row->by, &sender))
            return 0;
        if (!is_same(signer, sender))
            continue;
        said[i].affirmed = 1;
        row->affirmed++;
        if (!p2l_affirmation_write(journal, row->id, &said[i]))
            return 0;
    }
    return count >= 0;
}

/* The exchange of accounts -------------------------------------------------------------------------------------- */

int p2l_firms_sort(const struct p2l_leg *legs, int count, int is_charge, int numbers[P2L_LEGS_MAX])
{
    int sorted = 0;
    for (int i = 0; i < count; i++) {
        int at = sorted;
        if (legs[i].is_charge != is_charge)
            continue;
        for (sorted++; at > 0 && p2l_leg_is_before(&legs[i], &legs[numbers[at - 1]]); at--)
            numbers[at] = numbers[at - 1];
        numbers[at] = i;
    }
    return sorted;
}

int p2l_firms_compare_charges(const struct p2l_leg *one, const struct p2l_leg *other, uint64_t tolerance)
{
    const uint64_t apart = one->amount > other->amount ? one->amount - other->amount : other->amount - one->amount;
    if (memcmp(one->fields.data, other->fields.data, P2L_LEG_SIDES) == 0 && apart <= tolerance)
        return 0;
    return p2l_leg_is_before(one, other) ? -1 : 1;
}

/* corresponding_legs in terms.py: fills the numbers of each instruction's legs, and returns how many correspond. */
static int correspond(const struct p2l_leg_copies by_firm[2], const int counts[2], uint64_t tolerance,
                      int numbers[2][P2L_LEGS_MAX])
{
    int charges[2][P2L_LEGS_MAX], charge_counts[2], at[2] = {0, 0};
    int count = p2l_firms_sort(by_firm[0].legs, counts[0], 0, numbers[0]);
    if (p2l_firms_sort(by_firm[1].legs, counts[1], 0, numbers[1]) != count)
        return -1;
    for (int side = 0; side < 2; side++)
        charge_counts[side] = p2l_firms_sort(by_firm[side].legs, counts[side], 1, charges[side]);
    while (at[0] < charge_counts[0] && at[1] < charge_counts[1]) {
        const int order = p2l_firms_compare_charges(&by_firm[0].legs[charges[0][at[0]]], &by_firm[1].legs[charges[1][at[1]]], tolerance);
        if (order != 0) {
            at[order > 0]++;
            continue;
        }
        numbers[0][count] = charges[0][at[0]++];
        numbers[1][count++] = charges[1][at[1]++];
    }
    return count;
}

static int find_participant(const struct p2l_affirmation *said, int count, const uint8_t *account)
{
    while (count-- > 0 && !is_same(said[count].account, account))
        continue;
    return count;
}

static int replace_participants(struct p2l_journal *journal, struct p2l_instruction *row, const struct p2l_leg *legs,
                                int leg_count, int has_same_legs)
{
    enum { AT_COUNTERPARTY = 1 };
    struct p2l_affirmation old[P2L_PARTICIPANTS_MAX], new[P2L_PARTICIPANTS_MAX];
    const int old_count = p2l_affirmations_of(journal->state, row->id, old, P2L_PARTICIPANTS_MAX);
    int count = 0;
    memset(new, 0, sizeof new);
    memcpy(new[count++].account, row->by, 32);
    memcpy(new[count++].account, row->counterparty, 32);
    for (int i = 0; i < leg_count; i++)
        if (find_participant(new, count, legs[i].deliverer) < 0)
            memcpy(new[count++].account, legs[i].deliverer, 32);
    for (int i = 0; i < old_count; i++) {
        const int at = find_participant(new, count, old[i].account);
        new[at < 0 ? AT_COUNTERPARTY : at].held |= old[i].held;
        if (at < 0) {
            if (!p2l_affirmation_delete(journal, row->id, old[i].account))
                return 0;
        } else if (old[i].affirmed) {
            new[at].affirmed = has_same_legs ? 1 : p2l_firms_are_same(journal->state, old[i].account, row->by);
            if (new[at].affirmed < 0)
                return 0;
        }
    }
    row->participants = (uint64_t)count;
    row->affirmed = row->holds = 0;
    for (int i = 0; i < count; i++) {
        row->affirmed += (uint64_t)new[i].affirmed;
        row->holds += (uint64_t)new[i].held;
        if (!p2l_affirmation_write(journal, row->id, &new[i]))
            return 0;
    }
    return old_count >= 0;
}

/* restate in firms.py. */
static int restate(struct p2l_journal *journal, struct p2l_instruction *row, const uint8_t *counterparty,
                   const struct p2l_leg *legs, int count, int has_same_legs)
{
    row->firms_size = 0;
    if (has_same_legs && is_same(row->counterparty, counterparty))
        return 1;
    memcpy(row->terms + (row->counterparty - row->terms), counterparty, 32);
    if (!has_same_legs) {
        memcpy(row->stated_digest, row->legs_digest, row->stated_digest_size = 32);
        p2l_digest_begin(row, row->legs_digest);
        for (int i = 0; i < count; i++) {
            p2l_digest_add(row->legs_digest, &legs[i]);
            if (!p2l_leg_write(journal, row->id, (uint32_t)i, &legs[i]))
                return 0;
        }
    }
    return replace_participants(journal, row, legs, count, has_same_legs);
}

static int is_member(const struct p2l_state *state, struct p2l_span calendar, const uint8_t *account)
{
    uint8_t key[81] = {NETTING_MEMBER};
    struct p2l_span row;
    if (calendar.size > 16 || p2l_state_width(state, NETTING) != sizeof key)
        return 0;
    memcpy(key + 1, calendar.data, calendar.size);
    memcpy(key + 17, account, 32);
    return p2l_state_get(state, NETTING, key, &row);
}

/* require_same_limit in firms.py. */
static int has_same_limit(const struct p2l_state *state, const uint8_t *named, const struct p2l_leg *leg)
{
    struct p2l_leg as_named = *leg;
    as_named.deliverer = named;
    return !p2l_has_credit(state) || p2l_has_counterparty_limit(state, &as_named) == 0 ||
           p2l_has_counterparty_limit(state, leg) == 1;
}

int p2l_firms_exchange_accounts(struct p2l_journal *journal, struct p2l_instruction *head, struct p2l_instruction *tail,
                                int compares_clients)
{
    const struct p2l_state *state = journal->state;
    const struct p2l_instruction *const rows[2] = {head, tail};
    const uint8_t *tail_firm = head->firms_size > 0 ? head->firms + 32 : head->counterparty;
    const int counts[2] = {(int)head->leg_count, (int)tail->leg_count};
    struct p2l_leg_copies chosen[2], by_firm[2];
    int numbers[2][P2L_LEGS_MAX], has_same_legs[2] = {1, 1};
    for (int side = 0; side < 2; side++) {
        struct p2l_leg legs[P2L_LEGS_MAX];
        if (p2l_legs_of(state, rows[side]->id, legs, P2L_LEGS_MAX) != counts[side])
            return 0;
        copy_legs(legs, counts[side], &chosen[side]);
        p2l_firms_legs(rows[side], legs, counts[side], &by_firm[side]);
    }
    if (correspond(by_firm, counts, head->tolerance < tail->tolerance ? head->tolerance : tail->tolerance, numbers) != counts[1])
        return 0;
    if (head->firms_size + tail->firms_size == 0)
        return 1;
    for (int i = 0; i < counts[1]; i++)
        for (int end = 1; end >= 0; end--) { /* The check of the deliverer needs the receiver. */
            const uint8_t *firm = account_at(&by_firm[0].legs[numbers[0][i]], end);
            const int from = is_same(firm, tail_firm), to = !from;
            const struct p2l_leg *leg = &chosen[from].legs[numbers[from][i]];
            const uint8_t *named = account_at(&chosen[to].legs[numbers[to][i]], end);
            if (is_same(named, account_at(leg, end)))
                continue;
            if (!leg->is_charge && compares_clients && !is_same(named, firm))
                return 0;
            if (!leg->is_charge && end == 0 && !has_same_limit(state, named, leg))
                return 0;
            if (!leg->is_charge && end == 0 && is_member(state, head->calendar, named) &&
                !is_member(state, head->calendar, leg->deliverer) &&
                !(compares_clients && p2l_customer_of(state, leg->deliverer) != nullptr))
                return 0;
            has_same_legs[to] = 0;
            set_account(&chosen[to], numbers[to][i], end, account_at(leg, end));
        }
    return restate(journal, head, tail->by, chosen[0].legs, counts[0], has_same_legs[0]) &&
           restate(journal, tail, head->by, chosen[1].legs, counts[1], has_same_legs[1]);
}
