"""Work: a bound on a transaction's execution cost, computed from its bytes (docs/operating/capacity.md).

One unit is a microsecond of the machine on which benchmarks/bench_work.py measured. An operation's ``work`` covers
its rule in Python. From rules version 5 on, a *simple* transaction, which has only transfers, locks and releases and at
most 64 of them, is charged what the core takes. If the state makes it expensive, execution adds a surcharge
(``market/execution/surcharges.py``).

The numbers are part of the rules. Changing one takes a gate and an entry in the operation's ``revised_work``.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from functools import cache
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from p2pledger.primitives.chain.transactions import all_operations
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.schema.forms import Operation, operation_name

__all__ = ["COSTS", "DEFAULT_WORK", "DUE_WORK", "LEAST_BLOCK_WORK", "LEGS_INCLUDED", "TRANSACTION_WORK", "WORK"]

DUE_WORK: Final = 400
"""The work of one unit of ``due_per_block``."""
LEAST_BLOCK_WORK: Final = 250_000
"""The least that a vote may allow a block: every kind of operation fits."""
LEGS_INCLUDED: Final = 16
"""Legs of the instruction that it names which an operation's own cost covers. The core takes none with more."""
TRANSACTION_WORK: Final = 100
"""A transaction without its operations."""
DEFAULT_WORK: Final = Operation.work
"""Of an operation that declares no ``work``."""
MAX_SIMPLE_OPERATIONS: Final = 64
"""It bounds one surcharge. Both cores have the same number."""
SIMPLE_TRANSACTION_WORK: Final = 2
SIMPLE_OPERATION_WORK: Final = 5
PERMISSION_WORK: Final = 2
"""The surcharge for weighing one of the ledger's permissions against one operation."""


@cache
def costs_in(rules_version: int) -> bytes:
    """Return the charges of a rules version as ``core.Columns.work`` takes them; code 0 is the transaction.

    The charges of simple transactions follow in a second table, where they differ.
    """
    by_code = {code: _work_in(rules_version, kind) for code, kind in all_operations().items()}
    costs = [by_code.get(code, (TRANSACTION_WORK, 0)) for code in range(256)]
    if Gate.SURCHARGES.applies(rules_version):
        costs += [(SIMPLE_TRANSACTION_WORK, 0), *[(SIMPLE_OPERATION_WORK, 0)] * 255]
    return b"".join(struct.pack(">II", *cost) for cost in costs)


def _work_in(rules_version: int, kind: type[Operation]) -> tuple[int, int]:
    revised = [work for gate, work in kind.revised_work.items() if gate.applies(rules_version)]
    return revised[-1] if revised else kind.work


def surcharge_of(operations: Sequence[Operation], permissions: int) -> int:
    """Return the surcharge of a simple transaction in a ledger with so many permissions."""
    each = (operation.work.fixed + PERMISSION_WORK * permissions for operation in operations)
    return TRANSACTION_WORK + sum(each)


def _declared_work() -> Mapping[str, tuple[int, int]]:
    kinds = [kind for kind in all_operations().values() if kind.work != DEFAULT_WORK]
    return MappingProxyType({operation_name(kind): kind.work for kind in kinds})


if TYPE_CHECKING:
    COSTS: Final = costs_in(NEWEST_RULES)
    """The charges of the newest rules version."""
    WORK: Final = _declared_work()
    """Name of an operation -> its ``work``, where that is not the default."""
else:

    def __getattr__(name: str) -> object:  # On first use, since they import all operations.
        if name in ("COSTS", "WORK"):
            return costs_in(NEWEST_RULES) if name == "COSTS" else _declared_work()
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
