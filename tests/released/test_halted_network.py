"""A network that a fault of rules version 4 has halted recovers as docs/operating/upgrading.md describes.

Processes of the released program die at the reset date of a loan that names no rate. Today's program starts on
their directories, executes that block, and votes itself up to the newest rules.
"""

import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.rules import rules_standing
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.released.history import REPOSITORY, environment_of, program_of

RELEASE = "e67925b"
BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
TIMEOUT_S = 120.0

HALT_A_NETWORK = """
import sys
from contextlib import suppress
from datetime import timedelta
import trio
from p2pledger import Cluster, sync
from p2pledger.primitives.parameters import Parameters

with sync.Cluster(4, seed=7, directory=sys.argv[1], parameters=Parameters(epoch_blocks=20), processes=False) as cluster:
    fields = {"by": "broker-1", "other": "broker-2", "terms": sys.argv[2], "publishers": "CSDC", "greatest_age": 5}
    cluster.ledger("broker-1").do("agree_contract", **fields).check()

async def halt():
    async with Cluster(directory=sys.argv[1], ready_within_s=120) as cluster:
        cluster.advance(timedelta(days=5))
        # A node notices that its clock has jumped only at its next message. The last two may never get the block.
        while len(running := [name for name in cluster.nodes if cluster.node(name).is_running]) > 2:
            for name in running:
                with trio.move_on_after(1), suppress(Exception):
                    async with cluster.connect(node=name):
                        pass
            await trio.sleep(0.2)

trio.run(halt)
"""


def loan_without_a_rate_name() -> Terms:
    """1,000.00 are paid out in two days, and the rate floats from the fourth day on."""

    def day(days: int) -> str:
        return (today + timedelta(days=days)).isoformat()

    today = datetime.now(UTC).date()
    return Terms.read(
        {
            "contractType": "LAX",
            "contractRole": "RPA",
            "statusDate": day(0),
            "currency": CASH,
            "initialExchangeDate": day(2),
            "maturityDate": day(400),
            "notionalPrincipal": "1000",
            "nominalInterestRate": "0.03",
            "dayCountConvention": "A360",
            "gracePeriod": "P5D",
            "arrayCycleAnchorDateOfPrincipalRedemption": [day(200)],
            "arrayNextPrincipalRedemptionPayment": ["500"],
            "arrayIncreaseDecrease": ["DEC"],
            "arrayCycleAnchorDateOfRateReset": [day(4)],
            "arrayRate": ["0.01"],
            "arrayFixedVariable": ["V"],
        }
    )


@pytest.mark.slow
async def test_a_halted_network_continues_with_this_release_and_upgrades_its_rules(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def install(program: Path) -> None:
        for name, value in environment_of(program).items():
            monkeypatch.setenv(name, value)  # the nodes inherit it

    folder = tmp_path / "network"
    install(await trio.to_thread.run_sync(program_of, RELEASE))
    make = [sys.executable, "-c", HALT_A_NETWORK, str(folder), loan_without_a_rate_name().encode().hex()]
    with trio.fail_after(TIMEOUT_S):
        await trio.run_process(make, stdin=subprocess.DEVNULL)
    crash = "AttributeError: 'NoneType' object has no attribute 'encode'"
    assert sum(crash in log.read_text() for log in folder.glob("nodes/*/node.log")) >= 2

    install(REPOSITORY)
    async with Cluster(directory=folder, ready_within_s=TIMEOUT_S) as cluster:
        ledger = await cluster.ledger("broker-1")
        (await ledger.trade("broker-3", "broker-4", BOND, 5, price=f"500 {CASH}")).check()
        assert (await ledger.holdings("broker-1"))[CASH] == 10_000_000 - 1_000
        assert (await rules_standing(RemoteNetwork(folder))).in_force == NEWEST_RULES

        [task] = (await ledger.client.tasks(cluster.consortium.account("broker-1"))).statement.lines
        assert task.what == "end_contract"
        repayment = {"source": "broker-2", "target": "broker-1", "asset": CASH, "amount": 1_000}
        (await ledger.all_of([("transfer", repayment), ("end_contract", {"contract": task.reference.hex()})])).check()
        assert (await ledger.holdings("broker-1"))[CASH] == 10_000_000

        last = (await ledger.trade("broker-3", "broker-4", BOND, 5, price=f"500 {CASH}")).check()
        standings = await wait_agreement(cluster, TIMEOUT_S, last.height)
        assert standings.keys() == set(cluster.nodes)
        assert len(set(standings.values())) == 1
