"""Recognises a report that its venue has sent before, under any salt.

A reference belongs to its venue, and several fills may share one. So a report is a repeat if that venue has a live
report with the same trade key, settlement date and principal legs. ``decision.py`` compares it with the firms' trades.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.matching.comparing import has_same_principal
from p2pledger.market.features.settlement.matching.decision import Answer, Decision, first_legs
from p2pledger.market.features.settlement.matching.long_search import LongSearch
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, legs_of, principal_of
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.record import TradeRecord, firm_of, record_of
from p2pledger.market.features.settlement.trade.trade_keys import (
    REPORTED,
    UNBOOKED,
    KeyedInstruction,
    TradeKey,
    scan_by_reference,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin


def compare_with_reports(books: Books, block: BlockContext, report: TradeRecord, key: TradeKey) -> Decision:
    """Return whether a report repeats another one, is new, or is in doubt.

    It is in doubt if a trade with its key has retired, whose venue is then unknown, or if the search is cut short.
    """
    search, retired = LongSearch(block, scan_by_reference(books, key, *UNBOOKED, REPORTED)), TradeId(b"")
    for identifier, listing in search:
        row = books.row(InstructionRow, identifier)
        if row is None:
            retired = TradeId(identifier)
        elif identifier != report.id and _is_repeated(books, key, report, TradeId(identifier), row, listing):
            return Decision(Answer.REPEAT, TradeId(identifier))
    if doubted := retired or search.unread:
        return Decision(Answer.CONFLICT, doubted, is_in_doubt=True)
    return Decision(Answer.NEW)


def _is_repeated(
    books: Books, key: TradeKey, report: TradeRecord, other: TradeId, row: InstructionRow, listing: KeyedInstruction
) -> bool:
    """Return whether another instruction is the same venue's live report of the same trade."""
    if row.origin is not Origin.VENUE:
        return False
    delivery = next(leg for leg in report.legs if leg.asset == key.security)
    if delivery not in (listing.legs or legs_of(books, other)):  # Most fills differ in this, which is cheap to read.
        return False
    is_standing = row.is_unmatched or is_live(books, *principal_of(books, other))
    if not is_standing or firm_of(books, row.by) != firm_of(books, report.sender):
        return False
    earlier = record_of(books, other, replace(row, tolerance=0))  # Two fills may differ only slightly in price.
    agreed = first_legs(books, earlier, listing)
    if row.settle_day == report.row.settle_day and _unlabelled(agreed) == _unlabelled(report.legs):
        return True  # Rules version 9 may have inferred other labels than the repeat has.
    return has_same_principal(books, key, report, earlier, agreed)


def _unlabelled(legs: Iterable[LegRow]) -> Counter[LegRow]:
    return Counter(replace(leg, is_charge=False) for leg in legs)
