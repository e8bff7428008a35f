"""Instructions and allocations in a netted market, just before and from the rules version that changed them."""

import pytest

from p2pledger import core
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.primitives.market.fails import AllocateBlock, Allocation
from p2pledger.primitives.market.netting import DeclareDefault
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise, with_outturns
from tests.market.features.netting.house import NET, cleared, house, join, run, trade, traded
from tests.market.features.settlement.fails import ALICE, BOB, CAROL
from tests.market.market_world import BOND, CASH, SHARE, account, in_bulk
from tests.market.trading import TODAY, affirm, dvp, instruct, leg, state


def after_bobs_default(version):
    world = house()
    world.rules_version = version
    join(world, "bob")
    world.do(DeclareDefault(BOB, NET), "sse")
    run(world, world.now_ms)
    return world


@pytest.mark.parametrize(("version", "processing"), [(4, Processing.ACCEPTED), (5, Processing.REJECTED)])
def test_a_new_trade_of_a_defaulted_account(version, processing):
    world, new = after_bobs_default(version), traded(dvp())
    assert in_bulk(world, new, "sse") == (core.compiled and processing is Processing.ACCEPTED)
    assert state(world, new.id).processing is processing


@pytest.mark.parametrize(("version", "rule"), [(4, ""), (5, "a side is in default")])
def test_an_allocation_to_a_defaulted_account(version, rule):
    world = after_bobs_default(version)
    allocation = AllocateBlock(trade(world, "alice", "carol"), CAROL, BOND, (Allocation(BOB, 10),), (ALICE,))
    assert world.judged(allocation, "carol", "bob", "alice") == ("bad_part" if rule else "ok", 0, rule)


@pytest.mark.parametrize(("version", "rule"), [(4, ""), (5, "the central counterparty's trades are not allocated")])
def test_an_allocation_of_the_central_counterpartys_trade(version, rule):
    world, side = cleared(), instruct("dealer", dvp("dealer", "bob"), "bob", calendar=NET)
    world.rules_version = version
    world.do([side, affirm(side, "bob")], "dealer", "bob")
    allocation = AllocateBlock(side.id, BOB, BOND, (Allocation(CAROL, 10),), (account("dealer"),))
    assert world.judged(allocation, "bob", "carol", "dealer") == ("bad_part" if rule else "ok", 0, rule)


@pytest.mark.parametrize(("version", "processing"), [(5, Processing.ACCEPTED), (6, Processing.CANCELLED)])
def test_the_central_counterpartys_trade_in_rights_that_lapse_without_a_price(version, processing):
    world = with_outturns(cleared())
    world.rules_version = version
    legs = [leg("dealer", "bob", SHARE, 10), leg("bob", "dealer", CASH, 100)]
    side = instruct("dealer", legs, "bob", calendar=NET, settle_day=TODAY + 2)
    world.do([side, affirm(side, "bob")], "dealer", "bob")
    reorganise(world, MANDATORY["lapse_of_rights"])
    assert state(world, side.id).processing is processing
