/* The bulk path: executes transfers, locks, releases, allocations, crossings, standing offers, instructions and trading orders in
 * order, by the rules of docs/reference/protocol/transactions.md.
 *
 * In a large state nearly every look at a row waits for memory, so transactions are taken in windows: what all of a
 * window will look at is searched for together (p2l_state_search), then they are executed one after another over what
 * was found. Accounts and assets do not change here. Holdings and locks change in the books, which hold each row that
 * was met in this call, and are written to the tree at the end, once each and together (p2l_state_change). So does the
 * native money of the payers where there are fees. Rows of REPLAY are new: they are kept in a memory of their own, where
 * later transactions find them, and go into the tree together as well.
 *
 * A transaction notes what the rows were before it changed them; one that fails, or turns out not to be for this path,
 * is taken back by these notes and leaves no trace in the books. The order of the checks is the protocol's;
 * _reference/ says the same in Python of plain transactions: transfers, locks and releases of what bears no rules.
 *
 * Where the time of the block is known, offers and assets with rules about holders or permissions are judged as well
 * (conditions.c), as are omnibus accounts and trust limits, and instructions enter and settle (trades.h), as in market/. Everyday
 * refusals are decided here, with the name of their rule (refusals.h). Rare ones are left undecided, for Python.
 * Given the block's gas, plain calls of programs run here too (calls.h). So do channel entries (channels.h).
 * An approved step counts as the signature of its account (approvals.h).
 *
 * Where work is counted, a simple transaction that meets flags may bear a surcharge (market/execution/surcharges.py). Python counts those, so
 * this path leaves it each transaction that bears one. Once the budget is spent, it answers block_full itself. */

#include "allocator.h"
#include "exchange/exchange.h"
#include "market/approvals.h"
#include "market/assets.h"
#include "market/calls.h"
#include "market/channels.h"
#include "market/concerns.h"
#include "market/credit.h"
#include "market/crossings.h"
#include "market/freezes.h"
#include "market/holders.h"
#include "market/idempotency.h"
#include "market/offers.h"
#include "market/surcharges.h"
#include "market/omnibus.h"
#include "market/prefetch.h"
#include "market/trades.h"
#include "market/trade_checks.h"
#include "generated/reasons.h"

#include <stdlib.h>

enum { WHOLE_TRANSACTION = 65535 };

/* What judging one step can end with, besides a reason of its own (>= 0, P2L_REASON_OK being none). */
enum { UNDECIDED = P2L_UNDECIDED };

struct operation {
    uint64_t number, amount;                /* of an offer: all that it gives, or 0 */
    const uint8_t *account, *other, *asset; /* other: receiver, controller or house; of others the account itself */
    uint32_t account_at, other_at;          /* in the window's accounts */
    uint32_t source, target;                /* rows: the account's holding; the one that receives, the lock, or the offer */
};

/* What an operation says beside. */
union terms {
    struct p2l_span payment_reference;
    struct p2l_offer offer;
    struct p2l_instruct instruct;
    struct p2l_affirm affirm;
    struct p2l_settle settle;
    struct p2l_take take;
    struct p2l_order_operation order;
    struct p2l_call call;
    struct p2l_allocation allocation;
    struct p2l_crossing crossing;
    struct p2l_channel_entry entry;
    struct p2l_approved_step approved;
};

/* One transaction of the window. */
struct step {
    size_t operations_at;
    uint32_t payer_at;  /* in the window's accounts */
    uint32_t payer_row; /* his native money; only where there are fees */
    uint8_t replay_key[40];
    uint8_t remembered; /* in the tree */
};

struct window {
    struct step *steps;
    size_t count;
    struct operation *operations;
    union terms *terms; /* beside the operations */
    size_t operation_count, operation_capacity;
    struct p2l_search *accounts, *rows; /* room for 2 x operations + steps each */
    size_t account_count;
};

enum { STEPS_MAX = 64, OPERATIONS_MAX = 192 /* unless the first transaction alone has more */ };

struct execution {
    struct p2l_memo *memo;
    struct p2l_state *state;
    const struct p2l_columns *columns;
    const struct p2l_place *place;
    uint64_t collected, secret[P2L_SECRET_WORDS];
    struct p2l_conditions *conditions; /* nullptr where only plain transactions are judged */
    struct p2l_books books;
    struct p2l_memory memory;
    struct p2l_offers offers;
    struct p2l_dealings dealings;
    struct window window;
    struct p2l_assets assets;
    struct p2l_exchange exchange;
    struct p2l_trading *trading;
    struct p2l_calls *calls; /* or nullptr */
    int has_ruled_asset;     /* the transaction at hand has moved one with permissions or corporate actions */
    struct p2l_paid_key paid_key; /* of that transaction */
};

/* Windows ------------------------------------------------------------------------------------------------------- */

static int is_trading(const struct operation *operation)
{
    return operation->number == ENTER_TRADING_ORDER || operation->number == CANCEL_TRADING_ORDER;
}

/* The last field of a transfer, which has it only if its array has six items. */
static int read_payment_reference(struct p2l_reader *reader, uint64_t count, struct p2l_span *reference)
{
    reference->data = reader->data + reader->position;
    if (count == 6 && !p2l_read_text(reader, 1, MAX_PAYMENT_REFERENCE, &reference->data))
        return 0;
    reference->size = (size_t)(reader->data + reader->position - reference->data);
    return 1;
}

/* The scan has checked these bytes; a read that fails can only mean that they are not the scanned ones. */
static int next_operation(struct p2l_reader *reader, struct operation *operation, union terms *terms)
{
    uint64_t count;
    if (!p2l_read_array(reader, &count) || !p2l_read_uint(reader, &operation->number))
        return 0;
    if (operation->number == INSTRUCT) {
        if (!p2l_instruct_read(reader, count - 1, &terms->instruct))
            return 0;
        operation->account = operation->other = terms->instruct.by;
        return 1;
    }
    if (operation->number == AFFIRM) {
        if (!p2l_affirm_read(reader, count - 1, &terms->affirm))
            return 0;
        operation->account = operation->other = terms->affirm.account;
        return 1;
    }
    if (operation->number == SETTLE) {
        if (!p2l_settle_read(reader, &terms->settle))
            return 0;
        operation->account = operation->other = terms->settle.by;
        return 1;
    }
    if (operation->number == TAKE_OFFER) {
        if (!p2l_take_read(reader, count - 1, &terms->take))
            return 0;
        operation->account = operation->other = terms->take.by;
        return 1;
    }
    if (is_trading(operation)) {
        if (!p2l_order_operation_read(reader, operation->number, &terms->order))
            return 0;
        operation->account = operation->other = terms->order.by;
        return 1;
    }
    if (operation->number == CALL_PROGRAM) {
        if (!p2l_call_read(reader, &terms->call))
            return 0;
        operation->account = operation->other = terms->call.by;
        return 1;
    }
    if (operation->number == APPEND_ENTRY) {
        if (!p2l_channel_entry_read(reader, &terms->entry))
            return 0;
        operation->account = operation->other = terms->entry.by;
        return 1;
    }
    if (operation->number == EXECUTE_APPROVED) {
        if (!p2l_approved_step_read(reader, &terms->approved))
            return 0;
        operation->account = operation->other = terms->approved.by;
        return 1;
    }
    if (operation->number == ALLOCATE) {
        if (!p2l_allocation_read(reader, &terms->allocation))
            return 0;
        operation->account = operation->other = terms->allocation.account;
        return 1;
    }
    if (operation->number == CROSS) {
        if (!p2l_crossing_read(reader, &terms->crossing))
            return 0;
        operation->account = operation->other = terms->crossing.account;
        operation->asset = terms->crossing.asset;
        operation->amount = terms->crossing.amount;
        return 1;
    }
    if (operation->number == PLACE_OFFER) {
        struct p2l_offer *offer = &terms->offer;
        if (!p2l_offer_read(reader, offer))
            return 0;
        operation->account = operation->other = offer->by;
        operation->asset = offer->gives;
        operation->amount = p2l_offer_given(offer);
        return 1;
    }
    if (!p2l_read_bytes(reader, 32, &operation->account))
        return 0;
    if (operation->number == TRANSFER)
        return p2l_read_bytes(reader, 32, &operation->other) && p2l_read_bytes(reader, 16, &operation->asset) &&
               p2l_read_uint(reader, &operation->amount) && read_payment_reference(reader, count, &terms->payment_reference);
    return p2l_read_bytes(reader, 16, &operation->asset) && p2l_read_uint(reader, &operation->amount) &&
           p2l_read_bytes(reader, 32, &operation->other);
}

