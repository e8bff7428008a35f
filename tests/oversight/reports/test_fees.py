"""In a closed network no report, trail, export or HTTP resource shows one side the other side's fee."""

import re
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.index_folder import folder_of
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, Market, at_noon
from tests.oversight.reports.waiting import catch_up
from tests.services.web.conftest import bearer, keypair, served

pytestmark = pytest.mark.slow

OWN, OTHER = "31.57", "47.19"
"""The fees of the reader, broker-1, and of its buyer, broker-2."""
LEAK = re.compile(r"(?<![\w:.])(47\.19|4719|147\.19|178\.76)(?!\w)")
"""The buyer's fee, also in cents or in a sum with the price. Hashes and times may contain such digits."""
TRADES = {"DONE": (3, 0), "SHORT": (10**8, 0), "LATER": (3, 9)}
"""Reference -> quantity and settlement day."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, seed=7, index=True, processes=False, members=[MemberPlan("VENUE-A", ("venue",))]) as made:
        yield made


@pytest.fixture(scope="module")
def market(cluster: Cluster) -> Market:
    made, do = Market(cluster.directory, at_noon(cluster)), cluster.ledger().market
    do.set_venue(by="CSDC", asset=BOND, venue="VENUE-A", on=True).check()
    for member in ("broker-1", "broker-2"):
        do.authorise_venue(account=member, venue="VENUE-A", on=True).check()
    for reference, (quantity, day) in TRADES.items():
        legs = [
            {"giver": "broker-1", "taker": "broker-2", "asset": BOND, "amount": quantity},
            {"giver": "broker-2", "taker": "broker-1", "asset": CASH, "amount": "100.00"},
            {"giver": "broker-1", "taker": "VENUE-A", "asset": CASH, "amount": OWN},
            {"giver": "broker-2", "taker": "VENUE-A", "asset": CASH, "amount": OTHER},
        ]
        terms = {"trade_day": made.day(0), "settle_day": made.day(day), "reference": reference}
        do.instruct(by="VENUE-A", origin="venue", tolerance=0, leg_count=4, legs=legs, **terms).check()
        do.settle(by="VENUE-A", instruction=reference)
    before_ms = cluster.ledger().transfer("broker-8", "broker-7", CASH, 1).time_ms
    cluster.advance(timedelta(days=1))
    while cluster.ledger().transfer("broker-8", "broker-7", CASH, 1).time_ms < before_ms + 86_000_000:
        pass
    assert made.run("network", "readers", "close").code == 0
    catch_up(cluster)
    return made


def shown(market: Market, *arguments: object, reader: str = "broker-1") -> str:
    done = market.run(*arguments, "--as", reader, "--json")
    assert done.code == 0, (arguments, done.data)
    return done.data


def test_trails_and_reports(market: Market) -> None:
    for subject in ("DONE", "SHORT", "broker-1", CASH):
        assert OWN in (trail := shown(market, "audit", "trail", subject))
        assert not LEAK.search(trail), subject
    assert not LEAK.search(shown(market, "audit", "trail", BOND))
    assert LEAK.search(shown(market, "audit", "trail", "DONE", reader="broker-2"))
    for report in ("feed", "venues", "fails", "exposure"):
        assert not LEAK.search(shown(market, "report", report)), report
    assert '"value": "100.00"' in shown(market, "report", "fails")


def test_exports(market: Market, tmp_path: Path) -> None:
    shown(market, "report", "export", "all", "--format", "csv", "--out", tmp_path)
    files = {path.name: path.read_text() for path in tmp_path.rglob("*.csv")}
    assert [name for name, text in files.items() if LEAK.search(text)] == []
    assert OWN in next(text for name, text in files.items() if name.startswith("legs"))


def test_the_http_api_from_which_the_explorer_reads(cluster: Cluster, market: Market) -> None:
    with served(folder_of(cluster.directory)) as web:
        token = bearer(web, keypair(cluster, "broker-1"))
        found = [web.get(f"instructions/{reference}", **token) for reference in TRADES]
        heights = {step["height"] for each in found for step in each["steps"]}
        paths = [
            "instructions", "exceptions", "due", "trades", "reports/fails", "reports/exposure", "search?text=DONE",
            *(f"parties/broker-1/{each}" for each in ("positions", "tasks", "events", "ladder")),
            *(f"blocks/{height}/transactions" for height in heights),
            *(f"views/settled?height={height}&skip=0" for height in heights),
        ]  # fmt: skip
        assert [path for path in paths if LEAK.search(str(web.get(path, **token)))] == []
        assert all(OWN in str(each) and not LEAK.search(str(each)) for each in found)
        assert LEAK.search(str(web.get("instructions/DONE", **bearer(web, keypair(cluster, "broker-2")))))
