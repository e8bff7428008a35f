"""What a running institution keeps and forgets across restarts, and a load on a restricted network."""

import json
import shlex
import zipfile

import pytest

from tests.cluster.institutions.market import KEEPER, get, issue_cash
from tests.polling import wait_until

pytestmark = pytest.mark.slow


def test_a_start_renews_the_copy_of_the_settings_and_counts_only_its_own_repairs(market):
    def restart():
        market.start("A")
        market.healthy("A")
        return wait_until(lambda: get(market, "A", "/metrics")[1], lambda text: "repaired_total" in text)

    market.init("A", *KEEPER, "--metrics", market.address())
    market.found(["A"])
    settings = market.set("A", snapshot_every=2)
    restart()
    assert json.loads((market.home / "A/config-copy.json").read_text()) == settings
    issue_cash(market)
    market.stop("A")

    market.at("A", "node", "backup", good := market.home / "good.backup")
    with zipfile.ZipFile(good) as source, zipfile.ZipFile(bad := market.home / "bad.backup", "w") as target:
        for name in source.namelist():
            target.writestr(name, source.read(name)[: -1 if name.endswith(".snapshot") else None])
    assert [market.tried("A", "node", "drill", each, "--json").values["ok"] for each in (good, bad)] == [True, False]

    for path in (market.folder("A") / "state").glob("*.pages"):
        path.write_bytes(bytes(path.stat().st_size))
    assert "\np2pledger_repaired_total 1.0\n" in restart()
    market.stop("A")
    assert "\np2pledger_repaired_total 0.0\n" in restart()
    assert "A has repaired 1" in market.tried("A", "node", "doctor").data


def test_a_load_runs_on_a_restricted_network_or_names_the_missing_commands(market):
    def load(name):
        options = "--rates", 20, "--seconds", 1, "--warmup", 0.5, "--json", "--out", market.home / f"out-{next(runs)}"
        return market.tried(name, "bench", "load", *options)

    runs = iter(range(9))
    market.init("CSD", "--role", "depository", "--register", "CSD")
    market.init("Bank", "--kind", "client", "--role", "bank", "--register", "BANK")
    market.init("Alder", "--kind", "client", "--role", "broker")
    market.found(["CSD", "Bank", "Alder"], "--access", "restricted")
    market.start("CSD")
    market.healthy("CSD")
    first, second = load("CSD"), load("CSD")
    assert (first.code, "accrediting CSD for an hour" in first.talk) == (0, True), first.talk
    assert (second.code, "accrediting" in second.talk) == (0, False), second.talk
    assert load("Alder").values["code"] == "no_register"

    refusal = load("Bank").values
    assert refusal["code"] == "setup_refused"
    accredit, *others = (shlex.split(line)[1:] for line in refusal["hint"].replace("AUTHORITY", "CSD").splitlines()[1:])
    market.at("CSD", *accredit)
    for words in others:
        market.at("Bank", *words)
    assert load("Bank").code == 0
