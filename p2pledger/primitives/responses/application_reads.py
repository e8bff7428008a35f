"""The responses for following an application's events, and for several or simulated calls."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import KEY_CHECK_TAG
from p2pledger.primitives.responses.applications import EventLine

SIMULATION_VIEW: Final = "application_simulation"
EVENT_HEIGHT_VIEW: Final = "application_event_height"
MAX_EVENT_NAMES: Final = 64
RESULT_PROOF_BYTES: Final = 96


def result_claim(transaction: bytes) -> bytes:
    """Return the message by whose signature a caller's key lets a session read the results of one transaction."""
    return KEY_CHECK_TAG + b"result" + transaction


@dataclass(frozen=True, slots=True)
class EventSelection:
    """The events with the requested names, among those up to the number ``through``.

    The state has the events from ``first_event`` to ``last_event``. If it lacks the first one that was requested, there
    are no lines.
    """

    lines: tuple[EventLine, ...]
    through: int
    first_event: int
    last_event: int


@dataclass(frozen=True, slots=True)
class EventHeight:
    """The greatest height whose state has an event."""

    height: int


@dataclass(frozen=True, slots=True)
class CallValues:
    """The values of a transaction's calls, in order. There are none for a lone None, or before ``kept_from_ms``."""

    values: tuple[bytes, ...]
    kept_from_ms: int


@dataclass(frozen=True, slots=True)
class SimulatedCalls:
    """The result of calls in the block of ``height`` and ``time_ms``: a reason code, and the refused call and its rule.

    After a refusal there are no values, events or steps. The events have the number 0.
    """

    height: int
    time_ms: int
    code: int
    operation: int
    rule: str
    values: tuple[bytes, ...]
    events: tuple[EventLine, ...]
    steps: int


def query_view(method: str, arguments: bytes, by: bytes) -> tuple[str, *tuple[str | bytes, ...]]:
    """Return the name and the arguments of the view that runs a query, with or without a named caller."""
    return ("application_query_by", by, method, arguments) if by else ("application_query", method, arguments)
