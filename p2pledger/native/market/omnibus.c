/* The shares in omnibus accounts; see omnibus.h. The checks are in the sequence of AllocateRule. */

#include "market/omnibus.h"

#include "market/concerns.h"
#include "market/trade_checks.h"

enum { SHARE_KEY = 80, PART_KEY = 81 };

static const uint8_t NOBODY[32] = {0};
static const char HOUSE_RULE[] = "an omnibus account disposes of the house's part";

static int read_beneficiary(struct p2l_reader *reader, const uint8_t **party)
{
    if (!p2l_read_binary(reader, 0, 32, party))
        return 0;
    if (reader->data + reader->position == *party)
        *party = nullptr;
    return 1;
}

int p2l_allocation_read(struct p2l_reader *reader, struct p2l_allocation *operation)
{
    return p2l_read_bytes(reader, 32, &operation->account) && read_beneficiary(reader, &operation->source) &&
           read_beneficiary(reader, &operation->target) && p2l_read_bytes(reader, 16, &operation->asset) &&
           p2l_read_uint(reader, &operation->amount);
}

int p2l_allocation_find_house(const struct p2l_state *state, struct p2l_allocation *operation)
{
    struct p2l_span row;
    struct p2l_reader reader;
    const uint8_t *owner, *custodian;
    uint64_t tier, kind;
    operation->house = nullptr;
    if (p2l_state_width(state, BENEFICIARIES) != SHARE_KEY || !p2l_state_get(state, OWNERS, operation->account, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (p2l_read_versioned(&reader, 6) && p2l_read_bytes(&reader, 32, &owner) && p2l_read_bytes(&reader, 32, &custodian) &&
        p2l_read_uint(&reader, &tier) && p2l_read_uint(&reader, &kind) && kind == CUSTODY_OMNIBUS)
        operation->house = owner;
    return operation->house != nullptr;
}

/* Shares -------------------------------------------------------------------------------------------------------- */

struct share {
    uint8_t key[SHARE_KEY];
    uint64_t amount;
};

/* The share of a party; of NOBODY, the sum of all shares. */
static int read_share(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account, const uint8_t *party,
                      struct share *share)
{
    struct p2l_span row;
    struct p2l_reader reader;
    memcpy(share->key, account, 32);
    memcpy(share->key + 32, asset, 16);
    memcpy(share->key + 48, party, 32);
    share->amount = 0;
    if (p2l_state_width(state, BENEFICIARIES) != SHARE_KEY || !p2l_state_get(state, BENEFICIARIES, share->key, &row))
        return 1;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 2) && p2l_read_uint(&reader, &share->amount);
}

/* Adds to a share and takes from it. 0 if the result is out of range. */
static int change_share(struct p2l_journal *journal, const struct p2l_allocation *operation, const uint8_t *party,
                        uint64_t more, uint64_t less)
{
    uint8_t row[2 + 9] = {0x92, 1};
    struct share share;
    if (!read_share(journal->state, operation->asset, operation->account, party, &share) || share.amount < less ||
        share.amount - less > UINT64_MAX - more)
        return 0;
    share.amount = share.amount - less + more;
    return share.amount == 0
               ? p2l_journal_delete(journal, BENEFICIARIES, share.key)
               : p2l_journal_put(journal, BENEFICIARIES, share.key, row, 2 + p2l_write_uint(row + 2, share.amount));
}

int p2l_shares_check(const struct p2l_state *state, const uint8_t *asset, const uint8_t *account, uint64_t remaining,
                     struct p2l_rule *rule)
{
    struct share all;
    if (!read_share(state, asset, account, NOBODY, &all))
        return P2L_UNDECIDED;
    return remaining >= all.amount ? P2L_REASON_OK : p2l_rule_begin(rule, P2L_REASON_INSUFFICIENT_ALLOCATION, HOUSE_RULE);
}

/* Allocating ---------------------------------------------------------------------------------------------------- */

/* Whether the rulebook grants the operation to the house. Python reads an article that a vote has changed. */
static int is_granted(const struct p2l_dealings *dealings, const uint8_t *house)
{
    uint8_t key[PART_KEY] = {VOTED_ARTICLE};
    struct p2l_span row;
    memcpy(key + 1, ALLOCATE_ARTICLE, sizeof ALLOCATE_ARTICLE - 1);
    if (p2l_state_width(dealings->journal.state, GOVERNANCE) != sizeof key ||
        p2l_state_get(dealings->journal.state, GOVERNANCE, key, &row))
        return 0;
    for (uint64_t role = 0; ALLOCATE_ROLES >> role != 0; role++)
        if ((ALLOCATE_ROLES >> role & 1) && p2l_has_role(dealings->conditions, house, role) == 1)
            return 1;
    return 0;
}

static int is_house_or_party(const struct p2l_state *state, const uint8_t *party)
{
    struct p2l_span row;
    return party == nullptr || (memcmp(party, NOBODY, 32) != 0 && p2l_state_get(state, PARTIES, party, &row));
}

static int has_sub_account(const struct p2l_state *state, const uint8_t *account, const uint8_t *customer)
{
    uint8_t key[PART_KEY] = {SUB_ACCOUNT_BY_CUSTOMER};
    struct p2l_span row;
    if (customer == nullptr || p2l_state_width(state, SHARED) != sizeof key)
        return 0;
    memcpy(key + 1, customer, 32);
    memcpy(key + 33, account, 32);
    return p2l_state_get(state, SHARED, key, &row);
}

/* Whether units may move into or out of a sub-account. A regulatory order over the target can open one. */
static int meets_sub_account(const struct p2l_state *state, const struct p2l_allocation *operation)
{
    return has_sub_account(state, operation->account, operation->source) ||
           has_sub_account(state, operation->account, operation->target) ||
           (operation->target != nullptr && p2l_state_count(state, ORDERS_OVER) > 0 &&
            p2l_search_concerns(state, ACCOUNT_ORDERED, operation->asset, operation->target));
}

/* Whether the source has the amount. */
static int check_source(struct p2l_dealings *dealings, const struct p2l_allocation *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    struct p2l_books *books = dealings->books;
    const struct p2l_books_row *holding;
    struct share share;
    if (operation->source != nullptr) {
        if (!read_share(state, operation->asset, operation->account, operation->source, &share))
            return P2L_UNDECIDED;
        return share.amount >= operation->amount
                   ? P2L_REASON_OK
                   : p2l_rule_begin(&dealings->rule, P2L_REASON_INSUFFICIENT_ALLOCATION, "share");
    }
    if (!p2l_books_reserve(books, 1))
        return P2L_UNDECIDED;
    holding = p2l_books_read(books, p2l_books_find(books, state, HOLDINGS, operation->asset, operation->account));
    if (holding == nullptr)
        return P2L_UNDECIDED;
    if (holding->amounts[0] < operation->amount)
        return p2l_rule_begin(&dealings->rule, P2L_REASON_INSUFFICIENT_ALLOCATION, HOUSE_RULE);
    return p2l_shares_check(state, operation->asset, operation->account, holding->amounts[0] - operation->amount,
                            &dealings->rule);
}

/* Whether require_unordered has nothing to look at. A seizure of shares lasts a few blocks, so any one counts. */
static int is_unordered(const struct p2l_state *state, const struct p2l_allocation *operation)
{
    static const uint8_t SEIZING[1] = {SEIZING_SHARES};
    return !p2l_has_prefix(state, SHARED, SEIZING, sizeof SEIZING) &&
           !p2l_search_concerns(state, ACCOUNT_ORDERED, operation->asset, operation->account) &&
           (operation->source == nullptr || !p2l_search_concerns(state, ACCOUNT_ORDERED, operation->asset, operation->source));
}

/* Checks and counts the new holder of an asset with holder rules. */
static int count_holders(struct p2l_dealings *dealings, struct p2l_asset *asset, const struct p2l_allocation *operation)
{
    struct p2l_books *books = dealings->books;
    if (!(asset->flags & ASSET_HOLDERS))
        return P2L_REASON_OK;
    if ((p2l_account_flags(dealings->journal.state, operation->account) & ACCOUNT_MERGING) ||
        p2l_asset_rules(asset, dealings->conditions) == nullptr ||
        !p2l_books_reserve_notes(books, books->note_count + P2L_HOLDERS_NOTES))
        return P2L_UNDECIDED;
    return p2l_holders_move(dealings->conditions, &asset->rules, books, dealings->journal.state,
                            operation->source != nullptr ? operation->source : operation->house,
                            operation->target != nullptr ? operation->target : operation->house, operation->amount,
                            &dealings->rule);
}

int p2l_allocation_apply(struct p2l_dealings *dealings, const struct p2l_allocation *operation)
{
    struct p2l_journal *journal = &dealings->journal;
    const uint8_t *source = operation->source, *target = operation->target;
    const uint64_t amount = operation->amount;
    struct p2l_asset *asset;
    int reason;

    if (amount == 0)
        return P2L_REASON_ZERO_AMOUNT;
    if (source == nullptr || target == nullptr ? source == target : memcmp(source, target, 32) == 0)
        return P2L_REASON_SAME_ACCOUNT;
    asset = p2l_asset_find(dealings->assets, journal->state, operation->asset);
    if (!asset->is_there)
        return P2L_REASON_UNKNOWN_ASSET;
    if (!p2l_asset_is_judged(asset) || !is_granted(dealings, operation->house))
        return P2L_UNDECIDED;
    reason = p2l_permission_check(dealings->conditions, ALLOCATE, operation->house, operation->asset, amount, &dealings->rule);
    if (reason != P2L_REASON_OK)
        return reason;
    if (!is_house_or_party(journal->state, source) || !is_house_or_party(journal->state, target))
        return P2L_REASON_UNKNOWN_PARTY;
    for (int i = 0; i < 2 && p2l_has_bars(dealings); i++) {
        const uint8_t *customer = i == 0 ? source : target;
        if (customer != nullptr && !p2l_customer_is_permitted(dealings->conditions, ALLOCATE, customer, operation->asset, amount,
                                                           asset->kind != KIND_SECURITY))
            return P2L_UNDECIDED;
    }
    if (dealings->rules_version >= GATE_CUSTOMERS_ARE_OWNERS && meets_sub_account(journal->state, operation))
        return P2L_UNDECIDED;
    if ((reason = check_source(dealings, operation)) != P2L_REASON_OK)
        return reason;
    if (!is_unordered(journal->state, operation))
        return P2L_UNDECIDED;
    if ((reason = count_holders(dealings, asset, operation)) != P2L_REASON_OK)
        return reason;
    return (source == nullptr || change_share(journal, operation, source, 0, amount)) &&
                   (target == nullptr || change_share(journal, operation, target, amount, 0)) &&
                   change_share(journal, operation, NOBODY, target != nullptr ? amount : 0, source != nullptr ? amount : 0)
               ? P2L_REASON_OK
               : P2L_UNDECIDED;
}
