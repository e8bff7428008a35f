"""Contracts on the ledger: they pay by themselves, and who does not pay loses what he has pledged, and nobody else."""

from __future__ import annotations

import json
import random
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.snapshot import export_chunks, import_chunks
from p2pledger.market.conditions.custody import beneficiaries_of
from p2pledger.market.contracts.applicability import APPLIED
from p2pledger.market.contracts.examples import example_of
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.types import FAMILIES
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import (
    AgreeContract,
    EndContract,
    ExerciseContract,
    PublishValue,
    ReleaseCollateral,
    SecureContract,
)
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, IssueClaim, RegisterAccount, Tier, TrustIssuer
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import Contracts, Tasks, UnitsLine
from p2pledger.primitives.text.dates import day_text, time_text
from tests.market.authority import by_authority
from tests.market.features.contracts.contracts import (
    MONEY,
    TOMORROW,
    agreed,
    begun,
    changes,
    emptied,
    everything,
    forward,
    loan,
    option,
    pledge,
    publish,
    row_of,
    run,
    told,
)
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account, founded, opened
from tests.market.trading import TODAY, at, calendar, salt


def test_a_loan_runs_from_signature_to_end_while_both_sleep() -> None:
    world = founded()
    before = everything(world)
    identifier = begun(world, agreed(**loan()))
    assert changes(world, before) == {}, "nothing is lent before its day"
    run(world, identifier, at(TODAY + 1, 1))
    assert changes(world, before) == {("alice", "cash"): -10_000, ("bob", "cash"): 10_000}
    run(world, identifier, at(TODAY + 200))
    assert changes(world, before) == {("alice", "cash"): -9_850, ("bob", "cash"): 9_850}
    row = run(world, identifier)
    assert row.status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 1_500, ("bob", "cash"): -1_500}


def test_what_is_below_the_smallest_unit_waits_for_the_next_payment() -> None:
    """0.08 at 3 % is 0.0012 each half-year: nearer to 0.00 after four of them, and to 0.01 after five."""
    world = founded()
    before = everything(world)
    identifier = begun(world, agreed(**loan(notionalPrincipal="0.08")))
    run(world, identifier, at(TODAY + 2 * 365 + 10))
    assert changes(world, before) == {("alice", "cash"): -8, ("bob", "cash"): 8}
    run(world, identifier, at(TODAY + 2 * 365 + 200))
    assert changes(world, before) == {("alice", "cash"): -7, ("bob", "cash"): 7}
    run(world, identifier)
    assert changes(world, before) == {("alice", "cash"): 1, ("bob", "cash"): -1}


def test_a_swap_pays_differences_by_published_rates() -> None:
    """3 % against what SHIBOR was when the half-year began, on 10,000.00."""
    world = founded()
    before = everything(world)
    swap = {
        **loan(contractType="SWPPV", contractRole="RFL", notionalPrincipal="10000", maturityDate="2027-03-03"),
        "nominalInterestRate2": "0.02",
        "deliverySettlement": "S",
        "cycleAnchorDateOfRateReset": "2026-09-03",
        "cycleOfRateReset": "P6M",
        "marketObjectCodeOfRateReset": "SHIBOR",
    }
    world.refuse("bad_contract", agreed(**swap), "alice", "bob", rule="it names no publisher of SHIBOR")
    identifier = begun(world, agreed(publishers=("auditor", "regulator"), age=2, **swap))
    row = run(world, identifier, at(TODAY + 185))
    assert row.status is ContractStatus.UNTOLD, "nobody has told the rate of 3 September"
    assert changes(world, before) == {}
    september = (at(0) + row.next_ms) // DAY_MS
    told = {"name": "SHIBOR", "value": "0.05"}
    world.do(PublishValue(account("carol"), day=september, **told), "carol")
    world.do(PublishValue(account("regulator"), day=september - 1, **told), "regulator")
    assert run(world, identifier, world.now_ms + 7_200_000).status is ContractStatus.UNTOLD, (
        "a stranger, and an old one"
    )
    world.do(PublishValue(account("regulator"), day=september, **told), "regulator")
    assert run(world, identifier, world.now_ms + 7_200_000).status is ContractStatus.RUNNING
    assert changes(world, before) == {("alice", "cash"): 5_000, ("bob", "cash"): -5_000}
    run(world, identifier)
    assert changes(world, before) == {("alice", "cash"): -5_000, ("bob", "cash"): 5_000}


