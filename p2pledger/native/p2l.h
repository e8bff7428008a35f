/* What the binding (_core.pyx) may call. All functions are free of Python and of global state but for the CPU
 * level; all may run without the interpreter's lock. Sizes in, status out. Formats:
 * docs/reference/protocol/README.md. */

#ifndef P2L_H
#define P2L_H

#include <stddef.h>
#include <stdint.h>

enum {
    P2L_OK = 0,
    P2L_NO_MEMORY = -1,
    P2L_MALFORMED = -2,    /* the columns carry the code and the offset */
    P2L_WRONG_TABLES = -3, /* the state lacks the tables that execution needs */
    P2L_UNSORTED = -4      /* the rows of a snapshot do not ascend */
};

/* Why bytes from outside are refused; the names stand in p2l_refusal_name(). */
enum {
    P2L_TRUNCATED = 1,
    P2L_TRAILING,
    P2L_NOT_CANONICAL,
    P2L_WRONG_TYPE,
    P2L_UNKNOWN_VERSION,
    P2L_WRONG_NETWORK,
    P2L_TOO_LARGE,
    P2L_TOO_MANY,
    P2L_UNKNOWN_OPERATION,
    P2L_BAD_FORM,
    P2L_SIGNATURES_UNSORTED,
    P2L_EMPTY
};
const char *p2l_refusal_name(int refusal);

enum { P2L_TABLES = 64, P2L_KEY_WIDTH_MAX = 128, P2L_DEPTH_MAX = 8 * P2L_KEY_WIDTH_MAX, P2L_TABLE_HEIGHT = 6 };

struct p2l_span {
    const uint8_t *data;
    size_t size;
};

/* CPU levels (dispatch.c). Index 0 is always "portable"; a level that this machine lacks cannot be set. */
size_t p2l_level_count(void);
const char *p2l_level_name(size_t index);
int p2l_level_available(size_t index);
size_t p2l_level_get(void);
int p2l_level_set(size_t index);
/* For tests: SHA-256 as it would run on another CPU. Of the level avx512: 1 without the SHA extensions, 2 with slow ones
 * beside AVX-512, 3 with fast ones; of the level avx2: 4 without them. 0 ends it. 0 is returned if this CPU cannot. */
int p2l_hashing_force(int variant);
/* The same for signatures: 1 at the level avx512 without IFMA. */
int p2l_ed25519_force(int variant);
/* What compiled this, for reports. */
const char *p2l_compiler(void);

/* Hashing and RFC 9162 trees (sha256.c, merkle.c). */
void p2l_sha256_many(const struct p2l_span *messages, size_t count, uint8_t *hashes);
void p2l_sha256_tagged(const char tag[8], const uint8_t *data, size_t size, uint8_t hash[32]);
void p2l_merkle_leaves(const struct p2l_span *leaves, size_t count, uint8_t *hashes);
void p2l_merkle_root(const struct p2l_span *leaves, size_t count, uint8_t root[32]);
/* Consumes the count x 32 bytes of hashes; writes up to 64 x 32 bytes of path and returns its length in hashes. */
size_t p2l_merkle_path(uint8_t *hashes, size_t count, size_t index, uint8_t *path);
int p2l_merkle_verify(const uint8_t root[32], const uint8_t leaf_hash[32], uint64_t index, uint64_t size,
                      const uint8_t *path, size_t path_count);
/* Writes the receipt of at most P2L_RECEIPT_MAX bytes and returns its size. code: 4 bytes, as in p2l_execute. */
enum { P2L_RECEIPT_MAX = 42 };
size_t p2l_receipt_encode(const uint8_t id[32], const uint8_t code[4], uint8_t *receipt);
void p2l_receipts_root(const uint8_t *ids, const uint8_t *codes, size_t count, uint8_t root[32]);

/* Proof of work (pow.c): the first nonce of start .. start + count - 1 for which the double SHA-256 of prefix || nonce (8
 * bytes, big-endian) is at most the big-endian target. 1 if there is one. start + count must not exceed 2^64. */
int p2l_pow_search(const uint8_t *prefix, size_t size, uint64_t start, uint64_t count, const uint8_t target[32],
                   uint64_t *nonce);

