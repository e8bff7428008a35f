/* Collects the keys, messages and signatures of scanned columns into one batch for p2l_ed25519_verify.
 *
 * The transactions of a bundle repeat one signature over one root (docs/reference/protocol/transactions.md#bundles). A small
 * table remembers the last transaction of each root, so that the repeats take its verdicts. A repeat that the table misses is
 * verified again, which gives the same result. */

#include "allocator.h"
#include "internal.h"

#include <stdlib.h>

enum { SIGNED = P2L_SIGNED_MESSAGE, AT_ONCE = 128, RECENT_ROOTS = 1024 };

static void signed_message(uint8_t message[SIGNED], const char tag[8], const uint8_t hash[32])
{
    memcpy(message, tag, 8);
    memcpy(message + 8, hash, 32);
}

static inline size_t makers_of(const struct p2l_columns *columns)
{
    return columns->maker_signature_at > 0;
}

/* Writes the messages of these bundled transactions. Their paths are climbed together, one level in each round of the lanes. */
static void write_roots(const struct p2l_columns *columns, const size_t *indexes, size_t count, uint8_t *messages)
{
    static const uint8_t NODE_TAG[] = "p2pl.bn1";
    struct p2l_message hashed[AT_ONCE];
    uint8_t pairs[AT_ONCE][64];
    size_t some = count;
    for (size_t i = 0; i < count; i++) {
        memcpy(messages + SIGNED * indexes[i], "p2pl.bu1", 8);
        hashed[i] = (struct p2l_message){columns->ids + 32 * indexes[i], 32, messages + SIGNED * indexes[i] + 8};
    }
    for (uint32_t level = 0; some > 0; level++) {
        p2l_sha256_messages(NODE_TAG, 8, hashed, some);
        some = 0;
        for (size_t i = 0; i < count; i++) {
            const struct p2l_row *row = &columns->rows[indexes[i]];
            if (level >= row->path_hashes)
                continue;
            const uint8_t *sibling = columns->data + row->end - 32 * (row->path_hashes - level);
            uint8_t *node = messages + SIGNED * indexes[i] + 8;
            const int is_lower = memcmp(node, sibling, 32) < 0;
            memcpy(pairs[some], is_lower ? node : sibling, 32);
            memcpy(pairs[some] + 32, is_lower ? sibling : node, 32);
            hashed[some] = (struct p2l_message){pairs[some], 64, node};
            some++;
        }
    }
}

void p2l_columns_messages(const struct p2l_columns *columns, uint8_t *messages)
{
    size_t bundled[AT_ONCE], count = 0;
    for (size_t i = 0; i < columns->count; i++) {
        if (columns->rows[i].path_hashes == 0)
            signed_message(messages + SIGNED * i, "p2pl.ts1", columns->ids + 32 * i);
        else
            bundled[count++] = i;
        if (count == AT_ONCE || (count > 0 && i + 1 == columns->count)) {
            write_roots(columns, bundled, count, messages);
            count = 0;
        }
    }
}

/* The arguments of p2l_ed25519_verify. */
struct batch {
    uint8_t *public_keys, *signatures;
    struct p2l_span *messages;
    size_t count;
};

/* Adds signatures of one message, and returns the position of the first. */
static size_t batch_add(struct batch *batch, const uint8_t *public_keys, const uint8_t *signatures, size_t count,
                        const uint8_t *message)
{
    const size_t first = batch->count;
    memcpy(batch->public_keys + 32 * first, public_keys, 32 * count);
    memcpy(batch->signatures + 64 * first, signatures, 64 * count);
    for (size_t i = 0; i < count; i++)
        batch->messages[batch->count++] = (struct p2l_span){message, SIGNED};
    return first;
}

/* Whether the batch has these signatures of this message from `first` on. */
static int batch_has(const struct batch *batch, size_t first, const uint8_t *public_keys, const uint8_t *signatures, size_t count,
                     const uint8_t *message)
{
    if (first + count > batch->count)
        return 0;
    for (size_t i = first; i < first + count; i++)
        if (memcmp(batch->messages[i].data, message, SIGNED) != 0)
            return 0;
    return memcmp(batch->public_keys + 32 * first, public_keys, 32 * count) == 0 &&
           memcmp(batch->signatures + 64 * first, signatures, 64 * count) == 0;
}

