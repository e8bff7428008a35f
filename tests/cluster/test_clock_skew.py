"""A real cluster whose clocks are wrong for a while."""

import re

import pytest
import trio

from p2pledger import Cluster
from p2pledger.client.access.node_selection import health_of
from p2pledger.oversight.verification.node_checks import node_checks
from p2pledger.primitives.text.dates import DAY_MS
from tests.polling import await_until

pytestmark = pytest.mark.slow


async def test_a_wrong_clock_is_shown_and_leaves_no_trace(tmp_path) -> None:
    async def skew_of(name: str, offset_ms: int) -> dict:
        """Set a clock, wait until its node reports that, and return doctor's check."""
        cluster.skew(name, offset_ms)
        async with cluster.connect(node=name) as client:
            await await_until(
                lambda: health_of(client),
                lambda health: health.clock_skew_ms is not None and abs(health.clock_skew_ms - offset_ms) < 400,
                timeout_s=60,
                interval_s=0.05,
            )
        checks = await trio.to_thread.run_sync(node_checks, cluster.directory)
        return next(check for check in checks if check["name"] == "clock skew")

    async with Cluster(4, seed=7, directory=tmp_path / "net", processes=False) as cluster:
        for name in cluster.nodes[:3]:
            wrong = await skew_of(name, DAY_MS)
            assert not wrong["ok"]
            assert re.fullmatch(rf"{name} is 86,\d+\.\d s ahead of its peers", wrong["found"])
            assert (await skew_of(name, 0))["ok"]
        ledger = await cluster.ledger()
        for _ in cluster.nodes:
            outcome = (await ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1)).check()
            assert outcome.time_ms <= await ledger.clock_ms() + 2_000
