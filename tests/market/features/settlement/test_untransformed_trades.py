"""Trades that a corporate action cancels or leaves as they are (protocol/settlement.md, "Transformation")."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.actions import transformation
from p2pledger.market.features.settlement.actions.market_claims import LateLeg, claimed_rights, note_held_claims
from p2pledger.market.features.settlement.rows import IsoReason, Processing, legs_of
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions import servicing
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.settlement import sides
from tests.market.features.settlement.market_claims import claims, dividend, sold
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, founded
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, lock, matched, settle, state

LATER = TODAY + 5


def deliveries(world, trade):
    return [(each.asset, each.amount) for each in legs_of(world.books, trade)]


@pytest.mark.parametrize(("units", "expected"), [(6, Processing.CANCELLED), (7, Processing.ACCEPTED)])
def test_even_a_locked_trade_is_cancelled_if_no_leg_is_left(units, expected):
    world = founded()
    trade = sold(world, "alice", "bob", units, SHARE, settle_day=LATER)
    world.do(lock(trade, "alice"), "alice")
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 1, 7)))
    assert (state(world, trade).processing, world.holding("alice", SHARE).locked) == (expected, units // 7)


@pytest.mark.parametrize(("limit", "expected"), [(5, Processing.CANCELLED), (6, Processing.ACCEPTED)])
def test_the_limit_on_a_trades_legs_counts_the_former_legs_of_all_splits(limit, expected, monkeypatch):
    """After two splits, a trade of two legs has four former ones."""
    monkeypatch.setattr(transformation, "MAX_ALL_LEGS", limit)
    world = founded()
    trade = sold(world, "alice", "bob", 7, SHARE, price=700, settle_day=LATER)
    for _ in range(2):
        reorganise(world, MANDATORY["split"])
    assert state(world, trade).processing is expected


# Redemptions


@pytest.mark.parametrize(("name", "expected"), [("bob", (CASH, 70)), ("sse", (BOND, 7))], ids=["agreed", "not agreed"])
def test_only_an_affirmed_trade_follows_a_redemption(name, expected):
    world, fill = sides.with_venue("alice"), sides.venue_trade()
    world.do([fill, affirm(fill, name)], "sse", "bob")
    world.do(Issue(CASH, servicing.ISSUER, 25_000), "icbc")
    servicing.called(world)
    run_to(world, at(TODAY + 2, 1))
    assert deliveries(world, fill.id)[0] == expected


def test_a_locked_trade_does_not_follow_it():
    """The seller has no further bonds."""
    world = servicing.market()
    trade = matched(world, dvp(quantity=1_000), settle_day=TODAY + 2)
    world.do(lock(trade, "alice"), "alice")
    servicing.called(world)
    run_to(world, at(TODAY + 2, 1))
    assert deliveries(world, trade) == [(BOND, 1_000), (CASH, 1_000)]


def test_a_trade_follows_it_although_its_buyer_is_short():
    world = servicing.market()
    trade = matched(world, dvp(price=10**6), settle_day=TODAY + 2)
    servicing.called(world)
    run_to(world, at(TODAY + 2, 1))
    assert (deliveries(world, trade), state(world, trade).reason) == ([(CASH, 100), (CASH, 10**6)], IsoReason.MONY)


# Market claims


def test_a_former_leg_brings_no_second_claim_on_a_bonus_issue():
    """The shares are traded ex bonus. The bonds of the same trade are split before it settles."""
    world, legs = founded(), [leg("alice", "bob", SHARE, 90), leg("alice", "bob", BOND, 10)]
    announce(world, replace(MANDATORY["stock_dividend"], ex_day=TODAY + 1), days=3)
    run_to(world, at(TODAY + 1, 9))
    made = instruct("alice", legs, "bob", trade_day=TODAY + 1, settle_day=TODAY + 2)
    world.do([made, affirm(made, "bob"), SetHold(made.id, ALICE, True)], "alice", "bob")
    reorganise(world, terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND))
    world.do([SetHold(made.id, ALICE, False), settle(made.id, "alice")], "alice")
    assert (world.free("bob", BOND), claims(world)) == (2_020, 1)


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        pytest.param({"kind": ActionKind.DIVIDEND}, [], id="a dividend"),
        pytest.param({"kind": ActionKind.RIGHTS, "money": NEW_SHARE, "per": 1, "amount": 1}, [NEW_SHARE], id="rights"),
    ],
)
def test_rights_after_a_split_are_claimed_for_the_present_leg_alone(terms, expected):
    world = with_outturns(founded())
    trade = sold(world, "alice", "bob", 7, SHARE, settle_day=LATER)
    reorganise(world, MANDATORY["split"])
    servicing.announced(world, asset=SHARE, record_day=TODAY + 2, payment_day=TODAY + 3, **terms)
    rights = claimed_rights(world.books, trade, state(world, trade), legs_of(world.books, trade), at(LATER))
    assert list(rights) == expected


@pytest.mark.parametrize(("ms", "is_sought"), [(0, False), (1, True)])
def test_closed_actions_are_sought_for_units_that_were_held_for_more_than_18_days(ms, is_sought):
    world = servicing.market()
    dividend(world)
    books, block = world.books, world.place
    from_ms = block.time_ms - 18 * DAY_MS - ms
    note_held_claims(books, block, bytes(32), 0, ALICE, BOB, SHARE, 100, from_ms, block.time_ms)
    assert any(books.rows(LateLeg)) == is_sought
