"""Invariants of regulatory orders and of the rows and flags they affect. For checks, not for clients."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import NOBODY, Account, Asset, Table
from p2pledger.market.conditions.order_effects import EVERY_ASSET, OrderOver
from p2pledger.market.conditions.orders import OrderRow, OrderStatus, name_of
from p2pledger.market.conditions.parties import PartyAccount, beneficial_owner_of, finished_prefix, holder_of
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.primitives.market.buckets import Bucket


def check_orders(version: Readable) -> list[str]:
    """Return a sentence for each inconsistency in the regulatory orders.

    The rows of ORDERS_OVER must be exactly those that the orders in force list. Orders must not wait for more units
    than a spot holds. Accounts and assets must be flagged exactly when an order covers them.
    """
    books = Books(version)
    findings: list[str] = []
    over = dict(books.rows(OrderOver))
    listed = set()
    for identifier, order in books.rows(OrderRow):
        if order.over and order.status is not OrderStatus.STANDING:
            findings.append(f"{name_of(identifier)} has ended and still reaches something")
        listed |= {subject + asset + identifier for subject, asset in order.over}
    if listed != set(over):
        findings.append(
            f"{len(listed ^ set(over))} rows lie over something without being listed, or the other way round"
        )

    expiring = {identifier for identifier, order in books.rows(OrderRow) if order.expires_ms}
    waited: dict[tuple[bytes, bytes, Spot], int] = {}
    for key, row in over.items():
        account, asset = key[:32], key[32:48]
        if key[48:] in expiring:  # It may have lapsed while its task waits in a backlog, and a state has no time.
            continue
        for item in row.attached:
            # A row for all assets waits only for proceeds, and units attached in a settlement may have settled.
            if asset != EVERY_ASSET and item.spot.bucket is not Bucket.SETTLING:
                place = (account, asset, item.spot)
                waited[place] = waited.get(place, 0) + item.amount
    for (account, asset, spot), amount in waited.items():
        if amount > amount_in(books, asset, account, spot):
            findings.append(f"orders wait for {amount} units in a spot of {account.hex()} that has fewer")

    own = {key[:32] for key, row in over.items() if row.reaches_account}
    wide = {key[:32] for key, row in over.items() if row.reaches_all}
    everybody = {key[32:48] for key, row in over.items() if key[:32] == NOBODY}
    for account, data in rows(version, Table.ACCOUNTS):
        reached = account in own or beneficial_owner_of(books, account) in wide
        if bool(Account.decode(data).flags & AccountFlag.ORDERED) != reached and not _is_listed_apart(books, account):
            findings.append(f"account {account.hex()} is {'not ' if reached else ''}flagged")
    for asset, data in rows(version, Table.ASSETS):
        if bool(Asset.decode(data).flags & AssetFlag.ORDERED) != (asset in everybody):
            findings.append(f"asset {asset.hex()} is {'not ' if asset in everybody else ''}flagged")
    return findings


def _is_listed_apart(books: Books, account: bytes) -> bool:
    """Return whether an account belongs to a finished program, which its party lists separately.

    The account's flag for regulatory orders may then be out of date. That is harmless: only ``SweepProgram`` can pay
    from it, and that operation updates the flag first.
    """
    return books.row(PartyAccount, finished_prefix(holder_of(books, account)) + account) is not None
