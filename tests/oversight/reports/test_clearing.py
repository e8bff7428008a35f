"""Reports and trails where trades are netted, or split by a central counterparty."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, Market, at_noon
from tests.oversight.reports.waiting import catch_up

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, seed=7, index=True, processes=False, members=[MemberPlan("VENUE-A", ("venue",))]) as made:
        yield made


@pytest.fixture(scope="module")
def market(cluster: Cluster) -> Market:
    cluster.ledger().market.set_venue(by="CSDC", asset=BOND, venue="VENUE-A", on=True).check()
    return Market(cluster.directory, at_noon(cluster))


def trade(cluster: Cluster, market: Market, name: str, seller: str, buyer: str, quantity: int, **netting: str) -> None:
    """One trade for 100.00 in a market of its own."""
    do, hours = cluster.ledger().market, {"opening_minute": "09:00", "cut_off_minute": "18:00"}
    do.set_calendar(
        by="CSDC", name=name, utc_offset="+00:00", settlement_minute="17:00", late="refuse", **hours
    ).check()
    do.set_netting(by="CSDC", market=name, money=CASH, **netting).check()
    for member in (seller, buyer):
        do.authorise_venue(account=member, venue="VENUE-A", on=True).check()
        do.join_market(account=member, market=name, money=CASH).check()
    do.post_cover(account=buyer, market=name, asset=CASH, amount="500.00").check()
    do.join_market(account=buyer, market=name, money=CASH, cap="500.00").check()
    legs = [
        {"giver": seller, "taker": buyer, "asset": BOND, "amount": quantity},
        {"giver": buyer, "taker": seller, "asset": CASH, "amount": "100.00"},
    ]
    terms = {"trade_day": market.day(0), "settle_day": market.day(0), "calendar": name, "reference": name}
    do.instruct(by="VENUE-A", origin="venue", tolerance=0, leg_count=2, legs=legs, **terms).check()


def test_netted_cash_is_owed_until_its_cycle_closes(cluster: Cluster, market: Market) -> None:
    trade(cluster, market, "CASH", "broker-1", "broker-2", 1, mode="cash")
    catch_up(cluster)
    asked = "report", "exposure", "--party", "broker-1"
    assert market.lines(*asked, of="debtor asset gross") == [("broker-2", CASH, "100.00")]
    cluster.ledger().market.close_cycle(market="CASH", cycle=1).check()
    catch_up(cluster)
    assert market.lines(*asked) == []


def test_repos_are_loans_with_their_collateral(cluster: Cluster, market: Market, tmp_path: Path) -> None:
    do, sides = cluster.ledger().market, {"seller": "broker-5", "buyer": "broker-6", "money": CASH}
    do.publish_value(by="CSDC", name=BOND, day=market.day(0), value="100").check()
    terms = {"money": CASH, "eligible": f"{BOND},2%", "publishers": "CSDC", "calendar": ""}  # Repos start at once.
    do.agree_repo_terms(by="broker-5", other="broker-6", **terms).check()
    for kind, units in (("pledged_repo", 10), ("title_transfer", 20)):
        do.open_repo(**sides, kind=kind, asset=BOND, units=units, rate="1.8%").check()
    catch_up(cluster)
    assert market.lines("report", "exposure", "--party", "broker-5", of="debtor asset loans secured") == [
        ("broker-6", BOND, "20", "0"),
        ("broker-5", BOND, "0", "10"),
        ("broker-5", CASH, "2940.00", "0.00"),
    ]
    statement = market.run("statement", "broker-5", "--from", market.day(-1), "--asset", BOND, "--json").values
    assert [line["reference"].split()[0] for line in statement["movements"] if line["bucket"] == "pledged"] == ["repo"]
    assert "'record': 'repo'" in str(market.lines("audit", "trail", "broker-5", "--proof", tmp_path / "p"))


def test_a_split_trade_counts_once_and_has_one_trail(cluster: Cluster, market: Market, tmp_path: Path) -> None:
    ledger = cluster.ledger()
    trade(cluster, market, "FULL", "broker-3", "broker-4", 1_000_001, mode="both", central_counterparty="CCDC")
    for cycle in (1, 2):
        ledger.market.close_cycle(market="FULL", cycle=cycle).check()
        ledger.transfer("broker-8", "broker-3", BOND, 1).check()
        catch_up(cluster)
    lines = [line for line in market.lines("report", "feed", of="reference venue seller buyer") if line[0] == "FULL"]
    assert lines == [("FULL", "VENUE-A", "broker-3", "broker-4")]
    sides = market.lines("report", "feed", "--party", "CCDC", of="seller buyer")
    assert sorted(sides) == [("CCDC", "broker-4"), ("broker-3", "CCDC")]
    steps = market.lines("audit", "trail", "FULL", "--proof", tmp_path / "p")
    assert len({each["of"] for step in steps for each in step["changes"] if each["record"] == "instruction"}) == 3
    assert market.lines("audit", "trail", "broker-3", "--proof", tmp_path / "p")