/* About an instruction, an offer or a trading order, which says itself what moves; or an allocation, entry or approval, which moves nothing. */
static int is_dealing(const struct operation *operation)
{
    return operation->number == INSTRUCT || operation->number == AFFIRM || operation->number == SETTLE ||
           operation->number == TAKE_OFFER || operation->number == ALLOCATE || operation->number == APPEND_ENTRY ||
           operation->number == EXECUTE_APPROVED || is_trading(operation);
}

/* The identifier of the instruction that an operation makes or names, or nullptr. */
static const uint8_t *instruction_of(const struct operation *operation, const union terms *terms)
{
    if (operation->number == INSTRUCT)
        return terms->instruct.id;
    if (operation->number == AFFIRM)
        return terms->affirm.instruction;
    return operation->number == SETTLE ? terms->settle.instruction : nullptr;
}

/* The place of an account among those of the window, of which the last few are the transaction's own. */
static uint32_t window_account(struct window *window, size_t first, const uint8_t *account)
{
    size_t back = window->account_count > first + 4 ? window->account_count - 4 : first;
    for (size_t i = back; i < window->account_count; i++)
        if (memcmp(window->accounts[i].key, account, 32) == 0)
            return (uint32_t)i;
    window->accounts[window->account_count].key = account;
    return (uint32_t)window->account_count++;
}

static int window_reserve(struct execution *execution, size_t operations)
{
    struct window *window = &execution->window;
    void *memory;
    if (operations <= window->operation_capacity)
        return 1;
    memory = p2l_reallocate(window->operations, operations * sizeof *window->operations);
    if (memory == nullptr)
        return 0;
    window->operations = memory;
    memory = p2l_reallocate(window->terms, operations * sizeof *window->terms);
    if (memory == nullptr)
        return 0;
    window->terms = memory;
    memory = p2l_reallocate(window->accounts, (2 * operations + STEPS_MAX) * sizeof *window->accounts);
    if (memory == nullptr)
        return 0;
    window->accounts = memory;
    memory = p2l_reallocate(window->rows, (2 * operations + STEPS_MAX) * sizeof *window->rows);
    if (memory == nullptr)
        return 0;
    window->rows = memory;
    if (!p2l_books_reserve_notes(&execution->books, P2L_CROSSING_NOTES * operations)) /* a transfer takes fewer */
        return 0;
    window->operation_capacity = operations;
    return 1;
}

/* Searches for the rows of one table among those of the books from `first` on. */
static void rows_search(struct execution *execution, unsigned table, size_t first)
{
    struct p2l_books *books = &execution->books;
    struct p2l_search *searches = execution->window.rows;
    size_t count = 0;
    for (size_t i = first; i < books->count; i++)
        if (books->rows[i].table == table)
            searches[count++].key = books->rows[i].key;
    p2l_state_search(execution->state, table, searches, count);
    count = 0;
    for (size_t i = first; i < books->count; i++)
        if (books->rows[i].table == table)
            books->rows[i].value = searches[count++].value;
}

/* The row that an operation changes beside the holding of its account. */
static uint32_t target_row(struct p2l_books *books, const struct operation *operation, const union terms *terms)
{
    uint8_t id[32];
    if (operation->number == CROSS)
        return p2l_books_row(books, HOLDINGS, terms->crossing.target, operation->account, nullptr);
    if (operation->number == TRANSFER)
        return p2l_books_row(books, HOLDINGS, operation->asset, operation->other, nullptr);
    if (operation->number != PLACE_OFFER)
        return p2l_books_row(books, LOCKS, operation->asset, operation->account, operation->other);
    p2l_offer_id(&terms->offer, id);
    return p2l_books_row(books, OFFERS, nullptr, id, nullptr);
}

/* Whether a transaction is one for this path, as far as its operations tell. */
static int is_for_bulk(const struct execution *execution, const struct p2l_row *row)
{
    const int is_known = row->bulk || (row->call && execution->calls != nullptr);
    if (row->approved && execution->place->rules_version < GATE_APPROVED_STEPS_IN_BULK)
        return 0;
    return (row->plain || (is_known && execution->conditions != nullptr)) &&
           row->rules_version <= execution->place->rules_version;
}

/* Takes the transactions for this path from `start` on, as many as the window has room for, and finds what they will look at.
 * A step that cannot be read ends the window. So does a call, which may well be for Python. */
