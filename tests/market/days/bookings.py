"""Each firm's bookings of a day, and what its own books say about them. Nothing here reads a ledger."""

from collections import Counter
from typing import NamedTuple

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.days.day import (
    CLEARER,
    HOLD_KEPT,
    HOLDS,
    REQUESTS,
    REST_CANCELLED,
    ROLES,
    Trade,
    firm_of,
    other_role,
    payments_of,
)
from tests.market.days.market import report_id, sides_of


class Booking(NamedTuple):
    """A firm's record of a trade, or of one allocation. Without a side, it knows the trade by the venue's report."""

    trade: Trade
    role: str
    instruction: bytes
    reference: str
    account: str
    quantity: int

    @property
    def firm(self):
        return firm_of(self.account)

    @property
    def is_allocation(self):
        return self.quantity != self.trade.quantity

    def __str__(self):
        return f"{self.role} of {self.reference}"


def bookings_of(day):
    for trade in day.trades:
        for role in ROLES:
            if role not in trade.sides:
                yield Booking(trade, role, report_id(trade), trade.reference, trade.account(role), trade.quantity)
                continue
            shares = trade.receipts if trade.sides[role].books_allocations else [(trade.buyer, trade.quantity)]
            for side, (buyer, quantity) in zip(sides_of(trade, role, NEWEST_RULES), shares, strict=True):
                account = trade.seller if role == "seller" else buyer
                yield Booking(trade, role, side.id, side.own_reference, account, quantity)


def interchangeable_group(day, booking):
    """Return a key that is equal for bookings whose sides may take each other's trades."""
    name = () if _is_anonymous(day, booking.trade) else (booking.trade.name, booking.reference)
    return booking.trade.terms, booking.role, booking.account, name


def _is_anonymous(day, trade):
    equals = day.equals_of(trade)
    return len(equals) > 1 and not all(side.has_reference for each in equals for side in each.sides.values())


def expected_facts(day, booking, *, is_closing):
    """Return a booking's state on the afternoon of the trade date, or at the close. Any open status is "open"."""
    trade, role = booking.trade, booking.role
    settled = trade.settled_quantity(role) if is_closing else _settled_at_first(trade, role)
    settled = booking.quantity if settled == trade.quantity else settled
    has_ended = trade.is_cancelled or (is_closing and trade.incident == REST_CANCELLED)
    if settled == booking.quantity:
        status = "settled"
    elif has_ended:
        status = "partly_cancelled" if settled else "cancelled"
    else:
        status = "partly_settled" if settled else "open"
    was_open_overnight = (trade.settlement_day or status == "open") and not trade.is_cancelled
    factor = 2 if is_closing and was_open_overnight and trade.security == day.split else 1
    facts = {
        "counterparty": firm_of(trade.account(other_role(role))),
        "delivers": role == "seller",
        "quantity": booking.quantity * factor,
        "settled quantity": settled * factor,
        "moved quantity": settled * factor,
        "open quantity": 0 if has_ended else (booking.quantity - settled) * factor,
        "amount": _price(booking, booking.quantity),
        "settled amount": _price(booking, settled) if settled else 0,
        "status": status,
        "is held": status == "open" and (trade.incident == HOLD_KEPT if is_closing else trade.incident in HOLDS),
        "cancellation": "none",
    }
    if trade.incident in REQUESTS and not is_closing:
        facts["cancellation"] = "ours" if role == trade.actor else "theirs"
    if trade.settlement_day and not is_closing and _is_anonymous(day, trade):
        del facts["is held"]  # Some equal sides come only tomorrow, so a held one may not have a counterpart yet.
    return facts


def expected_charges(trade, role):
    """Return the agreed and the paid amount of each charge that a role's firm bears at the close, by payer and payee.

    A block's account stands for its allocations.
    """
    agreed, paid = Counter(), Counter()
    for charge in trade.charges:
        if charge.payer != role or charge.paid_by == CLEARER:
            continue
        route = trade.payer_of(charge), trade.payee_of(charge)
        for amounts, quantity in (agreed, trade.quantity), (paid, trade.settled_quantity(role)):
            amounts[route] += sum(payment.amount for payment in payments_of(trade, charge, quantity))
    return {route: (agreed[route], paid[route]) for route in agreed}


def _settled_at_first(trade, role):
    """Return the units that have settled by the first settlement time. The central counterparty performs in full."""
    if trade.settlement_day:
        return 0
    if trade.parts and not (trade.is_guaranteed and role == "buyer"):
        return trade.parts[0]
    is_held = trade.incident in HOLDS and (role == trade.actor or not trade.is_guaranteed)
    return 0 if is_held else trade.quantity


def _price(booking, quantity):
    """Return what the securities cost. With a dealing venue, each firm has its own price."""
    trade = booking.trade
    payments = trade.price_for(quantity, trade.seller, trade.buyer)
    if any(trade.venue == payment.payee for payment in payments):
        payments = [each for each in payments if trade.account(booking.role) in (each.payer, each.payee)]
    return sum(payment.amount for payment in payments)
