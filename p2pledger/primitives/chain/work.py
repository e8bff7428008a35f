"""Work: a bound on a transaction's execution cost, computed from its bytes (docs/operating/capacity.md).

One unit is a microsecond of the machine on which benchmarks/bench_work.py measured. ``WORK`` covers the rules in
Python. From rules version 5 on, a *simple* transaction, which has only transfers, locks and releases and at most 64 of
them, is charged what the core takes. If the state makes it expensive, execution adds a surcharge
(``market/execution/surcharges.py``).

The numbers are part of the rules. Changing one takes a gate and an entry in ``REVISED_WORK``.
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
DEFAULT_WORK: Final = (5_000, 3)
"""Of an operation that ``WORK`` does not name."""
MAX_SIMPLE_OPERATIONS: Final = 64
"""It bounds one surcharge. Both cores have the same number."""
SIMPLE_TRANSACTION_WORK: Final = 2
SIMPLE_OPERATION_WORK: Final = 5
PERMISSION_WORK: Final = 2
"""The surcharge for weighing one of the ledger's permissions against one operation."""

_CLASSES: Final = {
    (400, 0): "pay stake unstake set_finality attest_latency",
    (700, 0): "transfer",
    (800, 0): """lock release issue redeem define accredit appeal attest allow_partial authorise_venue end_limit
        issue_claim revoke_claim publish_value reconcile set_hold set_limit set_venue trust_issuer""",
    (1_500, 0): """allocate commit_units cross fulfil_escrow open open_escrow pay_across place_offer register_party
        release_units reserve_units return_escrow set_policy take_offer withdraw_offer cancel_trading_order
        admit_trader halt_book set_book_phase call_program wake_program""",
    (1_500, 3): "instruct add_legs publish_program_file",
    (4_000, 0): "enter_pool transfer_notes leave_pool",
    (5_000, 10): "freeze_notes release_notes redeem_notes",
    (3_000, 0): "affirm cancel enter_trading_order",
    # These go through rows or events that their bytes do not show, so they are charged far more than was measured.
    (
        15_000,
        3,
    ): """deploy_program register_account agree_contract service_bond release_payment set_payment_policy open_repo
        novate_repo reprice_repo substitute_repo""",
    (1_500, 1): "open_rscoin_period issue_rscoin redeem_rscoin expel_mintette end_rscoin",
    (15_000, 12): "import_history",
    (15_000, 0): "record_vesting exercise_options cancel_options",
    (5_000, 150): "issue_imported",
    (1_000, 3): "earmark refuse_trade checkpoint_link",
    (2_000, 2): "relay_votes relay_validators report_fork",
    (10_000, 6): "grant_options",
    (5_000, 15): "allocate_block",
    (50_000, 3): "set_permission drop_permission move_repo_margin propose decree",
    (240_000, 0): "order close_out_repos",
}
WORK: Final[Mapping[str, tuple[int, int]]] = MappingProxyType(
    {name: cost for cost, names in _CLASSES.items() for name in names.split()}
)
"""Name of an operation -> its cost, and that of each of its bytes: lists and terms have no fixed length."""

REVISED_WORK: Final[Mapping[Gate, Mapping[str, tuple[int, int]]]] = {}
"""Charges that replace those of ``WORK`` from a gate on, oldest first. A new operation goes into ``WORK`` itself."""


@cache
def costs_in(rules_version: int) -> bytes:
    """Return the charges of a rules version as ``core.Columns.work`` takes them; code 0 is the transaction.

    The charges of simple transactions follow in a second table, where they differ.
    """
    work = dict(WORK)
    for gate, revised in REVISED_WORK.items():
        if gate.applies(rules_version):
            work.update(revised)
    by_code = {code: work.get(operation_name(kind), DEFAULT_WORK) for code, kind in all_operations().items()}
    costs = [by_code.get(code, (TRANSACTION_WORK, 0)) for code in range(256)]
    if Gate.SURCHARGES.applies(rules_version):
        costs += [(SIMPLE_TRANSACTION_WORK, 0), *[(SIMPLE_OPERATION_WORK, 0)] * 255]
    return b"".join(struct.pack(">II", *cost) for cost in costs)


def surcharge_of(operations: Sequence[Operation], permissions: int) -> int:
    """Return the surcharge of a simple transaction in a ledger with so many permissions."""
    each = (WORK[operation_name(type(operation))][0] + PERMISSION_WORK * permissions for operation in operations)
    return TRANSACTION_WORK + sum(each)


if TYPE_CHECKING:
    COSTS: Final = costs_in(NEWEST_RULES)
    """The charges of the newest rules version."""
else:

    def __getattr__(name: str) -> object:
        if name == "COSTS":  # On first use, since it imports all operations.
            return costs_in(NEWEST_RULES)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