/* SHA-512 of each message, count x 64 bytes (sha512.c). P2L_OK or P2L_NO_MEMORY. */
int p2l_sha512_many(const struct p2l_span *messages, size_t count, uint8_t *hashes);

/* Ed25519 under the rules of ZIP 215 (ed25519.c): flags[i] = whether signature i is valid. P2L_OK or P2L_NO_MEMORY.
 * Draws a seed from the operating system; it decides how verdicts are reached, never which. */
int p2l_ed25519_verify(const uint8_t *public_keys, const uint8_t *signatures, const struct p2l_span *messages,
                       size_t count, uint8_t *flags);
/* For tests: field operation number `operation` of the level in use, on 4 operands and with 2 results for each of at
 * most 8 lanes, five words each. Returns the number of lanes. */
enum { P2L_PROBE_OPERANDS = 4 * 8 * 5, P2L_PROBE_RESULTS = 2 * 8 * 5 };
int p2l_ed25519_probe(int operation, const uint64_t *operands, uint64_t *results);

/* The canonical scan (scan.c). */
struct p2l_limits {
    uint64_t transactions, operations, signatures, transaction_bytes, batch_signatures;
};

struct p2l_row {
    uint64_t valid_until, max_fee;
    uint32_t start, end; /* of the signed transaction in data */
    uint32_t body_at, body_end;
    uint32_t fee_payer_at, operations_at, operation_count;
    uint32_t once_at; /* of the idempotency key, which ends the body; 0 without one */
    uint32_t first_signature, signature_count;
    uint32_t path_hashes; /* of the path to its bundle's root, which ends the signed transaction; 0 if it is signed alone */
    uint32_t plain; /* transfers, locks and releases alone */
    uint32_t bulk;  /* these, allocations, crossings, standing offers, instructions, trading orders and entries */
    uint32_t groups; /* the P2L_SIMPLE_ groups that have all of its operations */
    uint32_t approved; /* execute_approved, and then only instructions, affirmations and transfers; implies `bulk` */
    uint32_t call;  /* one call of a program, and nothing else */
    uint32_t rules_version; /* the first that knows all of its operations */
};

/* An idempotency key begins with three digests of 16 bytes and its flags. A dated one goes on with two times
 * (primitives/chain/idempotency.py). */
enum { P2L_ONCE_HEAD = 49, P2L_ONCE_TIMES = 16, P2L_ONCE_STRICT = 1, P2L_ONCE_DATED = 2 };

/* A simple transaction (primitives/chain/work.py) has at most so many operations. They are all plain or, `with_groups`, all of
 * one group. The group of transfers and at most one channel entry counts only `with_entries`. */
enum { P2L_SIMPLE_OPERATIONS = 64, P2L_MAX_SIMPLE_DEALINGS = 16 };
enum { P2L_SIMPLE_MOVEMENTS = 1, P2L_SIMPLE_DEALINGS = 2, P2L_SIMPLE_ENTRY = 4 };
static inline int p2l_is_simple(const struct p2l_row *row, int with_groups, int with_entries)
{
    const uint32_t groups = with_entries ? row->groups : row->groups & ~(uint32_t)P2L_SIMPLE_ENTRY;
    return (with_groups ? groups : row->plain) != 0 && row->operation_count <= P2L_SIMPLE_OPERATIONS;
}

/* One row per transaction, and its signatures. `data` belongs to the caller and must outlive the columns. */
struct p2l_columns {
    const uint8_t *data;
    size_t size;
    struct p2l_row *rows;
    uint8_t *ids;
    size_t count, capacity;
    uint8_t *public_keys, *signatures;
    size_t signature_count, signature_capacity;
    uint64_t epoch, sequence;
    uint32_t maker_at, maker_signature_at;
    uint8_t digest[32];
    uint32_t rules_version; /* the greatest of the rows, at least 1 */
    int refusal;            /* after P2L_MALFORMED */
    size_t refusal_at;
};
void p2l_columns_init(struct p2l_columns *columns, const uint8_t *data, size_t size);
void p2l_columns_free(struct p2l_columns *columns);
/* `digest` is the batch's, if the caller has computed it already; else nullptr. */
int p2l_batch_scan(struct p2l_columns *columns, const uint8_t network[8], const struct p2l_limits *limits,
                   const uint8_t *digest);
