"""Redemption: a bond is repaid and its units are destroyed.

No holders are recorded: each unit is itself the claim to its money. The end of the record date fixes the number of
units in the register (``MaturityGuard``), and so the amount that the issuer pays in. From the payment date the ledger
processes the holders in batches and exchanges their free units for money.

Encumbered units stay in place: pledged, locked, in escrow, reserved for a trade, or held by an order. Their money waits
in the bucket PAID_IN, out of reach of the issuer and its creditors, so each right keeps its value and ends by its own
rules. The ledger retries every business day and pays the holders of freed units.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import ActionRow, holders_behind, payable, payment_for
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.omnibus import reallocate, require_unordered
from p2pledger.market.features.corporate_actions.payout import pay_out
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace

_DELISTING_MS: Final = 600_000
"""The period after a redemption's record date in which the redemption is retried every minute.

During it, the bond's delisted order books may still be releasing the units that trading orders had reserved.
"""
_RETRY_MS: Final = 60_000


def redeem_next(
    books: Books, block: BlockContext, identifier: bytes, row: ActionRow, piece: int
) -> tuple[ActionRow, int]:
    """Redeem the next batch of holders. Return the updated action and the number of holders visited.

    After the last holder, ``paid_to`` is empty again.
    """
    terms, asset = row.terms, row.terms.asset
    holders = list(islice(holders_behind(books, asset, row.paid_to), piece))
    for account, customer, share in holders:
        if customer:
            units = _from_customer(books, block, asset, account, customer, share)
        else:
            units = disposable(books, block, asset, account)
        if not units:
            continue
        purpose = Purpose(row, identifier)
        move(books, block, Movement(asset, account, FREE_SPOT, None, FREE_SPOT, units, Cause.REDEMPTION, 0, purpose))
        amount = payable(terms, units) if row.total else payment_for(terms, units)
        row = pay_out(books, block, identifier, row, account, customer, amount)
    paid_to = holders[-1][0] + holders[-1][1] if len(holders) == piece else b""
    return replace(row, paid_to=paid_to), len(holders)


def next_round_ms(books: Books, block: BlockContext, row: ActionRow) -> int:
    """Return the time of the next attempt to redeem the remaining units."""
    if row.paid_to:
        return block.time_ms
    if block.time_ms < row.record_ms + _DELISTING_MS and not books.is_empty(Table.ORDER_BOOKS):
        return block.time_ms + _RETRY_MS
    return require_calendar(books, row.terms.calendar).next_settlement_ms(0, block.time_ms + 1)


def _from_customer(books: Books, block: BlockContext, asset: bytes, account: bytes, customer: bytes, share: int) -> int:
    """Take a customer's share for redemption, unless a regulatory order covers it. Return the units taken."""
    try:
        require_unordered(books, block, account, asset, customer, share)
    except Refused:
        return 0
    reallocate(books, account, asset, customer, b"", share)
    return share
