"""What a walk has met, counted: each operation's successes and each refusal, and which of them never came."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache

from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.market.faults import FAULT_OPERATIONS
from p2pledger.primitives.reasons import TRIAL_REASONS, WHOLE_TRANSACTION, Reason
from p2pledger.primitives.schema import schemas
from p2pledger.primitives.schema.schemas import Operation

BEYOND = {
    Reason.RESTRICTED: "no rule refuses so any more: what flags forbid, guards refuse by reasons of their own",
    Reason.INTERNAL_FAULT: "a fault fails the walk",
    Reason.ALLOWANCE_EXCEEDED: "a program sees it as a revert, so receipts have it as their rule",
    Reason.TOO_MANY_REFUSALS: "it takes over a thousand refusals of one party",
    **dict.fromkeys((Reason.NO_APPLICATION, *TRIAL_REASONS), "the walk has no application, and makes no call"),
    Reason.APPLICATION_MIGRATING: "the walk has no application",
    Reason.BLOCK_FULL: "work is not counted on the stages, so only a busy order book gives it",
}
"""Reasons of receipts that no walk can meet, and why."""

RECEIPTS = tuple(reason for reason in Reason if reason.is_receipt_code)
_WANTED = tuple(reason.title for reason in RECEIPTS if reason not in BEYOND)
_PAGED = (
    DueKind.COUNT_HOLDERS,
    DueKind.MERGE_HOLDER,
    DueKind.FLAG_ASSETS,
    DueKind.SEIZE_SHARES,
    DueKind.SUM_BUCKETS,
    DueKind.SPREAD_FREEZE,
    DueKind.RESUME_WAKE_UPS,
)
"""These need a larger state. ``test_bounded.py`` walks with short pages."""
operation_name = cache(schemas.operation_name)


@dataclass
class Tally:
    """``succeeded``: by operation; ``refused``: by reason, and by (operation, reason)."""

    steps: int = 0
    blocks: int = 0
    succeeded: Counter[str] = field(default_factory=Counter)
    refused: Counter[str] = field(default_factory=Counter)
    pairs: Counter[tuple[str, str]] = field(default_factory=Counter)
    worked: Counter[str] = field(default_factory=Counter)
    others: Counter[str] = field(default_factory=Counter)

    def note(self, receipt: Receipt, operations: Sequence[Operation]) -> None:
        self.steps += 1
        if receipt.succeeded:
            self.succeeded.update(operation_name(type(operation)) for operation in operations)
            self.refused["ok"] += 1
            return
        title, at = receipt.reason.title, receipt.operation
        name = "transaction" if at == WHOLE_TRANSACTION else operation_name(type(operations[at]))
        self.refused[title] += 1
        self.pairs[name, title] += 1

    def add(self, other: Tally) -> None:
        for name, count in vars(other).items():
            setattr(self, name, getattr(self, name) + count)

    def missing(self) -> list[str]:
        """Operations that never succeeded, tasks that never ran, and reasons that never occurred but could."""
        # Parked tasks and detached record dates exist only after a fault, which fails the walk.
        names = [operation_name(kind) for kind in OPERATIONS.values() if kind not in FAULT_OPERATIONS]
        tasks = [kind.name.lower() for kind in DueKind if kind is not DueKind.RECORD_DATE and kind not in _PAGED]
        names.remove("call_application")  # The simulator runs applications (tests/lab/sim/test_application.py).
        tasks = [name for name in tasks if not name.endswith("_application")]
        lacking = [f"operation {name}" for name in names if not self.succeeded[name]]
        lacking += [f"scheduled task {name}" for name in tasks if not self.worked[name]]
        return lacking + [f"reason {title}" for title in _WANTED if not self.refused[title]]

    def table(self) -> str:
        """For people: an operation a line, with how often it succeeded and why it was refused; then all reasons."""
        lines = [f"{self.steps:,} transactions in {self.blocks:,} blocks"]
        lines += [f"  {name}: {count:,}" for name, count in sorted(self.others.items())]
        lines.append(
            "  scheduled tasks: " + ", ".join(f"{name} {count:,}" for name, count in sorted(self.worked.items()))
        )
        lines += ["", f"{'operation':<20}{'done':>7}{'refused':>9}  why"]
        for kind in (None, *(kind for _, kind in sorted(OPERATIONS.items()))):
            name = "transaction" if kind is None else operation_name(kind)
            why = {title: count for (of, title), count in self.pairs.items() if of == name}
            listed = ", ".join(f"{title} {count}" for title, count in sorted(why.items(), key=lambda item: -item[1]))
            done = "" if kind is None else f"{self.succeeded[name]:,}"
            lines.append(f"{name:<20}{done:>7}{sum(why.values()):>9,}  {listed}")
        lines += ["", f"{'code':>4} {'reason':<26}{'times':>7}"]
        for reason in RECEIPTS:
            why_not = f"  ({BEYOND[reason]})" if reason in BEYOND else ""
            lines.append(f"{int(reason):>4} {reason.title:<26}{self.refused[reason.title]:>7,}{why_not}")
        return "\n".join(lines)