/* The RFC 9162 root over the signed transactions. */
void p2l_columns_root(const struct p2l_columns *columns, uint8_t root[32]);
/* The work of one transaction. costs: for each code two big-endian numbers of 4 bytes, the cost of an operation and of each
 * of its bytes; code 0 stands for the signed transaction itself. */
enum { P2L_COSTS = 256 * 8 };
uint64_t p2l_columns_work(const struct p2l_columns *columns, size_t index, const uint8_t costs[P2L_COSTS]);
/* What the signers of each transaction have signed: a tag and a hash (verify.c). */
enum { P2L_SIGNED_MESSAGE = 8 + 32, P2L_MAX_PATH_HASHES = 8 };
void p2l_columns_messages(const struct p2l_columns *columns, uint8_t *messages);
/* Verifies all signatures of scanned columns together (verify.c). flags, for one columns after the other: one for the
 * maker's signature, if there is one, then one for each signature, then one for each transaction, which is 1 if those of
 * all its signatures are. */
int p2l_columns_verify(const struct p2l_columns *const *all, size_t number, uint8_t *flags);
/* Judges each item of `data` (their sizes, in order) alone; refusals[i] is 0 for a good one, which gets a row. */
int p2l_transactions_scan(struct p2l_columns *columns, const size_t *sizes, size_t count, const uint8_t network[8],
                          const struct p2l_limits *limits, int *refusals);

/* The state tree (tree.c). A state is used by one thread at a time, or by many that only read. */
struct p2l_state;
struct p2l_node;
struct p2l_state *p2l_state_create(const uint8_t widths[P2L_TABLES]);
struct p2l_state *p2l_state_branch(const struct p2l_state *state);
void p2l_state_free(struct p2l_state *state);
unsigned p2l_state_width(const struct p2l_state *state, unsigned table);
uint64_t p2l_state_count(const struct p2l_state *state, unsigned table);
int p2l_state_get(const struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_span *value);
int p2l_state_put(struct p2l_state *state, unsigned table, const uint8_t *key, const uint8_t *value, size_t size);
/* To read a row and then write it with one search. A path serves one write, and the state must not change before that. */
struct p2l_path {
    unsigned table;
    int is_there;
    const uint8_t *key;
    const struct p2l_node *leaf; /* where it ends; nullptr in an empty table */
    uint8_t sides[P2L_DEPTH_MAX];
};
int p2l_state_locate(const struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_path *path,
                     struct p2l_span *value);
int p2l_state_put_at(struct p2l_state *state, const struct p2l_path *path, const uint8_t *value, size_t size);
int p2l_state_delete_at(struct p2l_state *state, const struct p2l_path *path);
/* Gives rows that are there (fewer than 2^32, no key twice) other values, all of them in one walk. */
struct p2l_change {
    const uint8_t *key, *value;
    size_t size;
};
int p2l_state_change(struct p2l_state *state, unsigned table, const struct p2l_change *changes, size_t count);
/* Puts rows that are not there (fewer than 2^32, no key twice). */
int p2l_state_insert_all(struct p2l_state *state, unsigned table, const struct p2l_change *rows, size_t count);
/* Finds the values of many keys; their data is nullptr where there is no row. */
struct p2l_search {
    const uint8_t *key;
    struct p2l_span value;
    const struct p2l_node *node;
};
void p2l_state_search(const struct p2l_state *state, unsigned table, struct p2l_search *searches, size_t count);
/* The same before these rows are written: it also loads the neighbours of each path, whose references a copy counts. */
void p2l_state_prefetch(const struct p2l_state *state, unsigned table, struct p2l_search *searches, size_t count);
int p2l_state_delete(struct p2l_state *state, unsigned table, const uint8_t *key, int *found);
/* Deletes the first `limit` rows with the prefix. */
int p2l_state_delete_page(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                          uint64_t *deleted);
int p2l_state_delete_prefix(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size,
                            uint64_t *deleted);
int p2l_state_delete_below(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size,
                           uint64_t *deleted);
/* The same for at most `limit` rows, the first ones, in time that follows the rows deleted. */
int p2l_state_delete_first(struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t limit,
                           uint64_t *deleted);
