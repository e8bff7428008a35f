"""A broker trades for a customer by name, and only entitled readers see the customer's history."""

import csv
import io
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.market.index.reader import INDEX_FILE, IndexReader
from p2pledger.market.index.shares import share_history
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import genesis_account_id
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import at_noon
from tests.services.web.conftest import bearer, keypair, served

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
        market.set_book(
            venue="VENUE-A", symbol="BOND", security=BOND, money=CASH, tick="0.01", lot=1, timetable=""
        ).check()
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

        def selected(reader):
            out = tmp_path / f"of-customer-{reader}"
            run("report", "export", "all", "--format", "csv", "--out", str(out), "--party", "broker-3", "--as", reader)
            return {x.relative_to(out).parts[0] for x in out.rglob("*.csv") if account in x.read_text()}

        [path] = (tmp_path / "broker-3" / "sub_accounts").rglob("*.csv")
        [account] = [x["account"] for x in csv.DictReader(path.read_text().splitlines())]
        assert selected("broker-3") >= {"movements", "holdings"}
        assert selected("broker-2") == set()

        def feed(party, reader):
            text = run("report", "feed", "--from", day, "--party", party, "--csv", "--as", reader)
            return [(x["seller"], x["buyer"], int(x["quantity"])) for x in csv.DictReader(io.StringIO(text))]

        ledger.trade(HERS, "broker-1", BOND, 2, price=f"200.00 {CASH}").check()
        sales = ("broker-2", 3), ("broker-2", 7), ("broker-1", 2)
        assert feed("broker-3", "broker-3") == [("broker-3", *each) for each in sales]
        assert feed("broker-1", "broker-1") == [("broker-1", *each) for each in sales]
        assert feed("broker-3", "broker-2") == []

        index_file = min(cluster.directory.rglob(INDEX_FILE))
        with served(index_file.parent.parent) as web:
            tokens = [{}, *(bearer(web, keypair(cluster, name), name) for name in ("broker-3", "broker-2"))]
            for path in ("parties/broker-3", "parties/broker-3/positions"):
                assert [account in str(web.get(path, **each)) for each in tokens] == [False, True, False]
            network_id = bytes.fromhex(web.get("status")["network_id"])

        # Release 0.4.0 has left neither this row nor search keys for emptied shares.
        with closing(sqlite3.connect(index_file, isolation_level=None)) as database:
            database.execute("DELETE FROM meta WHERE name = 'unmarked_shares'")
        with closing(IndexReader(index_file.parent, network_id)) as index:
            index.marks, height = lambda _: (), index.height
            read = Reading(index.at(height), SimpleNamespace(height=height), keypair(cluster, "broker-3").public_key)
            fields = Fields((genesis_account_id("broker-3"), 0, height, b""), what="query", count=4)
            assert [each.amount for each in share_history(index, read, fields).lines] == [437, 218, 0]
