"""Clients of earlier releases keep paying under later rules. Their wire version decides which blocks they may read."""

import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from p2pledger import sync
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.released.history import environment_of, program_of

PAYMENT = "broker-1", "broker-2", "CNY@ICBC", 1


def run_client(program, directory, *words):
    line = [sys.executable, "-m", "p2pledger", *map(str, (*words, "-d", directory))]
    return subprocess.run(line, env=os.environ | environment_of(program), capture_output=True, text=True, timeout=60)


def activate_newest_rules(p2pledger, cluster, file):
    """Pay until they are in force, on a network with epochs of 16 blocks."""
    rules, place = partial(p2pledger, "network", "rules"), ("-d", cluster.directory)
    for step in ("propose", file), ("approve", file, cluster.nodes[0]), ("submit", file, "--accept-risk"):
        assert rules(*step, *place).code == 0
    ledger = cluster.ledger()
    for _ in range(40):
        ledger.transfer(*PAYMENT).check()
    assert rules("show", "--json", *place).values["in_force"] == NEWEST_RULES


@pytest.mark.slow
def test_a_client_of_0_5_0_is_refused_only_the_transactions_of_version_8(p2pledger, tmp_path):
    program = program_of("ee852d0a")
    with sync.Cluster(1, processes=False, index=False, rules=7, overrides={"epoch_blocks": 16}) as cluster:
        place, run_old = ("-d", cluster.directory), partial(run_client, program, cluster.directory)
        before = cluster.ledger().transfer(*PAYMENT, once="before").check()
        activate_newest_rules(p2pledger, cluster, tmp_path / "rules.json")
        ledger = cluster.ledger()
        plain = ledger.transfer(*PAYMENT).check()
        dated = ledger.transfer(*PAYMENT, once="dated").check()
        referenced = ledger.transfer(*PAYMENT, reference="INV-1").check()
        for outcome in before, plain:
            assert outcome.id.hex()[:16] in run_old("block", "show", outcome.height).stdout
        for outcome in dated, referenced:
            shown = run_old("block", "show", outcome.height)
            assert (shown.stdout, "rules version 8: upgrade p2pledger" in shown.stderr) == ("", True)
            assert "internal error" not in shown.stderr
            assert outcome.id.hex()[:16] in p2pledger("network", "block", "show", outcome.height, *place).data
        assert "a repeat" in run_old("tx", "transfer", *PAYMENT, "--once", "dated").stdout
        assert run_old("tx", "transfer", *PAYMENT, "--once", "new").returncode == 0


@pytest.mark.slow
def test_a_client_of_0_6_0_is_refused_only_the_transactions_of_version_9(p2pledger, tmp_path):
    """It offers wire version 4. A node that chose an earlier one would refuse it these blocks."""
    program = program_of("451179b2")
    with sync.Cluster(1, processes=False, index=False, rules=8, overrides={"epoch_blocks": 16}) as cluster:
        activate_newest_rules(p2pledger, cluster, tmp_path / "rules.json")
        ledger, run_old = cluster.ledger(), partial(run_client, program, cluster.directory)
        for options in ({"once": "dated"}, {"reference": "INV-1"}):
            outcome = ledger.transfer(*PAYMENT, **options).check()
            assert outcome.id.hex()[:16] in run_old("block", "show", outcome.height).stdout
        assert "a repeat" in run_old("tx", "transfer", *PAYMENT, "--once", "dated").stdout
        assert run_old("tx", "transfer", *PAYMENT, "--once", "new", "--reference", "INV-2").returncode == 0
        assert ledger.transfer(*PAYMENT, once="new", reference="INV-2").check().is_repeat
        legs = "broker-1,broker-2,CND100000017@CSDC,7; broker-2,broker-1,CNY@ICBC,700"
        today = datetime.now(UTC).date()
        day = str(today + timedelta(days=9 - today.weekday()))  # Next week's Wednesday.
        terms = {"counterparty": "broker-2", "own_reference": "S-1", "trade_day": day, "settle_day": day, "legs": legs}
        placed = ledger.market.instruct(by="broker-1", otc=True, **terms).check()
        shown = run_old("block", "show", placed.height)
        assert (shown.stdout, "rules version 9: upgrade p2pledger" in shown.stderr) == ("", True)
        assert "internal error" not in shown.stderr
