"""Finds what the rules of version 9 have decided wrongly. An upgrade cannot undo that, so such a day proves nothing."""

from collections import defaultdict
from dataclasses import replace

from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.instructions import LegLabel
from p2pledger.primitives.responses.matching import NOVATED
from tests.market.days.day import CASH_UNIT, CLEARER, HOLDS, REQUESTS, TO_AGENT, WRONG_SIDE
from tests.market.days.market import ACCOUNTS, report_id, report_of, role_of, sides_of, wrong_side_of


def wrong_decisions(run):
    """Return the names of the final decisions so far that contradict the firms' books."""
    return sorted(set(_wrong_decisions(run)))


def _wrong_decisions(run):
    if run.refusals:
        yield "a message was refused"
    instructions = defaultdict(set)
    for clerk in run.clerks.values():
        if any(_is_mislabelled(run, *each) for each in (*clerk.reports.values(), *clerk.sides.values())):
            yield "a charge and a price were confused"
        for identifier, (_, trade) in clerk.reports.items():
            line = _line(run, identifier)
            if _has_two_payers(trade) and run.status(identifier).trade not in (b"", identifier):
                yield "a report was linked although two payers of one firm shared a charge"
            if trade.route == TO_AGENT and line.rule == NOVATED:
                yield "the central counterparty paid an agent"
            if line.processing == "rejected":
                yield "a report was rejected"
            elif line.matching == "matched" and run.status(identifier).trade == identifier:
                instructions[trade.terms].add(identifier)
        for identifier, (side, trade) in clerk.sides.items():
            if (status := run.status(identifier)).state in ("matched", "linked") and "/" not in side.own_reference:
                instructions[trade.terms].add(status.trade)
                if trade.route == TO_AGENT and _line(run, status.trade).rule == NOVATED:
                    yield "the central counterparty paid an agent"
                yield from _wrong_links(run, clerk, side, trade, status)
            elif status.state == "cancelled" and trade.incident in REQUESTS:
                yield "a request to cancel ended a side that should have been linked"
            elif _has_missed_its_hold(run, side, trade):
                yield "a trade settled without the hold of its side"
    for trade in run.day.trades:
        if len(instructions[trade.terms]) > len(run.day.equals_of(trade)):
            yield "a trade was made twice"
        if trade.incident == WRONG_SIDE and _has_left_its_hold(run, trade):
            yield "a wrong side has ended, and left its hold"


def _wrong_links(run, clerk, side, trade, status):
    role = role_of(side)
    if status.state == "matched" and trade.route == TO_AGENT and trade.rounding:
        if run.view("firm_trade", side.id, b"", 0).amount.agreed % CASH_UNIT:
            yield "a pair took the buyer's amount"
    if status.state == "linked" and status.trade not in clerk.reports:
        yield "a side took an allocation"
    elif status.state == "linked" and clerk.reports[status.trade][1].account(role) != trade.account(role):
        yield "a side took the trade of another account"


def _is_mislabelled(run, instruction, trade):
    """Return whether an instruction has wrong labels that still matter after the upgrade.

    The upgrade cannot repair a side that needs marks. And a matched trade keeps its labels, so that a third party's fee
    makes it need that party's consent to a part or a cancellation, and counts as price in its allocations.
    """
    if not (trade.parts or trade.allocations or trade.is_cancelled or (trade.needs_marks and role_of(instruction))):
        return False
    marked, role = replace(trade, is_marked=True), role_of(instruction)
    stated = sides_of(marked, role, NEWEST_RULES) if role else [report_of(marked, NEWEST_RULES)]
    labels = next(each.labels for each in stated if each.id == instruction.id)
    charges = tuple(number for number, label in enumerate(labels) if label is LegLabel.CHARGE)
    return run.view("instruction_charges", instruction.id).positions != charges


def _has_two_payers(trade):
    """Return whether a firm pays one payee from two accounts. Version 9 takes those charges for one."""
    routes = {(charge.payer, charge.payee, charge.paid_by) for charge in trade.charges if charge.paid_by != CLEARER}
    return len({route[:2] for route in routes}) < len(routes)


def _has_missed_its_hold(run, side, trade):
    """Return whether a held side is still not linked, although all reports of its terms have settled."""
    if trade.incident not in HOLDS or role_of(side) != trade.actor or not trade.venue:
        return False
    reports = [report_id(each) for each in run.day.equals_of(trade) if each.venue == trade.venue]
    return all(each in run.instructions and _line(run, each).settlement == "settled" for each in reports)


def _has_left_its_hold(run, trade):
    wrong = wrong_side_of(trade, NEWEST_RULES).id
    if not trade.venue or wrong not in run.instructions or run.status(wrong).state != "cancelled":
        return False
    return run.view("firm_trade", report_id(trade), ACCOUNTS[trade.account(trade.actor)], 0).is_held


def _line(run, identifier):
    return run.view("instruction", identifier).line
