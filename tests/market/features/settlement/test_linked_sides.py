"""When a side or a report joins an existing trade, and what it passes to that trade (protocol/sides.md)."""

import pytest

from p2pledger.market.features.settlement.matching import linking
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Instruct
from tests.market.features.governance.council import enact
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    cancellations,
    consents,
    correction,
    delay_upgrade,
    hold,
    legs_text,
    market,
    open_desk,
    pair,
    part,
    priced,
    purchase,
    report,
    retire,
    sale,
    send,
    side,
    status,
    statuses,
    taxes,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import CASH, account
from tests.market.trading import TODAY, at, state

CUSTOMERS = "a/1>b/1 6 shares, b/1>a/1 600"
THROUGH_AGENT = "a>b 6 shares, b>a 300 price, agent>a 300 price"
"""The agent has authorised no venue."""


# Agreement


@pytest.mark.parametrize(
    ("reported", "stated", "expected"),
    [
        pytest.param(SALE, priced(601), "linked", id="cash within the tolerance"),
        pytest.param(SALE, priced(600, 7), "conflicting", id="a quantity within it"),
        pytest.param(CUSTOMERS, SALE, "linked", id="main accounts"),
        pytest.param(CUSTOMERS, "a/2>b 6 shares, b>a/1 600", "conflicting", id="another deliverer"),
        pytest.param(CUSTOMERS, "a/1>b 6 shares, b>a/2 600", "conflicting", id="another receiver"),
        pytest.param(f"{SALE}, a>tax 5", f"{SALE}, a>tax 5, a>tax 5", "conflicting", id="a charge twice"),
        pytest.param(f"{SALE}, b>tax 5", f"{SALE} price, b>tax 5 price", "conflicting", id="a charge as price"),
    ],
)
def test_the_terms_that_a_side_must_share_with_its_trade(reported, stated, expected):
    world, sold = market(), sale(stated, "T", tolerance=1)
    send(world, report(reported), sold)
    assert status(world, sold) == expected


@pytest.mark.parametrize(
    ("reported", "stated"),
    [
        pytest.param(f"{SALE}, c>sse 3", SALE, id="without a third firm's payment"),
        pytest.param(f"{SALE}, b>tax 3", f"{SALE}, b>tax 3", id="with the other firm's charge"),
    ],
)
def test_under_version_9_a_side_states_the_legs_between_the_firms(reported, stated):
    world, sold = market(9), sale(stated, "T")
    send(world, report(reported), sold)
    assert status(world, sold) == "linked"


def test_a_side_does_not_learn_which_account_of_the_other_firm_pays_a_charge():
    world, sold = market(), sale(f"{SALE}, b>tax 5", "T")
    send(world, report(f"{CUSTOMERS}, b/1>tax 5"), sold)
    assert legs_text(world, sold.id) == f"{CUSTOMERS}, b>tax 5"


@pytest.mark.parametrize(
    ("stated", "paid"),
    [(f"{SALE}, a>tax 5", 5), (f"{CUSTOMERS}, a/1>tax 5", 5), (f"{CUSTOMERS}, a/2>tax 5", 10)],
    ids=["the main account", "that customer", "another customer"],
)
def test_a_side_repeats_a_customers_charge_by_that_account_or_the_main_one(stated, paid):
    world = market()
    send(world, report(f"{CUSTOMERS}, a/1>tax 5"), sale(stated, "T"))
    assert taxes(world) == paid


def test_a_charge_that_is_added_after_a_part_is_paid_when_the_trade_ends():
    world, fill = market(), report()
    send(world, fill, consents("a", "b"), part(fill.id, 2), purchase(f"{SALE}, b>tax 60", "T"))
    assert (world.free("tax", CASH), taxes(world)) == (0, 60)


@pytest.mark.parametrize(("most", "expected"), [(605, "ok"), (604, "not_permitted")])
def test_a_side_with_a_charge_needs_the_permission_for_all_its_money(most, expected):
    world = market()
    deny(world, "b", Instruct, above=most, register=b"ICBC")
    assert verdict(world, purchase(f"{SALE}, b>tax 5")) == expected


# Holds and consents


def test_a_sides_hold_passes_to_the_report_that_it_waits_for():
    world, sold = market(), sale(SALE, "T", venue=SSE)
    send(world, sold, hold(sold, "a"), fill := report())
    assert state(world, fill.id).holds == 1


@pytest.mark.parametrize(
    ("fill", "hour", "expected", "is_passed"),
    [
        pytest.param(report(), 10, "linked", True, id="linked"),
        pytest.param(report(priced(601)), 10, "conflicting", True, id="conflicting"),
        pytest.param(report(SALE, "U"), 10, "in doubt", False, id="in doubt"),
        pytest.param(report(), 15, "linked", False, id="settled"),
    ],
)
def test_a_sides_consent_to_parts_passes_to_its_open_trade(fill, hour, expected, is_passed):
    world, sold = market(), sale(SALE, "OTHER")
    send(world, sold, [AllowPartial(ACCOUNTS[name], True, sold.id) for name in "ab"], fill)
    run(world, at(TODAY, hour))
    send(world, correction(sold, reference="T"))
    passed = [world.row(PartialConsent, PartialConsent.key(ACCOUNTS[name], fill.id)) is not None for name in "ab"]
    assert (status(world, sold), passed) == (expected, [is_passed, False])


def test_a_doubt_ends_when_another_side_of_the_firm_books_the_trade():
    world, doubted = market(), sale(own="DOUBTED")
    send(world, report(), doubted, sale(SALE, "T"))
    wait(world, 1)
    assert status(world, doubted) == "waiting"


