"""Pays one holder from the money that the issuer has paid in, in full or pro rata.

An underfunded action pays each holder the same fraction, ``paid_in / total``. The ledger rounds the running sum of
the entitlements instead of each payment:

    payment = floor((served + entitlement) * paid_in / total) - floor(served * paid_in / total)

The payments then add up to ``paid_in`` exactly, each is within one unit of its exact share, and none exceeds its
entitlement. The only state between batches is ``served``. The issuer owes each holder the difference.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.omnibus import credit_customer
from p2pledger.market.conditions.pools import add_income, keeper_of, redeem_pool
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import encode_big_integer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.confidential import pooled_asset


def pay_out(
    books: Books, block: BlockContext, identifier: bytes, row: ActionRow, account: bytes, customer: bytes, amount: int
) -> ActionRow:
    """Pay an entitlement, and return the action for the caller to store."""
    terms, payment = row.terms, amount
    if terms.kind is ActionKind.RIGHTS and (asset := pooled_asset(account)):
        # These are rights on a pool's income. No action could follow a second security in its account.
        account = keeper_of(books, asset)
    if total := row.total_due:
        served = int.from_bytes(row.served, "big")
        payment = (served + amount) * row.paid_in // total - served * row.paid_in // total
        row = replace(row, served=encode_big_integer(served + amount))
        owe(books, block, terms.by, account, terms.money, amount - payment, DebtCause.INCOME, identifier, customer)
    if asset := pooled_asset(account):
        if terms.kind is ActionKind.REDEMPTION and terms.asset == asset:
            redeem_pool(books, asset, identifier, terms.money, payment)
        else:
            add_income(books, block, asset, identifier, terms.money, payment, row.record_ms)
    if not payment:
        return row
    spot = Spot(Bucket.PAID_IN, identifier)
    route = terms.by, spot, account, FREE_SPOT
    move(books, block, Movement(terms.money, *route, payment, Cause.SETTLEMENT, 0, is_for_customer=bool(customer)))
    if customer:
        credit_customer(books, account, terms.money, customer, payment, block)
    return replace(row, paid=row.paid + payment)
