"""What the routes must agree on, and the one list of the differences that are legitimate.

A sale settles unless a hazard forbids it. Each party ends with the same shares, in whichever register and at whichever
broker, and with the same money at the published rate. Claims count, less debts.

An entry of the list follows from the scenario, never from the amounts that differ.
"""

from collections import Counter
from enum import Enum

from p2pledger.market.conditions.custody import beneficiaries_of
from p2pledger.market.features.obligations.rows import Obligation
from tests.market.twins.market import ASSETS, CASH, ISSUER, PRICE_FEN
from tests.market.twins.routes.hazards import HEIR, Coupon, CreditLine, Default, Dividend, Sanction
from tests.market.twins.routes.route import (
    ABROAD,
    BROKERS,
    BYSTANDER,
    DOLLARS,
    FEN_PER_CENT,
    OWNERS,
    SHARE,
    TRADE_DAY,
)


class Legitimate(Enum):
    """The legitimate differences, each with its business reason."""

    NO_CREDIT = "A credit line limits open trades. An exchange that is funded and settles at once needs no credit."
    SETTLEMENT_DATE = (
        "Interest goes to the party that should hold the units on the record date, and so does any income under a "
        "forward. The price of a later delivery allows for that."
    )
    CLOSE_OUT = "A default ends a forward, so the other side gets its gain in money instead of the delivery."
    ENTRY = "Holder rules apply to units that enter a register, also if their owner brings them there to sell them."
    NO_SALE = "In a subscription the issuer sells, so the seller's position and her obstacles do not matter."


_PARTIES = {ISSUER: "issuer", HEIR: "heir", BYSTANDER: "bystander"}
_PARTIES |= {each: side for side, each in OWNERS.items()} | {each: f"{side}'s broker" for side, each in BROKERS.items()}
_KINDS = {SHARE: "shares", ABROAD: "shares", ASSETS["successor"]: "successors", CASH: "fen", DOLLARS: "fen"}


def values(sale):
    """Return the net units by party and kind of asset."""
    books, found = sale.books, Counter()

    def add(owner, asset, units):
        found[_PARTIES[owner], _KINDS[asset]] += units * (FEN_PER_CENT if asset == DOLLARS else 1)

    for asset in _KINDS:
        for owner in _PARTIES:
            add(owner, asset, books.holding(asset, owner).total)
        for broker in BROKERS.values():
            for customer, units in beneficiaries_of(books, broker, asset):
                add(customer, asset, units)
                add(broker, asset, -units)
    for _, debt in books.rows(Obligation):
        add(debt.customer or debt.creditor, debt.asset, debt.amount)
        add(debt.debtor, debt.asset, -debt.amount)
    return found


def is_allowed(route, hazards, used):
    """Return whether the sale may be made by this route. Add the legitimate differences to ``used``."""

    def excuse(hazard):
        if route.way == "subscription" and getattr(hazard, "side", "") == "seller":
            return Legitimate.NO_SALE
        if isinstance(hazard, CreditLine) and route.way in ("plain trade", "offer", "order book", "subscription"):
            return Legitimate.NO_CREDIT
        return None

    if route.registers == 2 and Sanction("seller") in hazards:
        used.add(Legitimate.ENTRY)
        return False
    excuses = {excuse(each) for each in hazards if each.forbids}
    if None not in excuses:
        used |= excuses
    return None not in excuses


def is_closed_out(route, hazards):
    return route.way == "forward" and any(isinstance(each, Default) for each in hazards)


def as_spot_sale(sale, hazards, used):
    """Return the values after an allowed sale, restated as if the seller had delivered on the trade date."""
    route, found = sale.route, values(sale)

    def restate(difference, source, target, **amounts):
        used.add(difference)
        for kind, units in amounts.items():
            found[source, kind] -= units
            found[target, kind] += units

    if route.way == "subscription":
        restate(Legitimate.NO_SALE, "seller", "issuer", shares=sale.quantity, fen=-sale.quantity * PRICE_FEN)
    for each in hazards:
        if isinstance(each, Default) and route.way == "forward":
            restate(Legitimate.CLOSE_OUT, "seller", "buyer", shares=sale.quantity, fen=-sale.quantity * each.price_fen)
        elif isinstance(each, Coupon) or (isinstance(each, Dividend) and route.way == "forward"):
            at_spot = (getattr(each, "ex_day", None) or each.record_day + 1) > TRADE_DAY
            if missed := at_spot - (route.settlement_day <= each.record_day):
                restate(Legitimate.SETTLEMENT_DATE, "seller", "buyer", fen=missed * sale.quantity)
    return found
