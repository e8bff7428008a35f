"""The table of benchmarks/peer_commonware.py, from fake runs."""

import runpy
from base64 import b64encode
from pathlib import Path

from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.settlement_run import Plan

BENCHMARKS = Path(__file__).parents[3] / "benchmarks"


def fake_system(latency_us, timed_out=0):
    latencies = Histogram.of(10_000_000, [latency_us] * (100 - timed_out))
    latencies.add_missing(timed_out)
    return lambda *_: {
        "latencies": b64encode(latencies.encode()).decode(),
        "offered_per_s": 100,
        "committed_per_s": 100 - timed_out,
        "lag_p99_ms": 1.0,
        "nodes": [{"cpu_s": 0.5, "wall_s": 1.0, "blocks": 100 - timed_out}],
        "transaction_bytes": 457,
        "faults": [],
    }


def test_ratios_and_overloaded_peers_fit_the_terminal(monkeypatch, capsys):
    monkeypatch.syspath_prepend(BENCHMARKS)
    script = runpy.run_path(str(BENCHMARKS / "peer_commonware.py"))
    monkeypatch.setitem(script["measure"].__globals__, "fresh_run", fake_system(1000))
    peers = {"fast": fake_system(500), "late": fake_system(2000, 2), "stalled": fake_system(2000, 100)}
    rows = script["measure"]([Plan(arrivals="100")], peers)
    assert [row["ratio"] for row in rows] == [None, 2.0, 0.5, None]
    assert [row["overloaded"] for row in rows] == [False, False, True, True]
    script["print_rows"](rows)
    output = capsys.readouterr().out
    assert "stalled*" in output
    assert max(map(len, output.splitlines())) <= 80
