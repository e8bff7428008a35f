"""Omnibus accounts: one holding for many customers, with each customer's share on the ledger.

Shares cover *free* units only: their sum never exceeds the free balance. Locked, escrowed or promised units therefore
belong to the house, and their fate cannot affect a customer. A customer's open business runs in its sub-account
(``sub_accounts.py``).

Only a regulatory order takes units without consent. If the remaining free units do not cover the shares, all
beneficiaries lose pro rata, with odd units assigned by largest remainder: none has a better right to the pool than
another (compare Uniform Commercial Code, section 8-503 (b)). If they are many, a scheduled task takes their parts
(``features/orders/shares.py``), and transactions that would change a share wait for it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from hashlib import sha256
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, PartRow, Table
from p2pledger.market.conditions import holders, orders
from p2pledger.market.conditions.corporate_actions import write_down_before
from p2pledger.market.conditions.custody import (
    Beneficiary,
    allocated,
    beneficiaries_of,
    beneficiary_key,
    is_omnibus,
)
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.parties import sub_account_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason

HOUSE_RULE: Final = "an omnibus account disposes of the house's part"
"""The rule name in the refusal that a custodian gets if it tries to dispose of its customers' units."""


@dataclass(frozen=True, slots=True)
class Seizing(PartRow):
    """An unfinished seizure of customers' shares in an omnibus account, keyed by ``seizing_id``.

    The order takes ``loss`` units pro rata from shares that summed to ``total``. The customers up to the cursor
    ``after`` are done. Their shares summed to ``seen``, and they have lost ``taken``.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 147

    account: bytes
    asset: bytes
    target: bytes
    loss: int
    total: int
    after: bytes = NOBODY
    seen: int = 0
    taken: int = 0


def seizing_id(account: bytes, asset: bytes) -> bytes:
    return sha256(account + asset).digest()


def _defer_if_seizing(books: Books, account: bytes, asset: bytes) -> bool:
    """Return whether a seizure of customers' shares in a holding is unfinished.

    If so, mark the transaction as deferred, unless it began the seizure itself.
    """
    key = Seizing.key(seizing_id(account, asset))
    if books.row(Seizing, key) is None:
        return False
    books.is_deferred |= (Seizing.table, key) not in books.written_keys()
    return True


def is_being_seized(books: Books, assets: Collection[bytes]) -> bool:
    """Return whether a seizure of customers' shares in one of these assets is unfinished."""
    return any(row.asset in assets for _, row in books.rows(Seizing))


def require_no_seizure(books: Books, account: bytes, asset: bytes) -> None:
    """Defer a transaction until an unfinished seizure of shares has ended; refuse the one that began it."""
    if _defer_if_seizing(books, account, asset):
        raise Refused(Reason.ORDER_STOPS, rule="shares are being seized: needs a separate transaction")


def _set_share(books: Books, account: bytes, asset: bytes, party: bytes, amount: int) -> None:
    books.put(Beneficiary, beneficiary_key(account, asset, party), Beneficiary(amount) if amount else None)


def _change_share(books: Books, account: bytes, asset: bytes, party: bytes, by: int) -> None:
    """Add ``by`` to a party's share in an omnibus account, and to the sum of all shares."""
    write_down_before(books, asset, account, allocated(books, account, asset, party), party)
    for who in (party, NOBODY):
        _set_share(books, account, asset, who, allocated(books, account, asset, who) + by)


def reallocate(books: Books, account: bytes, asset: bytes, source: bytes, target: bytes, amount: int) -> None:
    """Move a share between beneficiaries, where b"" is the house, and update the holder counts. It checks nothing."""
    counted = holders.is_counted(books, asset)
    for party, by in ((source, -amount), (target, amount)):
        if counted:
            holders.change_for(books, asset, account, by, customer=party)
        if party:
            _change_share(books, account, asset, party, by)


def credit_customer(
    books: Books, account: bytes, money: bytes, customer: bytes, amount: int, block: BlockContext | None = None
) -> None:
    """Add money that has just arrived in an omnibus account to a customer's share, less any part already seized.

    Given ``block``, the share moves on to the customer's sub-account, if there is one.
    """
    amount = min(amount, books.holding(money, account).free - allocated(books, account, money))
    if amount > 0 and is_omnibus(books, account):
        _defer_if_seizing(books, account, money)  # The new share must not bear an earlier loss.
        reallocate(books, account, money, b"", customer, amount)
        if block is not None:
            schedule_segregation(books, block, account, customer)


def schedule_segregation(books: Books, block: BlockContext, account: bytes, customer: bytes) -> None:
    """Have a customer's shares moved to its sub-account, if any, in the next block: the index lists them by then."""
    if own := sub_account_of(books, account, customer):
        schedule(books, block.time_ms + 1, DueKind.SEGREGATE_SHARES, own)


def in_proportion(shares: Mapping[bytes, int], loss: int) -> dict[bytes, int]:
    """Divide a loss pro rata among the shares, whose sum it must not exceed. The parts add up to it exactly."""
    total = sum(shares.values())
    assert 0 <= loss <= total, "more is lost than there is"
    if not loss:
        return {}
    losses = {party: share * loss // total for party, share in shares.items()}
    odd = loss - sum(losses.values())
    by_remainder = sorted(shares, key=lambda party: (-(shares[party] * loss % total), party))
    for party in by_remainder[:odd]:
        losses[party] += 1
    return losses


class OmnibusGuard:
    """Lets the custodian dispose only of its own share, and apportions the units that a regulatory order seizes.

    asks        when free units leave an omnibus account
    refuses     insufficient_allocation
    """

    asset_flags = 0
    account_flags = int(AccountFlag.OMNIBUS)

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        source = movement.source
        if source is None or movement.source_spot != FREE_SPOT or not is_omnibus(books, source):
            return
        free = books.holding(movement.asset, source).free
        if free - movement.amount < allocated(books, source, movement.asset):
            raise Refused(Reason.INSUFFICIENT_ALLOCATION, rule=HOUSE_RULE)

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        source, asset = movement.source, movement.asset
        if source is None or movement.source_spot != FREE_SPOT or not is_omnibus(books, source):
            return
        short = allocated(books, source, asset) - books.holding(asset, source).free
        if short <= 0:
            return
        for party, loss in in_proportion(dict(beneficiaries_of(books, source, asset)), short).items():
            if loss:
                # The holder guard counts departing units as the house's, so they pass from the beneficiary to the house
                # first.
                reallocate(books, source, asset, party, b"", loss)


def require_unordered(
    books: Books, block: BlockContext, account: bytes, asset: bytes, source: bytes, amount: int
) -> None:
    """Refuse with ``order_stops`` to reallocate a share if a regulatory order prevents that.

    An order does so if it covers the customer ``source``, or if it leaves fewer than ``amount`` free units unheld in
    the account.
    """
    require_no_seizure(books, account, asset)
    if source:
        for identifier in orders.orders_over(books, asset, source):
            order = books.row(orders.OrderRow, identifier)
            if order is not None and order.stands_at(block.time_ms):
                raise Refused(Reason.ORDER_STOPS, rule=orders.name_of(identifier))
    free = books.holding(asset, account).free
    for held in holds_on(books, block, asset, account, FREE_SPOT):
        if held.stay:
            free -= held.amount
            if free < amount:
                raise Refused(Reason.ORDER_STOPS, rule=orders.name_of(held.order))
