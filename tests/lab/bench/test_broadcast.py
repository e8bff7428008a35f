"""Short seeded runs of benchmarks/bench_broadcast.py."""

import runpy
from functools import partial
from pathlib import Path

import pytest

from p2pledger.engine.consensus.simplex.engine import Simplex
from tests.sizes import sized

SCRIPT = Path(__file__).parents[3] / "benchmarks/bench_broadcast.py"


@pytest.fixture(scope="module")
def measure():
    return runpy.run_path(str(SCRIPT), run_name="bench_broadcast")["measure"]


@pytest.mark.parametrize(
    ("validators", "mbit", "seconds"),
    [(10, 10, 1.0), pytest.param(30, 100, sized(1.0, full=4.0), marks=pytest.mark.slow)],
)
@pytest.mark.slow
def test_pieces_carry_four_times_the_rate_that_whole_batches_allow(measure, validators, mbit, seconds):
    run = partial(measure, validators=validators, mbit=mbit)
    whole = run("whole", 250, seconds=0.4) if validators < 16 else run("whole", 900, seconds=0.4)
    assert whole.sent[0] > 0.9 * (validators - 1)
    limit_per_s = mbit * 125_000 / whole.sample.trade_bytes / (validators - 1)
    pieces = run("pieces", round(4.4 * limit_per_s), seconds=seconds)
    assert pieces.unsettled == 0
    assert pieces.sample.settled_per_s > 4 * limit_per_s
    assert pieces.sample.percentile_ms(0.99) < 500
    assert max(pieces.sent) < 4


@pytest.mark.slow
@pytest.mark.parametrize("kind", sized(["corrupting"], full=["withholding", "corrupting", "silent"]))
def test_every_trade_settles_with_nine_faulty_validators_of_thirty(measure, kind):
    result = measure(kind, sized(1_000, full=4_000), validators=30, mbit=100, seconds=sized(0.6, full=4.0))
    assert len(result.sent) == 21
    assert result.unsettled == 0


@pytest.mark.slow
def test_four_validators_behave_as_before(measure, monkeypatch):
    monkeypatch.setattr(Simplex, "_propose_early", lambda engine: False)  # The older wire version lacks these too.
    whole, pieces = (measure(kind, 2_000, validators=4, mbit=100, seconds=0.4) for kind in ("whole", "pieces"))
    assert whole == pieces
