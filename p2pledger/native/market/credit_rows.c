/* Rows of limits and committed positions: credit.h. */

#include "market/credit.h"

static void units_key(const struct p2l_credit *row, uint8_t key[80])
{
    memcpy(key, row->key + 33, 16);
    memcpy(key + 16, row->key + 1, 32);
    memcpy(key + 48, row->name, 32);
}

static int read_units(const struct p2l_state *state, struct p2l_credit *row)
{
    uint8_t key[80];
    struct p2l_span value;
    struct p2l_reader reader;
    uint64_t bucket;
    units_key(row, key);
    if (!p2l_state_get(state, ENCUMBRANCES, key, &value))
        return 1;
    reader = p2l_reader_over(value);
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &bucket) && p2l_read_uint(&reader, &row->units);
}

void p2l_credit_key(uint8_t key[P2L_CREDIT_KEY], unsigned kind, const uint8_t *account, const uint8_t *asset,
                    const uint8_t *grantor)
{
    memset(key, 0, P2L_CREDIT_KEY);
    key[0] = (uint8_t)kind;
    memcpy(key + 1, account, 32);
    memcpy(key + 33, asset, 16);
    if (kind != LIMIT_CREDIT && kind != LIMIT_TRUST)
        memcpy(key + 49, grantor, 32);
}

int p2l_credit_read(const struct p2l_state *state, unsigned kind, const uint8_t *account, const uint8_t *asset,
                    const uint8_t *grantor, struct p2l_credit *row)
{
    uint8_t key[P2L_CREDIT_KEY];
    p2l_credit_key(key, kind, account, asset, grantor);
    return p2l_credit_read_key(state, key, row);
}

int p2l_credit_read_key(const struct p2l_state *state, const uint8_t key[P2L_CREDIT_KEY], struct p2l_credit *row)
{
    const unsigned kind = key[0];
    struct p2l_span value;
    struct p2l_reader reader;
    const uint8_t *name;
    uint8_t head;
    memset(row, 0, sizeof *row);
    memcpy(row->key, key, P2L_CREDIT_KEY);
    if (!p2l_state_get(state, CREDIT, row->key, &value))
        return 0;
    reader = p2l_reader_over(value);
    if (!p2l_read_versioned(&reader, kind == COMMITMENT ? 8 : 7) || !p2l_read_bytes(&reader, 32, &name) ||
        !p2l_read_head(&reader, &head) || (head != 0xc2 && head != 0xc3))
        return -1;
    reader.position++;
    memcpy(row->name, name, 32);
    row->binds = head == 0xc3;
    if (!p2l_read_uint(&reader, &row->amount) || !p2l_read_uint(&reader, &row->used) ||
        !p2l_read_uint(&reader, &row->peak) || !p2l_read_uint(&reader, &row->freed))
        return -1;
    return kind != COMMITMENT || (p2l_read_uint(&reader, &row->ends_ms) && read_units(state, row)) ? 1 : -1;
}

int p2l_credit_write(struct p2l_journal *journal, const struct p2l_credit *row)
{
    const uint64_t numbers[5] = {row->amount, row->used, row->peak, row->freed, row->ends_ms};
    const int count = row->key[0] == COMMITMENT ? 5 : 4;
    uint8_t value[37 + 5 * 9] = {(uint8_t)(0x93 + count), 1, 0xc4, 32};
    size_t size = 37;
    memcpy(value + 4, row->name, 32);
    value[36] = row->binds ? 0xc3 : 0xc2;
    for (int i = 0; i < count; i++)
        size += p2l_write_uint(value + size, numbers[i]);
    return p2l_journal_put(journal, CREDIT, row->key, value, size);
}

int p2l_credit_write_units(struct p2l_journal *journal, const struct p2l_credit *row)
{
    uint8_t key[80], value[3 + 9] = {0x93, 1, BUCKET_COMMITTED};
    units_key(row, key);
    if (row->units == 0)
        return p2l_journal_delete(journal, ENCUMBRANCES, key);
    return p2l_journal_put(journal, ENCUMBRANCES, key, value, 3 + p2l_write_uint(value + 3, row->units));
}
