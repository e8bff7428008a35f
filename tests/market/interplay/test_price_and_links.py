"""The defined price and the exact links, where they meet the upgrade, doubts, holds and closed networks."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.legs.fees import reveals_fees
from p2pledger.market.features.settlement.rows import ALREADY_REPORTED
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.market.overview.views import view
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import SetHold
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement import priced
from tests.market.features.settlement.fills import (
    allocation,
    bought,
    cancellation,
    held,
    market,
    relation,
    report,
    send,
    side,
    upgrade,
)
from tests.market.market_world import SHARE
from tests.market.reading.queries import reader
from tests.market.small_market import key
from tests.market.trading import state

NO_PLACE = {}


def sides(own, **terms):
    return [side(firm, own, NO_PLACE, **terms) for firm in "ab"]


# The upgrade


def test_wrong_sides_that_their_firms_have_replaced_do_not_match_at_the_upgrade():
    world = market(9)
    send(world, report(), *sides("wrong", reference="F-1", units=5), *sides("right", reference="F-1"))
    upgrade(world)
    assert bought(world) == 6


@pytest.mark.parametrize("terms", [{"reference": "F-1", "units": 5}, {}], ids=["conflicting", "in doubt"])
def test_the_sides_of_a_cancelled_trade_do_not_match_at_the_upgrade(terms):
    world = market(9)
    send(world, made := report(), *sides("1", **terms), *(cancellation(made, by) for by in ("a", "b", "sse")))
    upgrade(world)
    assert bought(world) == 0


@pytest.mark.parametrize("is_allocated_first", [True, False])
@pytest.mark.parametrize("reference", ["B-1", "B-2", "B-3"])  # The identifiers decide the order of the pass.
def test_sides_in_doubt_about_an_allocation_do_not_match_at_the_upgrade(reference, is_allocated_first):
    world, block = market(9), report(reference)
    steps = [allocation(block.id, "b", [("b/1", 4), ("b/2", 2)]), *sides("block", reference=reference)]
    send(world, block, *(steps if is_allocated_first else reversed(steps)))
    send(world, *(booked := sides(f"{reference} share", buyer="b/1", units=4)))
    upgrade(world)
    assert ([relation(world, each) for each in booked], bought(world, "b/1", "b/2")) == (["in doubt"] * 2, (4, 2))


@pytest.mark.parametrize(("is_released", "expected"), [(True, 7), (False, 0)])
@pytest.mark.parametrize("units", [7, 8], ids=["a side that version 10 would link", "a wrong side"])
def test_the_upgrade_keeps_a_hold_and_its_release(units, is_released, expected):
    world, cross = priced.founded(9), "a/1>a/2 {} shares, a/2>a/1 700"
    made = priced.report(cross.format(7))
    conflicting = priced.side("a/2", "a/1", legs := f"{cross.format(units)}, a/2>a 6", "U", venue=priced.SSE)
    send(world, held(conflicting), made, priced.side("a/1", "a/2", f"{cross.format(7)}, a/1>a 5", "T"))
    send(world, replace(priced.corrected(conflicting, legs), reference="T"))
    assert relation(world, conflicting) == "conflicting"
    if is_released:
        send(world, SetHold(made.id, ACCOUNTS["a/2"], False))
    upgrade(world)
    assert bought(world, "a/2") == expected


# Repeated reports


def link_in_doubt(world, reference=""):
    """Match the firms' own trade, and have both say that the venue's report is that trade. Return a's side."""
    sold, _ = pair = sides("1", reference=reference)
    send(world, *pair, made := report(), cancellation(made, "a"), cancellation(made, "b"))
    assert relation(world, made) == sold.id
    return sold


@pytest.mark.parametrize("rules_version", [9, 10])
@pytest.mark.parametrize("reference", ["", "OURS"])
@pytest.mark.parametrize("has_settled", [False, True])
def test_a_report_that_is_linked_to_a_trade_without_its_reference_is_not_repeated(
    has_settled, reference, rules_version
):
    world = market(rules_version)
    link_in_doubt(world, reference)
    upgrade(world)
    if has_settled:
        assert bought(world) == 6
    send(world, again := report())
    assert state(world, again.id).rule == ALREADY_REPORTED


def test_nor_after_a_part_and_a_cancellation():
    world = market()
    sold = link_in_doubt(world)
    send(world, *(AllowPartial(ACCOUNTS[firm], True) for firm in "ab"))
    world.do(SettlePart(sold.id, sold.by, SHARE, 2), "a")
    send(world, cancellation(sold, "a"), cancellation(sold, "b"), report())
    assert bought(world) == 2


def test_its_listing_leaves_when_the_trade_is_cancelled():
    world = market()
    sold = link_in_doubt(world)
    send(world, cancellation(sold, "a"), cancellation(sold, "b"))
    assert not any(world.books.rows(KeyedInstruction))


@pytest.mark.parametrize("payments", ["b>sse 700 price, sse>a 690 price", "b>agent 700 price, b>tax 2 charge"])
def test_a_marked_report_repeats_an_earlier_one_whose_labels_were_inferred(payments):
    world, legs = priced.founded(9), f"a>b 7 shares, {payments}"
    send(world, priced.report(legs.replace(" price", "").replace(" charge", "")))
    upgrade(world)
    send(world, priced.report(legs))
    assert bought(world) == 7


# Guarantees


@pytest.mark.parametrize(
    ("payee", "moved"),
    [("a/1", {}), ("a", {"b": -700, "b shares": 7, "dealer": 700, "dealer shares": -7})],
)
def test_the_central_counterparty_pays_no_other_account_of_a_seller_that_holds(payee, moved):
    world, made = priced.founded(), priced.report(f"a>b 7 shares, b>{payee} 700", calendar="CCP")
    send(world, made, SetHold(made.id, ACCOUNTS["a"], True))
    assert priced.settled(world) == moved


# Closed networks


@pytest.mark.parametrize("place", [NO_PLACE, {"venue": priced.SSE}], ids=["no place", "its venue"])
def test_a_side_hides_its_price_with_a_venue_that_deals(place):
    world, price = priced.founded(), 123_457
    close(world)
    send(world, made := priced.side("b", "a", f"a>b 7 shares, b>sse {price} price", "T", **place))

    def shows_price(firm, name, *arguments):
        return price.to_bytes(4) in view(world.version, world.place, key(firm).public_key, name, (made.id, *arguments))

    for firm, is_own in ("a", False), ("b", True):
        assert reveals_fees(reader(world, firm), made) != is_own
        assert [shows_price(firm, "instruction"), shows_price(firm, "firm_trade", b"", 0)] == [is_own] * 2
