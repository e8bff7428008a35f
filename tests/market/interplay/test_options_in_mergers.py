"""A merger pays out vested options. Bob has 100 vested and 360 unvested ones at 0.25."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.cap_table import GrantKind, SetShareClass
from p2pledger.primitives.market.restrictions import ConsentToDrag
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.cap_table.company import (
    ALICE,
    COMMON,
    GRANT,
    ISSUER,
    company,
    table,
    vesting,
    view,
    with_options,
)
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    Step,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.restrictions import company as restrictions
from tests.market.interplay.obstacles import keep_only
from tests.market.interplay.upgrades import chosen, snapshots, upgraded
from tests.market.market_world import CASH, SHARE

VESTED = replace(GRANT, quantity=100, months=0, cliff_months=0)


def merge(world, *outturns):
    """Return the reason of a lapse, and Bob's gains in cash and new shares."""
    before = world.free("bob", CASH)
    lapsed = carry_out(world, announce(world, terms_of(Kind.MERGER, *outturns), days=10)).lapsed
    table(world)
    return lapsed, world.free("bob", CASH) - before, world.free("bob", NEW_SHARE)


def with_vested(grant=VESTED, **parameters):
    world = with_outturns(company(**parameters))
    world.do(grant, "issuer")
    return world


def test_a_cash_merger_pays_the_gain_of_the_vested_options_only():
    """His 20 shares get the full price."""
    world = with_options()
    assert merge(world, outturn(CASH, "2.5")) == ("", 20 * 250 + 100 * 225, 0)
    assert vesting(world).grant.outstanding == "0"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outturns", "gains"),
    [
        ([outturn(CASH, "0.2")], (0, 0)),
        ([outturn(CASH, "0.25")], (0, 0)),
        ([outturn(NEW_SHARE, 3, 7, 5), outturn(CASH, "1.25")], (10_000 + 428, 42)),
        ([outturn(NEW_SHARE, 2), outturn(CASH, "0.2")], (0, 0)),
    ],
    ids=["under water", "at the money", "shares and cash", "too little cash for the price"],
)
def test_options_get_every_outturn_if_the_cash_covers_their_price(outturns, gains):
    assert merge(with_vested(), *outturns) == ("", *gains)


def test_vested_stock_units_get_the_shares_of_a_merger_without_cash():
    world = with_vested(replace(VESTED, kind=GrantKind.RSU, price=0, money=b""))
    assert merge(world, outturn(NEW_SHARE, 2)) == ("", 0, 200)


def test_assumed_options_get_the_cash_beyond_their_price():
    world = with_vested()
    world.do(SetShareClass(NEW_SHARE, "New", "NS"), "issuer")
    assert merge(world, outturn(NEW_SHARE, 2), outturn(CASH, 1)) == ("", 7_500, 0)
    (grant,) = (each for each in table(world).stakes if each.asset == NEW_SHARE and each.options != "0")
    assert grant.options == "200"


@pytest.mark.parametrize(("old", "lapsed"), [(9, ""), (7, "option holders need 10 days' notice")])
def test_a_merger_into_fewer_shares_needs_notice_only_if_it_rounds_much_away(old, lapsed):
    """Of 11.11 new options he loses 1 %, and of 14.29 he would lose 2 %."""
    world = with_vested()
    world.do(SetShareClass(NEW_SHARE, "New", "NS"), "issuer")
    assert carry_out(world, announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1, old)))).lapsed == lapsed
    assert {each.asset: each.options for each in table(world).classes}[NEW_SHARE] == ("0" if lapsed else "11")


def test_a_merger_that_cannot_pay_the_options_warns_its_announcer_and_lapses():
    world = with_vested()
    keep_only(world, {CASH: 2_000 * 250})
    terms = announce(world, terms_of(Kind.MERGER, outturn(CASH, "2.5")), days=10)
    (line,) = view(world, Tasks, "tasks", ISSUER).lines
    assert "provides 225.00 CNY@ICBC" in str(line)
    assert carry_out(world, terms).lapsed == "not funded in CNY@ICBC"
    assert vesting(world).grant.exercisable == "100"


@pytest.mark.slow
def test_options_are_paid_once_or_as_in_version_5_at_whatever_step_the_upgrade_comes():
    world = with_vested(rules_version=5)
    terms = announce(world, terms_of(Kind.MERGER, outturn(CASH, "2.5")), days=10)
    for row, half_done in chosen(snapshots(world, terms)):
        assert upgraded(half_done, terms).lapsed == ""
        assert half_done.free("bob", CASH) == 50_000 + 22_500 * (row.step <= Step.CHECK)


@pytest.mark.parametrize("added", [Issue(SHARE, ALICE, 1), replace(VESTED, grant="EC-2")], ids=["share", "options"])
def test_a_bid_that_no_longer_covers_all_options_takes_no_consent(added):
    world = restrictions.restricted()
    world.do([COMMON, VESTED], "issuer")
    bid = restrictions.send(world, restrictions.drag(world))
    world.do(added, "issuer")
    restrictions.refuse(world, "bad_sale", ConsentToDrag(ALICE, bid.id))
