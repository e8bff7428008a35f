/* Packs the instructions that a block has written into the records of their trades; see trade_records.h.
 *
 * It first gives each instruction its place, and then writes each changed record once. */

#include "allocator.h"
#include "messagepack.h"
#include "state/differences.h"
#include "state/memo.h"
#include "state/trade_cache.h"

#include <stdlib.h>

enum { PACKED_AHEAD = 32, FIELDS_BEFORE_PAIR = 21 /* of an instruction row, with its schema number */ };

/* An instruction that the block has written. */
struct change {
    uint8_t is_follower, id[32]; /* the order in which they are packed */
    uint8_t is_open, has_pair, pair[32];
    uint64_t number;                       /* of the record that had it; 0 if it is new */
    struct p2l_span row;                   /* its data is nullptr if it was deleted */
    struct p2l_cached_instruction *cached; /* nullptr if its rows stand in the tree */
    const struct p2l_member *member;       /* its legs and affirmations, once they are gathered */
};

/* A record while its members change. */
struct draft {
    uint64_t number;
    struct p2l_span stored;
    int is_changed;
    size_t count;
    struct seat {
        const uint8_t *id;
        const struct change *change; /* nullptr if the member stays as it is stored */
    } seats[P2L_MEMBERS_MAX];
};

struct packing {
    struct p2l_state *state;
    struct change *changes;
    size_t count, capacity;
    struct draft **drafts, **slots; /* in the order of their first use, and by number */
    size_t draft_count, slot_count;
    uint64_t last_number;
    struct p2l_memo memo;
    struct p2l_trade_record record;
    struct p2l_record_writer writer;
    uint8_t row[P2L_MEMBER_ROW_MAX];
};

/* Changes ------------------------------------------------------------------------------------------------------- */

static void read_pair(struct change *change)
{
    struct p2l_reader reader = p2l_reader_over(change->row);
    const uint8_t *pair;
    uint64_t count;
    uint8_t is_principal;
    if (!p2l_read_array(&reader, &count))
        return;
    for (int i = 0; i < FIELDS_BEFORE_PAIR; i++)
        if (!p2l_skip_value(&reader, 2))
            return;
    if (p2l_read_bytes(&reader, 32, &pair) && p2l_read_head(&reader, &is_principal)) {
        change->has_pair = 1;
        memcpy(change->pair, pair, 32);
        change->is_follower = is_principal == 0xc2;
    }
}

static int add_change(struct packing *packing, const uint8_t *id, uint64_t number, struct p2l_span row, int is_open)
{
    struct change *change;
    if (packing->count == packing->capacity) {
        const size_t capacity = 2 * packing->capacity + 64;
        void *memory = p2l_reallocate(packing->changes, capacity * sizeof *change);
        if (memory == nullptr)
            return 0;
        packing->changes = memory;
        packing->capacity = capacity;
    }
    change = &packing->changes[packing->count++];
    *change = (struct change){.is_open = (uint8_t)is_open, .number = number, .row = row};
    change->cached = p2l_trade_cache_find(packing->state, id);
    memcpy(change->id, id, 32);
    read_pair(change);
    return 1;
}

/* Finds the records of the open members from `first` on, together. One without a pointer is dropped. */
static void find_open_records(struct packing *packing, size_t first)
{
    struct p2l_search pointers[PACKED_AHEAD];
    size_t kept = first;
    for (; first < packing->count; first += PACKED_AHEAD) {
        const size_t count = packing->count - first < PACKED_AHEAD ? packing->count - first : PACKED_AHEAD;
        for (size_t i = 0; i < count; i++)
            pointers[i].key = packing->changes[first + i].id;
        p2l_state_search(packing->state, INSTRUCTIONS, pointers, count);
        for (size_t i = 0; i < count; i++)
            if ((packing->changes[first + i].number = p2l_pointer_number(pointers[i].value)) != 0)
                packing->changes[kept++] = packing->changes[first + i];
    }
    packing->count = kept;
}

static int add_stored_change(void *packing, struct p2l_span key, struct p2l_span was, struct p2l_span is)
{
    const uint64_t number = p2l_pointer_number(was);
    const int stays_loose = was.data != nullptr && number == 0;
    return stays_loose || p2l_pointer_number(is) != 0 || add_change(packing, key.data, number, is, 0);
}

