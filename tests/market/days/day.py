"""A day's business as the firms' books have it, and the holdings that it must leave. Nothing here reads a ledger.

    "a"      a firm, and its main account
    "a/1"    a customer's sub-account

``determinacy.py`` says which days have one right result.
"""

from collections import Counter
from dataclasses import dataclass, fields, replace
from fractions import Fraction
from typing import NamedTuple

FIRMS = ("a", "b", "c")
VENUES = ("sse", "szse")
PAYEES = ("tax", "agent")
CLEARER, PAYING_AGENT, CENTRAL = "clearer", "paying-agent", "dealer"
SECURITIES = ("bond", "share")
SCARCE = "note"
"""A security of which a seller has only some of what it sells, and the other traders nothing."""
ROLES = ("seller", "buyer")
CASHLESS = tuple(f"{firm}/3" for firm in FIRMS)
"""Customers with securities and no money."""
SHORT = "c"
"""A clearing member that has no shares."""
CASH_UNIT = 100_000
"""Prices and dividends are multiples of this, and a day's charges and penalties add up to less than half of it."""

HOLDS = HOLD_RELEASED, HOLD_KEPT = "hold released", "hold kept"
"""A side is entered on hold."""
WRONG_SIDE = "wrong side"
"""A firm also enters its side at a wrong price and on hold, and cancels that one."""
REQUESTS = REQUEST_WITHDRAWN, REQUEST_REFUSED = "request withdrawn", "request refused"
"""A firm asks to cancel, and the request is ended. Then the other firm asks, which is not enough."""
RESTS = REST_ARRIVES, REST_CANCELLED = "rest arrives", "rest cancelled"
"""Parts settle on the trade date, and the rest is dealt with that afternoon."""
INCIDENTS = (*HOLDS, WRONG_SIDE, *REQUESTS, *RESTS)
ROUTES = TO_AGENT, FROM_CLEARER, THROUGH_VENUE = "to a paying agent", "half from a clearing firm", "through the venue"
"""The ways of a price that the buyer does not simply pay to the seller. A venue that deals keeps one ``CASH_UNIT``."""


def firm_of(account):
    return account.partition("/")[0]


def other_role(role):
    return ROLES[1 - ROLES.index(role)]


class Printed:
    """Prints as Python, without the fields that have their defaults."""

    def __repr__(self):
        stated = [each.name for each in fields(self) if getattr(self, each.name) != each.default]
        return f"{type(self).__name__}({', '.join(f'{name}={getattr(self, name)!r}' for name in stated)})"


described = dataclass(frozen=True, repr=False)


@described
class Side(Printed):
    """How a firm instructs a trade."""

    has_reference: bool = False
    has_place: bool = False
    """Whether it names the venue, or declares the trade OTC."""
    names_client: bool = False
    """Whether it names the other firm's account, and not just that firm."""
    books_allocations: bool = False
    """Whether it instructs each allocation of a block, and not the block."""


@described
class Charge(Printed):
    """A payment by the seller or the buyer. A negative amount is a rebate."""

    payer: str
    payee: str
    """One of ``PAYEES``, "venue", or "broker" for the payer's own firm."""
    amount: int
    stated_by: tuple[str, ...]
    """The instructions that list it: "report", "seller" and "buyer"."""
    paid_by: str = ""
    """Who is billed instead of the trading account: its "member", which is the firm's main account, or ``CLEARER``."""


class Payment(NamedTuple):
    payer: str
    payee: str
    amount: int


