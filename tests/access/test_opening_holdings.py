"""On a closed network, an import recognises opening holdings for their parties, and confirms none to others."""

import os
import shutil
import subprocess
import sys

import pytest
import trio

from p2pledger import sync
from p2pledger.services.importing import import_market_sync
from p2pledger.services.importing.holdings import Holdings
from tests.access.investors import CASH, NODE, SHARE, Network, investor_network, office_of
from tests.cli.conftest import p2pledger as p2pledger
from tests.released.history import admit_retired_clients, environment_of, program_of

pytestmark = pytest.mark.slow


def write_holding(folder, party, quantity):
    (path := folder / "holdings.csv").write_text(f"party,instrument,quantity\n{party},{SHARE},{quantity}")
    return path


def load(directory, party, quantity, **options):
    report = import_market_sync(write_holding(directory.parent, party, quantity), directory, **options)
    if any("different quantity" in each.cause for each in report.problems):
        return "changed"
    assert not report.problems
    return "present" if report.tables["holdings"].present else "new"


def sign_as_issuer(directory):
    with sync.connect(directory) as ledger:
        [task] = ledger.client.tasks(ledger.names().accounts["CCDC"]).statement.lines
        ledger.sign_posted(task.reference, by="CCDC")
    return task.sentence


def test_a_member_or_guest_cannot_confirm_a_holding(tmp_path, p2pledger):
    with investor_network(tmp_path, p2pledger, is_closed=True) as network:
        holder, guest = (network.register(name).directory for name in ("Ida", "Jon"))
        issuer, keeper, poster, member = (office_of(network, name) for name in ("CCDC", NODE, "broker-1", "broker-2"))
        assert load(poster, "Ida", 700) == "new"
        assert sign_as_issuer(issuer).endswith(
            f"signature: issue 700 Acme shares ({SHARE}) to Ida as an opening holding"
        )

        def guess(directory):
            return [load(directory, "Ida", quantity, dry_run=True) for quantity in (700, 701)]

        for stranger in member, guest:
            assert guess(stranger) == ["new", "new"]
        shutil.copy(issuer / "keys/CCDC.json", member / "keys")  # Its session is still the broker's.
        for entitled in holder, issuer, keeper, poster, member:
            assert guess(entitled) == ["present", "changed"]
        assert load(member, "Jon", 5) == "new"
        assert [network.admin.holdings(name)[SHARE] for name in ("Ida", "Jon")] == [700, 5]


def test_an_import_that_loses_a_race_compares_the_quantity(tmp_path, p2pledger, monkeypatch):
    enter = Holdings.enter

    async def enter_second(self, sender):
        monkeypatch.setattr(Holdings, "enter", enter)
        await trio.to_thread.run_sync(load, network.cluster.directory, party, 700)
        await enter(self, sender)

    with investor_network(tmp_path, p2pledger, is_closed=True) as network:
        issuer = office_of(network, "CCDC")
        for party, quantity, expected in ("broker-1", 700, "present"), ("broker-2", 701, "changed"):
            monkeypatch.setattr(Holdings, "enter", enter_second)
            assert load(issuer, party, quantity) == expected


@pytest.mark.usefixtures("retired_rules")
def test_holdings_that_0_5_0_imported_are_recognised(tmp_path, p2pledger, monkeypatch):
    admit_retired_clients(monkeypatch)
    environment = os.environ | environment_of(program_of("ee852d0a"))

    def load_old(party, quantity):
        line = [sys.executable, "-m", "p2pledger", "import", write_holding(tmp_path, party, quantity), "-d", issuer]
        done = subprocess.run(line, env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=60)
        return done.stdout + done.stderr if done.returncode else "ok"

    options = {"index": False, "rules": 7, "overrides": {"epoch_blocks": 16}, "directory": tmp_path / "net"}
    with sync.Cluster([NODE], seed=7, processes=False, **options) as cluster:
        ledger, place = cluster.ledger(), ("-d", cluster.directory)
        network = Network(cluster, ledger, None, tmp_path, p2pledger)
        network.run("node", "invite", tmp_path / "network.json", *place)
        for keeper in "CCDC", NODE:
            ledger.do("trust_issuer", by="CCDC", topic="readers", issuer=keeper, on=True).check()
            ledger.do("issue_claim", issuer=keeper, subject=keeper, topic="readers", value="entitled").check()
        ledger.do("define", asset=SHARE, kind="security", decimals=0, issuer="CCDC", name="Acme").check()
        issuer, stranger = office_of(network, "CCDC"), office_of(network, "broker-4")
        assert load_old("broker-1", 700) == "ok"
        file = tmp_path / "rules.json"
        for step in ("propose", file), ("approve", file, NODE), ("submit", file, "--accept-risk"):
            network.run("network", "rules", *step, *place)
        for _ in range(40):
            ledger.transfer("broker-1", "broker-2", CASH, 1).check()
        assert (load_old("broker-2", 700), load(issuer, "broker-3", 700)) == ("ok", "new")
        assert load(stranger, "broker-2", 700, dry_run=True) == "new"
        for party in "broker-1", "broker-2", "broker-3":
            assert [load(issuer, party, quantity) for quantity in (700, 701)] == ["present", "changed"]
            assert cluster.ledger(party).holdings(party)[SHARE] == 700
