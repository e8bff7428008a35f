"""An instruction's terms in the form that matching compares."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.features.settlement.search.firms import firms_of, legs_by_firm, stated_accounts
from p2pledger.market.features.settlement.search.terms import Statement, sorted_numbers
from p2pledger.market.rule import require_asset
from p2pledger.primitives.frozen_records import replace


def statement_of(books: Books, identifier: bytes, row: InstructionRow, *, with_accounts: bool = False) -> Statement:
    """Return an instruction's terms in the form in which matching compares them."""
    stated = legs_of(books, identifier)
    legs = legs_by_firm(row, stated)
    by, counterparty = firms_of(row)
    principal = principal_legs(legs)
    statement = Statement.of(
        by=by,
        counterparty=counterparty,
        reference=row.reference,
        trade_day=row.trade_day,
        settle_day=row.settle_day,
        calendar=row.calendar,
        tolerance=row.tolerance,
        legs=[(leg, require_asset(books, leg.asset).kind) for leg in principal],
    )
    if len(principal) < len(legs):
        charges = tuple(replace(legs[at], is_charge=False) for at in sorted_numbers(legs, is_charge=True))
        statement = replace(statement, charges=charges)
    return replace(statement, accounts=stated_accounts(row, stated)) if with_accounts else statement
