/* The undo log for single rows; see journal.h. */

#include "state/journal.h"

#include "allocator.h"
#include "state/trade_rows.h"

#include <stdlib.h>

/* Stands behind the value that the row had. With the table OPENED, it names an instruction that was taken out of its record. */
enum { OPENED = P2L_TABLES };
struct note {
    size_t size;
    unsigned table;
    int was_there, is_cached; /* A cached row is restored through trade_rows.h, since it may be in the tree by then. */
    uint8_t key[P2L_KEY_WIDTH_MAX];
};

static int add_note(struct p2l_journal *journal, const struct note *note, const uint8_t *value)
{
    const size_t size = journal->size + note->size + sizeof *note;
    if (size > journal->capacity) {
        size_t capacity = 2 * size > 4096 ? 2 * size : 4096;
        void *memory = p2l_reallocate(journal->notes, capacity);
        if (memory == nullptr)
            return 0;
        journal->notes = memory;
        journal->capacity = capacity;
    }
    if (note->size > 0)
        memcpy(journal->notes + journal->size, value, note->size);
    memcpy(journal->notes + journal->size + note->size, note, sizeof *note);
    journal->size = size;
    return 1;
}

static int note_row(struct p2l_journal *journal, unsigned table, const uint8_t *key, struct p2l_path *path)
{
    struct note note = {.table = table};
    struct p2l_span value = {nullptr, 0};
    note.was_there = p2l_state_locate(journal->state, table, key, path, &value);
    note.size = value.size;
    memcpy(note.key, key, p2l_state_width(journal->state, table));
    return add_note(journal, &note, value.data);
}

static int note_opening(struct p2l_journal *journal, const uint8_t id[32])
{
    struct note note = {.table = OPENED};
    memcpy(note.key, id, 32);
    return add_note(journal, &note, id);
}

/* Tells of an instruction or offer that the transaction at hand writes; 0 without memory. */
static int tell(struct p2l_journal *journal, unsigned table, const uint8_t *key)
{
    struct p2l_written *written = journal->written;
    if (written == nullptr || (table != INSTRUCTIONS && table != OFFERS))
        return 1;
    if (written->size + P2L_WRITTEN > written->capacity) {
        size_t capacity = written->capacity > 0 ? 2 * written->capacity : 64 * P2L_WRITTEN;
        void *memory = p2l_reallocate(written->rows, capacity);
        if (memory == nullptr)
            return 0;
        written->rows = memory;
        written->capacity = capacity;
    }
    p2l_store32(written->rows + written->size, journal->transaction);
    written->rows[written->size + 4] = (uint8_t)table;
    memcpy(written->rows + written->size + 5, key, 32);
    written->size += P2L_WRITTEN;
    return 1;
}

static int note_cached(struct p2l_journal *journal, unsigned table, const uint8_t *key, struct p2l_span old)
{
    struct note note = {.size = old.size, .table = table, .was_there = old.data != nullptr, .is_cached = 1};
    memcpy(note.key, key, p2l_state_width(journal->state, table));
    return add_note(journal, &note, old.data);
}

/* Precedes a write, as p2l_trade_write_begin does. Returns whether the row has yet to be written to the tree. */
static int begin_write(struct p2l_journal *journal, unsigned table, const uint8_t *key, struct p2l_span value, int *is_open_row)
{
    struct p2l_trade_write write = {0};
    if (journal->status == P2L_OK && !tell(journal, table, key))
        journal->status = P2L_NO_MEMORY;
    if (journal->status == P2L_OK && p2l_is_trade_table(journal->state, table))
        journal->status = p2l_trade_write_begin(journal->state, table, key, value, &write);
    if (journal->status == P2L_OK &&
        ((write.has_opened && !note_opening(journal, key)) || (write.is_done && !note_cached(journal, table, key, write.old))))
        journal->status = P2L_NO_MEMORY;
    *is_open_row = write.is_open_row;
    return journal->status == P2L_OK && !write.is_done;
}

int p2l_journal_put(struct p2l_journal *journal, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
{
    struct p2l_path path;
    uint8_t open_key[64];
    int is_open_row;
    if (!begin_write(journal, table, key, (struct p2l_span){value, size}, &is_open_row))
        return journal->status == P2L_OK;
    if (is_open_row) {
        p2l_open_key(key, open_key);
        table = AFFIRMATIONS;
        key = open_key;
    }
    journal->status = note_row(journal, table, key, &path) ? p2l_state_put_at(journal->state, &path, value, size) : P2L_NO_MEMORY;
    return journal->status == P2L_OK;
}

static int delete_stored(struct p2l_journal *journal, unsigned table, const uint8_t *key)
{
    struct p2l_path path;
    if (journal->status == P2L_OK)
        journal->status = note_row(journal, table, key, &path) ? p2l_state_delete_at(journal->state, &path) : P2L_NO_MEMORY;
    return journal->status == P2L_OK;
}

int p2l_journal_delete(struct p2l_journal *journal, unsigned table, const uint8_t *key)
{
    uint8_t open_key[64];
    int is_open_row;
    if (!begin_write(journal, table, key, (struct p2l_span){nullptr, 0}, &is_open_row))
        return journal->status == P2L_OK;
    if (is_open_row) {
        p2l_open_key(key, open_key);
        delete_stored(journal, AFFIRMATIONS, open_key);
    }
    return delete_stored(journal, table, key);
}

void p2l_journal_keep(struct p2l_journal *journal)
{
    journal->size = 0;
    if (journal->written != nullptr)
        journal->written_before = journal->written->size;
}

void p2l_journal_take_back(struct p2l_journal *journal)
{
    if (journal->written != nullptr)
        journal->written->size = journal->written_before;
    while (journal->size > 0 && journal->status == P2L_OK) {
        struct note note;
        int found;
        P2L_ASSERT(journal->size >= sizeof note);
        memcpy(&note, journal->notes + journal->size - sizeof note, sizeof note);
        P2L_ASSERT(journal->size - sizeof note >= note.size);
        journal->size -= sizeof note + note.size;
        if (note.table == OPENED)
            journal->status = p2l_trade_rows_close(journal->state, note.key);
        else if (note.was_there)
            journal->status = (note.is_cached ? p2l_trade_row_put : p2l_state_put)(journal->state, note.table, note.key,
                                                                                   journal->notes + journal->size, note.size);
        else
            journal->status = (note.is_cached ? p2l_trade_row_delete : p2l_state_delete)(journal->state, note.table, note.key, &found);
    }
}

void p2l_journal_free(struct p2l_journal *journal)
{
    free(journal->notes);
}
