# Part of _core.pyx: the C declarations that the other parts share.

cdef extern from "Python.h":
    # Of pointers, so that no reference is counted but the one that is kept.
    PyObject **PySequence_Fast_ITEMS(object sequence)
    bint is_bytes "PyBytes_CheckExact"(PyObject *item)
    const uint8_t *data_of "(const uint8_t *)PyBytes_AS_STRING"(PyObject *item)
    Py_ssize_t size_of "PyBytes_GET_SIZE"(PyObject *item)
    void keep_item "PyList_SET_ITEM"(object items, Py_ssize_t at, PyObject *item)
    PyObject *counted "Py_NewRef"(PyObject *item)

cdef extern from "crypto/ed25519.h" nogil:
    void p2l_scalar_reduce(uint64_t *scalar, const uint64_t *number)
    void p2l_scalar_accumulate(uint64_t *sum, const uint64_t *z, const uint64_t *scalar)

cdef extern from "crypto/proofs.h" nogil:
    enum:
        P2L_NOT_A_POINT
        P2L_NOT_A_SCALAR
        P2L_GENERATORS
        P2L_INNER_PRODUCT_SIZE
    ctypedef struct p2l_scalar:
        uint64_t word[4]
    struct p2l_transcript:
        pass
    void p2l_store_little(uint8_t *data, const uint64_t *words)
    void p2l_transcript_start(p2l_transcript *transcript, p2l_span label)
    void p2l_transcript_append(p2l_transcript *transcript, p2l_span label, const uint8_t *message, size_t size)
    void p2l_transcript_draw(p2l_transcript *transcript, p2l_span label, uint8_t *challenge, size_t size)
    p2l_scalar p2l_transcript_challenge(p2l_transcript *transcript, p2l_span label)
    void p2l_ristretto_valid(const uint8_t *points, size_t count, uint8_t *flags)
    int p2l_ristretto_sum(const uint8_t *added, size_t added_count, const uint8_t *subtracted, size_t subtracted_count,
                          uint8_t *result)
    int p2l_ristretto_multiply(const uint8_t *scalars, const uint8_t *points, size_t count,
                               const uint8_t *generator_scalars, size_t generators, uint8_t *result)
    int p2l_ristretto_generators(uint8_t *encodings)
    void p2l_ristretto_from_hash(const uint8_t *hash, uint8_t *encoding)
    int p2l_ristretto_to_edwards(const uint8_t *points, size_t count, uint8_t *encodings)
    int p2l_ristretto_from_edwards(const uint8_t *points, size_t count, uint8_t *encodings)
    int p2l_ristretto_log(const uint8_t *point, int64_t *value)
    int p2l_proofs_verify(const uint8_t *kinds, const p2l_span *proofs, size_t count, uint8_t *flags)
    int p2l_inner_product_prove(p2l_transcript *transcript, const uint8_t *scalars, uint8_t *proof)

