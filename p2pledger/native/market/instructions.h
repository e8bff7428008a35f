/* Rows of settlement instructions (instructions.c): INSTRUCTIONS, LEGS, AFFIRMATIONS and their items in DUE, as
 * settlement/rows.py has them. They may be stored in a trade's record, so p2l_state_get can only tell whether an instruction
 * exists: read the rows through these functions. */

#ifndef P2L_INSTRUCTIONS_H
#define P2L_INSTRUCTIONS_H

#include "state/journal.h"
#include "messagepack.h"
#include "generated/numbers.h"

/* The core leaves an instruction to the rules in Python if it exceeds one of these sizes. They are the protocol's limits of a
 * usual instruction (settlement/unusual.py): a core with more room would omit a surcharge, and fork the chain. */
enum { P2L_LEGS_MAX = LEGS_IN_BASE_COST, P2L_CLIENTS_MAX = 32 * USUAL_CLIENTS, P2L_LINKS_MAX = 32 * USUAL_LINKS };
/* The participants are both sides, and each leg's deliverer. */
enum { P2L_PARTICIPANTS_MAX = 2 + P2L_LEGS_MAX };

/* The operation, as it stands in scanned bytes. */
struct p2l_instruct {
    const uint8_t *by, *salt;
    struct p2l_span terms;     /* from the origin to the number of legs: the row repeats them */
    uint64_t leg_count, there; /* announced, and brought */
    struct p2l_span legs;      /* these, one behind the other */
    struct p2l_span own_reference;
    const uint8_t *venue;      /* nullptr if it names none */
    int is_otc;
    struct p2l_span labels;    /* a LEG_LABEL_* in each byte; empty if it has none */
    uint8_t id[32];            /* of the instruction that it makes */
};
/* Reads the fields behind the operation's code. */
int p2l_instruct_read(struct p2l_reader *reader, uint64_t field_count, struct p2l_instruct *operation);

struct p2l_affirm {
    const uint8_t *instruction, *account, *legs_digest;
    uint8_t separate; /* as it is encoded */
};
int p2l_affirm_read(struct p2l_reader *reader, uint64_t field_count, struct p2l_affirm *operation);

struct p2l_settle {
    const uint8_t *instruction, *by;
};
int p2l_settle_read(struct p2l_reader *reader, struct p2l_settle *operation);

/* Loads the paths to the rows of these instructions into the processor's caches. It changes no result. */
void p2l_instructions_prefetch(const struct p2l_state *state, const uint8_t *const *ids, size_t count);

struct p2l_moment {
    uint64_t height, time_ms;
};

/* A row of INSTRUCTIONS. Its pointers point into `terms`, so it is never copied. A longer `moved` is left to Python. */
enum { P2L_TERMS_MAX = 34 + 1 + 34 + 37 + 5 + 5 + 17 + 9 + 3, P2L_RULE_MAX = 64, P2L_CLOSURES_MAX = 255 };
enum { P2L_OWN_REFERENCE_MAX = 35, P2L_FIRMS_MAX = 64 + 2 * P2L_LEGS_MAX };
enum { P2L_FIFTH_SCHEMA_MAX = 2 + P2L_FIRMS_MAX + 34 + 2 + P2L_LINKS_MAX + 2 };
enum { P2L_SIXTH_SCHEMA_MAX = 34 + 1 + 2 + P2L_CLIENTS_MAX + 1 };
enum {
    P2L_INSTRUCTION_MAX = 640 + 2 + P2L_CLOSURES_MAX + 3 + P2L_OWN_REFERENCE_MAX + 66 + 9 + P2L_FIFTH_SCHEMA_MAX + P2L_SIXTH_SCHEMA_MAX
};
struct p2l_instruction {
    uint8_t id[32], terms[P2L_TERMS_MAX]; /* from who made it to the number of its legs, as they are written */
    size_t terms_size;
    const uint8_t *by, *counterparty; /* counterparty: nullptr if none is named */
    struct p2l_span statement;        /* from the counterparty to the tolerance, as it is written */
    struct p2l_span days;             /* trade day, settlement day and calendar, as they are written */
    struct p2l_span calendar;         /* its name */
    struct p2l_span reference;        /* the common one */
    uint64_t origin, trade_day, settle_day, tolerance, leg_count;
    uint8_t legs_digest[32];
    uint64_t legs_there, processing, matched, settlement;
    char reason[5]; /* four letters, or none */
    uint8_t rule[P2L_RULE_MAX];
    size_t rule_size;
    uint64_t participants, affirmed, holds, cancels;
    int has_pair, is_principal;
    uint8_t pair[32];
    uint64_t effective_day, settle_from_ms, expires_ms, due_kind, due_ms;
    struct p2l_moment entry, irrevocable, final;
    uint64_t rules_version, calendar_version;
    size_t moved_size, own_reference_size, former_digests_size;
    uint8_t own_reference[P2L_OWN_REFERENCE_MAX], former_digests[64];
    uint64_t first_trade_day;
    size_t firms_size, stated_digest_size, links_size;
    uint8_t firms[P2L_FIRMS_MAX], stated_digest[32], links[P2L_LINKS_MAX];
    size_t venue_size, clients_size;
    uint8_t venue[32], clients[P2L_CLIENTS_MAX];
    int is_otc;
    uint8_t moved[P2L_CLOSURES_MAX]; /* the closed days that postponed it, as text */
};
static_assert(P2L_FIRMS_MAX <= UINT8_MAX && P2L_CLIENTS_MAX <= UINT8_MAX && P2L_LINKS_MAX <= UINT8_MAX,
              "a row states the length of these fields in one byte");
