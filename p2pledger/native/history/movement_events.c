/* The events of transfers and of the movements of instructions, with their business causes; see events.h. */

#include "history/events.h"

#include "market/conditions.h"
#include "market/instructions.h"
#include "market/trade_keys.h"

enum { MAX_LEGS = 16, MAX_SIDES = 2 + P2L_LINKS_MAX / 32 };

/* Legs that settle together. Parties are numbered, so that sets of them are bits. */
struct deal {
    int count, party_count;
    const uint8_t *parties[2 * MAX_LEGS + 1];
    struct p2l_leg legs[MAX_LEGS];
    const char *causes[MAX_LEGS][2]; /* for the deliverer and the receiver */
    uint32_t fees;
};

static inline int is_same(const uint8_t *one, const uint8_t *other)
{
    return memcmp(one, other, 32) == 0;
}

/* holder_of in conditions/parties.py. nullptr if the row cannot be read. */
static const uint8_t *party_of(const struct p2l_state *state, const uint8_t account[32])
{
    struct p2l_span row;
    struct p2l_reader reader;
    const uint8_t *owner;
    uint64_t fields, version;
    if (!p2l_state_get(state, OWNERS, account, &row))
        return account;
    reader = p2l_reader_over(row);
    return p2l_read_array(&reader, &fields) && p2l_read_uint(&reader, &version) && p2l_read_bytes(&reader, 32, &owner) ? owner : nullptr;
}

/* The bit of an account's party; 0 if it cannot be read. */
static uint64_t party_bit(struct deal *deal, const struct p2l_state *state, const uint8_t account[32])
{
    const uint8_t *party = party_of(state, account);
    int at = 0;
    if (party == nullptr)
        return 0;
    if (party != account && p2l_customer_of(state, account) != nullptr)
        party = account;
    while (at < deal->party_count && !is_same(deal->parties[at], party))
        at++;
    if (at == deal->party_count)
        deal->parties[deal->party_count++] = party;
    return UINT64_C(1) << at;
}

/* ExecutedBlock._causes_of in reading/causes.py. `venue` may be nullptr. Unless the legs are known to have labels, or
 * one is a charge, the fees are inferred. 0 if a row cannot be read. */
static int classify(struct deal *deal, const struct p2l_state *state, const uint8_t *venue, int has_labels)
{
    const int count = deal->count;
    uint64_t deliverer[MAX_LEGS], receiver[MAX_LEGS], deliverers = 0, traders = 0, of_venue = 0;
    uint64_t giving[2] = {0}, taking[2] = {0}; /* securities and money, without fees and internal transfers */
    int pays[MAX_LEGS];
    deal->party_count = 0;
    deal->fees = 0;
    if (venue != nullptr && (of_venue = party_bit(deal, state, venue)) == 0)
        return 0;
    for (int i = 0; i < count; i++) {
        deliverer[i] = party_bit(deal, state, deal->legs[i].deliverer);
        receiver[i] = party_bit(deal, state, deal->legs[i].receiver);
        if (deliverer[i] == 0 || receiver[i] == 0 || (pays[i] = p2l_is_money(state, deal->legs[i].asset)) < 0)
            return 0;
        deliverers |= deliverer[i];
        has_labels |= deal->legs[i].is_charge;
    }
    for (int i = 0; i < count; i++)
        traders |= receiver[i] & deliverers ? deliverer[i] : 0;
    for (int i = 0; i < count; i++) {
        int is_fee = pays[i] && deliverer[i] != receiver[i] &&
                     ((deliverer[i] | receiver[i]) & of_venue || (deliverer[i] & traders && !(receiver[i] & deliverers)));
        for (int other = 0; is_fee && other < count; other++)
            is_fee = pays[other] || receiver[other] != deliverer[i] || deliverer[other] != receiver[i];
        if (has_labels ? deal->legs[i].is_charge && deliverer[i] != receiver[i] : is_fee) {
            deal->fees |= UINT32_C(1) << i;
        } else if (deliverer[i] != receiver[i]) {
            giving[pays[i]] |= deliverer[i];
            taking[pays[i]] |= receiver[i];
        }
    }
    for (int i = 0; i < count; i++) {
        const char **causes = deal->causes[i];
        const uint8_t *returned = deal->legs[i].asset;
        for (int other = 0; other < count; other++)
            if (!(deal->fees >> other & 1) && deliverer[other] == receiver[i] && receiver[other] == deliverer[i])
                returned = deal->legs[other].asset;
        if (deliverer[i] == receiver[i]) {
            causes[0] = causes[1] = "internal_transfer";
        } else if (deal->fees >> i & 1) {
            causes[0] = causes[1] = "fee";
        } else if (deliverer[i] & taking[!pays[i]] || receiver[i] & giving[!pays[i]]) {
            causes[pays[i]] = "trade_sale";
            causes[!pays[i]] = "trade_purchase";
        } else if (memcmp(returned, deal->legs[i].asset, 16) != 0) {
            causes[0] = causes[1] = "exchange";
        } else {
            causes[0] = pays[i] ? "cash_transfer" : "free_delivery";
            causes[1] = pays[i] ? "cash_transfer" : "free_receipt";
        }
    }
    return 1;
}