static int list_changes(struct packing *packing, const struct p2l_state *parent)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    const struct p2l_cached_instruction *cached;
    uint8_t open_key[64];
    size_t first_open;
    if (!p2l_differences_visit(parent, packing->state, INSTRUCTIONS, add_stored_change, packing))
        return 0;
    for (size_t i = 0; (cached = p2l_trade_cache_at(packing->state, i)) != nullptr; i++)
        if (cached->residence == P2L_IN_CACHE && cached->number != 0 && !add_change(packing, cached->id, cached->number, cached->row, 1))
            return 0;
    first_open = packing->count;
    p2l_open_key((const uint8_t[32]){0}, open_key);
    p2l_cursor_open(&cursor, packing->state, AFFIRMATIONS, open_key, 32, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row))
        if (!add_change(packing, key.data + 32, 0, row, 1))
            return 0;
    find_open_records(packing, first_open);
    return 1;
}

static int compare_changes(const void *one, const void *other)
{
    const struct change *left = one, *right = other;
    return left->is_follower != right->is_follower ? left->is_follower - right->is_follower : memcmp(left->id, right->id, 32);
}

/* Loads the paths to the pointers, records and loose rows that some changes will read or write, together. */
static void prefetch_changes(const struct packing *packing, size_t first)
{
    uint8_t record_keys[PACKED_AHEAD][36], loose_keys[PACKED_AHEAD][64];
    struct p2l_search pointers[2 * PACKED_AHEAD], records[PACKED_AHEAD], loose[PACKED_AHEAD];
    size_t pointer_count = 0, record_count = 0, loose_count = 0;
    for (size_t i = first; i < packing->count && i < first + PACKED_AHEAD; i++) {
        const struct change *change = &packing->changes[i];
        if (change->has_pair && (change->number == 0 || change->is_follower))
            pointers[pointer_count++].key = change->pair;
        if (change->number != 0) {
            records[record_count].key = p2l_trade_record_key(change->number, record_keys[record_count]);
            record_count++;
        }
        if (change->row.data != nullptr && !change->is_open)
            pointers[pointer_count++].key = change->id;
        if (change->row.data != nullptr && change->cached == nullptr) {
            memset(loose_keys[loose_count], 0, sizeof *loose_keys);
            loose[loose_count].key = memcpy(loose_keys[loose_count], change->id, 32);
            loose_count++;
        }
    }
    p2l_state_search(packing->state, INSTRUCTIONS, pointers, pointer_count);
    p2l_state_prefetch(packing->state, LEGS, records, record_count);
    p2l_state_prefetch(packing->state, LEGS, loose, loose_count);
    p2l_state_prefetch(packing->state, AFFIRMATIONS, loose, loose_count);
}

/* Collects an instruction's loose legs and affirmations. 0 if a record cannot hold them. */
static int gather(const struct p2l_state *state, const uint8_t id[32], struct p2l_member *member)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    member->id = id;
    member->leg_count = member->affirmation_count = 0;
    p2l_cursor_open(&cursor, state, LEGS, id, 32, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        if (member->leg_count == P2L_MEMBER_LEGS_MAX || p2l_load32(key.data + 32) != member->leg_count || !p2l_is_piece(row))
            return 0;
        member->legs[member->leg_count++] = row;
    }
    p2l_cursor_open(&cursor, state, AFFIRMATIONS, id, 32, nullptr);
    while (p2l_cursor_next(&cursor, &key, &row)) {
        if (member->affirmation_count == P2L_MEMBER_AFFIRMATIONS_MAX || !p2l_is_piece(row))
            return 0;
        member->affirmations[member->affirmation_count++] = (struct p2l_member_affirmation){key.data + 32, row};
    }
    return 1;
}