static int window_open(struct execution *execution, size_t start)
{
    const struct p2l_columns *columns = execution->columns;
    struct window *window = &execution->window;
    struct p2l_books *books = &execution->books;
    struct p2l_search replays[STEPS_MAX];
    const struct p2l_order_operation *orders[OPERATIONS_MAX];
    const uint8_t *instructions[OPERATIONS_MAX];
    const struct p2l_instruct *entries[OPERATIONS_MAX];
    size_t operations = 0, order_count = 0, instruction_count = 0, entry_count = 0, known = books->count;

    window->count = window->operation_count = window->account_count = 0;
    for (size_t i = start; i < columns->count && window->count < STEPS_MAX; i++) {
        if (!is_for_bulk(execution, &columns->rows[i]))
            break;
        operations += columns->rows[i].operation_count;
        if (window->count > 0 && operations > OPERATIONS_MAX)
            break;
        if (!window_reserve(execution, operations > OPERATIONS_MAX ? operations : OPERATIONS_MAX))
            return P2L_NO_MEMORY;
        window->count++;
        if (columns->rows[i].call)
            break;
    }
    if (!p2l_books_reserve(books, 2 * (operations > OPERATIONS_MAX ? operations : OPERATIONS_MAX) +
                                      (execution->place->fee != 0 ? STEPS_MAX : 0)) ||
        !p2l_memory_reserve(&execution->memory, STEPS_MAX))
        return P2L_NO_MEMORY;
    for (size_t i = 0; i < window->count; i++) {
        const struct p2l_row *row = &columns->rows[start + i];
        struct p2l_reader reader = {columns->data, row->operations_at, row->end, 0, 0};
        struct step *step = &window->steps[i];
        size_t first = window->account_count;
        step->operations_at = window->operation_count;
        step->remembered = 0;
        step->payer_at = window_account(window, first, columns->data + row->fee_payer_at);
        if (execution->place->fee != 0)
            step->payer_row = p2l_books_row(books, NATIVE, nullptr, columns->data + row->fee_payer_at, nullptr);
        p2l_store64(step->replay_key, row->valid_until);
        memcpy(step->replay_key + 8, columns->ids + 32 * (start + i), 32);
        replays[i].key = step->replay_key;
        for (uint32_t k = 0; k < row->operation_count; k++) {
            struct operation *operation = &window->operations[window->operation_count];
            union terms *terms = &window->terms[window->operation_count++];
            if (!next_operation(&reader, operation, terms)) {
                window->count = i;
                break;
            }
            if (operation->number == ALLOCATE && p2l_allocation_find_house(execution->state, &terms->allocation))
                operation->other = terms->allocation.house;
            operation->account_at = window_account(window, first, operation->account);
            operation->other_at = window_account(window, first, operation->other);
            if (operation->number == ENTER_TRADING_ORDER)
                p2l_order_identify(&terms->order);
            if (is_trading(operation) && order_count < OPERATIONS_MAX)
                orders[order_count++] = &terms->order;
            if (instruction_count < OPERATIONS_MAX)
                instruction_count += (instructions[instruction_count] = instruction_of(operation, terms)) != nullptr;
            if (operation->number == INSTRUCT && entry_count < OPERATIONS_MAX)
                entries[entry_count++] = &terms->instruct;
            if (is_dealing(operation) || row->call)
                continue;
            operation->source = p2l_books_row(books, HOLDINGS, operation->asset, operation->account, nullptr);
            operation->target = target_row(books, operation, terms);
        }
    }
    p2l_state_search(execution->state, ACCOUNTS, window->accounts, window->account_count);
    rows_search(execution, HOLDINGS, known);
    rows_search(execution, LOCKS, known);
    if (books->counts[OFFERS] > 0)
        rows_search(execution, OFFERS, known);
    if (execution->place->fee != 0)
        rows_search(execution, NATIVE, known);
    p2l_state_search(execution->state, REPLAY, replays, window->count);
    for (size_t i = 0; i < window->count; i++)
        window->steps[i].remembered = replays[i].value.data != nullptr;
    if (order_count > 0)
        p2l_orders_prefetch(&execution->exchange, orders, order_count);
    if (instruction_count > 0) {
        p2l_prefetch_begin(execution->state, execution->memo);
        p2l_instructions_prefetch(execution->state, instructions, instruction_count);
        p2l_prefetch_entries(execution->state, entries, entry_count);
    }
    return P2L_OK;
}

/* Whether the table holds the step's row: it did when the call began, or an earlier step makes it. */
static int is_remembered(const struct execution *execution, const struct step *step)
{
    return step->remembered || p2l_memory_holds(&execution->memory, step->replay_key);
}

/* Rules --------------------------------------------------------------------------------------------------------- */

/* The value of an account with no flags but the allowed ones; the reader stands after the flags. */
static int check_row(struct p2l_span value, uint64_t allowed, struct p2l_reader *reader)
{
    uint64_t flags;
    if (value.data == nullptr)
        return P2L_REASON_UNKNOWN_ACCOUNT;
    *reader = p2l_reader_over(value);
    if (!p2l_read_versioned(reader, 3) || !p2l_read_uint(reader, &flags) || (flags & ~allowed) != 0)
        return UNDECIDED;
    return P2L_REASON_OK;
}

/* The flags under which an account's units move here, once each of them has been checked. */
static uint64_t judged_flags(const struct execution *execution)
{
    return execution->conditions != nullptr ? ACCOUNT_OMNIBUS | ACCOUNT_TRUST_LIMITED | P2L_ACCOUNT_BY_ASSET : 0;
}

static int check_account(struct execution *execution, const struct p2l_search *account)
{
    struct p2l_reader reader;
    const int reason = check_row(account->value, 0, &reader);
    if (reason != UNDECIDED)
        return reason;
    execution->dealings.has_met_new_flags = 1;
    return check_row(account->value, judged_flags(execution), &reader);
}

/* The flags of an account of the window: none if it does not exist, and all if it cannot be read. */
static uint64_t flags_of(const struct p2l_search *account)
{
    struct p2l_reader reader;
    uint64_t flags;
    if (account->value.data == nullptr)
        return 0;
    reader = p2l_reader_over(account->value);
    return p2l_read_versioned(&reader, 3) && p2l_read_uint(&reader, &flags) ? flags : UINT64_MAX;
}

static uint64_t operation_flags(const struct execution *execution, const struct operation *operation)
{
    const struct p2l_search *accounts = execution->window.accounts;
    return flags_of(&accounts[operation->account_at]) | flags_of(&accounts[operation->other_at]);
}

/* Whether operations go on with an asset: none, unknown_asset, or UNDECIDED. */
static int check_asset(const struct execution *execution, const struct p2l_asset *asset)
{
    const uint64_t judged = execution->conditions != nullptr ? P2L_ASSET_JUDGED : 0;
    if (!asset->is_there)
        return P2L_REASON_UNKNOWN_ASSET;
    return asset->is_readable && (asset->flags & ~judged) == 0 ? P2L_REASON_OK : UNDECIDED;
}

/* Nearly all accounts have one key: `[1, 0, [t, [[key, w]], v]]` with t, w and v below 128. */
static int one_key_policy(struct p2l_span value, const uint8_t **key, int *enough)
{
    static const uint8_t HEAD[4] = {0x93, 0x01, 0x00, 0x93}, MIDDLE[4] = {0x91, 0x92, 0xc4, 0x20};
    const uint8_t *data = value.data;
    if (value.size != 43 || memcmp(data, HEAD, 4) != 0 || memcmp(data + 5, MIDDLE, 4) != 0)
        return 0;
    if (data[4] < 1 || data[4] > 0x7f || data[41] < data[4] || data[41] > 0x7f || data[42] < 1 || data[42] > 0x7f)
        return 0;
    *key = data + 9;
    *enough = 1;
    return 1;
}

/* Rule 4 for one account. Keys and signers ascend, so one walk over both finds the common ones.
 * `approver` is the account, if any, whose approved step the transaction is. */
