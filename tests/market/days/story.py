"""Checks that every interface tells each firm the same story, and that it is the true one.

The view ``firm_trade`` is compared with the firm's books and with its holdings. Each other interface is then compared
with that view: those of ``advices.py`` in the afternoon and at the close, and those of ``statements.py`` at the close.
Each firm reads with its own key.
"""

from collections import Counter, defaultdict
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.services.iso20022.inbox import Inbox
from tests.market.days.advices import compare_advices
from tests.market.days.bookings import bookings_of, expected_charges, expected_facts, interchangeable_group
from tests.market.days.day import FIRMS, firm_of, rounding_bounds
from tests.market.days.market import ASSETS
from tests.market.days.node import open_node
from tests.market.days.office import NAMES, Office, changes_of, facts_of
from tests.market.days.run import AFTERNOON, CLOSING, NOON
from tests.market.days.statements import compare_statements


def compare_stories(run):
    """Return a line for each difference. Those of a later time are left out if an earlier time has any."""
    with TemporaryDirectory() as folder:
        return trio.run(_compare_stories, run, Path(folder))


async def _compare_stories(run, folder):
    genesis, bookings = run.world.genesis, list(bookings_of(run.day))
    with closing(Inbox(folder, genesis.network_id)) as inbox:
        async with open_node(folder, genesis) as node:
            offices = [Office(node, firm, inbox) for firm in FIRMS if any(each.firm == firm for each in bookings)]
            for time in NOON, AFTERNOON, CLOSING:
                node.follow(run.worlds[time])
                entered = [each for each in bookings if node.world.row(InstructionRow, each.instruction)]
                entered = [each for each in entered if time != NOON or not each.trade.settlement_day]
                lines = []
                for office in offices:
                    await office.read_trades([each for each in entered if each.firm == office.firm])
                    lines += [f"at {time}, {office.firm}: {line}" for line in await _compare(run, time, office)]
                if lines:
                    return lines
    return []


async def _compare(run, time, office):
    if time == NOON:  # Where only cash is netted, the price of a delivery is not paid yet.
        return _compare_with_holdings(run, time, office, [name for name in ASSETS if name != "cash"])
    lines = list(_compare_with_books(run.day, office, is_closing=time == CLOSING))
    if time == AFTERNOON:
        lines += _compare_with_holdings(run, time, office, ASSETS)
    else:  # Corporate actions have changed the holdings too, so the statement stands between.
        lines += _compare_charges(run.day, office)
        lines = lines or await compare_statements(office, run.holdings["opening"], run.holdings[time])
    return lines or await compare_advices(office, run.day.is_closed)


def _compare_with_books(day, office, is_closing):
    """Compare interchangeable bookings as a group, since either of two equal sides may have taken the held trade."""
    groups = defaultdict(list)
    for booking, view in office.trades.items():
        if (view.own_reference, NAMES[view.account]) != (booking.reference, booking.account):
            yield f"{booking}: firm_trade has the reference {view.own_reference} and the account {NAMES[view.account]}"
        told, expected = facts_of(view), expected_facts(day, booking, is_closing=is_closing)
        if view.status == "unmatched" and booking.trade.settlement_day and not is_closing:
            # It is shown alone and in its own terms, until the other side or an answer comes in the next morning.
            told |= {name: expected[name] for name in ("amount", "status")}
        if day.is_closed:  # The network hides the owner of a sub-account.
            told["counterparty"] = firm_of(told["counterparty"])
        if told["status"] in ("pending", "failing"):
            told["status"] = "open"
        groups[interchangeable_group(day, booking)].append((booking, told, expected))
    for group in groups.values():
        unexplained = [expected for _, _, expected in group]
        for booking, told, expected in group:
            told = {name: told[name] for name in expected}
            if told in unexplained:
                unexplained.remove(told)
            else:
                wrong = ", ".join(f"{name} {told[name]} against {x}" for name, x in expected.items() if told[name] != x)
                yield f"{booking}: firm_trade and the books differ in {wrong or 'an equal trade'}"


def _compare_charges(day, office):
    """Compare the totals of the firm's charges by payer and payee. A rebate counts as a negative charge."""
    expected, told = defaultdict(Counter), defaultdict(Counter)
    for trade, role in {(booking.trade, booking.role) for booking in office.trades}:
        for route, (agreed, paid) in expected_charges(trade, role).items():
            expected[route].update(agreed=agreed, paid=paid)
    for booking, line in office.distinct_lines("charges"):
        payer, payee, sign = NAMES[line.giver], NAMES[line.taker], 1
        if firm_of(payer) != office.firm:
            payer, payee, sign = payee, payer, -1
        if booking.trade.allocations and booking.role == "buyer":
            payer = firm_of(payer)
        told[payer, payee].update(agreed=sign * line.agreed, paid=sign * (line.settled or 0))
    bounds = rounding_bounds(day)
    for route in sorted({*expected, *told}):
        shown, booked = told[route], expected[route]
        if shown["agreed"] != booked["agreed"] or abs(shown["paid"] - booked["paid"]) > bounds[route[0], "cash"]:
            yield f"firm_trade has the charges {dict(shown)} from {' to '.join(route)}, and the books {dict(booked)}"


def _compare_with_holdings(run, time, office, assets):
    changes = changes_of(line for kind in ("deliveries", "price", "charges") for _, line in office.distinct_lines(kind))
    moved = Counter(run.holdings[time])
    moved.subtract(run.holdings["opening"])
    return [
        f"firm_trade has moved {changes[account, asset]} {asset} in {account}, and the holding {units}"
        for (account, asset), units in moved.items()
        if firm_of(account) == office.firm and asset in assets and changes[account, asset] != units
    ]
