import runpy
from pathlib import Path

import pytest
import trio


@pytest.mark.slow
def test_the_benchmark_settles_and_audits_every_payment(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(root := Path(__file__).parents[3])
    measure = runpy.run_path(str(root / "benchmarks/bench_rscoin.py"))["measure"]
    assert trio.run(measure, tmp_path, 1, 600, 256) > 0