/* Computes what hashes are missing. A state on which it was called last is safe for readers in all threads. */
void p2l_state_hash(struct p2l_state *state);
/* These need p2l_state_hash before. */
void p2l_state_root(const struct p2l_state *state, uint8_t root[32]);
void p2l_state_table_root(const struct p2l_state *state, unsigned table, uint8_t root[32]);
/* The hash of the rows whose keys have a prefix; zeros if there are none. */
void p2l_state_prefix_root(const struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint8_t root[32]);
int p2l_state_differs(const struct p2l_state *one, const struct p2l_state *other, unsigned table);
/* The rows whose keys have a prefix, and the bytes of their keys and values. */
void p2l_state_size(const struct p2l_state *state, unsigned table, const uint8_t *prefix, size_t size, uint64_t *rows,
                    uint64_t *bytes);
/* Frees the rows of a table and keeps their hashes. Afterwards only puts of greater keys, and roots, are meaningful. */
int p2l_state_hollow(struct p2l_state *state, unsigned table);
struct p2l_proof {
    struct p2l_span leaf_key, leaf_value; /* data is nullptr for an empty table */
    size_t path_count;
    uint16_t bits[P2L_DEPTH_MAX];
    uint8_t siblings[P2L_DEPTH_MAX][32];
    uint8_t tables[P2L_TABLE_HEIGHT][32];
};
void p2l_state_prove(const struct p2l_state *state, unsigned table, const uint8_t *key, struct p2l_proof *proof);
/* value.data nullptr asks for absence. */
int p2l_state_verify(const uint8_t root[32], unsigned table, struct p2l_span key, struct p2l_span value,
                     const struct p2l_proof *proof);

/* nullptr for an empty table. */
const uint8_t *p2l_state_last_key(const struct p2l_state *state, unsigned table);
struct p2l_cursor {
    const struct p2l_node *waiting[P2L_DEPTH_MAX + 1];
    size_t depth;
    size_t misses; /* how often it has met a cold page */
};
void p2l_cursor_open(struct p2l_cursor *cursor, const struct p2l_state *state, unsigned table,
                     const uint8_t *prefix, size_t prefix_size, const uint8_t *after);
int p2l_cursor_next(struct p2l_cursor *cursor, struct p2l_span *key, struct p2l_span *value);
/* The next row in which two states differ, by a cursor in each, opened alike. The data of a value is nullptr where the row is
 * not there. What they share is passed over whole. Without p2l_state_hash, a long row that was written back unchanged differs too. */
int p2l_cursors_differ(struct p2l_cursor *before, struct p2l_cursor *after, struct p2l_span *key, struct p2l_span *was,
                       struct p2l_span *is);

/* Chunks of snapshots (chunks.c). A chunk and each of its rows count P2L_CHUNK_OVERHEAD bytes beside keys and values. */
enum { P2L_CHUNK_OVERHEAD = 16, P2L_VALUE_SIZE_MAX = 1 << 24 };
/* The buffer that the chunk after a key (nullptr: the first) needs: `limit` at most, unless its one row is larger. 0 if no
 * row is left. Needs p2l_state_hash before. */
size_t p2l_chunk_room(const struct p2l_state *state, unsigned table, const uint8_t *after, size_t limit);
/* Writes that chunk somewhere into the buffer and returns it. `last` gets its last key. */
struct p2l_span p2l_chunk_write(const struct p2l_state *state, unsigned table, const uint8_t *after, uint8_t *out,
                                size_t room, struct p2l_span *last);
/* Adds the rows of a chunk, which must follow all rows of the state. After an error some of them may be there. */
int p2l_chunk_add(struct p2l_state *state, struct p2l_span chunk, int keeps_rows);

/* For tests only: lets every allocation after the next `count` fail; a negative count ends it. */
void p2l_allocations_fail_after(int64_t count);
/* The same, but only one fails. */
void p2l_allocation_fail_once_after(int64_t count);

/* What one operation of the bulk path moves, as it stands in the scanned bytes (execute.c). Units go from source to target;
 * where both are one account, they go under the controller's lock (code 2), come from there (3), or are set aside for the
 * offer that stands in the controller's place (57). A crossing (74) makes two movements: one without a target, then one without
 * a source in the other register. */
