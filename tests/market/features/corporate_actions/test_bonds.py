"""A bond that services itself by its terms: after one signature nobody acts for the issuer any more."""

from __future__ import annotations

from dataclasses import replace

import pytest

from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.market.actions import ActionKind, ServiceBond, WithdrawAction
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.views import Actions
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.bonds import FLOATING, SEPTEMBER, bond, live, paid, tasks
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund, gains, market, money_of, told
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at, calendar


@pytest.mark.quick_cases("RPL")
@pytest.mark.parametrize("role", ["RPA", "RPL"])
def test_ten_coupons_and_the_principal_reach_the_holders_of_their_time(role: str) -> None:
    world = market()
    before = money_of(world)
    world.do(bond(contractRole=role), "issuer", "csdc")
    live(world, SEPTEMBER)
    assert gains(world, before) == {"alice": 150, "bob": 150}
    assert [line.status for line in told(world, Actions, "actions", BOND).lines] == ["announced", "paid"]
    world.do(Transfer(account("alice"), account("carol"), BOND, 1_000), "alice")
    live(world)
    assert paid(world) == [300] * 10
    assert gains(world, before) == {"alice": 150, "bob": 11_500, "carol": 11_350}
    assert (world.holding("issuer", CASH).total, world.free("bob", BOND)) == (77_000, 0)
    assert next_due_ms(world.version) is None


def test_a_floating_rate_below_zero_pays_nothing_and_a_silent_publisher_has_a_task() -> None:
    world = market()
    before = money_of(world)
    world.do(bond(**FLOATING), "issuer", "csdc")
    live(world, SEPTEMBER + 1)
    assert paid(world) == [300], "the coupon that ends does not wait for the next rate"
    [task] = tasks(world, "auditor")
    assert "auditor has to publish SHIBOR of 2026-09-03" in task
    for day, value in ((SEPTEMBER, "-0.002"), (SEPTEMBER + 181, "0.01")):
        world.do(PublishValue(account("auditor"), "SHIBOR", day, value), "auditor")
    live(world)
    assert paid(world) == [300, 0, 100]
    assert gains(world, before) == {"alice": 10_200, "bob": 10_200}


def test_an_issuer_who_is_short_has_a_task_and_pays_when_money_comes() -> None:
    world = market()
    world.do([bond(), Transfer(ISSUER, account("dave"), CASH, 99_701)], "issuer", "csdc")
    live(world, SEPTEMBER + 1)
    overdue, following = tasks(world, "issuer")
    assert (paid(world), "paid at once" in overdue, "the record date is 2027-03" in following) == ([], True, True)
    world.do(Issue(CASH, ISSUER, 1), "icbc")
    live(world, SEPTEMBER + 2)
    assert (paid(world), tasks(world, "issuer")) == ([300], [following])
    world.do(Issue(CASH, ISSUER, 300), "icbc")
    assert tasks(world, "issuer") == []
    world.do(by_authority(power=Power.FREEZE, account=ISSUER), "regulator", "court")
    assert following in tasks(world, "issuer"), "frozen money pays no coupon"


def test_thirds_of_a_cent_add_up() -> None:
    world = market()
    world.do(Issue(BOND, account("carol"), 3_000), "issuer")
    before = money_of(world)
    world.do(bond(dayCountConvention="A360"), "issuer", "csdc")
    live(world, SEPTEMBER)
    assert gains(world, before) == {"alice": 153, "bob": 153, "carol": 460}, "184 days are 1.5333..."


def test_record_and_payment_days_are_business_days_of_the_register() -> None:
    world = market()
    world.do(calendar("CHINA", by="csdc", holidays=(SEPTEMBER - 1, SEPTEMBER)), "csdc")
    world.do(replace(bond(calendar="CHINA"), record_days=3), "issuer", "csdc")
    world.outcome(())
    [line] = told(world, Actions, "actions", BOND).lines
    assert (day_text(line.record_day), day_text(line.pay_ms // DAY_MS)) == ("2026-08-28", "2026-09-04")


def test_nothing_is_lost_when_no_block_is_made_for_years() -> None:
    world = market()
    before = money_of(world)
    world.do(bond(), "issuer", "csdc")
    world.wait_until(at(TODAY + 2_000))
    live(world)
    assert gains(world, before) == {"alice": 11_500, "bob": 11_500}


def test_new_terms_replace_what_was_announced_and_a_call_ends_them() -> None:
    world = market()
    world.do(bond(), "issuer", "csdc")
    world.do(bond(nominalInterestRate="0.04"), "issuer", "csdc")
    call = {"kind": ActionKind.REDEMPTION, "record_day": SEPTEMBER + 9, "payment_day": SEPTEMBER + 10}
    fund(world, announced(world, per=10, amount=101, **call))
    before = money_of(world)
    live(world)
    assert gains(world, before) == {"alice": 10_300, "bob": 10_300}
    assert next_due_ms(world.version) is None


@pytest.mark.parametrize(
    ("made", "reason", "rule"),
    [
        (bond(contractType="CLM"), "bad_contract", "a bond is one of PAM, LAM, NAM, ANN, LAX"),
        (bond(terminationDate="2027-01-01"), "bad_contract", "a bond has no terminationDate"),
        (bond(currency="US0378331005@CSDC"), "wrong_money", ""),
        (bond(calendar="MARS"), "unknown_calendar", None),
        (replace(bond(**FLOATING), publishers=()), "bad_contract", "it names no publisher of SHIBOR"),
        (replace(bond(), terms=b"\xc1"), "bad_contract", None),
        (replace(bond(), per=0), "zero_amount", ""),
        (
            replace(bond(cycleAnchorDateOfInterestPayment="2026-03-05"), record_days=4),
            "bad_contract",
            "statusDate: the first record day has ended",
        ),
    ],
)
def test_what_does_not_fit_is_refused_by_name(made: ServiceBond, reason: str, rule: str | None) -> None:
    market().refuse(reason, made, "issuer", "csdc", rule=rule)


def test_units_that_are_encumbered_earn_no_coupon_after_the_bond_was_called() -> None:
    world = market()
    world.do([bond(), Lock(account("alice"), BOND, 1_000, account("carol"))], "issuer", "csdc", "alice")
    call = {"kind": ActionKind.REDEMPTION, "record_day": SEPTEMBER - 9, "payment_day": SEPTEMBER - 8}
    fund(world, announced(world, per=10, amount=101, **call))
    before = money_of(world)
    live(world, SEPTEMBER + 1)
    assert gains(world, before) == {"bob": 10_100}


@pytest.mark.slow
def test_new_terms_do_not_pay_a_coupon_twice() -> None:
    world = market()
    world.do(replace(bond(), record_days=10), "issuer", "csdc")
    live(world, SEPTEMBER - 5)
    world.refuse("bad_contract", bond(), "issuer", "csdc", rule="statusDate: the first record day has ended")
    world.do(bond(statusDate="2026-09-03"), "issuer", "csdc")
    live(world)
    assert paid(world) == [300] * 10


def test_a_bond_whose_call_is_withdrawn_is_redeemed_at_maturity() -> None:
    world = market()
    call = announced(world, kind=ActionKind.REDEMPTION, record_day=TODAY + 9, payment_day=TODAY + 10)
    world.do(bond(maturityDate="2026-09-03"), "issuer", "csdc")
    before = money_of(world)
    world.do(WithdrawAction(call.id), "issuer", "csdc")
    live(world)
    assert gains(world, before) == {"alice": 10_150, "bob": 10_150}
