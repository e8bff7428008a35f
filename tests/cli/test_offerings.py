"""A lottery, an auction and a campaign on a real cluster, each party with only its own key."""

from __future__ import annotations

import csv
import hashlib
import json
import shutil
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import pytest

from p2pledger import sync
from tests.cli.commands import Command

SHARE, CASH = "US0378331005@CSDC", "CNY@ICBC"


@pytest.mark.slow
def test_an_issuer_raises_money_from_investors_with_their_own_keys(p2pledger: Command, tmp_path: Path) -> None:
    folder, keys, report = tmp_path / "cluster", tmp_path / "keys", tmp_path / "report.txt"
    with sync.Cluster(1, seed=7, directory=folder, index=True) as cluster:
        ledger = cluster.ledger("CSDC")
        ledger.market.define(asset=SHARE, kind="security", decimals=1, issuer="broker-8", name="Share").check()
        ledger.market.issue(asset=SHARE, target="broker-8", amount=1_000).check()
        shutil.copytree(folder / "keys", keys)

        def run(member: str, line: str, code: int = 0) -> str:
            for path in (folder / "keys").glob("*.json"):
                path.unlink()
            shutil.copy(keys / f"{member}.json", folder / "keys")
            done = p2pledger(*line.split(), "--directory", folder)
            assert done.code == code, done
            return done.data + done.talk * bool(code)

        hashes = [p2pledger("company", "offering", "secret", tmp_path / each).data.strip() for each in ("one", "two")]
        assert p2pledger("company", "offering", "secret", tmp_path / "one").code == 2, "a secret is never replaced"
        terms = f"--by broker-8 --security {SHARE} --money {CASH} --price 10 --closes 1d --registration S-1"
        drawn = f"--method lottery --witness CSDC --issuer-hash {hashes[0]} --witness-hash {hashes[1]}"
        draft = tmp_path / "lottery.json"
        run("broker-8", f"company offering open {terms} --quantity 5 --lot 2.5 {drawn} --draft {draft}")
        for member in ("broker-8", "CSDC"):
            run(member, f"draft sign {draft} {member}")
        run("CSDC", f"draft send {draft}")
        lottery = json.loads(run("broker-1", f"company offering list {SHARE} --json"))["lines"][0]["offering"][:8]
        by_rate = "--method yield_auction --term 10 --max-rate 5% --quantity 100 --json"
        auction = json.loads(run("broker-8", f"company offering open {terms} {by_rate}"))["object"]
        staged = "--upfront-percent 20 --milestones prototype,30,30d;launch,50,60d --lead broker-2 --lead-quantity 40"
        opening = f"company campaign open {terms} --quantity 100 --target 500 --withdraw-until 1h {staged} --json"
        campaign = json.loads(run("broker-8", opening))["object"][:8]

        for number in (1, 2, 3):
            run(f"broker-{number}", f"company offering subscribe broker-{number} {lottery} 2.5")
            run(f"broker-{number}", f"company offering subscribe broker-{number} {campaign} {80 - 20 * number}")
        assert "may still withdraw your subscription of 200.00" in run("broker-3", "party tasks broker-3")
        run("broker-3", f"company offering withdraw broker-3 {campaign}")
        run("broker-1", f"company offering bid broker-1 {auction} 80 3.665%")
        with sync.connect(folder, member="broker-1") as own:
            own.market.subscribe(investor="broker-1", offering=auction, quantity=Decimal("20.0"), price=None).check()
            assert sorted(each.quantity for each in own.subscriptions(who="broker-1")) == [Decimal("2.5"), 60, 100]
        cluster.advance(timedelta(days=2))

        assert "99.667623" in run("broker-1", f"company offering show {auction}")
        early = run("CSDC", f"company offering reveal CSDC {lottery} {tmp_path / 'two'}", 2)
        assert "was not sent" in early
        assert "does not match the offering's hash" in run(
            "broker-8", f"company offering reveal broker-8 {lottery} {tmp_path / 'two'}", 2
        )
        (tmp_path / "one").write_text((tmp_path / "one").read_text(), "utf-16", newline="\r\n")
        assert "waits for the witness" in run("broker-8", f"company offering reveal broker-8 {lottery} {tmp_path}/one")
        assert "waits for" not in run("CSDC", f"company offering reveal CSDC {lottery} {tmp_path / 'two'}")

        report.write_text("The prototype works.")
        run("broker-8", f"company campaign report broker-8 {campaign} 1 {report}")
        digest = hashlib.sha256(report.read_bytes()).hexdigest()
        assert digest in run("broker-2", "party tasks broker-2")
        run("broker-1", f"company campaign vote broker-1 {campaign} release {report}")
        run("broker-2", f"company campaign vote broker-2 {campaign} release {digest}")
        assert "1,000.00 (2)" in run("broker-2", f"company campaign show {campaign}")
        cluster.advance(timedelta(days=60))

        winners = json.loads(run("broker-4", f"company offering draw {lottery} --json"))["winners"]
        listed = run("broker-8", f"company offering subscriptions {lottery} --csv").lstrip("\ufeff").splitlines()
        assert [int(line["number"]) for line in csv.DictReader(listed) if line["allotted"] == "2.5"] == winners
        assert ledger.check_draw(lottery).is_valid
        found = ledger.campaign(campaign)
        assert (found.offering.reason, found.released, found.repaid) == ("milestone 2 missed", 500, 500)
        assert [each.status for each in found.milestones] == ["released", "forfeited"]
        statement = run("broker-2", "statement broker-2 --from 2016-01-01 --to 2100-01-01")
        assert all(each in statement for each in ("offering reservation", "allotment", "campaign repayment"))
        shutil.copytree(keys, folder / "keys", dirs_exist_ok=True)
        query = "select sum(amount)::int from postings where business_cause = 'campaign_payout'"
        assert run("CSDC", "party tasks broker-8 --json").count("campaign") == 0
        assert p2pledger("report", "sql", query, "--csv", "--directory", folder).data.split()[-1] == "500"