/* Transfers ----------------------------------------------------------------------------------------------------- */

static void add_transfer_cause(struct p2l_event *event, const char *cause, struct p2l_span payment_reference)
{
    if (payment_reference.size == 0) {
        p2l_event_text(event, p2l_word(cause));
        return;
    }
    p2l_event_byte(event, 0x95);
    p2l_event_text(event, p2l_word(cause));
    p2l_event_text(event, p2l_word(""));
    p2l_event_text(event, payment_reference);
    p2l_event_bytes(event, nullptr, 0); /* no subject */
    p2l_event_byte(event, 0xc0);     /* the counterparty is the other account */
}

/* The moves of one transaction. Its transfers are explained together, or all are left. */
static void add_transfers(struct p2l_events *events, struct p2l_move *moves, size_t count)
{
    struct p2l_move *transfers[MAX_LEGS];
    struct p2l_event event;
    struct deal deal;
    deal.count = 0;
    for (struct p2l_move *move = moves; move < moves + count; move++)
        if (move->operation == TRANSFER) {
            if (deal.count == MAX_LEGS || move->reported != nullptr || p2l_move_stays(move))
                return;
            deal.legs[deal.count] = (struct p2l_leg){.deliverer = move->source, .receiver = move->target, .asset = move->asset};
            transfers[deal.count++] = move;
        }
    if (!classify(&deal, events->after, nullptr, 0))
        return;
    for (int i = 0; i < deal.count; i++) {
        p2l_move_begin(&event, transfers[i]);
        add_transfer_cause(&event, deal.causes[i][0], transfers[i]->payment_reference);
        add_transfer_cause(&event, deal.causes[i][1], transfers[i]->payment_reference);
        p2l_move_end(events, &event, transfers[i]);
    }
}

/* Instructions (settlement/views/causes.py) --------------------------------------------------------------------- */

struct terms {
    const uint8_t *id;
    int is_ordinary, side_count;
    int has_own_references;                  /* from rules version 10 on */
    struct p2l_instruction sides[MAX_SIDES]; /* the principal, its pair and its links */
    struct p2l_span names[MAX_SIDES];        /* InstructionRow.name */
    struct deal deal;
};

static int is_same_firm(const struct p2l_state *state, const uint8_t one[32], const uint8_t other[32])
{
    const uint8_t *firm = party_of(state, one), *other_firm = party_of(state, other);
    return firm != nullptr && other_firm != nullptr && is_same(firm, other_firm);
}

static int is_noted(struct p2l_span noted, const uint8_t id[32])
{
    for (size_t low = 0, high = noted.size / 32; low < high;) {
        const size_t middle = (low + high) / 2;
        const int order = memcmp(noted.data + 32 * middle, id, 32);
        if (order == 0)
            return 1;
        order < 0 ? (low = middle + 1) : (high = middle);
    }
    return 0;
}

/* NUMBERED in settlement/views/successors.py. */
static int ends_in_number(struct p2l_span reference)
{
    size_t at = reference.size;
    while (at > 0 && reference.data[at - 1] >= '0' && reference.data[at - 1] <= '9')
        at--;
    return at > 0 && at < reference.size && reference.data[at - 1] == '/';
}

static int read_side(struct terms *terms, const struct p2l_state *state, const uint8_t id[32])
{
    struct p2l_instruction *side = &terms->sides[terms->side_count];
    struct p2l_span *name = &terms->names[terms->side_count++];
    return p2l_instruction_read(state, id, side) && p2l_reference_of(side, name) && !(name->size > 9 && name->data[8] == '/');
}

