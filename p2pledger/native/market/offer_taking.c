/* Acceptance of standing offers in the bulk path; see trades.h. */

#include "market/offers.h"
#include "market/trades.h"
#include "market/trade_checks.h"

enum { OFFER_MAX = 2 + 34 + 18 + 9 + 18 + 9 + 9 + 9 + 34 + 9 + 9 };

/* As it stands in OFFERS. Amounts are those of one lot. */
struct standing {
    struct p2l_span row, head, tail; /* before and behind the number of lots, as they are written */
    const uint8_t *by, *gives, *takes, *taker; /* taker: nullptr for whoever comes first */
    uint64_t gives_amount, takes_amount, lots, expires_ms, placed_ms;
};

static int read_standing(const struct p2l_state *state, const uint8_t *id, struct standing *offer)
{
    struct p2l_reader reader;
    uint64_t number;
    size_t at;
    if (!p2l_state_get(state, OFFERS, id, &offer->row))
        return 0;
    reader = p2l_reader_over(offer->row);
    if (!p2l_read_versioned(&reader, 11) || !p2l_read_bytes(&reader, 32, &offer->by) ||
        !p2l_read_bytes(&reader, 16, &offer->gives) || !p2l_read_uint(&reader, &offer->gives_amount) ||
        !p2l_read_bytes(&reader, 16, &offer->takes) || !p2l_read_uint(&reader, &offer->takes_amount))
        return 0;
    offer->head = (struct p2l_span){offer->row.data, reader.position};
    if (!p2l_read_uint(&reader, &offer->lots))
        return 0;
    offer->tail = (struct p2l_span){offer->row.data + reader.position, offer->row.size - reader.position};
    if (!p2l_read_uint(&reader, &offer->expires_ms))
        return 0;
    at = reader.position;
    if (!p2l_read_binary(&reader, 0, 32, &offer->taker))
        return 0;
    if (reader.position == at + 2)
        offer->taker = nullptr;
    return p2l_read_uint(&reader, &number) && p2l_read_uint(&reader, &offer->placed_ms) && reader.position == reader.end;
}

/* Binds the identifier of an ending offer to the terms of one lot, which follow the maker in its row. */
static int remember_terms(struct p2l_dealings *dealings, const uint8_t *id, const struct standing *offer)
{
    uint8_t key[P2L_ENDED_OFFER_KEY], row[2 + 18 + 9 + 18 + 9] = {0x95, 1};
    const uint8_t *terms = offer->by + 32;
    const size_t size = (size_t)(offer->head.data + offer->head.size - terms);
    if (dealings->rules_version < GATE_OFFERS_KEEP_THEIR_TERMS)
        return 1;
    if (2 + size > sizeof row || p2l_state_width(dealings->journal.state, SHARED) != sizeof key)
        return 0;
    memcpy(row + 2, terms, size);
    p2l_offer_ended_key(id, dealings->time_ms, 0, key);
    return p2l_journal_put(&dealings->journal, SHARED, key, row, 2 + size);
}

/* Writes what is left of an offer and of what it sets aside; one without lots is gone, and its expiry with it. What `offer`
 * points at is gone then. */
static int write_rest(struct p2l_journal *journal, const uint8_t *id, const struct standing *offer, const uint8_t key[80],
                      uint64_t lots, uint64_t set_aside)
{
    uint8_t row[OFFER_MAX], rest[3 + 9] = {0x93, 1, BUCKET_ESCROWED}, due[41];
    size_t size = offer->head.size;
    if (lots == 0) {
        p2l_store64(due, offer->expires_ms < UINT64_MAX ? offer->expires_ms + 1 : UINT64_MAX);
        due[8] = DUE_OFFER_EXPIRY;
        memcpy(due + 9, id, 32);
        return set_aside == 0 && p2l_journal_delete(journal, ENCUMBRANCES, key) &&
               p2l_journal_delete(journal, DUE, due) && p2l_journal_delete(journal, OFFERS, id);
    }
    if (size + 9 + offer->tail.size > sizeof row)
        return 0;
    memcpy(row, offer->head.data, size);
    size += p2l_write_uint(row + size, lots);
    memcpy(row + size, offer->tail.data, offer->tail.size);
    return p2l_journal_put(journal, ENCUMBRANCES, key, rest, 3 + p2l_write_uint(rest + 3, set_aside)) &&
           p2l_journal_put(journal, OFFERS, id, row, size + offer->tail.size);
}

