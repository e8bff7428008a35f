"""Counts the situations that a day has reached, so that a run without findings shows what it has covered."""

from collections import Counter
from itertools import takewhile

from tests.market.days.day import (
    CASHLESS,
    CENTRAL,
    CLEARER,
    HOLD_KEPT,
    HOLDS,
    INCIDENTS,
    REST_CANCELLED,
    ROLES,
    ROUTES,
    firm_of,
)
from tests.market.days.determinacy import can_cross
from tests.market.days.market import ACCOUNTS, MARKETS

_SIDES = {
    (True, True, True): "venue and reference",
    (True, True, False): "venue alone",
    (True, False, True): "the venue's reference alone",
    (True, False, False): "neither venue nor reference",
    (False, True, True): "OTC with a reference",
    (False, True, False): "OTC alone",
    (False, False, True): "undeclared OTC with a reference",
    (False, False, False): "undeclared OTC",
}
"""By whether the trade has a venue, the side gives its place, and the side gives its reference."""

SITUATIONS = {
    "actions": ("dividend", "split"),
    "answers": (
        "a side in doubt is from a venue",
        "a side in doubt is OTC",
        "a report repeats a pair",
        "a report is separate",
    ),
    "blocks": ("with a buyer's charge that may be added", "before a trade that equals an allocation"),
    "cancelled trades": ("at a venue", "OTC", "with a charge that may be added"),
    "charges": (
        "by the report alone",
        "by one side",
        "by both sides",
        "rebate",
        "seller without cash",
        "of a block",
        "billed to the member",
        "billed to a clearing firm",
        "of two payers of one firm",
        "of the receiver of a free delivery",
    ),
    "crosses": ("at a venue", "OTC"),
    "equal trades": (
        "at venues",
        "OTC",
        "of both kinds",
        "whose sides can cross",
        "between other customers",
        "of a firm and its customer, without references",
        "of which one is held",
    ),
    "incidents": (*INCIDENTS, "a held trade is novated", "a rest is cancelled after several parts"),
    "networks": ("open", "closed"),
    "prices": ("marked", "unmarked", *ROUTES),
    "reports": ("repeated", "repeated after sides without references", "with another venue's reference"),
    "upgrades": ("between messages", "after the settlement time"),
    "fails": ("penalised", "novated"),
    "markets": MARKETS,
    "orders": (
        "a side after a split",
        "a doubt overnight",
        "a pair before its report",
        "a report in a pair's place",
        "a pair before its allocation",
        "a linked side",
        "a conflicting side is withdrawn",
    ),
    "sides": (*_SIDES.values(), "none", "of an allocation", "of a transfer between named customers"),
}
"""A run of ``SEEDS_FOR_ALL`` seeds or more must reach each of these."""
SEEDS_FOR_ALL = 200


def missing_situations(counts):
    return [
        f"{section}: {name}" for section, names in SITUATIONS.items() for name in names if not counts[section, name]
    ]


def count_situations(day, funded_runs):
    counts = Counter({("actions", "dividend"): bool(day.dividend), ("actions", "split"): bool(day.split)})
    counts["networks", "closed" if day.is_closed else "open"] += 1
    for trade in day.trades:
        counts.update([*_of_trade(trade), *_of_charges(trade)])
        counts["blocks", "before a trade that equals an allocation"] += bool(day.blocks_before(trade))
        if (equals := day.equals_of(trade))[0] == trade and len(equals) > 1:
            counts.update(("equal trades", name) for name in _of_equals(equals))
    for run in funded_runs:
        counts.update(run.counts)
        counts.update(("orders", name) for name in _of_order(run))
    return counts


def count_fails(run):
    if run.day.is_funded:
        return Counter()
    opening, closing = (run.holdings[time][CENTRAL, "share"] for time in ("opening", "closing"))
    is_penalised = any(line.debtor != ACCOUNTS[CENTRAL] for line in run.penalties())
    return Counter({("fails", "novated"): closing < opening, ("fails", "penalised"): is_penalised})


