"""A node's metrics of its application."""

import json
import socket
from urllib.request import urlopen

import pytest
from prometheus_client.parser import text_string_to_metric_families

from p2pledger import Refused, sync
from p2pledger.primitives.applications.usage import MAX_METHODS, OTHER_METHODS, Usage
from tests.market.features.applications.probe import Probe
from tests.polling import wait_until

PREFIX = "p2pledger_application_"


def serve_metrics(cluster):
    """Restart the cluster's node with metrics, and return their address."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    cluster.kill("node-1")
    config = cluster.directory / "nodes/node-1/config.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"metrics": address}))
    cluster.restart("node-1")
    return address


@pytest.mark.slow
def test_a_node_reports_the_delay_of_a_backlog_of_wake_ups(tmp_path):
    def read_delay_s():
        with urlopen(f"http://{address}/metrics", timeout=30) as response:
            families = {each.name: each for each in text_string_to_metric_families(response.read().decode())}
        return families[f"{PREFIX}wake_up_delay_seconds"].samples[0].value

    overrides = {"due_per_block": 1, "block_interval_ms": 100}
    with sync.Cluster(1, application=Probe, directory=tmp_path, overrides=overrides) as cluster:
        address = serve_metrics(cluster)
        cluster.ledger("alice").call("plan", by="alice", first=0, count=30)
        assert read_delay_s() == 0
        cluster.advance("3h")
        wait_until(read_delay_s, interval_s=0.02)
        cluster.fast_forward("1s")
        assert (read_delay_s(), cluster.ledger("alice").application_wake_ups()) == (0, [])


@pytest.mark.slow
def test_a_node_counts_calls_rejections_and_time_by_method(tmp_path):
    with sync.Cluster(1, application=Probe, directory=tmp_path) as cluster:
        address = serve_metrics(cluster)
        ledger = cluster.ledger("alice")
        for once in {}, {"once": "secret-key"}:  # A call with a key is not refused by its trial.
            with pytest.raises(Refused):
                ledger.call("put", by="alice", key="a", after="secret-row", **once)
        with pytest.raises(Refused):
            ledger.call("fail", by="alice", how="zero", once="other")
        assert not ledger.all_of([("call_application", {"by": "alice", "method": "secret_method"})]).ok
        for key in "abc":
            ledger.call("put", by="alice", key=key)
        with urlopen(f"http://{address}/metrics", timeout=30) as response:
            page = response.read().decode()
    samples = {
        (each.name.removeprefix(PREFIX), *each.labels.values()): each.value
        for family in text_string_to_metric_families(page)
        for each in family.samples
        if each.name.startswith(PREFIX)
    }
    assert {key[1:]: count for key, count in samples.items() if key[0] == "calls_total"} == {
        ("put", "ok"): 3,
        ("put", "rejected"): 1,
        ("fail", "failed"): 1,
    }
    assert samples["trial_refusals_total", "put", "rejected"] == 1
    assert 600 < samples["steps_total", "put"] < 4_000
    assert 0 < samples["seconds_total", "put"] < 1
    assert "secret" not in page
    assert "too_early" not in page


def test_further_methods_share_one_label():
    total = Usage()
    for number in range(MAX_METHODS + 10):
        (block := Usage()).add_run(f"method_{number}", "ok", 7, 1_000)
        total.add_runs_of(block)
    total.add_trial_refusal("newest", "rejected")
    assert len(total.steps) == len(total.runs) == MAX_METHODS + 1
    assert (total.runs[OTHER_METHODS, "ok"], total.steps[OTHER_METHODS]) == (10, 70)
    assert total.refused_in_trial == {(OTHER_METHODS, "rejected"): 1}
