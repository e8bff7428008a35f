"""An election on a real cluster, each holder with only its own key: commands and the library."""

from __future__ import annotations

import csv
import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from p2pledger import sync
from tests.cli.commands import Command

SHARE = "US0378331005@CSDC"


@pytest.mark.slow
def test_holders_elect_a_board_with_their_own_keys(p2pledger: Command, tmp_path: Path) -> None:
    folder, keys = tmp_path / "cluster", tmp_path / "keys"
    with sync.Cluster(1, seed=7, directory=folder) as cluster:
        ledger = cluster.ledger("CSDC")
        ledger.market.define(asset=SHARE, kind="security", decimals=1, issuer="broker-8", name="Share").check()
        pool = ledger.market.open(opener="broker-3", policy="1 of broker-3").check().made
        ledger.market.register_account(
            account=pool, owner="broker-3", custodian="CSDC", tier="broker", kind="omnibus"
        ).check()
        for holder, amount in (("broker-1", "600.5"), ("broker-2", "100"), (pool, "300")):
            ledger.market.issue(asset=SHARE, target=holder, amount=amount).check()
        ledger.market.allocate(account=pool, target="broker-4", asset=SHARE, amount="120").check()
        shutil.copytree(folder / "keys", keys)

        def run(members: str, line: str, code: int = 0) -> str:
            for path in (folder / "keys").glob("*.json"):
                path.unlink()
            for member in members.split():
                shutil.copy(keys / f"{member}.json", folder / "keys")
            done = p2pledger(*line.split(), "--directory", folder)
            assert done.code == code, done
            return done.data + done.talk * bool(code)

        day = datetime.now(UTC).date() + timedelta(days=1)
        terms = f"--assets {SHARE} --record-date {day} --closes {day + timedelta(days=6)}T12:00Z"
        call = f"company ballot call --by broker-8 --question Board {terms} --candidates Ann,Bo,Cy --seats 2 --json"
        vote = json.loads(run("broker-8 CSDC", call))["object"][:8]
        assert "vote_not_open" in run("broker-1", f"company ballot cast broker-1 {vote} Ann", 1)
        cluster.advance(timedelta(days=2))

        task = f'cast your votes on "Board" at broker-8: 1,201.0 of Share ({SHARE})'
        assert task in run("broker-1", "party tasks broker-1")
        assert "more than 1,201.0 votes" in run("broker-1", f"company ballot cast broker-1 {vote} Ann=1,201.1", 1)
        run("broker-1", f"company ballot cast broker-1 {vote} Ann Bo")
        run("broker-3", f"company ballot cast broker-3 {vote} Cy=300 Ann=20")
        assert "held through" in run("broker-4", "party tasks broker-4")
        run("broker-4", f"company ballot proxy --by broker-4 --vote {vote} --proxy broker-2")
        run("broker-2", f"company ballot cast broker-2 {vote} Cy --holder broker-4")
        with sync.connect(folder, member="broker-2") as own:
            own.market.cast_ballot(by="broker-2", vote=vote, choices=["Cy"]).check()
            cast = {each.holder: (each.cast_as, each.votes) for each in own.ballots(vote, "broker-2")}
            assert cast == {"broker-2": ("holder", {"Cy": 200}), "broker-4": ("proxy", {"Cy": 240})}
            cluster.advance(timedelta(days=7))
            [ended] = own.votes(SHARE)
            assert (ended.elected, ended.votes["Cy"], ended) == (("Cy", "Ann"), 740, own.vote(vote))

        assert "elected Cy, Ann" in run("broker-5", f"company ballot show {vote}")
        assert "elected Cy, Ann" in run("broker-5", f"company ballot list {SHARE}")
        rows = csv.DictReader(run("CSDC", f"company ballot ballots {vote} --csv").lstrip("\ufeff").splitlines())
        assert {row["holder"]: row["ballot"] for row in rows}["broker-4"] == "Cy 240.0"
