"""The conditions under which a book trades, and under which an order may fill."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import instruments, permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.money import require_usable
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.conditions.trades import (
    UNKNOWN_COUNTERPARTY,
    TradeDescription,
    check_trade,
    require_current_price,
    sale_legs,
)
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.exchange.rows import BookRow, Trader, TradingOrder
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import validate_with_guards
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import EnterTradingOrder, Side
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.prices import price_text


def require_tradable(books: Books, book: BookRow) -> None:
    """Refuse if no order of the book can trade, as when an asset is suspended or the venue has lost its role."""
    if instruments.validate(books, book.security).flags & AssetFlag.MATURED:
        raise Refused(Reason.INACTIVE, f"{asset_text(book.security)} has matured")
    instruments.validate(books, book.money)
    require_usable(books, book.money)
    require_on(books, book.security, book.venue)
    require_unexpelled(books, [book.venue])
    if not has_role(books, book.venue, Role.VENUE):
        raise Refused(Reason.VENUE_OFF, "the party has lost the role venue")


def asset_being_counted(books: Books, book: BookRow) -> bytes | None:
    """Return an asset of the book whose holders are being counted. No fill can be checked until that ends."""
    assets = book.security, book.money
    return next((asset for asset in assets if require_asset(books, asset).flags & AssetFlag.COUNTING), None)


def off_limits(book: BookRow) -> Refused:
    lowest, highest = (price_text(each, book.tick) for each in (book.lowest, book.highest))
    return Refused(Reason.OFF_LIMITS, f"price limits {lowest} to {highest}")


def delivery(order_id: bytes, asset: bytes, source: bytes, target: bytes, amount: int) -> Movement:
    """Return one leg of a fill, from the reserve of an order."""
    spot = Spot(Bucket.ESCROWED, order_id)
    return Movement(asset, source, spot, target, FREE_SPOT, amount, Cause.OWNER, EnterTradingOrder.code)


def describe_fill(book: BookRow, seller: bytes, buyer: bytes, quantity: int, price: int) -> TradeDescription:
    """Return the trade of a fill, or of an order whose other side is ``UNKNOWN_COUNTERPARTY``."""
    legs = sale_legs(seller, buyer, book.security, quantity, book.money, book.value_of(quantity, price))
    return TradeDescription(
        legs, {each: EnterTradingOrder.code for each in (seller, buyer) if each != UNKNOWN_COUNTERPARTY}
    )


def require_may_fill(
    books: Books,
    block: BlockContext,
    book: BookRow,
    identifier: bytes,
    order: TradingOrder,
    quantity: int,
    price: int,
    counterparty: bytes = UNKNOWN_COUNTERPARTY,
    bought_before: int = 0,
) -> None:
    """Refuse, with the name of the rule, if this order's own side of a fill is not allowed. Nothing is written.

    ``bought_before`` is the quantity that the same party buys through its better bids in this auction.
    """
    account, is_bid = order.account, order.side is Side.BUY
    if order.price > book.highest if is_bid else order.price < book.lowest:
        raise off_limits(book)
    require_unexpelled(books, [account])
    if book.members_only and books.row(Trader, Trader.key(book.venue, holder_of(books, account))) is None:
        raise Refused(Reason.NOT_PERMITTED, f"book {book.symbol} is for members")
    permissions.require(books, block, account, EnterTradingOrder.code, asset=book.security, amount=order.quantity)
    sides = (UNKNOWN_COUNTERPARTY, account) if is_bid else (account, UNKNOWN_COUNTERPARTY)
    check_trade(books, block, describe_fill(book, *sides, order.quantity, order.price))
    units, money = (book.security, quantity + bought_before), (book.money, book.value_of(quantity, price))
    (given, given_amount), (taken, taken_amount) = (money, units) if is_bid else (units, money)
    require_current_price(books, block, taken, order.entered_ms)
    validate_with_guards(books, block, delivery(identifier, given, account, counterparty, given_amount), account)
    validate_with_guards(books, block, delivery(identifier, taken, counterparty, account, taken_amount), account)