def test_a_hold_is_refused_on_a_report_in_doubt_and_on_a_cancelled_side():
    world, fill, differing = market(), report(), sale(priced(601), "U", own="DIFFERING")
    send(world, *pair(), fill, report(priced(602), "U"), differing, cancellations(differing.id, "a"))
    assert [verdict(world, hold(each, "a")) for each in (fill, differing)] == ["not_matched", "instruction_closed"]


# Affirmations


@pytest.mark.parametrize(
    ("reported", "stated", "is_agreed"),
    [
        pytest.param("desk>b 6 shares", "desk>b 6 shares", True, id="its only leg"),
        pytest.param("desk>b 6 shares, b>a/1 600", "desk>b 6 shares, b>a/1 600", True, id="its exact accounts"),
        pytest.param("desk>b 6 shares, b>a/1 600", "desk>b 6 shares, b>a 600", False, id="the main account"),
    ],
)
def test_a_linked_side_affirms_only_if_it_names_its_firms_accounts_exactly(reported, stated, is_agreed):
    world, fill, sold = market(), report(reported), side("desk", "b", stated, "T")
    open_desk(world, "a")
    send(world, fill, sold)
    assert (status(world, sold), state(world, fill.id).is_agreed) == ("linked", is_agreed)


def test_a_side_passes_on_no_third_partys_affirmation():
    world, sold = market(), sale(THROUGH_AGENT, "T", venue=SSE)
    send(world, sold, affirmation(sold, "agent"), fill := report(THROUGH_AGENT))
    assert (status(world, sold), state(world, fill.id).is_agreed) == ("linked", False)


def test_a_side_does_not_affirm_a_trade_whose_other_account_was_expelled():
    world = market()
    open_desk(world, "a")
    send(world, report("desk>b/1 6 shares"))
    enact(world, ExpelMember(account("customer-b1")))
    assert verdict(world, side("desk", "b", "desk>b 6 shares", "T")) == "expelled"


# A report that comes after the firms' pair


def test_a_report_in_a_pairs_place_keeps_a_third_partys_affirmation():
    world, halves, fill = market(), pair(THROUGH_AGENT, "T"), report(THROUGH_AGENT)
    send(world, *halves, affirmation(halves[0], "agent"), fill)
    assert (statuses(world, *halves), state(world, fill.id).is_agreed) == (["linked", "linked"], True)


def test_it_does_not_revive_a_hold_that_was_released_after_the_match():
    world, (sold, bought), fill = market(), pair(SALE, "T"), report()
    send(world, bought, hold(bought, "b"), sold, hold(bought, "b", False), fill)
    assert (status(world, bought), state(world, fill.id).holds) == ("linked", 0)


def test_it_takes_the_place_of_a_pair_whose_second_legs_retention_has_deleted():
    world, halves, fill = market(), pair(SALE, "T"), report()
    send(world, *halves)
    world.set_parameters(retention_days=1)
    world.block()
    world.pass_days(0.001)
    assert not any(world.books.rows(LegRow, halves[1].id))
    send(world, fill)
    assert statuses(world, *halves, fill) == ["linked", "linked", "matched"]


def test_it_finds_a_pair_among_too_many_sides_with_its_reference(monkeypatch):
    monkeypatch.setattr(linking, "MAX_SIDES", 1)
    world, halves = market(), pair(SALE, "T")
    send(world, *halves, sale(priced(601), "T", own="FURTHER", venue=SSE), fill := report())
    assert statuses(world, *halves, fill) == ["linked", "linked", "matched"]


def test_it_finds_a_pair_from_version_7_before_the_upgrades_pass(monkeypatch):
    world, halves = market(7), pair(SALE, "T")
    send(world, *halves, hold(halves[0], "a"))
    delay_upgrade(world, monkeypatch)
    send(world, fill := report())
    assert status(world, fill) == "linked"


def test_a_linked_report_adds_the_second_of_two_equal_charges():
    world, halves = market(), pair(f"{SALE}, a>tax 5", "T")
    send(world, *halves, hold(halves[0], "a"), report(f"{SALE}, a>tax 5, a>tax 5"), hold(halves[0], "a", False))
    assert taxes(world) == 10


@pytest.mark.parametrize(("most", "expected"), [(605, "linked"), (604, "rejected")])
def test_a_linked_report_adds_a_charge_only_with_the_venues_permission_for_its_money(most, expected):
    world, halves, fill = market(), pair(SALE, "T"), report(f"{SALE}, a>tax 5")
    deny(world, "sse", Instruct, above=most, register=b"ICBC")
    send(world, *halves, hold(halves[0], "a"), fill)
    assert status(world, fill) == expected


def test_another_venues_trade_does_not_take_an_allocations_reference():
    world, halves, block = market(), pair(priced(900, 9), "T/1"), report()
    send(world, *halves, hold(halves[0], "a"), report(priced(900, 9), "T/1", by="szse"), block)
    assert verdict(world, allocation(block.id, b1=4, b2=2)) == "ok"


# A second report


def test_a_report_that_both_firms_have_booked_is_not_entered_again():
    world, again = market(), report(number=1)
    send(world, report(), *pair(SALE, "T"), again)
    assert status(world, again) == "rejected"


def test_nor_is_one_from_version_9_that_comes_again_with_marks():
    world, again = market(9), report("a>b 6 shares, b>a 100 price, b>agent 900 price")
    send(world, report("a>b 6 shares, b>a 100, b>agent 900"))
    upgrade(world)
    send(world, again)
    assert status(world, again) == "rejected"


def test_a_report_with_a_retired_reports_trade_key_is_in_doubt():
    world, first, again = market(), report(), report(priced(601), settle_day=TODAY + 2)
    send(world, first)
    retire(world, first)
    send(world, again)
    assert (status(world, again), state(world, again.id).conflict) == ("in doubt", first.id)
