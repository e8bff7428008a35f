"""A broker's customers: their sub-accounts, and their shares of its omnibus accounts."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Annotated, Final, NamedTuple

from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.parties import SubAccountByOmnibus, customer_of
from p2pledger.market.features.parties.customers import share_holding, sub_account_holdings
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.customers import CustomerHolding
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import Limit, Resource, read

_After = Annotated[bytes, within(0, 81)]
_SUB_ACCOUNTS: Final = b"\0"
_SHARES: Final = b"\1"


@dataclass(frozen=True, slots=True)
class CustomerAccount:
    """A customer's sub-account with its holdings, or an omnibus account with her share of one asset."""

    customer: bytes
    account: bytes
    holdings: tuple[CustomerHolding, ...]


@dataclass(frozen=True, slots=True)
class Customers:
    lines: tuple[CustomerAccount, ...]
    next: bytes


class _Entry(NamedTuple):
    """A line before its holdings are read. Its ``position`` is the omnibus account, its kind, and the row's key."""

    position: bytes
    customer: bytes
    account: bytes
    share: CustomerHolding | None


def customers(
    context: ReadContext, who: Account, holdings: bool = False, after: _After = b"", limit: Limit = 100
) -> Customers:
    """The sub-accounts that a broker keeps, if the reader may know its customers. With ``holdings``, also their
    holdings, and the customers' shares of omnibus accounts."""
    with refusals():
        accounts = sorted(context.read.accounts_for("the customers of", who))
    remaining = (each for each in accounts if each >= after[:32])
    entries = (entry for each in remaining for entry in _entries(context.read, each, after, holdings))
    page = list(islice(entries, limit + 1))
    cursor, page = page[limit - 1].position if len(page) > limit else b"", page[:limit]
    held: dict[bytes, list[CustomerHolding]] = {each.account: [] for each in page if each.share is None}
    for holding in sub_account_holdings(context.read, sorted(held)) if holdings else ():
        held[holding.account].append(holding)
    lines = (CustomerAccount(x.customer, x.account, (x.share,) if x.share else tuple(held[x.account])) for x in page)
    return Customers(tuple(lines), cursor)


def _entries(reading: Reading, omnibus: bytes, after: bytes, with_shares: bool) -> Iterator[_Entry]:
    """Yield an omnibus account's sub-accounts, and then its shares."""
    books = reading.books
    if customer_of(books, omnibus) or not reading.scope.looks_through(omnibus):
        return
    kind, last = (after[32:33], after[33:]) if after[:32] == omnibus else (b"", b"")
    if kind != _SHARES:
        start = SubAccountByOmnibus.key(omnibus, last[:32]) if last else None
        for key, row in books.rows(SubAccountByOmnibus, SubAccountByOmnibus.prefix(omnibus), start):
            yield _Entry(omnibus + _SUB_ACCOUNTS + key[33:65], key[33:65], row.account, None)
    if with_shares:
        for key, share in books.rows(Beneficiary, omnibus, omnibus + last if kind == _SHARES else None):
            if (customer := key[48:]) != NOBODY:
                holding = share_holding(reading, omnibus, key[32:48], customer, share.amount)
                yield _Entry(omnibus + _SHARES + key[32:], customer, omnibus, holding)


RESOURCES: Final[tuple[Resource, ...]] = (read("/parties/{who}/customers", customers, "Members"),)