struct p2l_movement {
    size_t transaction;
    uint32_t operation;
    uint64_t code, amount;
    const uint8_t *asset, *source, *target, *controller; /* controller: nullptr of a transfer or a crossing */
    struct p2l_span payment_reference;                   /* of a transfer, or empty */
};
struct p2l_movements {
    const struct p2l_columns *columns;
    const uint8_t *codes; /* as p2l_execute writes them */
    size_t next, end;     /* transactions */
    uint32_t operation;   /* of `next` */
    size_t position;      /* where that operation begins */
    uint8_t made[32];     /* the identifier of the last offer, or the asset in which the last crossing arrived */
    int has_departed;     /* `operation` is a crossing whose first movement is done */
};
/* The next movement of a transaction of the bulk path that succeeded; 0 if there is none before `end`. */
int p2l_movements_next(struct p2l_movements *walk, struct p2l_movement *movement);

/* Where and how transactions are executed. `fee` is that of one operation. */
struct p2l_place {
    uint64_t height, replay_window, fee;
    uint64_t time_ms;
    uint64_t rules_version; /* of the block; compare it with a GATE_ of numbers.h */
    int judges_rules; /* whether the time is known, and rules of the market are judged where they can be */
    int surcharges;   /* what becomes of a simple transaction that may bear one (market/execution/surcharges.py) */
};
enum { P2L_SURCHARGES_OFF, P2L_SURCHARGES_OPEN, P2L_SURCHARGES_SPENT };
/* Which transaction wrote which instruction or offer: of each write P2L_WRITTEN bytes, the big-endian index in the columns, the
 * table and the identifier. */
enum { P2L_WRITTEN = 4 + 1 + 32 };
struct p2l_written {
    uint8_t *rows; /* to be freed by the caller */
    size_t size, capacity;
};
/* What moved for instructions, offers that were taken and trading orders: of each movement P2L_MOVED bytes, the big-endian index
 * of the transaction, the operation, the buckets that units left and came to, the identifier of the instruction, offer or order,
 * asset, deliverer, receiver and the big-endian amount. */
enum { P2L_MOVED = 4 + 3 + 32 + 16 + 32 + 32 + 8 };
struct p2l_moved {
    uint64_t cost; /* of the scheduled tasks that ran */
    uint8_t *movements; /* to be freed by the caller */
    size_t size, capacity;
};
/* What trading orders take from a block, and the rules that refusals add to its receipts. */
enum { P2L_RULE_NAME_MAX = 64 };
struct p2l_trading {
    uint64_t matches_left; /* in and out: MatchBudget in market/rule.py */
    struct p2l_named_rule {
        size_t transaction, size;
        char text[P2L_RULE_NAME_MAX]; /* UTF-8, not terminated */
    } *rules; /* of the refusals that name one; to be freed by the caller */
    size_t count, capacity;
};
struct p2l_buffer {
    uint8_t *bytes;
    size_t size, capacity;
};
/* What calls of programs take from a block and add to its report. Event bytes are counted in entries of P2L_EMITTED bytes: a
 * party and a big-endian number. */
enum { P2L_EMITTED = 32 + 8 };
struct p2l_calls {
    uint64_t chain_id, limit, makers, spent, maker_spent, work_limit; /* in: GasBudget in market/gas.py */
    struct p2l_span emitted_before;
    uint64_t count, used;               /* out: the calls that ran, and their gas */
    struct p2l_buffer emitted, records; /* out, to be freed by the caller */
};
/* Executes transactions from index `start` (execute.c); *next is the first that it did not decide, *collected what the
 * payers paid. Without `calls`, it decides no call of a program. */
int p2l_execute(struct p2l_state *state, const struct p2l_columns *columns, size_t start, const struct p2l_place *place,
                uint8_t *codes, uint64_t *collected, struct p2l_written *written, struct p2l_moved *moved,
                struct p2l_trading *trading, struct p2l_calls *calls, size_t *next);

/* Answers `count` pre-trade checks (pretrade.c): accounts of 32 bytes, assets of 16, amounts of 8, big-endian; for each a
 * verdict of 1 byte and what is available, of 8. Returns 0 if the rows of the market cannot be read, else 1. */
