"""The simulator's and the benchmarks' commands with an application that has roles."""

import pytest

from p2pledger import sync
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.opening import AssetPlan
from p2pledger.lab.bench.results import Results
from p2pledger.primitives.names import AssetKind
from tests.lab import registry
from tests.source.modules import REPOSITORY

pytestmark = pytest.mark.slow

FILE = registry.__file__
SHORT = "--rates", "100", "--seconds", "2", "--warmup", "0", "--runs", "1", "--json"


def campaign(p2pledger_process, name, *options):
    return p2pledger_process("bench", "sim", "campaign", "--application", f"{FILE}:{name}", "--seeds", "3..3", *options)


def test_a_campaign_reports_outcomes_by_method(p2pledger_process):
    done = campaign(p2pledger_process, "Registry", "--json")
    calls = {(row["method"], row["outcome"]): row["calls"] for row in done.values["calls"]}
    assert (done.code, done.values["violations"]) == (0, 0)
    assert calls["buy", "ok"] >= 0.8 * calls["propose", "ok"] > 20
    assert calls["approve", "rejected: forbidden"] == pytest.approx(calls["propose", "ok"] / 4, abs=2)
    assert not {outcome for _, outcome in calls} & {"rejected: wrong_owner", "no outcome"}


def test_a_campaign_without_a_success_fails(p2pledger_process):
    done = campaign(p2pledger_process, "Unsigned")
    assert done.code == 1
    assert "rejected: forbidden" in done.data
    assert "no call has succeeded" in done.talk


def test_a_campaign_finds_a_bug_behind_several_roles(p2pledger_process):
    done = campaign(p2pledger_process, "Unpaid")
    assert done.code == 1
    assert "sales_are_paid" in done.talk


def test_finality_runs_flows(p2pledger_process, tmp_path):
    words = "bench", "finality", "--application", f"{FILE}:Registry", "-n", "1", "--out", tmp_path / "out"
    done = p2pledger_process(*words, *SHORT)
    assert done.code == 0
    assert {row["kind"] for row in done.values["kinds"]} == {"propose", "approve", "buy"}
    [run] = Results.open(tmp_path / "out").runs()
    backlog = min(due - ended for at_s, due, ended in run["series"] if at_s > 1)
    assert backlog < run["rejected"]["application_rejected"] / 2, "a rejection is no backlog"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    members = [*registry.Registry.workload_members, MemberPlan("ZKB", ("bank",), "ZKB")]
    directory = tmp_path_factory.mktemp("registry")
    options = {"members": members, "directory": directory, "overrides": {"starts_closed": 1}}
    with sync.Cluster(1, application=f"{FILE}:Registry", **options) as running:
        running.open_ledger([AssetPlan(registry.CASH, AssetKind.MONEY, 2, "Franc")], {(registry.CASH, "Mill"): 10**6})
        yield running


def test_load_calls_a_running_network(cluster, p2pledger_process, tmp_path):
    words = "bench", "load", "-d", cluster.directory, "--application", f"{FILE}:Registry", "--out", tmp_path / "out"
    done = p2pledger_process(*words, *SHORT)
    assert done.code == 0
    sales = {row["kind"]: row["transactions"] for row in done.values["kinds"]}["buy"]
    with sync.connect(cluster.directory) as operator:
        assert operator.query("takings").value == registry.PRICE * sales


def test_two_loads_of_single_calls_use_funded_signers_and_new_numbers(p2pledger_process, tmp_path):
    tickets = f"{REPOSITORY}/examples/tickets.py:Tickets"
    with sync.Cluster(1, application=tickets, holdings={"EUR@BANK": 10**6}) as own:
        for out in "first", "second":
            words = "bench", "load", "-d", own.directory, "--application", tickets, "--out", tmp_path / out
            outcomes = {
                row["outcome"]: row["transactions"] for row in p2pledger_process(*words, *SHORT).values["outcomes"]
            }
            assert outcomes.keys() == {"committed", "application_rejected"}
            assert outcomes["committed"] > 140


@pytest.mark.parametrize("command", ["finality", "size", "capacity", "tune --rate 100 --objective 500"])
def test_a_copy_of_a_network_does_not_leave_out_its_application(cluster, p2pledger, command):
    done = p2pledger("bench", *command.split(), "--from", cluster.directory)
    assert done.code == 2
    assert "runs the application Registry" in done.talk


@pytest.mark.parametrize("command", ["capacity", "tune --rate 100 --objective 500"])
def test_capacity_and_tune_read_the_applications_workload(p2pledger, command, tmp_path):
    probe = FILE.replace("lab/registry.py", "market/features/applications/probe.py:Probe")
    assert (
        "Probe has no workload" in p2pledger("bench", *command.split(), "--application", probe, "--out", tmp_path).talk
    )
