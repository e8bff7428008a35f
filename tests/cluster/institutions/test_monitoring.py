"""What an operator's monitoring sees of real nodes, and the alert rules that ship with them."""

import json
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from prometheus_client.parser import text_string_to_metric_families

from p2pledger.client.access.directory import ClusterState
from p2pledger.engine.server.safety_stop import clear_stop, record_stop
from p2pledger.engine.storage.holds import HOLDS_FOLDER, place_hold
from p2pledger.sync import Cluster
from tests.cluster.institutions.alerts import DEPLOY, RULES, promtool
from tests.cluster.institutions.market import KEEPER, TIMEOUT_S, Market, get, issue_cash, ok, pay
from tests.polling import wait_until
from tests.services.web.conftest import served


@pytest.mark.slow
def test_the_alert_rules_are_valid_and_pass_their_tests() -> None:
    promtool("check", "rules", "--lint-fatal", DEPLOY / "alerts.yaml")
    promtool("test", "rules", DEPLOY / "alerts.test.yaml")


def test_every_alert_is_tested_and_explained() -> None:
    tests, page = (
        (DEPLOY / "alerts.test.yaml").read_text(),
        (DEPLOY.parent / "docs/operating/monitoring.md").read_text(),
    )
    alerts = set(re.findall(r"alert: P2PLedger(\w+)", RULES))
    assert alerts == set(re.findall(r'alertname="P2PLedger(\w+)"', tests))
    assert [name for name in alerts if f"`{name}`" not in page] == []


def samples_of(text: str) -> dict[tuple, float]:
    families = text_string_to_metric_families(text)
    return {(one.name, *sorted(one.labels.items())): one.value for family in families for one in family.samples}


def check_of(doctor: str, name: str) -> dict:
    return next(check for check in json.loads(doctor)["checks"] if check["name"] == name)


@pytest.mark.slow
def test_a_hung_quorum_and_a_safety_stop_show_everywhere(market: Market) -> None:
    market.init("A", "--role", "depository", "--register", "CSD", "--metrics", market.address(), "--index")
    market.init("B", "--role", "bank")
    market.found(["A", "B"])
    (hold := market.folder("A") / HOLDS_FOLDER / "lake").mkdir(parents=True)
    place_hold(hold, "an export", 0)
    market.start("A", "B")
    with Cluster(validators=2, seed=7) as cluster:
        assert market.healthy("A")["state"] == "voting"
        with served(market.folder("A")) as web:
            assert web.ask("/health")[0].status == 200
            hung, other = ClusterState.load(cluster.directory).nodes
            pids = market.nodes["B"].pid, hung.process.pid
            try:
                for pid in pids:
                    os.kill(pid, signal.SIGSTOP)
                wait_until(lambda: get(market, "A", "/health")[0], lambda found: found == 503)
                metrics = get(market, "A", "/metrics")[1]
                probed = [get(market, "A", path)[0] for path in ("/live", "/ready")]
                status, doctor = (
                    market.tried("A", "node", "status", "--no-compare"),
                    market.tried("A", "node", "doctor", "--json"),
                )
                wait_until(lambda: json.loads(web.ask("/health")[1])["state"], lambda state: state == "connecting")
                assert web.ask("/health")[0].status == 503
                shown = {hung.name: "no_answer", other.name: "connecting"}
                ps = ("cluster", "ps", "-d", cluster.directory)
                wait_until(
                    lambda: {node["name"]: node["health"] for node in ok(*ps)["nodes"]}, lambda found: found == shown
                )
            finally:
                for pid in pids:
                    os.kill(pid, signal.SIGCONT)
    assert probed == [200, 503]
    assert (status.code, status.data.splitlines()[0]) == (
        1,
        "A is connecting: it hears from too few validators; missing: B",
    )
    assert (doctor.code, check_of(doctor.data, "health")["ok"]) == (1, False)
    regions = check_of(doctor.data, "regions")
    assert "by the validators at height" in regions["found"]
    assert regions["advice"] == "A, B should set region in the node's config.json, and restart the node"
    samples = samples_of(metrics)
    assert (samples["p2pledger_healthy",], samples["p2pledger_validator_unheard", ("validator", "B")]) == (0, 1)
    # A node that has started cannot show the state "starting". test_services.py covers the other services.
    of_nodes = RULES.partition("- name: p2pledger-services")[0].replace(',state="starting"', "")
    of_nodes = of_nodes.replace("p2pledger_signer_available", "")  # Only with an external signer.
    of_nodes = of_nodes.replace("p2pledger_application_wake_up_delay_seconds", "")  # Only with an application.
    for name, selector in re.findall(r"(p2pledger_\w+)(?:\{(.*?)\})?", of_nodes):
        labels = [
            (label, one) for label, values in re.findall(r'(\w+)=~?"(.*?)"', selector) for one in values.split("|")
        ]
        for label in labels or [name]:
            assert any(key[0] == name and label in key for key in samples), f"no node exports {name} with {label}"

    assert market.healthy("A")["unheard"] == []
    market.at(
        "A",
        "asset",
        "define",
        "--asset",
        "EUR@CSD",
        "--kind",
        "money",
        "--decimals",
        2,
        "--issuer",
        "A",
        "--name",
        "x",
    )
    attendance = market.at("A", "network", "validators", "attendance")["validators"]
    assert [line["name"] for line in attendance] == ["A", "B"]
    assert [line["passed"] for line in attendance] == [0, 0]
    assert sum(line["proposed"] for line in attendance) > 0 == sum(line["missed"] for line in attendance)

    market.stop("A")
    record_stop(market.folder("A"), "finality_violated", "two final blocks")
    assert "two final blocks" in check_of(market.tried("A", "node", "doctor", "--json").data, "safety stop")["found"]
    assert "clear-stop" in market.tried("A", "node", "status", "--json").values["hint"]

    def is_reported() -> bool:
        with suppress(ConnectionError):
            return samples_of(get(market, "A", "/metrics")[1])["p2pledger_safety_stop",] == 1
        return False

    with ThreadPoolExecutor(1) as thread:
        reporting = thread.submit(market.tried, "A", "node", "report-stop")
        try:
            wait_until(is_reported)
            assert get(market, "A", "/health")[0] == 503
        finally:
            clear_stop(market.folder("A"))
        assert reporting.result(TIMEOUT_S).code == 0
    promtool("check", "metrics", text=metrics)


@pytest.mark.slow
def test_status_and_log_name_a_skipped_validator(market: Market) -> None:
    def shows(event: str, not_voting: list[str]) -> bool:
        pay(market, "A", "A", "B", 1)
        if event not in (market.folder("A") / "node.log").read_text():
            return False
        rows = market.tried("A", "node", "status").data.splitlines()
        return [row.split()[0] for row in rows if row.rstrip().endswith("not voting")] == not_voting

    market.init("A", *KEEPER)
    for name in "BCD":
        market.init(name, "--role", "bank")
    market.found(list("ABCD"))
    market.start(*"ABC")
    market.healthy("A")
    issue_cash(market)
    wait_until(lambda: shows("leader_skipped", ["D"]))
    market.start("D")
    wait_until(lambda: shows("leader_restored", []))
