"""The result of executing a block, as the application returns it to the node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field
from enum import Enum
from types import MappingProxyType
from typing import Final, Protocol

from p2pledger import core
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.primitives.applications.usage import Usage
from p2pledger.primitives.deferred import dataclass

NO_RULES: Final[Mapping[int, str]] = MappingProxyType({})
_NO_REPORT_ENTRIES: Final[Mapping[int, tuple[object, ...]]] = MappingProxyType({})


class Task(Protocol):
    """A scheduled task, as the node's log names it."""

    @property
    def kind(self) -> Enum: ...
    @property
    def reference(self) -> bytes: ...


APPLICATION_ITEM: Final = "application"


@dataclass(frozen=True, slots=True)
class Fault:
    """A contained fault, for the node's log. It is not part of the state.

    ``item`` is ``transaction``, ``proposal``, ``application`` or the kind of a task, and ``reference`` identifies it.
    The ``summary`` of an application's fault has the exception's class and line.
    """

    item: str
    reference: bytes
    traceback: str
    summary: str = ""


@dataclass(frozen=True, slots=True)
class SweepResult:
    """The result of a block's sweep, which removes retired rows from the state.

    ``retired`` has the sorted Merkle leaves of those rows. ``in_python`` is the number of rows that were read in Python
    rather than in the compiled core.
    """

    cost: int = 0
    retired: tuple[bytes, ...] = ()
    faults: tuple[Fault, ...] = ()
    in_python: int = 0


NOT_SWEPT: Final = SweepResult()


@dataclass(frozen=True, slots=True)
class ScheduledTasksResult:
    """The cost of a block's scheduled tasks, and the tasks that failed because of a bug.

    ``dropped`` lists the tasks that refused before rules version 5, and ``faults`` the faults contained since.
    """

    cost: int
    dropped: tuple[Task, ...] = ()
    told: tuple[object, ...] = ()
    """The entries that task handlers added for the block report."""
    faults: tuple[Fault, ...] = ()
    swept: SweepResult = NOT_SWEPT
    defers_transactions: bool = False
    """Whether a record date is overdue, so that no units may move in this block."""
    wake_up_cost: int = 0
    """The cost of an application's wake-ups. They have their own budget, so ``cost`` excludes it."""

    @property
    def has_changed_state(self) -> bool:
        """Whether tasks or the sweep have changed the state."""
        return bool(self.cost or self.wake_up_cost or self.swept.cost)


NO_TASKS_RUN: Final = ScheduledTasksResult(0)
TASKS_POSSIBLY_RUN: Final = ScheduledTasksResult(1)
"""For a snapshot's block that is empty and changed the state, either by tasks or only by routine bookkeeping."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of executing a block. Its roots appear in the next block's header.

    ``ids`` holds 32 bytes a transaction and ``codes`` 4 (code, then operation, two bytes each, big-endian), in the
    order of execution over all batches. ``rules`` names the market rule that refused a transaction, by the
    transaction's index. ``due`` is the result of the scheduled tasks; if they had any cost, the block changed the state
    even if it has no transaction.
    """

    version: core.Version
    ids: bytes
    codes: bytes
    state_root: bytes
    receipts_root: bytes
    rules: Mapping[int, str] = field(default_factory=lambda: NO_RULES)
    due: ScheduledTasksResult = NO_TASKS_RUN
    told: Mapping[int, tuple[object, ...]] = field(default_factory=lambda: _NO_REPORT_ENTRIES)
    """The report entries of each transaction that ran in Python rather than in bulk, by index. ``report.py`` builds the
    block report from them.
    """
    dealings: tuple[tuple[int, bytes, bytes], ...] = ()
    """The core's records of instructions, offers and trades (``Branch.dealings_written`` and ``dealings_moved``). Each
    entry begins with the number of transactions that precede those it covers.
    """
    faults: tuple[Fault, ...] = ()
    """The faults that were contained, in scheduled tasks, in transactions, and then in the application."""
    calls: tuple[tuple[int, bytes], ...] = ()
    """The core's records of program calls (``programs/bulk.py``).

    Each begins with a transaction count, as in ``dealings``.
    """
    application_bytes: int = 0
    """The size of the values that the application has written. A short call can write a megabyte."""
    application_usage: Usage | None = field(default=None, compare=False)
    """The runs of the application's methods, if there is an application. Their times differ between nodes."""

    @classmethod
    def of_genesis(cls, version: core.Version) -> Outcome:
        """Return the outcome of the genesis block, which has this state and no transactions."""
        return cls(version, b"", b"", version.root(), core.merkle_root([]))

    def __len__(self) -> int:
        """The number of transactions."""
        return len(self.ids) // 32

    @property
    def roots(self) -> tuple[bytes, bytes]:
        """The state root and the receipts root, which the next block's header must carry."""
        return self.state_root, self.receipts_root

    def receipt(self, index: int) -> Receipt:
        if not 0 <= index < len(self):
            raise IndexError(index)
        code, operation = self.codes[4 * index : 4 * index + 2], self.codes[4 * index + 2 : 4 * index + 4]
        return Receipt(
            self.ids[32 * index : 32 * index + 32], int.from_bytes(code, "big"), int.from_bytes(operation, "big")
        )

    def refusing_rules(self, start: int, count: int) -> Mapping[int, str]:
        """Return the names of the refusing rules for ``count`` transactions from ``start``, indexed from ``start``."""
        if not self.rules:
            return NO_RULES
        return {index - start: rule for index, rule in self.rules.items() if start <= index < start + count}

    def receipts(self) -> Iterator[Receipt]:
        return (self.receipt(index) for index in range(len(self)))