def test_an_option_is_exercised_by_itself_if_that_pays() -> None:
    world = founded()
    before = everything(world)
    identifier = begun(world, agreed(publishers=("auditor",), **option()))
    run(world, identifier, at(TODAY + 2))
    assert changes(world, before) == {("alice", "cash"): -120, ("bob", "cash"): 120}
    publish(world, TODAY + 30, "57.25")
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 605, ("bob", "cash"): -605}


def test_whoever_bought_an_option_may_use_it_earlier_and_once() -> None:
    world = founded()
    european = begun(world, agreed(publishers=("auditor",), **option()))
    identifier = begun(world, agreed(publishers=("auditor",), **option(optionExerciseType="A")))
    run(world, identifier, at(TODAY + 2))
    before = everything(world)
    world.wait_until(at(TODAY + 10, 12))
    publish(world, TODAY + 10, "53")
    world.refuse("bad_contract", ExerciseContract(european, account("alice")), "alice")
    world.refuse("not_permitted", ExerciseContract(identifier, account("bob")), "bob")
    world.do(ExerciseContract(identifier, account("alice")), "alice")
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 300, ("bob", "cash"): -300}
    world.refuse("contract_ended", ExerciseContract(identifier, account("alice")), "alice")


def test_a_forward_exchanges_bonds_for_money_whole_or_not_at_all() -> None:
    world = founded()
    identifier = begun(world, agreed("bob", "alice", **forward()))
    world.do(Transfer(account("alice"), account("carol"), BOND, 990), "alice")
    before = everything(world)
    assert run(world, identifier, at(TODAY + 8)).status is ContractStatus.LATE
    assert changes(world, before) == {}, "the money does not go without the bonds"
    world.do(Transfer(account("carol"), account("alice"), BOND, 10), "carol")
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {
        ("alice", "cash"): 9_950,
        ("alice", "bond"): -10,
        ("bob", "cash"): -9_950,
        ("bob", "bond"): 20,
        ("carol", "bond"): -10,
    }


@pytest.mark.slow
def test_who_does_not_pay_loses_what_he_has_pledged_up_to_what_he_owes() -> None:
    """Bob owes 100.00 and interest of 1.50 when he defaults; he has pledged 300.00 and bonds."""
    world = founded()
    identifier = begun(world, agreed(**loan()))
    other = begun(world, agreed("carol", "bob", **loan(notionalPrincipal="10", nominalInterestRate="0")))
    run(world, identifier, at(TODAY + 1))
    run(world, other, at(TODAY + 1))
    pledge(world, identifier, "bob", CASH, 30_000)
    pledge(world, identifier, "bob", BOND, 500)
    pledge(world, identifier, "alice", SHARE, 7)
    pledge(world, other, "bob", BOND, 100)
    emptied(world, "bob")
    before = everything(world)
    run(world, identifier, at(TODAY + 186))
    assert row_of(world, identifier).status is ContractStatus.LATE
    assert changes(world, before) == {}
    run(world, identifier, at(TODAY + 189))
    assert row_of(world, identifier).status is ContractStatus.RUNNING, "after three days of grace his collateral pays"
    assert changes(world, before) == {("alice", "cash"): 150, ("bob", "cash"): -150}
    world.do(ReleaseCollateral(identifier, account("alice"), CASH, 29_800), "alice")
    emptied(world, "bob")
    before = everything(world)
    run(world, identifier, at(TODAY + 500))
    row = row_of(world, identifier)
    assert row.status is ContractStatus.DEFAULTED
    assert changes(world, before) == {
        ("alice", "cash"): 50,
        ("alice", "bond"): 500,
        ("bob", "cash"): -50,
        ("bob", "bond"): -500,
    }
    assert world.holding("alice", SHARE).locked == 0
    assert amount_in(world.books, BOND, account("bob"), Spot(Bucket.PLEDGED, other)) == 100


