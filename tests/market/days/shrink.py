"""Shrinks a day with a finding, until it needs each of its trades, charges and terms."""

from dataclasses import MISSING, fields, replace

from tests.market.days.checks import check
from tests.market.days.determinacy import is_determinate

ORDERS = 4
"""A smaller day is shuffled differently, so each is tried in several orders."""


def shrink(day, rules_version, name):
    """Return the smallest day found that still fails the check of this name, and the lines of that finding."""
    lines = check(day, rules_version, [name]).findings[name]
    while True:
        for candidate in _candidates(day):
            if found := check(candidate, rules_version, [name]).findings.get(name):
                day, lines = candidate, found
                break
        else:
            return day, lines


def _candidates(day):
    for smaller in _smaller_days(day):
        if smaller != day and is_determinate(smaller):
            yield from (replace(smaller, order_seed=day.order_seed + number) for number in range(ORDERS))


def _smaller_days(day):
    for trade in day.trades:
        yield replace(day, trades=tuple(day.equals_of(trade)))
    for trade in day.trades:
        yield replace(day, trades=tuple(each for each in day.trades if each != trade))
    yield from (replace(day, dividend=""), replace(day, split=""), replace(day, is_closed=False))
    for charge in dict.fromkeys(charge for trade in day.trades for charge in trade.charges):
        trades = (replace(each, charges=tuple(x for x in each.charges if x != charge)) for each in day.trades)
        yield replace(day, trades=tuple(trades))
    for field in fields(day.trades[0]) if day.trades else ():
        if field.default is not MISSING and field.name not in ("quantity", "is_free_of_payment"):
            yield replace(day, trades=tuple(replace(each, **{field.name: field.default}) for each in day.trades))
