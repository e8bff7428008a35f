/* The cache of asset rows of a bulk execution; see assets.h. */

#include "market/assets.h"

#include "market/holders.h"
#include "messagepack.h"

/* As presumed_flags in conditions/permissions.py. */
static uint64_t presumed_flags(struct p2l_assets *assets, const struct p2l_state *state)
{
    static const uint8_t KEY[81] = {FLAGGING};
    struct p2l_span row;
    if (assets->is_flagging == 0)
        assets->is_flagging = p2l_state_width(state, SHARED) == sizeof KEY && p2l_state_get(state, SHARED, KEY, &row) ? 1 : -1;
    return assets->is_flagging > 0 ? ASSET_PERMISSIONED : 0;
}

struct p2l_asset *p2l_asset_find(struct p2l_assets *assets, const struct p2l_state *state, const uint8_t *name)
{
    struct p2l_asset *asset = &assets->seen[p2l_key_print(assets->secret, name, 16) % P2L_ASSETS_SEEN];
    struct p2l_reader reader;
    if (asset->is_known && memcmp(asset->name, name, 16) == 0)
        return asset;
    memset(asset, 0, sizeof *asset);
    memcpy(asset->name, name, 16);
    asset->is_known = 1;
    asset->is_there = p2l_state_get(state, ASSETS, name, &asset->row);
    if (asset->is_there) {
        reader = p2l_reader_over(asset->row);
        asset->is_readable = p2l_read_versioned(&reader, 8) && p2l_read_uint(&reader, &asset->flags) &&
                             p2l_read_uint(&reader, &asset->kind) && p2l_read_uint(&reader, &asset->decimals);
        asset->flags |= presumed_flags(assets, state);
    }
    return asset;
}

const struct p2l_holder_rules *p2l_asset_rules(struct p2l_asset *asset, const struct p2l_conditions *conditions)
{
    if (asset->rules_read == 0)
        asset->rules_read = p2l_holder_rules_read(conditions, asset->name, asset->row, &asset->rules) ? 1 : -1;
    return asset->rules_read > 0 ? &asset->rules : nullptr;
}

void p2l_assets_forget_rules(struct p2l_assets *assets)
{
    for (size_t i = 0; i < P2L_ASSETS_SEEN; i++)
        assets->seen[i].rules_read = 0;
}

int p2l_asset_count(struct p2l_asset *asset, struct p2l_conditions *conditions, struct p2l_books *books,
                    const struct p2l_state *state, const uint8_t *source, const uint8_t *target, uint64_t amount,
                    struct p2l_rule *rule)
{
    const uint8_t *deliverer = nullptr, *receiver = nullptr;
    if (!(asset->flags & ASSET_HOLDERS))
        return P2L_REASON_OK;
    if (p2l_asset_rules(asset, conditions) == nullptr || (source != nullptr && !p2l_beneficial_owner_of(state, source, &deliverer)) ||
        (target != nullptr && !p2l_beneficial_owner_of(state, target, &receiver)))
        return P2L_UNDECIDED;
    return p2l_holders_move(conditions, &asset->rules, books, state, deliverer, receiver, amount, rule);
}