/* Whether a fee has the accounts and the money of a price. Only the order of their movements tells them apart. */
static int has_fee_like_price(const struct deal *deal)
{
    for (int i = 0; deal->fees != 0 && i < deal->count; i++)
        for (int other = 0; other < i; other++) {
            const struct p2l_leg *leg = &deal->legs[i], *earlier = &deal->legs[other];
            if ((deal->fees >> i & 1) != (deal->fees >> other & 1) && is_same(leg->deliverer, earlier->deliverer) &&
                is_same(leg->receiver, earlier->receiver) && memcmp(leg->asset, earlier->asset, 16) == 0)
                return 1;
        }
    return 0;
}

/* 0 for an instruction that may be a part, an allocation or a novated side, since its original decides; and for one
 * with a fee like its price. */
static int read_terms(struct terms *terms, const struct p2l_events *events)
{
    const struct p2l_instruction *row = &terms->sides[0];
    terms->side_count = 0;
    if (is_noted(events->noted, terms->id) || !read_side(terms, events->after, terms->id) ||
        (row->has_pair ? !read_side(terms, events->after, row->pair) : row->counterparty != nullptr))
        return 0;
    if (terms->has_own_references) {
        if (row->own_reference_size == 0 && ends_in_number(terms->names[0]))
            return 0;
        for (size_t at = 0; at < row->links_size; at += 32)
            if (!read_side(terms, events->after, row->links + at))
                return 0;
    }
    terms->deal.count = p2l_legs_of(events->after, terms->id, terms->deal.legs, MAX_LEGS);
    return terms->deal.count > 0 &&
           classify(&terms->deal, events->after, row->origin == ORIGIN_VENUE ? row->by : nullptr, p2l_has_defined_price(events->after, row)) &&
           !has_fee_like_price(&terms->deal);
}

/* former_reference in settlement/views/firm_sides.py. */
static struct p2l_span former_reference(const struct terms *terms, const struct p2l_state *state, const uint8_t account[32])
{
    for (int i = 0; i < 2; i++)
        if (!terms->sides[0].has_pair || is_same(terms->sides[i].by, account))
            return terms->names[i];
    for (int i = 0; i < 2; i++)
        if (is_same_firm(state, terms->sides[i].by, account))
            return terms->names[i];
    return p2l_word("");
}

static struct p2l_span common_reference(const struct terms *terms)
{
    for (int i = 0; i <= terms->sides[0].has_pair; i++)
        if (terms->names[i].data != terms->sides[i].own_reference) /* a name is the own reference only if there is no other */
            return terms->names[i];
    return p2l_word("");
}

/* own_trade and _side_in in settlement/views/firm_sides.py, for a trade that is no piece. */
static struct p2l_span own_reference(const struct terms *terms, const struct p2l_state *state, const uint8_t account[32])
{
    const struct p2l_instruction *best = nullptr;
    int best_rank = -1;
    if (terms->side_count == 1 && terms->sides[0].own_reference_size == 0)
        return terms->names[0];
    for (const struct p2l_instruction *side = terms->sides; side < terms->sides + terms->side_count; side++) {
        const int is_sender = is_same(side->by, account), rank = 2 * (side->own_reference_size > 0) + is_sender;
        const int is_named = side->counterparty != nullptr && is_same(side->counterparty, account);
        if (rank > best_rank && (is_sender || (!is_named && is_same_firm(state, side->by, account)))) {
            best = side;
            best_rank = rank;
        }
    }
    if (best == nullptr)
        return common_reference(terms);
    return best->own_reference_size > 0 ? (struct p2l_span){best->own_reference, best->own_reference_size}
                                        : terms->names[best - terms->sides];
}

/* Adds an account's cause, with _references of settlement/views/causes.py. */
static void add_trade_cause(struct p2l_event *event, const struct terms *terms, const struct p2l_state *state, const char *cause,
                            const uint8_t account[32], const struct p2l_span *counterparty)
{
    static const char prefix[] = "trade ";
    uint8_t text[sizeof prefix + P2L_CAUSE_TEXT_MAX];
    struct p2l_span reference, detail = {text, 0};
    if (terms->has_own_references) {
        const struct p2l_span common = common_reference(terms);
        reference = own_reference(terms, state, account);
        if (common.size > 0 && (common.size != reference.size || memcmp(common.data, reference.data, common.size) != 0)) {
            memcpy(text, prefix, sizeof prefix - 1);
            memcpy(text + sizeof prefix - 1, common.data, common.size);
            detail.size = sizeof prefix - 1 + common.size;
        }
    } else {
        reference = former_reference(terms, state, account);
    }
    p2l_event_cause(event, cause, reference, detail, nullptr, counterparty);
}