static int check_authority(const struct p2l_search *account, uint64_t allowed, const uint8_t *signers,
                           size_t signer_count, const uint8_t *approver)
{
    struct p2l_reader reader;
    struct p2l_policy policy;
    uint64_t weight = 0;
    size_t signer = 0;
    const uint8_t *key;
    int reason, enough;
    if (approver != nullptr && memcmp(account->key, approver, 32) == 0)
        return check_row(account->value, allowed, &reader);
    if (account->value.data != nullptr && one_key_policy(account->value, &key, &enough)) {
        for (; signer < signer_count; signer++)
            if (memcmp(signers + 32 * signer, key, 32) == 0)
                return P2L_REASON_OK;
        return P2L_REASON_UNAUTHORISED;
    }
    reason = check_row(account->value, allowed, &reader);
    if (reason != P2L_REASON_OK)
        return reason;
    if (!p2l_read_policy(&reader, &policy) || reader.position != reader.end)
        return UNDECIDED;
    for (size_t i = 0; i < policy.count; i++) {
        while (signer < signer_count && memcmp(signers + 32 * signer, policy.keys[i], 32) < 0)
            signer++;
        if (signer < signer_count && memcmp(signers + 32 * signer, policy.keys[i], 32) == 0)
            weight += policy.weights[i]; /* at most 16 weights below 2^32 */
    }
    return weight >= policy.threshold ? P2L_REASON_OK : P2L_REASON_UNAUTHORISED;
}

/* Rule 4 for an account whose own keys have not signed. A sub-account's broker signs for it, and pays its fee from `payer_row`. */
static int check_broker(struct execution *execution, const struct p2l_row *row, const uint8_t *account, uint32_t *payer_row,
                        const uint8_t *approver)
{
    const uint8_t *signers = execution->columns->public_keys + 32 * (size_t)row->first_signature;
    int is_frozen = 0, reason;
    struct p2l_search broker = {.key = p2l_sub_account_broker(execution->state, account, &is_frozen)};
    if (broker.key == nullptr)
        return P2L_REASON_UNAUTHORISED;
    if (execution->conditions == nullptr || !p2l_state_get(execution->state, ACCOUNTS, broker.key, &broker.value))
        return UNDECIDED;
    if ((reason = check_authority(&broker, UINT64_MAX, signers, row->signature_count, approver)) != P2L_REASON_OK)
        return reason;
    if (is_frozen || (p2l_account_flags(execution->state, account) & ACCOUNT_EXPELLED))
        return !row->plain ? UNDECIDED : is_frozen ? P2L_REASON_ORDER_STOPS : P2L_REASON_EXPELLED;
    if (row->call)
        return UNDECIDED;
    if (payer_row != nullptr && execution->place->fee != 0) {
        if (!p2l_books_reserve(&execution->books, 1))
            return UNDECIDED;
        *payer_row = p2l_books_find(&execution->books, execution->state, NATIVE, nullptr, broker.key);
    }
    return P2L_REASON_OK;
}

/* What the guards say of a transfer or a lock, in the order of market/move.py. Its holders are counted, and rows may move. */
static int check_guards(struct execution *execution, struct p2l_asset *asset, const struct operation *operation, uint64_t flags,
                        int is_concerned)
{
    struct p2l_rule *rule = &execution->dealings.rule;
    const uint64_t amount = operation->amount, free_units = execution->books.rows[operation->source].amounts[0];
    int reason = P2L_REASON_OK;
    if (asset->flags & ASSET_PERMISSIONED)
        reason = p2l_permission_check(execution->conditions, operation->number, operation->account, operation->asset, amount, rule);
    if (reason == P2L_REASON_OK && (asset->flags & ASSET_PERMISSIONED) &&
        !p2l_may_trade(&execution->dealings, operation->number, operation->account, operation->asset, amount))
        return UNDECIDED; /* The account's customer is barred. */
    execution->has_ruled_asset |= (asset->flags & (ASSET_PERMISSIONED | ASSET_CLAIMS)) != 0;
    if (reason == P2L_REASON_OK && (flags & ACCOUNT_OMNIBUS))
        reason = p2l_shares_check(execution->state, operation->asset, operation->account, free_units - amount, rule);
    if (reason == P2L_REASON_OK && is_concerned)
        return flags & ACCOUNT_ORDERED ? p2l_freeze_refusal(&execution->dealings, operation->asset, operation->account, free_units, amount)
                                       : UNDECIDED;
    if (reason != P2L_REASON_OK || operation->number != TRANSFER)
        return reason;
    reason = p2l_asset_count(asset, execution->conditions, &execution->books, execution->state, operation->account,
                             operation->other, amount, rule);
    if (reason == P2L_REASON_OK && (flags & ACCOUNT_TRUST_LIMITED))
        reason = p2l_trust_check(&execution->dealings, operation->asset, operation->other, amount, rule);
    return reason;
}

/* An offer is placed, or left to the rules in Python. */
static int place_offer(struct execution *execution, const struct operation *operation, const struct p2l_offer *offer)
{
    struct p2l_books *books = &execution->books;
    struct p2l_books_row *source, *placed = &books->rows[operation->target];
    const uint8_t *maker, *taker;
    struct p2l_span row;
    size_t number;

    if (operation->amount == 0 || placed->value.data != nullptr || placed->amounts[0] != 0 ||
        execution->place->time_ms > offer->expires_ms || memcmp(offer->gives, offer->takes, 16) == 0 ||
        !p2l_asset_find(&execution->assets, execution->state, offer->takes)->is_there ||
        p2l_asset_find(&execution->assets, execution->state, offer->takes)->flags & P2L_ASSET_WATCHED ||
        check_asset(execution, p2l_asset_find(&execution->assets, execution->state, offer->gives)) != P2L_REASON_OK)
        return UNDECIDED;
    if (execution->place->rules_version >= GATE_OFFERS_KEEP_THEIR_TERMS &&
        p2l_offer_ended_recently(execution->state, placed->key, execution->place->time_ms))
        return UNDECIDED;
    if (offer->taker != nullptr &&
        (!p2l_state_get(execution->state, ACCOUNTS, offer->taker, &row) ||
         !p2l_holder_of(execution->state, offer->by, &maker) ||
         !p2l_holder_of(execution->state, offer->taker, &taker) || memcmp(maker, taker, 32) == 0))
        return UNDECIDED;
    if (!p2l_is_permitted(execution->conditions, PLACE_OFFER, offer->by, offer->gives, operation->amount) ||
        !p2l_may_trade(&execution->dealings, PLACE_OFFER, offer->by, offer->gives, operation->amount) ||
        !p2l_may_trade(&execution->dealings, PLACE_OFFER, offer->by, offer->takes, offer->takes_amount * offer->lots))
        return UNDECIDED;
    source = p2l_books_read(books, operation->source);
    if (source == nullptr)
        return UNDECIDED;
    if (source->amounts[0] < operation->amount)
        return p2l_rule_begin(&execution->dealings.rule, P2L_REASON_INSUFFICIENT_FREE, "");
    if (p2l_shares_check(execution->state, offer->gives, offer->by, source->amounts[0] - operation->amount, nullptr) != P2L_REASON_OK)
        return UNDECIDED;
    number = p2l_offers_add(&execution->offers, offer, operation->target);
    if (number == 0)
        return UNDECIDED;
    p2l_books_note(books, source);
    p2l_books_note(books, placed);
    source->amounts[0] -= operation->amount;
    source->amounts[1] += operation->amount;
    placed->amounts[0] = number;
    return P2L_REASON_OK;
}

