"""The entries of sales in account statements and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.market.conditions.restrictions import RestrictionRow
from p2pledger.market.feature import CashFlow, MovementCauses, Receivable
from p2pledger.market.features.restrictions.rows import (
    Participant,
    Phase,
    SaleBy,
    SaleRow,
    require_sale,
    spot_of,
    value_of,
)
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.market.reading.days import calendar_of
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.text.dates import DAY_MS

PRIVATE_SALE: Final = "private sale"
"""The detail text of a sale's movements, by which the trade report finds them."""


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    assert movement.purpose is not None, "a movement of a sale names it"
    row, subject = movement.purpose
    if isinstance(row, RestrictionRow):
        return Explanation(BusinessCause.TRADE_PURCHASE, detail="drag-along", subject=subject)
    if movement.source == movement.target:
        cause = BusinessCause.SALE_RELEASE if movement.cause is Cause.RETURN else BusinessCause.SALE_RESERVATION
    elif (account == movement.source) == (movement.asset == row.asset):
        cause = BusinessCause.TRADE_SALE
    else:
        cause = BusinessCause.TRADE_PURCHASE
    return Explanation(cause, detail="drag-along" if row.is_drag else PRIVATE_SALE, subject=subject)


CAUSES: Final = MovementCauses(explain, (SaleRow, RestrictionRow))


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the largest payment that each accepted sale can bring its seller. Buyers have already reserved their
    money.
    """
    for account in sorted(accounts):
        for _, entry in read.books.rows(SaleBy, SaleBy.prefix(account)):
            row = require_sale(read.books, entry.sale)
            if row.phase in (Phase.COMPANY_DECIDES, Phase.INVESTORS_DECIDE):
                has_more = row.phase is Phase.COMPANY_DECIDES and (row.investor_refusal or row.tag_along)
                day = calendar_of(read.version).day_of(row.due_ms + row.investor_days * DAY_MS * has_more)
                is_certain = row.phase is Phase.INVESTORS_DECIDE or not row.needs_approval
                value = value_of(read.books, row, row.quantity)
                yield CashFlow(row.money, day, value, "private sale", is_certain and not row.tag_along)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the reserves of open sales: money for the seller, and shares for the buyer."""
    for key, each in read.books.rows(Participant):
        row = require_sale(read.books, each.sale)
        creditor, asset = (row.seller, row.money) if each.side is Side.BUY else (row.buyer, row.asset)
        if creditor and read.scope.may_read(each.account, asset):
            amount = amount_in(read.books, asset, each.account, spot_of(key[1:33]))
            yield Receivable(creditor, each.account, asset, "conditional", amount)
