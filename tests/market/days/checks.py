"""The checks of a day. Two compare the ledger with itself, and so need no model of its rules.

shuffling   Another order of a funded day's messages gives the same final holdings.
charges     Without its charges and rebates, a day has the same principal results at the same times.
books       Each trade of a funded day settles once, and each charge is paid once, by the accounts that bear it.
            A cancelled trade moves nothing.
"""

from collections import Counter
from dataclasses import replace
from typing import NamedTuple

from tests.market.days.day import CASH_UNIT, charge_payments, closing_holdings
from tests.market.days.run import Run
from tests.market.days.situations import count_situations

CHECKS = ("shuffling", "charges", "books")
_OWN_CODES = {"CLAC": "LACK", "CMON": "MONY"}
"""A venue that receives a fee is a party to its instruction, and so reads a shortage as its counterparty's."""


class Result(NamedTuple):
    findings: dict
    """The lines of each check that has failed."""
    counts: Counter


def check(day, rules_version, *, in_both_cores=False):
    def play(day, order):
        return Run(day, order, rules_version, in_both_cores=in_both_cores)

    funded = replace(day, trades=tuple(trade for trade in day.trades if trade.is_funded))
    first, second = play(funded, 1), play(funded, 2)
    charged = first if day.is_funded else play(day, 1)
    plain = play(replace(day, trades=tuple(replace(trade, charges=()) for trade in day.trades)), 1)
    findings = {
        "shuffling": _with_orders(_differences(first.holdings["closing"], second.holdings["closing"]), first, second),
        "charges": _with_orders(_compare_principal_results(day, charged, plain), charged, plain),
        "books": _compare_with_books(funded, first) or _compare_with_books(funded, second),
    }
    counts = first.counts + second.counts + count_situations(day, (first, second), charged)
    return Result({name: lines for name, lines in findings.items() if lines}, counts)


def _compare_principal_results(day, charged, plain):
    for time in charged.holdings:
        if lines := _differences(_principal_part(charged.holdings[time]), _principal_part(plain.holdings[time])):
            return [f"at {time}", *lines]
    if lines := _differences(_read_statuses(charged), _read_statuses(plain)):
        return lines
    if not day.is_funded:
        return _differences(_read_penalties(charged), _read_penalties(plain))
    expected = Counter(plain.holdings["closing"])
    expected.update(charge_payments(day))
    return _differences(charged.holdings["closing"], expected)


def _compare_with_books(day, run):
    expected = closing_holdings(day, run.holdings["opening"])
    lines = _differences(run.holdings["closing"], expected)
    return _with_orders(run.refusals + lines, run)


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


def _differences(one, other):
    places = sorted(place for place in {*one, *other} if one.get(place, 0) != other.get(place, 0))
    return [f"{' '.join(place)}: {one.get(place, 0)} against {other.get(place, 0)}" for place in places]


def _with_orders(lines, *runs):
    return lines and [*lines, *(f"order: {' '.join(run.log)}" for run in runs)]
