"""The running totals of unpaid penalties, by mandate and creditor (rules version 10).

The upgrade counts the debts of earlier versions in an *urgent* pass of ``RESTATE_PENALTIES``. That pass runs ahead of
all other tasks, so no task reads an incomplete total. A debt is counted once the pass has gone beyond its key. Until
the pass has ended, an operation that depends on a total is refused.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, Penalty, UnpaidPenalties
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.pacing import pass_of, request_urgent_pass
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def is_counting(books: Books) -> bool:
    under_way = pass_of(books, DueKind.RESTATE_PENALTIES)
    return under_way is not None and under_way.is_urgent


def counted_until(books: Books) -> bytes | None:
    """Return the key after which the totals lack the debts, or None if they have all."""
    if (under_way := pass_of(books, DueKind.RESTATE_PENALTIES)) is not None and under_way.is_urgent:
        return under_way.after
    return None if any(books.rows(UnpaidPenalties)) or not any(books.rows(Debt)) else b""


def begin_counting(books: Books, block: BlockContext) -> None:
    """Begin the pass, if earlier rules have left debts."""
    if counted_until(books) is not None and not is_counting(books):
        request_urgent_pass(books, block, DueKind.RESTATE_PENALTIES)


def total_owed(books: Books, mandate: bytes, creditor: bytes) -> int:
    row = books.row(UnpaidPenalties, UnpaidPenalties.key(mandate, creditor))
    return 0 if row is None else int.from_bytes(row.total)


def add_to_total(books: Books, debt_key: bytes, creditor: bytes, change: int) -> None:
    mandate = debt_key[1:33]
    total = total_owed(books, mandate, creditor) + change
    row = UnpaidPenalties(total.to_bytes(16)) if total else None
    books.put(UnpaidPenalties, UnpaidPenalties.key(mandate, creditor), row)


def count_change(books: Books, block: BlockContext, debt_key: bytes, creditor: bytes, change: int) -> None:
    """Add the change of a debt to its total, if that counts it. Call this before the debt is listed or unlisted."""
    if block.has(Gate.BOUNDS_DECIDE_NOTHING) and _is_counted(debt_key, counted_until(books)):
        add_to_total(books, debt_key, creditor, change)


def _is_counted(debt_key: bytes, until: bytes | None) -> bool:
    return until is None or debt_key <= until


def check_totals(state: Readable) -> Iterator[str]:
    """Check that the totals are the sums of the counted debts."""
    books, sums = Books(state), Counter[bytes]()
    until = counted_until(books)
    for key, debt in books.rows(Debt):
        if _is_counted(key, until) and (penalty := books.row(Penalty, debt.penalty)):
            sums[key[1:33] + penalty.creditor] += penalty.amount - penalty.paid
    if sums != Counter({key[1:65]: int.from_bytes(row.total) for key, row in books.rows(UnpaidPenalties)}):
        yield "the totals of unpaid penalties are not their sums"
