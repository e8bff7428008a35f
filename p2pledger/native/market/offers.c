/* Standing offers of a bulk execution: offers.h. */

#include "market/offers.h"

#include "allocator.h"

#include <stdlib.h>

int p2l_offer_read(struct p2l_reader *reader, struct p2l_offer *offer)
{
    size_t start;
    const uint8_t *taker;
    if (!p2l_read_bytes(reader, 32, &offer->by) || !p2l_read_bytes(reader, 16, &offer->salt))
        return 0;
    start = reader->position;
    if (!p2l_read_bytes(reader, 16, &offer->gives) || !p2l_read_uint(reader, &offer->gives_amount) ||
        !p2l_read_bytes(reader, 16, &offer->takes) || !p2l_read_uint(reader, &offer->takes_amount) ||
        !p2l_read_uint(reader, &offer->lots) || !p2l_read_uint(reader, &offer->expires_ms) ||
        !p2l_read_binary(reader, 0, 32, &taker))
        return 0;
    offer->taker = reader->data + reader->position > taker ? taker : nullptr;
    offer->terms = (struct p2l_span){reader->data + start, reader->position - start};
    return 1;
}

void p2l_offer_id(const struct p2l_offer *offer, uint8_t id[32])
{
    uint8_t named[1 + 32 + 16] = {PLACE_OFFER};
    memcpy(named + 1, offer->by, 32);
    memcpy(named + 33, offer->salt, 16);
    p2l_sha256_tagged("p2pl.ob1", named, sizeof named, id);
}

uint64_t p2l_offer_given(const struct p2l_offer *offer)
{
    uint64_t given_over = 0, taken_over = 0;
    uint64_t given = p2l_multiply_add(offer->gives_amount, offer->lots, 0, &given_over);
    uint64_t taken = p2l_multiply_add(offer->takes_amount, offer->lots, 0, &taken_over);
    return given_over == 0 && taken_over == 0 && taken != 0 ? given : 0;
}

void p2l_offer_ended_key(const uint8_t id[32], uint64_t time_ms, unsigned days_before, uint8_t key[P2L_ENDED_OFFER_KEY])
{
    uint64_t day = time_ms / 86400000 < UINT32_MAX ? time_ms / 86400000 : UINT32_MAX;
    memset(key, 0, P2L_ENDED_OFFER_KEY);
    key[0] = ENDED_OFFER;
    p2l_store32(key + 1, (uint32_t)(day > days_before ? day - days_before : 0));
    memcpy(key + 5, id, 32);
}

int p2l_offer_ended_recently(const struct p2l_state *state, const uint8_t id[32], uint64_t time_ms)
{
    uint8_t key[P2L_ENDED_OFFER_KEY];
    struct p2l_span row;
    if (p2l_state_width(state, SHARED) != sizeof key)
        return 0;
    for (unsigned days_before = 0; days_before < 2; days_before++) {
        p2l_offer_ended_key(id, time_ms, days_before, key);
        if (p2l_state_get(state, SHARED, key, &row))
            return 1;
    }
    return 0;
}

size_t p2l_offers_add(struct p2l_offers *offers, const struct p2l_offer *offer, uint32_t row)
{
    if (offers->count == offers->capacity) {
        size_t capacity = offers->capacity > 0 ? 2 * offers->capacity : 32;
        void *memory = p2l_reallocate(offers->placed, capacity * sizeof *offers->placed);
        if (memory == nullptr)
            return 0;
        offers->placed = memory;
        offers->capacity = capacity;
    }
    offers->placed[offers->count] = (struct p2l_placed){*offer, row};
    return ++offers->count;
}

/* The offer as it is stored: its operation's terms between who made it, and when. */
static int offer_write(const struct p2l_offer *offer, const uint8_t *id, struct p2l_state *state, uint64_t height,
                       uint64_t time_ms)
{
    uint8_t row[2 + 34 + 18 + 9 + 18 + 9 + 9 + 9 + 34 + 9 + 9] = {0x9b, 1, 0xc4, 32};
    size_t size = 4 + 32 + offer->terms.size;
    memcpy(row + 4, offer->by, 32);
    memcpy(row + 36, offer->terms.data, offer->terms.size);
    size += p2l_write_uint(row + size, height);
    size += p2l_write_uint(row + size, time_ms);
    return p2l_state_put(state, OFFERS, id, row, size);
}

/* What it sets aside of its maker's holding. */
static int encumbrance_write(const struct p2l_offer *offer, const uint8_t *id, struct p2l_state *state)
{
    uint8_t key[80], row[3 + 9] = {0x93, 1, BUCKET_ESCROWED};
    memcpy(key, offer->gives, 16);
    memcpy(key + 16, offer->by, 32);
    memcpy(key + 48, id, 32);
    return p2l_state_put(state, ENCUMBRANCES, key, row, 3 + p2l_write_uint(row + 3, p2l_offer_given(offer)));
}

/* Its expiry, as a scheduled task for the millisecond after the last one. */
static int expiry_write(const struct p2l_offer *offer, const uint8_t *id, struct p2l_state *state)
{
    static const uint8_t ROW[2] = {0x91, 1};
    uint8_t key[41];
    p2l_store64(key, offer->expires_ms < UINT64_MAX ? offer->expires_ms + 1 : UINT64_MAX);
    key[8] = DUE_OFFER_EXPIRY;
    memcpy(key + 9, id, 32);
    return p2l_state_put(state, DUE, key, ROW, sizeof ROW);
}

int p2l_offers_write(const struct p2l_offers *offers, const struct p2l_books *books, struct p2l_state *state,
                     uint64_t height, uint64_t time_ms)
{
    int status = P2L_OK;
    for (size_t i = 0; i < offers->count && status == P2L_OK; i++) {
        const struct p2l_offer *offer = &offers->placed[i].offer;
        const struct p2l_books_row *row = &books->rows[offers->placed[i].row];
        if (row->amounts[0] != i + 1) /* its transaction failed */
            continue;
        status = offer_write(offer, row->key, state, height, time_ms);
        if (status == P2L_OK)
            status = encumbrance_write(offer, row->key, state);
        if (status == P2L_OK)
            status = expiry_write(offer, row->key, state);
    }
    return status;
}

void p2l_offers_free(struct p2l_offers *offers)
{
    free(offers->placed);
}
