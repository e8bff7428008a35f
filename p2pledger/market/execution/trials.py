"""Tries an application's calls before they enter the mempool.

A trial is no part of consensus. It only spares the network a call that fails anyway, and tells the caller why at once.
So it refuses nothing but the application's own refusals, and admits a call whenever it is in doubt. The calls
of one trial share a small budget of steps, beyond which they are admitted untried.

Where a call could hang a block, each one is tried, or else refused as *busy* (``TrialMode.EVERY_CALL``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Final

from p2pledger import core
from p2pledger.engine.application import TrialMode, TrialRefusal
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.parameters_in_force import spec_in_force
from p2pledger.market.conditions.wake_up_queue import next_task_ms
from p2pledger.market.execution.transition import try_transaction
from p2pledger.market.features.applications.trial_runs import Worker, find_worker
from p2pledger.market.rule import BlockContext, truncate_rule_name
from p2pledger.primitives.applications.workers import NoWorker, TrialFailed, describe_failure
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import SignedTransaction, decode_scanned
from p2pledger.primitives.errors import NodeStopped
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.reasons import TRIAL_REASONS, Reason

_UNTRIED: Final = TrialRefusal(Reason.BUSY, "")


def trial_mode(state: Readable, genesis: Genesis) -> TrialMode:
    if (worker := find_worker(state, genesis.network_id)) is None:
        return TrialMode.IN_PLACE
    return TrialMode.EVERY_CALL if worker.tries_every_call else TrialMode.IN_WORKER


def try_calls(
    state: core.Version,
    transactions: Sequence[tuple[bytes, bytes]],
    height: int,
    time_ms: int,
    spec: Chainspec,
    rules_version: int,
) -> dict[bytes, TrialRefusal]:
    """Return the refusals of verified transactions, given as (id, bytes), if each were alone in the next block."""
    # A wake-up or an upgrade that is due runs first, and may change the result.
    is_due = (due_ms := next_task_ms(state)) is not None and due_ms <= time_ms
    worker = find_worker(state, spec.network_id)
    if is_due and not (worker and worker.tries_every_call):
        return {}
    block = BlockContext(height, time_ms, spec_in_force(spec, state, rules_version), rules_version)
    decoded = {data: decode_scanned(data, identifier) for identifier, data in transactions}
    calls = {data: signed for data, signed in decoded.items() if _first_call(signed)}
    if worker is None:
        return _try_in_place(state, block, calls)
    refusals = _try_in_worker(worker, state, block, calls) if calls else {}
    return {data: each for data, each in refusals.items() if not (is_due and each.signer)}


def _try_in_place(
    state: Readable, block: BlockContext, calls: dict[bytes, SignedTransaction]
) -> dict[bytes, TrialRefusal]:
    refusals = {}
    for data, signed in calls.items():
        if len(signed.transaction.operations) > 1:
            continue
        try:
            if refusal := _try_call(state, block, signed):
                refusals[data] = refusal
        except MemoryError as error:
            refusals[data] = _refuse_failed(signed, describe_failure(error))
        except NodeStopped:  # The code is missing, and the next block will say so.
            return {}
    return refusals


def _try_in_worker(
    worker: Worker, state: Readable, block: BlockContext, calls: dict[bytes, SignedTransaction]
) -> dict[bytes, TrialRefusal]:
    """Try the calls for which the worker has time. The payers take turns, and the one with the fewest calls begins."""
    counts, turns = Counter[bytes](), {}
    for data, signed in calls.items():
        counts[signed.transaction.fee_payer] += 1
        turns[data] = counts[signed.transaction.fee_payer]
    ordered = sorted(calls, key=lambda data: (turns[data], counts[calls[data].transaction.fee_payer]))
    try:
        results = worker.run_each(partial(_try_alone, block), state, [(data, calls[data].id) for data in ordered])
    except NoWorker as error:
        return dict.fromkeys(ordered if worker.tries_every_call else (), TrialRefusal(Reason.BUSY, "", str(error)))
    must_try = worker.tries_every_call or isinstance(results[-1], TrialFailed)
    refusals = dict.fromkeys(ordered[len(results) :] if must_try else (), _UNTRIED)
    for data, result in zip(ordered, results, strict=False):
        if result is not None:
            refusals[data] = _refuse_failed(calls[data], result) if isinstance(result, TrialFailed) else result
    return refusals


def _try_alone(block: BlockContext, state: Readable, data: bytes, identifier: bytes) -> TrialRefusal | None:
    """Try a call with the budgets of an empty block."""
    empty = BlockContext(block.height, block.time_ms, block.spec, block.rules_version)
    return _try_call(state, empty, decode_scanned(data, identifier))


def _try_call(state: Readable, block: BlockContext, signed: SignedTransaction) -> TrialRefusal | None:
    receipt, rule = try_transaction(state, signed, block)
    call, *others = signed.transaction.operations
    if others or type(call) is not CallApplication:
        return None
    if signed.transaction.once:  # It may repeat a call that has succeeded in a block which this node lacks.
        return None
    if receipt.code == Reason.APPLICATION_FAILED:
        fault = block.application_faults.pop()
        return TrialRefusal(receipt.code, truncate_rule_name(fault.summary), fault.traceback, call.by, call.method)
    if receipt.code in TRIAL_REASONS:
        method = call.method if receipt.code == Reason.APPLICATION_REJECTED else ""
        return TrialRefusal(receipt.code, rule, "", call.by, method)
    return None


def _refuse_failed(signed: SignedTransaction, failure: TrialFailed) -> TrialRefusal:
    """Return the refusal of a call that would hold up or stop the nodes. It names no signer, so it always counts."""
    call = _first_call(signed)
    assert call is not None
    report = f"the trial of {call.method!r} has failed: {failure}"
    return TrialRefusal(Reason.APPLICATION_FAILED, truncate_rule_name(failure.name), report, b"", call.method)


def _first_call(signed: SignedTransaction) -> CallApplication | None:
    return next((each for each in signed.transaction.operations if type(each) is CallApplication), None)
