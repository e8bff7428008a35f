"""The checks of a day. Two compare the ledger with itself, and so need no model of its rules.

shuffling   Another order of a funded day's messages gives the same final holdings.
charges     Without its charges and rebates, a day has the same principal results at the same times.
books       Each trade of a funded day settles once, and each charge is paid once, by the accounts that bear it.
            A cancelled or held trade moves nothing, and charges follow the settled quantity.
story       Every interface tells each firm what its books and its holdings say (``story.py``).
upgrade     A funded day that begins under rules version 9 ends as the books say.
"""

from collections import Counter
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from p2pledger.primitives.chain.versions import Gate
from tests.market.days.day import CASH_UNIT, charge_payments, closing_holdings, rounding_bounds
from tests.market.days.determinacy import can_cross
from tests.market.days.run import CLOSING, Run
from tests.market.days.situations import count_fails, count_situations
from tests.market.days.story import compare_stories

CHECKS = ("shuffling", "charges", "books", "story", "upgrade")
_OWN_CODES = {"CLAC": "LACK", "CMON": "MONY", "PRCY": "PREA"}
"""A venue that receives a fee is a party to its instruction, and so sees a shortage or hold as its counterparty's."""


class Result(NamedTuple):
    findings: dict
    """The lines of each check that has failed."""
    counts: Counter


def check(day, rules_version, names=CHECKS, *, in_both_cores=False):
    """Run the checks with these names. Only rules version 10 and later ones have the check of the upgrade."""
    funded = replace(day, trades=tuple(trade for trade in day.trades if trade.is_funded))
    findings, runs = {}, []

    @cache
    def play(day, order, begin_under=rules_version):
        runs.append(Run(day, order, begin_under, in_both_cores=in_both_cores, upgrade_to=rules_version))
        return runs[-1]

    first = play(funded, 1)
    if "shuffling" in names:
        second = play(funded, 2)
        lines = _differences(first.holdings[CLOSING], second.holdings[CLOSING], rounding_bounds(day))
        findings["shuffling"] = _with_orders(lines, first, second)
    if "books" in names:
        findings["books"] = next(filter(None, map(_compare_with_books, runs)), [])
    if "story" in names:
        told = first
        while stranded := _terms_with_stranded_sides(told):
            told = play(replace(funded, trades=tuple(x for x in told.day.trades if x.terms not in stranded)), 1)
        findings["story"] = _with_orders(compare_stories(told), told)
    counts = count_situations(day, runs)
    counts["stories", "without some equal trades"] += "story" in names and told is not first
    if "charges" in names:
        charged = play(day, 1)
        plain = play(replace(day, trades=tuple(replace(trade, charges=()) for trade in day.trades)), 1)
        findings["charges"] = _with_orders(_compare_principal_results(charged, plain), charged, plain)
        counts.update(count_fails(charged))
    if "upgrade" in names and Gate.DEFINED_PRICE.applies(rules_version):
        upgraded = play(funded, 3, Gate.DEFINED_PRICE.since - 1)
        findings["upgrade"] = [] if upgraded.wrong_decisions else _compare_with_books(upgraded)
        counts.update({place: count for place, count in upgraded.counts.items() if place[0] == "upgrades"})
        counts.update(("upgrades left out", name) for name in upgraded.wrong_decisions[:1])
    return Result({name: lines for name, lines in findings.items() if lines}, counts)


def _terms_with_stranded_sides(run):
    """Return the terms of OTC trades whose sides have paired with sides of equal trades at a venue.

    Sides that give neither a place nor a reference can do that. Each trade still settles once, but a side is left over,
    so the books cannot say what its firm is told.
    """
    return {
        trade.terms
        for clerk in run.clerks.values()
        for identifier, (_, trade) in clerk.sides.items()
        if len({bool(each.venue) for each in run.day.equals_of(trade)}) == 2 and can_cross(run.day.equals_of(trade))
        if run.status(identifier).state == "waiting"
    }


def _compare_principal_results(charged, plain):
    for time in charged.holdings:
        if lines := _differences(_principal_part(charged.holdings[time]), _principal_part(plain.holdings[time])):
            return [f"at {time}", *lines]
    if lines := _differences(_read_statuses(charged), _read_statuses(plain)):
        return lines
    if not charged.day.is_funded:
        return _differences(_read_penalties(charged), _read_penalties(plain))
    expected = Counter(plain.holdings[CLOSING])
    expected.update(charge_payments(charged.day))
    return _differences(charged.holdings[CLOSING], expected, rounding_bounds(charged.day))


def _compare_with_books(run):
    expected = closing_holdings(run.day, run.holdings["opening"])
    lines = _differences(run.holdings[CLOSING], expected, rounding_bounds(run.day))
    accepted = [each for each in run.repeats if run.view("instruction", each).line.processing != "rejected"]
    return _with_orders(
        [*run.refusals, *(f"{run.instructions[each]} is not rejected" for each in accepted), *lines], run
    )


def _principal_part(holdings):
    """Round money to whole prices, which removes the charges whenever they are paid."""
    return {place: round(units / CASH_UNIT) if place[1] == "cash" else units for place, units in holdings.items()}


def _read_statuses(run):
    lines = {name: run.view("instruction", identifier).line for identifier, name in run.instructions.items()}
    codes = {name: _OWN_CODES.get(line.code, line.code) for name, line in lines.items()}
    return {(name, "status"): (x.processing, x.matching, x.settlement, codes[name]) for name, x in lines.items()}


def _read_penalties(run):
    amounts = Counter()
    for line in run.penalties():
        amounts[line.reference, f"penalty of day {line.day}"] += line.amount
    return amounts


def _differences(one, other, bounds=None):
    """Describe the places whose values differ; by more than their bounds, if they have any."""

    def differs(place):
        values = one.get(place, 0), other.get(place, 0)
        return max(values) - min(values) > bounds[place] if bounds else values[0] != values[1]

    places = sorted(filter(differs, {*one, *other}))
    return [f"{' '.join(place)}: {one.get(place, 0)} against {other.get(place, 0)}" for place in places]


def _with_orders(lines, *runs):
    return lines and [*lines, *(f"order: {' '.join(run.log)}" for run in runs)]
