"""A merger with a choice on a real cluster, each party with only its own key."""

import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from p2pledger import sync
from tests.cli.commands import Command
from tests.services.iso20022.official import validated

OLD, NEW, CASH = "US0378331005@CSDC", "US88160R1014@CSDC", "CNY@ICBC"


@pytest.mark.slow
def test_a_merger_is_announced_by_a_draft_and_holders_elect_with_their_own_keys(
    p2pledger: Command, tmp_path: Path
) -> None:
    folder, keys = tmp_path / "cluster", tmp_path / "keys"
    with sync.Cluster(1, seed=7, directory=folder, index=True) as cluster:
        market = cluster.ledger("CSDC").market
        for asset, issuer in ((OLD, "broker-8"), (NEW, "broker-7")):
            market.define(asset=asset, kind="security", decimals=0, issuer=issuer, name="Share").check()
        for asset, holder, amount in ((OLD, "broker-1", 100), (OLD, "broker-2", 50), (NEW, "broker-7", 100)):
            market.issue(asset=asset, target=holder, amount=amount).check()
        shutil.copytree(folder / "keys", keys)

        def run(member: str, line: str, code: int = 0) -> str:
            for path in (folder / "keys").glob("*.json"):
                path.unlink()
            shutil.copy(keys / f"{member}.json", folder / "keys")
            done = p2pledger(*line.split(), "--directory", folder)
            assert done.code == code, done
            return done.data + done.talk * ("--json" not in line and "message" not in line)

        today, file = datetime.now(UTC).date(), tmp_path / "merger.draft"
        announce = (
            f"asset action reorganise --by broker-7 --kind merger --asset {OLD} --record-date {today + timedelta(2)} "
            f"--outturns {NEW},3,7,14,1;{CASH},6.25,1,,2 --money {CASH}"
        )
        assert "--draft" in run("broker-7", announce, 2)
        run("broker-7", f"{announce} --draft {file}")
        run("broker-7", f"draft post {file} --by broker-7 --deadline 8h")
        for signer in ("broker-8", "CSDC"):
            assert json.loads(run("broker-1", f"asset action list {OLD} --json"))["lines"] == []
            [task] = json.loads(run(signer, f"party tasks {signer} --json"))["lines"]
            assert "merger" in run(signer, f"draft show {task['reference'][:8]}")
            run(signer, f"draft sign {task['reference'][:8]} {signer}")

        [task] = json.loads(run("broker-1", "party tasks broker-1 --json"))["lines"]
        action = task["reference"][:8]
        assert (task["what"], "other units get option 1" in task["sentence"]) == ("elect", True)
        elect = f"asset action elect --by broker-1 --action {action} --asset {OLD} --option 2 --units"
        assert "insufficient_free" in run("broker-1", f"{elect} 101", 1)
        run("broker-1", f"{elect} 40")
        assert f"250.00 {CASH}" in run("broker-1", "asset action outturns broker-1")
        shown = json.loads(run("broker-2", f"asset action show {action} --json"))
        assert [each["elected"] for each in shown["options"]] == ["0", "40"]
        with sync.connect(folder, member="broker-2") as own:
            assert [each.receives for each in own.outturns("broker-1")] == [{NEW: 25, CASH: 10}, {CASH: 250}]
            assert own.reorganisation(action).needs == {NEW: 46, CASH: 266}

        cluster.fast_forward(timedelta(days=4))
        assert "done" in run("broker-2", f"asset action show {action}")
        assert "action_closed" in run("broker-1", f"{elect} 0", 1)
        # 60 units give 25 5/7 new ones, and 50 give 21 3/7. Fractions are paid at 14.
        for holder, shares, cash in (("broker-1", 25, 250 + 10), ("broker-2", 21, 6)):
            run(holder, f"holdings {holder}")
            with sync.connect(folder, member=holder) as own:
                held = own.holdings(holder)
            assert (held.get(OLD, 0), held[NEW], held[CASH]) == (0, shares, 10_000_000 + cash)
        statement = validated(run("broker-2", f"message out transactions broker-2 --from {today}").encode())
        events = {
            each.FinInstrmId.ISIN.text: each.Tx[-1].TxDtls.findtext("{*}SttlmTxOrCorpActnEvtTp/{*}CorpActnEvtTp/{*}Cd")
            for each in statement.FinInstrmDtls
        }
        assert (events[OLD[:12]], events[NEW[:12]]) == ("MRGR", "MRGR")


@pytest.mark.slow
def test_a_bonus_issue_is_announced_with_its_ex_date(p2pledger: Command, tmp_path: Path) -> None:
    with sync.Cluster(1, seed=7, directory=tmp_path, index=True) as cluster:
        market, day = cluster.ledger("CSDC").market, datetime.now(UTC).date() + timedelta(3)
        market.define(asset=OLD, kind="security", decimals=0, issuer="broker-8", name="Share").check()
        line = f"asset action reorganise --by broker-8 --kind stock_dividend --asset {OLD} --outturns {OLD},1,10,0"
        announced = p2pledger(*f"{line} --record-date {day} --ex-date {day}".split(), "--directory", tmp_path)
        assert announced.code == 0, announced
        assert f"ex-date {day}" in p2pledger("asset", "action", "list", OLD, "--json", "--directory", tmp_path).data