int p2l_check_trades(const struct p2l_state *state, uint64_t time_ms, int by_firm, const uint8_t *venue, size_t count,
                     const uint8_t *accounts, const uint8_t *assets, const uint8_t *amounts, uint8_t *verdicts,
                     uint8_t *available);

/* Runs the tasks that are due up to the time of the block (scheduled_tasks.c), from the first item of DUE on, until one is for the rules in
 * Python or the cost reaches the budget. */
int p2l_settle_due(struct p2l_state *state, uint64_t height, uint64_t time_ms, uint64_t rules_version, uint64_t budget,
                   struct p2l_moved *moved);

/* Runs of plain holders in a corporate action (servicing.c). Each continues after `position` for at most `limit` holders, and
 * stops before one that is for the rule in Python. P2L_OK or P2L_NO_MEMORY. */
struct p2l_ratio {
    uint64_t numerator, denominator, rounding;
};
struct p2l_holder_run {
    uint64_t limit, count;
    int has_position;
    uint8_t position[64]; /* the last holder that is done: an account, then a customer or zeros */
    uint8_t *moved;       /* for each holder whose units moved: its account, and big-endian amounts. The caller makes room. */
    size_t moved_size;
};
/* Records holdings. *recorded counts the new rows, and *due is the sum of their entitlements. */
int p2l_record_holders(struct p2l_state *state, const uint8_t action[32], const uint8_t asset[16],
                       const struct p2l_ratio *ratio, struct p2l_holder_run *run, uint64_t *recorded, uint64_t *due);
/* Credits recorded holders with at most `funds` together, and reports one amount for each. The caller debits *paid. */
int p2l_pay_holders(struct p2l_state *state, const uint8_t action[32], const uint8_t money[16], const uint8_t payer[32],
                    const struct p2l_ratio *ratio, uint64_t funds, struct p2l_holder_run *run, uint64_t *paid);
/* What a holding brings: its units times `ratio`, rounded down; or the remainder of that division times `for_rest`, if this has
 * a denominator. The first outturn is the converted asset itself, and replaces the holding. */
enum { P2L_OUTTURNS_MAX = 17 };
struct p2l_outturn {
    uint8_t asset[16];
    struct p2l_ratio ratio, for_rest;
};
struct p2l_conversion {
    uint8_t payer[32];
    int only_counts; /* nothing is written or reported */
    size_t count;    /* at least 1 */
    struct p2l_outturn outturns[P2L_OUTTURNS_MAX];
};
/* Converts holdings that are all free. It reports, and adds up in `sums`, the old units and then each outturn. The caller changes
 * the supply, and debits the payer. */
int p2l_convert_holders(struct p2l_state *state, const struct p2l_conversion *terms, struct p2l_holder_run *run,
                        uint64_t sums[1 + P2L_OUTTURNS_MAX]);

/* Continues the sweep's pass over INSTRUCTIONS, or over the retired identifiers in SHARED (retirement.c), until a row is for the
 * rules in Python or the cost reaches the budget. */
struct p2l_sweep {
    uint64_t time_ms, before_ms, budget;
    uint64_t cost, earliest_ms; /* the earliest end of a row that was kept; the caller starts it at UINT64_MAX */
    uint8_t after[P2L_KEY_WIDTH_MAX]; /* the last key that is done */
    size_t after_size;                /* 0 at the start of a pass */
    uint8_t *leaves;                  /* of the retired rows, each after its length as a size_t; to be freed by the caller */
    size_t size, capacity;
    int status;
};
int p2l_sweep_rows(struct p2l_state *state, unsigned table, struct p2l_sweep *sweep);
/* The same for entries of the index of settled instructions, up to the first that is not due. `after` is an entry. */
int p2l_sweep_entries(struct p2l_state *state, const uint8_t *entries, size_t size, struct p2l_sweep *sweep);

/* Updates the indexes of instructions, offers and crossings in `state` by what differs between two hashed states
 * (instruction_indexes.c). The indexes by asset take only the rows up to `asset_cursor`, a table and key; none if it is empty.
 * *is_done is 0 if a row cannot be read. Nothing is written then, unless that row belongs to an index. */
int p2l_index_instructions(struct p2l_state *state, const struct p2l_state *before, const struct p2l_state *after,
                           const uint8_t *asset_cursor, size_t cursor_size, int *is_done);

#endif
