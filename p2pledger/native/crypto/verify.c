/* Collects the keys, messages and signatures of scanned columns into one batch for p2l_ed25519_verify. */

#include "allocator.h"
#include "internal.h"

#include <stdlib.h>

enum { SIGNED = 8 + 32 }; /* a tag and the hash of what is signed (docs/reference/protocol/encoding.md) */

static void signed_message(uint8_t message[SIGNED], const char tag[8], const uint8_t hash[32])
{
    memcpy(message, tag, 8);
    memcpy(message + 8, hash, 32);
}

static inline size_t makers_of(const struct p2l_columns *columns)
{
    return columns->maker_signature_at > 0;
}

int p2l_columns_verify(const struct p2l_columns *const *all, size_t number, uint8_t *flags)
{
    size_t count = 0, message_count = 0, at = 0;
    for (size_t i = 0; i < number; i++) {
        count += makers_of(all[i]) + all[i]->signature_count;
        message_count += makers_of(all[i]) + all[i]->count;
    }
    uint8_t *public_keys = p2l_allocate(32 * count + 1), *signatures = p2l_allocate(64 * count + 1);
    uint8_t *messages = p2l_allocate(SIGNED * message_count + 1), *verdicts = p2l_allocate(count + 1);
    struct p2l_span *spans = p2l_allocate(count * sizeof *spans + 1);
    int status = P2L_NO_MEMORY;

    if (public_keys != NULL && signatures != NULL && messages != NULL && verdicts != NULL && spans != NULL) {
        uint8_t *message = messages;
        for (size_t i = 0; i < number; i++) {
            const struct p2l_columns *columns = all[i];
            if (makers_of(columns)) {
                memcpy(public_keys + 32 * at, columns->data + columns->maker_at, 32);
                memcpy(signatures + 64 * at, columns->data + columns->maker_signature_at, 64);
                signed_message(message, "p2pl.bs1", columns->digest);
                spans[at++] = (struct p2l_span){message, SIGNED};
                message += SIGNED;
            }
            if (columns->signature_count > 0) {
                memcpy(public_keys + 32 * at, columns->public_keys, 32 * columns->signature_count);
                memcpy(signatures + 64 * at, columns->signatures, 64 * columns->signature_count);
            }
            for (size_t j = 0; j < columns->count; j++, message += SIGNED) {
                signed_message(message, "p2pl.ts1", columns->ids + 32 * j);
                for (uint32_t k = 0; k < columns->rows[j].signature_count; k++)
                    spans[at++] = (struct p2l_span){message, SIGNED};
            }
        }
        status = p2l_ed25519_verify(public_keys, signatures, spans, count, verdicts);
    }
    at = 0;
    for (size_t i = 0; status == P2L_OK && i < number; i++) {
        const struct p2l_columns *columns = all[i];
        const size_t makers = makers_of(columns), own = makers + columns->signature_count;
        const uint8_t *of_transactions = verdicts + at + makers;
        memcpy(flags, verdicts + at, own);
        flags += own;
        for (size_t j = 0; j < columns->count; j++, flags++) {
            const struct p2l_row *row = &columns->rows[j];
            *flags = 1;
            for (uint32_t k = 0; k < row->signature_count; k++)
                *flags &= of_transactions[row->first_signature + k];
        }
        at += own;
    }
    free(public_keys);
    free(signatures);
    free(messages);
    free(verdicts);
    free(spans);
    return status;
}