def test_money_that_covers_a_default_leaves_securities_alone() -> None:
    world = founded()
    identifier = begun(world, agreed(**loan(gracePeriod="P0D", notionalPrincipal="100", nominalInterestRate="0")))
    run(world, identifier, at(TODAY + 1))
    pledge(world, identifier, "bob", BOND, 500)
    emptied(world, "bob")
    world.do(Issue(CASH, account("bob"), 20_000), "icbc")
    pledge(world, identifier, "bob", CASH, 20_000)
    before = everything(world)
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 10_000, ("bob", "cash"): -10_000}
    assert (world.holding("bob", BOND).locked, world.holding("bob", CASH).locked) == (0, 0)


@pytest.mark.slow
def test_who_defaults_on_a_loan_that_is_paid_in_other_money_owes_it_in_that() -> None:
    """100 USD, which nobody has here, at 0.5: 50.00, and interest of 0.75."""
    world = founded()
    terms = loan(currency="USD", settlementCurrency=MONEY)
    identifier = begun(world, agreed(publishers=("auditor",), age=1_000, **terms))
    for day in TODAY + 1, TODAY + 185:
        publish(world, day, "0.5", name=f"USD/{MONEY}")
    run(world, identifier, at(TODAY + 1, 1))
    pledge(world, identifier, "bob", BOND, 500)
    emptied(world, "bob")
    world.do(Issue(CASH, account("bob"), 70), "icbc")
    pledge(world, identifier, "bob", CASH, 70)
    before = everything(world)
    assert run(world, identifier).status is ContractStatus.DEFAULTED
    assert changes(world, before) == {
        ("alice", "cash"): 70,
        ("alice", "bond"): 500,
        ("bob", "cash"): -70,
        ("bob", "bond"): -500,
    }


@pytest.mark.slow
def test_a_lender_who_does_not_lend_keeps_what_he_has_pledged() -> None:
    """The borrower will not have to pay back what he never got."""
    world = founded()
    identifier = begun(world, agreed(**loan()))
    pledge(world, identifier, "alice", SHARE, 7)
    pledge(world, identifier, "alice", CASH, 5_000)
    emptied(world, "alice")
    before = everything(world)
    assert run(world, identifier).status is ContractStatus.DEFAULTED
    assert changes(world, before) == {}
    assert (world.holding("alice", SHARE).locked, world.holding("alice", CASH).locked) == (0, 0)


@pytest.mark.slow
def test_nobody_gets_what_he_may_not_hold_and_nobody_loses_by_that() -> None:
    world = founded()
    identifier = begun(world, agreed("bob", "alice", **forward()))
    pledge(world, identifier, "alice", SHARE, 7)
    world.do(SetHolderRules(account("csdc"), BOND, ("qualified",)), "csdc")
    world.refuse("ineligible", SecureContract(identifier, account("alice"), BOND, 1), "alice")
    before = everything(world)
    assert run(world, identifier, at(TODAY + 20)).status is ContractStatus.LATE
    assert changes(world, before) == {}
    world.do(TrustIssuer(account("regulator"), "qualified", account("broker"), True), "regulator")
    world.do(IssueClaim(account("broker"), account("bob"), "qualified", "", 0), "broker")
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before)["bob", "bond"] == 20