static int release(struct execution *execution, const struct operation *operation, int is_concerned)
{
    struct p2l_books *books = &execution->books;
    const uint64_t amount = operation->amount;
    struct p2l_books_row *source, *lock = p2l_books_read(books, operation->target);
    if (lock == nullptr)
        return UNDECIDED;
    if (lock->amounts[0] < amount)
        return P2L_REASON_INSUFFICIENT_LOCKED;
    if (is_concerned || check_account(execution, &execution->window.accounts[operation->account_at]) == UNDECIDED)
        return UNDECIDED; /* guards are asked about it, though nobody needs its signature */
    source = p2l_books_read(books, operation->source);
    if (source == nullptr || source->amounts[1] < amount)
        return UNDECIDED;
    p2l_books_note(books, lock);
    p2l_books_note(books, source);
    lock->amounts[0] -= amount;
    source->amounts[1] -= amount;
    source->amounts[0] += amount;
    return P2L_REASON_OK;
}

static int cross(struct execution *execution, const struct operation *operation, const struct p2l_crossing *crossing)
{
    if (p2l_is_concerned(execution->state, operation_flags(execution, operation), crossing->target, crossing->account, crossing->account))
        return UNDECIDED;
    return p2l_crossing_apply(&execution->dealings, crossing, operation->source, operation->target);
}

/* The instruction that the first of these operations enters or affirms, if a later one settles it; else nullptr. */
static const uint8_t *settled_later(const struct window *window, const struct operation *operations, uint32_t count)
{
    const union terms *terms = &window->terms[operations - window->operations];
    const uint8_t *id;
    if (operations->number != INSTRUCT && operations->number != AFFIRM)
        return nullptr;
    id = operations->number == INSTRUCT ? terms->instruct.id : terms->affirm.instruction;
    for (uint32_t i = 1; i < count; i++)
        if (operations[i].number == SETTLE && memcmp(terms[i].settle.instruction, id, 32) == 0)
            return id;
    return nullptr;
}

/* Rule 6 for one operation. */
static int apply(struct execution *execution, const struct operation *operation)
{
    struct p2l_books *books = &execution->books;
    const uint64_t amount = operation->amount;
    struct p2l_books_row *source, *target;
    const union terms *terms = &execution->window.terms[operation - execution->window.operations];
    const uint64_t flags = execution->conditions != nullptr && !is_dealing(operation) ? operation_flags(execution, operation) : 0;
    struct p2l_dealings *dealings = &execution->dealings;
    const int is_concerned = p2l_is_concerned(execution->state, flags, operation->asset, operation->account, operation->other);
    struct p2l_asset *asset;
    int reason;

    if (is_concerned && operation->number > RELEASE) /* transfers, locks and releases may be refused */
        return UNDECIDED;
    if (operation->number == ALLOCATE) {
        asset = p2l_asset_find(&execution->assets, execution->state, terms->allocation.asset);
        execution->has_ruled_asset |= (asset->flags & ASSET_CLAIMS) != 0;
        return p2l_allocation_apply(dealings, &terms->allocation);
    }
    if (operation->number == APPEND_ENTRY)
        return p2l_channel_append(dealings, execution->columns, &terms->entry, &execution->paid_key);
    if (operation->number == EXECUTE_APPROVED)
        return p2l_step_mark_executed(&dealings->journal, &terms->approved) ? P2L_REASON_OK : UNDECIDED;
    if (operation->number == CROSS)
        return cross(execution, operation, &terms->crossing);
    if (operation->number == PLACE_OFFER)
        return place_offer(execution, operation, &terms->offer);
    if (operation->number == INSTRUCT)
        return p2l_reason_of(&dealings->rule, p2l_enter(dealings, &terms->instruct));
    if (operation->number == AFFIRM)
        return p2l_reason_of(&dealings->rule, p2l_affirm(dealings, &terms->affirm));
    if (operation->number == SETTLE)
        return p2l_settle(dealings, &terms->settle) ? P2L_REASON_OK : UNDECIDED;
    if (operation->number == TAKE_OFFER)
        return p2l_take(dealings, &terms->take) ? P2L_REASON_OK : UNDECIDED;
    if (operation->number == ENTER_TRADING_ORDER)
        return p2l_order_enter(&execution->exchange, &terms->order);
    if (operation->number == CANCEL_TRADING_ORDER)
        return p2l_order_cancel(&execution->exchange, &terms->order);
    if (amount == 0)
        return P2L_REASON_ZERO_AMOUNT;
    if (operation->number != RELEASE) {
        if (memcmp(operation->account, operation->other, 32) == 0)
            return P2L_REASON_SAME_ACCOUNT;
        reason = check_account(execution, &execution->window.accounts[operation->other_at]);
        if (reason != P2L_REASON_OK)
            return reason;
    }
    asset = p2l_asset_find(&execution->assets, execution->state, operation->asset);
    reason = check_asset(execution, asset);
    if (reason != P2L_REASON_OK)
        return reason;
    if (operation->number == RELEASE)
        return release(execution, operation, is_concerned);

    source = p2l_books_read(books, operation->source);
    if (source == nullptr)
        return UNDECIDED;
    if (source->amounts[0] < amount)
        return P2L_REASON_INSUFFICIENT_FREE;
    target = p2l_books_read(books, operation->target);
    if (target == nullptr)
        return UNDECIDED;
    if (operation->number == TRANSFER && target->amounts[0] + target->amounts[1] > UINT64_MAX - amount)
        return P2L_REASON_OVERFLOW;
    if (target->amounts[0] > UINT64_MAX - amount)
        return UNDECIDED;
    if ((asset->flags | flags) != 0) {
        if ((reason = check_guards(execution, asset, operation, flags, is_concerned)) != P2L_REASON_OK)
            return reason;
        source = &books->rows[operation->source];
        target = &books->rows[operation->target];
    }
    p2l_books_note(books, source);
    p2l_books_note(books, target);
    source->amounts[0] -= amount;
    target->amounts[0] += amount;
    if (operation->number == LOCK)
        source->amounts[1] += amount;
    return P2L_REASON_OK;
}

/* Describes a transfer or an allocation. Returns 0 for other operations. */
static int as_delivery(const struct execution *execution, const struct operation *operation, struct p2l_delivery *delivery)
{
    const struct p2l_allocation *allocation = &execution->window.terms[operation - execution->window.operations].allocation;
    if (operation->number == TRANSFER)
        *delivery = (struct p2l_delivery){operation->asset, {operation->account, operation->other}, {nullptr, nullptr}};
    else if (operation->number == ALLOCATE && execution->dealings.rules_version >= GATE_CLAIMS_FOLLOW_OWNERS)
        *delivery = (struct p2l_delivery){allocation->asset, {allocation->account, allocation->account},
                                          {allocation->source, allocation->target}};
    else
        return 0;
    return 1;
}

