/* Crossings; see crossings.h. The checks are in the sequence of CrossRule.
 *
 * Python compares the units of two registers once a reorganisation has reached either, and names what else makes them differ. */

#include "market/crossings.h"

#include "market/omnibus.h"
#include "market/trade_checks.h"

int p2l_crossing_read(struct p2l_reader *reader, struct p2l_crossing *operation)
{
    const uint8_t *code;
    if (!p2l_read_bytes(reader, 32, &operation->account) || !p2l_read_bytes(reader, 16, &operation->asset) ||
        !p2l_read_bytes(reader, 4, &code))
        return 0;
    memcpy(operation->target, operation->asset, 12);
    memcpy(operation->target + 12, code, 4);
    return p2l_read_uint(reader, &operation->amount) && p2l_read_bytes(reader, 16, &operation->salt);
}

/* Rows ---------------------------------------------------------------------------------------------------------- */

/* An asset in one register, with its row of FLOWS. */
struct side {
    const uint8_t *name, *issuer;
    uint64_t kind, decimals, issued, redeemed, arrived, departed;
};

static int read_side(struct p2l_dealings *dealings, const uint8_t *name, struct side *side)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_asset *asset = p2l_asset_find(dealings->assets, state, name);
    struct p2l_reader reader = p2l_reader_over(asset->row);
    struct p2l_span row;
    uint64_t flags;
    *side = (struct side){.name = name};
    if (!asset->is_there)
        return P2L_REASON_UNKNOWN_ASSET;
    if (!p2l_asset_is_judged(asset) || !p2l_read_versioned(&reader, 8) || !p2l_read_uint(&reader, &flags) ||
        !p2l_read_uint(&reader, &side->kind) || !p2l_read_uint(&reader, &side->decimals) ||
        !p2l_read_bytes(&reader, 32, &side->issuer) || !p2l_read_uint(&reader, &side->issued) ||
        !p2l_read_uint(&reader, &side->redeemed))
        return P2L_UNDECIDED;
    if (!p2l_state_get(state, FLOWS, name, &row))
        return P2L_REASON_OK;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &side->arrived) && p2l_read_uint(&reader, &side->departed)
               ? P2L_REASON_OK
               : P2L_UNDECIDED;
}

static int write_flow(struct p2l_journal *journal, const struct side *side)
{
    uint8_t row[2 + 2 * 9] = {0x93, 1};
    size_t size = 2 + p2l_write_uint(row + 2, side->arrived);
    size += p2l_write_uint(row + size, side->departed);
    return p2l_journal_put(journal, FLOWS, side->name, row, size);
}

/* A row of LINKS. Without one, the link is closed and nothing has crossed. */
struct link {
    uint8_t key[20];
    int is_open;
    uint64_t limit, until_ms, crossed;
};

/* 0 if the row has another version: a split has restated its figures. */
static int read_link(const struct p2l_state *state, const uint8_t *source, const uint8_t *target, struct link *link)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint8_t head;
    memset(link, 0, sizeof *link);
    memcpy(link->key, source + 12, 4);
    memcpy(link->key + 4, target + 12, 4);
    memcpy(link->key + 8, source, 12);
    if (!p2l_state_get(state, LINKS, link->key, &row))
        return 1;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 5) || !p2l_read_uint(&reader, &link->limit) || !p2l_read_uint(&reader, &link->until_ms) ||
        !p2l_read_head(&reader, &head) || (head != 0xc2 && head != 0xc3))
        return 0;
    reader.position++;
    link->is_open = head == 0xc3;
    return p2l_read_uint(&reader, &link->crossed);
}

static int write_open_link(struct p2l_journal *journal, const struct link *link)
{
    uint8_t row[3 + 3 * 9] = {0x95, 1};
    size_t size = 2 + p2l_write_uint(row + 2, link->limit);
    size += p2l_write_uint(row + size, link->until_ms);
    row[size++] = 0xc3;
    size += p2l_write_uint(row + size, link->crossed);
    return p2l_journal_put(journal, LINKS, link->key, row, size);
}

