"""Corporate actions at the limits of time, of amounts and of a block's budget (docs/market/corporate-actions.md)."""

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.features.corporate_actions import register_closure
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import WithdrawAction
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.text.dates import day_text
from tests.market.features.corporate_actions.bonds import bond, paid
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund, market, row_of
from tests.market.features.settlement.fails import ALICE, run
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import TODAY, affirm, at, instruct, leg

BOND_SPLIT = terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND)


@pytest.mark.parametrize(("ms", "is_accepted"), [(-1, True), (0, False)])
def test_elections_end_with_the_record_date(ms, is_accepted):
    world = with_outturns(founded())
    tender = announce(world, VOLUNTARY["tender"])
    reason, *_ = world.judged(Elect(ALICE, tender.id, SHARE, 100), "alice", at_ms=at(TODAY + 1, ms=ms))
    carry_out(world, tender)
    assert (reason == "ok", world.free("alice", CASH)) == (is_accepted, 50_000 + 27_500 * is_accepted)


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "action_closed")])
def test_an_action_can_be_withdrawn_until_its_record_date_ends(ms, expected):
    world = market()
    assert (
        world.judged(WithdrawAction(announced(world).id), "issuer", "csdc", at_ms=at(TODAY + 1, ms=ms))[0] == expected
    )


@pytest.mark.parametrize(
    ("new", "old", "fraction_price", "units", "cash"),
    [
        pytest.param(3, 1, 5, 3_000, 0, id="no fraction to pay for"),
        pytest.param(3, 7, 7, 428, 400, id="four sevenths"),
        pytest.param("0.00000001", 10**12 - 1, 0, 0, 0, id="a ratio beyond 64 bits"),
    ],
)
def test_a_spin_off_pays_whole_units_and_the_fraction_in_cash(new, old, fraction_price, units, cash):
    world = with_outturns(founded())
    reorganise(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, new, old, fraction_price)))
    assert [world.free("alice", each) for each in (SHARE, NEW_SHARE, CASH)] == [1_000, units, 50_000 + cash]


@pytest.mark.parametrize("page", [2, 3, 4])
def test_all_trades_that_have_waited_for_a_closed_register_settle_afterwards(monkeypatch, page):
    monkeypatch.setattr(register_closure, "_RESUME_PAGE", page)
    world = market()
    sales = [instruct("alice", [leg("alice", "bob", SHARE, 10)], "bob", settle_day=TODAY + 1) for _ in range(3)]
    world.do([*sales, *(affirm(each, "bob") for each in sales)], "alice", "bob")
    reorganise(world, MANDATORY["split"])
    run(world, world.now_ms + 1_000)
    assert world.free("bob", SHARE) == 60


def serviced(cash, **parameters):
    """The coupons of 1.20 and 0.40 are paid on days 7 and 9, and the principal of 200.00 with the second."""
    world = founded(**parameters)
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 7), "maturityDate": day_text(TODAY + 9)}
    terms = bond(cycleOfInterestPayment="P2D", dayCountConvention="A365", nominalInterestRate="0.365", **dates)
    world.do([Issue(CASH, ISSUER, cash), terms], "icbc", "issuer", "csdc")
    return world


@pytest.mark.parametrize(("cash", "coupons", "bonds"), [(20_159, [120, 40], 1_000), (20_160, [120, 40], 0)])
def test_a_coupon_whose_holders_are_still_being_recorded_ranks_before_the_principal(cash, coupons, bonds):
    """After an outage, each block runs one task."""
    world = serviced(cash, due_per_block=1)
    world.pass_days(7.5)
    world.wait_until(at(TODAY + 11))
    run(world, at(TODAY + 11, 0, 1))
    assert (paid(world), world.free("alice", BOND)) == (coupons, bonds)


@pytest.mark.parametrize("split_day", [1, 5, 7])
def test_a_split_changes_no_payment_of_a_serviced_bond(split_day):
    world = serviced(30_000)
    run(world, at(TODAY + split_day, 1))
    reorganise(world, BOND_SPLIT)
    run(world, at(TODAY + 11))
    assert (paid(world), world.free("alice", CASH), world.free("alice", BOND)) == ([120, 40], 50_000 + 10_080, 0)


def test_a_split_restates_an_announced_coupon_once_beside_the_terms_of_its_bond():
    world = serviced(30_000)
    fund(world, extra := announced(world, record_day=TODAY + 2, payment_day=TODAY + 3, amount=10), 2_000)
    reorganise(world, BOND_SPLIT)
    run(world, at(TODAY + 4))
    assert (row_of(world, extra).status, row_of(world, extra).paid) == (ActionStatus.PAID, 2_000)
