"""A notebook: its cells run in Jupyter's own kernel, whose asyncio loop runs, and answers are tables."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from jupyter_client.blocking.client import BlockingKernelClient
from jupyter_client.manager import start_new_kernel

pytestmark = pytest.mark.slow

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/python.md"
TIMEOUT_S = 120
START = """
from p2pledger import aio, sync
cluster = sync.Cluster(1, seed=7).start()
ledger = cluster.ledger("broker-1")
"""
TRADE = 'ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")'
AWAITED = """
async with aio.connect(cluster.directory, member="broker-2") as other:
    held = await other.holdings("broker-2")
held
"""


@pytest.fixture
def kernel() -> Iterator[BlockingKernelClient]:
    manager, client = start_new_kernel(startup_timeout=TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop_channels()
        manager.shutdown_kernel()


def shown(kernel: BlockingKernelClient, cell: str) -> str:
    """What a notebook shows below a cell: what it printed, and its answer, in HTML where it has that."""
    told: list[dict[str, Any]] = []
    reply = kernel.execute_interactive(cell, timeout=TIMEOUT_S, output_hook=told.append)
    assert reply["content"]["status"] == "ok", reply["content"]
    below = [message["content"] for message in told if message["msg_type"] in ("stream", "execute_result")]
    return "".join(one.get("text") or one["data"].get("text/html", one["data"]["text/plain"]) for one in below)


def test_the_first_program_of_the_documentation_runs_in_a_cell(kernel: BlockingKernelClient) -> None:
    program = re.findall(r"^```python\n(.*?)^```$", PAGE.read_text("utf-8"), re.MULTILINE | re.DOTALL)[0]
    seller, buyer = shown(kernel, program).splitlines()
    assert (seller[:8], "Decimal('999950')" in seller) == ("broker-1", True)
    assert (buyer[:8], "Decimal('1000050')" in buyer) == ("broker-2", True)


def test_a_notebook_starts_a_market_and_settles_a_trade(kernel: BlockingKernelClient) -> None:
    assert shown(kernel, "import asyncio; asyncio.get_running_loop().is_running()") == "True"
    shown(kernel, START)
    assert "<th>outcome</th><td>All operations were executed.</td>" in shown(kernel, TRADE)
    assert "<th>CND100000017@CSDC</th><td>999,950</td>" in shown(kernel, 'ledger.holdings("broker-1")')
    assert "<th>CND100000017@CSDC</th><td>1,000,050</td>" in shown(kernel, AWAITED)
    shown(kernel, "cluster.close()")
    assert shown(kernel, "cluster.directory.exists()") == "False"
