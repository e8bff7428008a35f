"""Clients and nodes of this release and of the previous one do business with each other, or refuse by name."""

import json
import os
import subprocess
import sys
from functools import partial

import pytest

from p2pledger import RequestFailed, sync
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.features.applications.files import write
from tests.released.history import RELEASED, environment_of, program_of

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
def test_a_client_of_0_7_0_is_refused_only_the_transactions_of_version_10(p2pledger, tmp_path):
    program = program_of(RELEASED[-1])
    with sync.Cluster(1, processes=False, index=False, rules=9, overrides={"epoch_blocks": 16}) as cluster:
        activate_newest_rules(p2pledger, cluster, tmp_path / "rules.json")
        ledger, run_old = cluster.ledger(), partial(run_client, program, cluster.directory)
        for options in ({"once": "dated"}, {"reference": "INV-1"}):
            outcome = ledger.transfer(*PAYMENT, **options).check()
            assert outcome.id.hex()[:16] in run_old("block", "show", outcome.height).stdout
        assert "a repeat" in run_old("tx", "transfer", *PAYMENT, "--once", "dated").stdout
        assert run_old("tx", "transfer", *PAYMENT, "--once", "new", "--reference", "INV-2").returncode == 0
        assert ledger.transfer(*PAYMENT, once="new", reference="INV-2").check().is_repeat

        hours = {"opening_minute": "08:00", "settlement_minute": "14:00", "cut_off_minute": "17:00", "late": "move"}
        ledger.market.set_calendar(by="CSDC", name="NEW", utc_offset="+00:00", **hours).check()
        amended = ledger.market.set_calendar(by="CSDC", name="NEW", cut_off_minute="18:00").check()
        shown = run_old("block", "show", amended.height)
        assert (shown.stdout, "rules version 10: upgrade p2pledger" in shown.stderr) == ("", True)
        assert "internal error" not in shown.stderr


@pytest.mark.slow
def test_a_node_of_0_7_0_serves_this_client_and_refuses_the_newer_views_by_name(p2pledger, tmp_path):
    run_old = partial(run_client, program_of(RELEASED[-1]), tmp_path / "cluster")
    assert run_old("cluster", "up", "--detach", "--no-explorer").returncode == 0
    try:
        for words in (
            ("holdings", "broker-1"),
            ("contract", "list", "broker-1"),
            ("network", "validators", "attendance"),
        ):
            assert p2pledger(*words, "-d", tmp_path / "cluster").code == 0, words
        with sync.connect(tmp_path / "cluster") as ledger:
            assert [ledger.transfer(*PAYMENT, once="key").check().is_repeat for _ in range(2)] == [False, True]
            with pytest.raises(RequestFailed, match="upgrade it") as caught:
                ledger.client.account_keys(ledger.client.genesis.members[0].account)
            assert caught.value.code == "unknown_view"
    finally:
        run_old("cluster", "down")


COUNTER = """
class App(Application):
    @transaction
    def add(self, ctx: Context, number: int) -> int:
        total = ctx.store["total"] = ctx.store.get("total", 0) + number
        ctx.emit("added", number=number)
        return total

    @query
    def total(self, ctx: Context) -> int:
        return ctx.store["total"]
"""


@pytest.mark.slow
def test_a_client_of_0_7_0_uses_an_application_of_a_closed_network_under_both_rules(p2pledger, tmp_path):
    options = {"application": write(tmp_path / "counter.py", COUNTER), "holdings": {"EUR@BANK": 1}}
    options |= {"members": ["broker-1", "broker-2"], "overrides": {"epoch_blocks": 16, "starts_closed": 1}}
    with sync.Cluster(1, processes=False, index=False, rules=9, **options) as cluster:

        def run_old(*words):
            done = run_client(program_of(RELEASED[-1]), cluster.directory, "application", *words, "--json")
            assert done.returncode == 0, done.stderr
            return json.loads(done.stdout)

        assert run_old("call", "add", "number=2", "--by", "broker-1")["value"] == 2
        assert p2pledger("network", "rules", "upgrade", "--wait", "-d", cluster.directory).code == 0
        assert run_old("call", "add", "number=3", "--by", "broker-1")["value"] == 5
        assert run_old("query", "total")["value"] == 5
        assert [each["fields"] for each in run_old("events")["events"]] == [{"number": 2}, {"number": 3}]
