"""Tries an application's calls before they enter the mempool.

A trial is no part of consensus. It only spares the network a call that fails anyway, and tells the caller why at once.
So it refuses nothing but the application's own refusals, and admits a call whenever it is in doubt. The calls
of one trial share a small budget of steps, beyond which they are admitted untried.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from p2pledger import core
from p2pledger.engine.application import TrialRefusal
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.parameters_in_force import spec_in_force
from p2pledger.market.conditions.wake_up_queue import next_task_ms
from p2pledger.market.execution.transition import try_transaction
from p2pledger.market.rule import BlockContext, truncate_rule_name
from p2pledger.primitives.applications.interruption import TookTooLong, call_interruptibly
from p2pledger.primitives.chain.transactions import decode_scanned
from p2pledger.primitives.errors import NodeStopped
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.reasons import TRIAL_REASONS, Reason


def try_calls(
    state: core.Version,
    transactions: Sequence[tuple[bytes, bytes]],
    height: int,
    time_ms: int,
    spec: Chainspec,
    rules_version: int,
) -> dict[bytes, TrialRefusal]:
    """Return the refusals of verified transactions, given as (id, bytes), if each were alone in the next block."""
    if (due_ms := next_task_ms(state)) is not None and due_ms <= time_ms:
        return {}  # A wake-up or an upgrade runs first, and may change the result.
    block = BlockContext(height, time_ms, spec_in_force(spec, state, rules_version), rules_version)
    refusals = {}
    for identifier, data in transactions:
        signed = decode_scanned(data, identifier)
        operations = signed.transaction.operations
        if len(operations) > 1 or type(operations[0]) is not CallApplication:
            continue
        try:
            receipt, rule = call_interruptibly(partial(try_transaction, state, signed, block))
        except (MemoryError, TookTooLong) as error:  # In a block, it would stop the node.
            name = type(error).__name__
            refusals[data] = TrialRefusal(
                Reason.APPLICATION_FAILED, name, f"a call has raised {name}", b"", operations[0].method
            )
            continue
        except NodeStopped:  # The code is missing, and the next block will say so.
            return {}
        if signed.transaction.once:  # It may repeat a call that has succeeded in a block which this node lacks.
            continue
        if receipt.code == Reason.APPLICATION_FAILED:
            fault = block.application_faults.pop()
            summary = truncate_rule_name(fault.summary)
            refusals[data] = TrialRefusal(
                receipt.code, summary, fault.traceback, operations[0].by, operations[0].method
            )
        elif receipt.code in TRIAL_REASONS:
            method = operations[0].method if receipt.code == Reason.APPLICATION_REJECTED else ""
            refusals[data] = TrialRefusal(receipt.code, rule, "", operations[0].by, method)
    return refusals
