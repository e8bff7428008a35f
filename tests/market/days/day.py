"""A day's business as the firms' books have it, and the holdings that it must leave. Nothing here reads a ledger.

    "a"      a firm, and its main account
    "a/1"    a customer's sub-account

Trades with equal terms are the hard case of matching, since a side without a reference fits any of them.
``is_determinate`` says when the sides carry enough to fix the result.
"""

from collections import Counter
from dataclasses import dataclass, fields
from fractions import Fraction
from itertools import permutations

FIRMS = ("a", "b", "c")
VENUES = ("sse", "szse")
PAYEES = ("tax", "agent")
SECURITIES = ("bond", "share")
ROLES = ("seller", "buyer")
CASHLESS = tuple(f"{firm}/3" for firm in FIRMS)
"""Customers with securities and no money."""
SHORT = "c"
"""A clearing member that has no shares."""
CASH_UNIT = 100_000
"""Prices and dividends are multiples of this, and a day's charges and penalties add up to less than half of it."""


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

    @property
    def reference(self):
        return f"T{self.number}"

    @property
    def terms(self):
        firms = firm_of(self.seller), firm_of(self.buyer)
        return *firms, self.security, self.quantity, self.is_free_of_payment, self.settlement_day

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

    def account(self, role):
        return self.seller if role == "seller" else self.buyer

    def cash_for(self, quantity):
        return 0 if self.is_free_of_payment else quantity * CASH_UNIT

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

    @property
    def is_funded(self):
        return all(trade.is_funded for trade in self.trades)

    @property
    def settling_trades(self):
        return [trade for trade in self.trades if trade.is_funded and not trade.is_cancelled]

    def equals_of(self, trade):
        return [each for each in self.trades if each.terms == trade.terms]


# The books


def charge_payments(day):
    """Return the change of each account's money by the charges of the trades that settle, each paid once."""
    changes = Counter()
    for trade in day.settling_trades:
        for charge in trade.charges:
            for payer, amount in _shares_of(trade, charge):
                changes[payer, "cash"] -= amount
                changes[trade.payee_of(charge), "cash"] += amount
    return changes


def _shares_of(trade, charge):
    """Return the accounts that bear a charge, with their amounts.

    Those who receive the securities share the buyer's charges pro rata, rounded down. The last bears the remainder.
    """
    if charge.payer == "seller":
        return [(trade.seller, charge.amount)]
    *others, (last, _) = trade.receipts
    shares = [(account, int(Fraction(charge.amount * quantity, trade.quantity))) for account, quantity in others]
    return [*shares, (last, charge.amount - sum(amount for _, amount in shares))]


def closing_holdings(day, opening):
    """Return each holding after a funded day's uncancelled trades have settled once. Buyers get the dividend."""
    holdings = Counter(opening)
    holdings.update(charge_payments(day))
    for trade in day.settling_trades:
        for buyer, quantity in trade.receipts:
            cash = trade.cash_for(quantity)
            holdings.update({(buyer, trade.security): quantity, (trade.seller, "cash"): cash})
            holdings.subtract({(trade.seller, trade.security): quantity, (buyer, "cash"): cash})
    for (account, asset), units in list(holdings.items()):
        if asset == day.dividend:
            holdings[account, "cash"] += units * CASH_UNIT
        if asset == day.split:
            holdings[account, asset] += units
    return holdings


# Days that have one right result


def is_determinate(day):
    """Return whether the day's instructions are consistent, and fix who gets what."""
    return all(_is_consistent(trade) and _can_be_told_apart(day.equals_of(trade)) for trade in day.trades)


def _is_consistent(trade):
    if not trade.venue and len(trade.sides) < 2:
        return False
    if trade.allocations and not trade.settlement_day:  # A block is allocated before it is due.
        return False
    if trade.is_cancelled and (trade.allocations or not trade.settlement_day):
        return False
    for side in trade.sides.values():
        if side.books_allocations and not (trade.allocations and trade.venue and side.has_reference):
            return False
    return all(_is_stated_by_its_payer(trade, charge) for charge in trade.charges)


def _is_stated_by_its_payer(trade, charge):
    """A charge needs its payer's consent: its own side, or its authority to the venue that reports the charge."""
    stating = set(charge.stated_by) - {"report"}
    if any(role not in trade.sides or trade.sides[role].books_allocations for role in stating):
        return False
    if not trade.venue and ("report" in charge.stated_by or charge.payee == "venue"):
        return False
    if charge.payee == "broker" and ("/" not in trade.account(charge.payer) or len(stating) > 1):
        return False
    if trade.is_free_of_payment and (charge.payer == "buyer" or trade.seller in CASHLESS):
        return False  # The buyer's payment would be the price, and the seller has no proceeds.
    if stating - {charge.payer}:
        return charge.payer in stating and (not trade.venue or "report" in charge.stated_by)
    return True


def _can_be_told_apart(equals):
    """Sides without references may take each other's counterparts. That must make no difference."""
    if len(equals) == 1:
        return True
    if any(trade.allocations or trade.is_cancelled or not trade.is_funded for trade in equals):
        return False
    if all(side.has_reference for trade in equals for side in trade.sides.values()):
        return True
    on_venue, otc = [each for each in equals if each.venue], [each for each in equals if not each.venue]
    for trades in on_venue, otc:
        if not _is_uniform((trade.charges, trade.market) for trade in trades):
            return False
        if not all(_has_one_practice(trades, role) for role in ROLES):
            return False
    return not can_cross(equals) or _are_interchangeable(on_venue, otc)


def _has_one_practice(trades, role):
    """A firm's sides of equal trades must give the same details, or a vague one could strand a precise one."""
    return _is_uniform(_details(trade, role) for trade in trades)


def _details(trade, role):
    if (side := trade.sides.get(role)) is None:
        return None
    names_venue = bool(trade.venue) and side.has_place
    names_customer = side.names_client and "/" in trade.account(other_role(role))
    # In a link by terms, the main account stands for any account of its firm.
    fits_any_account = bool(trade.venue) and not side.has_reference and "/" not in trade.account(role)
    return side.has_reference, names_venue, names_customer, fits_any_account


def can_cross(equals):
    """Return whether a side of a venue's trade can pair with a side of another trade, before the report has come."""
    for one, other in permutations(equals, 2):
        halves = (one, one.sale), (other, other.purchase)
        if (one.venue or other.venue) and all(side and not (trade.venue and side.has_place) for trade, side in halves):
            if not (one.sale.has_reference and other.purchase.has_reference):
                return True
    return False


def _are_interchangeable(on_venue, otc):
    """A pair binds both firms, so the trades that it could stand for must be alike in everything."""
    trades = on_venue + otc
    if not _is_uniform((each.seller, each.buyer, each.market) for each in trades):
        return False
    if not _is_uniform(each.venue for each in on_venue):
        return False
    if not otc:
        return True
    sides = [side for trade in trades for side in (trade.sale, trade.purchase)]
    is_anonymous = all(side and not side.has_reference for side in sides)
    is_unplaced = is_anonymous and not any(trade.sale.has_place or trade.purchase.has_place for trade in on_venue)
    return is_unplaced and all(charge.stated_by == ("report",) for trade in trades for charge in trade.charges)


def _is_uniform(values):
    return len(set(values)) <= 1
