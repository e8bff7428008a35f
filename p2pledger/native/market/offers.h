/* Standing offers that the bulk path places (offers.c), as offers/rules.py does. */

#ifndef P2L_OFFERS_H
#define P2L_OFFERS_H

#include "state/books.h"
#include "messagepack.h"

/* The operation, as it stands in scanned bytes. Amounts are those of one lot. */
struct p2l_offer {
    const uint8_t *by, *salt, *gives, *takes, *taker; /* taker: nullptr for whoever comes first */
    uint64_t gives_amount, takes_amount, lots, expires_ms;
    struct p2l_span terms; /* from `gives` to `taker`: the row repeats them */
};
/* Reads the fields behind the operation's code. */
int p2l_offer_read(struct p2l_reader *reader, struct p2l_offer *offer);
void p2l_offer_id(const struct p2l_offer *offer, uint8_t id[32]);
/* What all lots give; 0 if that is nothing or too much, or if what they take is. */
uint64_t p2l_offer_given(const struct p2l_offer *offer);

/* The key in SHARED under which the terms of an ended offer stay, as in offers/ended.py. */
enum { P2L_ENDED_OFFER_KEY = 81 };
void p2l_offer_ended_key(const uint8_t id[32], uint64_t time_ms, unsigned days_before, uint8_t key[P2L_ENDED_OFFER_KEY]);
/* Whether an offer with this identifier ended today or yesterday (UTC). */
int p2l_offer_ended_recently(const struct p2l_state *state, const uint8_t id[32], uint64_t time_ms);

/* The offers of this call. One is placed if its row of the books bears its number, from 1 on. */
struct p2l_offers {
    struct p2l_placed {
        struct p2l_offer offer;
        uint32_t row;
    } *placed;
    size_t count, capacity;
};
/* Takes note of an offer; its number, or 0 without memory. */
size_t p2l_offers_add(struct p2l_offers *offers, const struct p2l_offer *offer, uint32_t row);
/* Writes the offers, what they set aside, and their expiry as scheduled tasks. */
int p2l_offers_write(const struct p2l_offers *offers, const struct p2l_books *books, struct p2l_state *state,
                     uint64_t height, uint64_t time_ms);
void p2l_offers_free(struct p2l_offers *offers);

#endif
