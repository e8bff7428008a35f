"""The queues of the settlement desk."""

from dataclasses import replace

import pytest

from p2pledger.market.overview import open_trades
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.responses.open_trades import OpenTrades
from tests.market.market_world import account, founded
from tests.market.reading.queries import seen
from tests.market.trading import affirm, dvp, instruct
from tests.sizes import sized


def side(by, number, price=0):
    made = instruct(by, dvp(quantity=number, price=1_000 * number + price), "bob" if by == "alice" else "alice")
    return replace(made, own_reference=f"{by}-{number}")


def queue(world, who, only):
    pages = []
    while not pages or pages[-1].next:
        pages.append(seen(world, OpenTrades, "open_trades", account(who), only, pages[-1].next if pages else b"", 250))
    return [trade for page in pages for trade in page.lines]


def test_each_firm_sees_each_trade_once_under_its_own_reference(monkeypatch):
    world, numbers = founded(), range(1, sized(12, full=1_000) + 1)
    monkeypatch.setattr(open_trades, "_MAX_SCANNED", len(numbers) // 3)
    for by in ("alice", "bob"):
        world.block(*(world.signed([side(by, n, n % 2 if by == "bob" else 0)], by) for n in numbers))
    for by in ("alice", "bob"):
        for only, expected in ("open", numbers), ("breaks", numbers[::2]), ("affirm", ()), ("unmatched", ()):
            references = [trade.terms.own_reference for trade in queue(world, by, only)]
            assert sorted(references) == sorted(f"{by}-{n}" for n in expected)
    with pytest.raises(NoView, match="the queues are: breaks"):
        queue(world, "bob", "brakes")


def test_a_repeat_of_an_affirmed_trade_offers_no_plain_affirmation():
    world, first = founded(), side("alice", 7)
    world.do(first, "alice")
    assert [trade.queues for trade in queue(world, "alice", "")] == [("unmatched", "open")]
    world.do(affirm(first, "bob"), "bob")
    world.do(side("bob", 7), "bob")
    [ours], [theirs] = queue(world, "bob", "breaks"), queue(world, "alice", "affirm")
    assert (ours.theirs, ours.why) == (None, "it may repeat a trade that you have affirmed")
    assert [each.action for each in theirs.actions] == ["affirm_own", "affirm_separate", "hold", "cancel"]


def test_rejected_conflicting_and_linked_sides_are_their_senders_alone():
    def listed(who, only):
        return {x.terms.own_reference: [each.action for each in x.actions] for x in queue(world, who, only)}

    world, trade = founded(), instruct("alice", dvp(quantity=7, price=7_000), "bob", reference="C")
    world.do([trade, affirm(trade, "bob")], "alice", "bob")
    world.do(replace(side("alice", 8), reference="C"), "alice")
    world.do(replace(side("bob", 7), reference="C"), "bob")
    world.do(rejected := side("alice", 1), "alice")
    world.do(Cancel(rejected.id, account("bob")), "bob")
    assert listed("alice", "breaks") == {"alice-8": ["correct"], "alice-1": ["correct", "resend", "cancel"]}
    assert listed("bob", "open") == {"bob-7": ["hold", "cancel"]}
