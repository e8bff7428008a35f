"""A reorganisation moves the clocks past midnight, so it has a cluster of its own."""

from datetime import timedelta

import pytest
import trio

import p2pledger
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import at_noon
from tests.services.fix.gateway.market import SHARE, VENUE, Screen, Site, opening, session

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster():
    with Cluster([VENUE], seed=7, index=True, processes=False) as cluster:
        cluster.ledger().all_of(opening()).check()
        yield cluster


async def test_a_split_cancels_a_resting_order_as_a_corporate_action(cluster, tmp_path):
    today = await trio.to_thread.run_sync(at_noon, cluster)
    async with p2pledger.connect(cluster.directory) as ledger:
        site = Site(cluster.directory, tmp_path, ledger)
        await site.list_book(reference_price="10")
        tenant = site.tenant(VENUE, session("ONE", ["broker-1"]), session("DATA", [], ["market_data"]))
        async with site.gateway(tenant), site.trader("ONE") as one, site.trader("DATA") as data:
            one.order("A", "buy", 10, "9", TimeInForce=1)
            await one.report("A", "0", "0", 0, 10)
            data.market_data("M", 1, "015")
            screen = Screen()
            screen.apply(await data.expect("W", NoMDEntries=2))
            terms = {"kind": "split", "asset": SHARE, "record_day": str(today), "outturns": f"{SHARE},2,1"}
            (await ledger.do("announce_reorganisation", by="CCDC", **terms)).check()
            await trio.to_thread.run_sync(cluster.fast_forward, timedelta(days=1))
            await one.report("A", "4", "4", 0, 0, "split", ExecRestatementReason=0)
            while screen.levels or screen.entries["5", ""][0] != "5.00":
                screen.apply(await data.next())
