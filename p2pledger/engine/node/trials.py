"""Has a user's application try the transactions that clients have submitted, before they enter the mempool.

A trial only saves the network work. A transaction that is not tried, or is in doubt, gets its result from a block.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

from p2pledger.engine.application import Application, TrialRefusal
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.family import FamilyHost
from p2pledger.engine.node.mempool import CheckedTransactions
from p2pledger.primitives.applications.usage import Usage
from p2pledger.primitives.reasons import Reason

Refusals = Mapping[bytes, TrialRefusal]
"""The refusals of a trial, by the bytes of their transactions."""
MAX_TRIALS: Final = 32
"""How many transactions of one check are tried. A node runs one check at a time."""
MAX_PENDING: Final = 256
"""A node with more pending transactions is busy, and tries none."""
_BUSY_MS: Final = 1_000
"""For so long after a block has deferred a transaction, a node is busy too: trials would double the heaviest work."""
_LOG_INTERVAL_MS: Final = 1_000


class Trials:
    """Prepares the trials of one node, counts their refusals, and logs their exceptions."""

    def __init__(self, host: FamilyHost, application: Application[Any], usage: Usage) -> None:
        self._host, self._application, self._usage = host, application, usage
        self._spec = Chainspec.of(host.genesis)
        self._next_log_ms = self._busy_until_ms = 0

    def prepare(
        self, tip: Entry, rules_version: int, pending: Collection[bytes]
    ) -> Callable[[CheckedTransactions], Refusals]:
        """Return a pure function that tries checked transactions on the present state.

        A transaction is refused only if it also fails after ``tip``, which another node may already know to be final,
        and if none of the ``pending`` transactions names its signer.
        """
        host, root, earlier = self._host, self._host.chain.root, tuple(pending)
        if pending and root.outcome is not None and Reason.BLOCK_FULL in root.outcome.codes[1::4]:
            self._busy_until_ms = host.out.now_ms + _BUSY_MS
        if host.out.now_ms < self._busy_until_ms:
            return lambda _: {}
        states = [
            (entry.outcome.version, entry.block.height + 1, host.clock.time_ms(entry, host.out.now_ms))
            for entry in ((root,) if tip is root else (root, tip))
            if entry.outcome is not None
        ]

        def run(checked: CheckedTransactions) -> Refusals:
            waiting = tried = checked.accepted(MAX_TRIALS)
            refusals = None
            for state, height, time_ms in states:
                found = self._application.try_transactions(state, waiting, height, time_ms, self._spec, rules_version)
                refusals = found if refusals is None else {data: refusals[data] for data in found}
                if not (waiting := [each for each in waiting if each[1] in refusals]):
                    break
            return _without_dependent(refusals, earlier, tried) if refusals else {}

        return run

    def record(self, refusals: Refusals) -> None:
        """Count the refusals, and log the traceback of one. Any client can cause them, so most are not logged."""
        for refusal in refusals.values():
            if refusal.method:
                outcome = "rejected" if refusal.code == Reason.APPLICATION_REJECTED else "failed"
                self._usage.add_trial_refusal(refusal.method, outcome)
        out = self._host.out
        if out.now_ms >= self._next_log_ms:
            if traceback := next((each.traceback for each in refusals.values() if each.traceback), ""):
                self._next_log_ms = out.now_ms + _LOG_INTERVAL_MS
                out.log("warning", "application_failed", ("traceback", traceback))


def _without_dependent(refusals: Refusals, pending: Sequence[bytes], tried: Sequence[tuple[bytes, bytes]]) -> Refusals:
    """Drop the refusals that an earlier transaction may outdate, such as another call or a payment to the signer."""
    earlier, kept = list(pending), {}
    for _, data in tried:
        refusal = refusals.get(data)
        if refusal is None or (refusal.signer and any(refusal.signer in each for each in earlier)):
            earlier.append(data)
        else:
            kept[data] = refusal
    return kept