/* What an offer sets aside, and the key of that row. */
static int read_set_aside(const struct p2l_state *state, const uint8_t *id, const struct standing *offer, uint8_t key[80],
                          uint64_t *amount)
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t bucket;
    memcpy(key, offer->gives, 16);
    memcpy(key + 16, offer->by, 32);
    memcpy(key + 48, id, 32);
    if (!p2l_state_get(state, ENCUMBRANCES, key, &row))
        return 0;
    reader = p2l_reader_over(row);
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &bucket) && bucket == BUCKET_ESCROWED &&
           p2l_read_uint(&reader, amount);
}

/* An optional asset, and its amount. */
static int read_stated(struct p2l_reader *reader, const uint8_t **asset, uint64_t *amount)
{
    if (!p2l_read_binary(reader, 0, 16, asset))
        return 0;
    if (reader->data + reader->position != *asset + 16)
        *asset = nullptr;
    return p2l_read_uint(reader, amount);
}

/* It skips cum_only, because the core leaves every asset that is ex to the rule in Python. */
int p2l_take_read(struct p2l_reader *reader, uint64_t field_count, struct p2l_take *operation)
{
    *operation = (struct p2l_take){0};
    return p2l_read_bytes(reader, 32, &operation->offer) && p2l_read_bytes(reader, 32, &operation->by) &&
           p2l_read_uint(reader, &operation->lots) &&
           (field_count == 3 || (read_stated(reader, &operation->pays, &operation->pays_amount) &&
                                 read_stated(reader, &operation->gets, &operation->gets_amount))) &&
           (field_count < 8 || p2l_skip_value(reader, 0));
}

/* Whether the taker states no terms, or exactly these. */
static int is_as_expected(const struct p2l_take *take, const struct standing *offer, uint64_t price, uint64_t given)
{
    if (take->pays == nullptr || take->gets == nullptr)
        return take->pays == nullptr && take->gets == nullptr && take->pays_amount == 0 && take->gets_amount == 0;
    return memcmp(take->pays, offer->takes, 16) == 0 && take->pays_amount == price &&
           memcmp(take->gets, offer->gives, 16) == 0 && take->gets_amount == given;
}

static int is_plain_leg(const struct p2l_dealings *dealings, const struct p2l_take *take, const struct standing *offer,
                        const uint8_t *asset, uint64_t amount)
{
    return p2l_may_trade(dealings, TAKE_OFFER, take->by, asset, amount) &&
           p2l_may_trade(dealings, PLACE_OFFER, offer->by, asset, amount) && !p2l_is_ex_dividend(dealings, asset);
}

int p2l_take(struct p2l_dealings *dealings, const struct p2l_take *operation)
{
    const struct p2l_state *state = dealings->journal.state;
    const struct p2l_spot free_units = {BUCKET_FREE, nullptr}, escrowed = {BUCKET_ESCROWED, operation->offer};
    struct standing offer;
    uint64_t price, given, set_aside, price_over = 0, given_over = 0;
    uint8_t key[80];
    if (!read_standing(state, operation->offer, &offer) || operation->lots > offer.lots ||
        dealings->time_ms > offer.expires_ms || (offer.taker != nullptr && memcmp(offer.taker, operation->by, 32) != 0) ||
        p2l_same_party(state, operation->by, offer.by) != 0 || p2l_is_old_price(dealings, offer.takes, offer.placed_ms) ||
        !read_set_aside(state, operation->offer, &offer, key, &set_aside))
        return 0;
    price = p2l_multiply_add(offer.takes_amount, operation->lots, 0, &price_over);
    given = p2l_multiply_add(offer.gives_amount, operation->lots, 0, &given_over);
    return price_over == 0 && given_over == 0 && given <= set_aside && is_as_expected(operation, &offer, price, given) &&
           p2l_is_permitted(dealings->conditions, TAKE_OFFER, operation->by, offer.takes, price) &&
           is_plain_leg(dealings, operation, &offer, offer.gives, given) &&
           is_plain_leg(dealings, operation, &offer, offer.takes, price) &&
           p2l_books_reserve_notes(dealings->books, 2 * P2L_MOVE_NOTES) &&
           p2l_move(dealings, offer.takes, operation->by, free_units, offer.by, price, TAKE_OFFER) &&
           p2l_move(dealings, offer.gives, offer.by, escrowed, operation->by, given, TAKE_OFFER) &&
           (operation->lots < offer.lots || remember_terms(dealings, operation->offer, &offer)) &&
           write_rest(&dealings->journal, operation->offer, &offer, key, offer.lots - operation->lots, set_aside - given);
}
