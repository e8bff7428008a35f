/* A cache of the asset rows that a block reads (assets.c). Nearly all transactions of a block concern a few assets. */

#ifndef P2L_ASSETS_H
#define P2L_ASSETS_H

#include "state/books.h"
#include "market/conditions.h"

/* The flags of an asset under which units are still moved in bulk, by its rules; others leave it to the rules in Python. */
enum { P2L_ASSET_JUDGED = ASSET_HOLDERS | ASSET_PERMISSIONED | ASSET_CLAIMS };
/* Under these, even an operation that only names the asset is for Python. */
enum { P2L_ASSET_WATCHED = ASSET_CLOSED | ASSET_RESTRICTED | ASSET_CERTIFICATED };

struct p2l_asset {
    uint8_t name[16];
    int is_known, is_there, is_readable;
    uint64_t flags, kind, decimals;
    struct p2l_span row;
    int rules_read; /* 1; -1 if they cannot be */
    int is_ex_dividend, is_partly_recorded; /* 1, or -1 for no; 0 before trade_checks.c has asked */
    uint64_t last_ex_ms;                    /* the start of its latest ex-date, at least 1; 0 likewise */
    struct p2l_holder_rules rules;
};

enum { P2L_ASSETS_SEEN = 16 };
struct p2l_assets {
    const uint64_t *secret; /* as of books */
    int is_flagging;        /* 1 while every asset counts as PERMISSIONED, else -1; 0 before it is read */
    struct p2l_asset seen[P2L_ASSETS_SEEN];
};
/* What is known of an asset, until another one is asked for. Assets do not change meanwhile. */
struct p2l_asset *p2l_asset_find(struct p2l_assets *assets, const struct p2l_state *state, const uint8_t *name);

/* Whether the core may move the units of an asset that exists. */
static inline int p2l_asset_is_judged(const struct p2l_asset *asset)
{
    return asset->is_readable && (asset->flags & ~(uint64_t)P2L_ASSET_JUDGED) == 0;
}

/* The rules of an asset with the flag HOLDERS, or nullptr if they cannot be read. */
const struct p2l_holder_rules *p2l_asset_rules(struct p2l_asset *asset, const struct p2l_conditions *conditions);

/* The rules include the units in circulation. Call this after a crossing, and after one is taken back. */
void p2l_assets_forget_rules(struct p2l_assets *assets);

/* As p2l_holders_move, between the holders of two accounts, and for any asset. */
int p2l_asset_count(struct p2l_asset *asset, struct p2l_conditions *conditions, struct p2l_books *books,
                    const struct p2l_state *state, const uint8_t *source, const uint8_t *target, uint64_t amount,
                    struct p2l_rule *rule);

#endif
