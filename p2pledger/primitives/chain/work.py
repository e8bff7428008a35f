"""Work: a bound on a transaction's execution cost, computed from its bytes (docs/operating/capacity.md).

One unit is a microsecond of the machine on which benchmarks/bench_work.py measured. An operation's ``work`` covers
its rule in Python. A *simple* transaction is charged what the core takes. If the state makes it expensive, execution
adds a surcharge (``market/execution/surcharges.py``). It has at most 64 operations, all from one of these groups:

    transfer, lock, release                                                from rules version 5 on
    these, allocate, cross                                                 from rules version 6 on
    instruct, affirm, settle, enter_trading_order, cancel_trading_order    from rules version 6 on, at most 16
    transfer, and one append_entry                                         from rules version 7 on

A transaction with an idempotency key bears the charge of the transaction itself four times.

The numbers are part of the rules. Changing one takes a gate and an entry in the operation's ``revised_work``.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from functools import cache
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from p2pledger.primitives.chain.transactions import Transfer, all_operations
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.schema.schemas import Operation, operation_name

SCHEDULED_TASK_WORK: Final = 400
"""The work that one unit of a block's budget for scheduled tasks (``due_per_block``) stands for."""
MIN_BLOCK_WORK: Final = 250_000
"""The lowest work limit of a block that a vote may set. Every kind of operation fits within it."""
LEGS_IN_BASE_COST: Final = 16
"""The number of an instruction's legs that an operation's base cost covers. The core executes no instruction with
more.
"""
TRANSACTION_WORK: Final = 100
"""The work of a transaction, excluding its operations."""
DEFAULT_WORK: Final = Operation.work
"""The work of an operation that declares no ``work``."""
MAX_SIMPLE_OPERATIONS: Final = 64
"""The maximum number of operations in a transaction that is charged as *simple*. It bounds the surcharge of one
transaction. The C core and the Python reference both use it.
"""
MAX_SIMPLE_DEALINGS: Final = 16
"""The maximum number of operations in a *simple* transaction of instructions or trading orders. It is lower than
``MAX_SIMPLE_OPERATIONS`` because their surcharges are larger.
"""
SIMPLE_TRANSACTION_WORK: Final = 2
SIMPLE_OPERATION_WORK: Final = 5
PERMISSION_WORK: Final = 2
"""The extra work charged for evaluating one of the ledger's permissions against one operation."""
MATCH_WORK: Final = 1_000
"""The extra work charged for matching a trading order once in Python. Outside a simple transaction, the order's base
cost covers its first two matches.
"""
LEG_WORK: Final = 1_000
"""The extra work charged for each leg of a settlement that has unusually many legs."""
SEARCH_STEP_WORK: Final = 50
"""The extra work charged for each step of a long search for an instruction's counterpart."""
MAX_EFFORT: Final = 128 * MATCH_WORK
"""The maximum extra work of one transaction for matches, legs and search steps together. It bounds how far a block can
exceed its work limit.
"""

# The limits of a usual transaction. Beyond one of them, a simple transaction bears a surcharge.
USUAL_SETTLED_LEGS: Final = 4
"""The number of legs that the charge of a simple *settle* covers: both sides of a trade, and their fees."""
USUAL_CLIENTS: Final = 4
"""The number of the other firm's accounts that a side names."""
USUAL_LINKS: Final = 2
"""The number of sides that are linked to a trade."""
USUAL_TOLERANCE_BITS: Final = 59
"""The size of a tolerance. Above it, the differences of 16 legs may exceed 64 bits."""
USUAL_ORDER_VALUE_BITS: Final = 64
"""The size of a trading order's value, in the smallest units of its money."""
FREE_SEARCH_STEPS: Final = 64
"""The length of a search for a counterpart. A step enters a tolerance class, compares a row, or halves a range of cash
amounts.
"""

_PLAIN_OPERATIONS: Final = frozenset({"transfer", "lock", "release"})
SIMPLE_MOVEMENTS: Final[Mapping[str, int]] = MappingProxyType(
    {**dict.fromkeys(sorted(_PLAIN_OPERATIONS), SIMPLE_OPERATION_WORK), "allocate": 15, "cross": 30}
)
SIMPLE_DEALINGS: Final[Mapping[str, int]] = MappingProxyType(
    {"instruct": 120, "affirm": 120, "settle": 150, "enter_trading_order": 120, "cancel_trading_order": 25}
)
"""The work of each instruction or trading operation in a simple transaction, from rules version 6 on.

Both batch scanners know these operations. The work covers the worst case without a surcharge, such as an order with two
fills under holder rules and 256 permissions.
"""
SIMPLE_ENTRY_WORK: Final = 100
"""The work of a channel entry in a simple transaction. As in the scan, ``block_bytes`` bounds the hashing of data."""