def _of_trade(trade):
    yield "markets", trade.market
    yield "prices", trade.route or ("marked" if trade.is_marked or trade.needs_marks else "unmarked")
    if trade.is_cross:
        yield "crosses", "at a venue" if trade.venue else "OTC"
    if trade.incident:
        yield "incidents", trade.incident
    if trade.incident == HOLD_KEPT and trade.is_guaranteed:
        yield "incidents", "a held trade is novated"
    if trade.incident == REST_CANCELLED and len(trade.parts) > 1:
        yield "incidents", "a rest is cancelled after several parts"
    if trade.venue_number:
        yield "reports", "with another venue's reference"
    if trade.is_reported_twice:
        is_anonymous = len(trade.sides) == 2 and not any(side.has_reference for side in trade.sides.values())
        yield "reports", "repeated after sides without references" if is_anonymous else "repeated"
    # A charge that only one instruction states is an added one, if another instruction has become the trade.
    added = [charge for charge in trade.charges if trade.sides and len(charge.stated_by) == 1]
    if trade.allocations and any(charge.payer == "buyer" for charge in added):
        yield "blocks", "with a buyer's charge that may be added"
    if trade.is_cancelled:
        yield "cancelled trades", "at a venue" if trade.venue else "OTC"
    if trade.is_cancelled and added:
        yield "cancelled trades", "with a charge that may be added"
    for side in trade.sale, trade.purchase:
        yield "sides", _SIDES[bool(trade.venue), side.has_place, side.has_reference] if side else "none"
        if side and side.books_allocations:
            yield "sides", "of an allocation"
        if side and trade.is_free_of_payment:
            yield "sides", "of a transfer between named customers"


def _of_charges(trade):
    routes = {(firm_of(trade.payer_of(charge)), trade.payee_of(charge)) for charge in trade.charges}
    if len(routes) < len(trade.charges):
        yield "charges", "of two payers of one firm"
    for charge in trade.charges:
        if charge.paid_by:
            yield "charges", "billed to a clearing firm" if charge.paid_by == CLEARER else "billed to the member"
        if trade.is_free_of_payment and charge.payer == "buyer":
            yield "charges", "of the receiver of a free delivery"
        sides = len(set(charge.stated_by) - {"report"})
        yield "charges", ("by the report alone", "by one side", "by both sides")[sides]
        if charge.amount < 0:
            yield "charges", "rebate"
        elif trade.payer_of(charge) in CASHLESS:
            yield "charges", "seller without cash"
        if trade.allocations:
            yield "charges", "of a block"


def _of_equals(equals):
    kinds = {bool(trade.venue) for trade in equals}
    yield "of both kinds" if len(kinds) == 2 else "at venues" if True in kinds else "OTC"
    if can_cross(equals):
        yield "whose sides can cross"
    if len({(trade.seller, trade.buyer) for trade in equals}) > 1:
        yield "between other customers"
    if any(trade.incident in HOLDS for trade in equals):
        yield "of which one is held"
    for role in ROLES:
        anonymous = [x for x in equals if x.venue and role in x.sides and not x.sides[role].has_reference]
        if len({"/" in trade.account(role) for trade in anonymous}) == 2:
            yield "of a firm and its customer, without references"


def _of_order(run):
    for clerk in run.clerks.values():
        for identifier, (side, trade) in clerk.sides.items():
            state = run.status(identifier).state if trade.venue else ""
            if state == "linked":
                yield "a linked side"
                if _was_paired(run, trade):
                    yield "a report in a pair's place"
            elif state == "matched":
                yield f"a pair before its {'allocation' if '/' in side.reference else 'report'}"


def _was_paired(run, trade):
    """Return whether both sides of a venue's trade came before its report, and could match."""
    if not all(side.has_reference and not side.has_place for side in trade.sides.values()):
        return False
    earlier = takewhile(f"report-t{trade.number}".__ne__, run.log)
    return {f"{role}-t{trade.number}" for role in ROLES} <= set(earlier)
