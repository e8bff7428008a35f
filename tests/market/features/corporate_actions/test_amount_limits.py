"""Payments and outturns at the limit of 64 bits, and the funding that they need (protocol/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.features.corporate_actions.positions import positions_of
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.corporate_actions.split_bonds import after_split
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect, Outturn
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import AssetKind, asset_id
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.open_trades import ALICE, CSDC, DAVE, SSE, run_to
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, coupon, fund, market, row_of
from tests.market.features.obligations.obligations import debts
from tests.market.features.parties.customers import BROKER, with_customer
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar

DOLLARS = asset_id("USD@ICBC")
BOND_SPLIT = terms_of(Kind.SPLIT, outturn(BOND, 3), asset=BOND)


@pytest.mark.parametrize("further", [0, 1, 1_000])
def test_a_coupon_whose_total_exceeds_the_greatest_funding_is_paid_pro_rata(further):
    """The coupons of 3,855 bonds add up to 2^64 - 1. Each block records one holder."""
    world, amount = founded(due_per_block=1), U64_MAX // 3_855
    world.do(Define(DOLLARS, AssetKind.MONEY, 2, account("icbc"), "Dollars"), "icbc")
    world.do([Issue(DOLLARS, ISSUER, U64_MAX), Issue(BOND, DAVE, 1_855 + further)], "icbc", "issuer")
    fund(world, action := announced(world, money=DOLLARS, per=1, amount=amount), U64_MAX)
    run_to(world, at(TODAY + 1, 1))
    row = row_of(world, action)
    assert (row.status, row.due, row.paid, bool(row.total)) == (ActionStatus.PAID, U64_MAX, U64_MAX, bool(further))
    assert sum(owed for _, _, owed in debts(world)) == further * amount


@pytest.mark.parametrize(("units", "expected"), [(255, "ok"), (256, "overflow")])
def test_an_election_may_bring_the_greatest_amount(units, expected):
    world = market()
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 9, ISSUER, "Share of the successor"), "csdc", "issuer")
    conversion = announce(world, terms_of(Kind.CONVERSION, Outturn(NEW_SHARE, U64_MAX // 255, 10, 0, 1)))
    assert world.judged(Elect(ALICE, conversion.id, SHARE, units), "alice")[0] == expected


def test_a_fraction_is_paid_for_although_its_price_for_one_unit_exceeds_64_bits():
    """Dave's shares bring half of a new one."""
    world = with_outturns(founded())
    world.do(Issue(SHARE, DAVE, 5 * 10**17), "issuer")
    reorganise(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, "0.00000001", 10**10, "1234.56789011")))
    assert (world.free("dave", NEW_SHARE), world.free("dave", CASH)) == (0, 61_728)


@pytest.mark.parametrize(("old", "lapsed"), [(1, ""), (2, "not funded in CNY@ICBC")])
def test_a_committed_position_needs_the_price_of_a_fraction_only_if_the_ratio_can_make_one(old, lapsed):
    world = founded()
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 0, ISSUER, "Share of the successor"), "csdc", "issuer")
    world.do([Issue(NEW_SHARE, ISSUER, 10_000), SetVenue(CSDC, SHARE, SSE, True)], "issuer", "csdc")
    world.do(calendar(utc_offset_minutes=-300), "operator", at_ms=at(TODAY, 9))
    world.do(CommitUnits(ALICE, SSE, SHARE, 100, "TARGET"), "alice")
    spin_off = announce(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 3, old, 5)))
    assert carry_out(world, spin_off).lapsed == lapsed


def test_a_freeze_of_all_holders_after_the_commit_point_holds_the_outturns_of_plain_holdings():
    world = with_outturns(founded(due_per_block=1))
    spin_off = announce(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2)))
    carry_out(world, spin_off, Step.PREPARE)
    world.do(by_authority(power=Power.FREEZE, asset=SHARE, catches_later=True), "regulator", "court")
    assert carry_out(world, spin_off).lapsed == ""
    assert (world.free("alice", NEW_SHARE), disposable(world.books, world.place, NEW_SHARE, ALICE)) == (2_000, 0)


@pytest.mark.parametrize(("house_units", "expected"), [(0, [400]), (1, [1, 400])])
def test_an_omnibus_account_has_a_position_of_its_own_only_for_unallocated_units(house_units, expected):
    world = with_customer()
    if house_units:
        world.do(Issue(BOND, BROKER, house_units), "issuer")
    assert [each.units for each in positions_of(world.books, BOND, BROKER)] == expected


def test_an_issuer_that_pays_from_an_omnibus_account_has_none_of_its_bonds_cancelled_for_nothing():
    world, bond = with_customer(market()), asset_id("DE0007164600@CSDC")
    world.do(Define(bond, AssetKind.SECURITY, 0, BROKER, "Bond of the broker"), "broker", "csdc")
    world.do([Issue(bond, BROKER, 60), replace(coupon(**AT_PAR, asset=bond), by=BROKER)], "broker", "csdc")
    run_to(world, at(TODAY + 1, 1))
    assert world.free("broker", bond) == 60


def test_a_payment_whose_30_days_end_leaves_the_money_that_older_debts_reserve():
    """The issuer owes a first dividend of 300.00. It gets 400.00 while the task of a second waits in a backlog."""
    world, terms = founded(due_per_block=1), {"kind": ActionKind.DIVIDEND}
    announced(world, **terms)
    second = announced(world, **terms, record_day=TODAY + 1, payment_day=TODAY + 2)
    run_to(world, at(TODAY + 31, 23))
    crowd(world, at(TODAY + 32, ms=-1), 2)
    world.do(Issue(CASH, ISSUER, 40_000), "icbc", at_ms=at(TODAY + 32, ms=1))
    run_to(world, at(TODAY + 32, 1))
    assert (row_of(world, second).paid, world.free("alice", CASH)) == (10_000, 70_000)


@pytest.mark.parametrize(
    ("terms", "day", "per"),
    [
        pytest.param({}, 0, 30, id="an announced coupon"),
        pytest.param({}, 1, 10, id="a recorded coupon"),
        pytest.param({"asset": SHARE}, 0, 10, id="another security"),
        pytest.param({"per": U64_MAX // 3}, 0, U64_MAX, id="the greatest terms"),
        pytest.param({"per": U64_MAX // 3 + 1}, 0, U64_MAX // 3 + 1, id="terms that would not fit"),
    ],
)
def test_a_forecast_restates_only_the_payments_that_a_split_would(terms, day, per):
    world = market()
    action = announced(world, **terms, payment_day=TODAY + 3)
    run_to(world, at(TODAY + day, 1))
    change = Change(world.books, BOND_SPLIT, 2_000)
    assert after_split(world.place, change, row_of(world, action)).terms.per == per


@pytest.mark.parametrize(
    ("terms", "amount", "expected"),
    [
        pytest.param(terms_of(Kind.SPLIT, outturn(BOND, 1, 3), asset=BOND), U64_MAX // 3, U64_MAX, id="it fits"),
        pytest.param(terms_of(Kind.SPLIT, outturn(BOND, 1, 3), asset=BOND), 2**63, 2**63, id="it would not fit"),
        pytest.param(terms_of(Kind.PARTIAL_CALL, outturn(CASH, 1), asset=BOND, units=1_000), 7, 7, id="no split"),
    ],
)
def test_a_forecast_restates_the_amount_of_a_coupon_only_for_a_split_in_which_it_fits(terms, amount, expected):
    world = market()
    coupon_row = row_of(world, announced(world, per=1, amount=amount))
    assert after_split(world.place, Change(world.books, terms, 2_000), coupon_row).terms.amount == expected