static size_t write_binary(uint8_t *out, const uint8_t *bytes, uint8_t size)
{
    out[0] = 0xc4;
    out[1] = size;
    memcpy(out + 2, bytes, size);
    return 2 + (size_t)size;
}

static int write_crossing(struct p2l_dealings *dealings, const uint8_t id[32], const struct p2l_crossing *operation)
{
    uint8_t row[2 + 34 + 2 * 18 + 3 * 9] = {0x97, 1};
    size_t size = 2 + write_binary(row + 2, operation->account, 32);
    size += write_binary(row + size, operation->asset, 16);
    size += write_binary(row + size, operation->target, 16);
    size += p2l_write_uint(row + size, operation->amount);
    size += p2l_write_uint(row + size, dealings->height);
    size += p2l_write_uint(row + size, dealings->time_ms);
    return p2l_journal_put(&dealings->journal, CROSSINGS, id, row, size);
}

/* Checks -------------------------------------------------------------------------------------------------------- */

/* Whether an asset is no mirror, and has never been reorganised. */
static int is_original(const struct p2l_state *state, const uint8_t *asset)
{
    uint8_t prefix[1 + 16] = {ACTIONS_REORGANISED};
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t status, nature;
    memcpy(prefix + 1, asset, 16);
    if (p2l_has_prefix(state, CORPORATE_ACTIONS, prefix, sizeof prefix))
        return 0;
    if (!p2l_state_get(state, INSTRUMENTS, asset, &row))
        return 1;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 12) && p2l_read_uint(&reader, &status) && p2l_read_uint(&reader, &nature) &&
           nature != NATURE_MIRROR;
}

static int refuse_by_link(struct p2l_dealings *dealings, int reason, const struct link *link)
{
    p2l_rule_begin(&dealings->rule, reason, "link ");
    p2l_rule_add_register(&dealings->rule, link->key);
    p2l_rule_add(&dealings->rule, " to ");
    p2l_rule_add_register(&dealings->rule, link->key + 4);
    return reason;
}

static int check_link(struct p2l_dealings *dealings, const struct side *here, const struct side *there, uint64_t amount,
                      struct link *link)
{
    const struct p2l_state *state = dealings->journal.state;
    struct link back;
    if (!read_link(state, here->name, there->name, link))
        return P2L_UNDECIDED;
    if (!link->is_open || (link->until_ms != 0 && dealings->time_ms > link->until_ms))
        return refuse_by_link(dealings, P2L_REASON_NO_LINK, link);
    if (here->kind != there->kind || here->decimals != there->decimals || !is_original(state, here->name) ||
        !is_original(state, there->name) || p2l_same_party(state, here->issuer, there->issuer) != 1 ||
        p2l_is_partly_recorded(dealings, here->name) || !read_link(state, there->name, here->name, &back))
        return P2L_UNDECIDED;
    if (link->crossed > UINT64_MAX - amount ||
        (link->crossed + amount > link->limit && link->crossed + amount - link->limit > back.crossed))
        return refuse_by_link(dealings, P2L_REASON_ABOVE_LINK_LIMIT, link);
    return P2L_REASON_OK;
}

static int check_unused(const struct p2l_state *state, const struct p2l_crossing *operation, uint8_t id[32])
{
    uint8_t named[1 + 32 + 16] = {CROSS};
    struct p2l_span row;
    memcpy(named + 1, operation->account, 32);
    memcpy(named + 33, operation->salt, 16);
    p2l_sha256_tagged("p2pl.ob1", named, sizeof named, id);
    if (p2l_state_get(state, CROSSINGS, id, &row))
        return P2L_REASON_IDENTIFIER_USED;
    return p2l_is_no_duplicate(state, id, UINT64_MAX) ? P2L_REASON_OK : P2L_UNDECIDED;
}

/* Movements ----------------------------------------------------------------------------------------------------- */

