"""Announcements, and payments that the issuer funds late, on either side of each limit of their manual."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.dates import day_text
from tests.market.features.corporate_actions.bonds import bond, paid
from tests.market.features.corporate_actions.open_trades import ALICE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    reorganise,
    terms_of,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, coupon, fund, market, row_of
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded
from tests.market.trading import TODAY, at

# Announcements


@pytest.mark.parametrize(("issuer", "expected"), [("issuer", "ok"), ("dealer", "not_permitted")])
def test_rights_are_the_issuers_own(issuer, expected):
    world = market()
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 0, account(issuer), "Rights"), "csdc", issuer)
    rights = coupon(kind=ActionKind.RIGHTS, asset=SHARE, money=NEW_SHARE)
    assert world.judged(rights, "issuer", "csdc")[0] == expected


def test_money_is_not_redeemed():
    redemption = replace(coupon(**AT_PAR, asset=CASH, money=OTHER_CASH), by=account("icbc"))
    market().refuse("bad_action", redemption, "icbc", rule="money is no bond")


@pytest.mark.parametrize(("is_correction", "expected"), [(True, "ok"), (False, "bad_action")])
def test_a_bond_has_one_redemption_which_can_be_corrected(is_correction, expected):
    world = market()
    first = announced(world, **AT_PAR)
    second = replace(first, amount=11) if is_correction else coupon(**AT_PAR)
    assert world.judged(second, "issuer", "csdc")[0] == expected


def test_a_payment_does_not_replace_a_reorganisation_with_its_salt():
    world = market()
    split = announce(world, MANDATORY["split"], days=1)
    world.refuse("identifier_used", coupon(salt=split.salt, asset=SHARE), "issuer", "csdc")


@pytest.mark.parametrize(("ex_day", "expected"), [(0, "bad_action"), (1, "ok")])
def test_a_correction_moves_no_ex_date_into_the_past(ex_day, expected):
    world = market()
    dividend = announced(world, kind=ActionKind.DIVIDEND, record_day=TODAY + 2, payment_day=TODAY + 3, ex_day=TODAY + 2)
    assert world.judged(replace(dividend, ex_day=TODAY + ex_day), "issuer", "csdc")[0] == expected


def test_only_a_reorganisation_takes_elections():
    world = market()
    world.refuse("unknown_action", Elect(ALICE, announced(world).id, BOND, 1), "alice")


@pytest.mark.parametrize(("units", "expected"), [(184, "ok"), (185, "overflow")])
def test_the_outturn_of_an_election_has_at_most_64_bits(units, expected):
    world, fine = market(), 10**17
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 9, ISSUER, "Share of the successor"), "csdc", "issuer")
    conversion = announce(world, terms_of(Kind.CONVERSION, outturn(NEW_SHARE, fine // 10**9)))
    assert world.judged(Elect(ALICE, conversion.id, SHARE, units), "alice")[0] == expected


# Late funding


@pytest.mark.parametrize(("late", "status"), [(29_999, ActionStatus.RECORDED), (30_000, ActionStatus.PAID)])
def test_an_overdue_coupon_is_paid_when_its_last_unit_is_funded(late, status):
    world = market()
    action = announced(world)
    run_to(world, at(TODAY + 3))
    fund(world, action, late)
    run_to(world, at(TODAY + 4))
    assert row_of(world, action).status is status


def serviced(cash):
    """The coupons are 1.20 on day 7 and 0.40 on day 9. The principal of 200.00 is due with the second."""
    world = founded()
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 7), "maturityDate": day_text(TODAY + 9)}
    terms = bond(cycleOfInterestPayment="P2D", dayCountConvention="A365", nominalInterestRate="0.365", **dates)
    world.do([Issue(CASH, ISSUER, cash), terms], "icbc", "issuer", "csdc")
    return world


@pytest.mark.parametrize(
    ("cash", "coupons", "bonds"),
    [(119, [], 1_000), (120, [120], 1_000), (159, [120], 1_000), (160, [120, 40], 1_000), (20_159, [120, 40], 1_000),
     (20_160, [120, 40], 0)],
)  # fmt: skip
def test_a_short_issuer_pays_its_coupons_in_order_and_the_principal_last(cash, coupons, bonds):
    """All three payments fall due during an outage."""
    world = serviced(cash)
    run_to(world, at(TODAY + 2))
    world.wait_until(at(TODAY + 11))
    run_to(world, at(TODAY + 11, 1, 1))
    assert (paid(world), world.free("alice", BOND)) == (coupons, bonds)


@pytest.mark.parametrize("unfunded", [{"kind": ActionKind.DIVIDEND}, {"money": OTHER_CASH}], ids=["kind", "money"])
def test_only_a_bonds_own_debts_in_the_same_money_rank_before_its_coupon(unfunded):
    world = serviced(120)
    announced(world, record_day=TODAY + 5, payment_day=TODAY + 6, **unfunded)
    run_to(world, at(TODAY + 7, 1))
    assert world.free("alice", CASH) == 50_060


@pytest.mark.quick_cases("splits0")
@pytest.mark.parametrize("splits", [[(1, 8)], [(1, 8), (1, 5)], [(2, 1), (1, 16), (4, 1)]])
def test_a_serviced_bond_pays_each_holder_the_same_after_any_splits(splits):
    """Ratios are new to old. A coupon is announced at the time of each split."""
    world = serviced(20_160)
    for new, old in splits:
        reorganise(world, terms_of(Kind.SPLIT, outturn(BOND, new, old), asset=BOND))
    run_to(world, at(TODAY + 10))
    assert (world.free("alice", CASH), world.free("alice", BOND)) == (50_000 + 10_080, 0)


def test_a_bond_whose_terms_have_a_fraction_of_a_unit_pays_the_same_after_a_second_split():
    """After the first split, 62 1/2 bonds are the loan of 100.00. Alice's 1,000 become 62, and then 124."""
    world = serviced(20_160)
    for new, old in (1, 16), (2, 1):
        reorganise(world, terms_of(Kind.SPLIT, outturn(BOND, new, old), asset=BOND))
    run_to(world, at(TODAY + 10))
    assert world.free("alice", CASH) - 50_000 == sum(each * 124 // 125 for each in (60, 20, 10_000))


def test_a_redeemed_bond_takes_no_terms():
    world = market()
    fund(world, announced(world, **AT_PAR), 20_000)
    run_to(world, at(TODAY + 2))
    terms = bond(statusDate=day_text(TODAY + 2), initialExchangeDate=day_text(TODAY + 3))
    world.refuse("bad_action", terms, "issuer", "csdc", rule="it has matured")


def test_a_tender_may_seek_more_units_than_exist():
    world = market()
    tender = announce(world, terms_of(Kind.TENDER, outturn(CASH, "0.1"), units=2_001))
    world.do(Elect(ALICE, tender.id, SHARE, 100), "alice")
    run_to(world, at(TODAY + 2))
    assert (world.free("alice", SHARE), world.free("alice", CASH)) == (900, 51_000)
