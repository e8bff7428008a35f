"""The stages of a trade add up to its latency, in whatever order the nodes do their work."""

from __future__ import annotations

from pathlib import Path

import pytest

from p2pledger.cli.measurement.bench_options import print_results
from p2pledger.client.access.consortium import node_directory
from p2pledger.engine.network.tracing import format_trace_line, header_line
from p2pledger.engine.node.effects import Stage, TraceMark
from p2pledger.engine.server.tracing import TRACE_FILE
from p2pledger.lab.bench.report import page
from p2pledger.lab.bench.stages import STAGES, Journey, Recorder, merge, read_breakdown, sample, stage_rows
from p2pledger.lab.load.orders import Order
from tests.lab.bench.sample_results import results, run

BATCH, BLOCK, OTHER = (bytes([number]) * 32 for number in range(3))
WEIGHTS = dict.fromkeys("ABCD", 1)
TRADE = Journey("p50", "A", BATCH, BLOCK, due_us=1_000, sent_us=2_000, notified_us=29_000)
EVENTS = {
    ("A", Stage.MADE, BATCH): 4,
    ("B", Stage.MADE, OTHER): 5,
    ("B", Stage.MADE, BLOCK): 7,
    ("B", Stage.VOTED, BLOCK): 8,
    ("C", Stage.CHECKED, BATCH): 9,  # after the proposal
    ("C", Stage.VOTED, BLOCK): 10,
    ("D", Stage.VOTED, BLOCK): 11,
    ("B", Stage.FINAL, BLOCK): 13,
    ("A", Stage.VOTED, BLOCK): 14,
    ("A", Stage.EXECUTED, BLOCK): 16,
    ("A", Stage.FINAL, BLOCK): 22,
}
"""Milliseconds."""


def breakdown(folder: Path, events: dict) -> dict:
    for name in WEIGHTS:
        own = [(ms, stage, item) for (node, stage, item), ms in events.items() if node == name and ms]
        lines = [
            format_trace_line(1000 * ms, TraceMark(stage, item, is_block=item != BATCH)) for ms, stage, item in own
        ]
        node_directory(folder, name).mkdir(parents=True)
        (node_directory(folder, name) / TRACE_FILE).write_text(header_line(name, bytes(32)) + "".join(lines))
    return read_breakdown([TRADE], folder, WEIGHTS)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, [1, 2, 3, 4, 5, 6, 7]),
        ({("A", Stage.EXECUTED, BLOCK): 9}, [1, 2, 3, 4, 0, 11, 7]),
        ({("A", Stage.EXECUTED, BLOCK): 25}, [1, 2, 3, 4, 14, 0, 4]),
        ({(name, Stage.VOTED, BLOCK): None for name in WEIGHTS}, [1, 2, 3, 0, 9, 6, 7]),
        ({("A", Stage.FINAL, BLOCK): 30}, [1, 2, 3, 4, 5, 13, 0]),
    ],
    ids=["in order", "executed before the quorum", "final before executed", "no votes", "noted after the client heard"],
)
def test_stages_add_up_to_the_latency(tmp_path: Path, changes: dict, expected: list[int]) -> None:
    found = breakdown(tmp_path, EVENTS | changes)["p50"]
    assert [found[f"{stage}_ms"] for stage in STAGES] == expected
    assert sum(expected) == 28


def test_a_trade_beyond_the_end_of_a_trace_is_left_out(tmp_path: Path) -> None:
    assert breakdown(tmp_path, EVENTS | {("A", Stage.FINAL, BLOCK): None}) == {}


def test_the_sample_is_bounded_and_surrounds_its_percentile() -> None:
    chosen = sample({number: -number for number in range(20_000)})
    for group, low, high in (("p50", 9_000, 11_000), ("p99", 100, 300)):
        numbers = [number for name, number in chosen if name == group]
        assert len(numbers) == 100
        assert low <= min(numbers) < max(numbers) < high
    assert sample({7: 0.1}) == [("p50", 7), ("p99", 7)]
    assert sample({}) == []


@pytest.mark.slow
def test_a_long_run_records_no_more_orders_than_a_short_one() -> None:
    recorder = Recorder(60_001)
    orders = (Order(None, b"", 0, number.to_bytes(4, "big")) for number in range(60_001))
    assert sum(1 for _ in recorder.watch(orders)) == 60_001
    assert [int.from_bytes(data, "big") for data in recorder.records] == list(range(0, 60_001, 3))


def test_runs_are_weighted_by_their_trades() -> None:
    parts = [{"p50": {"trades": count, **{f"{stage}_ms": ms for stage in STAGES}}} for count, ms in ((1, 10), (3, 2))]
    assert merge([*parts, {}]) == {"p50": {"trades": 4, **{f"{stage}_ms": 4 for stage in STAGES}}}


@pytest.mark.slow
def test_stages_are_printed_and_plotted(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    stored = run("fixed:10", [28.0], stages=breakdown(tmp_path, EVENTS))
    found = results(tmp_path / "results", stored)
    found.finish(found.rows, {"stages": stage_rows("fixed:10", [stored])})
    print_results(found, as_json=False)
    assert capsys.readouterr().out.splitlines()[-1].split() == ["fixed:10", "p50", "1", *"1234567", "28"]
    assert ">finalise</text>" in page(found)
