"""A bond runs from subscription to redemption on a founded network, where each party follows its own tasks."""

import json

import pytest

from tests.cluster.institutions.issuance import OPENING_CASH, founded_network
from tests.cluster.institutions.market import CASH

pytestmark = pytest.mark.slow

BOND = "DE0001102580@CSD"
UNITS = {"Ida": 30, "Jon": 20, "Kim": 10}
COUPON = 14
"""Of one bond: 1,000 at 6 % for 84 of 360 days."""


def test_a_bond_is_subscribed_pays_two_coupons_and_is_redeemed(tmp_path, monkeypatch) -> None:
    with founded_network(tmp_path, monkeypatch) as network:
        day = network.day
        network.list_security(BOND, "Acme 6 % note", 60, cfi="DBFUFR", ticker="ACME6", maturity_date=day(170))
        terms = {
            "contractType": "PAM",
            "contractRole": "RPA",
            "currency": CASH,
            "statusDate": day(0),
            "initialExchangeDate": day(2),
            "maturityDate": day(170),
            "notionalPrincipal": "1000",
            "nominalInterestRate": "6 %",
            "dayCountConvention": "A360",
            "cycleAnchorDateOfInterestPayment": day(86),
            "cycleOfInterestPayment": "P84D",
        }
        (tmp_path / "Acme/bond.json").write_text(json.dumps({"terms": terms}))
        network.propose("contract service bond.json", asset=BOND, by="Acme", per=1)
        network.offer(BOND, 60, price=1_000)

        for who, units in UNITS.items():
            network.subscribe(who, units)
        network.set_clock(1)
        network.await_holdings("Acme", {CASH: 60_000})
        network.run("Acme", "tx transfer Acme Bank", CASH, 60_000)  # It spends the proceeds.

        def deposit_for(kind: str) -> str:
            """Deposit at the bank the amount that the company's task names, and fund the payment."""
            action, amount = network.await_funding_task(kind)
            network.run("Bank", "asset issue", asset=CASH, target="Acme", amount=amount)
            network.run("Acme", "asset action fund", action=action, money=CASH, amount=amount)
            return amount

        network.set_clock(84)  # the day before the record date
        assert deposit_for("interest") == "840.00"
        network.set_clock(86)
        for who, units in UNITS.items():
            network.await_holdings(who, {BOND: units, CASH: OPENING_CASH - units * (1_000 - COUPON)})

        network.set_clock(168)
        assert (deposit_for("interest"), deposit_for("redemption")) == ("840.00", "60,000.00")
        network.set_clock(170)
        for who, units in UNITS.items():
            network.await_holdings(who, {CASH: OPENING_CASH + units * 2 * COUPON})
        assert network.holdings("Acme") == {}
        network.assert_finished_and_private()
