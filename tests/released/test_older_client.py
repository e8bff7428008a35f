"""A client of 0.5.0 keeps paying after the activation of rules version 8, and is told which blocks it cannot read."""

import os
import subprocess
import sys

import pytest

from p2pledger import sync
from tests.released.history import environment_of, program_of

PAYMENT = "broker-1", "broker-2", "CNY@ICBC", 1


@pytest.mark.slow
def test_a_client_of_0_5_0_is_refused_only_the_transactions_of_version_8(p2pledger, tmp_path):
    environment = os.environ | environment_of(program_of("ee852d0a"))
    with sync.Cluster(1, processes=False, index=False, rules=7, overrides={"epoch_blocks": 16}) as cluster:
        place = "-d", cluster.directory

        def run_old(*words):
            line = [sys.executable, "-m", "p2pledger", *map(str, (*words, *place))]
            return subprocess.run(line, env=environment, capture_output=True, text=True, timeout=60)

        before = cluster.ledger().transfer(*PAYMENT, once="before").check()
        file = tmp_path / "rules.json"
        for step in ("propose", file), ("approve", file, cluster.nodes[0]), ("submit", file, "--accept-risk"):
            assert p2pledger("network", "rules", *step, *place).code == 0
        ledger = cluster.ledger()
        for _ in range(40):
            plain = ledger.transfer(*PAYMENT).check()
        dated = ledger.transfer(*PAYMENT, once="dated").check()
        referenced = ledger.transfer(*PAYMENT, reference="INV-1").check()
        for outcome in before, plain:
            assert outcome.id.hex()[:16] in run_old("block", "show", outcome.height).stdout
        for outcome in dated, referenced:
            shown = run_old("block", "show", outcome.height)
            assert (shown.stdout, "rules version 8: upgrade p2pledger" in shown.stderr) == ("", True)
            assert "internal error" not in shown.stderr
            assert outcome.id.hex()[:16] in p2pledger("block", "show", outcome.height, *place).data
        assert "a repeat" in run_old("tx", "transfer", *PAYMENT, "--once", "dated").stdout
        assert run_old("tx", "transfer", *PAYMENT, "--once", "new").returncode == 0
