"""The fixture for other people's tests, in a session of pytest as they would run it."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sizes import sized

pytestmark = pytest.mark.slow

PAGE = Path(__file__).resolve().parent.parent / "docs/reference/python.md"
TRADES = sized(3, full=14)
CONFIGURATION = """
[pytest]
trio_mode = true
"""
SUITE = """
import asyncio
from datetime import timedelta

import pytest

import p2pledger
from p2pledger import aio

BOND = "CND100000017@CSDC"
PRICE = "5012.50 CNY@ICBC"


@pytest.mark.parametrize("number", range(TRADES))
def test_a_trade_finds_the_opening_balances(p2pledger_cluster, number):
    ledger = p2pledger_cluster.ledger("broker-1")
    assert ledger.holdings("broker-2")[BOND] == 1_000_000
    ledger.trade("broker-1", "broker-2", BOND, 50, price=PRICE, once="T-1").check()
    assert ledger.holdings("broker-2")[BOND] == 1_000_050


async def test_with_trio(p2pledger_cluster):
    async with p2pledger.connect(p2pledger_cluster.directory, member="broker-1") as ledger:
        (await ledger.trade("broker-1", "broker-2", BOND, 50, price=PRICE)).check()
        assert (await ledger.holdings("broker-2"))[BOND] == 1_000_050


def test_with_asyncio(p2pledger_cluster):
    async def trade():
        async with aio.connect(p2pledger_cluster.directory, member="broker-1") as ledger:
            (await ledger.trade("broker-1", "broker-2", BOND, 50, price=PRICE)).check()
            return await ledger.holdings("broker-2")

    assert asyncio.run(trade())[BOND] == 1_000_050


def test_a_node_is_lost(p2pledger_cluster):
    p2pledger_cluster.kill("VENUE-A")
    p2pledger_cluster.ledger("broker-1").trade("broker-1", "broker-2", BOND, 50, price=PRICE).check()


def test_time_passes(p2pledger_cluster):
    assert all(node.state == "running" for node in p2pledger_cluster.ps())
    ledger = p2pledger_cluster.ledger("broker-1")
    before = ledger.transfer("broker-1", "broker-2", BOND, 1).check().time_ms
    p2pledger_cluster.advance(timedelta(days=3))
    after = ledger.transfer("broker-1", "broker-2", BOND, 1).check().time_ms
    assert 3 * 86_400_000 <= after - before < 4 * 86_400_000


def test_time_is_back(p2pledger_cluster):
    import time

    outcome = p2pledger_cluster.ledger("broker-1").transfer("broker-1", "broker-2", BOND, 1).check()
    assert abs(outcome.time_ms - 1_000 * time.time()) < 3_600_000
"""


def test_a_suite_of_tests_shares_one_market(tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").write_text(CONFIGURATION)
    (tmp_path / "test_market.py").write_text(SUITE.replace("TRADES", str(TRADES)))
    examples = re.findall(r"^```python\n(.*?)^```$", PAGE.read_text(encoding="utf-8"), re.M | re.S)
    [documented] = [example for example in examples if "p2pledger_cluster" in example]
    (tmp_path / "test_documented.py").write_text(documented)
    command = [sys.executable, "-m", "pytest", "-q", "--durations=5", "-p", "no:schemathesis"]
    ran = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert f"{TRADES + 6} passed" in ran.stdout, ran.stdout