static int count_holders(struct p2l_dealings *dealings, const uint8_t *name, const uint8_t *source, const uint8_t *target,
                         uint64_t amount)
{
    const struct p2l_state *state = dealings->journal.state;
    return p2l_asset_count(p2l_asset_find(dealings->assets, state, name), dealings->conditions, dealings->books, state, source,
                           target, amount, &dealings->rule);
}

static int depart(struct p2l_dealings *dealings, const struct p2l_crossing *operation, struct side *here, uint32_t row)
{
    struct p2l_books_row *holding = p2l_books_read(dealings->books, row);
    const uint64_t amount = operation->amount;
    int reason;
    if (holding == nullptr)
        return P2L_UNDECIDED;
    if (holding->amounts[0] < amount)
        return P2L_REASON_INSUFFICIENT_FREE;
    if (here->departed > UINT64_MAX - amount)
        return P2L_REASON_OVERFLOW;
    reason = p2l_shares_check(dealings->journal.state, here->name, operation->account, holding->amounts[0] - amount,
                              &dealings->rule);
    if (reason != P2L_REASON_OK)
        return reason;
    p2l_books_note(dealings->books, holding);
    holding->amounts[0] -= amount;
    here->departed += amount;
    return count_holders(dealings, here->name, operation->account, nullptr, amount);
}

/* A trust limit does not apply: the account has the units already. */
static int arrive(struct p2l_dealings *dealings, const struct p2l_crossing *operation, struct side *there, uint32_t row)
{
    struct p2l_books_row *holding = p2l_books_read(dealings->books, row);
    const uint64_t amount = operation->amount, room = UINT64_MAX - amount;
    /* A register holds less than 2^64 units, so the result is exact even if a partial sum wraps. */
    const uint64_t circulating = there->issued + there->arrived - there->redeemed - there->departed;
    if (holding == nullptr)
        return P2L_UNDECIDED;
    if (circulating > room || there->arrived > room || holding->amounts[0] + holding->amounts[1] > room)
        return P2L_REASON_OVERFLOW;
    p2l_books_note(dealings->books, holding);
    holding->amounts[0] += amount;
    there->arrived += amount;
    return count_holders(dealings, there->name, nullptr, operation->account, amount);
}

int p2l_crossing_apply(struct p2l_dealings *dealings, const struct p2l_crossing *operation, uint32_t source, uint32_t target)
{
    struct p2l_journal *journal = &dealings->journal;
    const uint8_t *account = operation->account;
    const uint64_t amount = operation->amount;
    struct side here, there;
    struct link link;
    uint8_t id[32];
    int reason;

    if (p2l_state_width(journal->state, LINKS) != sizeof link.key || p2l_state_width(journal->state, CROSSINGS) != sizeof id ||
        p2l_state_width(journal->state, CORPORATE_ACTIONS) != 81)
        return P2L_UNDECIDED;
    if (amount == 0)
        return P2L_REASON_ZERO_AMOUNT;
    if ((reason = read_side(dealings, operation->asset, &here)) != P2L_REASON_OK ||
        (reason = read_side(dealings, operation->target, &there)) != P2L_REASON_OK ||
        (reason = check_link(dealings, &here, &there, amount, &link)) != P2L_REASON_OK ||
        (reason = check_unused(journal->state, operation, id)) != P2L_REASON_OK ||
        (reason = p2l_permission_check(dealings->conditions, CROSS, account, here.name, amount, &dealings->rule)) != P2L_REASON_OK ||
        (reason = p2l_permission_check(dealings->conditions, CROSS, account, there.name, amount, &dealings->rule)) != P2L_REASON_OK ||
        (reason = depart(dealings, operation, &here, source)) != P2L_REASON_OK ||
        (reason = arrive(dealings, operation, &there, target)) != P2L_REASON_OK)
        return reason;
    link.crossed += amount;
    p2l_assets_forget_rules(dealings->assets);
    return write_flow(journal, &here) && write_flow(journal, &there) && write_open_link(journal, &link) &&
                   write_crossing(dealings, id, operation)
               ? P2L_REASON_OK
               : P2L_UNDECIDED;
}
