"""An issuer pays nothing on its own units, so these need no funding (rules version 7).

Treasury shares earn neither dividends nor rights, in the company's accounts or at its brokers. A bond is a debt to
whichever account holds it, so only the paying account's bonds are left out. An issuer that has sold such units with
their income owes it by a market claim, like any seller.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow, payment_for, write_down
from p2pledger.market.conditions.custody import allocated, is_omnibus
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.late_seizures import seizures_in
from p2pledger.market.conditions.own_accounts import is_own_account
from p2pledger.market.conditions.parties import (
    MAX_ACCOUNTS,
    holder_of,
    live_accounts_of,
    sub_accounts_of,
)
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.reading.indexes import key_parts
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

_ACCOUNTS_PER_COST: Final = 8


def exclude_own_units(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> tuple[ActionRow, int]:
    """Record the issuer's accounts without units. Return the action, for the caller to store, and the cost."""
    terms, accounts = row.terms, [row.terms.by]
    if terms.kind.has_ex_date and block.has(Gate.OWN_UNITS_NEED_NO_FUNDING):
        company = holder_of(books, terms.by)
        accounts += [*live_accounts_of(books, company), *sub_accounts_of(books, company)]
        accounts += (key[:32] for key in islice(key_parts(books.state, SHARES, company, b""), MAX_ACCOUNTS))
        for account in dict.fromkeys(accounts):
            if is_omnibus(books, account):
                row = _exclude_pooled(books, identifier, row, account, company)
    for account in accounts:
        if books.holding(terms.asset, account).total and is_own_account(books, block, terms, account):
            row = write_down(books, identifier, row, account, 0)
    return row, len(accounts) // _ACCOUNTS_PER_COST


def _exclude_pooled(books: Books, identifier: bytes, row: ActionRow, omnibus: bytes, company: bytes) -> ActionRow:
    """Record an omnibus account without the units that the company has there, as a customer or as the house."""
    asset = row.terms.asset
    if any(omnibus in (x.account, x.target) and x.order_ms >= row.record_ms for x in seizures_in(books, asset)):
        return row  # ``record_former_holders`` must record it as it was.
    total, share = books.holding(asset, omnibus).total, allocated(books, omnibus, asset, company)
    others = (allocated(books, omnibus, asset) if holder_of(books, omnibus) == company else total) - share
    if others < total:
        row = write_down(books, identifier, row, omnibus, others)
    return write_down(books, identifier, row, omnibus, 0, company) if share else row


def cancel_own_bonds(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> ActionRow:
    """Destroy the paying account's free bonds in a due redemption. Return the action, for the caller to store."""
    asset, issuer = row.terms.asset, row.terms.by
    if not is_own_account(books, block, row.terms, issuer) or not (units := disposable(books, block, asset, issuer)):
        return row
    purpose = Purpose(row, identifier)
    move(books, block, Movement(asset, issuer, FREE_SPOT, None, FREE_SPOT, units, Cause.REDEMPTION, 0, purpose))
    return replace(row, due=payment_for(row.terms, circulating(books, asset)))