/* Whether the operations make a plain trade that is barred or brings a market claim, as in execution/plain_trades.py. */
static int is_unusual_trade(const struct execution *execution, const struct operation *operations, uint32_t count)
{
    const struct p2l_dealings *dealings = &execution->dealings;
    for (const struct operation *each = operations; each < operations + count && count > 1; each++) {
        struct p2l_delivery leg, price;
        unsigned payment = 0;
        if (!as_delivery(execution, each, &leg) ||
            (!p2l_is_ex_dividend(dealings, leg.asset) &&
             (each->number == ALLOCATE || p2l_may_trade(dealings, TRANSFER, each->other, each->asset, each->amount))))
            continue;
        for (const struct operation *other = operations; other < operations + count; other++)
            if (as_delivery(execution, other, &price) && (payment |= p2l_payment_for(dealings, &leg, &price)) == P2L_PAID)
                return 1;
    }
    return 0;
}

static void decide(uint8_t code[4], int reason, unsigned operation)
{
    code[0] = (uint8_t)(reason >> 8);
    code[1] = (uint8_t)reason;
    code[2] = (uint8_t)(operation >> 8);
    code[3] = (uint8_t)operation;
}

static enum guarding holding_guarding(struct execution *execution, const struct operation *operation, const uint8_t *asset)
{
    if (p2l_is_concerned(execution->state, operation_flags(execution, operation), asset, operation->account, operation->other))
        return GUARDED;
    return asset_guarding(p2l_asset_find(&execution->assets, execution->state, asset));
}

/* The strictest among a transaction's payer, and the accounts and assets that its operations name. */
static enum guarding guarding_of(struct execution *execution, const struct step *step, const struct p2l_row *row)
{
    const struct window *window = &execution->window;
    const uint64_t rules_version = execution->place->rules_version;
    enum guarding found = row->plain ? UNGUARDED : RULED;
    uint64_t flags;
    if (execution->place->surcharges == P2L_SURCHARGES_OFF ||
        !p2l_is_simple(row, rules_version >= GATE_SIMPLE_DEALINGS, rules_version >= GATE_SIMPLE_ENTRIES))
        return UNGUARDED;
    flags = flags_of(&window->accounts[step->payer_at]);
    for (size_t i = step->operations_at; i < step->operations_at + row->operation_count; i++) {
        const struct operation *operation = &window->operations[i];
        flags |= operation_flags(execution, operation);
        if (operation->number == ALLOCATE)
            found = stricter(found, holding_guarding(execution, operation, window->terms[i].allocation.asset));
        else if (!is_dealing(operation))
            found = stricter(found, holding_guarding(execution, operation, operation->asset));
        if (operation->number == CROSS)
            found = stricter(found, holding_guarding(execution, operation, window->terms[i].crossing.target));
    }
    return stricter(found, account_guarding(flags, rules_version));
}

/* Whether Python has to count a refusal. `refused` is its operation, if that has run. */
static int bears_surcharge(const struct p2l_row *row, enum guarding guarding, int reason, const struct operation *refused)
{
    return guarding != UNGUARDED &&
           !(row->groups == P2L_SIMPLE_DEALINGS && is_free_refusal(reason, refused != nullptr && is_trading(refused)));
}

/* Refuses a transaction before rule 6, unless Python has to count the refusal. */
static int refuse(uint8_t code[4], int reason, unsigned operation, const struct p2l_row *row, enum guarding guarding)
{
    if (reason == UNDECIDED || bears_surcharge(row, guarding, reason, nullptr))
        return UNDECIDED;
    decide(code, reason, operation);
    return P2L_OK;
}

/* Reports the rule that refused a transaction; 0 without memory. */
static int name_rule(struct p2l_trading *trading, size_t transaction, const struct p2l_rule *rule)
{
    if (trading->count == trading->capacity) {
        size_t capacity = trading->capacity > 0 ? 2 * trading->capacity : 16;
        void *memory = p2l_reallocate(trading->rules, capacity * sizeof *trading->rules);
        if (memory == nullptr)
            return 0;
        trading->rules = memory;
        trading->capacity = capacity;
    }
    trading->rules[trading->count] = (struct p2l_named_rule){.transaction = transaction, .size = rule->size};
    memcpy(trading->rules[trading->count++].text, rule->text, rule->size);
    return 1;
}

/* Adds the refusing rule, if there is one, to the receipt that was remembered last. */
static int record_rule(struct execution *execution, size_t transaction)
{
    const struct p2l_rule *rule = &execution->dealings.rule;
    if (rule->size > 0 && (!name_rule(execution->trading, transaction, rule) ||
                           p2l_memory_name_last(&execution->memory, execution->state, rule->text, rule->size) != P2L_OK))
        return P2L_NO_MEMORY;
    return P2L_OK;
}

/* Python refuses a leg of a pool's account, but the core of rules version 5 accepted it. So the result of such a transaction
 * depends on who decides it, and before GATE_POOLS_HAVE_NO_LEGS this path must decide exactly those that that core did. It knew no
 * allocations or crossings, none of the refusals that begin a rule, and flagged signers only in dealings.
 * tests/market/execution/test_bulk_pool_legs.py has its results. */
static int was_for_python(const struct execution *execution, const struct step *step, uint32_t operation_count)
{
    const struct window *window = &execution->window;
    uint64_t flags = flags_of(&window->accounts[step->payer_at]);
    int has_only_dealings = 1;
    for (size_t i = step->operations_at; i < step->operations_at + operation_count; i++) {
        const struct operation *operation = &window->operations[i];
        if (operation->number == ALLOCATE || operation->number == CROSS)
            return 1;
        has_only_dealings &= is_dealing(operation);
        flags |= flags_of(&window->accounts[operation->number == RELEASE ? operation->other_at : operation->account_at]);
    }
    return execution->dealings.has_met_new_flags || execution->dealings.rule.reason != P2L_REASON_OK ||
           (flags != 0 && !has_only_dealings);
}

/* Whether an approved step runs here. A transfer does not if its asset may have gone ex-dividend since the step was prepared. */
static int is_usual_step(struct execution *execution, const struct step *step, const struct p2l_row *row)
{
    const struct window *window = &execution->window;
    for (size_t i = step->operations_at; i < step->operations_at + row->operation_count; i++) {
        const struct operation *operation = &window->operations[i];
        if (operation->number == TRANSFER && p2l_asset_find(&execution->assets, execution->state, operation->asset)->flags & ASSET_CLAIMS)
            return 0;
    }
    return p2l_step_is_approved(execution->state, execution->columns, row, &window->terms[step->operations_at].approved,
                                execution->place->time_ms);
}

