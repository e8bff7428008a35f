"""The results of the library's calls about programs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.client.programs.values import Amount, Event
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.responses.programs import TraceStep
from p2pledger.primitives.text.display import escape_invisible

__all__ = ["Failure", "Program", "ProgramFailed", "ProgramOutcome", "Run", "Simulation", "TracedLine", "Verification"]

_FAILURE_HINTS = {
    "allowance_exceeded": "Allow the program to take more, with --allow or allow=, such as '100.00 CNY@ICBC'",
    "insufficient_free": (
        "The caller has too few free units for what the program takes, or the program too few for what it pays"
    ),
    "out of gas": "Raise the gas limit, with --gas or gas=",
    "reverted at position": "The program gave no reason. Look for an assert without a message, an overflow, "
    "an unsigned result below zero, a division by zero or an index out of range",
    "unknown error": "The program's ABI does not describe it. It may come from another program that this one calls",
    "storage is full": "The deployer can reserve more, with 'p2pledger program grow'",
}


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a run failed: its revert reason or status, and the source line (0 if unknown) with its text in ``where``.

    ``error`` has the name and the fields of a custom error, of ``Error`` or of ``Panic``.
    """

    reason: str
    line: int
    where: str
    error: Event | None = field(default=None, compare=False)

    @property
    def hint(self) -> str:
        return next((hint for start, hint in _FAILURE_HINTS.items() if self.reason.startswith(start)), "")


class ProgramFailed(P2PLedgerError):
    """A read of a program has failed. ``failure`` says why."""

    code = "program_failed"

    def __init__(self, failure: Failure) -> None:
        super().__init__("the program failed", where=failure.where, why=failure.reason, hint=failure.hint)
        self.failure = failure


@dataclass(frozen=True, slots=True)
class ProgramOutcome(Outcome):
    """The outcome of a deployment, whose ``made`` is the program, or of a call.

    ``result`` is the function's return value. ``events`` are its program's. Events and a result over 256 bytes
    come from the simulation if the receipt confirms it, or else from an index. Without both, ``events`` is None, and
    ``is_result_omitted`` is set. ``warnings`` are about the program, and do not affect ``ok``.
    """

    gas_used: int = field(default=0, compare=False)
    result: Any = field(default=None, compare=False)
    events: tuple[Event, ...] | None = field(default=(), compare=False)
    failure: Failure | None = field(default=None, compare=False)
    is_result_omitted: bool = field(default=False, compare=False)
    warnings: tuple[str, ...] = field(default=(), compare=False)

    def check(self) -> Self:
        """Return this outcome if the transaction succeeded, else raise ``Refused`` with the reason and the line."""
        if self.ok:
            return self
        refusal = Refused(self)
        if self.failure is not None:
            refusal.where, refusal.why, refusal.hint = self.failure.where, self.failure.reason, self.failure.hint
        raise refusal


@dataclass(frozen=True, slots=True)
class Program:
    """A program. ``status`` is active or finished. ``state`` has its getters' results, and is empty in a list.

    ``wake_up_ms`` is the time of its next wake-up or 0, and ``wake_up_failure`` the reason if the last one failed.
    """

    id: str
    name: str
    deployer: str
    status: str
    heir: str
    deployed_ms: int
    wake_up_ms: int
    wake_up_failure: str
    functions: tuple[str, ...] = ()
    state: Mapping[str, Any] = field(default_factory=dict)
    source: str = ""
    is_deployer_expelled: bool = False


@dataclass(frozen=True, slots=True)
class Run:
    """A past deployment, call or wake-up. ``call`` describes it, and ``failure`` is empty if it succeeded.

    The ledger's own wake-ups have no transaction and no caller.
    """

    id: str
    height: int
    time_ms: int
    transaction: str
    caller: str
    call: str
    gas_used: int
    failure: str
    events: tuple[Event, ...]
    result: Any = None


@dataclass(frozen=True, slots=True)
class Payment:
    """A transfer of units that a program's run makes."""

    source: str
    target: str
    amount: Amount


@dataclass(frozen=True, slots=True)
class TracedLine:
    """One visit of a source line. Its gas includes that of the system functions and other programs that it calls."""

    line: int
    text: str
    gas: int


@dataclass(frozen=True, slots=True)
class Simulation:
    """The result that a call would have now. ``code`` and ``rule`` are those of its receipt.

    ``lines`` and ``steps`` are its trace; ``is_cut`` says that the run has more steps.
    """

    code: int
    rule: str
    gas_used: int = 0
    result: Any = None
    events: tuple[Event, ...] = ()
    payments: tuple[Payment, ...] = ()
    failure: Failure | None = None
    lines: tuple[TracedLine, ...] = ()
    steps: tuple[TraceStep, ...] = field(default=(), repr=False)
    is_cut: bool = False

    @property
    def ok(self) -> bool:
        return self.code == Reason.OK

    @property
    def sentence(self) -> str:
        return f"{reason_message(self.code)} {escape_invisible(self.rule)}".strip()


@dataclass(frozen=True, slots=True)
class Verification:
    """A comparison of a program with a source. ``arguments`` are those of its constructor.

    ``warnings`` name known faults of the source, and missing features that it uses. They do not affect ``ok``.
    """

    differences: tuple[str, ...]
    arguments: Mapping[str, Any]
    warnings: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        return not self.differences
