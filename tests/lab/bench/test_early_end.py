"""A run that falls behind ends early, but one that only stalls does not."""

from dataclasses import asdict

import pytest

from p2pledger.lab.bench.early_end import FELL_BEHIND, is_diverging
from p2pledger.lab.bench.predict.trial import Silent
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.errors import P2PLedgerError


@pytest.mark.parametrize(
    ("waits_s", "seconds", "expected"),
    [
        ([0.5, 1.2, 1.9, 2.6, 3.3], 60, True),
        ([0.5, 1.2, 1.9, 2.6, 3.3], 600, False),
        ([0.2, 0.1, 0.1, 2.1, 4.1], 60, False),
        ([4.0, 4.1, 4.2, 4.3, 4.4], 60, False),
        ([1.0, 3.0, 5.0], 60, False),
    ],
)
def test_only_lasting_and_large_growth_counts(waits_s, seconds, expected):
    assert is_diverging(waits_s, seconds) == expected


@pytest.mark.slow
def test_a_real_run_ends_before_its_window(tmp_path):
    narrow = {"block_bytes": 4_096, "max_batch_bytes": 4_096, "max_transaction_bytes": 3_000, "block_interval_ms": 500}
    plan = Plan(arrivals="fixed:60", seconds=300, warmup_s=0, limit_s=2, validators=1, parameters=narrow)
    options = {"ends_early": True, "signature_folder": str(tmp_path)}
    with pytest.raises(P2PLedgerError) as caught:
        fresh_run("settling", asdict(plan), Silent(), within_s=280, options=options)
    assert caught.value.code == FELL_BEHIND