/* One transaction of the window. P2L_OK: decided, and its code written. */
static int execute_one(struct execution *execution, size_t start, size_t index, uint8_t code[4])
{
    const struct p2l_columns *columns = execution->columns;
    const struct p2l_row *row = &columns->rows[start + index];
    const uint8_t *signers = columns->public_keys + 32 * (size_t)row->first_signature;
    struct window *window = &execution->window;
    struct step *step = &window->steps[index];
    const struct operation *operations = window->operations + step->operations_at;
    const struct p2l_call *call = &window->terms[step->operations_at].call; /* if row->call */
    struct p2l_exchange *exchange = &execution->exchange;
    struct p2l_books_row *payer = nullptr;
    struct p2l_rule *rule = &execution->dealings.rule;
    const uint64_t allowed = row->call ? 0 : judged_flags(execution); /* operations rely on rule 4 for other flags */
    const uint8_t *approver = row->approved ? operations[0].account : nullptr;
    /* An approval covers neither a fee nor an idempotency key. */
    const uint8_t *payer_approver = execution->place->fee == 0 && row->once_at == 0 ? approver : nullptr;
    uint64_t due = 0;
    size_t moved;
    int reason;
    uint32_t i, checked = step->payer_at;
    const enum guarding guarding = guarding_of(execution, step, row);

    if ((guarding == RULED || guarding == GUARDED) && execution->place->surcharges == P2L_SURCHARGES_SPENT) {
        decide(code, P2L_REASON_BLOCK_FULL, WHOLE_TRANSACTION);
        return P2L_OK;
    }
    if (guarding > RULED || (row->approved && !is_usual_step(execution, step, row)))
        return UNDECIDED;

    /* Rules 1 to 3. primitives/chain/validity.py explains deadlines. */
    uint64_t position = execution->place->height, lead = execution->place->replay_window;
    if (row->valid_until >> MIN_DEADLINE_BITS != 0 && execution->place->rules_version >= GATE_DEADLINES) {
        if (!execution->place->judges_rules)
            return UNDECIDED;
        position = execution->place->time_ms;
        lead = row->valid_until % LONG_LIVED_STEP_MS == 0 ? LONG_LEAD_MS : SHORT_LEAD_MS;
    }
    if (row->valid_until < position)
        reason = P2L_REASON_EXPIRED;
    else if (row->valid_until - position > lead)
        reason = P2L_REASON_TOO_FAR_AHEAD;
    else if (is_remembered(execution, step))
        reason = P2L_REASON_DUPLICATE;
    else if (execution->place->fee != 0 && execution->place->fee > row->max_fee / row->operation_count)
        reason = P2L_REASON_FEE_TOO_LOW;
    else /* Rule 4: the payer of the fee, then the debited side of every operation */
        reason = check_authority(&window->accounts[step->payer_at], allowed, signers, row->signature_count, payer_approver);
    if (reason == P2L_REASON_UNAUTHORISED)
        reason = check_broker(execution, row, window->accounts[step->payer_at].key, &step->payer_row, payer_approver);
    if (reason != P2L_REASON_OK)
        return refuse(code, reason, WHOLE_TRANSACTION, row, guarding);
    struct p2l_once_entry page_end;
    if (row->once_at != 0 &&
        (reason = p2l_once_check(execution->state, columns, start + index, execution->place, rule, &page_end)) != P2L_REASON_OK) {
        if (reason == UNDECIDED)
            return UNDECIDED;
        for (i = 0; guarding == RULED && i < row->operation_count; i++)
            if (operations[i].number == ALLOCATE || operations[i].number == CROSS)
                return UNDECIDED; /* Their repeats bear a surcharge. */
        p2l_memory_add(&execution->memory, step->replay_key, execution->place->height, reason, WHOLE_TRANSACTION);
        decide(code, reason, WHOLE_TRANSACTION);
        return record_rule(execution, start + index);
    }
    for (i = 0; i < row->operation_count; i++) {
        const int is_allocation = operations[i].number == ALLOCATE;
        const int is_entry = operations[i].number == APPEND_ENTRY; /* No broker signs one for a sub-account. */
        uint32_t debited = operations[i].number == RELEASE || is_allocation ? operations[i].other_at : operations[i].account_at;
        if (is_allocation && window->terms[step->operations_at + i].allocation.house == nullptr)
            return UNDECIDED;
        if (debited == checked && !is_entry)
            continue;
        reason = check_authority(&window->accounts[debited], allowed, signers, row->signature_count, approver);
        if (reason == P2L_REASON_UNAUTHORISED)
            reason = is_entry ? UNDECIDED : check_broker(execution, row, window->accounts[debited].key, nullptr, approver);
        if (reason != P2L_REASON_OK)
            return refuse(code, reason, i, row, guarding);
        checked = debited;
    }

    /* Rule 5: the fee. No plain operation touches native money, so that it can be taken when all else is decided. */
    if (execution->place->fee != 0) {
        due = execution->place->fee * row->operation_count; /* at most max_fee */
        payer = p2l_books_read(&execution->books, step->payer_row);
        if (payer == nullptr || execution->collected > UINT64_MAX - due)
            return UNDECIDED;
        if (payer->amounts[0] < due)
            return refuse(code, P2L_REASON_CANNOT_PAY_FEE, WHOLE_TRANSACTION, row, guarding);
    }

    if (row->call && !p2l_call_fits(execution->calls, call->gas))
        return refuse(code, P2L_REASON_BLOCK_FULL, WHOLE_TRANSACTION, row, guarding);

    /* Rule 6. From here on the transaction is remembered, whether it succeeds or fails. */
    execution->dealings.journal.transaction = (uint32_t)(start + index);
    moved = execution->dealings.moved->size;
    p2l_rule_clear(rule);
    execution->dealings.has_pool_leg = execution->dealings.has_met_new_flags = 0;
    exchange->has_begun_work = execution->has_ruled_asset = execution->paid_key.is_used = 0;
    execution->dealings.is_surchargeable = execution->dealings.has_surcharges && guarding == RULED;
    /* A transaction that is not simple bears a surcharge for any further match. */
    exchange->effort_left = !execution->dealings.has_surcharges ? UINT64_MAX : guarding == RULED ? MAX_EFFORT_MATCHES : 0;
    for (i = 0; i < row->operation_count; i++) {
        execution->dealings.settled_later = settled_later(window, &operations[i], row->operation_count - i);
        if (row->call)
            reason = p2l_call_run(&execution->dealings, execution->calls, call, step->replay_key) ? P2L_REASON_OK : UNDECIDED;
        else
            reason = apply(execution, &operations[i]);
        if (reason != P2L_REASON_OK)
            break;
    }
    if (reason == P2L_REASON_OK && execution->has_ruled_asset && is_unusual_trade(execution, operations, row->operation_count))
        reason = UNDECIDED;
    if (execution->dealings.has_pool_leg && was_for_python(execution, step, row->operation_count))
        reason = UNDECIDED;
    if (reason == P2L_REASON_OK) {
        i = 0;
        p2l_books_keep(&execution->books);
        p2l_journal_keep(&execution->dealings.journal);
        if (execution->paid_key.is_used &&
            p2l_identifier_remember(execution->state, execution->paid_key.id, execution->place->time_ms, 0) != P2L_OK)
            return P2L_NO_MEMORY;
    } else {
        p2l_books_take_back(&execution->books);
        p2l_journal_take_back(&execution->dealings.journal);
        p2l_assets_forget_rules(&execution->assets);
        execution->dealings.moved->size = moved;
        if (execution->dealings.journal.status != P2L_OK)
            return execution->dealings.journal.status;
        if (reason == UNDECIDED || bears_surcharge(row, guarding, reason, &operations[i]) || rule->is_unwritable)
            return UNDECIDED;
    }
    execution->trading->matches_left = exchange->matches_left; /* a transaction that fails has done the work too */
    if (reason == P2L_REASON_BLOCK_FULL) { /* it waits for a later block, and leaves no trace */
        decide(code, reason, i);
        return P2L_OK;
    }
    if (payer != nullptr) {
        payer = &execution->books.rows[step->payer_row]; /* rows may have moved */
        payer->amounts[0] -= due;
        payer->changed = 1;
        execution->collected += due;
    }
    if (row->call)
        p2l_memory_add_written(&execution->memory, step->replay_key);
    else
        p2l_memory_add(&execution->memory, step->replay_key, execution->place->height, reason, i);
    if (row->once_at != 0 && reason == P2L_REASON_OK &&
        p2l_once_use(execution->state, columns, start + index, execution->place, &page_end) != P2L_OK)
        return P2L_NO_MEMORY;
    decide(code, reason, i);
    return record_rule(execution, start + index);
}

