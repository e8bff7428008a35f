"""What the routes must agree on, and the one list of the differences that are legitimate.

A sale settles unless a hazard forbids it. Each party ends with the same shares, in whichever register and at whichever
broker, and with the same money at the published rate. Claims count, less debts.

An entry of the list follows from the scenario, never from the amounts that differ.
"""

from collections import Counter
from enum import Enum

from p2pledger.market.conditions.custody import beneficiaries_of
from p2pledger.market.conditions.parties import beneficial_owner_of, sub_accounts_in
from p2pledger.market.features.obligations.rows import Obligation
from tests.market.twins.market import ASSETS, CASH, ISSUER, PRICE_FEN
from tests.market.twins.routes.hazards import (
    BEFORE,
    HEIR,
    Coupon,
    CreditLine,
    Default,
    Dividend,
    Inheritance,
    Reorganisation,
    Sanction,
    Suspension,
)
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
    CLOSE_OUT = (
        "A default ends a forward, so the other side gets its gain in money instead of the delivery. A forward needs "
        "no funding, so it also binds a party whose units are frozen or seized."
    )
    INCOME_FORGONE = (
        "A forward delivers units without the income of earlier record dates, so they are worth that much less than "
        "at an older price. A buyer that fails to take them owes the difference. A seller that fails gains nothing."
    )
    EX_FORWARD = "A forward brings no claim, so it is refused if agreed ex-dividend and due by the record date."
    ENTRY = "Holder rules apply to units that enter a register, also if their owner brings them there to sell them."
    SUCCESSOR = (
        "A suspension stops deliveries, not agreements. A trade for a later date waits, and after a merger it delivers "
        "the successor, which is not suspended."
    )
    NO_SALE = "In a subscription the issuer sells, so the seller's position and her obstacles do not matter."


_PARTIES = {ISSUER: "issuer", HEIR: "heir", BYSTANDER: "bystander"}
_PARTIES |= {each: side for side, each in OWNERS.items()} | {each: f"{side}'s broker" for side, each in BROKERS.items()}
_KINDS = {SHARE: "shares", ABROAD: "shares", ASSETS["successor"]: "successors", CASH: "fen", DOLLARS: "fen"}


def values(sale):
    """Return the net units by party and kind of asset."""
    books, found = sale.books, Counter()

    def add(owner, asset, units):
        party = _PARTIES[beneficial_owner_of(books, owner)]
        found[party, _KINDS[asset]] += units * (FEN_PER_CENT if asset == DOLLARS else 1)

    sub_accounts = [each for broker in BROKERS.values() for _, each in sub_accounts_in(books, broker)]
    for asset in _KINDS:
        for owner in (*_PARTIES, *sub_accounts):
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
        if isinstance(hazard, CreditLine) and route.way not in ("instruction", "later instruction", "forward", "repo"):
            return Legitimate.NO_CREDIT
        is_merged = any(getattr(each, "kind", "") == "merger" for each in hazards)
        if isinstance(hazard, Suspension) and is_merged and route.way in ("later instruction", "forward"):
            cannot_cross = route.registers == 2 and hazard.at == BEFORE  # A crossing is a delivery too.
            return None if cannot_cross else Legitimate.SUCCESSOR
        return None

    if route.registers == 2 and Sanction("seller") in hazards:
        used.add(Legitimate.ENTRY)
        return False
    if route.way == "forward" and Dividend(route.settlement_day, ex_day=TRADE_DAY) in hazards:
        used.add(Legitimate.EX_FORWARD)
        return False
    excuses = {excuse(each) for each in hazards if each.forbids}
    if None not in excuses:
        used |= excuses
    return None not in excuses


def is_closed_out(route, hazards):
    return route.way == "forward" and any(isinstance(each, Default) for each in hazards)


def _forgone_fen(route, hazards):
    """Return the loss on each unit that a forward's buyer owes because it fails, and income has left the units."""
    earlier = [each for each in hazards if getattr(each, "record_day", route.settlement_day) < route.settlement_day]
    if any(isinstance(each, Reorganisation) and each.kind in ("merger", "spin_off") for each in earlier):
        return 0  # Its outturns have newer prices, which add up to the agreed one.
    obstacles = [each for each in hazards if each.forbids]
    if any(isinstance(each, Suspension | Sanction) for each in obstacles):
        return 0  # Nobody is at fault, so the forward waits.
    has_buyer_failed = any(each.side == "buyer" for each in obstacles)
    return has_buyer_failed * sum(isinstance(each, Coupon | Dividend) for each in earlier)


def restated_values(sale, hazards, used, *, is_allowed):
    """Return the values as if the seller had delivered on the trade date, or had agreed to no forbidden sale."""
    route, found = sale.route, values(sale)
    heirs = {each.side: "heir" for each in hazards if isinstance(each, Inheritance) and not each.forbids}

    def restate(difference, source, target, **amounts):
        used.add(difference)
        for kind, units in amounts.items():
            found[heirs.get(source, source), kind] -= units
            found[heirs.get(target, target), kind] += units

    if not is_allowed:
        waits = any(isinstance(each, Suspension | Sanction) and each.forbids for each in hazards)  # Nobody's fault.
        for each in hazards:
            if isinstance(each, Default) and route.way == "forward" and not sale.refusal and not waits:
                restate(Legitimate.CLOSE_OUT, "buyer", "seller", fen=sale.quantity * (each.price_fen - PRICE_FEN))
        if route.way == "forward" and not sale.refusal and (loss_fen := _forgone_fen(route, hazards)):
            restate(Legitimate.INCOME_FORGONE, "seller", "buyer", fen=sale.quantity * loss_fen)
        return found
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
