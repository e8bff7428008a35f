/* The write-back cache of a bulk execution, called its books (books.c): every row that was read, with its amounts after the
 * transactions so far, and the new rows of REPLAY. All are written to the tree at the end, in one batch and once each. */

#ifndef P2L_BOOKS_H
#define P2L_BOOKS_H

#include "internal.h"
#include "generated/numbers.h"

/* A row of HOLDINGS (free, locked), HOLDER_SUMS (amount, promised), LOCKS or NATIVE (one amount, and 0). Of an offer: the
 * number of its terms among those placed by this call, from 1 on, or 0. */
struct p2l_books_row {
    uint64_t amounts[2];
    uint64_t print;      /* of the key: most misses are found without comparing it */
    struct p2l_span value; /* in the tree */
    uint8_t table;
    uint8_t read;    /* whether the amounts have been read from the value */
    uint8_t changed; /* by a transaction that succeeded */
    uint8_t key[80];
};

/* Secret words for the prints of keys, as many as the longest key has. They are drawn for each call, so that nobody can
 * choose keys that meet in one slot; they decide where a row is looked for, never what is found. */
enum { P2L_SECRET_WORDS = 10 };

/* What a row was before the transaction at hand changed it. */
struct p2l_note {
    uint32_t row;
    uint64_t amounts[2];
};

/* The rows, found by their keys: slots hold 1 + the number of a row, or 0. */
struct p2l_books {
    const uint64_t *secret;
    struct p2l_books_row *rows;
    size_t count, capacity, counts[OFFERS + 1]; /* counts: of each table */
    uint32_t *slots;
    size_t slot_count; /* a power of two, at least twice the capacity */
    struct p2l_note *notes;
    size_t note_count, note_capacity;
};

/* The rows of REPLAY that this call makes, found by the ids in their keys as the books' rows are by theirs. */
struct p2l_memory {
    const uint64_t *secret;
    struct p2l_remembered {
        uint8_t key[40], value[2 + 9 + 3 + 3], size; /* reasons and operations have 16 bits (Limits); size 0: written */
    } *rows;
    size_t count, capacity;
    uint32_t *slots;
    size_t slot_count; /* a power of two, at least twice the capacity */
};

/* Two words of the key at a time, each hidden by one of the secret, are multiplied, and the products added up. */
static inline uint64_t p2l_key_print(const uint64_t secret[P2L_SECRET_WORDS], const uint8_t *key, size_t width)
{
    uint64_t low = width, high = 0;
    for (size_t i = 0; i < width / 8; i += 2) {
        uint64_t words[2];
        memcpy(words, key + 8 * i, sizeof words);
        low = p2l_multiply_add(words[0] ^ secret[i], words[1] ^ secret[i + 1], low, &high);
    }
    return low ^ high;
}

/* Room for so many more rows; 0 without memory. Rows may move by it, and only by it. */
int p2l_books_reserve(struct p2l_books *books, size_t more);
/* The number of the row of a holding (asset, account), a lock (asset, account, controller), the sum of a holder (asset,
 * holder), native money (account) or an offer (account: its identifier). Room was reserved. */
uint32_t p2l_books_row(struct p2l_books *books, unsigned table, const uint8_t *asset, const uint8_t *account,
                       const uint8_t *controller);
/* The same of a table without controllers, with its value in the tree. */
uint32_t p2l_books_find(struct p2l_books *books, const struct p2l_state *state, unsigned table, const uint8_t *asset,
                        const uint8_t *account);
/* The row with its amounts; nullptr if it is not for this path. */
struct p2l_books_row *p2l_books_read(struct p2l_books *books, uint32_t number);
/* Room for the notes of one transaction, one for each change of a row. */
int p2l_books_reserve_notes(struct p2l_books *books, size_t count);
/* Writes all rows of amounts that have changed. */
int p2l_books_write(const struct p2l_books *books, struct p2l_state *state);
void p2l_books_free(struct p2l_books *books);

/* Notes what a row is before it changes. */
static inline void p2l_books_note(struct p2l_books *books, const struct p2l_books_row *row)
{
    struct p2l_note *note = &books->notes[books->note_count++];
    note->row = (uint32_t)(row - books->rows);
    memcpy(note->amounts, row->amounts, sizeof note->amounts);
}

/* The transaction at hand failed: its rows are what they were. */
static inline void p2l_books_take_back(struct p2l_books *books)
{
    while (books->note_count > 0) {
        const struct p2l_note *note = &books->notes[--books->note_count];
        memcpy(books->rows[note->row].amounts, note->amounts, sizeof note->amounts);
    }
}

/* It succeeded. */
static inline void p2l_books_keep(struct p2l_books *books)
{
    while (books->note_count > 0)
        books->rows[books->notes[--books->note_count].row].changed = 1;
}

int p2l_memory_reserve(struct p2l_memory *memory, size_t more);
int p2l_memory_holds(const struct p2l_memory *memory, const uint8_t key[40]);
/* Room was reserved, and the key is not there. */
void p2l_memory_add(struct p2l_memory *memory, const uint8_t key[40], uint64_t height, int reason, uint32_t operation);
/* Writes the last row at once, with the name of the rule that refused it: 1 to P2L_RULE_NAME_MAX bytes. */
int p2l_memory_name_last(struct p2l_memory *memory, struct p2l_state *state, const char *rule, size_t length);
/* Adds a row that is in the tree already. */
void p2l_memory_add_written(struct p2l_memory *memory, const uint8_t key[40]);
int p2l_memory_write(const struct p2l_memory *memory, struct p2l_state *state);
void p2l_memory_free(struct p2l_memory *memory);

/* Whether a table has a row whose key begins so. Its keys are at least that wide. */
static inline int p2l_has_prefix(const struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size)
{
    struct p2l_cursor cursor;
    struct p2l_span key, row;
    p2l_cursor_open(&cursor, state, table, prefix, size, nullptr);
    return p2l_cursor_next(&cursor, &key, &row);
}

#endif