int p2l_execute(struct p2l_state *state, const struct p2l_columns *columns, size_t start, const struct p2l_place *place,
                uint8_t *codes, uint64_t *collected, struct p2l_written *written, struct p2l_moved *moved,
                struct p2l_trading *trading, struct p2l_calls *calls, size_t *next)
{
    const uint64_t fee = place->fee, failed_before = p2l_failed_allocations();
    struct step steps[STEPS_MAX];
    enum { EXPECTED_MAX = 1 << 15 };
    struct execution execution;
    struct p2l_memo memo;
    size_t expected = 0; /* rows: at most two for each operation, one for a fee; the books grow from there on */
    int status = P2L_OK;

    if (p2l_state_width(state, ACCOUNTS) != 32 || p2l_state_width(state, ASSETS) != 16 ||
        p2l_state_width(state, HOLDINGS) != 48 || p2l_state_width(state, LOCKS) != 80 ||
        p2l_state_width(state, REPLAY) != 40 || (fee != 0 && p2l_state_width(state, NATIVE) != 32))
        return P2L_WRONG_TABLES;
    memset(&execution, 0, sizeof execution);
    execution.state = state;
    execution.columns = columns;
    execution.place = place;
    if (start >= columns->count || !(columns->rows[start].bulk || columns->rows[start].call)) {
        *collected = 0; /* Python asks before each of its transactions, so nothing is set up in vain. */
        *next = start;
        return P2L_OK;
    }
    if (place->judges_rules)
        execution.conditions = p2l_conditions_open(state, place->time_ms);
    execution.dealings.conditions = execution.conditions;
    execution.dealings.journal.state = state;
    execution.dealings.journal.written = written;
    execution.dealings.books = &execution.books;
    execution.dealings.assets = &execution.assets;
    execution.dealings.moved = moved;
    execution.dealings.height = place->height;
    execution.dealings.time_ms = place->time_ms;
    execution.dealings.rules_version = place->rules_version;
    execution.dealings.has_surcharges = place->surcharges != P2L_SURCHARGES_OFF && place->rules_version >= GATE_SIMPLE_DEALINGS;
    execution.trading = trading;
    execution.calls = calls;
    execution.exchange.dealings = &execution.dealings;
    execution.exchange.matches_left = trading->matches_left;
    execution.window.steps = steps;
    execution.memo = &memo;
    execution.books.secret = execution.memory.secret = execution.assets.secret = execution.secret;
    p2l_random((uint8_t *)execution.secret, sizeof execution.secret); /* without it the prints are no secret */
    for (size_t i = start; i < columns->count && expected < EXPECTED_MAX; i++) {
        if (!is_for_bulk(&execution, &columns->rows[i]) || columns->rows[i].call)
            break;
        expected += 2 * columns->rows[i].operation_count + (fee != 0);
    }
    if (!p2l_books_reserve(&execution.books, expected < EXPECTED_MAX ? expected : EXPECTED_MAX))
        status = P2L_NO_MEMORY;
    while (status == P2L_OK && start < columns->count && is_for_bulk(&execution, &columns->rows[start])) {
        size_t i = 0;
        status = window_open(&execution, start);
        if (status == P2L_OK && execution.window.count == 0)
            status = UNDECIDED;
        for (; status == P2L_OK && i < execution.window.count; i++) {
            status = execute_one(&execution, start, i, codes + 4 * (start + i));
            if (status != P2L_OK)
                break;
        }
        start += i;
    }
    p2l_prefetch_end(state);
    if (p2l_failed_allocations() != failed_before)
        status = P2L_NO_MEMORY;
    if (status == P2L_OK || status == UNDECIDED) {
        status = p2l_books_write(&execution.books, state);
        if (status == P2L_OK)
            status = p2l_offers_write(&execution.offers, &execution.books, state, place->height, place->time_ms);
        if (status == P2L_OK)
            status = p2l_memory_write(&execution.memory, state);
    }
    p2l_conditions_close(execution.conditions);
    p2l_books_free(&execution.books);
    p2l_memory_free(&execution.memory);
    p2l_offers_free(&execution.offers);
    p2l_dealings_free(&execution.dealings);
    free(execution.window.operations);
    free(execution.window.terms);
    free(execution.window.accounts);
    free(execution.window.rows);
    *collected = execution.collected;
    *next = start;
    return status;
}

/* A crossing departs, and then arrives. The walk returns to the operation in between. */
static void tell_crossing(struct p2l_movements *walk, const struct p2l_crossing *crossing, struct p2l_movement *movement)
{
    movement->controller = nullptr;
    if (walk->has_departed) {
        movement->target = nullptr;
        return;
    }
    memcpy(walk->made, crossing->target, sizeof crossing->target);
    movement->asset = walk->made;
    movement->source = nullptr;
}

int p2l_movements_next(struct p2l_movements *walk, struct p2l_movement *movement)
{
    static const uint8_t SUCCESS[4] = {0};
    const struct p2l_columns *columns = walk->columns;
    for (; walk->next < walk->end; walk->next++, walk->operation = 0) {
        const struct p2l_row *row = &columns->rows[walk->next];
        struct p2l_reader reader = {columns->data, walk->operation > 0 ? walk->position : row->operations_at, row->end, 0, 0};
        struct operation operation;
        union terms terms;
        if (!row->bulk || memcmp(walk->codes + 4 * walk->next, SUCCESS, 4) != 0)
            continue;
        while (walk->operation < row->operation_count && next_operation(&reader, &operation, &terms)) {
            movement->operation = walk->operation;
            walk->has_departed = operation.number == CROSS && !walk->has_departed;
            if (!walk->has_departed) {
                walk->operation++;
                walk->position = reader.position;
            }
            if (is_dealing(&operation))
                continue;
            movement->transaction = walk->next;
            movement->code = operation.number;
            movement->amount = operation.amount;
            movement->asset = operation.asset;
            movement->source = operation.account;
            movement->target = operation.number == TRANSFER ? operation.other : operation.account;
            movement->controller = operation.number == TRANSFER ? nullptr : operation.other;
            movement->payment_reference = operation.number == TRANSFER ? terms.payment_reference : (struct p2l_span){nullptr, 0};
            if (operation.number == PLACE_OFFER) {
                p2l_offer_id(&terms.offer, walk->made);
                movement->controller = walk->made;
            }
            if (operation.number == CROSS)
                tell_crossing(walk, &terms.crossing, movement);
            return 1;
        }
    }
    return 0;
}
