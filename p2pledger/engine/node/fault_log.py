"""Logs the faults that a block's execution has contained.

    fault                                    log line                      counted
    in a rule of the ledger                  error fault_contained         yes
    of an application's wake-up or upgrade   error application_failed      no
    of an application's call                 warning application_failed    no

Any caller can make a call fail, for example with a text that is too long for a key, and it gets the refusal. So that
raises no alert, and is logged at most once a second. A wake-up has no caller who would notice.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger.outcome import APPLICATION_ITEM, Fault
from p2pledger.engine.node.family import FamilyHost

_MAX_PER_BLOCK: Final = 32
_CALL_INTERVAL_MS: Final = 1_000


class FaultLog:
    """``contained`` counts the faults in the ledger's own rules."""

    def __init__(self, host: FamilyHost) -> None:
        self._host = host
        self._next_call_ms = 0
        self.contained = 0

    def record(self, height: int, faults: Sequence[Fault]) -> None:
        in_rules = [each for each in faults if each.item != APPLICATION_ITEM]
        in_application = [each for each in faults if each.item == APPLICATION_ITEM]
        self.contained += len(in_rules)
        self._log("error", "fault_contained", height, in_rules, _MAX_PER_BLOCK)
        in_tasks = [each for each in in_application if not each.reference]
        self._log("error", "application_failed", height, in_tasks, _MAX_PER_BLOCK)
        in_calls, now_ms = [each for each in in_application if each.reference], self._host.out.now_ms
        if in_calls and now_ms >= self._next_call_ms:
            self._next_call_ms = now_ms + _CALL_INTERVAL_MS
            self._log("warning", "application_failed", height, in_calls, 1)

    def _log(self, level: str, event: str, height: int, faults: Sequence[Fault], limit: int) -> None:
        for fault in faults[:limit]:
            where = (("height", height), ("in_block", len(faults)), ("item", fault.item))
            details = (("reference", fault.reference.hex()), ("traceback", fault.traceback))
            self._host.out.log(level, event, *where, *details)
