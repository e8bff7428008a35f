"""Decides whether the flags of an asset and its accounts keep a movement off the compiled core's bulk path.

The flags ORDERED and INDEBTED say only that some asset of the account is affected. For its other assets the guards
neither refuse nor write, so the core can move those. From rules version 6 on, surcharges depend on this test, so the
core must give the same result (``native/market/concerns.c``).
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.debts import Collection, Payable, collection_id
from p2pledger.market.conditions.membership import wind_down_reason
from p2pledger.market.conditions.order_effects import EVERY_ASSET, OrderOver
from p2pledger.market.conditions.parties import beneficial_owner_of, customer_of
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag

_ORDERED: Final = int(AccountFlag.ORDERED)
_INDEBTED: Final = int(AccountFlag.INDEBTED)
BY_ASSET: Final = _ORDERED | _INDEBTED
RULED_ACCOUNT: Final = BY_ASSET | int(AccountFlag.OMNIBUS | AccountFlag.TRUST_LIMITED)
RULED_ASSET: Final = int(AssetFlag.HOLDERS | AssetFlag.PERMISSIONED | AssetFlag.CLAIMS)
"""The asset flags that do not prevent the compiled core from moving an asset's units in bulk."""
WATCHED_ASSET: Final = int(AssetFlag.CLOSED | AssetFlag.RESTRICTED | AssetFlag.CERTIFICATED)
"""The asset flags that make the compiled core leave even the entry of an instruction to the Python rules."""


def account_flags(books: Books, *accounts: bytes) -> int:
    """Return the flags that any of these accounts has."""
    flags = 0
    for row in map(books.account, accounts):
        flags |= 0 if row is None else row.flags
    return flags


def trading_flags(books: Books, *accounts: bytes) -> int:
    """Return ``account_flags``, with EXPELLED for a sub-account that may only wind down, like ``p2l_account_flags``."""
    winds_down = any(customer_of(books, each) and wind_down_reason(books, each) for each in accounts)
    return account_flags(books, *accounts) | (int(AccountFlag.EXPELLED) if winds_down else 0)


def is_concerned(books: Books, flags: int, asset: bytes, *accounts: bytes) -> bool:
    """Return whether regulatory orders or debts affect a movement between these accounts.

    ``flags`` is the union of their flags, since a guard that one account triggers checks both sides.
    """
    if flags & _ORDERED and any(_is_ordered(books, asset, account) for account in accounts):
        return True
    return bool(flags & _INDEBTED) and any(_is_indebted(books, asset, account) for account in accounts)


def _is_ordered(books: Books, asset: bytes, account: bytes) -> bool:
    subjects = {account, beneficial_owner_of(books, account)}
    return any(any(books.rows(OrderOver, subject + named)) for subject in subjects for named in (asset, EVERY_ASSET))


def _is_indebted(books: Books, asset: bytes, account: bytes) -> bool:
    """Return whether an account has debts in an asset, due or not.

    A debt that is not due yet has a ``Collection`` row but no ``Payable`` row.
    """
    if books.row(Payable, Payable.key(account, asset)) is not None:
        return True
    return books.row(Collection, Collection.key(collection_id(account, asset))) is not None
