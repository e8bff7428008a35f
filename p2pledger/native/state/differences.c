/* Finds the rows in which two states differ; see differences.h.
 *
 * Two cursors follow one path at a time, and in a large table nearly every step waits for memory. Here many paths go down
 * together. Two forks at the same bit send each key to the same side, so their left and right children can be compared apart.
 * Cursors finish each pair of subtrees that is no such pair of forks. */

#include "state/differences.h"

#include "state/nodes.h"

enum { PAIRS_MAX = 1024, PAIRS_ABREAST = 24 };

struct pair {
    const struct p2l_node *old, *new; /* nullptr for an empty table */
};

static int can_split(struct pair pair)
{
    return pair.old != nullptr && pair.new != nullptr && pair.old->mark == pair.new->mark && !is_leaf(pair.old) &&
           !fork_is_cold(pair.old) && !fork_is_cold(pair.new) &&
           !(pair.old->hashed && pair.new->hashed && memcmp(kept_hash(pair.old), kept_hash(pair.new), 32) == 0);
}

static void open_subtree(struct p2l_cursor *cursor, const struct p2l_node *top)
{
    cursor->waiting[0] = top;
    cursor->depth = top != nullptr;
    cursor->misses = 0;
}

static int visit_in_order(struct pair pair, p2l_difference_visitor *visitor, void *context)
{
    struct p2l_cursor before, after;
    struct p2l_span key, was, is;
    open_subtree(&before, pair.old);
    open_subtree(&after, pair.new);
    while (p2l_cursors_differ(&before, &after, &key, &was, &is))
        if (!visitor(context, key, was, is))
            return 0;
    return 1;
}

int p2l_differences_visit(const struct p2l_state *before, const struct p2l_state *after, unsigned table,
                          p2l_difference_visitor *visitor, void *context)
{
    struct pair waiting[PAIRS_MAX], taken[PAIRS_ABREAST];
    size_t count = before->tops[table] != after->tops[table];
    waiting[0] = (struct pair){before->tops[table], after->tops[table]};
    while (count > 0) {
        const size_t some = count < PAIRS_ABREAST ? count : PAIRS_ABREAST;
        count -= some;
        memcpy(taken, waiting + count, some * sizeof *taken);
        for (size_t i = 0; i < some; i++) {
            if (count + 2 > PAIRS_MAX || !can_split(taken[i])) {
                if (!visit_in_order(taken[i], visitor, context))
                    return 0;
                continue;
            }
            for (int side = 0; side < 2; side++) {
                const struct pair children = {as_fork(taken[i].old)->child[side], as_fork(taken[i].new)->child[side]};
                if (children.old == children.new)
                    continue;
                __builtin_prefetch(children.old);
                __builtin_prefetch(children.new);
                waiting[count++] = children;
            }
        }
    }
    return 1;
}
