"""The verdict of benchmarks/soak.py, and a short run of its processes."""

import runpy
from pathlib import Path

import pytest

SOAK = runpy.run_path(str(Path(__file__).parents[3] / "benchmarks/soak.py"), run_name="soak")


def make_samples(from_s, memory=1, cpu=1, calibration=1, items=1):
    """Return 100 s at 100 items a second, whose figures change by these factors at ``from_s``."""
    samples, count, cpu_s = [], 0, 0
    for number in range(500):
        is_changed = number / 5 >= from_s
        count += 20 * items**is_changed
        cpu_s += 0.01 * (cpu * items) ** is_changed
        samples.append(SOAK["Sample"](number / 5, count, cpu_s, calibration**is_changed, 2**26 * memory**is_changed))
    return samples


@pytest.mark.parametrize(
    ("from_s", "factors", "failure"),
    [
        (70, {"memory": 1.09, "cpu": 1.09}, ""),
        (30, {"memory": 2, "cpu": 2}, ""),
        (70, {"cpu": 1.3, "calibration": 1.3}, ""),
        (70, {"memory": 1.11}, "memory grew"),
        (70, {"cpu": 1.11}, "CPU time"),
        (70, {"calibration": 0.8}, "CPU time"),
        (70, {"items": 0.5}, "fell behind"),
    ],
)
def test_only_growth_after_the_warm_up_and_beyond_the_machines_drift_fails(from_s, factors, failure):
    failures = SOAK["report"]({"payer": make_samples(from_s, **factors)}, 40, 100)
    assert [failure in each for each in failures] == ([True] if failure else [])


@pytest.mark.slow
async def test_all_processes_finish_their_items(tmp_path, new_interpreters):
    samples = await SOAK["soak"](tmp_path, 4, 20)
    assert len(samples) == 7
    assert all(min(SOAK["summarise"](each)) > 0 for each in samples.values())
