"""The ledger applies each term of a contract or serviced bond, or refuses it by name."""

import pytest

from p2pledger.market.contracts.applicability import APPLIED
from p2pledger.market.features.contracts.rules import _TYPES
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.responses.views import Actions
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import (
    agreed,
    begun,
    changes,
    everything,
    forward,
    loan,
    option,
    publish,
    run,
)
from tests.market.features.corporate_actions.bonds import SEPTEMBER, bond, live, paid, tasks
from tests.market.features.corporate_actions.servicing import gains, market, money_of, told
from tests.market.market_world import BOND, account, founded
from tests.market.trading import TODAY, calendar

AMORTISING = {"contractType": "LAM", "maturityDate": "2028-03-03", "cycleOfPrincipalRedemption": "P6M"}
LISTED = {
    "contractType": "LAX",
    "maturityDate": "2028-03-03",
    "arrayCycleAnchorDateOfPrincipalRedemption": ["2027-03-03"],
    "arrayNextPrincipalRedemptionPayment": ["40"],
    "arrayIncreaseDecrease": ["DEC"],
}


def test_terms_of_late_payment_apply_to_exactly_the_types_that_the_ledger_executes():
    assert {type_ for type_, names in APPLIED.items() if "gracePeriod" in names} == _TYPES


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        (loan(quantity="10"), "quantity does not apply to PAM"),
        (loan(priceAtPurchaseDate="10"), "priceAtPurchaseDate has no effect without purchaseDate"),
        (loan(prepaymentEffect="M"), "prepaymentEffect: the ledger takes no prepayments"),
        (loan(notionalPrincipal="2e17"), "a payment is above 2^64 - 1 smallest units"),
        (loan(notionalPrincipal="1.84e17"), "a payment is above 2^64 - 1 smallest units"),  # with its last coupon
        (forward(notionalPrincipal=str(2**64)), "a payment is above 2^64 - 1 smallest units"),
    ],
)
def test_terms_that_version_4_ignores_or_clips_are_refused(terms, rule):
    founded().refuse("bad_contract", agreed(**terms), "alice", "bob", rule=rule)
    founded(rules_version=4).do(agreed(**terms), "alice", "bob")


def test_the_largest_amount_is_accepted_and_a_new_day_count_needs_version_5():
    founded().do(agreed(**forward(notionalPrincipal=str(2**64 - 1))), "alice", "bob")
    founded().do(agreed(**loan(dayCountConvention="30/360")), "alice", "bob")
    founded(rules_version=4).refuse("bad_contract", agreed(**loan(dayCountConvention="30/360")), "alice", "bob")


def test_a_ledger_calendar_shifts_no_accrual_date_under_30_360():
    world = founded()
    world.do(calendar(), "operator")
    terms = loan(dayCountConvention="30U360", calendar="TARGET", businessDayConvention="SCF")
    assert world.refuse("bad_contract", agreed(**terms), "alice", "bob").startswith("businessDayConvention")
    world.do(agreed(**terms | {"businessDayConvention": "CSF"}), "alice", "bob")
    world.do(agreed(**terms | {"calendar": "MF"}), "alice", "bob")


@pytest.mark.parametrize(("version", "units"), [(4, 1), (5, 10)])
def test_an_option_pays_for_its_quantity_unless_it_was_agreed_before_the_upgrade(version, units):
    world = founded(rules_version=version)
    identifier = begun(world, agreed(publishers=("auditor",), **option(quantity="10")))
    world.rules_version = 5
    publish(world, TODAY + 30, "53")
    before = everything(world)
    run(world, identifier)
    assert changes(world, before)["alice", "cash"] == units * (300 - 120)


def test_a_rate_is_taken_from_its_fixing_date():
    world = founded()
    floating = {"cycleAnchorDateOfRateReset": "2026-09-03", "marketObjectCodeOfRateReset": "SHIBOR"}
    terms = loan(maturityDate="2027-03-03", fixingPeriod="P2D", **floating)
    before = everything(world)
    identifier = begun(world, agreed(publishers=("auditor",), **terms))
    for day, value in ((SEPTEMBER - 2, "0.05"), (SEPTEMBER, "0.09")):
        world.do(PublishValue(account("auditor"), "SHIBOR", day, value), "auditor")
    run(world, identifier)
    assert changes(world, before)["alice", "cash"] == 150 + 250


def instalments(world):
    lines = told(world, Actions, "actions", BOND).lines
    return [line.paid for line in reversed(lines) if line.kind in ("amortisation", "redemption")]


def test_an_amortising_bond_repays_the_holders_of_each_record_date():
    world = market()
    before = money_of(world)
    world.do(bond(**AMORTISING), "issuer", "csdc")
    live(world, SEPTEMBER + 1)
    assert (gains(world, before), world.free("alice", BOND)) == ({"alice": 2_650, "bob": 2_650}, 1_000)
    world.do(Transfer(account("alice"), account("carol"), BOND, 1_000), "alice")
    live(world)
    assert (instalments(world), paid(world)) == ([5_000] * 4, [300, 224, 150, 74])
    assert gains(world, before) == {"alice": 2_650, "bob": 10_374, "carol": 7_724}
    assert world.free("bob", BOND) == 0


def test_a_sinking_fund_follows_its_list():
    world = market()
    world.do(bond(**LISTED), "issuer", "csdc")
    live(world)
    assert (instalments(world), paid(world)) == ([8_000, 12_000], [300, 300, 180, 180])


def test_interest_above_the_instalment_joins_the_principal():
    world = market()
    terms = {"contractType": "NAM", "maturityDate": "2027-03-03", "nextPrincipalRedemptionPayment": "1"}
    world.do(bond(**AMORTISING | terms | {"nominalInterestRate": "0.2"}), "issuer", "csdc")
    live(world)
    assert (paid(world), instalments(world)) == ([200, 2_180], [21_800])


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        (LISTED | {"arrayIncreaseDecrease": ["INC"]}, "arrayIncreaseDecrease: holders of a bond pay nothing in"),
        ({"delinquencyRate": "0.1"}, "a bond has no delinquencyRate"),
        ({"notionalPrincipal": "2e17"}, "a payment is above 2^64 - 1 smallest units"),
    ],
)
def test_a_bond_is_refused_by_name(terms, rule):
    market().refuse("bad_contract", bond(**terms), "issuer", "csdc", rule=rule)


def test_a_coupon_that_outgrows_the_ledger_waits_for_new_terms():
    world = market()
    indexed = {
        "scalingEffect": "I00",
        "marketObjectCodeOfScalingIndex": "CPI",
        "scalingIndexAtContractDealDate": "1",
        "cycleAnchorDateOfScalingIndex": day_text(TODAY + 2),
    }
    world.do(bond(**indexed), "issuer", "csdc")
    world.do(PublishValue(account("auditor"), "CPI", TODAY + 2, "9" * 20), "auditor")
    live(world, TODAY + 4)
    [task] = tasks(world, "issuer")
    assert "needs new terms" in task
    assert told(world, Actions, "actions", BOND).lines == ()
    world.do(bond(), "issuer", "csdc")
    live(world, SEPTEMBER + 1)
    assert (paid(world), tasks(world, "issuer")) == ([300], [])
