"""The state transition: executes a block, and returns the next state version and a receipt for each transaction.

A block names batches; here they arrive as columns, checked and in the order in which the block names them.
``_execute_one`` applies these rules to each transaction, as in docs/reference/protocol/transactions.md:

    1. its last valid height or time has not passed, and is not too far ahead,
    2. it was not executed before,
    3. the fee is not above what the payer allows,
    4. all required accounts have signed it, a posted draft or an approval request, checked against the state before it,
       and no expelled member does new business,
    5. the payer has the fee, and the block has room for its gas;         up to here a refusal leaves no trace,
    6. all of its operations succeed, or none does;                       from here on it is remembered, and paid for.

Once the payer is known to have signed, a used idempotency key refuses the transaction (``features/idempotency/``).

Before the transactions the engine's own rows are updated (``elections/``), and then the scheduled tasks run
(``market/agenda.py``); after them the proposer of the block gets the fees and the reward, the instructions are packed
into their trades' records (``ledger/trade_records.py``), and the views' indexes are updated (``features/indexes/``).

Rule by rule in Python is slow. So a block is executed in runs: the core executes transfers, locks, releases, standing
offers, instructions, trading orders, channel entries and plain calls of programs by the same rules, those about
holders, permissions and calendars included, until it meets a transaction that it cannot decide; that one is executed
here, over the same tree, and the core resumes after it. It runs scheduled tasks in the same way. The result is that of
strict order, which ``execute_block_in_python`` shows to the tests.

During a market-wide stop the core executes no transaction, and rule 6 refuses business with ``market_stopped``.

The proofs of confidential legs are verified in one batch before the first transaction.

A block's header gives its rules version (``rules_in_force.py``), and the state after its parent gives its parameters
(``parameters_in_force.py``). ``capacity.py`` lists the causes of ``block_full``, and ``escrow/claims.py`` has the only
trace that it can leave.

From rules version 5 on, an unexpected error in rule 4 or 6 refuses the transaction with ``internal_fault``, unless it
has to stop the node (``containment.py``).

The state names the code of a network's application, which the process must have (``applications/code.py``).

Nothing here reads a clock: header and chainspec are arguments. A parent version is only read; a failure during
execution drops the branch and leaves the parent unchanged. No block with a valid header can cause one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache
from types import MappingProxyType
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import elections
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.capacity import block_limits
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.elections.stake_total import advance_total
from p2pledger.engine.ledger.outcome import NO_RULES, Fault, Outcome
from p2pledger.engine.ledger.parameters_in_force import capacity_terms, spec_in_force
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.rules_in_force import require_known_version
from p2pledger.engine.ledger.tables import Account, Issued, ReplayRow, Table, engine_key, replay_key
from p2pledger.market.agenda import run_due
from p2pledger.market.catalogue import CATALOGUE, RULES, load_market, run_hooks_after_transactions
from p2pledger.market.conditions.amendments import apply_guarded
from p2pledger.market.conditions.debts import reserve_returned
from p2pledger.market.conditions.membership import require_may_sign
from p2pledger.market.conditions.parameter_changes import block_gas
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.conditions.repeats import forget_private_ids
from p2pledger.market.conditions.sub_accounts import require_customer_business
from p2pledger.market.conditions.validity import validity_in
from p2pledger.market.containment import (
    BULK_OPERATIONS,
    contain,
    has_local_cause,
    is_compiled,
    is_rule_fault,
    require_default_interpreter,
)
from p2pledger.market.execution.closed_registers import require_registers_open
from p2pledger.market.execution.expiry import forget_expired
from p2pledger.market.execution.plain_trades import conclude_plain_trade
from p2pledger.market.execution.protective import is_protective
from p2pledger.market.execution.restarts import execute_restart
from p2pledger.market.execution.surcharges import REPEAT_REFUSALS, Surcharges
from p2pledger.market.features.applications.trial_runs import run_trial
from p2pledger.market.features.approvals.rules import clerk_account
from p2pledger.market.features.confidential.legs import verify_ahead
from p2pledger.market.features.drafts.rules import require_concerned, signed_before
from p2pledger.market.features.exchange.order_rules import forget_finished_orders
from p2pledger.market.features.governance.seats import voters_of
from p2pledger.market.features.idempotency.rules import check_key, forget_keys, use_key
from p2pledger.market.features.indexes.maintenance import update_indexes
from p2pledger.market.features.offers.ended import forget_ended_offers
from p2pledger.market.features.orders.stop import require_open
from p2pledger.market.features.settlement.settling.waking import wake_queues
from p2pledger.market.features.settlement.trade.trade_keys import forget_trade_keys
from p2pledger.market.features.validators.elastic import count_block
from p2pledger.market.gas import GAS_PER_WORK, GasBudget
from p2pledger.market.holdings.backlog import note_backdated
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.holdings.stop import is_stopped
from p2pledger.market.rule import BlockContext, Refused, WorkMeter, require_account, truncate_rule_name
from p2pledger.market.steps import STEPS_PER_MS, STEPS_PER_WORK
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.applications.isolation import STACK_LEVELS, call_with_stack
from p2pledger.primitives.applications.native_stack import call_with_native_stack
from p2pledger.primitives.applications.workers import TrialFailed
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.chain.parameters import MAX_GAS, Parameters
from p2pledger.primitives.chain.transactions import Report, SignedTransaction, Transaction, Unstake, decode_scanned
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import MAX_EFFORT, cost_tables, is_simple, simple_flag_tables
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.drafts import ExecuteDraft
from p2pledger.primitives.market.governance import CastVote, Propose, ReplaceNodeKey, WithdrawProposal
from p2pledger.primitives.market.programs import gas_limit_of
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.schema.amendments import is_guarded
from p2pledger.primitives.schema.schemas import Operation
lazy from p2pledger.market.execution.due_budget import DueBudget
lazy from p2pledger.market.features.applications.results import forget_results
lazy from p2pledger.market.features.applications.rules import open_caller_account
lazy from p2pledger.market.features.escrow.claims import claim_deferred, fulfilments_in, only_claims
lazy from p2pledger.market.features.programs.receipts import runs_in, stored
lazy from p2pledger.market.overview.amendments import PRESENT_TERMS

_MAX_FORGOTTEN: Final = 65_536
_BLOCK_LEVELS: Final = STACK_LEVELS + 30
_BLOCK_FULL: Final = Reason.BLOCK_FULL.to_bytes(2, "big") + WHOLE_TRANSACTION.to_bytes(2, "big")
_load_market_once: Final = cache(load_market)


@dataclass(frozen=True, slots=True)
class Simulation:
    """The receipt that a transaction would get, with the state version, height and block time of the simulation.

    ``generation`` identifies the version in this process, and ``state_root`` identifies its contents on any node.
    ``rule`` names the market rule that would refuse the transaction, if any.
    """

    receipt: Receipt
    height: int
    time_ms: int
    generation: int
    state_root: bytes
    rule: str = ""


def execute_block(parent: core.Version, batches: Sequence[core.Columns], *, header: Header, spec: Chainspec) -> Outcome:
    """Execute the batches of the block of ``header`` on the state after its parent.

    The batches must have passed ``core.scan_batch`` under the chainspec's limits, and the check of all their
    signatures. The engine must have validated the header's slot, proposer and proof. Raise PeerFault, before executing
    anything, if the engine's own rows contradict the header. Raise NodeStopped ``unknown_rules`` if this release does
    not know the block's rules version.
    """
    return _call_on_stack(spec, lambda: _execute(parent, batches, header, spec, in_bulk=True))


def execute_block_in_python(
    parent: core.Version, batches: Sequence[core.Columns], *, header: Header, spec: Chainspec
) -> Outcome:
    """Execute a block without the core's bulk path: the reference implementation for tests."""
    return _call_on_stack(spec, lambda: _execute(parent, batches, header, spec, in_bulk=False))


