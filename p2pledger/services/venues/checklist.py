"""The steps of a conformance test, and their results."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import StrEnum

import trio

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError


class Result(StrEnum):
    OK = "ok"
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True, slots=True)
class Check:
    """One step. ``advice`` says what to do about a failure, or how to run a step that was skipped."""

    name: str
    result: Result
    found: str
    advice: str = ""


class Failed(P2PLedgerError):
    """Raised by a step of a conformance test that has failed."""

    def __init__(self, found: str, advice: str = "") -> None:
        super().__init__(found, hint=advice, code="not_conformant")


class Skipped(Failed):
    """Raised by a step of a conformance test that does not apply, or was not asked for."""


class Checklist:
    """Runs steps in sequence. After an ``essential`` step that has not passed, the later ones are skipped."""

    def __init__(self, timeout_s: float) -> None:
        self.checks: list[Check] = []
        self._timeout_s, self._obstacle = timeout_s, ""

    async def run(
        self, name: str, step: Callable[[], Awaitable[str]], advice: str = "", *, essential: bool = False
    ) -> None:
        """Run and record one step, which returns its finding or raises. ``advice`` is used if its error has no hint."""
        if self._obstacle:
            self.checks.append(Check(name, Result.SKIPPED, f"it needs the step '{self._obstacle}' to pass first"))
            return
        check = Check(name, Result.FAILED, f"no answer within {self._timeout_s:g} s", advice)
        with trio.move_on_after(self._timeout_s):
            try:
                check = Check(name, Result.OK, await step())
            except P2PLedgerError as error:
                result = Result.SKIPPED if isinstance(error, Skipped) else Result.FAILED
                found = error.what + f" ({error.where})" * bool(error.where) + f": {error.why}" * bool(error.why)
                check = Check(name, result, found, error.hint or (advice if result is Result.FAILED else ""))
        self.checks.append(check)
        if essential and check.result is not Result.OK:
            self._obstacle = name
