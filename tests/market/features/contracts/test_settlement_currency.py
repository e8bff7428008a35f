"""A contract in a currency that the ledger lacks is paid in its ``settlementCurrency``."""

import pytest

from p2pledger.primitives.market.contracts import PublishValue
from tests.market.features.contracts.contracts import MONEY, agreed, begun, loan
from tests.market.features.contracts.endings import AUDITOR, bullet, market
from tests.market.market_world import CASH
from tests.market.trading import TODAY

IN_DOLLARS = {"currency": "USD", "settlementCurrency": MONEY}
FLOATING = {
    "cycleOfRateReset": "P6M",
    "cycleAnchorDateOfRateReset": "2026-09-03",
    "marketObjectCodeOfRateReset": "SOFR",
}


@pytest.mark.parametrize("terms", [bullet(), loan(**FLOATING)], ids=["no interest", "rate resets"])
@pytest.mark.parametrize(("rules", "expected"), [(10, "ok"), (9, "bad_contract")])
def test_events_that_pay_nothing_need_no_asset_in_the_contracts_currency(terms, rules, expected):
    contract = agreed(publishers=("auditor",), **terms | IN_DOLLARS)
    assert market(rules_version=rules).judged(contract, "alice", "bob")[0] == expected


def test_an_interest_free_loan_is_paid_out_and_repaid_at_each_days_rate():
    world = market()
    before = world.free("alice", CASH)
    begun(world, agreed(publishers=("auditor",), **bullet(**IN_DOLLARS)))
    rates = {TODAY + 1: "0.5", TODAY + 2: "0.6"}
    world.do([PublishValue(AUDITOR, f"USD/{MONEY}", day, rate) for day, rate in rates.items()], "auditor")
    world.pass_days(3)
    assert world.free("alice", CASH) - before == 6_000 - 5_000
