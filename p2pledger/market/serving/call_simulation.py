"""Simulates calls of the application as one transaction, which nobody signs. Nothing is written.

It is a view to clients. It lives here because it executes the whole transaction, with its fee and its guards.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.parameters_in_force import spec_in_force
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.execution.transition import try_transaction_with_books
from p2pledger.market.features.applications.access import authorise_run
from p2pledger.market.features.applications.events import last_event, read_events
from p2pledger.market.features.applications.queries import run_for_reader
from p2pledger.market.features.applications.results import read_results
from p2pledger.market.reading.access import NoView, Reading, operations_of, optional
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.codec import U64_MAX, Fields, Value
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.application_reads import SIMULATION_VIEW, SimulatedCalls
from p2pledger.primitives.responses.packing import MAX_RESPONSE_BYTES, pack

_LATEST_MS: Final = 2**42


def simulate_calls(read: Reading, arguments: tuple[Value, ...]) -> SimulatedCalls:
    """Return the result that calls would have in the next block. No scheduled task runs first.

    The arguments are the operations, the present time, and the key of a caller that may have no account yet. Only a
    reader of everything sets the time: another could pass the application's own deadlines with it.
    """
    fields = Fields(arguments, what=f"view {SIMULATION_VIEW}", count=3)
    operations = tuple(operations_of(fields))
    now_ms, new_key = fields.integer("time_ms", most=_LATEST_MS), optional(fields, "key")
    calls = [each for each in operations if type(each) is CallApplication]
    if not 0 < len(calls) == len(operations):
        raise NoView("bad_arguments", "a simulation has one or more calls, and no other operation")
    keys = {new_key} if new_key else set()
    for call in calls:
        authorise_run(read, "transaction", call.method, call.by)
        if account := read.books.account(signer_of(read.books, call.by)):
            keys.update(key for key, _ in account.policy.keys)
    newest = read.block
    spec = spec_in_force(newest.spec, read.version, newest.rules_version)
    time_ms = max(newest.time_ms + 1, now_ms if read.scope.reads_all else 0)
    block = BlockContext(newest.height + 1, time_ms, spec, newest.rules_version)
    body = Transaction(spec.network_id, block.height, bytes(16), calls[0].by, operations, U64_MAX)
    signed = SignedTransaction(body, body.id, tuple([(key, b"") for key in sorted(keys)]))
    result = run_for_reader("simulation", _execute, read.version, block, signed, read.scope.reads_all)
    if len(pack(result)) > MAX_RESPONSE_BYTES:
        raise NoView("too_large", f"the events of these calls exceed {MAX_RESPONSE_BYTES:,} bytes")
    return result


def _execute(state: Readable, block: BlockContext, signed: SignedTransaction, reads_all: bool) -> SimulatedCalls:
    receipt, books, rule = try_transaction_with_books(state, signed, block)
    place = block.height, block.time_ms
    if books is None or not receipt.succeeded:
        if receipt.code == Reason.APPLICATION_FAILED and not rule:
            fault = block.application_faults[-1]
            message = fault.traceback.rpartition("\n")[2].partition(": ")[2] if reads_all else ""
            rule = f"{fault.summary}: {message}".removesuffix(": ")
        return SimulatedCalls(*place, receipt.code, receipt.operation, rule, (), (), 0)
    values = tuple([row.value for row in read_results(books, block.height, signed.id)]) or (b"",)
    # Their numbers would tell a member how many events the others have caused.
    events = [replace(each, number=0, transaction=b"") for each in read_events(books, last_event(Books(state)))]
    return SimulatedCalls(*place, 0, 0, "", values, tuple(events), sum(books.call_steps))
