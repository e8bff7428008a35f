"""The accounts in which an issuer holds its own units."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.custody import is_omnibus
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction


def is_own_account(books: Books, block: BlockContext, terms: AnnounceAction, account: bytes) -> bool:
    """Return whether an account's units are the issuer's own, and so earn nothing in this action."""
    if terms.kind is ActionKind.REORGANISATION or not block.has(Gate.OWN_UNITS_NEED_NO_FUNDING):
        return False
    is_issuers = (
        beneficial_owner_of(books, account) == holder_of(books, terms.by)
        if terms.kind.has_ex_date
        else account == terms.by
    )
    return is_issuers and not is_omnibus(books, account) and not is_segregated(books, block, account)
