"""Events that no schedule foresees, which a ledger hears of while the contract runs."""

from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import moment_of, moment_text
from p2pledger.market.contracts.observed import NOTHING, Observed, Unplanned
from p2pledger.market.contracts.types import contract_of
from tests.market.contracts.samples import ANNUITY, BOND, terms

CALL_MONEY = {name: value for name, value in BOND.items() if name != "maturityDate"} | {
    "contractType": "CLM",
    "dayCountConvention": "A365",
    "cycleOfInterestPayment": "P1M",
    "xDayNotice": "P10D",
}
UNTIL = moment_of("2027-01-01")


def happened(type_: str, day: str, value: int = 0) -> Observed:
    return Observed(events=(Unplanned(moment_of(day), type_, value * ONE),))


def test_money_that_is_called_while_it_runs_comes_back_after_the_notice() -> None:
    state = contract_of(terms(CALL_MONEY), NOTHING, UNTIL).beginning()
    for _ in range(3):
        step = contract_of(terms(CALL_MONEY), NOTHING, UNTIL).next(state)
        assert step is not None
        state = step[1]
    assert moment_text(state.time)[:10] == "2026-03-15"
    called, told = contract_of(terms(CALL_MONEY), happened("XD", "2026-04-01"), UNTIL), []
    while (step := called.next(state)) is not None:
        told.append((moment_text(step[0].time)[:10], step[0].type))
        state = step[1]
    assert told == [("2026-04-01", "XD"), ("2026-04-11", "IP"), ("2026-04-11", "STD")]
    assert state.notional == 0


def test_an_early_repayment_ends_the_loan_earlier_if_that_was_agreed() -> None:
    seen = happened("PP", "2026-06-01", 999_000)
    kept = contract_of(terms(ANNUITY), seen).project()
    assert "PP" not in [event.type for event in kept]
    paid = contract_of(terms(ANNUITY, prepaymentEffect="M"), seen).project()
    last = max(event.time for event in paid if event.payoff)
    assert moment_text(last)[:7] == "2026-06"
    assert sum(event.payoff for event in paid if event.type in ("IED", "PR", "PP", "MD")) == 0


def test_money_comes_and_goes_on_an_account() -> None:
    account = CALL_MONEY | {"contractType": "UMP", "nominalInterestRate": "0"}
    events = contract_of(terms(account), happened("PR", "2026-06-01", 30), UNTIL).project()
    assert [event.payoff // ONE for event in events if event.payoff] == [-100, 30]
    assert events[-1].notional == 70 * ONE


def test_an_american_option_is_exercised_on_the_day_that_its_holder_chooses() -> None:
    option = {
        "contractType": "OPTNS",
        "contractRole": "BUY",
        "statusDate": "2026-01-01",
        "currency": "CNY",
        "maturityDate": "2026-06-30",
        "optionType": "P",
        "optionStrike1": 80,
        "contractStructure": [{"referenceRole": "UDL", "object": {"marketObjectCode": "600000"}}],
    }
    prices = {"600000": ((moment_of("2026-02-01"), 70 * ONE), (moment_of("2026-06-01"), 90 * ONE))}
    seen = Observed(prices, happened("XD", "2026-03-02").events)
    for style, paid in (("A", 10), ("E", 0)):
        events = contract_of(terms(option, optionExerciseType=style), seen).project()
        assert sum(event.payoff for event in events) == paid * ONE


def test_a_contract_may_be_paid_in_another_currency() -> None:
    rates = Observed({"CNY/USD": ((0, ONE // 7),)})
    events = contract_of(terms(BOND, settlementCurrency="USD"), rates).project()
    assert {event.currency for event in events if event.payoff} == {"USD"}
    assert events[0].payoff == -100 * (ONE // 7)


def test_of_several_events_of_a_kind_at_one_moment_none_is_lost() -> None:
    """Two withdrawals in the same second, and the interest of a weekend, which is paid on Monday."""
    moment = moment_of("2026-06-01")
    twice = Observed(events=(Unplanned(moment, "PR", 30 * ONE), Unplanned(moment, "PR", 20 * ONE)))
    account = contract_of(terms(CALL_MONEY | {"contractType": "UMP"}), twice, UNTIL)
    daily = {
        "cycleOfInterestPayment": "P1D",
        "calendar": "MF",
        "businessDayConvention": "CSF",
        "dayCountConvention": "A365",
    }
    for contract in (account, contract_of(terms(BOND, maturityDate="2026-03-01", **daily))):
        steps, state = [], contract.beginning()
        while (step := contract.next(state)) is not None:
            steps.append(step[0])
            state = step[1]
        assert steps == contract.project()
    assert [event.payoff // ONE for event in account.project() if event.type == "PR"] == [30, 20]
