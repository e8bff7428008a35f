"""Each event of a contract or serviced bond happens once and in order, whatever happens to the calendar."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.observed import NOTHING
from p2pledger.market.contracts.progress import progress_of, remaining, resume
from p2pledger.market.contracts.running import State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.contracts.types import contract_of, lint
from p2pledger.market.features.calendars.rows import FormerCalendar
from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.market.calendars import CloseDay, ReopenDay
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import Contracts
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
    row_of,
)
from tests.market.features.corporate_actions.bonds import bond, live, paid
from tests.market.features.corporate_actions.servicing import market, told
from tests.market.market_world import BOND, account, founded
from tests.market.trading import TODAY, at, calendar

OPERATOR, MONTH_END = account("operator"), TODAY + 59
"""Thursday, 30 April."""
CONVENTIONS = ("SCF", "SCMF", "CSF", "CSMF", "SCP", "SCMP", "CSP", "CSMP")


def instalments(convention: str, first: int, cycle: str = "P3D") -> dict[str, Any]:
    return loan(
        contractType="LAM",
        calendar="TARGET",
        businessDayConvention=convention,
        dayCountConvention="A365",
        maturityDate=day_text(TODAY + 75),
        cycleAnchorDateOfInterestPayment=day_text(first + 1),
        cycleOfInterestPayment="P5D",
        cycleAnchorDateOfPrincipalRedemption=day_text(first),
        cycleOfPrincipalRedemption=cycle,
        nextPrincipalRedemptionPayment="2",
    )


def swap(convention: str) -> dict[str, Any]:
    legs = [
        {"object": instalments(convention, TODAY + days) | {"gracePeriod": None}, "referenceRole": role}
        for days, role in ((3, "FIL"), (4, "SEL"))
    ]
    common = {name: value for name, value in loan().items() if name in ("statusDate", "currency")}
    return common | {
        "contractType": "SWAPS",
        "contractRole": "RFL",
        "deliverySettlement": "S",
        "contractStructure": legs,
    }


@pytest.mark.quick_cases("18")
@pytest.mark.parametrize("seed", range(0, 32, 3))
def test_random_calendar_changes_repeat_and_skip_nothing(seed: int) -> None:
    rng, convention = random.Random(seed), CONVENTIONS[seed % 8]
    terms = Terms.read(swap(convention) if seed >= 24 else instalments(convention, TODAY + 3))
    closed: set[int] = set()
    build = partial(contract_of, terms, is_open=lambda day: day not in closed)
    expected = Counter((due.agreed, due.type) for part in build().parts or [build()] for due in part.agenda)
    state, progress, seen = build().beginning(), b"", Counter[tuple[int, str]]()
    while True:
        contract = resume(lambda select: build(select=select), state, progress)
        ahead = [due for due in contract.agenda if due[:2] > (state.time, state.rank)]
        if not ahead:
            break
        before = state.time
        state = contract.next(state)[1] if seed % 2 else contract.step(state)[1]
        assert state.time >= before
        seen.update((due.agreed, due.type) for due in ahead if due[:2] <= (state.time, state.rank))
        progress = progress_of(contract, state)
        closed = {state.time // DAY + days for days in range(-6, 9) if rng.random() < 0.5}
    assert seen == expected


@pytest.mark.parametrize(("signed_under", "executed_under", "repaid"), [(5, 5, 400), (4, 5, 400), (4, 4, 600)])
def test_a_reopened_day_debits_its_instalment_once(signed_under: int, executed_under: int, repaid: int) -> None:
    world = founded(rules_version=signed_under)
    world.do(calendar(), "operator")
    terms = {"nominalInterestRate": "0", "cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None}
    begun(world, agreed(**instalments("SCMF", MONTH_END, "P1W") | terms))
    live(world, TODAY + 2)
    world.rules_version, before = executed_under, everything(world)
    world.do(CloseDay(OPERATOR, "TARGET", MONTH_END, "storm"), "operator", at_ms=at(MONTH_END, 5))
    world.wait_until(at(MONTH_END, 14))
    world.do(ReopenDay(OPERATOR, "TARGET", MONTH_END), "operator")
    live(world, MONTH_END + 9)
    assert changes(world, before) == {("alice", "cash"): repaid, ("bob", "cash"): -repaid}


@pytest.mark.parametrize("convention", ["CSP", "SCP"])
@pytest.mark.parametrize("holidays", [(TODAY + 3,), (TODAY + 3, TODAY + 4)], ids=["one day", "two days"])
def test_an_instalment_brought_forward_under_version_4_is_not_repeated(convention: str, holidays: tuple) -> None:
    """The holidays are withdrawn before the upgrade, so only the contract's state shows them."""
    world = founded(rules_version=4)
    world.do(replace(calendar(), holidays=holidays), "operator")
    terms = {"nominalInterestRate": "0", "cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None}
    begun(world, agreed(**instalments(convention, holidays[-1], "P1W") | terms))
    live(world, TODAY + 3)
    world.do(calendar(), "operator")
    world.rules_version, before = 5, everything(world)
    live(world, TODAY + 12)
    assert changes(world, before) == {("alice", "cash"): 200, ("bob", "cash"): -200}


@pytest.mark.quick_cases("reopened-SCMF")
@pytest.mark.parametrize("convention", ["SCMF", "SCMP", "CSP"])
@pytest.mark.parametrize("change", ["withdrawn", "reopened", "declared", "closed"])
def test_a_calendar_change_after_the_upgrade_repeats_and_skips_nothing(convention: str, change: str) -> None:
    """Wednesday's coupon is the last event under version 4. Thursday's instalment precedes it if Thursday is closed."""
    world, holiday = founded(rules_version=4), replace(calendar(), holidays=(MONTH_END,))
    closing, reopening = CloseDay(OPERATOR, "TARGET", MONTH_END, "storm"), ReopenDay(OPERATOR, "TARGET", MONTH_END)
    earlier, later = {
        "withdrawn": ([holiday], calendar()),
        "reopened": ([calendar(), closing], reopening),
        "declared": ([calendar()], holiday),
        "closed": ([calendar()], closing),
    }[change]
    world.do(earlier, "operator")
    coupons = {"nominalInterestRate": "0", "cycleAnchorDateOfInterestPayment": day_text(MONTH_END - 1)}
    identifier = begun(world, agreed(**instalments(convention, MONTH_END, "P1W") | coupons))
    live(world, TODAY + 2)
    before = everything(world)
    live(world, MONTH_END)
    world.rules_version = 5
    world.do(later, "operator")
    world.do(calendar(holidays=(MONTH_END,) * (change == "declared"), settlement=15 * 60), "operator")

    [line] = told(world, Contracts, "contract_with_progress", identifier).lines
    is_open = require_calendar(Books(world.version), "TARGET").is_business_day
    ahead = remaining(Terms.decode(line.terms), NOTHING, is_open, 4, State.decode(line.state), line.progress)
    projected = sum(event.payoff for event in ahead if event.type == "PR" and event.time < (MONTH_END + 9) * DAY)
    assert changes(world, before).get(("alice", "cash"), 0) + projected * 100 // ONE == 400

    live(world, MONTH_END + 9)
    assert changes(world, before) == {("alice", "cash"): 400, ("bob", "cash"): -400}
    assert len(list(Books(world.version).rows(FormerCalendar))) == 1


def test_a_contract_of_version_5_is_signed_by_the_present_calendar() -> None:
    """By the former calendar, Tuesday's instalment would fall on the status date."""
    world = founded(rules_version=4)
    world.do(calendar(holidays=(TODAY + 1,)), "operator")
    world.rules_version, before = 5, everything(world)
    world.do(calendar(), "operator")
    terms = {"nominalInterestRate": "0", "initialExchangeDate": day_text(TODAY - 7)}
    begun(world, agreed(**instalments("CSP", TODAY + 1) | terms))
    live(world, TODAY + 2)
    assert changes(world, before) == {("alice", "cash"): 200, ("bob", "cash"): -200}


def test_a_coupon_of_version_4_is_announced_once_when_its_holiday_is_withdrawn() -> None:
    world = market(rules_version=4)
    terms = {"cycleAnchorDateOfInterestPayment": day_text(MONTH_END), "maturityDate": day_text(MONTH_END + 7)}
    serviced = bond(calendar="TARGET", businessDayConvention="SCMF", dayCountConvention="A365", **terms)
    world.do([calendar(holidays=(MONTH_END,)), serviced], "operator", "issuer", "csdc")
    live(world, TODAY + 5)
    world.rules_version = 5
    world.do(calendar(), "operator")
    live(world, MONTH_END + 9)
    assert paid(world) == [92, 12], "57 days, then eight, rounded down for each of two holders"


@pytest.mark.quick_cases("bought before the holidays are declared-{'deliverySettlement': 'S'}")
@pytest.mark.parametrize("settlement", [{"deliverySettlement": "S"}, {"settlementPeriod": "P1D"}], ids=str)
@pytest.mark.parametrize("case", ["plain", "bought", "bought before the holidays are declared"])
def test_holidays_drop_no_payment_of_a_forward(settlement: dict[str, str], case: str) -> None:
    """The last business day before its payment is the status date."""
    world, holidays = founded(), calendar(holidays=(TODAY + 1, TODAY + 2, TODAY + 3))
    world.do(calendar() if "declared" in case else holidays, "operator")
    terms = forward(maturityDate=day_text(TODAY + 2), calendar="TARGET", businessDayConvention="CSP", **settlement)
    if "deliverySettlement" in settlement:  # 99.50 less 20 bonds at 4.00.
        terms |= {"currency": terms["currency2"], "notionalPrincipal": "99.50"}
        terms |= {"currency2": asset_text(BOND), "notionalPrincipal2": "20"}
        world.do(PublishValue(account("auditor"), f"{asset_text(BOND)}/{terms['currency']}", TODAY + 2, "4"), "auditor")
    if case != "plain":
        terms |= {"purchaseDate": day_text(TODAY + 1), "priceAtPurchaseDate": "0"}
    before = everything(world)
    begun(world, agreed(publishers=("auditor",), **terms))
    world.do(holidays, "operator")
    live(world)
    assert changes(world, before).get(("alice", "cash")) == (1_950 if "deliverySettlement" in settlement else -9_950)


RUNNING = {"initialExchangeDate": day_text(TODAY - 30), "calendar": "MF", "businessDayConvention": "CSP"}
FRIDAY, SATURDAY, SUNDAY = (day_text(TODAY + days) for days in (4, 5, 6))
COUPON = RUNNING | {"statusDate": FRIDAY, "cycleAnchorDateOfInterestPayment": SATURDAY}
FOLLOWING = COUPON | {"statusDate": SUNDAY, "businessDayConvention": "CSF"}
INSTALMENT = RUNNING | {"statusDate": FRIDAY, "cycleAnchorDateOfPrincipalRedemption": SATURDAY}
INSTALMENT |= {"cycleOfPrincipalRedemption": "P6M", "nextPrincipalRedemptionPayment": "10"}
PLAIN_SWAP = {"contractType": "SWPPV", "contractRole": "RFL", "nominalInterestRate2": "0.02"}
LEGS = [{"object": loan(**COUPON, gracePeriod=None), "referenceRole": role} for role in ("FIL", "SEL")]
DROPPED = {
    "PAM": (loan(**COUPON), "IP"),
    **{name: (loan(contractType=name, **INSTALMENT), "PR") for name in ("LAM", "NAM", "ANN")},
    "CLM": (loan(contractType="CLM", **COUPON), "IPCI"),
    "SWPPV": (loan(**COUPON | PLAIN_SWAP), "IPFX"),
    "SWAPS": (swap("CSP") | {"statusDate": FRIDAY, "gracePeriod": "P1D", "contractStructure": LEGS}, "IP"),
    "PAM, following": (loan(**FOLLOWING), "IP"),
    "SWPPV, following": (loan(**FOLLOWING | PLAIN_SWAP), "IPFX"),
}


@pytest.mark.parametrize("name", DROPPED)
def test_a_payment_that_a_weekend_moves_across_the_status_date_is_refused(name: str) -> None:
    terms, type_ = DROPPED[name]
    operation, what = agreed(**terms), f"splits {type_} of {SATURDAY} from its payment day"
    founded().refuse("bad_contract", operation, "alice", "bob", rule=f"statusDate {what}")
    assert what in [fault.what for fault in lint(Terms.decode(operation.terms))]
    begun(founded(rules_version=4), operation)


def test_a_coupon_that_follows_the_status_date_is_paid_from_the_accrued_interest() -> None:
    world = founded()
    before = everything(world)
    begun(world, agreed(**loan(**FOLLOWING | {"statusDate": SATURDAY}, accruedInterest="1")))
    live(world, TODAY + 8)
    assert changes(world, before) == {("alice", "cash"): 100, ("bob", "cash"): -100}


def test_a_bond_whose_coupon_a_weekend_moves_to_the_status_date_is_refused() -> None:
    rule = f"statusDate splits IP of {SATURDAY} from its payment day"
    market().refuse("bad_contract", bond(**COUPON), "issuer", "csdc", rule=rule)


def test_an_option_that_expired_unsettled_before_the_status_date_needs_its_exercise() -> None:
    terms = option(maturityDate=day_text(TODAY), settlementPeriod="P2D", purchaseDate=None, priceAtPurchaseDate=None)
    rule = "exerciseDate is missing, and maturity is not after statusDate"
    founded().refuse("bad_contract", agreed(publishers=("auditor",), **terms), "alice", "bob", rule=rule)


def test_a_coupon_is_announced_once_when_its_day_becomes_a_holiday() -> None:
    world = market()
    terms = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 9), "maturityDate": day_text(TODAY + 16)}
    serviced = bond(calendar="TARGET", businessDayConvention="CSF", dayCountConvention="A365", **terms)
    world.do([calendar(), serviced], "operator", "issuer", "csdc")
    live(world, TODAY + 5)
    world.do(replace(calendar(), holidays=(TODAY + 9, TODAY + 10)), "operator")
    live(world, TODAY + 20)
    assert paid(world) == [12, 10], "eight days, then seven, rounded down for each of two holders"


