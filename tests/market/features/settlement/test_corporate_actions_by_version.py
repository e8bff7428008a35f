"""Trades that meet corporate actions, just before and from the rules version that changed the result."""

import pytest

from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.market.features.settlement.rows import Settlement, legs_of
from p2pledger.market.features.settlement.settling.validation import validate_instruction
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.market.instructions import Instruct, SetHold
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, reorganise
from tests.market.features.corporate_actions.servicing import fund, market
from tests.market.features.settlement.fails import ALICE, run, tasks
from tests.market.features.settlement.market_claims import claims, dividend, sold
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, at, calendar, instruct, leg, lock, settle, state

EX_DAY = TODAY + 1
ON_EX_DAY = {"trade_day": EX_DAY, "settle_day": EX_DAY}


def ex_dividend(version):
    world = market(rules_version=version)
    dividend(world, ex_day=EX_DAY, record_day=EX_DAY + 2, payment_day=EX_DAY + 3)
    world.wait_until(at(EX_DAY, 9))
    return world


@pytest.mark.parametrize(("version", "count"), [(4, 1), (5, 0)])
def test_an_ex_dividend_delivery_puts_a_claim_on_a_receiver_that_has_not_agreed(version, count):
    world, delivery = ex_dividend(version), instruct("alice", [leg("alice", "bob", SHARE, 10)], **ON_EX_DAY)
    world.do([delivery, settle(delivery.id, "alice")], "alice")
    assert claims(world) == count


@pytest.mark.parametrize(("version", "is_guarded"), [(4, True), (5, False)])
def test_possible_market_claims_count_as_a_guard(version, is_guarded):
    world = ex_dividend(version)
    trade = sold(world, "alice", "bob", 10, SHARE, **ON_EX_DAY)
    assert world.books.asset(SHARE).flags == AssetFlag.CLAIMS
    assert (
        validate_instruction(world.books, world.place, state(world, trade), legs_of(world.books, trade)) == is_guarded
    )


@pytest.mark.parametrize(("version", "expected"), [(4, ["wait"]), (5, [])])
def test_the_task_for_a_claim_that_is_about_to_be_paid(version, expected):
    world = market(rules_version=version)
    fund(world, dividend(world))
    trade = sold(world, "alice", "bob", 10, SHARE)
    world.do(SetHold(trade, ALICE, True), "alice")
    run(world, at(TODAY + 2, 9))
    world.do([SetHold(trade, ALICE, False), settle(trade, "alice")], "alice")
    assert (claims(world), list(tasks(world, ALICE))) == (1, expected)


@pytest.mark.parametrize(("version", "units"), [(5, 10), (6, 20)])
def test_the_units_of_a_market_claim_after_a_split(version, units):
    world = ex_dividend(version)
    world.do(settle(sold(world, "alice", "bob", 10, SHARE, **ON_EX_DAY), "alice"), "alice")
    reorganise(world, MANDATORY["split"])
    assert [claim.units for _, claim in world.books.rows(MarketClaim)] == [units]


@pytest.mark.parametrize(("version", "reason"), [(5, "not_permitted"), (6, "ok")])
def test_a_split_takes_a_trade_beyond_its_senders_permitted_size(version, reason):
    world = market(rules_version=version)
    terms = (Effect.ALLOW, RoleNumber.ANYBODY, ALICE, (Instruct.code,), "", b"", 15, 0, 0)
    world.do(SetPermission(account("operator"), "size", *terms), "operator")
    trade = sold(world, "alice", "bob", 10, SHARE, settle_day=TODAY + 2)
    reorganise(world, MANDATORY["split"])
    assert world.judged(lock(trade, "bob"), "bob")[0] == reason


@pytest.mark.parametrize(("version", "is_settled"), [(5, False), (6, True)])
def test_an_outage_delays_a_trade_past_the_last_cut_off_before_a_split(version, is_settled):
    world = market(rules_version=version)
    world.do(calendar(), "operator")
    announce(world, MANDATORY["split"])
    trade = sold(world, "alice", "bob", 10, SHARE, calendar="TARGET")
    world.wait_until(at(TODAY, 17))
    assert (state(world, trade).settlement is Settlement.SETTLED) == is_settled
