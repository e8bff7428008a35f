"""A broker and its customer cancel their orders, each with only its own key, and mistakes get usable hints."""

import shutil
from datetime import UTC, datetime, timedelta

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.primitives.errors import InvalidInput
from p2pledger.sync import Cluster

pytestmark = pytest.mark.slow

BOND, CASH, HERS = "CND100000017@CSDC", "CNY@ICBC", "broker-1/broker-3"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, seed=7, members=[MemberPlan("VENUE-A", ("venue",))]) as running:
        yield running


@pytest.fixture
def run_as(cluster, p2pledger, tmp_path):
    def run(member, *words):
        (tmp_path / member / "keys").mkdir(parents=True, exist_ok=True)
        for name in "genesis.bin", "cluster.json", f"keys/{member}.json":
            shutil.copy(cluster.directory / name, tmp_path / member / name)
        return p2pledger(*words, "--directory", str(tmp_path / member))

    return run


def test_each_cancels_all_the_orders_that_it_signed(cluster, run_as):
    market = (ledger := cluster.ledger("broker-1")).market
    market.register_account(
        account="broker-1", owner="broker-1", custodian="CSDC", tier="broker", kind="omnibus"
    ).check()
    market.allocate(account="broker-1", source="", target="broker-3", asset=BOND, amount=400).check()
    market.open_sub_account(account="broker-1", customer="broker-3").check()
    market.set_venue(by="CSDC", asset=BOND, venue="VENUE-A", on=True).check()
    market.set_book(venue="VENUE-A", symbol="BOND", security=BOND, money=CASH, tick="0.01", lot=1, timetable="").check()
    for quantity, seller in enumerate((HERS, "broker-1", "broker-3"), 1):
        ledger.sell(seller, "BOND", quantity, price="99.50").check()
    for member, left in ("broker-3", [1, 2]), ("broker-1", []):
        result = run_as(member, "book", "cancel-all", member)
        assert result.code == 0, result.talk
        assert [each.quantity for each in ledger.trading_orders(book="BOND")] == left


def test_no_other_account_is_suggested_for_a_missing_sub_account(cluster, run_as):
    with pytest.raises(InvalidInput) as raised:
        cluster.ledger("broker-1").transfer("broker-1/broker-4", "broker-2", BOND, 1)
    for hint in raised.value.hint, run_as("broker-1", "holdings", "broker-1/broker-4").talk:
        assert "account open-sub" in hint
        assert "Did you mean" not in hint


def test_a_second_price_for_a_day_points_to_its_correction(cluster, run_as):
    words = "market", "publish-value", "--by", "CSDC", "--name", BOND, "--date", "2026-01-05", "--value"
    assert run_as("CSDC", *words, "7").code == 0
    assert "market correct-value" in run_as("CSDC", *words, "8").talk


def test_a_brokers_penalties_include_those_of_its_sub_accounts(p2pledger):
    day = datetime.now(UTC).date() + timedelta(days=1)
    terms = f"--reference T-1 --calendar X --trade-date {day} --settlement-date {day} --legs {HERS},broker-2,{BOND},7"
    with Cluster(1, seed=7) as cluster:
        for line in (
            "account register --account broker-1 --owner broker-1 --custodian CSDC --tier broker --kind omnibus",
            "account open-sub --account broker-1 --customer broker-3",
            (
                "market calendar set --by CSDC --name X --utc-offset +00:00 --opening-time 08:00"
                " --settlement-time 14:00 --cut-off-time 16:00 --late refuse"
            ),
            f"market penalties set-rules --by CSDC --calendar X --money {CASH} --publishers CSDC",
            f"instruction enter --by {HERS} --counterparty broker-2 {terms}",
            f"instruction enter --by broker-2 --counterparty {HERS} {terms}",
        ):
            result = p2pledger(*line.split(), "--directory", str(cluster.directory))
            assert result.code == 0, result.talk
        cluster.fast_forward("48h")
        listed = p2pledger("market", "penalties", "list", "broker-1", "--json", "--directory", str(cluster.directory))
    assert {line["reference"] for line in listed.values["lines"]} == {"T-1"}