@pytest.mark.parametrize("signed_under", [4, 5])
def test_holidays_drop_no_tranche_of_a_loan_that_has_not_begun(signed_under: int) -> None:
    """The last business day before the tranche is the status date."""
    world = founded(rules_version=signed_under)
    world.do(calendar(), "operator")
    terms = loan(
        contractType="LAX", calendar="TARGET", businessDayConvention="CSP", maturityDate=day_text(TODAY + 3),
        nominalInterestRate="0.365", dayCountConvention="A365", cycleAnchorDateOfInterestPayment=None,
        cycleOfInterestPayment="P1D", arrayCycleAnchorDateOfPrincipalRedemption=[day_text(TODAY + 2)],
        arrayNextPrincipalRedemptionPayment=["50"], arrayIncreaseDecrease=["INC"],
    )  # fmt: skip
    begun(world, agreed(**terms))
    world.do(replace(calendar(), holidays=(TODAY + 1, TODAY + 2)), "operator")
    world.rules_version, before = 5, everything(world)
    live(world)
    assert changes(world, before) == {("alice", "cash"): 10 + 15, ("bob", "cash"): -10 - 15}


@pytest.mark.parametrize("signed_under", [4, 5])
def test_holidays_drop_no_payment_of_an_option_that_is_still_to_be_exercised(signed_under: int) -> None:
    """The last business day before the exercise is the status date."""
    world = founded(rules_version=signed_under)
    world.do(replace(calendar(), holidays=(TODAY + 1,)), "operator")
    terms = option(maturityDate=day_text(TODAY + 1), calendar="TARGET", businessDayConvention="CSP")
    begun(world, agreed(publishers=("auditor",), **terms | {"purchaseDate": None, "priceAtPurchaseDate": None}))
    world.rules_version, before = 5, everything(world)
    publish(world, TODAY + 1, "54")
    live(world)
    assert changes(world, before) == {("alice", "cash"): 400, ("bob", "cash"): -400}


