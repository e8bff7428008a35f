"""Files that release 0.4.0 imported book nothing again after the upgrade."""

import subprocess
import sys

import pytest

from tests.cli.commands import environment
from tests.released.history import admit_retired_clients, environment_of, program_of
from tests.services.importing.firms import BUYER, SELLER, Firms, entered
from tests.services.importing.imports import started


@pytest.mark.slow
@pytest.mark.usefixtures("retired_rules")
def test_settled_pending_and_drafted_rows_do_not_enter_again(tmp_path, p2pledger, monkeypatch):
    admit_retired_clients(monkeypatch)
    released = environment(**environment_of(program_of("c7905d87")))
    with started(tmp_path, rules=6, overrides={"epoch_blocks": 16}) as cluster:
        firms, ledger = Firms(cluster, tmp_path), cluster.ledger()

        def load_with_release(party, directory, *rows):
            path = firms.file(party, *rows)
            path.write_text("\n".join(line.rpartition(",")[0] for line in path.read_text().splitlines()))
            words = sys.executable, "-m", "p2pledger", "import", path, "-d", directory
            subprocess.run(words, env=released, check=True, timeout=120)

        booked, sales, purchases = ("007,1,10",), ("S,2,30", "T,4,80", "A,8,200"), ("T,4,80", "B,8,200")
        load_with_release(SELLER, cluster.directory, *booked)
        load_with_release(SELLER, firms.homes[SELLER], *sales)
        load_with_release(BUYER, firms.homes[BUYER], *purchases)
        drafts = {(each.operations[0].reference, *each.missing): each.id for each in ledger.drafts(BUYER)}
        assert len(drafts) == 5
        ledger.sign_posted(drafts["S", BUYER], by=BUYER)
        file = tmp_path / "rules.json"
        for step in ("propose", file), ("approve", file, cluster.nodes[0]), ("submit", file, "--accept-risk"):
            assert p2pledger("network", "rules", *step, "-d", cluster.directory).code == 0
        for _ in range(60):
            ledger.transfer(BUYER, SELLER, "CNY@ICBC", 1).check()

        # Both firms drafted T, so the first import completes it. A and B are one trade under two references.
        assert entered(firms.load(SELLER, *booked, *sales)) == 1
        for _ in ("pending", "settled"):
            for own_side in (True, False):
                for party, rows in ((SELLER, sales), (BUYER, purchases)):
                    report = firms.load(party, *booked, *rows, own_side=own_side)
                    assert (entered(report), len(report.drafts)) == (0, 1)
            assert {each.id for each in ledger.drafts(BUYER)} == {drafts["A", BUYER], drafts["B", SELLER]}
            assert firms.delivered(days=3) == 1 + 2 + 4

        for party, draft, rows in ((SELLER, drafts["A", BUYER], sales), (BUYER, drafts["B", SELLER], purchases)):
            ledger.decline(draft, by=party)
            assert entered(firms.load(party, *rows)) == 1
        assert firms.delivered() == 1 + 2 + 4 + 8