def _call_on_stack(spec: Chainspec, execute: Callable[[], Outcome]) -> Outcome:
    if not spec.application:
        return execute()
    _load_market_once()  # Nothing may be imported inside a metered call.
    # Python's stack is filled once for the block, which leaves little to fill for each call.
    return call_with_native_stack(lambda: call_with_stack(_BLOCK_LEVELS, execute))


def _execute(
    parent: core.Version, batches: Sequence[core.Columns], header: Header, spec: Chainspec, *, in_bulk: bool
) -> Outcome:
    require_known_version(header.protocol_version, header.height)
    spec, terms = spec_in_force(spec, parent, header.protocol_version), capacity_terms(parent)
    gas, most_work = GasBudget(block_gas(spec, terms), len({each.maker for each in batches})), terms.block_work
    block = BlockContext(header.height, header.time_ms, spec, header.protocol_version, gas=gas, parent=parent)
    if block.has(Gate.FAULTS_ARE_CONTAINED):
        require_default_interpreter()
    parameters = spec.parameters
    block.steps.limit = parameters.view_timeout_ms * STEPS_PER_MS
    window, least_fee = parameters.replay_window, parameters.least_fee
    with parent.branch() as branch:
        elections.open_block(branch, header, spec)
        # Each block forgets more than it adds.
        limit = _MAX_FORGOTTEN + sum(batch.count for batch in batches) if block.has(Gate.PAGED_EXPIRY) else None
        forget_expired(branch, block, limit)
        forget_finished_orders(branch, block, limit)
        if block.has(Gate.OFFERS_KEEP_THEIR_TERMS):
            forget_ended_offers(branch, block, limit or _MAX_FORGOTTEN)
        if block.has(Gate.IDEMPOTENCY_KEYS):
            forget_keys(branch, block, limit or _MAX_FORGOTTEN, has_transactions=any(each.count for each in batches))
        if block.has(Gate.FIRMS_MATCH):
            forget_trade_keys(branch, limit or _MAX_FORGOTTEN)
        if block.has(Gate.PRIVATE_IDENTIFIERS):
            forget_private_ids(branch, limit or _MAX_FORGOTTEN)
        if spec.application:
            forget_results(branch, block, limit or _MAX_FORGOTTEN)
        if spec.restarted is not None and (restart := spec.restarted.restart_at(header.height)):
            execute_restart(parent, branch, restart, spec.restarted)
        due = run_due(branch, block, in_bulk=in_bulk)
        faults = _Faults([*due.faults], in_bulk and is_compiled(branch))
        all_codes: list[bytes] = []
        rules: dict[int, str] = {}
        values: dict[int, tuple[object, ...]] = {}
        dealings: list[tuple[int, bytes, bytes]] = []
        calls: list[tuple[int, bytes]] = []
        chain_id = int.from_bytes(spec.network_id, "big")
        done = 0
        fees = 0
        works = [sum(columns.work(cost_tables(block.rules_version))) if most_work else 0 for columns in batches]
        block_work = sum([work for work in works if work <= most_work])
        budget = DueBudget(parameters.due_per_block - due.cost) if most_work else None
        surcharges = None
        if block_work and block.has(Gate.SURCHARGES):
            surcharges = Surcharges(branch, block, batches, max_work := block_limits(parent).work, block_work)
            gas.limit_to_work(max_work - block_work)
            block.steps.limit_to_work(max(max_work - block_work, max_work // 4))
        fitting = [columns for columns, work in zip(batches, works, strict=True) if work <= most_work]
        decoded = verify_ahead(Books(branch), block, () if due.defers_transactions else fitting)
        for columns, work in zip(batches, works, strict=True):
            codes = bytearray(4 * columns.count)
            at, gas.maker = 0, columns.maker
            if work > most_work or due.defers_transactions:
                codes, at = bytearray(_BLOCK_FULL * columns.count), columns.count if work > most_work else 0
            claims = fulfilments_in(columns) if due.defers_transactions else None
            simple: Sequence[int] = ()
            follows_call = False
            while at < columns.count:
                # Calls of the application come in runs, and the core would decline each of them.
                call = _decode_call(columns, at) if in_bulk and follows_call and claims is None else None
                tries_bulk = in_bulk and call is None
                if claims is not None:
                    at = next(claims, columns.count)
                elif tries_bulk and not is_stopped(branch):
                    mode = 0 if surcharges is None else surcharges.mode(columns.maker)
                    at = branch.execute_plain(
                        *(columns, at, block.height, window, least_fee, codes, block.time_ms, block.rules_version),
                        *(mode, block.matches.left, gas.to_core_tuple(chain_id)),
                    )
                    count, used, emitted, records = branch.calls_run
                    if count:
                        gas.count_calls(count, used, emitted)
                        calls.append((done, records))
                    block.matches.left = branch.matches_left
                    for index, rule in branch.rules_named:
                        rules[done + index] = rule
                    if branch.dealings_written or branch.dealings_moved:
                        dealings.append((done, branch.dealings_written, branch.dealings_moved))
                elif tries_bulk and surcharges and not surcharges.has_room(columns.maker):
                    # In a stop every simple transaction is deferred now. Decoding a block of them would take too long.
                    simple = simple or columns.work(simple_flag_tables(block.rules_version))
                    while at < columns.count and simple[at]:
                        codes[4 * at : 4 * at + 4] = _BLOCK_FULL
                        at += 1
                if at < columns.count:
                    known_id, data = columns.ids[32 * at : 32 * at + 32], columns.transaction(at)
                    signed = decoded.get(data) if decoded else None
                    signed = signed or call or decode_scanned(data, known_id)
                    lacks_room = surcharges and not surcharges.admit(columns.maker, signed.transaction)
                    if lacks_room or (claims is not None and not only_claims(branch, signed)):
                        receipt, books, paid, rule = _deferred(signed), None, 0, ""
                    else:
                        receipt, books, paid, rule = _execute_one(branch, signed, block, budget, faults)
                        if surcharges:
                            surcharges.charge(columns.maker, signed.transaction, receipt, len(data))
                    if receipt.code == Reason.BLOCK_FULL:
                        try:
                            books = claim_deferred(branch, signed, block)
                        except Exception as error:
                            faults.contain(error, signed, block)
                    follows_call = books is not None and bool(books.call_steps)
                    if books is not None:
                        books.post(branch)
                    values[done + at] = () if books is None else tuple(books.report_entries)
                    if rule:
                        rules[done + at] = rule
                    fees += paid
                    codes[4 * at : 4 * at + 2] = receipt.code.to_bytes(2, "big")
                    codes[4 * at + 2 : 4 * at + 4] = receipt.operation.to_bytes(2, "big")
                    at += 1
            all_codes.append(bytes(codes))
            done += columns.count
        last = Books(branch)
        run_hooks_after_transactions(last, block, parent, branch)
        if not is_stopped(branch):
            note_backdated(last, block, next_due_ms(branch))
        last.post(branch)
        _pay_proposer(branch, header, parameters, fees + branch.fees_taken)
        # One maker can spend only half of the budget, and that must count as a full block.
        block_work += 2 * surcharges.spent if surcharges else 0
        block_work += gas.spent // GAS_PER_WORK + 2 * block.steps.spent // STEPS_PER_WORK if most_work else 0
        count_block(parent, branch, block, sum(len(columns.data) for columns in batches), block_work)
        if block.has(Gate.TRADE_RECORDS):
            branch.pack_trades(parent)
        version = branch.commit()
    version = wake_queues(parent, version, block)
    version, index_faults = update_indexes(CATALOGUE.indexes, parent, version, block, in_bulk=in_bulk)
    faults.found.extend([*index_faults, *block.application_faults])
    ids = b"".join([columns.ids for columns in batches])
    joined = b"".join(all_codes)
    named = MappingProxyType(rules) if rules else NO_RULES
    state_root, receipts_root = version.root(), core.receipts_root(ids, joined)
    details = values, tuple(dealings), tuple(faults.found), tuple(calls)
    block.application_usage.budget_share = block.steps.spent / max(1, block.steps.limit)
    application = sum(block.application_writes), block.application_usage if spec.application else None
    return Outcome(version, ids, joined, state_root, receipts_root, named, due, *details, *application)


def _decode_call(columns: core.Columns, at: int) -> SignedTransaction | None:
    """Return a transaction of a batch if it begins with a call of the application."""
    signed = decode_scanned(columns.transaction(at), columns.ids[32 * at : 32 * at + 32])
    return signed if type(signed.transaction.operations[0]) is CallApplication else None


def _deferred(signed: SignedTransaction) -> Receipt:
    return Receipt(signed.id, int(Reason.BLOCK_FULL), WHOLE_TRANSACTION)


def reward_at(height: int, parameters: Parameters) -> int:
    """Return the native money that the block at this height mints, before the cap on total supply."""
    if not parameters.halving_blocks:
        return parameters.block_reward
    return parameters.block_reward >> (height // parameters.halving_blocks)


def _pay_proposer(branch: core.Branch, header: Header, parameters: Parameters, fees: int) -> None:
    """Credit a block's fees and reward to the account of its proposer's key."""
    reward = reward_at(header.height, parameters)
    if reward:
        row = branch.get(Table.ENGINE, engine_key(0))
        issued = 0 if row is None else Issued.decode(row).amount
        reward = min(reward, U64_MAX - issued)
        branch.put(Table.ENGINE, engine_key(0), Issued(issued + reward).encode())
    if not fees + reward:
        return
    account, books = account_of_key(header.proposer), Books(branch)
    if books.account(account) is None:
        books.put_account(account, Account(Policy.of(header.proposer)))
    books.put_native_balance(account, books.native_balance(account) + fees + reward)
    books.post(branch)


def simulate(
    version: core.Version,
    signed: SignedTransaction | bytes,
    *,
    height: int,
    time_ms: int,
    spec: Chainspec,
    rules_version: int,
) -> Simulation:
    """Return the receipt that this transaction would get alone in a block at this state, height and time.

    As in ``execute_block``, the scheduled tasks run first. Nothing is written. As in execution, signatures count by
    their presence and are not verified, so a caller can ask what would happen if somebody signed. Raise PeerFault if
    the bytes are not a transaction.
    """
    if not isinstance(signed, SignedTransaction):
        signed = SignedTransaction.decode(signed, limit_bytes=spec.parameters.max_transaction_bytes)
    spec = spec_in_force(spec, version, rules_version)
    gas = GasBudget(block_gas(spec, capacity_terms(version)), is_trial=True)
    block = BlockContext(height, time_ms, spec, rules_version, gas=gas)
    # Sooner or later a block has some left for it.
    budget = DueBudget(block.spec.parameters.due_per_block) if capacity_terms(version).block_work else None
    due_ms = next_work_ms(version, block)
    is_due = due_ms is not None and due_ms <= time_ms
    reads_total = spec.engine == "pos" and block.has(Gate.LAST_STAKE_STAYS)
    reads_total = reads_total and any(isinstance(each, Unstake) for each in signed.transaction.operations)
    own = block  # Scheduled tasks have no limit on effort.
    if budget is not None and block.has(Gate.SIMPLE_DEALINGS):
        own = replace(block, effort=WorkMeter())
        own.effort.begin(MAX_EFFORT, is_simple=is_simple(signed.transaction.operations, rules_version))
    if not is_due and not reads_total:
        receipt, rule = _simulate_one(version, own, signed, budget)
    else:
        with version.branch() as branch:
            if reads_total:
                advance_total(branch, spec.parameters.difficulty_window)
            receipt, rule = _deferred(signed), ""
            if not is_due or not run_due(branch, block).defers_transactions or only_claims(branch, signed):
                receipt, rule = _simulate_one(branch, own, signed, budget)
    return Simulation(receipt, height, time_ms, version.generation, version.root(), rule)


def _simulate_one(
    state: Readable, block: BlockContext, signed: SignedTransaction, budget: DueBudget | None
) -> tuple[Receipt, str]:
    if not any(type(each) is CallApplication for each in signed.transaction.operations):
        return _forecast(state, block, signed, budget)
    try:
        return run_trial(_forecast, state, block, signed, budget)
    except TrialFailed as failure:
        return Receipt(signed.id, int(Reason.APPLICATION_FAILED), WHOLE_TRANSACTION), truncate_rule_name(failure.name)


def _forecast(
    state: Readable, block: BlockContext, signed: SignedTransaction, budget: DueBudget | None
) -> tuple[Receipt, str]:
    faults = _Faults([], core_declines=True)  # A forecast cannot fork the chain.
    receipt, _, _, rule = _execute_one(state, signed, block, budget, faults)
    return receipt, rule


def rehearse(
    version: core.Version,
    transactions: Iterable[SignedTransaction],
    *,
    height: int,
    time_ms: int,
    spec: Chainspec,
    rules_version: int,
) -> list[tuple[Receipt, str]]:
    """Return the receipts and refusing rules that transactions would get in this order, whenever they expire.

    Each has a block's budgets to itself, since a sender waits for room. So the caller must bound the total work, by
    ending ``transactions``. No scheduled task runs, and nothing is written.
    """
    spec, results = spec_in_force(spec, version, rules_version), []
    faults, has_budget = _Faults([], core_declines=True), bool(capacity_terms(version).block_work)
    with version.branch() as branch:
        for signed in transactions:
            block = BlockContext(height, time_ms, spec, rules_version, parent=version)
            budget = DueBudget(spec.parameters.due_per_block) if has_budget else None
            if has_budget and block.has(Gate.SIMPLE_DEALINGS):
                block = replace(block, effort=WorkMeter())
                block.effort.begin(MAX_EFFORT, is_simple=is_simple(signed.transaction.operations, rules_version))
            current = replace(signed, transaction=replace(signed.transaction, valid_until=height))
            receipt, books, _, rule = _execute_one(branch, current, block, budget, faults)
            if books is not None:
                books.post(branch)
            results.append((receipt, rule))
    return results


def try_transaction(version: Readable, signed: SignedTransaction, block: BlockContext) -> tuple[Receipt, str]:
    """Return a transaction's receipt and refusing rule on this state. Unlike ``simulate``, it runs no tasks first."""
    receipt, _, rule = try_transaction_with_books(version, signed, block)
    return receipt, rule


def try_transaction_with_books(
    state: Readable, signed: SignedTransaction, block: BlockContext
) -> tuple[Receipt, Books | None, str]:
    """Like ``try_transaction``, and also return the books with its changes, if it leaves a trace."""
    receipt, books, _, rule = _execute_one(state, signed, block, None, _Faults([], core_declines=True))
    return receipt, books, rule


@dataclass(frozen=True, slots=True)
class _Faults:
    """Collects the unexpected errors in a block that were turned into refusals instead of stopping the node.

    ``core_declines`` means that the compiled core has already been offered each transaction, and has left it to Python.
    """

    found: list[Fault]
    core_declines: bool

    def contain(self, error: Exception, signed: SignedTransaction, block: BlockContext) -> tuple[Reason, int, str]:
        """Return the refusal for a fault, or raise the error if it has to stop the node."""
        is_bulk = all(type(operation) in BULK_OPERATIONS for operation in signed.transaction.operations)
        self.found.append(contain(error, block, "transaction", signed.id, is_final=self.core_declines or not is_bulk))
        return Reason.INTERNAL_FAULT, WHOLE_TRANSACTION, ""


def _execute_one(
    state: Readable, signed: SignedTransaction, block: BlockContext, budget: DueBudget | None, faults: _Faults
) -> tuple[Receipt, Books | None, int, str]:
    """Execute one transaction.

    Return its receipt, the books with its changes (None if it leaves no trace), its fee, and the name of the rule that
    refused it, if any.
    """
    transaction, parameters = signed.transaction, block.spec.parameters

    def refused(reason: Reason, operation: int = WHOLE_TRANSACTION, rule: str = "") -> tuple[Receipt, None, int, str]:
        return Receipt(signed.id, int(reason), operation), None, 0, rule

    # No block includes an operation before its rules are in force, so only a simulation gets here.
    if any(operation.min_rules_version() > block.rules_version for operation in transaction.operations):
        return refused(Reason.NOT_IN_FORCE)
    if (once := transaction.once) and not block.has(Gate.KEYS_EXPIRE if once.latest_ms else Gate.IDEMPOTENCY_KEYS):
        return refused(Reason.NOT_IN_FORCE)
    if signed.path and not block.has(Gate.BUNDLES):
        return refused(Reason.NOT_IN_FORCE)

    # Rule 1: validity.
    if (validity := validity_in(block, transaction.valid_until)) is not Reason.OK:
        return refused(validity)

    # Rule 2: replay.
    remembered = replay_key(transaction.valid_until, signed.id)
    if state.get(Table.REPLAY, remembered) is not None:
        return refused(Reason.DUPLICATE)

    # Rule 3: the fee that the payer allows.
    fee = parameters.least_fee * len(transaction.operations)
    if fee and _is_free_vote(state, transaction, block, fee):
        fee = 0
    if fee > transaction.max_fee:
        if not _is_duty(state, transaction, block):
            return refused(Reason.FEE_TOO_LOW)
        fee = 0

    # Rule 4: authority, on the state before the transaction: these books have nothing yet but a new caller's account.
    books = Books(state)
    books.signed = signed
    if block.spec.application and block.spec.application.is_open:
        open_caller_account(books, signed, block)
    try:
        reason, at, rule = _validate_authority(books, signed, block)
    except Exception as error:
        reason, at, rule = faults.contain(error, signed, block)
    if reason in REPEAT_REFUSALS:
        code, books = int(reason), Books(state)
        books.write(Table.REPLAY, remembered, ReplayRow(block.height, code, WHOLE_TRANSACTION, rule).encode())
        return Receipt(signed.id, code, WHOLE_TRANSACTION), books, 0, rule
    if reason is not Reason.OK:
        return refused(reason, at, rule)

    # Rule 5: the fee that the payer has.
    payer = signer_of(books, transaction.fee_payer) if fee else transaction.fee_payer
    money = books.native_balance(payer) if fee else 0
    if money < fee:
        return refused(Reason.CANNOT_PAY_FEE)
    if gas := gas_limit_of(transaction.operations):
        if gas > MAX_GAS:
            return refused(Reason.PROGRAM_LIMIT, rule=f"a transaction has at most {MAX_GAS} gas")
        if not block.gas.admit(gas):
            return refused(Reason.BLOCK_FULL)

    # Rule 6: all or nothing, except the fee. Whatever the result, it is remembered until it expires.
    if fee:
        books.put_native_balance(payer, money - fee)
    budget_left = 0 if budget is None else budget.left
    try:
        reason, at, rule = _execute_operations(books, signed, block, budget)
    except Exception as error:
        if not block.has(Gate.FAULTS_ARE_CONTAINED) and not block.is_rerun and is_rule_fault(error):
            if budget is not None:
                budget.left = budget_left
            return _execute_one(state, signed, replace(block, is_rerun=True), budget, faults)
        reason, at, rule = faults.contain(error, signed, block)
    if reason is Reason.BLOCK_FULL or books.is_deferred:
        return refused(Reason.BLOCK_FULL, at)
    if reason is Reason.APPLICATION_MIGRATING and at == 0:  # Nothing has run, and the caller has to send it again.
        fee = 0
    runs = runs_in(books.report_entries, has_failed=reason is not Reason.OK) if gas else ()
    if reason is not Reason.OK:
        books = Books(state)
        books.report_entries += runs
        if fee:
            books.put_native_balance(payer, money - fee)
    elif once:
        use_key(books, block, signed, once)
    row = ReplayRow(block.height, int(reason), at, rule, tuple([stored(each, block) for each in runs]) if runs else ())
    books.write(Table.REPLAY, remembered, row.encode())
    return Receipt(signed.id, int(reason), at), books, fee, rule


def _is_duty(state: Readable, transaction: Transaction, block: BlockContext) -> bool:
    """Return whether a transaction is a validator's attestation or report, which is accepted even without a fee."""
    first, *others = transaction.operations
    if not block.has(Gate.FREE_VALIDATOR_REPORTS) or others or not isinstance(first, AttestLatency | Report):
        return False
    seats = Books(state).validators_in_force(block.spec.epoch_of(block.height)).members
    return any(account_of_key(seat.key) == transaction.fee_payer for seat in seats)


def _is_free_vote(state: Readable, transaction: Transaction, block: BlockContext, fee: int) -> bool:
    """Return whether this is governance by a voter who cannot pay the fee. Fees must never prevent a vote."""
    first, *others = transaction.operations
    if not block.has(Gate.FREE_VOTES) or others:
        return False
    if not isinstance(first, Propose | CastVote | WithdrawProposal | ReplaceNodeKey):
        return False
    books = Books(state)
    is_poor = first.by == transaction.fee_payer and books.native_balance(first.by) < fee
    return is_poor and any(voter.account == first.by for voter in voters_of(books, block))


def _validate_authority(books: Books, signed: SignedTransaction, block: BlockContext) -> tuple[Reason, int, str]:
    """Check the signatures of the fee payer, its idempotency key, and the signatures that each operation requires.

    A repeat must not reach the operations: they can report an unusual case, and the core does not look at them.
    """
    try:
        payer, by_draft = signed.transaction.fee_payer, clerk_account(books, signed)
        is_free = not (block.spec.parameters.least_fee or signed.transaction.once)
        has_payer_signed = _require_authority(books, payer, signed.signers, by_draft if is_free else ()) == payer
        if not has_payer_signed:
            require_customer_business(books, block, payer, None, signed.transaction.operations)
    except Refused as refusal:
        return _refusal_at(WHOLE_TRANSACTION, refusal, block)
    if (once := signed.transaction.once) and (repeat := check_key(books.state, block, payer, once)):
        return repeat[0], WHOLE_TRANSACTION, repeat[1]
    for index, operation in enumerate(signed.transaction.operations):
        try:
            for account in RULES[type(operation)].must_sign(books, operation):
                require_may_sign(books, account, operation, signed.transaction.operations)
                if account == payer and has_payer_signed:
                    continue
                if _require_authority(books, account, signed.signers, by_draft) != account:
                    require_customer_business(books, block, account, operation, signed.transaction.operations)
            if type(operation) is ExecuteDraft:
                if block.has(Gate.PRIVATE_OPENING_HOLDINGS):
                    require_concerned(books, operation.draft, operation.by)
                by_draft += signed_before(books, signed.transaction.operations, index, operation.draft)
        except Refused as refusal:
            return _refusal_at(index, refusal, block)
    return Reason.OK, 0, ""


def _require_authority(books: Books, account: bytes, signers: Sequence[bytes], by_draft: Sequence[bytes] = ()) -> bytes:
    """Return the account that has signed for this one: itself, or a sub-account's broker."""
    if account in by_draft or require_account(books, account).policy.satisfied_by(signers):
        return account
    if (broker := signer_of(books, account)) == account:
        raise Refused(Reason.UNAUTHORISED)
    return _require_authority(books, broker, signers, by_draft)


def _execute_operations(
    books: Books, signed: SignedTransaction, block: BlockContext, budget: DueBudget | None
) -> tuple[Reason, int, str]:
    """Execute the operations in order into the books, and stop at the first refusal."""
    taken = 0
    for index, operation in enumerate(signed.transaction.operations):
        try:
            if not (protects := is_protective(books, block, operation)):
                require_open(books, block, operation)
            if budget is not None:
                taken = budget.take(books, operation, taken, block.rules_version)
            try:
                told_before = len(books.report_entries)
                _execute_rule(books, operation, block)
                reserve_returned(books, block, books.report_entries[told_before:])
            except Exception as error:
                if isinstance(error, Refused) or is_rule_fault(error):
                    # A mix of old and new units may be the cause.
                    require_registers_open(books, block, operation, is_protective=protects)
                raise
            require_registers_open(books, block, operation, is_protective=protects)
        except Refused as refusal:
            return _refusal_at(index, refusal, block)
    try:
        conclude_plain_trade(books, block, signed.transaction.operations)
    except Refused as refusal:
        return _refusal_at(len(signed.transaction.operations) - 1, refusal, block)
    books.encode_rows()
    return Reason.OK, 0, ""


def _execute_rule(books: Books, operation: Operation, block: BlockContext) -> None:
    rule = RULES[type(operation)]
    if operation.amends and is_guarded(operation):
        apply_guarded(books, operation, PRESENT_TERMS, lambda terms: rule.execute(books, terms, block))
    else:
        rule.execute(books, operation, block)


def _refusal_at(index: int, refusal: Refused, block: BlockContext) -> tuple[Reason, int, str]:
    """Return a refusal's reason, operation index and rule.

    Re-raise the refusal if it was caused by an error specific to this machine, because other nodes may execute the
    transaction.
    """
    if (refusal.__context__ or refusal.__cause__) and block.has(Gate.FAULTS_ARE_CONTAINED) and has_local_cause(refusal):
        raise refusal
    return refusal.reason, index, refusal.rule