@pytest.mark.slow
def test_a_house_does_not_pay_with_what_its_customers_have_in_its_account() -> None:
    world = founded()
    world.open("alice", "pool")
    pool = opened("alice", "pool")
    entry = RegisterAccount(pool, account("broker"), account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do(entry, "broker", "pool", "csdc")
    world.do(Transfer(account("alice"), pool, BOND, 500), "alice")
    world.do(Allocate(pool, b"", account("carol"), BOND, 490), "broker")
    contract = replace(agreed("bob", "alice", **forward()), other=pool)
    world.do(contract, "bob", "pool")
    assert run(world, contract.id, at(TODAY + 8)).status is ContractStatus.LATE
    assert run(world, contract.id).status is ContractStatus.DEFAULTED
    assert dict(beneficiaries_of(world.books, pool, BOND)) == {account("carol"): 490}


@pytest.mark.parametrize("period", ["gracePeriod", "delinquencyPeriod"])
def test_patience_beyond_all_calendars_stops_nobody(period: str) -> None:
    world = founded()
    identifier = begun(world, agreed(**loan(**{period: "P9999M"})))
    assert run(world, identifier).status is ContractStatus.ENDED


@pytest.mark.slow
def test_after_the_grace_a_late_payment_costs_more() -> None:
    """1.50 that comes ten days after the grace, at 36.5 % a year: 1 % more, which is 0.015."""
    world = founded()
    identifier = begun(
        world, agreed(**loan(notionalPrincipal="1000", delinquencyPeriod="P30D", delinquencyRate="0.365"))
    )
    world.do(Issue(CASH, account("alice"), 100_000), "icbc")
    run(world, identifier, at(TODAY + 1))
    emptied(world, "bob")
    run(world, identifier, at(TODAY + 185 + 3 + 9, 23))
    before = everything(world)
    world.do(Transfer(account("dave"), account("bob"), CASH, 2_000), "dave")
    assert run(world, identifier, at(TODAY + 185 + 3 + 10, 2)).status is ContractStatus.RUNNING
    assert changes(world, before) == {("alice", "cash"): 1_515, ("bob", "cash"): 485, ("dave", "cash"): -2_000}


@pytest.mark.slow
def test_the_task_of_a_late_payer_names_the_time_of_its_default() -> None:
    world = founded()
    identifier = begun(world, agreed(**loan(delinquencyPeriod="P2D")))
    run(world, identifier, at(TODAY + 1))
    emptied(world, "bob")
    run(world, identifier, at(TODAY + 186))
    [task] = told(world, Tasks, "tasks", account("bob")).lines
    deadline_ms = at(TODAY + 185 + 3 + 2, 0)
    assert task.sentence.endswith(f"; the deadline of bob is {time_text(deadline_ms)}")
    assert run(world, identifier, deadline_ms - 1).status is ContractStatus.LATE
    assert run(world, identifier, deadline_ms + 3_600_000).status is ContractStatus.DEFAULTED


def test_neither_side_can_pay_and_nobody_loses_anything() -> None:
    world = founded()
    identifier = begun(world, agreed("bob", "alice", **forward(notionalPrincipal="2000", notionalPrincipal2="9000")))
    pledge(world, identifier, "alice", SHARE, 10)
    before = everything(world)
    assert run(world, identifier).status is ContractStatus.DISSOLVED
    assert changes(world, before) == {}
    assert world.holding("alice", SHARE).locked == 0


@pytest.mark.parametrize("power", [Power.FREEZE, Power.CLAWBACK])
def test_an_order_reaches_collateral_when_it_is_free_again(power: Power) -> None:
    world = founded()
    identifier = begun(world, agreed(**loan()))
    pledge(world, identifier, "bob", BOND, 400)
    target = {"target": account("csdc")} if power is Power.CLAWBACK else {}
    terms = {"account": account("bob"), "asset": BOND, "quantity": 1_000} if target else {"account": account("bob")}
    world.do(by_authority(power=power, catches_later=True, **terms, **target), "regulator", "court")
    assert amount_in(world.books, BOND, account("bob"), Spot(Bucket.PLEDGED, identifier)) == 400
    world.do(EndContract(identifier), "alice", "bob")
    if power is Power.CLAWBACK:
        assert (world.free("csdc", BOND), world.holding("bob", BOND).total) == (1_000, 0)
    else:
        world.refuse("order_stops", Transfer(account("bob"), account("alice"), BOND, 1), "bob")


@pytest.mark.slow
def test_a_silent_publisher_takes_no_time_from_who_has_to_pay() -> None:
    world = founded()
    identifier = begun(world, agreed(publishers=("auditor",), age=30, **option(gracePeriod="P3D")))
    run(world, identifier, at(TODAY + 2))
    pledge(world, identifier, "bob", BOND, 500)
    emptied(world, "bob")
    assert run(world, identifier, at(TODAY + 45)).status is ContractStatus.UNTOLD
    publish(world, TODAY + 30, "57.25")
    assert run(world, identifier, at(TODAY + 47)).status is ContractStatus.LATE
    assert run(world, identifier, at(TODAY + 49)).status is ContractStatus.DEFAULTED


@pytest.mark.slow
def test_closed_days_take_no_time_from_who_has_to_pay() -> None:
    world = founded()
    world.do(calendar("CN"), "operator")
    identifier = begun(world, agreed(**loan(calendar="CN")))
    emptied(world, "alice")
    for day in range(1, 5):
        world.do(CloseDay(account("operator"), "CN", TODAY + day, "typhoon"), "operator")
    assert run(world, identifier, at(TODAY + 9)).status is ContractStatus.LATE, (
        "due on Monday, with three days of grace"
    )
    assert run(world, identifier).status is ContractStatus.DEFAULTED


def test_a_day_that_is_closed_moves_a_payment_and_makes_none_twice() -> None:
    world = founded()
    world.do(calendar("CN"), "operator")
    identifier = begun(world, agreed(**loan(calendar="CN", businessDayConvention="CSF")))
    before = everything(world)
    world.do(CloseDay(account("operator"), "CN", TODAY + 1, "typhoon"), "operator")
    run(world, identifier, at(TODAY + 2) - 1)
    assert changes(world, before) == {}
    run(world, identifier, at(TODAY + 3))
    assert changes(world, before) == {("alice", "cash"): -10_000, ("bob", "cash"): 10_000}
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 1_500, ("bob", "cash"): -1_500}


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        (loan(gracePeriod=None), "gracePeriod is missing: how long may a payer be short?"),
        (loan(maturityDate="2025-01-01"), "initialExchangeDate is 2026-03-03, beyond maturityDate, which is"),
        (loan(statusDate="2026-01-01", initialExchangeDate="2026-02-01"), "statusDate: something was due before today"),
        (loan(cycleOfInterestPayment="P1D", dayCountConvention="A365"), "1,827 events are more than 1,000"),
        (
            {"contractType": "CSH", **{key: value for key, value in loan().items() if key != "contractType"}},
            "the ledger executes no CSH",
        ),
        (loan(notionalPrincipal=None), "notionalPrincipal is missing, and PAM needs it"),
    ],
)
def test_terms_that_cannot_run_are_refused_by_name(terms: dict[str, Any], rule: str) -> None:
    world = founded()
    assert world.refuse("bad_contract", agreed(**terms), "alice", "bob").startswith(rule[:60])


