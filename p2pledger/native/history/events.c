/* Encodes events, and writes them to the journal with their postings; see events.h. */

#include "history/events.h"

#include "market/instructions.h"

void p2l_event_bytes(struct p2l_event *event, const uint8_t *bytes, size_t size)
{
    p2l_event_byte(event, 0xc4);
    p2l_event_byte(event, bytes != nullptr ? (uint8_t)size : 0);
    if (bytes != nullptr) {
        memcpy(event->data + event->size, bytes, size);
        event->size += size;
    }
}

void p2l_event_text(struct p2l_event *event, struct p2l_span text)
{
    if (text.size >= 32)
        p2l_event_byte(event, 0xd9);
    p2l_event_byte(event, (uint8_t)(text.size >= 32 ? text.size : 0xa0 | text.size));
    memcpy(event->data + event->size, text.data, text.size);
    event->size += text.size;
}

uint32_t p2l_events_add(struct p2l_events *events, const struct p2l_event *event)
{
    const uint32_t offset = (uint32_t)events->journal.size;
    uint8_t size[4];
    p2l_store32(size, (uint32_t)event->size);
    p2l_out_put(&events->journal, size, sizeof size);
    p2l_out_put(&events->journal, event->data, event->size);
    return offset;
}

static void post(struct p2l_events *events, uint8_t posting[P2L_POSTING], size_t key_size, uint32_t number,
                 uint32_t sequence, uint32_t offset)
{
    posting[P2L_POSTING_KEY] = (uint8_t)key_size;
    p2l_store32(posting + P2L_POSTING - 12, number);
    p2l_store32(posting + P2L_POSTING - 8, sequence);
    p2l_store32(posting + P2L_POSTING - 4, offset);
    p2l_out_put(&events->postings, posting, P2L_POSTING);
}

void p2l_events_post_to_account(struct p2l_events *events, const uint8_t account[32], uint32_t number, uint32_t sequence,
                                uint32_t offset)
{
    uint8_t posting[P2L_POSTING] = {0};
    memcpy(posting + 1, account, 32);
    post(events, posting, 1 + 32, number, sequence, offset);
}

void p2l_events_post_to_security(struct p2l_events *events, const uint8_t asset[16], uint32_t number, uint32_t sequence,
                                 uint32_t offset)
{
    uint8_t posting[P2L_POSTING] = {2};
    if (asset[P2L_ISIN - 1] == 0)
        return;
    memcpy(posting + 1, asset, P2L_ISIN);
    post(events, posting, 1 + P2L_ISIN, number, sequence, offset);
}

void p2l_events_post_to_stream(struct p2l_events *events, char kind, const uint8_t *name, size_t size, uint32_t sequence,
                               uint32_t offset)
{
    uint8_t posting[P2L_POSTING] = {1, (uint8_t)kind};
    memcpy(posting + 2, name, size);
    post(events, posting, 2 + size, 0, sequence, offset);
}

void p2l_events_mark(struct p2l_events *events, const uint8_t mark[8], uint32_t number)
{
    uint8_t place[P2L_PLACE];
    memcpy(place, mark, 8);
    p2l_store64(place + 8, events->height << 24 | number);
    p2l_out_put(&events->marks, place, sizeof place);
}

static const char *cause_of(const struct p2l_move *move)
{
    if (move->source == nullptr || move->target == nullptr)
        return move->source == nullptr ? "arrival" : "departure";
    if (move->left == BUCKET_ESCROWED && p2l_move_stays(move))
        return "return";
    return move->left == BUCKET_SETTLING ? "settlement" : "owner";
}

static int has_two_accounts(const struct p2l_move *move)
{
    return move->source != nullptr && move->target != nullptr && !p2l_move_stays(move);
}

