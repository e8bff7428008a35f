"""A broker trades for a customer by name, and only entitled readers see the customer's history."""

import csv
import io

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.primitives.errors import InvalidInput
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import at_noon

pytestmark = pytest.mark.slow

BOND, CASH, HERS = "CND100000017@CSDC", "CNY@ICBC", "broker-1/broker-3"


def test_a_customers_business_and_history(p2pledger, tmp_path):
    with Cluster(1, seed=7, index=True, members=[MemberPlan("VENUE-A", ("venue",))]) as cluster:
        ledger, day = cluster.ledger("broker-1"), str(at_noon(cluster))
        market = ledger.market

        def run(*words):
            result = p2pledger(*words, "--directory", str(cluster.directory))
            assert result.code == 0, result.talk
            return result.data

        market.register_account(
            account="broker-1", owner="broker-1", custodian="CSDC", tier="broker", kind="omnibus"
        ).check()
        market.allocate(account="broker-1", source="", target="broker-3", asset=BOND, amount=437).check()
        market.allocate(account="broker-1", source="broker-3", target="broker-4", asset=BOND, amount=219).check()
        market.open_sub_account(account="broker-1", customer="broker-3").check()
        market.set_venue(by="CSDC", asset=BOND, venue="VENUE-A", on=True).check()
        market.set_book(venue="VENUE-A", symbol="BOND", security=BOND, money=CASH, tick="0.01", lot=1).check()
        ledger.trade(HERS, "broker-2", BOND, 3, price=f"300.00 {CASH}").check()
        ledger.sell(HERS, "BOND", 10, price="99.50").check()
        run("book", "sell", HERS, "BOND", "20", "--price", "99.50")
        run("tx", "transfer", HERS, "broker-2", BOND, "5")
        ledger.buy("broker-2", "BOND", 7, price="99.50").check()
        market.instruct(
            by=HERS, origin="party", counterparty="broker-2", reference="T-1", trade_day=day, settle_day=day,
            calendar="", tolerance=0, leg_count=2, legs=f"{HERS},broker-2,{BOND},1; broker-2,{HERS},{CASH},1.00",
        ).check()  # fmt: skip
        with pytest.raises(InvalidInput):
            cluster.ledger("broker-2").transfer("broker-2", HERS, BOND, 1)

        def movements(reader):
            text = run("statement", "broker-3", "--from", day, "--asset", BOND, "--csv", "--as", reader)
            return [(x["bucket"], int(x["amount"])) for x in csv.DictReader(io.StringIO(text)) if x["business_cause"]]

        def exported(reader):
            run("report", "export", "all", "--format", "csv", "--out", str(tmp_path / reader), "--as", reader)
            tables = ((tmp_path / reader / name).rglob("*.csv") for name in ("customer_shares", "sub_accounts"))
            return [
                [x["customer"] for path in paths for x in csv.DictReader(path.read_text().splitlines())]
                for paths in tables
            ]

        lines = movements("broker-3")
        assert [amount for bucket, amount in lines if bucket == "share"] == [437, -219, -218]
        assert [amount for bucket, amount in lines if bucket == "free"] == [218, -3, -10, -20, -5]
        assert ("escrowed", -7) in lines
        assert movements("broker-2") == []
        assert exported("broker-3") == [["broker-3"] * 3, ["broker-3"]]
        assert exported("broker-2") == [[], []]