def test_all_nodes_refuse_terms_with_the_same_words() -> None:
    """The order of a set, and what Python deems a letter, are not the same everywhere."""
    world = founded()
    for one, other in (("A", "B"), ("D", "C"), ("E", "F"), ("H", "G"), ("I", "J"), ("L", "K"), ("M", "N"), ("P", "O")):
        terms = forward(currency=one, currency2=other)
        world.refuse("bad_contract", agreed(**terms), "alice", "bob", rule=f"'{min(one, other)}' is not an asset")
    rule = "a currency is no asset such as CNY@ICBC"
    world.refuse("bad_contract", agreed(**loan(currency="\U0001fae9")), "alice", "bob", rule=rule)


def test_a_loan_is_called_back_only_when_it_was_paid_out() -> None:
    world = founded()
    terms = example_of("CLM")["terms"] | {"gracePeriod": "P0D", "currency": MONEY, "statusDate": day_text(TODAY)}
    terms |= {"initialExchangeDate": TOMORROW, "notionalPrincipal": "100", "maturityDate": "2031-03-03"}
    identifier = begun(world, agreed(**terms))
    before = everything(world)
    call = ExerciseContract(identifier, account("alice"))
    world.refuse("bad_contract", call, "alice", rule="nothing was lent or bought yet")
    run(world, identifier, at(TODAY + 1, 1))
    assert changes(world, before) == {("alice", "cash"): -10_000, ("bob", "cash"): 10_000}
    world.do(call, "alice", at_ms=world.now_ms + 5_000)
    assert run(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {}


def test_what_else_is_refused() -> None:
    world = founded()
    contract = agreed(**loan())
    world.refuse("unauthorised", contract, "alice")
    world.refuse("same_account", agreed("alice", "alice", **loan()), "alice")
    world.refuse("unknown_calendar", agreed(**loan(calendar="XX", businessDayConvention="SCF")), "alice", "bob")
    world.refuse("unknown_asset", agreed(**loan(currency="USD@ICBC")), "alice", "bob")
    world.refuse("bad_contract", AgreeContract(account("alice"), account("bob"), salt(), b"\x90"), "alice", "bob")
    identifier = begun(world, contract)
    world.refuse("identifier_used", contract, "alice", "bob", at_ms=world.now_ms + 5_000)
    world.refuse("not_permitted", SecureContract(identifier, account("carol"), SHARE, 1), "carol")
    world.refuse("insufficient_free", SecureContract(identifier, account("bob"), SHARE, 1), "bob")
    world.refuse("insufficient_encumbered", ReleaseCollateral(identifier, account("alice"), BOND, 1), "alice")
    world.refuse("unauthorised", EndContract(identifier), "alice")
    world.do(EndContract(identifier), "alice", "bob")
    world.refuse("contract_ended", SecureContract(identifier, account("bob"), BOND, 1), "bob")
    world.refuse("unknown_contract", EndContract(bytes(32)), "alice")
    publish(world, TODAY, "53")
    said = PublishValue(account("auditor"), "ACME", TODAY, "54")
    world.refuse("identifier_used", said, "auditor", rule="for that day 53 was published")
    for value in ("1,5", "53.0", "1e3", "+1", "５３", "x"):
        world.refuse("bad_contract", PublishValue(account("auditor"), "ACME", TODAY + 1, value), "auditor")


def test_a_contract_survives_a_snapshot() -> None:
    world = founded()
    identifier = begun(world, agreed(**loan()))
    run(world, identifier, at(TODAY + 2))
    world.version = import_chunks(export_chunks(world.version), root=world.version.root())
    assert run(world, identifier).status is ContractStatus.ENDED


def test_both_sides_see_their_contracts_and_whoever_is_needed_has_a_task() -> None:
    world = founded()
    later = begun(world, agreed(**loan(initialExchangeDate="2026-04-02")))
    identifier = begun(world, agreed("bob", "alice", publishers=("auditor", "court"), **option()))
    pledge(world, identifier, "alice", SHARE, 7)
    for side in ("alice", "bob"):
        answer = told(world, Contracts, "contracts", account(side))
        lines = answer.lines
        assert answer.accounts == (account(side),)
        assert [line.contract for line in lines] == [identifier, later]
        assert lines[0].pledged == (UnitsLine(account("alice"), SHARE, 0, 7),)
        assert (lines[0].status, lines[0].next) == ("running", "the next event is at 2026-03-03T00:00:00Z")
    assert told(world, Contracts, "contracts", account("carol")).lines == ()
    run(world, later, at(TODAY + 29, 1))
    world.wait_until(at(TODAY + 30))
    [line] = told(world, Contracts, "contract", identifier).lines
    assert line.status == "untold"
    assert line.next.startswith("auditor or court has to publish ACME of 2026-04-01; the ledger tries again at")
    for publisher in ("auditor", "court"):
        [task] = told(world, Tasks, "tasks", account(publisher)).lines
        assert (task.what, task.reference, task.sentence) == ("publish_value", identifier, line.next)
    publish(world, TODAY + 30, "53")
    run(world, identifier)
    assert told(world, Contracts, "contracts", account("bob")).lines[0].contract == later
    [line] = told(world, Contracts, "contract", identifier).lines
    assert (line.status, line.next_ms, line.next) == ("ended", 0, "")
    emptied(world, "alice")
    run(world, later, at(TODAY + 31))
    assert told(world, Contracts, "contracts", account("alice")).lines[0].status == "late"
    [task] = told(world, Tasks, "tasks", account("alice")).lines
    assert (task.what, task.sentence[:42]) == ("transfer", "alice has to pay 100.00 CNY@ICBC; the ledg")
    with pytest.raises(NoView, match="no such contract"):
        told(world, Contracts, "contract", bytes(32))


@pytest.mark.slow
def test_no_terms_and_no_price_stop_the_ledger() -> None:
    """Examples of all types with terms that were changed at random, and prices beyond all reason."""
    chance, world = random.Random(2026), founded()
    odd = {"moment": "2027-02-28", "cycle": "P1M", "period": "P1D", "text": MONEY, "calendar": "MF"}
    agreed_upon = 0
    for _ in range(150):
        terms = example_of(chance.choice([*FAMILIES]))["terms"] | {"gracePeriod": "P0D"}
        names = [name for name in KINDS if name in APPLIED[terms["contractType"]] or chance.random() < 0.1]
        for name in chance.sample(names, chance.choice((0, 0, 1, 3))):
            value = chance.choice(
                KINDS[name].choices or (odd.get(KINDS[name].name) or chance.choice(("-1", "0", "1e20")),)
            )
            terms[name] = [value] if KINDS[name].is_list else value
        # What is lent in them is of the ledger, and begins tomorrow.
        text = json.dumps(terms).replace('"CNY"', f'"{MONEY}"').replace('"USD"', f'"{asset_text(BOND)}"')
        text = text.replace("2026-01-01", day_text(TODAY)).replace("2026-02-01", TOMORROW)
        with suppress(InvalidInput):
            data = Terms.read(json.loads(text)).encode()
            contract = AgreeContract(account("alice"), account("bob"), salt(), data, (account("auditor"),), 9)
            title, _, rule = world.judged(contract, "alice", "bob")
            assert title in ("ok", "bad_contract", "unknown_asset"), title
            assert rule != "terms that fit nothing"
            agreed_upon += title == "ok"
    assert agreed_upon > 40
    for step in range(1, 40):
        world.wait_until(at(TODAY + 30 * step) - 5_000)
        for name in ("SHIBOR-6M", "600000"):
            publish(world, TODAY + 30 * step, chance.choice(("0.02", "-1", "-99", "100", "0", "9" * 24)), name=name)
        for hour in (0, 1):  # A month without blocks is an outage, after which a payer has another hour.
            while world.wait_until(max(at(TODAY + 30 * step, hour), world.now_ms + 1)).due.cost:
                pass
    ended = [row.status for _, row in world.books.rows(ContractRow) if row.ended_ms]
    assert len(set(ended)) > 1
    assert len(ended) > agreed_upon // 2


def test_contracts_of_an_account_in_custody_are_those_of_its_owner() -> None:
    """So that whoever adds them up knows on which side the owner is."""
    world = founded()
    alice, broker, ccdc = account("alice"), account("broker"), account("ccdc")
    top, pool, low = (world.open("alice", name) for name in ("top", "pool", "low"))
    world.do(RegisterAccount(top, ccdc, ccdc, Tier.DEPOSITORY, AccountKind.OWN), "ccdc", "top")
    world.do(RegisterAccount(pool, broker, ccdc, Tier.BROKER, AccountKind.OMNIBUS, top), "broker", "pool", "ccdc")
    world.do(RegisterAccount(low, alice, broker, Tier.INVESTOR, AccountKind.SEGREGATED, pool), "alice", "low", "broker")
    terms = Terms.read(loan()).encode()
    world.do(AgreeContract(account("bob"), low, salt(), terms), "bob", "low")
    answer = told(world, Contracts, "contracts", alice)
    assert set(answer.accounts) == {alice, low}
    assert [line.other for line in answer.lines] == [low]


def test_both_names_of_the_view_report_the_progress() -> None:
    world = founded()
    begun(world, agreed(**loan()))
    [full] = told(world, Contracts, "contracts_with_progress", account("alice")).lines
    assert full.rules_version == world.rules_version
    assert told(world, Contracts, "contracts", account("alice")).lines == (full,)


@pytest.mark.parametrize("rules_version", [5, 6])
def test_a_new_contract_names_a_matured_bond_only_in_its_label(rules_version):
    world, bond = founded(rules_version=rules_version), asset_text(BOND)
    world.checked = False
    with world.version.branch() as branch:
        set_asset_flag(books := Books(branch), BOND, AssetFlag.MATURED, True)
        books.post(branch)
        world.keep(branch)
    world.do(agreed(**loan(contractID=f"refinances {bond}")), "alice", "bob")
    _, _, rule = world.judged(agreed(**loan(currency=bond)), "alice", "bob")
    assert rule == ("" if rules_version == 5 else f"{bond} has matured")
