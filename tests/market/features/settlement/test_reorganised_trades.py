"""The reservations, limits and claims of open trades in a reorganisation (docs/market/corporate-actions.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.legs.former_legs import former_legs
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm, Cancel, SetHold
from tests.market.credit_world import lines_of
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, SALE, SSE, check, market, run_to
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out, reorganise
from tests.market.features.netting import house
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, instruct, leg, lock, marked, matched, settle, state

BONUS = replace(MANDATORY["stock_dividend"], ex_day=TODAY + 1)
"""One share for nine, and 3.00 for a share's fractions."""


@pytest.mark.parametrize("charge", [32, 34])
def test_a_locked_ex_trade_returns_the_whole_bonus_although_its_proceeds_pay_a_charge(charge):
    """Alice's 100 reserved shares bring 11 more and 0.33, and her 900 free ones 100 more."""
    world, days = market(), {"trade_day": TODAY + 1, "settle_day": TODAY + 3}
    terms = announce(world, BONUS, 1)
    made = marked(instruct("alice", [*SALE, leg("alice", "court", CASH, charge)], "bob", **days), 2)
    world.do([made, affirm(made, "bob"), lock(made.id, "alice")], "alice", "bob", at_ms=at(TODAY + 1, 9))
    carry_out(world, terms)
    assert (world.free("alice", SHARE), world.free("alice", CASH)) == (1_011, 50_033)


def test_the_bonus_of_many_ex_trades_is_rounded_once_in_a_reorganisation_of_many_blocks():
    world, days = market(due_per_block=1), {"trade_day": TODAY + 1, "settle_day": TODAY + 1}
    terms = announce(world, BONUS, 1)
    trades = [instruct("alice", [leg("alice", "bob", SHARE, 3)], "bob", **days) for _ in range(6)]
    steps = [step for each in trades for step in (each, affirm(each, "bob"), settle(each.id, "bob"))]
    world.do(steps, "alice", "bob", at_ms=at(TODAY + 1, 9))
    carry_out(world, terms)
    run_to(world, at(TODAY + 3))
    check(world)
    assert (world.free("bob", SHARE), world.free("alice", SHARE)) == (18, 982 + 109 + 2)


@pytest.mark.parametrize(("least", "expected"), [(2**63 - 1, U64_MAX - 1), (2**63, U64_MAX)])
def test_a_split_raises_a_trades_smallest_part_to_64_bits_at_most(least, expected):
    world, made = founded(), instruct("alice", SALE, "bob", settle_day=TODAY + 3)
    world.do([made, affirm(made, "bob"), AllowPartial(ALICE, True, made.id, SHARE, least)], "alice", "bob")
    reorganise(world, MANDATORY["split"])
    assert [row.least for _, row in world.books.rows(PartialConsent)] == [expected]


def test_a_cancelled_trade_leaves_no_record_of_its_legs_before_a_split():
    trade = matched(world := founded(), SALE, settle_day=TODAY + 3)
    reorganise(world, MANDATORY["split"])
    assert former_legs(world.books, trade, row := state(world, trade))
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    assert not former_legs(world.books, trade, row)


@pytest.mark.parametrize("is_affirmed", [False, True])
def test_a_failing_buyer_pays_for_lapsed_rights_only_if_the_central_counterparty_has_affirmed(is_affirmed):
    world, dealer = market(), account("dealer")
    house.join(world, "bob")
    made = house.traded([leg("dealer", "bob", SHARE, 100), leg("bob", "dealer", CASH, 3_000)])
    affirmation = [Affirm(made.id, dealer, made.digest)] * is_affirmed
    world.do([made, *affirmation, SetHold(made.id, BOB, True)], "sse", "dealer", "bob")
    reorganise(world, MANDATORY["lapse_of_rights"])
    assert state(world, made.id).rule.endswith("nothing is left to deliver") != is_affirmed


@pytest.mark.parametrize("rules_version", [5, 6], ids=["all rows are read", "the security's rows are read"])
def test_a_split_restates_a_pair_once_and_leaves_the_limits_of_other_securities(rules_version):
    world = founded(rules_version=rules_version)
    halves = [
        instruct(by, SALE, other, settle_day=TODAY + 3, salted=bytes(16))
        for by, other in (("alice", "bob"), ("bob", "alice"))
    ]
    world.do([*halves, SetLimit(SSE, ALICE, LimitKind.VENUE, BOND, 100)], "alice", "bob", "sse")
    reorganise(world, MANDATORY["split"])
    assert [legs_of(world.books, each.id)[0].amount for each in halves] == [200, 200]
    assert [line.limit for line in lines_of(world)] == [100]
