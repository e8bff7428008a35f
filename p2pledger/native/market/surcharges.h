/* Which simple transactions bear a surcharge, as in market/execution/surcharges.py. The core must leave each of them to Python,
 * which counts them. Instructions and trading orders do that themselves in their unusual cases, which settlement/unusual.py
 * and market/slow_paths.py list. */

#ifndef P2L_SURCHARGES_H
#define P2L_SURCHARGES_H

#include "market/assets.h"
#include "market/concerns.h"

/* As `Guarding`. A row that cannot be read is for Python to judge. */
enum guarding { UNGUARDED, RULED, GUARDED, UNREADABLE };

static inline enum guarding stricter(enum guarding one, enum guarding other)
{
    return one > other ? one : other;
}

static inline enum guarding account_guarding(uint64_t flags, uint64_t rules_version)
{
    if (flags == UINT64_MAX)
        return UNREADABLE;
    if (rules_version < GATE_FLAGS_BY_ASSET)
        return flags != 0 ? GUARDED : UNGUARDED;
    flags &= ~(uint64_t)P2L_ACCOUNT_BY_ASSET;
    return flags & ~(uint64_t)(ACCOUNT_OMNIBUS | ACCOUNT_TRUST_LIMITED) ? GUARDED : flags != 0 ? RULED : UNGUARDED;
}

static inline enum guarding asset_guarding(const struct p2l_asset *asset)
{
    if (!asset->is_there)
        return UNGUARDED;
    if (!asset->is_readable)
        return UNREADABLE;
    return asset->flags & ~(uint64_t)P2L_ASSET_JUDGED ? GUARDED : asset->flags != 0 ? RULED : UNGUARDED;
}

/* Whether this refusal of a transaction of instructions and trading orders bears none. */
static inline int is_free_refusal(int reason, int is_of_trading)
{
    static const int ANY[] = {FREE_REFUSALS}, TRADING[] = {FREE_TRADING_REFUSALS};
    for (size_t i = 0; i < sizeof ANY / sizeof *ANY; i++)
        if (reason == ANY[i])
            return 1;
    for (size_t i = 0; is_of_trading && i < sizeof TRADING / sizeof *TRADING; i++)
        if (reason == TRADING[i])
            return 1;
    return 0;
}

#endif