cdef extern from "p2l.h" nogil:
    enum:
        P2L_OK
        P2L_NO_MEMORY
        P2L_MALFORMED
        P2L_WRONG_TABLES
        P2L_UNSORTED
        P2L_TABLES
        P2L_TABLE_HEIGHT
        P2L_RECEIPT_MAX
    const char *p2l_refusal_name(int refusal)

    struct p2l_span:
        const uint8_t *data
        size_t size

    size_t p2l_level_count()
    const char *p2l_level_name(size_t index)
    int p2l_level_available(size_t index)
    size_t p2l_level_get()
    int p2l_level_set(size_t index)
    int p2l_hashing_force(int variant)
    int p2l_ed25519_force(int variant)
    const char *p2l_compiler()

    void p2l_sha256_many(const p2l_span *messages, size_t count, uint8_t *hashes)
    void p2l_sha256_tagged(const char *tag, const uint8_t *data, size_t size, uint8_t *hash)
    void p2l_merkle_leaves(const p2l_span *leaves, size_t count, uint8_t *hashes)
    void p2l_merkle_root(const p2l_span *leaves, size_t count, uint8_t *root)
    size_t p2l_merkle_path(uint8_t *hashes, size_t count, size_t index, uint8_t *path)
    int p2l_pow_search(const uint8_t *prefix, size_t size, uint64_t start, uint64_t count, const uint8_t *target,
                       uint64_t *nonce)
    int p2l_sha512_many(const p2l_span *messages, size_t count, uint8_t *hashes)
    int p2l_ed25519_verify(const uint8_t *public_keys, const uint8_t *signatures, const p2l_span *messages, size_t count,
                           uint8_t *flags)
    enum:
        P2L_PROBE_OPERANDS
        P2L_PROBE_RESULTS
    int p2l_ed25519_probe(int operation, const uint64_t *operands, uint64_t *results)
    int p2l_merkle_verify(const uint8_t *root, const uint8_t *leaf_hash, uint64_t index, uint64_t size,
                          const uint8_t *path, size_t path_count)
    size_t p2l_receipt_encode(const uint8_t *id, const uint8_t *code, uint8_t *receipt)
    void p2l_receipts_root(const uint8_t *ids, const uint8_t *codes, size_t count, uint8_t *root)

    struct p2l_limits:
        uint64_t transactions
        uint64_t operations
        uint64_t signatures
        uint64_t transaction_bytes
        uint64_t batch_signatures

    struct p2l_row:
        uint64_t valid_until
        uint32_t start
        uint32_t end
        uint32_t first_signature
        uint32_t signature_count
        uint32_t plain
        uint32_t rules_version

    struct p2l_columns:
        const uint8_t *data
        p2l_row *rows
        uint8_t *ids
        size_t count
        uint8_t *public_keys
        uint8_t *signatures
        size_t signature_count
        uint64_t epoch
        uint64_t sequence
        uint32_t maker_at
        uint32_t maker_signature_at
        uint8_t digest[32]
        uint32_t rules_version
        int refusal
        size_t refusal_at
    void p2l_columns_init(p2l_columns *columns, const uint8_t *data, size_t size)
    void p2l_columns_free(p2l_columns *columns)
    int p2l_batch_scan(p2l_columns *columns, const uint8_t *network, const p2l_limits *limits, const uint8_t *digest)
    enum: P2L_COSTS
    int p2l_is_simple(const p2l_row *row, int with_groups, int with_entries)
    uint64_t p2l_columns_work(const p2l_columns *columns, size_t index, const uint8_t *costs)
    void p2l_columns_root(const p2l_columns *columns, uint8_t *root)
    enum: P2L_SIGNED_MESSAGE
    void p2l_columns_messages(const p2l_columns *columns, uint8_t *messages)
    int p2l_columns_verify(const p2l_columns **all, size_t number, uint8_t *flags)
    int p2l_transactions_scan(p2l_columns *columns, const size_t *sizes, size_t count, const uint8_t *network,
                              const p2l_limits *limits, int *refusals)

    struct p2l_state:
        pass
    p2l_state *p2l_state_create(const uint8_t *widths)
    p2l_state *p2l_state_branch(const p2l_state *state)
    void p2l_state_free(p2l_state *state)
    unsigned p2l_state_width(const p2l_state *state, unsigned table)
    uint64_t p2l_state_count(const p2l_state *state, unsigned table)
    int p2l_state_get(const p2l_state *state, unsigned table, const uint8_t *key, p2l_span *value)
    struct p2l_search:
        const uint8_t *key
        p2l_span value
    void p2l_state_search(const p2l_state *state, unsigned table, p2l_search *searches, size_t count)
    int p2l_state_put(p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size)
    int p2l_state_delete(p2l_state *state, unsigned table, const uint8_t *key, int *found)
    int p2l_state_delete_page(p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                              uint64_t *deleted)
    int p2l_state_delete_first(p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                               uint64_t *deleted)
    void p2l_state_hash(p2l_state *state)
    void p2l_state_root(const p2l_state *state, uint8_t *root)
    void p2l_state_table_root(const p2l_state *state, unsigned table, uint8_t *root)
    int p2l_state_differs(const p2l_state *one, const p2l_state *other, unsigned table)

    void p2l_state_size(const p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t *rows,
                        uint64_t *size_bytes)
    size_t p2l_chunk_room(const p2l_state *state, unsigned table, const uint8_t *after, size_t limit)
    p2l_span p2l_chunk_write(const p2l_state *state, unsigned table, const uint8_t *after, uint8_t *out, size_t room,
                             p2l_span *last)
    int p2l_chunk_add(p2l_state *state, p2l_span chunk, int keeps_rows)

    struct p2l_proof:
        p2l_span leaf_key
        p2l_span leaf_value
        size_t path_count
        uint16_t bits[1024]
        uint8_t siblings[1024][32]
        uint8_t tables[6][32]
    void p2l_state_prove(const p2l_state *state, unsigned table, const uint8_t *key, p2l_proof *proof)
    int p2l_state_verify(const uint8_t *root, unsigned table, p2l_span key, p2l_span value, const p2l_proof *proof)

    struct p2l_cursor:
        pass
    void p2l_cursor_open(p2l_cursor *cursor, const p2l_state *state, unsigned table, const uint8_t *prefix,
                         size_t prefix_size, const uint8_t *after)
    int p2l_cursor_next(p2l_cursor *cursor, p2l_span *key, p2l_span *value)
    int p2l_cursors_differ(p2l_cursor *before, p2l_cursor *after, p2l_span *key, p2l_span *was, p2l_span *now)

    struct p2l_movement:
        size_t transaction
        uint32_t operation
        uint64_t code
        uint64_t amount
        const uint8_t *asset
        const uint8_t *source
        const uint8_t *target
        const uint8_t *controller
        p2l_span payment_reference
    struct p2l_movements:
        const p2l_columns *columns
        const uint8_t *codes
        size_t next
        size_t end
        uint32_t operation
    int p2l_movements_next(p2l_movements *walk, p2l_movement *movement)

    void p2l_allocations_fail_after(int64_t count)
    void p2l_allocation_fail_once_after(int64_t count)
    struct p2l_place:
        uint64_t height
        uint64_t replay_window
        uint64_t fee
        uint64_t time_ms
        uint64_t rules_version
        int judges_rules
        int surcharges
    struct p2l_moved:
        uint64_t cost
        uint8_t *movements
        size_t size, capacity
    struct p2l_written:
        uint8_t *rows
        size_t size, capacity
    struct p2l_named_rule:
        size_t transaction, size
        char text[64]
    struct p2l_trading:
        uint64_t matches_left
        p2l_named_rule *rules
        size_t count, capacity
    struct p2l_buffer:
        uint8_t *data "bytes"
        size_t size
    struct p2l_calls:
        uint64_t chain_id, limit, makers, spent, maker_spent, work_limit
        p2l_span emitted_before
        uint64_t count, used
        p2l_buffer emitted, records
    int p2l_execute(p2l_state *state, const p2l_columns *columns, size_t start, const p2l_place *place, uint8_t *codes,
                    uint64_t *collected, p2l_written *written, p2l_moved *moved, p2l_trading *trading,
                    p2l_calls *calls, size_t *next)
    int p2l_check_trades(const p2l_state *state, uint64_t time_ms, int by_firm, const uint8_t *venue, size_t count,
                         const uint8_t *accounts, const uint8_t *assets, const uint8_t *amounts, uint8_t *verdicts,
                         uint8_t *available)
    int p2l_settle_due(p2l_state *state, uint64_t height, uint64_t time_ms, uint64_t rules_version, uint64_t budget,
                       p2l_moved *moved)
    struct p2l_ratio:
        uint64_t numerator, denominator, rounding
    struct p2l_holder_run:
        uint64_t limit, count
        int has_position
        uint8_t position[64]
        uint8_t *moved
        size_t moved_size
    int p2l_record_holders(p2l_state *state, const uint8_t *action, const uint8_t *asset, const p2l_ratio *ratio,
                           p2l_holder_run *run, uint64_t *recorded, uint64_t *due)
    int p2l_pay_holders(p2l_state *state, const uint8_t *action, const uint8_t *money, const uint8_t *payer,
                        const p2l_ratio *ratio, uint64_t funds, p2l_holder_run *run, uint64_t *paid)
    enum: P2L_OUTTURNS_MAX
    struct p2l_outturn:
        uint8_t asset[16]
        p2l_ratio ratio, for_rest
    struct p2l_conversion:
        uint8_t payer[32]
        int only_counts
        size_t count
        p2l_outturn outturns[P2L_OUTTURNS_MAX]
    int p2l_convert_holders(p2l_state *state, const p2l_conversion *terms, p2l_holder_run *run, uint64_t *sums)
    struct p2l_sweep:
        uint64_t time_ms, before_ms, budget, cost, earliest_ms
        uint8_t after[128]
        size_t after_size
        uint8_t *leaves
        size_t size
    int p2l_sweep_rows(p2l_state *state, unsigned table, p2l_sweep *sweep)
    int p2l_sweep_entries(p2l_state *state, const uint8_t *entries, size_t size, p2l_sweep *sweep)
    int p2l_index_instructions(p2l_state *state, const p2l_state *before, const p2l_state *after,
                               const uint8_t *asset_cursor, size_t cursor_size, int *is_done)

cdef extern from "messagepack.h" nogil:
    struct p2l_reader:
        const uint8_t *data
        size_t position, end
    p2l_reader p2l_reader_over(p2l_span span)
    int p2l_skip_value(p2l_reader *reader, unsigned depth)
    int p2l_read_uint(p2l_reader *reader, uint64_t *value)
    int p2l_read_binary(p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
    int p2l_read_text(p2l_reader *reader, size_t least, size_t most, const uint8_t **bytes)
    int p2l_read_array(p2l_reader *reader, uint64_t *count)
    size_t p2l_write_uint(uint8_t *out, uint64_t value)
