"""Compares the cash ladder with the payments that follow."""

from collections import Counter

from p2pledger.market.catalogue import FEATURES
from p2pledger.market.feature import CashFlow, NotApplicable
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.market_world import CASH, account
from tests.market.trading import TODAY, at


def flows(world, name):
    read = Reading(world.version, world.place, b"")
    ladders = [each.cash_ladder for each in FEATURES if not isinstance(each.cash_ladder, NotApplicable)]
    return [flow for ladder in ladders for flow in ladder(read, {account(name)})]


def foreseen(world, name, source=None):
    """Days from today -> the net flow of one source, or of all that the balance counts."""
    days = Counter()
    for flow in flows(world, name):
        if isinstance(flow, CashFlow) and flow.asset == CASH and (flow.source == source if source else flow.is_agreed):
            days[max(world.now_ms // DAY_MS, flow.day) - TODAY] += flow.amount
    return {day: amount for day, amount in days.items() if amount}


def assert_paid_as_foreseen(world, last_day, *names):
    """Run the ledger through a day, compare each day's change of free money with the ladder, and return the changes."""
    expected = {name: {day: net for day, net in foreseen(world, name).items() if day <= last_day} for name in names}
    found = {name: Counter() for name in names}
    while (time_ms := next_due_ms(world.version)) is not None and time_ms < at(TODAY + last_day + 1):
        before = {name: world.free(name, CASH) for name in names}
        world.wait_until(max(time_ms, world.now_ms))
        for name in names:
            found[name][world.now_ms // DAY_MS - TODAY] += world.free(name, CASH) - before[name]
    assert expected == {name: {day: net for day, net in days.items() if net} for name, days in found.items()}
    return expected
