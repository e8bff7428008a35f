/* Settlement instructions and standing offers in the bulk path. instruction_entry.c enters and matches instructions,
 * settlement.c settles them, offer_taking.c takes offers, and movements.c moves the units.
 *
 * All follow market/features/ and use the same rows. A function that returns 0 leaves the operation to the rules in
 * Python; the caller then rolls back its writes in the journal and in the books. Entering and affirming may have recorded a
 * refusal instead (p2l_decline in refusals.h). */

#ifndef P2L_TRADES_H
#define P2L_TRADES_H

#include "market/assets.h"
#include "market/calendars.h"
#include "market/conditions.h"
#include "market/holders.h"
#include "market/instructions.h"

struct p2l_dealings {
    struct p2l_conditions *conditions;
    struct p2l_books *books; /* these two are the execution's */
    struct p2l_assets *assets;
    struct p2l_journal journal;
    struct p2l_calendars calendars;
    uint64_t height, time_ms, rules_version; /* of the block */
    int has_surcharges;                      /* they apply to instructions and trading orders */
    int is_surchargeable;                    /* and the transaction at hand is simple */
    int has_pool_leg;                        /* that transaction has one, before GATE_POOLS_HAVE_NO_LEGS */
    int has_met_new_flags;                   /* it has passed flags that the core of version 5 left to Python */
    const uint8_t *settled_later;            /* the instruction of the operation at hand, if its transaction settles it */
    struct p2l_moved *moved; /* where movements are told */
    struct p2l_rule rule;    /* of the refusal of the transaction at hand; empty if none is named */
};

/* Where units lie: in a bucket, in all but the free one for an object. */
struct p2l_spot {
    uint8_t bucket;
    const uint8_t *reference;
};
/* The first sets free units of an account aside; the second brings units of a deliverer to the free ones of a receiver, if
 * nothing speaks against it. Both tell it, as done by `operation`. Notes were reserved, at most P2L_MOVE_NOTES for each. */
enum { P2L_MOVE_NOTES = 2 + P2L_HOLDERS_NOTES };
int p2l_reserve(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, struct p2l_spot target,
                uint64_t amount, uint8_t operation);
int p2l_move(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *deliverer, struct p2l_spot source,
             const uint8_t *receiver, uint64_t amount, uint8_t operation);
/* Units that were set aside become free again; one note. */
int p2l_give_back(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, struct p2l_spot source,
                  uint64_t amount, uint8_t operation);

static inline void p2l_dealings_free(struct p2l_dealings *dealings)
{
    p2l_calendars_free(&dealings->calendars);
    p2l_journal_free(&dealings->journal);
}

/* A party instructs a trade, mostly with a counterparty that it waits for or finds; a venue instructs a trade that was made there.
 * All legs come at once. */
int p2l_enter(struct p2l_dealings *dealings, const struct p2l_instruct *operation);
int p2l_affirm(struct p2l_dealings *dealings, const struct p2l_affirm *operation);

/* Whether a new record is dated within the duplicate window, and no retired one had its identifier (retirement.c). */
int p2l_is_no_duplicate(const struct p2l_state *state, const uint8_t id[32], uint64_t day);
/* An operation that may repeat another one; see conditions/repeats.py. */
struct p2l_repeatable {
    uint8_t code;
    const uint8_t *by, *salt, *id;
    struct p2l_span reference;
    uint64_t settle_day; /* of an instruction */
};
/* Its own identifier and its public one, and the row that note_private_id writes. */
struct p2l_repeats {
    int count, has_row;
    uint8_t ids[2][32], key[81];
};
/* Both return 0 if that is for Python. */
int p2l_repeats_find(const struct p2l_dealings *dealings, const struct p2l_repeatable *operation, struct p2l_repeats *repeats);
int p2l_repeats_note(struct p2l_dealings *dealings, const struct p2l_repeats *repeats);
/* The two steps of use_identifier in conditions/retired.py. The first returns a reason, and the second a status. */
int p2l_identifier_check(const struct p2l_state *state, const uint8_t id[32]);
int p2l_identifier_remember(struct p2l_state *state, const uint8_t id[32], uint64_t time_ms, uint64_t day);

/* Whether the task of an instruction falls on a day that was closed at short notice, so that Python has to postpone it. */
static inline int p2l_is_due_on_closed_day(const struct p2l_calendar *calendar, const struct p2l_instruction *row)
{
    return calendar->closed_days.count > 0 && p2l_calendar_is_closed(calendar, p2l_calendar_day_of(calendar, row->due_ms));
}

/* Settles an instruction that is a principal. 1 if it has; else 0, and what was written of it is to be taken back. */
int p2l_settle_one(struct p2l_dealings *dealings, const uint8_t *id, uint8_t operation, uint64_t *cost);

/* A participant settles an instruction. */
int p2l_settle(struct p2l_dealings *dealings, const struct p2l_settle *operation);

/* A holding's free units, with the changes in the books; 0 if its row cannot be read. */
int p2l_free_units_read(struct p2l_dealings *dealings, const uint8_t *asset, const uint8_t *account, uint64_t *units);

/* The steps of a settlement that a netting cycle shares. The first checks all but the units and their guards. It returns
 * P2L_REASON_OK, the refusal of a permission or a venue, or P2L_UNDECIDED. */
int p2l_settlement_check(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                         const struct p2l_instruction *row, const struct p2l_leg *legs, int count);
int p2l_may_bring_claim(const struct p2l_dealings *dealings, const struct p2l_instruction *row,
                        const struct p2l_leg *legs, int count);
/* Pays a charge of instruction `id` in full. Its `unreserved` part comes from the payer's free units. */
int p2l_charge_pay(struct p2l_dealings *dealings, const uint8_t *id, const struct p2l_leg *charge, uint64_t unreserved,
                   uint8_t operation);
/* The row is locked and final as of now, on this day. It is not written. */
void p2l_set_settled(const struct p2l_dealings *dealings, const struct p2l_calendar *calendar,
                     struct p2l_instruction *row, int64_t day);
/* Whether an account in the legs of an instruction has defaulted in its market, or the legs cannot be read (netting.c). */
int p2l_names_defaulter(const struct p2l_dealings *dealings, const struct p2l_instruction *row);
/* One piece of the close of a netting cycle (netting.c), if the first item of the queue stands for one. The item stays. */
int p2l_advance_cycle(struct p2l_dealings *dealings, const uint8_t item[41], uint64_t *cost);

/* The operation that takes lots of an offer. One that was placed in the same execution is not there yet. The
 * books have no notes yet. */
struct p2l_take {
    const uint8_t *offer, *by;
    uint64_t lots;
    const uint8_t *pays, *gets; /* the stated terms of all lots; nullptr and 0 where not stated */
    uint64_t pays_amount, gets_amount;
};
int p2l_take_read(struct p2l_reader *reader, uint64_t field_count, struct p2l_take *operation);
int p2l_take(struct p2l_dealings *dealings, const struct p2l_take *operation);

#endif
