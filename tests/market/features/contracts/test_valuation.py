"""Currencies of prices, fixings, corrections, and close-outs that bring a defaulter no gain."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.features.netting.cover import Prices
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.contracts import CorrectValue, ExerciseContract, PublishValue
from p2pledger.primitives.market.instruments import Describe, Nature
from p2pledger.primitives.market.repos import CloseOutRepos
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.responses.values import PublishedValues
from p2pledger.primitives.text.dates import day_text
from tests.client.programs import autocallable
from tests.market.features.contracts.contracts import (
    agreed,
    begun,
    emptied,
    forward,
    loan,
    option,
    pledge,
    publish,
    row_of,
)
from tests.market.features.contracts.defaults import repo_market
from tests.market.features.corporate_actions.bonds import tasks
from tests.market.features.corporate_actions.reorganising import announce, with_outturns
from tests.market.features.corporate_actions.servicing import announced, fund, told
from tests.market.features.netting import house
from tests.market.features.orders.stops import stopped
from tests.market.features.repo import repos
from tests.market.features.settlement import fails
from tests.market.interplay import owed_rights
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar

ALICE, BOB, DAVE, AUDITOR, SSE = map(account, ("alice", "bob", "dave", "auditor", "sse"))
USD, NAME, RATE = asset_id("USD@ICBC"), asset_text(BOND), "USD@ICBC/CNY@ICBC"
NO_PREMIUM = {"purchaseDate": None, "priceAtPurchaseDate": None}


def with_dollars(world):
    world.do(Define(USD, AssetKind.MONEY, 2, account("icbc"), "Dollars"), "icbc")
    return world


def describe(world, currency):
    world.do(
        Describe(account("csdc"), BOND, Nature.NATIVE, "DBFTFB", "", "B", currency, 0, 0, 0, "CN"), "csdc", "issuer"
    )


def price(world, money):
    published = Published(books=world.books, publishers=(AUDITOR, SSE), greatest_age=5)
    return Valuation(world.books, published, money, TODAY, rules_version=world.rules_version).price_or_par(BOND)


def debts(world):
    return {(row.debtor, row.asset): row.amount for _, row in world.books.rows(Obligation)}


# Currencies


@pytest.mark.parametrize(
    ("values", "cents"),
    [
        pytest.param([(NAME, "8", 0)], None, id="no rate"),
        pytest.param([(NAME, "8", 0), (RATE, "4", 0)], 200, id="inverted rate"),
        pytest.param([(NAME, "8", 0), ("CNY@CMBC/USD@PBOC", "0.25", 0)], 200, id="rate at other banks"),
        pytest.param([(NAME, "8", 0), (RATE, "4", 6)], None, id="stale rate"),
        pytest.param([(NAME, "8", 0), (RATE, "0", 0)], None, id="rate of zero"),
        pytest.param([(NAME, "8", 0), ("CNY@ICBC", "1", 0)], None, id="a rate names both monies"),
        pytest.param([(f"{NAME}/EUR@ICBC", "2", 0), ("EUR@ICBC/USD@ICBC", "1.5", 0)], 300, id="third currency"),
        pytest.param([(f"{NAME}/USD@CMBC", "3", 0)], 300, id="same currency at another bank"),
        pytest.param([(NAME, "8", 0), (RATE, "4", 0), (f"{NAME}/USD@ICBC", "3", 0)], 300, id="direct wins"),
        pytest.param([(NAME, "8", 0), (RATE, "4", 0), (f"{NAME}/USD@ICBC", "3", 1)], 200, id="newest wins"),
    ],
)
def test_a_yuan_bond_in_dollars(values, cents):
    describe(world := with_dollars(founded()), "CNY")
    world.do([PublishValue(AUDITOR, name, TODAY - age, value) for name, value, age in values], "auditor")
    assert price(world, USD) == cents


def test_a_price_keeps_its_currency_when_the_ledger_or_the_description_gets_another():
    publish(world := founded(), TODAY - 1, "7", name=NAME)
    publish(with_dollars(world), TODAY, "8", name=NAME)
    describe(world, "USD")
    assert (price(world, CASH), price(world, USD)) == (800, None)


def test_a_price_of_version_6_counts_while_it_is_unambiguous():
    publish(world := founded(rules_version=6), TODAY, "8", name=NAME)
    world.rules_version = 7
    assert price(world, CASH) == 800
    assert price(with_dollars(world), CASH) is None
    describe(world, "CNY")
    assert (price(world, CASH), price(world, USD)) == (800, None)


def test_a_repo_of_version_6_with_an_ambiguous_price_completes():
    world = with_dollars(repo_market(rules_version=6))
    repo = repos.started(world)
    world.rules_version = 7
    repos.until(world, 1)
    assert not tasks(world, "auditor")
    repos.until(world, 3)
    assert repos.line(world, repo).status == "ended"


@pytest.mark.parametrize(("agreed_under", "paid"), [(6, 100), (7, 5_200)])
def test_a_new_option_converts_its_underlying(agreed_under, paid):
    describe(world := with_dollars(founded(rules_version=agreed_under)), "USD")
    underlying = [{"object": {"marketObjectCode": NAME}, "referenceType": "MOC", "referenceRole": "UDL"}]
    begun(world, agreed(publishers=("auditor",), age=30, **option(contractStructure=underlying, **NO_PREMIUM)))
    world.do([PublishValue(AUDITOR, NAME, TODAY, "51"), PublishValue(AUDITOR, RATE, TODAY, "2")], "auditor")
    world.rules_version = 7
    world.pass_days(31)
    assert world.free("alice", CASH) - 50_000 == paid


def test_a_penalty_converts_its_reference_price():
    world = fails.market()
    values = {f"{asset_text(SHARE)}/USD@ICBC": "10", RATE: "7"}
    world.do([PublishValue(SSE, name, TODAY + 1, value) for name, value in values.items()], "sse")
    fails.sold(world)
    fails.run(world, at(TODAY + 1, 17))
    assert [amount for _, _, amount, _ in fails.charges(world)] == [5_000, 7_000]


# Fixings and corrections


def value(number, days=1, by=AUDITOR):
    return PublishValue(by, "ACME", TODAY + days, number)


def correction(number):
    return CorrectValue(AUDITOR, "ACME", TODAY + 1, number, "typo")


def with_option(**terms):
    """A call at 50.00 is fixed tomorrow at 14:00."""
    world = founded()
    world.do(calendar(), "operator")
    call = option(maturityDate=day_text(TODAY + 1), calendar="TARGET", **NO_PREMIUM) | terms
    return world, begun(world, agreed(publishers=("auditor", "sse"), age=5, **call))


@pytest.mark.quick_cases("the day's price comes late-True")
@pytest.mark.parametrize("is_delayed", [False, True])
@pytest.mark.parametrize(
    "sent",
    [
        pytest.param({(9, 0): value("60", 0), (15, 0): value("51")}, id="the day's price comes late"),
        pytest.param({(9, 0): value("51", by=SSE), (15, 0): value("60")}, id="the first publisher comes late"),
        pytest.param({(9, 0): value("51"), (14, 0): correction("60")}, id="the correction comes late"),
        pytest.param({(15, 10): value("510"), (15, 20): correction("51"), (16, 10): correction("60")}, id="a retry"),
    ],
)
def test_a_fixing_is_the_same_whenever_its_task_runs(sent, is_delayed):
    world, _ = with_option()
    if is_delayed:
        stopped(world, at(TODAY + 2, 10))
    for time, operation in sent.items():
        world.pass_days((at(TODAY + 1, *time) - 1_000 - world.now_ms) / 86_400_000)
        world.do(operation, "sse" if operation.by == SSE else "auditor", at_ms=at(TODAY + 1, *time))
    world.pass_days(3)
    assert world.free("alice", CASH) - 50_000 == 100


@pytest.mark.parametrize("is_delayed", [False, True])
def test_lapsed_rights_are_fixed_at_their_deadline(is_delayed):
    owed_rights.debt(world := with_outturns(founded()))
    owed_rights.closing_price(with_dollars(world), "0.5")
    announce(world, owed_rights.LAPSE, 0)
    before = owed_rights.cash(world)
    if is_delayed:
        stopped(world, at(TODAY + 2, 10))
    world.pass_days(1)
    world.do(CorrectValue(account("csdc"), asset_text(SHARE), TODAY, "2", "typo"), "csdc")
    world.pass_days(3)
    assert owed_rights.gains(world, before) == {"alice": -5_000, "bob": 5_000}


def test_netting_converts_cover_and_keeps_the_price_of_a_declared_default():
    world, name = house.capped(), f"{asset_text(SHARE)}/USD@ICBC"
    [(_, market)], declared_ms = world.books.rows(MarketRow), at(TODAY + 1, 9)
    values = [PublishValue(AUDITOR, name, TODAY + 1, "1"), PublishValue(AUDITOR, RATE, TODAY + 1, "7")]
    world.do(values, "auditor", at_ms=declared_ms)
    world.do(CorrectValue(AUDITOR, RATE, TODAY + 1, "8", "typo"), "auditor")
    assert Prices(world.books, market, declared_ms).newest(SHARE) == 700
    assert Prices(world.books, market, world.now_ms).cover_value(BOB) == 1_000 + 100 * 640


def test_an_exercise_in_the_evening_cannot_have_the_price_of_noon():
    world, identifier = with_option(optionExerciseType="A", maturityDate=day_text(TODAY + 9))
    world.do(value("60", 0), "auditor")
    world.do([value("51"), ExerciseContract(identifier, ALICE)], "auditor", "alice", at_ms=at(TODAY + 1, 18))
    world.pass_days(1)
    assert world.free("alice", CASH) - 50_000 == 100


def test_corrections_are_visible_and_limited():
    world = founded()
    world.refuse("bad_contract", correction("51"), "auditor", rule="no value of that name was published for that day")
    world.do([value("510"), value("50", 0)], "auditor")
    world.refuse("bad_contract", correction("510"), "auditor", rule="that is the published value")
    assert world.judged(correction("51.0"), "auditor")[0] == "bad_contract"
    assert world.judged(correction("51"), "alice")[0] != "ok"
    world.do([correction(str(number)) for number in range(8)], "auditor")
    world.refuse("bad_contract", correction("51"), "auditor", rule="a value takes at most 8 corrections")
    newest, older = told(world, PublishedValues, "published_values", AUDITOR, "ACME", b"").lines
    assert (newest.value, newest.published_ms > older.published_ms, older.superseded) == ("7", True, ())
    assert [(each.value, each.reason) for each in newest.superseded[:2]] == [("510", "typo"), ("0", "typo")]


def test_a_correction_ends_a_margin_call():
    world = repo_market()
    repos.started(world, units=1_000)
    repos.publish(world, 1, "0.001")
    repos.until(world, 1)
    assert repos.agreement(world).called == 900
    world.do(CorrectValue(AUDITOR, NAME, TODAY + 1, "0.01", "typo"), "auditor")
    repos.until(world, 1, 15)
    assert repos.agreement(world).called == 0


@pytest.mark.slow
def test_a_note_observes_the_corrected_price_and_takes_no_correction_for_a_split():
    world = founded()
    world.do(Issue(CASH, account("broker"), 100_000), "icbc")
    note = autocallable.note(world, days=(3,))
    world.pass_days(3)
    autocallable.publish(world, "450")
    note.call("alice", "wake")
    world.do(CorrectValue(SSE, autocallable.UNDERLYING, TODAY + 3, "45", "typo"), "sse")
    world.pass_days(2)
    assert note.gains["broker"] == 5_000


@pytest.mark.unrecorded
def test_a_note_on_a_pair_observes_its_correction(monkeypatch):
    monkeypatch.setattr(autocallable, "UNDERLYING", f"{asset_text(SHARE)}/CNY@ICBC")
    test_a_note_observes_the_corrected_price_and_takes_no_correction_for_a_split()


# Defaults


def given(terms):
    return {name: each for name, each in terms.items() if each is not None}


def composed(kind, role, parts, **terms):
    structure = [{"object": given(each), "referenceType": "CNT", "referenceRole": name} for name, each in parts.items()]
    common = {name: LEG[name] for name in ("statusDate", "currency")} | {"gracePeriod": "P0D"}
    return {"contractType": kind, "contractRole": role, "contractStructure": structure, **common, **terms}


LEG = loan(
    maturityDate=day_text(TODAY + 5), cycleAnchorDateOfInterestPayment=day_text(TODAY + 2), gracePeriod=None,
    cycleOfInterestPayment="P1D", dayCountConvention="A360", nominalInterestRate="3.6",
)  # fmt: skip
RESETS = {
    "cycleAnchorDateOfRateReset": day_text(TODAY + 3),
    "cycleOfRateReset": "P1D",
    "marketObjectCodeOfRateReset": "RATE",
}
SOLD = {"purchaseDate": day_text(TODAY + 2), "priceAtPurchaseDate": "1", "gracePeriod": "P0D"}
SWAP = {"contractType": "SWPPV", "contractRole": "RFL", "nominalInterestRate2": "1.8", "gracePeriod": "P0D"}
LOSING = {
    "SWPPV": LEG | RESETS | SWAP,
    "SWAPS": composed("SWAPS", "RFL", {"FIL": LEG, "SEL": LEG | RESETS | {"nominalInterestRate": "1.8"}}),
    "CAPFL": composed("CAPFL", "BUY", {"UDL": LEG | RESETS}, lifeCap="0.36"),
    "FUTUR": option(
        contractType="FUTUR", contractRole="SEL", futuresPrice="60", optionType=None, optionStrike1=None, **SOLD
    ),
    "OPTNS": option(maturityDate=day_text(TODAY + 2), **NO_PREMIUM),
    "FXOUT": forward(contractRole="RPL", **SOLD),
}


@pytest.mark.quick_cases("FXOUT")
@pytest.mark.parametrize("kind", LOSING)
def test_a_default_costs_as_much_as_performing(kind):
    """The contracts are agreed under version 6. Bob loses on each, and prices stay as they are."""

    def gain_of_alice(defaults):
        world = founded(rules_version=6)
        identifier = begun(world, agreed(publishers=("auditor",), age=40, **LOSING[kind]))
        values = {"ACME": "55", "RATE": "0.72", NAME: "4"}
        world.do([PublishValue(AUDITOR, name, TODAY, each) for name, each in values.items()], "auditor")
        world.rules_version = 7
        if defaults:
            emptied(world, "bob")
        world.pass_days(31)
        assert row_of(world, identifier).status.name == ("DEFAULTED" if defaults else "ENDED")
        bonds = world.free("alice", BOND) - 1_000
        return world.free("alice", CASH) - 50_000 + 400 * bonds + debts(world).get((BOB, CASH), 0)

    assert gain_of_alice(True) == gain_of_alice(False) > 0


def test_a_close_out_waits_for_the_rate_of_the_remaining_payments():
    world = founded()
    identifier = begun(world, agreed(publishers=("auditor",), **LOSING["SWPPV"]))
    pledge(world, identifier, "bob", BOND, 10)
    emptied(world, "bob")
    fails.run(world, at(TODAY + 2, 3))
    assert f"RATE of {day_text(TODAY + 2)}" in tasks(world, "auditor")[0]
    assert world.free("bob", BOND) == 990
    publish(world, TODAY + 2, "0", name="RATE")
    world.pass_days(1)
    assert debts(world)[BOB, CASH] == 50 + 50 + 100 + 100


def test_an_unpriced_forward_stays_owed_and_the_defaulter_performs_first():
    world = founded()
    pledge(world, begun(world, agreed(**forward(gracePeriod="P0D"))), "alice", CASH, 5_000)
    world.do(Transfer(BOB, DAVE, BOND, 1_000), "bob")
    world.pass_days(9)
    assert (debts(world), world.free("alice", CASH)) == ({(BOB, BOND): 20, (ALICE, CASH): 9_950}, 50_000)
    world.do(Transfer(DAVE, BOB, BOND, 1_000), "dave")
    world.pass_days(2)
    assert (debts(world), world.free("alice", CASH), world.free("alice", BOND)) == ({}, 40_050, 1_020)


def test_the_loser_of_a_forward_owes_its_loss_even_if_both_sides_fail():
    world = founded()
    begun(world, agreed(publishers=("auditor",), age=9, **forward(gracePeriod="P0D")))
    publish(world, TODAY, "6", name=NAME)
    world.do(Transfer(BOB, DAVE, BOND, 1_000), "bob")
    emptied(world, "alice")
    world.pass_days(9)
    assert world.free("alice", CASH) == 2_050


def test_unpaid_income_in_another_currency_is_netted_in_a_repo_close_out():
    world = with_dollars(repo_market())
    world.do([Issue(USD, account("issuer"), 40_000), PublishValue(AUDITOR, RATE, TODAY, "7")], "icbc", "auditor")
    world.do(replace(repos.TERMS, eligible=repos.ELIGIBLE, threshold=10**9), *repos.BOTH)
    repos.started(world, end_day=TODAY + 14)
    repos.spend(world, "bob", BOND)
    fund(world, announced(world, money=USD))
    repos.until(world, 4)
    repos.publish(world, 4, "0.01")
    world.do(CloseOutRepos(ALICE, BOB, CASH), "alice")
    repos.until(world, 5)
    assert world.free("alice", CASH) - 50_000 == 100 + 7 * 1_500, "her bonds, and their income"
