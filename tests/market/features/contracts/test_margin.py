"""Variation margin: cover follows the value of a contract, and who does not meet a call loses what he owes, no more."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, SecureContract
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import agreed, begun, changes, everything, loan, row_of
from tests.market.features.contracts.margin import BONDS, margined, publish
from tests.market.features.corporate_actions.bonds import live, tasks
from tests.market.features.corporate_actions.servicing import called
from tests.market.market_world import BOND, CASH, OTHER_CASH, World, account, founded, with_money
from tests.market.trading import TODAY

BOB = account("bob")


def pledged(world: World) -> tuple[int, int]:
    return world.holding("alice", CASH).locked, world.holding("bob", CASH).locked


def test_cover_follows_the_mark_in_both_directions() -> None:
    world, _ = margined(threshold=1_000, minimum_transfer=100)
    days = {
        "10": (0, 0),
        "25": (0, 1_500),
        "25.99": (0, 1_500),
        "24.5": (0, 1_500),
        "20": (0, 1_000),
        "-40": (3_000, 0),
    }
    for day, (mark, cover) in enumerate(days.items(), 1):
        publish(world, day, mark)
        live(world, TODAY + day)
        assert pledged(world) == cover, mark


def test_the_last_payment_comes_out_of_the_margin() -> None:
    world, identifier = margined()
    before = everything(world)
    publish(world, 1, "450")
    publish(world, 10, "490", "ACME")
    live(world, TODAY + 10)
    assert row_of(world, identifier).status is ContractStatus.ENDED
    assert changes(world, before) == {("alice", "cash"): 44_000, ("bob", "cash"): -44_000}
    assert (pledged(world), next_due_ms(world.version)) == ((0, 0), None)


def test_a_call_is_a_task_and_securities_meet_it_less_their_haircut() -> None:
    world, identifier = margined()
    publish(world, 1, "900")
    live(world, TODAY + 1)
    text = "margin call: bob has to cover 900.00 CNY@ICBC more, or defaults at 2026-03-05T23:59:59.999Z"
    assert tasks(world, "bob") == [text]
    world.do(SecureContract(identifier, BOB, BOND, 400), "bob")
    live(world, TODAY + 5)
    assert (tasks(world, "bob"), pledged(world)) == ([], (0, 18_000))


@pytest.mark.slow
def test_who_does_not_meet_a_call_is_closed_out_and_keeps_the_surplus() -> None:
    world, identifier = margined()
    world.do([SecureContract(identifier, BOB, BOND, 1_000), Transfer(BOB, account("dave"), CASH, 49_000)], "bob")
    before = everything(world)
    publish(world, 1, "1810")
    publish(world, 2, "1901")
    live(world, TODAY + 3)
    assert changes(world, before) == {}
    live(world, TODAY + 5)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED
    # The last bond is worth 1.00 more than the rest of the debt, and that change comes back.
    moved = {("alice", "cash"): 900, ("bob", "cash"): -900, ("alice", "bond"): 946, ("bob", "bond"): -946}
    assert (changes(world, before), world.free("bob", BOND)) == (moved, 54)


@pytest.mark.slow
def test_nobody_defaults_on_a_stale_mark() -> None:
    world, identifier = margined(age=0)
    publish(world, 1, "900")
    live(world, TODAY + 4)
    assert row_of(world, identifier).status is ContractStatus.RUNNING
    assert tasks(world, "auditor")[0].startswith("auditor has to publish MARK of 2026-03-06")


@pytest.mark.quick_cases("100-10000")
@pytest.mark.parametrize(("principal", "cover"), [("100", 10_000), ("600", 0)])
def test_a_loan_is_worth_what_was_really_lent(principal: str, cover: int) -> None:
    """Alice has 500.00."""
    world = founded()
    identifier = begun(world, agreed(**loan(notionalPrincipal=principal)))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    live(world, TODAY + 2)
    assert pledged(world) == (0, cover)


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        ({"money": OTHER_CASH}, "margin is money in which the contract pays"),
        ({"mark": ""}, "mark is missing: only a loan is valued without one"),
        ({"eligible": BONDS * 2}, "an asset is eligible twice"),
        ({"eligible": (Eligible(BOND, read_rate("100%")),)}, "a haircut is at least 0% and below 100%"),
    ],
)
def test_what_does_not_fit_is_refused_by_name(terms: dict[str, Any], rule: str) -> None:
    world, identifier = margined()
    made = replace(AgreeMargin(identifier, CASH, mark="MARK"), **terms)
    assert world.judged(made, "alice", "bob")[2] == rule
    world.refuse("unauthorised", made, "alice")


@pytest.mark.slow
def test_a_mark_of_zero_after_expiry_does_not_cancel_the_last_payment() -> None:
    world, identifier = margined()
    world.do([SecureContract(identifier, BOB, BOND, 1_000), Transfer(BOB, account("dave"), CASH, 50_000)], "bob")
    before = everything(world)
    publish(world, 10, "490", "ACME")
    live(world, TODAY + 13)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED
    assert changes(world, before) == {("alice", "bond"): 220, ("bob", "bond"): -220}


@pytest.mark.quick_cases("call")
@pytest.mark.parametrize(("day", "name"), [(1, "MARK"), (10, "ACME")], ids=["call", "payment"])
def test_nobody_defaults_for_lack_of_money_that_is_in_quarantine(day: int, name: str) -> None:
    world, identifier = margined()
    with_money(world).do(Quarantine(account("pboc"), CASH, True, bytes(32)), "pboc")
    publish(world, day, "900", name)
    live(world, TODAY + day + 3)
    assert not row_of(world, identifier).ended_ms


@pytest.mark.slow
def test_a_pledged_bond_that_is_redeemed_is_worth_its_money_without_a_price() -> None:
    world, identifier = margined(age=0)
    world.do([SecureContract(identifier, BOB, BOND, 1_000), Transfer(BOB, account("issuer"), CASH, 50_000)], "bob")
    called(world)
    for day in (1, 2, 3):
        publish(world, day, "95")
    live(world, TODAY + 4)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (50_000 + 10_000 + 9_500, 500)


@pytest.mark.parametrize(("role", "sides"), [("RPA", ("alice", "bob")), ("RPL", ("bob", "alice"))])
def test_interest_since_the_last_payment_is_covered_too(role: str, sides: tuple[str, str]) -> None:
    world = founded()
    terms = loan(contractRole=role, nominalInterestRate="0.36", dayCountConvention="A360")
    world.do(AgreeMargin(begun(world, agreed(*sides, **terms)), CASH), "alice", "bob")
    live(world, TODAY + 10)
    assert pledged(world) == (0, 10_090)
