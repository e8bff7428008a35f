"""Has a user's application try the transactions that clients have submitted, before they enter the mempool.

A trial only saves the network work. A transaction that is not tried, or is in doubt, gets its result from a block.
The exception is code that could hang a block. Then the node tries every call, however busy it is.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

from p2pledger.engine.application import Application, TrialMode, TrialRefusal
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import JobKind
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
    ) -> tuple[Callable[[CheckedTransactions], Refusals], JobKind] | None:
        """Return a pure function that tries checked transactions on the present state, and its kind of job.

        A transaction is refused only if it also fails after ``tip``, which another node may already know to be final,
        and if none of the ``pending`` transactions names its signer. A node with too many of them returns None.
        """
        host, root = self._host, self._host.chain.root
        assert root.outcome is not None
        mode = self._application.trial_mode(root.outcome.version, host.genesis)
        must_try, is_busy = mode is TrialMode.EVERY_CALL, len(pending) > MAX_PENDING
        if is_busy and not must_try:
            return None
        if pending and Reason.BLOCK_FULL in root.outcome.codes[1::4]:
            self._busy_until_ms = host.out.now_ms + _BUSY_MS
        is_busy = is_busy or host.out.now_ms < self._busy_until_ms
        if is_busy and not must_try:
            return lambda _: {}, JobKind.UNBOUNDED
        earlier = () if is_busy else tuple(pending)
        states = [
            (entry.outcome.version, entry.block.height + 1, host.clock.time_ms(entry, host.out.now_ms))
            for entry in ((root,) if tip is root else (root, tip))
            if entry.outcome is not None
        ]

        def run(checked: CheckedTransactions) -> Refusals:
            if mode is TrialMode.IN_WORKER and len(earlier) + len(checked) > MAX_TRIALS:
                return {}  # A trial there costs more than the call in a block, so the node is busy sooner.
            tried = checked.accepted(len(checked) if must_try else MAX_TRIALS)
            refusable = [] if is_busy else tried[:MAX_TRIALS]
            waiting, certain, doubtful = tried, dict[bytes, TrialRefusal](), dict[bytes, TrialRefusal]()
            for state, height, time_ms in states:
                found = self._application.try_transactions(state, waiting, height, time_ms, self._spec, rules_version)
                certain |= {data: each for data, each in found.items() if not each.signer}
                waiting = [each for each in refusable if each[1] in found and each[1] not in certain]
                doubtful = {data: doubtful.get(data, found[data]) for _, data in waiting}
                if not waiting:
                    break
            return {**certain, **_without_dependent(certain | doubtful, earlier, refusable)} if doubtful else certain

        return run, JobKind.UNBOUNDED if mode is TrialMode.IN_PLACE else JobKind.TRIAL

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
