/* Computes the hashes that nodes of the state tree lack, many side by side. */

#include "state/nodes.h"

/* What is missing is found from the top down, level by level, and computed from the bottom up: large leaves as they are
 * found, then the forks of each level side by side. */
struct gaps {
    struct p2l_node **list; /* level by level; nullptr for a leaf whose hash is there or on its way */
    size_t count, capacity;
};

static int gaps_add(struct gaps *gaps, struct p2l_node *node)
{
    if (gaps->count == gaps->capacity) {
        size_t wanted = gaps->capacity > 0 ? 2 * gaps->capacity : 256;
        struct p2l_node **memory = p2l_reallocate(gaps->list, wanted * sizeof *memory);
        if (memory == nullptr)
            return 0;
        gaps->list = memory;
        gaps->capacity = wanted;
    }
    gaps->list[gaps->count++] = node;
    return 1;
}

void p2l_forks_hash(struct p2l_node *const *forks, size_t count, unsigned table)
{
    enum { AHEAD = 12, SOME = 128 };
    const uint8_t tag[2] = {0x02, (uint8_t)table};
    struct p2l_pair pairs[SOME];
    struct p2l_message leaves[2 * SOME];
    uint8_t leaf_hashes[2 * SOME][32];
    for (size_t i = 0; i < count;) {
        size_t some = 0, leaf_count = 0;
        for (; i < count && some < SOME; i++) {
            struct fork *fork = as_fork(forks[i]);
            uint8_t *hashes[2];
            if (i + AHEAD < count && forks[i + AHEAD] != nullptr) {
                __builtin_prefetch(as_fork(forks[i + AHEAD])->child[0]);
                __builtin_prefetch(as_fork(forks[i + AHEAD])->child[1]);
            }
            if (fork == nullptr)
                continue;
            for (int side = 0; side < 2; side++) {
                const struct p2l_node *child = fork->child[side];
                P2L_ASSERT(child->hashed);
                P2L_ASSERT(is_leaf(child) || child->mark > fork->node.mark);
                if (is_small_leaf(child)) {
                    size_t size = leaf_row_size(child);
                    for (size_t at = 0; at < size; at += P2L_LINE)
                        __builtin_prefetch(leaf_key(child) + size - 1 - at);
                    hashes[side] = leaf_hashes[leaf_count];
                    leaves[leaf_count++] = (struct p2l_message){leaf_key(child), size, hashes[side]};
                } else {
                    hashes[side] = kept_hash(child);
                }
            }
            pairs[some++] = (struct p2l_pair){hashes[0], hashes[1], fork->hash, 0x030000u | fork->node.mark};
            fork_measure(fork);
            fork->node.hashed = 1;
        }
        if (leaf_count > 0)
            p2l_sha256_messages(tag, 2, leaves, leaf_count);
        p2l_sha256_nodes(pairs, some, 3);
    }
}

int p2l_gaps_fill(struct p2l_node *const *tops, size_t count, unsigned table)
{
    enum { AHEAD = 12, MESSAGES = 256 };
    const uint8_t tag[2] = {0x02, (uint8_t)table};
    struct gaps gaps = {nullptr, 0, 0};
    struct p2l_message messages[MESSAGES];
    size_t levels[P2L_DEPTH_MAX + 3], depth = 0, leaves = 0; /* levels: where the gaps below `depth` forks begin */
    int enough = 1;

    for (size_t i = 0; enough && i < count; i++)
        enough = gaps_add(&gaps, tops[i]);
    levels[0] = 0;
    levels[1] = gaps.count;
    while (enough && levels[depth] < levels[depth + 1]) {
        for (size_t at = levels[depth]; enough && at < levels[depth + 1]; at++) {
            struct p2l_node *node = gaps.list[at];
            if (at + AHEAD < levels[depth + 1]) {
                struct p2l_node *coming = gaps.list[at + AHEAD];
                if (!is_leaf(coming)) {
                    __builtin_prefetch(as_fork(coming)->child[0], 1);
                    __builtin_prefetch(as_fork(coming)->child[1], 1);
                }
            }
            if (is_leaf(node)) {
                messages[leaves++] = leaf_message(node);
                gaps.list[at] = nullptr;
                if (leaves == MESSAGES) {
                    p2l_sha256_messages(tag, 2, messages, leaves);
                    leaves = 0;
                }
                continue;
            }
            for (unsigned side = 0; side < 2 && enough; side++)
                if (!as_fork(node)->child[side]->hashed)
                    enough = gaps_add(&gaps, as_fork(node)->child[side]);
        }
        depth++;
        P2L_ASSERT(depth <= P2L_DEPTH_MAX + 1);
        levels[depth + 1] = gaps.count;
    }
    p2l_sha256_messages(tag, 2, messages, leaves);
    for (; enough && depth > 0; depth--)
        p2l_forks_hash(gaps.list + levels[depth - 1], levels[depth] - levels[depth - 1], table);
    free(gaps.list);
    return enough;
}
