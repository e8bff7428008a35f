"""Payments out of assets that are held for others (``conditions/segregation.py``).

A payment that a guard refuses becomes an obligation with the cause HELD. Its money stays in the payer's account, paid
in under the obligation's identifier, where neither the payer's debts nor orders against the payer reach it. The
obligation is collected from there alone, as soon as the guards allow it.
"""

from __future__ import annotations

from dataclasses import replace

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.pools import add_collected
from p2pledger.market.features.obligations.rows import DebtCause, Obligation, held_spot, obligation_id, owe
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import force, move, require_movable
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.confidential import pooled_asset
from p2pledger.primitives.market.obligations import WriteOffObligation


def pay_or_owe(books: Books, block: BlockContext, payment: Movement, reference: bytes) -> None:
    """Pay money that is held for the target, or owe it while a guard refuses. ``reference`` names its origin."""
    payer, beneficiary, money = payment.source, payment.target, payment.asset
    assert payer is not None, "a payment has a payer"
    assert beneficiary is not None, "a payment has a beneficiary"
    if not block.has(Gate.SEGREGATED_ASSETS) or payer == beneficiary or _is_allowed(books, block, payment, beneficiary):
        move(books, block, payment)
        return
    identifier = obligation_id(payer, beneficiary, money, DebtCause.HELD, reference)
    owe(books, block, payer, beneficiary, money, payment.amount, DebtCause.HELD, reference)
    purpose = Purpose(books.row(Obligation, Obligation.key(identifier)), identifier)
    force(books, block, replace(payment, target=payer, target_spot=held_spot(identifier), purpose=purpose))


def _is_allowed(books: Books, block: BlockContext, payment: Movement, beneficiary: bytes) -> bool:
    require_account(books, beneficiary)
    try:
        require_movable(books, block, payment, has_prior_right=True)
    except Refused:
        if books.is_deferred:  # The guards have no answer yet.
            raise
        return False
    return True


def release_held(books: Books, block: BlockContext, identifier: bytes, row: Obligation, amount: int) -> None:
    """Return held money to the payer after its beneficiary has waived it. A pool gets it as income to distribute."""
    route, purpose = (row.debtor, held_spot(identifier), row.debtor, FREE_SPOT), Purpose(row, identifier)
    move(books, block, Movement(row.asset, *route, amount, Cause.RETURN, WriteOffObligation.code, purpose))
    if asset := pooled_asset(row.debtor):
        add_collected(books, block, asset, row.asset, amount)