@described
class Trade(Printed):
    number: int
    seller: str
    buyer: str
    sale: Side | None
    purchase: Side | None
    """A firm need not instruct a venue's trade."""
    venue: str = ""
    security: str = "bond"
    quantity: int = 10
    is_free_of_payment: bool = False
    market: str = "GROSS"
    settlement_day: int = 0
    rounding: int = 0
    """The error in the buyer's cash amount, which is within the tolerance."""
    allocations: tuple[int, ...] = ()
    """The quantities for the buyer's customers 1, 2 and so on."""
    charges: tuple[Charge, ...] = ()
    is_cancelled: bool = False
    """Whether it is cancelled on the trade date, after the firms have booked it."""
    incident: str = ""
    """One of ``INCIDENTS``."""
    actor: str = "seller"
    """The role that holds, errs or asks first."""
    parts: tuple[int, ...] = ()
    """The units of ``SCARCE`` that the seller has in the morning, and those that it gets in the afternoon."""
    route: str = ""
    """One of ``ROUTES``."""
    is_marked: bool = False
    """Whether its instructions mark the price and the charges even if they need not."""
    venue_number: int = 0
    """The number of another venue's trade that has the same reference."""
    is_reported_twice: bool = False

    @property
    def name(self):
        return f"T{self.number}"

    @property
    def reference(self):
        return f"T{self.venue_number or self.number}"

    @property
    def terms(self):
        return *map(self.trader, ROLES), self.security, self.quantity, self.is_free_of_payment, self.settlement_day

    @property
    def is_cross(self):
        return firm_of(self.seller) == firm_of(self.buyer)

    @property
    def is_guaranteed(self):
        """Whether the central counterparty performs if one of the two members does not."""
        return self.market == "CCP" and {self.seller, self.buyer} <= set(FIRMS) and self.route != TO_AGENT

    @property
    def needs_marks(self):
        """Whether a payment of the buyer could be the price or a charge."""
        return bool(self.route) or (self.is_free_of_payment and any(x.payer == "buyer" for x in self.charges))

    @property
    def is_funded(self):
        return (self.seller, self.security) != (SHORT, "share")

    @property
    def sides(self):
        return {role: side for role, side in zip(ROLES, (self.sale, self.purchase), strict=True) if side}

    @property
    def receipts(self):
        """The accounts that receive the securities in the end, with their quantities."""
        shares = [(f"{self.buyer}/{number}", units) for number, units in enumerate(self.allocations, 1)]
        return shares or [(self.buyer, self.quantity)]

    @property
    def later_units(self):
        """The lots of ``SCARCE`` that the seller gets in the afternoon."""
        rest = [self.quantity - sum(self.parts)] if self.incident == REST_ARRIVES else []
        return [*self.parts[1:], *rest]

    def account(self, role):
        return self.seller if role == "seller" else self.buyer

    def trader(self, role):
        """Return the sender of a role's side: its firm, or in a cross the account itself."""
        return self.account(role) if self.is_cross else firm_of(self.account(role))

    def settled_quantity(self, role):
        """Return the units that a role has delivered or received at the close."""
        if self.is_cancelled or not self.is_funded:
            return 0
        if self.incident == HOLD_KEPT and (role == self.actor or not self.is_guaranteed):
            return 0
        return sum(self.parts) if self.incident == REST_CANCELLED else self.quantity

    def cash_for(self, quantity):
        return 0 if self.is_free_of_payment else quantity * CASH_UNIT

    def price_for(self, quantity, seller, buyer):
        """Return the payments for a quantity that is delivered between these accounts."""
        if not (cash := self.cash_for(quantity)):
            return []
        if self.route == FROM_CLEARER:
            return [Payment(buyer, seller, cash // 2), Payment(CLEARER, seller, cash // 2)]
        if self.route == THROUGH_VENUE:
            return [Payment(buyer, self.venue, cash), Payment(self.venue, seller, cash - CASH_UNIT)]
        return [Payment(buyer, PAYING_AGENT if self.route == TO_AGENT else seller, cash)]

    def payer_of(self, charge):
        account = self.account(charge.payer)
        return firm_of(account) if charge.paid_by == "member" else charge.paid_by or account

    def payee_of(self, charge):
        return {"venue": self.venue, "broker": firm_of(self.account(charge.payer))}.get(charge.payee, charge.payee)


@described
class Day(Printed):
    trades: tuple[Trade, ...]
    order_seed: int = 0
    dividend: str = ""
    """The security that pays ``CASH_UNIT`` for each unit. The day is its record date."""
    split: str = ""
    """The security that is split two for one at the end of the day."""
    is_closed: bool = False
    """Whether each member of the network may read only its own business."""

    @property
    def is_funded(self):
        return all(trade.is_funded for trade in self.trades)

    def equals_of(self, trade):
        return [each for each in self.trades if each.terms == trade.terms]

    def blocks_before(self, trade):
        """Return the blocks that have an allocation with the terms of a trade."""
        return [
            block
            for block in self.trades
            if any(replace(block, quantity=quantity).terms == trade.terms for quantity in block.allocations)
        ]


# The books


def payments_of(trade, charge, quantity):
    """Return the payments of a charge once ``quantity`` has settled. It is due pro rata, rounded down.

    Those who receive the securities share the buyer's own charges in the same way. The last bears the remainder.
    """
    due, payee = int(Fraction(charge.amount * quantity, trade.quantity)), trade.payee_of(charge)
    if charge.payer == "seller" or charge.paid_by:
        return [Payment(trade.payer_of(charge), payee, due)]
    *others, (last, _) = trade.receipts
    shares = [Payment(account, payee, int(Fraction(due * units, trade.quantity))) for account, units in others]
    return [*shares, Payment(last, payee, due - sum(each.amount for each in shares))]


def charge_payments(day):
    """Return the change of each account's money by the day's charges, each paid once."""
    changes = Counter()
    for trade in day.trades:
        for charge in trade.charges:
            for payer, payee, amount in payments_of(trade, charge, trade.settled_quantity(charge.payer)):
                changes[payer, "cash"] -= amount
                changes[payee, "cash"] += amount
    return changes


def rounding_bounds(day):
    """Return by how much each account's money may differ from the books.

    A trade's own charge is rounded in each of n parts, and an added one once. They differ by less than n units.
    """
    bounds = Counter()
    for trade in day.trades:
        for charge in trade.charges if trade.incident == REST_CANCELLED else ():
            for account in trade.payer_of(charge), trade.payee_of(charge):
                bounds[account, "cash"] += len(trade.parts) - 1
    return bounds


def deliveries_of(trade):
    """Return a trade's deliveries until the close, as (deliverer, receiver, units)."""
    delivered, received = map(trade.settled_quantity, ROLES)
    if delivered != received:
        return [(trade.seller, CENTRAL, delivered), (CENTRAL, trade.buyer, received)]
    receipts = trade.receipts if received == trade.quantity else [(trade.buyer, received)]
    return [(trade.seller, *each) for each in receipts]


def closing_holdings(day, opening):
    """Return each holding after a funded day's trades have settled as far as they can. Buyers get the dividend."""
    holdings = Counter(opening)
    holdings.update(charge_payments(day))
    for trade in day.trades:
        holdings[trade.seller, SCARCE] += sum(trade.later_units)
        for seller, buyer, quantity in deliveries_of(trade):
            holdings[seller, trade.security] -= quantity
            holdings[buyer, trade.security] += quantity
            for payer, payee, amount in trade.price_for(quantity, seller, buyer):
                holdings[payer, "cash"] -= amount
                holdings[payee, "cash"] += amount
    for (account, asset), units in list(holdings.items()):
        if asset == day.dividend:
            holdings[account, "cash"] += units * CASH_UNIT
        if asset == day.split:
            holdings[account, asset] += units
    return holdings
