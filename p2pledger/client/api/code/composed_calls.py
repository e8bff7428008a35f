"""Converts the results of several calls and of simulations, for ``Ledger``, ``Sandbox`` and the HTTP API."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from p2pledger.client.api.code.application_results import ApplicationEvent, decode_result, event_of, refusal_of
from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.applications import MAX_CALLS
from p2pledger.primitives.reasons import WHOLE_TRANSACTION
from p2pledger.primitives.responses.application_reads import SimulatedCalls


@dataclass(frozen=True, slots=True)
class CallSimulation[ValueT = Any]:
    """The ``value``, ``events`` and ``steps`` that a call would have in a block of this ``height`` and ``time_ms``.

    The events have the number 0, and no transaction.
    """

    value: ValueT
    events: tuple[ApplicationEvent, ...]
    steps: int
    height: int
    time_ms: int


def with_signers(calls: object, by: str | Keypair) -> list[tuple[Call[Any], str | Keypair]]:
    """Return each call with its signer: its own, or else ``by``. Raises InvalidInput ``usage``."""
    listed = list(calls) if isinstance(calls, Iterable) else []
    if not 0 < len(listed) <= MAX_CALLS or not all(isinstance(each, Call) for each in listed):
        hint = 'Write [Call("hold", seat="A1"), Call("buy", seat="A1")]'
        raise InvalidInput(f"calls must be a list of 1 to {MAX_CALLS} Call objects", hint=hint, code="usage")
    pairs = [(each, each.by or by) for each in listed]
    if not all(signer and isinstance(signer, str | Keypair) for _, signer in pairs):
        raise InvalidInput("a call has no signer", hint="Give a name or a Keypair as by", code="usage")
    if isinstance(by, Keypair) and any(each.by for each in listed):
        raise InvalidInput("a Keypair signs all calls, or none", hint="Use a draft for several signers", code="usage")
    return pairs


def refusal_among(outcome: Outcome, calls: Sequence[Call[Any]]) -> Refused:
    """Return the exception for refused calls. If there are several, it names the refused one."""
    refusal = refusal_of(outcome)
    if calls[1:] and outcome.operation != WHOLE_TRANSACTION and outcome.operation < len(calls):
        refusal.where = f"call {outcome.operation + 1}, {calls[outcome.operation].method}"
    return refusal


def decode_values(values: Sequence[Any], calls: Sequence[Call[Any]]) -> list[Any]:
    """Give the plain values of a transaction's calls the types of their methods."""
    if len(values) != len(calls):
        raise PeerFault(f"the node has sent {len(values)} values for {len(calls)} calls", code="malformed")
    return [call.decode(value) for call, value in zip(calls, values, strict=True)]


def simulation_of(answer: SimulatedCalls, calls: Sequence[Call[Any]]) -> CallSimulation[list[Any]]:
    """Return the result of a simulation, or raise its refusal."""
    if answer.code:
        raise refusal_among(Outcome(b"", 0, 0, answer.code, answer.operation, answer.rule), calls)
    values = decode_values(list(map(decode_result, answer.values)), calls)
    return CallSimulation(values, tuple(map(event_of, answer.events)), answer.steps, answer.height, answer.time_ms)


def with_only_value(simulation: CallSimulation[list[Any]]) -> CallSimulation[Any]:
    """Return the simulation of a single call, with its value in place of the list."""
    [value] = simulation.value
    return CallSimulation(value, simulation.events, simulation.steps, simulation.height, simulation.time_ms)
