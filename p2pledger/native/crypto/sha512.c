/* SHA-512 (FIPS 180-4) of many messages, as many at a time as the level has lanes. */

#include "allocator.h"
#include "crypto/ed25519.h"

#include <stdlib.h>

static const uint64_t START[8] = {
    0x6a09e667f3bcc908, 0xbb67ae8584caa73b, 0x3c6ef372fe94f82b, 0xa54ff53a5f1d36f1,
    0x510e527fade682d1, 0x9b05688c2b3e6c1f, 0x1f83d9abfb41bd6b, 0x5be0cd19137e2179};

enum { BLOCK = 128 };

static uint64_t blocks_of(const struct p2l_sha512_message *message)
{
    uint64_t size = (message->prefix[0] != nullptr ? 64 : 0) + (uint64_t)message->data.size;
    return (size + 17 + BLOCK - 1) / BLOCK;
}

/* Block number `index` of the padded message: in place where the data covers it, else put together in `scratch`. */
static const uint8_t *block_of(const struct p2l_sha512_message *message, uint64_t index, uint8_t scratch[BLOCK])
{
    uint64_t prefix = message->prefix[0] != nullptr ? 64 : 0, size = prefix + message->data.size, start = index * BLOCK;
    if (start >= prefix && start + BLOCK <= size)
        return message->data.data + (start - prefix);
    memset(scratch, 0, BLOCK);
    uint64_t filled = 0;
    if (start < prefix) { /* the first block */
        memcpy(scratch, message->prefix[0], 32);
        memcpy(scratch + 32, message->prefix[1], 32);
        filled = 64;
    }
    if (start + filled < size) {
        uint64_t take = size - start - filled < BLOCK - filled ? size - start - filled : BLOCK - filled;
        memcpy(scratch + filled, message->data.data + (start + filled - prefix), take);
        filled += take;
    }
    if (start + filled == size && filled < BLOCK)
        scratch[filled] = 0x80;
    if (index + 1 == blocks_of(message)) { /* the size in bits, 128 of them */
        p2l_store64(scratch + BLOCK - 16, size >> 61);
        p2l_store64(scratch + BLOCK - 8, size << 3);
    }
    return scratch;
}

void p2l_sha512_messages(const struct p2l_sha512_message *messages, size_t count, uint32_t *order, uint8_t *hashes)
{
    const struct p2l_ed25519_kernels *kernels = p2l_ed25519_kernels();
    uint64_t state[8][P2L_LANES_MAX];
    uint8_t scratch[P2L_LANES_MAX][BLOCK] = {{0}};
    const uint8_t *blocks[P2L_LANES_MAX];
    /* Neighbours should be of the same length: a counting sort by the number of blocks, the longest taken together. */
    enum { CLASSES = 256 };
    uint32_t places[CLASSES + 1] = {0};
    for (size_t i = 0; i < count; i++) {
        uint64_t needed = blocks_of(&messages[i]);
        places[(needed < CLASSES ? needed : CLASSES - 1) + 1]++;
    }
    for (size_t i = 0; i < CLASSES; i++)
        places[i + 1] += places[i];
    for (size_t i = 0; i < count; i++) {
        uint64_t needed = blocks_of(&messages[i]);
        order[places[needed < CLASSES ? needed : CLASSES - 1]++] = (uint32_t)i;
    }
    for (size_t first = 0; first < count; first += kernels->lanes) {
        size_t used = count - first < kernels->lanes ? count - first : kernels->lanes;
        uint64_t longest = 0;
        for (size_t lane = 0; lane < P2L_LANES_MAX; lane++)
            for (int i = 0; i < 8; i++)
                state[i][lane] = START[i];
        for (size_t lane = 0; lane < used; lane++) {
            uint64_t needed = blocks_of(&messages[order[first + lane]]);
            longest = needed > longest ? needed : longest;
        }
        for (uint64_t index = 0; index < longest; index++) {
            unsigned mask = 0;
            for (size_t lane = 0; lane < kernels->lanes; lane++) {
                blocks[lane] = scratch[0];
                if (lane < used && index < blocks_of(&messages[order[first + lane]])) {
                    mask |= 1u << lane;
                    blocks[lane] = block_of(&messages[order[first + lane]], index, scratch[lane]);
                }
            }
            kernels->sha512_compress(state, blocks, mask);
        }
        for (size_t lane = 0; lane < used; lane++)
            for (int i = 0; i < 8; i++)
                p2l_store64(hashes + 64 * (size_t)order[first + lane] + 8 * i, state[i][lane]);
    }
}

int p2l_sha512_many(const struct p2l_span *messages, size_t count, uint8_t *hashes)
{
    struct p2l_sha512_message *all = p2l_allocate((count + 1) * sizeof *all);
    uint32_t *order = p2l_allocate((count + 1) * sizeof *order);
    int status = all == nullptr || order == nullptr ? P2L_NO_MEMORY : P2L_OK;
    if (status == P2L_OK) {
        for (size_t i = 0; i < count; i++)
            all[i] = (struct p2l_sha512_message){{nullptr, nullptr}, messages[i]};
        p2l_sha512_messages(all, count, order, hashes);
    }
    free(all);
    free(order);
    return status;
}
