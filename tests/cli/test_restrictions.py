"""A founder's sale and a drag-along on a real cluster, each party with only its own key."""

import csv
import json
import re
import shutil
from datetime import timedelta
from decimal import Decimal

import pytest

from p2pledger import sync

SHARE, CASH = "US0378331005@CSDC", "CNY@ICBC"


@pytest.mark.slow
def test_a_sale_and_a_takeover_with_each_partys_own_key(p2pledger, tmp_path):
    folder, keys = tmp_path / "cluster", tmp_path / "keys"
    with sync.Cluster(1, seed=7, directory=folder, index=True) as cluster:
        ledger = cluster.ledger("CSDC")
        ledger.market.define(asset=SHARE, kind="security", decimals=1, issuer="broker-8", name="Share").check()
        for holder, amount in (("broker-1", 600), ("broker-2", 300), ("broker-3", 100)):
            ledger.market.issue(asset=SHARE, target=holder, amount=amount).check()
        shutil.copytree(folder / "keys", keys)

        def run(members, line, code=0):
            for path in (folder / "keys").glob("*.json"):
                path.unlink()
            for member in members.split():
                shutil.copy(keys / f"{member}.json", folder / "keys")
            done = p2pledger(*line.split(), "--directory", folder)
            assert done.code == code, done
            return done.data + done.talk * bool(code)

        run(
            "broker-8 CSDC",
            f"company restrictions set --by broker-8 --asset {SHARE} --money {CASH} --founders broker-1 "
            "--representatives broker-2 --threshold 1 --needs-approval on --investor-refusal on --tag-along on "
            "--investor-days 1 --drag-majority 60% --floor-price 10 --issuable 50",
        )
        assert "by 60% of the outstanding shares" in run("broker-2", f"company restrictions show {SHARE}")
        assert "offer a sale" in run("broker-1", f"tx transfer broker-1 broker-4 {SHARE} 5", 1)
        terms = f"--asset {SHARE} --price 12.5 --expires 10d --json"
        made = run("broker-1", f"company sale offer --by broker-1 --buyer broker-4 --quantity 90 {terms}")
        sale = json.loads(made)["object"][:8]
        assert json.loads(made)["waits_for"] == ["the buyer to accept the sale"]
        assert "waits for the company" in run("broker-4", f"company sale accept --by broker-4 --sale {sale}")
        assert "silence approves" in run("broker-8", "party tasks broker-8")
        run("broker-8", f"company sale approve --by broker-8 --sale {sale}")
        assert "investors decide" in run("broker-2", "company sale list broker-2")
        run("broker-2", f"company sale tag --by broker-2 --sale {sale}")
        run("broker-3", f"company sale buy --by broker-3 --sale {sale} --quantity 20.5")
        cluster.fast_forward(timedelta(days=2))
        assert re.search(r"status +completed", run("broker-1", f"company sale show {sale}"))
        statement = run("broker-2", "statement broker-2 --from 2016-01-01 --to 2100-01-01")
        assert re.search(r"trade sale +broker-3 .* \+256.25", statement), statement
        feed = json.loads(run("broker-2", "report feed --json"))["lines"]
        assert sorted((each["seller"], each["buyer"], each["quantity"], each["price"]) for each in feed) == [
            ("broker-1", "broker-4", "60.0", "12.5"),
            ("broker-2", "broker-3", "20.5", "12.5"),
            ("broker-2", "broker-4", "9.5", "12.5"),
        ]
        run("CSDC", f"report export trades --format csv --out {tmp_path}/out")
        rows = [row for path in tmp_path.glob("out/**/*.csv") for row in csv.DictReader(path.read_text().splitlines())]
        assert [row["method"] for row in rows] == ["sale"] * 3

        assert "below_floor" in run("broker-5", f"company sale drag --by broker-5 {terms.replace('12.5', '9')}", 1)
        drag = json.loads(run("broker-5", f"company sale drag --by broker-5 {terms}"))["object"]
        run("broker-1", f"company sale consent --by broker-1 --sale {drag[:8]}")
        assert "540.0 shares of 600.0 needed" in run("broker-2", f"company sale show {drag[:8]}")
        with sync.connect(folder, member="broker-2") as own:
            assert set(own.restrictions(SHARE).founders) == {"broker-1", "broker-4"}
            [bid] = own.sales("broker-2")
            assert (bid.kind, bid.buyer, bid.price) == ("drag_along", "broker-5", Decimal("12.50"))
            own.market.consent_to_drag(by="broker-2", sale=bid.id).check()
            assert own.sale(drag).status == "agreed"
        cluster.fast_forward(timedelta(days=2))
        assert re.search(r"broker-5 .*1,000.0", run("broker-8", f"asset holders {SHARE}"))
        assert re.search(r"takeover +done: 12.5 ", run("broker-3", f"company sale show {drag[:8]}"))
