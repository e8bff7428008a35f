"""benchmarks/figures.py keeps the results of its steps, and writes them into the README and the performance page."""

import importlib
import json
import re
from base64 import b64encode
from dataclasses import asdict
from pathlib import Path

import pytest

from p2pledger.lab.bench.early_end import FELL_BEHIND
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.primitives.errors import P2PLedgerError

REPOSITORY = Path(__file__).parents[3]
MARKED = re.compile(r"^<!-- figures (\w+) -->$(.*?)^<!-- end of figures -->$", re.MULTILINE | re.DOTALL)


@pytest.fixture
def figures(monkeypatch):
    monkeypatch.syspath_prepend(REPOSITORY / "benchmarks")
    return importlib.import_module("figures")


def results_of(figures, cometbft="0.39.0"):
    machine = {"cpu": "Test CPU", "cores": 2, "level": "avx2", "python": "CPython 3.11.2", "version": "9.9.9"}
    return figures.Results(machine | {"cometbft": cometbft, "postgres": False, "size": asdict(figures.Size())})


def test_both_pages_get_the_same_medians_and_keep_their_other_text(figures, tmp_path):
    results = results_of(figures)
    for number, (ours, theirs) in enumerate([(30.0, 80.0), (10.0, 50.0), (12.5, 40.0)]):
        results.steps[str(number)] = {"p2pledger: p50 at 100/s (ms)": ours, "CometBFT: p50 at 100/s (ms)": theirs}
    figures.write_pages(results, tmp_path)
    blocks = {}
    for page in figures.PAGES:
        before, after = ((root / page).read_text("utf-8") for root in (REPOSITORY, tmp_path))
        assert MARKED.sub("", before) == MARKED.sub("", after)
        assert after.count("Test CPU") == 1
        blocks |= dict(MARKED.findall(after))
    assert blocks.keys() == figures.blocks_of(results).keys()
    assert "| p50 at 100 trades/s | 12.5 ms | 50.0 ms | 0.25 |" in blocks["latency"]
    assert "at 100 trades a second | 12.5 ms; tuned CometBFT: 50.0 ms |" in blocks["headline"]
    assert "| `ledger.each_of` | not measured |" in blocks["library"]


def test_without_cometbft_no_table_names_it(figures):
    assert "CometBFT" not in "".join(figures.blocks_of(results_of(figures, cometbft="")).values())


def test_a_failed_step_loses_no_other_and_is_the_only_one_repeated(figures, tmp_path):
    results, file = results_of(figures), tmp_path / "figures.json"
    figures.run_steps(results, [("a", lambda: {"x": 1}), ("b", lambda: {"x": 1 / 0}), ("c", lambda: {"x": 3})], file)
    saved = json.loads(file.read_text("utf-8"))
    assert (saved["steps"], saved["failed"]) == ({"a": {"x": 1}, "c": {"x": 3}}, ["b"])
    assert "failed and are left out: b." in figures.blocks_of(results)["machine"]

    resumed = figures.Results(saved["setup"], saved["steps"])
    figures.run_steps(resumed, [(title, lambda: {"x": 9}) for title in "abc"], file)
    assert (resumed.each("x"), resumed.failed) == ([1, 3, 9], [])


def test_a_sustained_rate_comes_from_a_long_run_that_kept_up(figures):
    tried, capacity = [], {15: 2_000, 300: 1_500}

    def runner(plan):
        rate, seconds = int(plan["arrivals"].removeprefix("fixed:")), plan["seconds"]
        tried.append((rate, seconds))
        settled = min(rate, capacity[seconds])
        if settled < 0.75 * rate:
            raise P2PLedgerError("the backlog grows", code=FELL_BEHIND)
        return {
            "plan": plan,
            "rejected": {},
            "timed_out": 0,
            "unfinished": 0,
            "index_lags": [],
            "offered_per_s": rate,
            "committed_per_s": settled,
            "series": [(at_s, at_s * rate, at_s * settled) for at_s in range(10)],
            "latencies": b64encode(Histogram.of(10**7, [100 * rate]).encode()),
        }

    arguments = "a", runner, [800, 1_600, 3_200, 6_400], figures.Size(), {"warmup_s": 0}
    assert figures.sustained(*arguments) == pytest.approx({"a rate": 1_500, "a p50": 150, "a p99": 150}, rel=0.01)
    assert tried[:3] == [(800, 15), (1_600, 15), (3_200, 15)]
    assert tried[3:] == [(1_600, 300), (1_200, 300), (1_400, 300), (1_500, 300)]
    for guess, neighbour in (1_400, 1_540), (1_600, 1_455):
        tried.clear()
        assert figures.sustained(*arguments, guess)["a rate"] == min(guess, neighbour)
        assert tried == [(guess, 300), (neighbour, 300)]
    capacity[300] = 100
    with pytest.raises(P2PLedgerError, match="not even"):
        figures.sustained(*arguments)


@pytest.mark.parametrize("capacity", range(850, 2_600, 170))
def test_the_search_ends_within_a_tenth_of_the_capacity(figures, capacity):
    assert capacity / 1.1 <= figures.search_rate(lambda rate: rate <= capacity, 1_500) <= capacity


def test_throughput_is_the_best_rate_up_to_the_first_overload(figures):
    settled = {"fixed:100": 100, "fixed:200": 195, "fixed:400": 150}
    found = figures.throughput(
        "a", lambda plan: {"committed_per_s": settled[plan["arrivals"]]}, [100, 200, 400, 800], {}
    )
    assert found == {"a: throughput": 195}
    assert figures.throughput("a", lambda plan: {"committed_per_s": 100}, [100], {}) == {}
