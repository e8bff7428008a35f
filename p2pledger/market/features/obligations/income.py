"""Income that a holder must pass on, when the issuer has paid only a part of it."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.features.obligations.rows import DebtCause, obligation, obligation_id, owe, reduce
from p2pledger.market.rule import BlockContext


def issuer_debt_id(action: ActionRow, holder: bytes) -> bytes:
    """Return the identifier of the issuer's debt to a holder from an underfunded corporate action."""
    return obligation_id(action.terms.by, holder, action.terms.money, DebtCause.INCOME, action.terms.id)


def awaits_claim(action: ActionRow, holder: bytes) -> bool:
    """Return whether an underfunded action is being paid in batches, and has not reached this holder yet."""
    return bool(action.total and action.paid_to) and action.status is ActionStatus.PAYING and action.paid_to < holder


def assign_unpaid(
    books: Books, block: BlockContext, action: ActionRow, holder: bytes, entitled: bytes, income: int
) -> int:
    """Make the issuer owe the unpaid part of this income to the entitled party instead of the holder.

    Return the amount assigned, which is limited to the issuer's open debt to the holder. The holder owes the rest.
    """
    unpaid = action.unpaid_part(income)
    row = obligation(books, identifier := issuer_debt_id(action, holder)) if unpaid else None
    if row is None:
        return 0
    amount = min(unpaid, row.amount)
    reduce(books, identifier, row, amount)
    owe(books, block, row.debtor, entitled, row.asset, amount, row.cause, row.reference)
    return amount
