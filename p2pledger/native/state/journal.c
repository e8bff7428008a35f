/* The undo log for single rows; see journal.h. */

#include "state/journal.h"

#include "allocator.h"
#include "generated/numbers.h"

#include <stdlib.h>

/* Stands behind the value that the row had. */
struct note {
    size_t size;
    unsigned table;
    int was_there;
    uint8_t key[P2L_KEY_WIDTH_MAX];
};

static int note_row(struct p2l_journal *journal, unsigned table, const uint8_t *key, struct p2l_path *path)
{
    struct note note = {.table = table};
    struct p2l_span value;
    size_t size;
    note.was_there = p2l_state_locate(journal->state, table, key, path, &value);
    note.size = note.was_there ? value.size : 0;
    memcpy(note.key, key, p2l_state_width(journal->state, table));
    size = journal->size + note.size + sizeof note;
    if (size > journal->capacity) {
        size_t capacity = 2 * size > 4096 ? 2 * size : 4096;
        void *memory = p2l_reallocate(journal->notes, capacity);
        if (memory == NULL)
            return 0;
        journal->notes = memory;
        journal->capacity = capacity;
    }
    if (note.size > 0)
        memcpy(journal->notes + journal->size, value.data, note.size);
    memcpy(journal->notes + journal->size + note.size, &note, sizeof note);
    journal->size = size;
    return 1;
}

/* Tells of an instruction or offer that the transaction at hand writes; 0 without memory. */
static int tell(struct p2l_journal *journal, unsigned table, const uint8_t *key)
{
    struct p2l_written *written = journal->written;
    if (written == NULL || (table != INSTRUCTIONS && table != OFFERS))
        return 1;
    if (written->size + P2L_WRITTEN > written->capacity) {
        size_t capacity = written->capacity > 0 ? 2 * written->capacity : 64 * P2L_WRITTEN;
        void *memory = p2l_reallocate(written->rows, capacity);
        if (memory == NULL)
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

int p2l_journal_put(struct p2l_journal *journal, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
{
    struct p2l_path path;
    if (journal->status == P2L_OK)
        journal->status = tell(journal, table, key) && note_row(journal, table, key, &path)
                              ? p2l_state_put_at(journal->state, &path, value, size)
                              : P2L_NO_MEMORY;
    return journal->status == P2L_OK;
}

int p2l_journal_delete(struct p2l_journal *journal, unsigned table, const uint8_t *key)
{
    struct p2l_path path;
    if (journal->status == P2L_OK)
        journal->status = tell(journal, table, key) && note_row(journal, table, key, &path)
                              ? p2l_state_delete_at(journal->state, &path)
                              : P2L_NO_MEMORY;
    return journal->status == P2L_OK;
}

void p2l_journal_keep(struct p2l_journal *journal)
{
    journal->size = 0;
    if (journal->written != NULL)
        journal->written_before = journal->written->size;
}

void p2l_journal_take_back(struct p2l_journal *journal)
{
    if (journal->written != NULL)
        journal->written->size = journal->written_before;
    while (journal->size > 0 && journal->status == P2L_OK) {
        struct note note;
        int found;
        P2L_ASSERT(journal->size >= sizeof note);
        memcpy(&note, journal->notes + journal->size - sizeof note, sizeof note);
        P2L_ASSERT(journal->size - sizeof note >= note.size);
        journal->size -= sizeof note + note.size;
        journal->status = note.was_there ? p2l_state_put(journal->state, note.table, note.key,
                                                         journal->notes + journal->size, note.size)
                                         : p2l_state_delete(journal->state, note.table, note.key, &found);
    }
}

void p2l_journal_free(struct p2l_journal *journal)
{
    free(journal->notes);
}