/* The row that such an operation begins; 0 if its terms are too long for one. */
int p2l_instruction_begin(struct p2l_instruction *row, const struct p2l_instruct *operation);
/* The `side_subject` of settlement/indexes.py. */
void p2l_side_subject(const uint8_t by[32], uint64_t trade_day, struct p2l_span own_reference, uint8_t subject[32]);
/* The `derived_identifier` of settlement/indexes.py. */
void p2l_side_derive_id(const uint8_t by[32], struct p2l_span own_reference, uint8_t id[32]);
/* Whether the side with that identifier exists and has a `side_subject`, which no index then lists (instruction_indexes.c). */
int p2l_derived_side_has_subject(const struct p2l_state *state, const uint8_t sender[32], struct p2l_span own_reference,
                                 const uint8_t subject[32]);
/* Whether a side has that identifier. */
int p2l_side_has_derived_id(const struct p2l_instruction *row);
/* 0 if there is no such row, or not one of this form. */
int p2l_instruction_read(const struct p2l_state *state, const uint8_t id[32], struct p2l_instruction *row);
/* Whether an instruction exists and has this sender, whatever its other fields are. */
int p2l_instruction_is_sent_by(const struct p2l_state *state, const uint8_t id[32], const uint8_t sender[32]);
/* Also updates the sides that are linked to it. */
int p2l_instruction_write(struct p2l_journal *journal, const struct p2l_instruction *row);
/* Writes a principal, and into the one that follows it what they have in common; `follower` is written over. */
int p2l_instruction_write_both(struct p2l_journal *journal, const struct p2l_instruction *row,
                               struct p2l_instruction *follower);
void p2l_instruction_reason(struct p2l_instruction *row, const char *reason);
/* Gives it another item in the queue of scheduled tasks, or with kind 0 none. The row is not written. */
int p2l_instruction_due(struct p2l_journal *journal, struct p2l_instruction *row, uint64_t kind, uint64_t time_ms);

enum { P2L_LEG_SIDES = 34 + 34 + 18, P2L_LEG_MAX = P2L_LEG_SIDES + 9 };
struct p2l_leg {
    const uint8_t *deliverer, *receiver, *asset;
    uint64_t amount;
    struct p2l_span fields; /* these, as they are written: the first P2L_LEG_SIDES bytes say who gives whom what */
    int is_charge;          /* 0 in an operation, whose labels stand apart */
};
int p2l_leg_read(struct p2l_reader *reader, struct p2l_leg *leg);
/* Reads a row of LEGS. */
int p2l_leg_decode(struct p2l_span row, struct p2l_leg *leg);
int p2l_leg_write(struct p2l_journal *journal, const uint8_t instruction[32], uint32_t index, const struct p2l_leg *leg);
/* Orders legs by deliverer, receiver, asset and amount. */
int p2l_leg_is_before(const struct p2l_leg *one, const struct p2l_leg *other);
/* terms_digest, and one step of legs_digest, in primitives/market/instructions.py. */
void p2l_digest_begin(const struct p2l_instruction *row, uint8_t digest[32]);
void p2l_digest_add(uint8_t digest[32], const struct p2l_leg *leg);
/* The legs of an instruction, in order: their number, or -1 if there are more than `most` or one cannot be read. */
int p2l_legs_of(const struct p2l_state *state, const uint8_t instruction[32], struct p2l_leg *legs, int most);

/* What a participant has said. */
struct p2l_affirmation {
    uint8_t account[32];
    int affirmed, held, cancels;
};
/* 1; 0 if there is none; -1 if it cannot be read. */
int p2l_affirmation_read(const struct p2l_state *state, const uint8_t instruction[32], const uint8_t *account,
                         struct p2l_affirmation *said);
int p2l_affirmation_write(struct p2l_journal *journal, const uint8_t instruction[32],
                          const struct p2l_affirmation *said);
int p2l_affirmation_delete(struct p2l_journal *journal, const uint8_t instruction[32], const uint8_t *account);
/* All participants, in the order of their accounts: their number, or -1 as of legs. */
int p2l_affirmations_of(const struct p2l_state *state, const uint8_t instruction[32], struct p2l_affirmation *said,
                        int most);

#endif