@cache
def cost_tables(rules_version: int) -> bytes:
    """Return the work charges of a rules version, as the tables that ``core.Columns.work`` takes.

    A table is indexed by operation code, and entry 0 is the transaction itself. The first table has the ordinary
    charges, a second those of simple transactions under rules version 5, and the next those of versions 6 and 7.
    """
    by_code = {code: _operation_work(rules_version, kind) for code, kind in all_operations().items()}
    costs = [by_code.get(code, (TRANSACTION_WORK, 0)) for code in range(256)]
    if Gate.SURCHARGES.applies(rules_version):
        costs += [(SIMPLE_TRANSACTION_WORK, 0), *[(SIMPLE_OPERATION_WORK, 0)] * 255]
    grouped = {**SIMPLE_MOVEMENTS, **SIMPLE_DEALINGS}
    with_entries = {**grouped, "append_entry": SIMPLE_ENTRY_WORK}
    for gate, by_name in (Gate.SIMPLE_DEALINGS, grouped), (Gate.SIMPLE_ENTRIES, with_entries):
        if gate.applies(rules_version):
            simple = {code: by_name.get(operation_name(kind), 0) for code, kind in all_operations().items()}
            costs += [(simple.get(code, SIMPLE_TRANSACTION_WORK), 0) for code in range(256)]
    return b"".join(struct.pack(">II", *cost) for cost in costs)


@cache
def simple_flag_tables(rules_version: int) -> bytes:
    """Return cost tables that make ``core.Columns.work`` yield 1 for a simple transaction, and 0 for any other."""
    table_bytes = 256 * 8
    marked = struct.pack(">II", 1, 0).ljust(table_bytes, b"\0")
    return bytes(table_bytes) + marked * (len(cost_tables(rules_version)) // table_bytes - 1)


def is_simple(operations: Sequence[Operation], rules_version: int) -> bool:
    """Return whether a transaction of these operations qualifies for the low work charge of *simple* transactions.

    The rules version must be one with surcharges (5 or later).
    """
    if len(operations) > MAX_SIMPLE_OPERATIONS:
        return False
    names = {operation_name(type(operation)) for operation in operations}
    if not Gate.SIMPLE_DEALINGS.applies(rules_version):
        return names <= _PLAIN_OPERATIONS
    if names - {"transfer"} == {"append_entry"} and Gate.SIMPLE_ENTRIES.applies(rules_version):
        return sum(not isinstance(each, Transfer) for each in operations) == 1
    return names <= SIMPLE_MOVEMENTS.keys() or (
        names <= SIMPLE_DEALINGS.keys() and len(operations) <= MAX_SIMPLE_DEALINGS
    )


def _operation_work(rules_version: int, kind: type[Operation]) -> tuple[int, int]:
    revised = [work for gate, work in kind.revised_work.items() if gate.applies(rules_version)]
    return revised[-1] if revised else kind.work


def surcharge_of(operations: Sequence[Operation], permissions: int, size_bytes: int = 0) -> int:
    """Return the extra work charged if a simple transaction turns out expensive.

    ``permissions`` is the number of permissions on the ledger.
    """
    each = (operation.work.fixed + PERMISSION_WORK * permissions for operation in operations)
    return TRANSACTION_WORK + sum(each) + size_bytes * max(operation.work.per_byte for operation in operations)


def _declared_work() -> Mapping[str, tuple[int, int]]:
    kinds = [kind for kind in all_operations().values() if _operation_work(NEWEST_RULES, kind) != DEFAULT_WORK]
    return MappingProxyType({operation_name(kind): _operation_work(NEWEST_RULES, kind) for kind in kinds})


if TYPE_CHECKING:
    COSTS: Final = cost_tables(NEWEST_RULES)
    """The work charges of the newest rules version, as ``cost_tables`` encodes them."""
    WORK: Final = _declared_work()
    """The work (fixed, per byte) in the newest rules version, by operation name. Operations with the default are
    omitted.
    """
else:

    def __getattr__(name: str) -> object:  # On first use, since they import all operations.
        if name in ("COSTS", "WORK"):
            return cost_tables(NEWEST_RULES) if name == "COSTS" else _declared_work()
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