def test_a_payment_that_a_weekend_would_move_to_the_status_date_follows_its_exercise() -> None:
    terms = option(statusDate="2026-04-17", maturityDate="2026-04-18", calendar="MF", businessDayConvention="CSP")
    terms = {name: value for name, value in terms.items() if "urchase" not in name}
    assert [due.type for due in contract_of(Terms.read(terms)).agenda][-2:] == ["XD", "STD"]


def test_a_holiday_moves_no_payment_before_its_fixing() -> None:
    world = founded(rules_version=4)
    world.do(calendar(), "operator")
    terms = option(maturityDate=day_text(TODAY + 9), calendar="TARGET", businessDayConvention="CSP")
    identifier = begun(world, agreed(publishers=("auditor",), **terms))
    live(world, TODAY + 2)
    world.rules_version, before = 5, everything(world)
    world.do(replace(calendar(), holidays=(TODAY + 9,)), "operator")
    publish(world, TODAY + 9, "54")
    live(world)
    assert row_of(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 400, ("bob", "cash"): -400}


@pytest.mark.parametrize(
    ("convention", "first", "last"),
    [("CSP", "2026-04-18", "2026-04-21"), ("SCP", "2026-04-18", "2026-04-21"), ("CSF", "2026-04-16", "2026-04-19")],
)
@pytest.mark.parametrize(("rules_version", "repaid"), [(4, [17]), (5, [17, 17])])
def test_a_weekend_moves_no_instalment_out_of_the_life_of_its_loan(convention, first, last, rules_version, repaid):
    """The loan begins on a Saturday or ends on a Sunday, and one instalment falls on the other day of that weekend."""
    terms = {
        "contractType": "LAM", "contractRole": "RPA", "statusDate": "2026-04-15", "currency": "CNY", "calendar": "MF",
        "businessDayConvention": convention, "initialExchangeDate": first, "maturityDate": last,
        "notionalPrincipal": "900", "nominalInterestRate": "0.365", "dayCountConvention": "A365",
        "cycleOfPrincipalRedemption": "P1D", "nextPrincipalRedemptionPayment": "17",
    }  # fmt: skip
    events = contract_of(Terms.read(terms), rules_version=rules_version).project()
    assert [event.payoff // ONE for event in events if event.type == "PR" and event.payoff] == repaid


WEEK = {
    "contractType": "LAM", "contractRole": "RPA", "statusDate": "2026-04-15", "currency": "CNY", "calendar": "MF",
    "initialExchangeDate": "2026-04-16", "maturityDate": "2026-04-22", "notionalPrincipal": "900",
    "nominalInterestRate": "0.365", "dayCountConvention": "A365", "cycleOfInterestPayment": "P2D",
}  # fmt: skip
DAILY = {"cycleOfPrincipalRedemption": "P1D", "nextPrincipalRedemptionPayment": "17"}
RESET = {"cycleAnchorDateOfRateReset": "2026-04-18", "nextResetRate": "0.73", "marketObjectCodeOfRateReset": "R"}
LOANS = {
    "instalments": WEEK | DAILY,
    "annuity": WEEK | DAILY | {"contractType": "NAM"},
    "annuity from a Sunday": WEEK
    | {
        "contractType": "ANN",
        "cycleOfPrincipalRedemption": "P1D",
        "cycleAnchorDateOfPrincipalRedemption": "2026-04-19",
    },
    "reset": WEEK | RESET | {"contractType": "PAM", "cycleOfInterestPayment": "P1D"},
    "reset before a Sunday's maturity": WEEK | RESET | {"contractType": "PAM", "maturityDate": "2026-04-19"},
}


@pytest.mark.parametrize("convention", ["CSP", "CSF"])
@pytest.mark.parametrize("name", LOANS)
def test_a_shift_after_the_calculation_changes_no_amount_and_no_order(name, convention):
    loans = (Terms.read(LOANS[name] | {"businessDayConvention": each}) for each in (convention, "NOS"))
    shifted, unshifted = ([(each.type, each.payoff) for each in contract_of(terms).project()] for terms in loans)
    assert shifted == unshifted


def test_a_swap_keeps_the_order_of_legs_whose_events_share_a_day():
    structure = [
        {
            "object": LOANS["annuity"] | {"notionalPrincipal": amount, "businessDayConvention": "CSP"},
            "referenceRole": role,
        }
        for amount, role in (("900", "FIL"), ("500", "SEL"))
    ]
    terms = {"contractType": "SWAPS", "contractRole": "RFL", "statusDate": "2026-04-15", "currency": "CNY"}
    swap, paid = contract_of(Terms.read(terms | {"deliverySettlement": "S", "contractStructure": structure})), Counter()
    for sign, each in zip((-1, 1, -1), (swap, *swap.parts), strict=True):
        for event in each.project():
            paid[event.time, event.type] += sign * event.payoff
    assert not any(paid.values())


def test_an_instalment_moved_to_the_day_of_a_sale_goes_to_the_seller():
    sale = {"businessDayConvention": "SCP", "terminationDate": "2026-04-17", "priceAtTerminationDate": "849"}
    events = contract_of(Terms.read(LOANS["instalments"] | sale)).project()
    assert [event.type for event in events] == ["IED", "PR", "PR", "IP", "PR", "TD"]


@pytest.mark.parametrize(("rules_version", "coupon"), [(4, 1_800), (5, 1_783)])
def test_a_shift_leaves_a_calculated_coupon_as_it_is(rules_version, coupon):
    """Under version 4, Sunday's instalment precedes Saturday's coupon."""
    terms = Terms.read(LOANS["instalments"] | {"businessDayConvention": "CSP"})
    events = contract_of(terms, rules_version=rules_version).project()
    assert next(event.payoff for event in events if event.type == "IP") == coupon * ONE // 1_000
