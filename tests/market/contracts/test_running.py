"""What holds for every contract: both sides, no loss, small states, and what is refused."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as some

from p2pledger.market.contracts.decimals import ONE, number_text
from p2pledger.market.contracts.moments import moment_of, moment_text
from p2pledger.market.contracts.observed import NOTHING, Observed, Unplanned
from p2pledger.market.contracts.running import State
from p2pledger.market.contracts.types import contract_of
from p2pledger.primitives.errors import InvalidInput, PeerFault
from tests.market.contracts.samples import ANNUITY, BOND, terms


def interest(of: dict[str, Any], observed: Observed = NOTHING, **others: Any) -> list[int]:
    return [event.payoff for event in contract_of(terms(of, **others), observed).project() if event.type == "IP"]


def test_each_coupon_of_a_bond_is_the_same() -> None:
    """3 % half-yearly pay 1.50 for 100 each time, which Actual/365 does not: 1.4877 and 1.5123."""
    assert interest(BOND) == [3 * ONE // 2] * 10
    assert len(set(interest(BOND, dayCountConvention="A365"))) > 1


@given(some.lists(some.integers(1, 1_800), max_size=30))
def test_interest_is_the_same_however_often_it_is_looked_at(days: list[int]) -> None:
    """No division loses anything on the way to a payment."""
    looked = Observed(events=tuple(Unplanned(moment_of("2026-01-15") + day * 86_400, "AD") for day in days))
    for convention in ("A365", "AA", "AAICMA"):
        assert interest(BOND, looked, dayCountConvention=convention) == interest(BOND, dayCountConvention=convention)


@pytest.mark.parametrize("of", [BOND, ANNUITY])
def test_what_one_side_gets_the_other_one_pays(of: dict[str, Any]) -> None:
    lender, borrower = (contract_of(terms(of, contractRole=role)).project() for role in ("RPA", "RPL"))
    assert [event.payoff for event in lender] == [-event.payoff for event in borrower]


def test_an_annuity_of_thirty_years_leaves_nothing_and_stays_small() -> None:
    contract = contract_of(terms(ANNUITY))
    events = contract.project()
    assert sum(event.payoff for event in events if event.type in ("IED", "PR", "MD")) == 0, "all principal comes back"
    payments: dict[int, int] = {}
    for event in events:
        if event.type in ("PR", "IP", "MD"):
            payments[event.time] = payments.get(event.time, 0) + event.payoff
    assert len(payments) == 360
    assert max(payments.values()) - min(payments.values()) < ONE // 10**9, "the last payment is as high as all others"
    state, sizes = contract.beginning(), set()
    while (step := contract.next(state)) is not None:
        state = step[1]
        sizes.add(len(state.encode()))
    assert max(sizes) < 120


def test_a_state_has_one_encoding() -> None:
    state = contract_of(terms(BOND)).beginning()
    assert State.decode(state.encode()) == state
    for data in (b"", b"\x90", state.encode() + b"\0", state.encode().replace(b"\xc4\x00", b"\xc4\x01\x00", 1)):
        with pytest.raises(PeerFault):
            State.decode(data)


FLOATING = BOND | {
    "cycleOfRateReset": "P1Y",
    "marketObjectCodeOfRateReset": "SHIBOR",
    "rateSpread": "0.01",
    "lifeFloor": "0",
}


def test_a_rate_that_nobody_published_is_asked_for_by_name() -> None:
    with pytest.raises(InvalidInput, match="no value of 'SHIBOR' is known for 2027-01-15") as caught:
        contract_of(terms(FLOATING)).project()
    assert caught.value.code == "not_observed"


def test_a_rate_holds_until_the_next_is_published_and_never_falls_below_the_floor() -> None:
    published = ((moment_of("2027-01-10"), ONE // 50), (moment_of("2029-01-01"), -ONE // 50))
    paid = interest(FLOATING, Observed({"SHIBOR": published}))
    assert [amount * 100 // ONE for amount in paid] == [150, 150, 150, 150, 150, 150, 0, 0, 0, 0]


def test_a_payment_on_a_holiday_moves_but_the_maturity_stands() -> None:
    """The 15th is a Saturday in August 2026, and a Sunday in August 2027."""
    bond = BOND | {"initialExchangeDate": "2026-02-16", "cycleAnchorDateOfInterestPayment": "2026-08-15"}
    bond |= {"maturityDate": "2027-08-15", "calendar": "MF", "businessDayConvention": "CSF"}
    events = contract_of(terms(bond)).project()
    assert [moment_text(event.time)[:10] for event in events[1:]] == [
        "2026-08-17",
        "2027-02-15",
        "2027-08-15",
        "2027-08-15",
    ]


def test_a_contract_without_an_end_needs_one_to_look_at() -> None:
    account = {name: BOND[name] for name in ("contractRole", "statusDate", "initialExchangeDate", "notionalPrincipal")}
    account |= {"contractType": "UMP", "currency": "CNY"}
    with pytest.raises(InvalidInput, match="has no end of its own"):
        contract_of(terms(account))
    assert len(contract_of(terms(account), until=moment_of("2027-01-01")).project()) == 1


def test_a_contract_that_is_over_has_nothing_left_to_do() -> None:
    over = {"statusDate": "2060-01-01"}
    assert contract_of(terms(BOND, **over)).project() == []
    assert contract_of(terms(ANNUITY, **over)).project() == []
    covered = [{"referenceRole": "COVE", "object": ANNUITY | over}]
    guarantee = {"contractType": "CEG", "contractRole": "BUY", "currency": "CNY", "contractStructure": covered}
    assert contract_of(terms(guarantee, **over)).project() == []


def test_a_loan_goes_on_from_any_day_as_it_would_have_gone_on() -> None:
    """Terms of a later status date name what is still owed; payments stay the same."""
    events = contract_of(terms(ANNUITY)).project()
    [left] = [event.notional for event in events if moment_text(event.time)[:10] == "2036-01-15" and event.type == "IP"]
    later = contract_of(terms(ANNUITY, statusDate="2036-01-20", notionalPrincipal=number_text(left))).project()
    ahead = [event for event in events if event.time > moment_of("2036-01-20")]
    assert [event.type for event in later] == [event.type for event in ahead]
    assert all(abs(one.payoff - other.payoff) < ONE // 10**9 for one, other in zip(later, ahead, strict=True))
