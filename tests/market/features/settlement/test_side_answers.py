"""The view ``side_answers`` predicts what the ledger makes of sides."""

from dataclasses import replace

import pytest

from p2pledger.market.reading.access import NoView
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.instructions import Leg, message_salt
from p2pledger.primitives.responses.matching import PlaceOfTrade, SideAnswers
from tests.market.closing import close
from tests.market.features.parties.customers import BOB
from tests.market.features.settlement.sides import SSE, purchase, sale, state_of, venue_trade, with_venue
from tests.market.market_world import CASH
from tests.market.reading.queries import asked, seen


def ask(world, *sides, reader="alice"):
    return asked(world, reader, SideAnswers, "side_answers", tuple(encode(each.values()) for each in sides)).lines


def at_venue(side):
    return replace(side, venue=SSE)


def test_each_answer_is_what_the_ledger_then_does():
    world, trade, waiting = with_venue(), venue_trade(), purchase("P", quantity=3)
    world.do(trade, "sse")
    world.do(waiting, "bob")
    first = sale("1", quantity=3)
    expected = {
        first: ("counterpart", waiting.id, "matched"),
        sale("2", quantity=3): ("new", b"", "waiting"),
        sale("3"): ("conflict", trade.id, "in_doubt"),
        sale("4", quantity=8, reference="T"): ("conflict", trade.id, "conflicting"),
        replace(sale("5"), otc=True): ("new", b"", "waiting"),
        at_venue(sale("6", quantity=9)): ("new", b"", "awaits_report"),
    }
    before = world.version.root
    assert [(x.answer, x.other, x.reason) for x in ask(world, *expected)] == list(expected.values())
    assert world.version.root == before
    world.do(list(expected), "alice")
    states = ["matched", "waiting", "conflicting", "conflicting", "waiting", "waiting"]
    assert [state_of(world, side) for side in expected] == states
    places = [seen(world, PlaceOfTrade, "place_of_trade", side.id) for side in expected]
    assert [(x.venue, x.otc, x.status, x.trade) for x in places[2:]] == [
        (b"", False, "in_doubt", trade.id),
        (b"", False, "", b""),
        (b"", True, "", b""),
        (SSE, False, "awaits_report", b""),
    ]
    assert [(x.answer, x.other) for x in ask(world, first)] == [("repeat", first.id)]


def test_a_side_sees_the_earlier_sides_of_its_query():
    world, trade, first = with_venue(), venue_trade(), at_venue(sale("1"))
    world.do(trade, "sse")
    answers = ask(world, first, at_venue(sale("2")), first, replace(first, salt=message_salt("1")))
    assert [(x.answer, x.other) for x in answers] == [
        ("counterpart", trade.id),
        ("new", b""),
        ("repeat", first.id),
        ("repeat", first.id),
    ]


def test_a_refused_side_leaves_nothing_for_the_next():
    world = with_venue()
    answers = ask(world, sale("1", price=0), sale("1"))
    assert [(x.answer, x.reason) for x in answers] == [("refused", "zero_amount"), ("new", "waiting")]


def test_only_whole_sides_are_answered():
    world = with_venue()
    for operation in venue_trade(), replace(sale(), own_reference=""), replace(sale(), leg_count=3):
        with pytest.raises(NoView, match="side"):
            ask(world, operation)


@pytest.mark.parametrize("rules_version", [9, 10])
def test_a_closed_network_answers_only_the_sender_about_its_own_legs(rules_version):
    world, fee = with_venue(rules_version=rules_version), Leg(BOB, SSE, CASH, 5)
    close(world)
    world.do(venue_trade(fee), "sse")
    side = sale(reference="T")
    assert ask(world, side)[0].answer == "counterpart"
    for stranger in ("bob", "carol"):
        with pytest.raises(NoView, match="another party's sides"):
            ask(world, side, reader=stranger)
    guess = replace(side, legs=(*side.legs, fee), leg_count=3)  # The answer would confirm Bob's fee.
    if rules_version == 9:
        with pytest.raises(NoView, match="between other parties"):
            ask(world, guess)
    else:
        assert [(each.answer, each.reason) for each in ask(world, guess)] == [("refused", "not_permitted")]