void p2l_move_begin(struct p2l_event *event, const struct p2l_move *move)
{
    event->size = 0;
    p2l_event_byte(event, has_two_accounts(move) ? 0x93 : 0x92);
    p2l_event_byte(event, 0x9c);
    p2l_event_number(event, move->number);
    p2l_event_byte(event, 0);
    p2l_event_bytes(event, move->asset, 16);
    p2l_event_number(event, move->amount);
    p2l_event_bytes(event, move->source, 32);
    p2l_event_byte(event, move->left);
    p2l_event_bytes(event, move->left != BUCKET_FREE ? move->reference : nullptr, 32);
    p2l_event_bytes(event, move->target, 32);
    p2l_event_byte(event, move->came);
    p2l_event_bytes(event, move->came != BUCKET_FREE ? move->reference : nullptr, 32);
    p2l_event_text(event, p2l_word(cause_of(move)));
    p2l_event_number(event, move->operation);
}

void p2l_move_end(struct p2l_events *events, const struct p2l_event *event, struct p2l_move *move)
{
    const uint32_t offset = p2l_events_add(events, event), sequence = (uint32_t)(move - events->moves);
    p2l_events_post_to_account(events, move->source != nullptr ? move->source : move->target, move->number, sequence, offset);
    if (has_two_accounts(move))
        p2l_events_post_to_account(events, move->target, move->number, sequence, offset);
    p2l_events_post_to_security(events, move->asset, move->number, sequence, offset);
    move->is_done = 1;
}

void p2l_event_cause(struct p2l_event *event, const char *cause, struct p2l_span reference, struct p2l_span detail,
                     const uint8_t *subject, const struct p2l_span *counterparty)
{
    p2l_event_byte(event, 0x95);
    p2l_event_text(event, p2l_word(cause));
    p2l_event_text(event, reference);
    p2l_event_text(event, detail);
    if (subject != nullptr)
        p2l_event_bytes(event, subject, 32);
    else
        p2l_event_byte(event, 0xc0);
    if (counterparty != nullptr)
        p2l_event_bytes(event, counterparty->data, counterparty->size);
    else
        p2l_event_byte(event, 0xc0);
}

int p2l_span_read(struct p2l_reader *reader, int is_text, size_t most, struct p2l_span *span)
{
    if (!(is_text ? p2l_read_text : p2l_read_binary)(reader, 0, most, &span->data))
        return 0;
    span->size = (size_t)(reader->data + reader->position - span->data);
    return 1;
}

int p2l_is_money(const struct p2l_state *state, const uint8_t asset[16])
{
    struct p2l_span row;
    struct p2l_reader reader;
    uint64_t flags, kind;
    if (!p2l_state_get(state, ASSETS, asset, &row))
        return 0;
    reader = p2l_reader_over(row);
    if (!p2l_read_versioned(&reader, 8) || !p2l_read_uint(&reader, &flags) || !p2l_read_uint(&reader, &kind))
        return -1;
    return kind == KIND_MONEY;
}

int p2l_reference_of(const struct p2l_instruction *row, struct p2l_span *reference)
{
    struct p2l_reader reader = p2l_reader_over(row->statement);
    if (!p2l_skip_value(&reader, 1) || !p2l_span_read(&reader, 1, P2L_CAUSE_TEXT_MAX, reference))
        return 0;
    if (reference->size == 0)
        *reference = (struct p2l_span){row->own_reference, row->own_reference_size};
    return 1;
}

void p2l_load_ahead(const struct p2l_state *state, unsigned table, const uint8_t *const *ids, size_t count, size_t at,
                    uint8_t other)
{
    uint8_t keys[2 * P2L_AHEAD][64] = {{0}};
    struct p2l_search searches[2 * P2L_AHEAD];
    const size_t total = other != 0 ? 2 * count : count;
    for (size_t i = 0; i < total; i++) {
        memcpy(keys[i], ids[i % count], 32);
        keys[i][at] = i < count ? 0 : other;
        searches[i].key = keys[i];
    }
    p2l_state_search(state, table, searches, total);
}
