"""Serviced bonds in splits, outages and shortages, and with extreme terms (protocol/corporate-actions.md).

Alice and Bob have 1,000 bonds and 500.00 each.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus, open_actions_of, require_action
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.features.corporate_actions.bonds import STALLED, BondRow
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.corporate_actions.split_bonds import after_split
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.text.dates import day_text
from tests.market.features.corporate_actions.bonds import bond, paid, tasks
from tests.market.features.corporate_actions.open_trades import run_to
from tests.market.features.corporate_actions.reorganising import announce, carry_out, outturn, reorganise, terms_of
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, fund, market, row_of
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, at

FLOATING = {"cycleAnchorDateOfRateReset": day_text(TODAY + 7), "marketObjectCodeOfRateReset": "SHIBOR"}


def short_bond(**terms):
    """For 1,000 bonds, the coupons are 0.60 on day 7 and 0.20 on day 9, when the principal of 100.00 is due."""
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 7), "maturityDate": day_text(TODAY + 9)}
    rate = {"cycleOfInterestPayment": "P2D", "dayCountConvention": "A365", "nominalInterestRate": "0.365"}
    return bond(**dates | rate | terms)


def serviced(terms=None, cash=100_000, **settings):
    world = founded(**settings)
    world.do([Issue(CASH, ISSUER, cash), terms or short_bond()], "icbc", "issuer", "csdc")
    return world


def split(new, old=1):
    return terms_of(Kind.SPLIT, outturn(BOND, new, old), asset=BOND)


def drawn(world):
    rows = (require_action(world.books, each) for each in open_actions_of(world.books, BOND))
    return sorted((each for each in rows if each.is_drawn), key=lambda each: (each.pay_ms, each.terms.kind))


def bond_row(world):
    return world.row(BondRow, BondRow.key(BOND))


# Terms


def test_terms_that_start_at_their_maturity_are_refused():
    terms = short_bond(statusDate=day_text(TODAY + 9))
    market().refuse("bad_contract", terms, "issuer", "csdc", rule="nothing is due")


@pytest.mark.parametrize(("instalment", "amounts"), [("0.59", []), ("0.60", [0]), ("0.61", [1])])
def test_an_instalment_is_announced_unless_it_raises_the_principal(instalment, amounts):
    """The instalment of day 7 first pays the interest of 0.60."""
    dates = {"cycleAnchorDateOfPrincipalRedemption": day_text(TODAY + 7), "cycleOfPrincipalRedemption": "P2D"}
    world = serviced(short_bond(contractType="NAM", nextPrincipalRedemptionPayment=instalment, **dates))
    run_to(world, at(TODAY, 1))
    assert [each.terms.amount for each in drawn(world) if each.terms.kind is ActionKind.AMORTISATION] == amounts


@pytest.mark.parametrize(
    ("version", "rate", "amounts", "untold"),
    [(NEWEST_RULES, "10", [U64_MAX], ""), (NEWEST_RULES, "10.000001", [], STALLED), (4, "10.000001", [U64_MAX], "")],
)
def test_a_bond_waits_for_new_terms_if_a_coupon_exceeds_64_bits(version, rate, amounts, untold):
    """Its rate is fixed on day 2, for a year. At 1,000 %, the coupon is 2^64 - 1 cents. Version 4 clips it."""
    year = {"maturityDate": day_text(TODAY + 367), "cycleAnchorDateOfInterestPayment": day_text(TODAY + 367)}
    fixing = FLOATING | {"cycleAnchorDateOfRateReset": day_text(TODAY + 2)}
    terms = short_bond(**year, **fixing, notionalPrincipal="18446744073709551.615", nominalInterestRate="0")
    world = serviced(terms, rules_version=version)
    world.do(PublishValue(account("auditor"), "SHIBOR", TODAY + 2, rate), "auditor", at_ms=at(TODAY + 2))
    run_to(world, at(TODAY + 2, 2))
    coupons = [each.terms.amount for each in drawn(world) if each.terms.kind is ActionKind.INTEREST]
    assert (coupons, bond_row(world).untold) == (amounts, untold)


def test_a_great_coupon_is_stated_with_a_coarser_fraction_instead_of_being_clipped():
    """Ten times a third of the principal is a third of 2^64 cents."""
    dates = dict.fromkeys(("maturityDate", "cycleAnchorDateOfInterestPayment"), day_text(TODAY + 121))
    terms = {"notionalPrincipal": "18446744073709551.616", "nominalInterestRate": "10", "dayCountConvention": "A360"}
    world = serviced(short_bond(**dates, **terms))
    run_to(world, at(TODAY, 1))
    coupon = drawn(world)[0].terms
    assert (coupon.amount, coupon.per) == (2 * (U64_MAX // 3) + 1, 2_000)


def test_a_publisher_has_no_task_for_a_bond_that_has_been_called():
    world = serviced(short_bond(**FLOATING))
    fund(world, announced(world, **AT_PAR, record_day=TODAY + 7, payment_day=TODAY + 8), 20_000)
    world.wait_until(at(TODAY + 7, 23))
    run_to(world, at(TODAY + 7, 23, 1))
    assert len(tasks(world, "auditor")) == 1
    run_to(world, at(TODAY + 8, 2))
    assert (tasks(world, "auditor"), scheduled(world, DueKind.BOND)) == ([], [])


# Splits


def test_later_payments_follow_a_split_that_leaves_terms_for_a_fraction_of_a_unit():
    """After the split, 62 1/2 bonds are the loan of 100.00, and Alice has 62."""
    world = serviced()
    reorganise(world, split(1, 16))
    run_to(world, at(TODAY + 10))
    assert world.free("alice", CASH) - 50_000 == sum(each * 124 // 125 for each in (60, 20, 10_000))


@pytest.mark.parametrize(("new", "lapsed"), [(6, ""), (7, "the bond's terms would exceed 64 bits")])
def test_a_split_lapses_if_an_announced_coupon_would_exceed_64_bits(new, lapsed):
    """The coupon is a third of a cent for 10^18 bonds, and so is stated for three times as many."""
    terms = short_bond(notionalPrincipal="1", nominalInterestRate="0.2", dayCountConvention="A360")
    world = serviced(replace(terms, per=10**18))
    assert carry_out(world, announce(world, split(new))).lapsed == lapsed


@pytest.mark.parametrize(("per", "is_lapsed"), [(U64_MAX // 3, False), (U64_MAX // 3 + 1, True)])
def test_a_split_lapses_if_the_terms_of_a_bond_without_an_announced_payment_would_exceed_64_bits(per, is_lapsed):
    """The bond waits for a rate that is fixed on day 2."""
    fixing = FLOATING | {"cycleAnchorDateOfRateReset": day_text(TODAY + 2)}
    world = serviced(replace(short_bond(**fixing), per=per))
    assert (bool(carry_out(world, announce(world, split(3))).lapsed), drawn(world)) == (is_lapsed, [])


def test_a_partial_call_does_not_depend_on_the_size_of_a_bonds_terms():
    world = serviced(replace(short_bond(), per=U64_MAX))
    reorganise(world, terms_of(Kind.PARTIAL_CALL, outturn(CASH, "0.1"), asset=BOND, units=2))
    assert (world.free("alice", BOND), bond_row(world).terms.per) == (999, U64_MAX)


def test_a_bond_that_is_late_announces_nothing_while_it_is_being_split():
    world = serviced(due_per_block=1)
    terms = announce(world, split(2))
    carry_out(world, terms, Step.CONVERT_POSITIONS)
    world.wait_until(at(TODAY + 10))
    assert bond_row(world).announced == 1
    run_to(world, at(TODAY + 10, 1))
    assert [each.terms.record_day - TODAY for each in drawn(world)] == [6, 8, 8]
    assert (paid(world), world.free("alice", CASH)) == ([120, 40], 50_000 + 10_080)


def test_under_version_5_a_forecast_restates_only_the_payments_of_a_serviced_bond():
    world = serviced(rules_version=5)
    own = row_of(world, announced(world, record_day=TODAY + 2, payment_day=TODAY + 3))
    change = Change(world.books, split(2), 2_000)
    assert [after_split(world.place, change, each).terms.per for each in (*drawn(world), own)] == [2_000, 10]


# Outages


def test_under_version_5_a_payment_that_an_outage_delays_goes_to_the_holders_of_its_announcement():
    world = serviced(rules_version=5)
    run_to(world, at(TODAY + 1))
    world.wait_until(at(TODAY + 10))
    run_to(world, at(TODAY + 10, 1))
    assert [each.terms.record_day - TODAY for each in drawn(world)] == [6, 10, 10]


@pytest.mark.parametrize("is_down", [False, True], ids=["on time", "after an outage"])
def test_a_record_date_after_the_maturity_waits_for_the_redemption_which_withdraws_it(is_down):
    world = serviced()
    fund(world, late := announced(world, record_day=TODAY + 10, payment_day=TODAY + 11))
    run_to(world, at(TODAY + 8))
    if is_down:
        world.wait_until(at(TODAY + 12))
    run_to(world, at(TODAY + 12, 1))
    assert (row_of(world, late).status, world.free("alice", CASH)) == (ActionStatus.WITHDRAWN, 50_000 + 10_080)


@pytest.mark.parametrize(
    ("funding", "cash", "bonds"), [(29_990, 20_169, 1_000), (29_990, 20_170, 0), (40_000, 20_159, 1_000)]
)
def test_the_principal_leaves_what_a_coupon_lacks_whose_holders_are_still_being_recorded(funding, cash, bonds):
    """An extra coupon of 300.00 is due with the principal. After an outage, each block runs one task."""
    world = serviced(cash=funding + cash, due_per_block=1)
    fund(world, announced(world, record_day=TODAY + 8, payment_day=TODAY + 9), funding)
    run_to(world, at(TODAY + 8))
    world.wait_until(at(TODAY + 11))
    run_to(world, at(TODAY + 11, 0, 1))
    assert world.free("alice", BOND) == bonds