/* Takes an instruction's rows out of the cache or the tree, and sets its `member`. If it does not fit, they are loose. */
static int take_rows(struct p2l_state *state, struct change *change)
{
    const int may_fit = change->row.data != nullptr && change->row.size <= P2L_MEMBER_ROW_MAX;
    struct p2l_member loose, *member;
    uint8_t key[64];
    uint64_t deleted;
    int found;
    if (change->cached != nullptr && may_fit) {
        change->cached->residence = P2L_NOT_WRITTEN;
        change->member = &change->cached->member;
        return change->is_open || p2l_trade_cache_keep(state, &change->row) == P2L_OK;
    }
    if (change->cached != nullptr && p2l_cached_write_back(state, change->cached) != P2L_OK)
        return 0;
    if (may_fit && gather(state, change->id, &loose)) {
        if ((change->member = member = p2l_trade_cache_allocate(state, sizeof *member)) == nullptr)
            return 0;
        p2l_member_copy(member, &loose);
        if (p2l_trade_cache_keep_member(state, member) != P2L_OK || p2l_trade_cache_keep(state, &change->row) != P2L_OK ||
            p2l_state_delete_prefix(state, LEGS, change->id, 32, &deleted) != P2L_OK ||
            p2l_state_delete_prefix(state, AFFIRMATIONS, change->id, 32, &deleted) != P2L_OK)
            return 0;
    } else if (change->is_open && p2l_state_put(state, INSTRUCTIONS, change->id, change->row.data, change->row.size) != P2L_OK) {
        return 0;
    }
    p2l_open_key(change->id, key);
    return !change->is_open || p2l_state_delete(state, AFFIRMATIONS, key, &found) == P2L_OK;
}

/* Drafts -------------------------------------------------------------------------------------------------------- */

/* A change uses at most its own record, its pair's and a new one. */
static int reserve_drafts(struct packing *packing)
{
    const size_t capacity = 3 * packing->count;
    packing->slot_count = 4;
    while (packing->slot_count <= capacity)
        packing->slot_count *= 2;
    if ((packing->drafts = p2l_allocate((capacity + packing->slot_count) * sizeof *packing->drafts)) == nullptr)
        return 0;
    packing->slots = memset(packing->drafts + capacity, 0, packing->slot_count * sizeof *packing->slots);
    return 1;
}

/* nullptr without memory. A record that does not exist has no members. */
static struct draft *load_draft(struct packing *packing, uint64_t number, int is_new)
{
    size_t at = (size_t)(number * UINT64_C(0x9e3779b97f4a7c15) >> 32) & (packing->slot_count - 1);
    struct draft *draft;
    uint8_t key[36];
    for (; packing->slots[at] != nullptr; at = (at + 1) & (packing->slot_count - 1))
        if (packing->slots[at]->number == number)
            return packing->slots[at];
    if ((draft = p2l_trade_cache_allocate(packing->state, sizeof *draft)) == nullptr)
        return nullptr;
    draft->number = number;
    draft->is_changed = 0;
    draft->count = 0;
    if (!is_new && p2l_state_get(packing->state, LEGS, p2l_trade_record_key(number, key), &draft->stored)) {
        p2l_trade_record_read(draft->stored, &packing->record);
        for (; draft->count < packing->record.count; draft->count++)
            draft->seats[draft->count] = (struct seat){packing->record.members[draft->count].id, nullptr};
    }
    return packing->drafts[packing->draft_count++] = packing->slots[at] = draft;
}

/* Whether a record had this member before the block. It then loses it. */
static int leave_draft(struct draft *draft, const uint8_t id[32])
{
    for (size_t at = 0; at < draft->count; at++)
        if (memcmp(draft->seats[at].id, id, 32) == 0) {
            memmove(draft->seats + at, draft->seats + at + 1, (--draft->count - at) * sizeof *draft->seats);
            draft->is_changed = 1;
            return 1;
        }
    return 0;
}

static void join_draft(struct draft *draft, const struct change *change)
{
    size_t at = draft->count++;
    P2L_ASSERT(draft->count <= P2L_MEMBERS_MAX);
    for (; at > 0 && memcmp(draft->seats[at - 1].id, change->id, 32) > 0; at--)
        draft->seats[at] = draft->seats[at - 1];
    draft->seats[at] = (struct seat){change->id, change};
    draft->is_changed = 1;
}

static int write_draft(struct packing *packing, const struct draft *draft)
{
    struct p2l_span row;
    uint8_t key[36];
    int found, is_read = 0;
    p2l_trade_record_key(draft->number, key);
    if (draft->count == 0)
        return p2l_state_delete(packing->state, LEGS, key, &found) == P2L_OK;
    packing->writer.size = 0;
    for (const struct seat *seat = draft->seats; seat < draft->seats + draft->count; seat++) {
        const struct p2l_member *stored;
        if (seat->change != nullptr) {
            p2l_record_writer_add(&packing->writer, seat->change->member, seat->change->row);
            continue;
        }
        if (!is_read++)
            p2l_trade_record_read(draft->stored, &packing->record);
        stored = p2l_trade_record_member(&packing->record, seat->id);
        p2l_record_writer_add(&packing->writer, stored, p2l_member_row(stored, packing->row));
    }
    row = p2l_record_writer_finish(&packing->writer);
    return p2l_state_put(packing->state, LEGS, key, row.data, row.size) == P2L_OK;
}