/* The one receiver of an account's units of an asset, leaving out fees if there is more. Empty if there are several. */
static struct p2l_span receiver_of(const struct deal *deal, const struct p2l_move *move)
{
    for (uint32_t is_fee = 0; is_fee < 2; is_fee++) {
        const uint8_t *found = nullptr;
        for (int i = 0; i < deal->count; i++) {
            const struct p2l_leg *leg = &deal->legs[i];
            if ((deal->fees >> i & 1) != is_fee || !is_same(leg->deliverer, move->source) ||
                memcmp(leg->asset, move->asset, 16) != 0)
                continue;
            if (found != nullptr && !is_same(found, leg->receiver))
                return p2l_word("");
            found = leg->receiver;
        }
        if (found != nullptr)
            return (struct p2l_span){found, 32};
    }
    return p2l_word("");
}

static void add_settlement(struct p2l_events *events, struct terms *terms, struct p2l_move *move)
{
    const struct deal *deal = &terms->deal;
    struct p2l_event event;
    int at = 0;
    if (terms->id == nullptr || !is_same(terms->id, move->reference)) {
        terms->id = move->reference;
        terms->is_ordinary = read_terms(terms, events);
    }
    if (!terms->is_ordinary)
        return;
    p2l_move_begin(&event, move);
    if (move->came == BUCKET_SETTLING) {
        const struct p2l_span receiver = receiver_of(deal, move);
        add_trade_cause(&event, terms, events->after, "settlement_reservation", move->source, &receiver);
    } else {
        while (at < deal->count &&
               !(is_same(deal->legs[at].deliverer, move->source) && is_same(deal->legs[at].receiver, move->target) &&
                 memcmp(deal->legs[at].asset, move->asset, 16) == 0))
            at++;
        /* Another amount than the price is an added charge between the same accounts. */
        if (at == deal->count || (!(deal->fees >> at & 1) && move->amount != deal->legs[at].amount))
            return;
        add_trade_cause(&event, terms, events->after, deal->causes[at][0], move->source, nullptr);
        add_trade_cause(&event, terms, events->after, deal->causes[at][1], move->target, nullptr);
    }
    p2l_move_end(events, &event, move);
}

/* Returns the first move whose instruction it has not loaded. */
static size_t load_ahead(const struct p2l_events *events, size_t at)
{
    const uint8_t *ids[P2L_AHEAD];
    size_t count = 0;
    for (; at < events->move_count && count < P2L_AHEAD; at++)
        if (events->moves[at].came == BUCKET_SETTLING && (count == 0 || !is_same(ids[count - 1], events->moves[at].reference)))
            ids[count++] = events->moves[at].reference;
    p2l_load_ahead(events->after, INSTRUCTIONS, ids, count, 32, 0);
    p2l_load_ahead(events->after, LEGS, ids, count, 35, 1);
    return at;
}

void p2l_movement_events(struct p2l_events *events)
{
    struct p2l_move *moves = events->moves;
    struct p2l_event event;
    struct terms terms;
    terms.id = nullptr;
    terms.has_own_references = p2l_price_height(events->after) > 0;
    for (size_t i = 0, first = 0, loaded = 0; i < events->move_count; i++) {
        struct p2l_move *move = &moves[i];
        if (p2l_move_stays(move) ? move->left == BUCKET_FREE && move->came == BUCKET_SETTLING
                                 : move->left == BUCKET_SETTLING && move->came == BUCKET_FREE) {
            if (i >= loaded)
                loaded = load_ahead(events, i);
            add_settlement(events, &terms, move);
        } else if (move->source == nullptr || move->target == nullptr) { /* only a crossing */
            p2l_move_begin(&event, move);
            p2l_event_text(&event, p2l_word("register_transfer"));
            p2l_move_end(events, &event, move);
        }
        if (i + 1 == events->move_count || moves[i + 1].number != move->number) {
            add_transfers(events, moves + first, i + 1 - first);
            first = i + 1;
        }
    }
}
