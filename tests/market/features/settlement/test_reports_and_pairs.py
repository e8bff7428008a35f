"""A venue's report that meets the firms' own trade (protocol/sides.md, "The decision table")."""

import pytest

from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    SALE,
    SSE,
    SZSE,
    affirmation,
    allocation,
    hold,
    market,
    pair,
    priced,
    purchase,
    report,
    sale,
    send,
    side,
    split_shares,
    status,
    verdict,
    wait,
)
from tests.market.trading import TODAY, at, state

LATER = {"settle_day": TODAY + 2}


@pytest.mark.parametrize(("hour", "expected"), [(13, "matched"), (15, "linked")])
def test_a_report_takes_the_place_of_a_pair_only_before_its_first_attempt(hour, expected):
    """The attempt at 14:00 fails, because the fee's payer has not affirmed."""
    world, text = market(), f"{SALE}, c>tax 5"
    send(world, *pair(text, "T"))
    run(world, at(TODAY, hour))
    send(world, fill := report(text))
    assert status(world, fill) == expected


def test_a_report_in_doubt_is_linked_to_a_later_pair_that_a_split_has_transformed():
    world = market()
    send(world, *pair(own="OTHER", **LATER))
    world.wait_until(at(TODAY, 23, 59, 50))
    send(world, fill := report(**LATER))
    split_shares(world)
    send(world, *pair(SALE, "T", **LATER))
    wait(world, 300)
    assert (status(world, fill), state(world, fill.id).pair) == ("linked", sale().id)


@pytest.mark.parametrize(("cash", "is_as_stated"), [(600, False), (601, True)])
def test_a_half_keeps_its_stated_digest_only_if_the_report_has_other_legs(cash, is_as_stated):
    """The buyer has stated 6.01, and its pair was to settle at the seller's 6.00."""
    world, text = market(), "a>b 6 shares, b>a {}".format
    bought = purchase(text(601), "T", tolerance=1)
    send(world, sale(text(600), "T", tolerance=1), bought, fill := report(text(cash)))
    row = state(world, bought.id)
    assert (row.pair, row.stated_digest) == (fill.id, b"" if is_as_stated else bought.digest)


def test_a_separate_report_leaves_the_pair_with_its_reference_as_it_is():
    world, halves = market(), pair(SALE, "T")
    send(world, *halves, fill := report(priced(700)))
    before = [state(world, each.id) for each in halves]
    send(world, affirmation(fill, "a", separate=True))
    assert (status(world, fill), [state(world, each.id) for each in halves]) == ("matched", before)


def test_a_venues_own_side_is_no_earlier_report():
    world, text = market(), "sse>b 6 shares, b>sse 600"
    send(world, sold := side("sse", "b", text, "T"), affirmation(sold, "b"), fill := report(text))
    assert (status(world, fill), state(world, fill.id).pair) == ("linked", sold.id)


@pytest.mark.parametrize(("venue", "expected"), [(SSE, "matched"), (SZSE, "in doubt")], ids=["its own", "another"])
@pytest.mark.parametrize("rules_version", [9, 10])
def test_only_sides_that_wait_for_its_venue_free_a_report_from_an_equal_pair(rules_version, venue, expected):
    world = market(rules_version)
    send(world, *pair(own="OTHER"), *pair(venue=venue), fill := report())
    assert status(world, fill) == expected


def test_under_version_9_a_pair_without_a_place_has_the_rebate_of_its_reports_venue():
    world, text = market(9), f"{SALE}, sse>a 2"
    sold, bought = pair(text, "T")
    send(world, sold, bought, hold(sold, "a"), fill := report(text))
    assert status(world, fill) == "linked"


def test_a_report_in_doubt_is_not_allocated_although_all_have_affirmed_it():
    world = market()
    send(world, *pair(), fill := report())
    assert verdict(world, allocation(fill.id, b1=6)) == "not_matched"
