"""The frozen part of a holding's free bucket or of an omnibus share, as a reader may know it."""

from __future__ import annotations

from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.order_effects import EVERYTHING, rows_over
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import require_account, require_asset


def frozen_amount(read: Reading, asset: bytes, account: bytes) -> int:
    """Return the free units that regulatory orders keep in place; 0 if that could reveal a sub-account's customer."""
    books = read.books
    is_ordered = require_account(books, account).flags & AccountFlag.ORDERED.value
    if not is_ordered and not require_asset(books, asset).flags & AssetFlag.ORDERED.value:
        return 0
    if read.scope.hides_customer(account, asset):
        return 0
    return sum(held.amount for held in holds_on(books, read.block, asset, account, FREE_SPOT) if held.stay)


def is_wholly_frozen(read: Reading, asset: bytes, account: bytes) -> bool:
    """Return whether a holding has free units, and regulatory orders keep them all in place."""
    return 0 < read.books.holding(asset, account).free == frozen_amount(read, asset, account)


def frozen_share(read: Reading, omnibus: bytes, asset: bytes, customer: bytes, share: int) -> int:
    """Return the part of a customer's share that orders over the customer or the omnibus account keep in place."""
    for identifier, _, _, over in rows_over(read.books, asset, customer):
        order = read.books.row(OrderRow, identifier)
        if over.all_hold == EVERYTHING and order and order.stands_at(read.block.time_ms):
            return share
    # A partial hold on the omnibus account is not assigned to customers, and would reveal the others' total.
    return share if is_wholly_frozen(read, asset, omnibus) else 0