/* Places -------------------------------------------------------------------------------------------------------- */

static int has_stored_row(struct packing *packing, const struct draft *own, const struct change *change)
{
    struct p2l_span row;
    p2l_trade_record_read(own->stored, &packing->record);
    row = p2l_member_row(p2l_trade_record_member(&packing->record, change->id), packing->row);
    return row.size == change->row.size && memcmp(row.data, change->row.data, row.size) == 0;
}

/* The record of its pair, which it joins if there is room; or 0. A principal stays in its `own`, and so does an unchanged row. */
static uint64_t find_pairs_record(struct packing *packing, const struct change *change, const struct draft *own)
{
    struct p2l_span pointer;
    uint64_t number;
    if (!change->has_pair || (own != nullptr && !change->is_follower) ||
        !p2l_state_get(packing->state, INSTRUCTIONS, change->pair, &pointer))
        return 0;
    number = p2l_pointer_number(pointer);
    return number == change->number || (own != nullptr && has_stored_row(packing, own, change)) ? 0 : number;
}

static int place_instruction(struct packing *packing, struct change *change)
{
    struct draft *own = nullptr, *chosen = nullptr;
    uint8_t pointer[2 + 9] = {0x92, 0};
    uint64_t number;
    if (change->number != 0 && (own = load_draft(packing, change->number, 0)) == nullptr)
        return 0;
    if (own != nullptr && !leave_draft(own, change->id))
        own = nullptr;
    if (!take_rows(packing->state, change))
        return 0;
    if (change->member == nullptr)
        return 1;
    if ((number = find_pairs_record(packing, change, own)) != 0 && (chosen = load_draft(packing, number, 0)) == nullptr)
        return 0;
    if (chosen == nullptr || chosen->count == 0 || chosen->count == P2L_MEMBERS_MAX)
        chosen = own != nullptr ? own : load_draft(packing, ++packing->last_number, 1);
    if (chosen == nullptr)
        return 0;
    join_draft(chosen, change);
    return (change->is_open && chosen->number == change->number) ||
           p2l_state_put(packing->state, INSTRUCTIONS, change->id, pointer, 2 + p2l_write_uint(pointer + 2, chosen->number)) == P2L_OK;
}

static int pack_changes(struct packing *packing)
{
    int is_done = reserve_drafts(packing);
    qsort(packing->changes, packing->count, sizeof *packing->changes, compare_changes);
    p2l_state_lend_memo(packing->state, &packing->memo, UINT64_C(1) << INSTRUCTIONS);
    for (size_t i = 0; is_done && i < packing->count; i++) {
        if (i % PACKED_AHEAD == 0)
            prefetch_changes(packing, i);
        is_done = place_instruction(packing, &packing->changes[i]);
    }
    p2l_state_lend_memo(packing->state, nullptr, 0);
    for (size_t i = 0; is_done && i < packing->draft_count; i++)
        is_done = !packing->drafts[i]->is_changed || write_draft(packing, packing->drafts[i]);
    return is_done;
}

int p2l_trades_pack(struct p2l_state *state, const struct p2l_state *parent)
{
    struct packing *packing;
    uint64_t last_before;
    int is_done;
    if (!p2l_has_trade_tables(state) || !p2l_has_trade_tables(parent) ||
        !(p2l_state_differs(parent, state, INSTRUCTIONS) || p2l_state_count(state, AFFIRMATIONS) > 0 ||
          p2l_trade_cache_at(state, 0) != nullptr))
        return P2L_OK;
    if ((packing = p2l_allocate(sizeof *packing)) == nullptr)
        return P2L_NO_MEMORY;
    packing->state = state;
    packing->changes = nullptr;
    packing->drafts = nullptr;
    packing->count = packing->capacity = packing->draft_count = 0;
    packing->last_number = last_before = p2l_last_trade_number(state);
    is_done = list_changes(packing, parent) && (packing->count == 0 || pack_changes(packing)) &&
              (packing->last_number == last_before || p2l_last_trade_number_put(state, packing->last_number) == P2L_OK);
    free(packing->drafts);
    free(packing->changes);
    free(packing);
    return is_done ? p2l_trade_cache_write_back(state) : P2L_NO_MEMORY;
}
