"""Contracts on a real cluster whose clocks are set ahead: a bond, a swap, an option, and somebody who does not pay.

After the signatures nobody acts for broker-2 and broker-3 any more.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest
import trio

from p2pledger import Cluster, Ledger
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.views import ContractLine
from tests.cluster.loans import BOND, CASH, TIMEOUT_S, after, loan
from tests.cluster.nodes import PROCESSES
from tests.polling import await_until

SWAP: dict[str, Any] = {
    **loan(1, "10000000"),
    "contractType": "SWPPV",
    "contractRole": "RFL",
    "deliverySettlement": "S",
    "nominalInterestRate2": "0.01",
    "cycleAnchorDateOfRateReset": after(182),
    "cycleOfRateReset": "P180D",
    "marketObjectCodeOfRateReset": "SHIBOR",
}
OPTION: dict[str, Any] = {
    "contractType": "OPTNS",
    "contractRole": "BUY",
    "statusDate": after(0),
    "currency": CASH,
    "maturityDate": after(30),
    "optionType": "C",
    "optionStrike1": "50",
    "quantity": "1",
    "contractStructure": [{"object": {"marketObjectCode": "ACME"}, "referenceType": "MOC", "referenceRole": "UDL"}],
    "gracePeriod": "P1D",
}


async def agreed(ledger: Ledger, terms: dict[str, Any], by: str, other: str, publishers: str = "") -> bytes:
    """The identifier of a new contract."""
    data = Terms.read(terms).encode()
    fields = {"by": by, "other": other, "terms": data.hex(), "publishers": publishers, "greatest_age": 400}
    (await ledger.do("agree_contract", **fields)).check()
    lines = (await ledger.client.contracts((await ledger.names()).accounts[by])).statement.lines
    return next(line.contract for line in lines if line.terms == data)


async def line_of(ledger: Ledger, contract: bytes) -> ContractLine:
    return (await ledger.client.contract(contract)).statement.lines[0]


async def run_to_its_end(cluster: Cluster, ledger: Ledger, contract: bytes) -> None:
    """Sets the clocks to whatever is due next, until nothing is."""
    while (line := await line_of(ledger, contract)).next_ms:
        now_ms = datetime.now(UTC).timestamp() * 1_000 + cluster.ahead_ms
        cluster.advance(timedelta(milliseconds=max(0, line.next_ms - now_ms)))
        await await_until(
            lambda: line_of(ledger, contract),
            lambda current: current.next_ms != line.next_ms,
            timeout_s=TIMEOUT_S,
            interval_s=0.05,
        )


@pytest.mark.slow
async def test_contracts_run_from_signature_to_end() -> None:
    """A loan for five years, a swap for one, an option for a month, and a loan that is not paid back."""
    async with Cluster(4, seed=7, processes=PROCESSES) as cluster:
        ledger = await cluster.ledger("broker-1")
        people = [f"broker-{number}" for number in range(1, 7)]
        for name, days, value in (("SHIBOR", 182, "0.04"), ("SHIBOR", 362, "0.04"), ("ACME", 30, "57.25")):
            (await ledger.do("publish_value", by="CSDC", name=name, day=after(days), value=value)).check()
        bond = await agreed(ledger, loan(), "broker-1", "broker-2")
        swap = await agreed(ledger, SWAP, "broker-1", "broker-3", "CSDC")
        option = await agreed(ledger, OPTION, "broker-1", "broker-3", "CSDC")
        unpaid = await agreed(ledger, loan(1), "broker-4", "broker-5")
        collateral = {"contract": unpaid.hex(), "by": "broker-5", "asset": BOND, "amount": 500}
        (await ledger.do("secure_contract", **collateral)).check()
        (await ledger.transfer("broker-5", "broker-6", CASH, (await ledger.holdings("broker-5"))[CASH])).check()
        before = {name: await ledger.holdings(name) for name in people}
        cluster.advance(timedelta(days=3))
        await await_until(
            lambda: ledger.holdings("broker-5"),
            lambda held: held.get(CASH) == 1_000_000,
            timeout_s=TIMEOUT_S,
            interval_s=0.05,
        )
        # What he is lent is gone as well.
        (await ledger.transfer("broker-5", "broker-6", CASH, 1_000_000)).check()
        await run_to_its_end(cluster, ledger, unpaid)
        await run_to_its_end(cluster, ledger, bond)
        statuses = [(await line_of(ledger, each)).status for each in (bond, swap, option, unpaid)]
        assert statuses == ["ended", "ended", "ended", "defaulted"]
        held = {name: await ledger.holdings(name) for name in people}
        cash = {name: held[name].get(CASH, 0) - before[name].get(CASH, 0) for name in people}
        assert cash == {
            "broker-1": Decimal("200007.25"),  # interest of 150,000, the swap's 50,000, and the option
            "broker-2": -150_000,
            "broker-3": Decimal("-50007.25"),
            "broker-4": -1_000_000,
            "broker-5": 0,
            "broker-6": 1_000_000,
        }
        bonds = {name: held[name].get(BOND, 0) - before[name].get(BOND, 0) for name in people}
        assert bonds == {**dict.fromkeys(people, 0), "broker-4": 500}


@pytest.mark.slow
async def test_a_bond_pays_its_holders_for_five_years_and_is_redeemed() -> None:
    """The issuer signs once. No holder ever acts."""
    async with Cluster(4, seed=7, processes=PROCESSES) as cluster:
        ledger, bond = await cluster.ledger("broker-1"), "DE0005140008@CSDC"
        (await ledger.do("define", asset=bond, kind="security", decimals=0, issuer="broker-1", name="Bond")).check()
        for holder, units in (("broker-2", 7), ("broker-3", 3)):
            (await ledger.do("issue", asset=bond, target=holder, amount=units)).check()
        before = {name: await ledger.holdings(name) for name in ("broker-1", "broker-2", "broker-3")}
        terms = Terms.read(loan(principal="100")).encode().hex()
        (await ledger.do("service_bond", by="broker-1", asset=bond, per=1, terms=terms)).check()
        with trio.fail_after(TIMEOUT_S):
            while (await ledger.holdings("broker-2")).get(bond) or len(paid := await paid_of(ledger, bond)) < 11:
                lines = (await ledger.client.actions(asset_id(bond))).statement.lines
                next_ms = min((line.pay_ms for line in lines if line.status != "paid"), default=0)
                now_ms = datetime.now(UTC).timestamp() * 1_000 + cluster.ahead_ms
                cluster.advance(timedelta(milliseconds=max(0, next_ms - now_ms)))
                await trio.sleep(0.1)
        assert sorted(paid) == [1_500] * 10 + [100_000]
        gains = [(await ledger.holdings(name))[CASH] - held[CASH] for name, held in before.items()]
        assert gains == [-1_150, 805, 345]


async def paid_of(ledger: Ledger, asset: str) -> list[int]:
    lines = (await ledger.client.actions(asset_id(asset))).statement.lines
    return [line.paid for line in lines if line.status == "paid"]
