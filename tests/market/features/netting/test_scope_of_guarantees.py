"""Which trades a central counterparty guarantees, and for how long (docs/reference/protocol/netting.md).

The dealer is the central counterparty. A bond costs 1.00, and Bob has no free money.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.netting import novation
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import DeclareDefault, JoinMarket, PostCover, WithdrawCover, side_id
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, outturn, reorganise, terms_of, with_outturns
from tests.market.features.netting.house import NET, SSE, cleared, house, join, publish, terms, trade, traded
from tests.market.features.settlement.fails import ALICE, RULES, run
from tests.market.market_world import BOND, CASH, DAY_MS, account
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, marked, state

BOB = account("bob")


def is_novated(world, identifier):
    """Close the cycle of 10:00, and return whether Bob has got a side of his own."""
    run(world, at(TODAY, 10, 1))
    return world.row(InstructionRow, side_id(identifier, BOB)) is not None


@pytest.mark.parametrize(("asset", "expected"), [(BOND, True), (CASH, False)])
def test_only_a_trade_in_securities_is_guaranteed(asset, expected):
    world = cleared()
    world.do(made := traded([leg("alice", "bob", asset, 1), leg("bob", "alice", CASH, 100)]), "sse")
    assert novation.is_guaranteed(world.books, market_of(world.books, NET), legs_of(world.books, made.id)) == expected
    assert is_novated(world, made.id) == expected


@pytest.mark.parametrize(("max_legs", "expected"), [(3, True), (2, False)])
def test_charges_count_towards_the_legs_of_a_guaranteed_trade(monkeypatch, max_legs, expected):
    monkeypatch.setattr(novation, "MAX_NETTED_LEGS", max_legs)
    world = cleared()
    world.do(made := marked(traded([*dvp(), leg("alice", "sse", CASH, 6)]), 2), "sse")
    assert is_novated(world, made.id) == expected


@pytest.mark.parametrize(("rules", "expected"), [(8, False), (9, True)])
def test_from_version_9_the_cap_of_a_performing_member_prevents_no_novation(rules, expected):
    """Alice's cap is 0, and her side would cost 5.00 to replace."""
    world = cleared("1.5")
    world.rules_version = rules
    assert is_novated(world, trade(world, "alice", "bob")) == expected


def test_a_review_does_not_close_out_the_central_counterpartys_trade_with_a_non_member():
    world = cleared()
    made = instruct("dealer", dvp("dealer", "carol"), "carol", calendar=NET)
    world.do([made, affirm(made, "carol")], "dealer", "carol")
    run(world, at(TODAY, 14, 1))
    assert state(world, made.id).is_open


@pytest.mark.parametrize(("ruled", "days"), [(None, 1), (CASH, 1), (NEW_SHARE, 0)], ids=["none", "money", "successor"])
def test_a_failed_attempt_moves_the_expiry_of_a_side_unless_its_successor_has_holder_rules(ruled, days):
    world = with_outturns(cleared())
    side = side_id(trade(world, "alice", "bob"), BOB)
    run(world, at(TODAY, 15))
    expires_ms = state(world, side).expires_ms
    reorganise(world, terms_of(ReorganisationKind.MERGER, outturn(NEW_SHARE, 1), asset=BOND))
    publish(world, NEW_SHARE, "1", TODAY + 1)
    if ruled:
        keeper = "icbc" if ruled == CASH else "csdc"
        world.do(SetHolderRules(account(keeper), ruled, most_holders=99), keeper)
    run(world, at(TODAY + 1, 10, 1))
    assert state(world, side).expires_ms == expires_ms + days * DAY_MS


def test_the_terms_stay_while_a_side_is_open_although_the_market_has_no_members():
    world = house(central="dealer")
    made = instruct("dealer", dvp("dealer", "carol"), "carol", calendar=NET)
    world.do([made, affirm(made, "carol")], "dealer", "carol")
    run(world, at(TODAY, 10, 1))
    world.refuse("bad_netting", terms(), "sse", rule="trades with the central counterparty are open")


@pytest.mark.parametrize(("cap", "expected"), [(299, "bad_netting"), (300, "ok"), (301, "ok")])
def test_a_member_whose_exposure_exceeds_its_cap_may_keep_or_raise_the_cap(cap, expected):
    """The bonds halve in price, so Bob's side costs 5.00 to replace. His cap is 3.00."""
    world = cleared()
    trade(world, "alice", "bob")
    publish(world, BOND, "0.5", TODAY + 1)
    run(world, at(TODAY + 1, 7))
    world.do([Issue(CASH, BOB, 1), PostCover(BOB, NET, CASH, 1)], "icbc", "bob")
    assert world.judged(JoinMarket(BOB, NET, CASH, cap), "bob", "dealer")[0] == expected


def with_unpaid_penalty():
    """Alice has failed to deliver for a day, and owes the central counterparty 0.50 for it."""
    world = house(central="dealer", alice={CASH: 9_000}, bob={CASH: 10**6})
    publish(world, BOND, "1")
    world.do(replace(RULES, by=SSE, calendar=NET, publishers=(account("auditor"),)), "sse")
    join(world, "alice", cover={CASH: 9_000})
    join(world, "bob")
    trade(world, "alice", "bob", 10_000, 1_000_000)
    run(world, at(TODAY + 1, 7))
    publish(world, BOND, "1", TODAY + 1)
    return world


@pytest.mark.parametrize(("is_frozen", "paid"), [(False, 50), (True, 0)])
def test_cover_secures_a_penalty_and_pays_it_at_a_default_unless_an_order_has_reached_it(is_frozen, paid):
    world = with_unpaid_penalty()
    world.refuse("bad_netting", WithdrawCover(ALICE, NET, CASH, 1), "alice", rule="the cover secures unpaid penalties")
    if is_frozen:
        world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=CASH), "regulator", "court")
    world.do(DeclareDefault(ALICE, NET), "dealer")
    run(world, at(TODAY + 1, 7, 1))
    assert world.holding("alice", CASH).total == 9_000 - paid
