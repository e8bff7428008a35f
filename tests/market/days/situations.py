"""Counts the situations that a day has reached, so that a run without findings shows what it has covered."""

from collections import Counter
from itertools import takewhile

from tests.market.days.day import CASHLESS, ROLES, can_cross
from tests.market.days.market import ACCOUNTS, CENTRAL, MARKETS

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
    "blocks": ("with a buyer's charge that may be added",),
    "cancelled trades": ("at a venue", "OTC", "with a charge that may be added"),
    "charges": ("by the report alone", "by one side", "by both sides", "rebate", "seller without cash", "of a block"),
    "equal trades": ("at venues", "OTC", "of both kinds", "whose sides can cross", "between other customers"),
    "fails": ("penalised", "novated"),
    "markets": MARKETS,
    "orders": (
        "a side after a split",
        "a doubt overnight",
        "a pair before its report",
        "a report in a pair's place",
        "a pair before its allocation",
        "a linked side",
    ),
    "sides": (*_SIDES.values(), "none", "of an allocation", "of a transfer between named customers"),
}
"""A run of ``SEEDS_FOR_ALL`` seeds or more must reach each of these."""
SEEDS_FOR_ALL = 100


def missing_situations(counts):
    return [
        f"{section}: {name}" for section, names in SITUATIONS.items() for name in names if not counts[section, name]
    ]


def count_situations(day, funded_runs, whole_run):
    counts = Counter({("actions", "dividend"): bool(day.dividend), ("actions", "split"): bool(day.split)})
    for trade in day.trades:
        counts.update(_of_trade(trade))
        if (equals := day.equals_of(trade))[0] == trade and len(equals) > 1:
            counts.update(("equal trades", name) for name in _of_equals(equals))
    for run in funded_runs:
        counts.update(("orders", name) for name in _of_order(run))
    if not day.is_funded:
        opening, closing = (whole_run.holdings[time][CENTRAL, "share"] for time in ("opening", "closing"))
        counts["fails", "novated"] += closing < opening
        counts["fails", "penalised"] += any(line.debtor != ACCOUNTS[CENTRAL] for line in whole_run.penalties())
    return counts


def _of_trade(trade):
    yield "markets", trade.market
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
    for charge in trade.charges:
        sides = len(set(charge.stated_by) - {"report"})
        yield "charges", ("by the report alone", "by one side", "by both sides")[sides]
        if charge.amount < 0:
            yield "charges", "rebate"
        elif trade.account(charge.payer) in CASHLESS:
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
