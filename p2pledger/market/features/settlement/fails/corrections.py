"""A corrected reference price restates the penalties that are not paid in full, but never below their paid part.

A correction starts a pass over the unpaid penalties. Until it ends, a collection restates its own debts first.

The upgrade to rules version 8 starts that pass too, to present the old debts of sub-accounts to their brokers. The
upgrade to version 10 starts it to count the old debts (``totals.py``).
"""

from __future__ import annotations

from itertools import islice

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.fails.collection import (
    DEBTS_AT_ONCE,
    collect_penalties,
    debts_of,
    present_to_broker,
)
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, Mandate, Penalty
from p2pledger.market.features.settlement.fails.pricing import reference_price, with_amount
from p2pledger.market.features.settlement.fails.totals import add_to_total, count_change, is_counting
from p2pledger.market.features.settlement.rows import require_instruction
from p2pledger.market.features.settlement.timing.outages import watch_earlier_markets
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.pacing import advance_pass, pass_of, request_pass
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput


def note_correction(books: Books, block: BlockContext) -> None:
    if block.has(Gate.PENALTIES_BY_DATE) and any(books.rows(Debt)):
        request_pass(books, block, DueKind.RESTATE_PENALTIES)


def upgrade_penalties(books: Books, block: BlockContext) -> None:
    """Bring the markets and debts of earlier rules under version 8."""
    watch_earlier_markets(books, block)
    note_correction(books, block)


def restate_page(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: restates a page of the unpaid penalties. Each costs 2."""
    counts = is_counting(books)

    def visit(key: bytes, debt: Debt) -> int:
        penalty = _restate(books, block, key, debt)
        if counts:
            add_to_total(books, key, penalty.creditor, penalty.amount - penalty.paid)
        present_to_broker(books, block, key[1:33])
        return 2

    return advance_pass(books, block, DueKind.RESTATE_PENALTIES, Debt, visit)


def collect_restated(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: collects a mandate's next debts, at the corrected prices."""
    mandate = books.row(Mandate, Mandate.key(reference))
    if mandate is not None and pass_of(books, DueKind.RESTATE_PENALTIES) is not None:
        debts = list(islice(debts_of(books, reference, mandate.after), DEBTS_AT_ONCE))
        for key, debt, _ in debts:
            _restate(books, block, key, debt)
        if any(books.row(Debt, key) is None for key, _, _ in debts):  # Further debts have moved into the page.
            schedule(books, block.time_ms, DueKind.COLLECT_PENALTIES, reference)
            return len(debts)
    return collect_penalties(books, block, reference)


def _restate(books: Books, block: BlockContext, key: bytes, debt: Debt) -> Penalty:
    """Restate a penalty if its price was corrected, and return its row."""
    penalty = books.row(Penalty, debt.penalty)
    assert penalty is not None, "the state is broken: a debt without its penalty"
    calendar = require_calendar(books, require_instruction(books, debt.penalty[1:33]).calendar)
    try:
        price, is_corrected = reference_price(books, block, calendar, debt.penalty[1:33], penalty)
    except InvalidInput:
        return penalty  # The price has retired, or the market has other publishers now.
    if not is_corrected or (restated := with_amount(penalty, price)) == penalty:
        return penalty
    count_change(books, block, key, penalty.creditor, restated.amount - penalty.amount)
    books.put(Penalty, debt.penalty, restated)
    if restated.paid == restated.amount:
        books.put(Debt, key, None)
    return restated
