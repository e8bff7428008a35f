"""Invariants of instructions and penalties."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, Penalty, PenaltyStatus
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.due import DueKind, is_scheduled


def check_settlement(state: Readable) -> Iterator[str]:
    """Check that each open instruction has the scheduled task that it names, and that unpaid penalties are listed."""
    books = Books(state)
    for key, row in books.rows(InstructionRow):
        has_task = row.is_open and row.due_kind not in (0, DueKind.CYCLE)  # A closing cycle has one task for all.
        if has_task and not is_scheduled(books, row.due_ms, DueKind(row.due_kind), key):
            yield f"instruction {key.hex()} lacks its scheduled task"
    unpaid = {key for key, row in books.rows(Penalty) if row.status is PenaltyStatus.CHARGED and row.paid < row.amount}
    if unpaid != {debt.penalty for _, debt in books.rows(Debt)}:
        yield "the listed debts are not the unpaid penalties"
