"""Whether an account's regulatory orders and debts concern an asset.

The flags ORDERED and INDEBTED say only that some asset of an account is concerned. For every other asset their guards
neither refuse nor write, so the core moves it. From rules version 6 on, surcharges depend on the answer, and the core
must give the same one (``native/market/concerns.c``).
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import AccountFlag
from p2pledger.market.conditions.debts import Collection, Payable, collection_id
from p2pledger.market.conditions.orders import EVERY_ASSET, OrderOver
from p2pledger.market.conditions.parties import holder_of

_ORDERED: Final = int(AccountFlag.ORDERED)
_INDEBTED: Final = int(AccountFlag.INDEBTED)
BY_ASSET: Final = _ORDERED | _INDEBTED


def is_concerned(books: Books, flags: int, asset: bytes, *accounts: bytes) -> bool:
    """Return whether orders or debts take part in a movement between these accounts.

    ``flags`` has those of all of them: a guard that one account brings in acts on both sides.
    """
    if flags & _ORDERED and any(_is_ordered(books, asset, account) for account in accounts):
        return True
    return bool(flags & _INDEBTED) and any(_is_indebted(books, asset, account) for account in accounts)


def _is_ordered(books: Books, asset: bytes, account: bytes) -> bool:
    subjects = {account, holder_of(books, account)}
    return any(any(books.rows(OrderOver, subject + named)) for subject in subjects for named in (asset, EVERY_ASSET))


def _is_indebted(books: Books, asset: bytes, account: bytes) -> bool:
    """A debt that is not due yet has no sum, but a queue, which a receipt wakes."""
    if books.row(Payable, Payable.key(account, asset)) is not None:
        return True
    return books.row(Collection, Collection.key(collection_id(account, asset))) is not None