/* Fills the batch. `firsts` gets the position of the first signature of each maker and transaction, like `messages`. */
static void batch_fill(struct batch *batch, const struct p2l_columns *const *all, size_t number, uint8_t *messages, size_t *firsts)
{
    uint32_t recent[RECENT_ROOTS] = {0};
    for (size_t i = 0; i < number; i++) {
        const struct p2l_columns *columns = all[i];
        if (makers_of(columns)) {
            signed_message(messages, "p2pl.bs1", columns->digest);
            *firsts++ = batch_add(batch, columns->data + columns->maker_at, columns->data + columns->maker_signature_at, 1, messages);
            messages += SIGNED;
        }
        p2l_columns_messages(columns, messages);
        for (size_t j = 0; j < columns->count; j++, messages += SIGNED) {
            const struct p2l_row *row = &columns->rows[j];
            const uint8_t *public_keys = columns->public_keys + 32 * (size_t)row->first_signature;
            const uint8_t *signatures = columns->signatures + 64 * (size_t)row->first_signature;
            uint32_t *known = &recent[p2l_load32(messages + 8) % RECENT_ROOTS];
            if (row->path_hashes > 0 && batch_has(batch, *known, public_keys, signatures, row->signature_count, messages)) {
                *firsts++ = *known;
                continue;
            }
            if (row->path_hashes > 0)
                *known = (uint32_t)batch->count;
            *firsts++ = batch_add(batch, public_keys, signatures, row->signature_count, messages);
        }
    }
}

/* Writes the flags of one columns, and returns their end. */
static uint8_t *write_flags(const struct p2l_columns *columns, const uint8_t *verdicts, const size_t *firsts, uint8_t *flags)
{
    if (makers_of(columns))
        *flags++ = verdicts[*firsts++];
    uint8_t *of_transactions = flags + columns->signature_count;
    for (size_t j = 0; j < columns->count; j++) {
        const struct p2l_row *row = &columns->rows[j];
        of_transactions[j] = 1;
        for (uint32_t k = 0; k < row->signature_count; k++) {
            flags[row->first_signature + k] = verdicts[firsts[j] + k];
            of_transactions[j] &= verdicts[firsts[j] + k];
        }
    }
    return of_transactions + columns->count;
}

int p2l_columns_verify(const struct p2l_columns *const *all, size_t number, uint8_t *flags)
{
    size_t count = 0, message_count = 0, at = 0;
    for (size_t i = 0; i < number; i++) {
        count += makers_of(all[i]) + all[i]->signature_count;
        message_count += makers_of(all[i]) + all[i]->count;
    }
    struct batch batch = {p2l_allocate(32 * count + 1), p2l_allocate(64 * count + 1),
                          p2l_allocate(count * sizeof *batch.messages + 1), 0};
    uint8_t *messages = p2l_allocate(SIGNED * message_count + 1), *verdicts = p2l_allocate(count + 1);
    size_t *firsts = p2l_allocate(message_count * sizeof *firsts + 1);
    int status = P2L_NO_MEMORY;

    if (batch.public_keys != nullptr && batch.signatures != nullptr && batch.messages != nullptr && messages != nullptr && verdicts != nullptr &&
        firsts != nullptr) {
        batch_fill(&batch, all, number, messages, firsts);
        status = p2l_ed25519_verify(batch.public_keys, batch.signatures, batch.messages, batch.count, verdicts);
    }
    for (size_t i = 0; status == P2L_OK && i < number; i++) {
        flags = write_flags(all[i], verdicts, firsts + at, flags);
        at += makers_of(all[i]) + all[i]->count;
    }
    free(batch.public_keys);
    free(batch.signatures);
    free(batch.messages);
    free(messages);
    free(verdicts);
    free(firsts);
    return status;
}
