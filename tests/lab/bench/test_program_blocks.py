"""Blocks of the slowest programs, in small."""

import pytest

from p2pledger.lab.bench.program_blocks import BUDGET_GAS, measure
from p2pledger.primitives.errors import InvalidInput


@pytest.mark.slow
def test_every_slow_program_runs_to_its_end() -> None:
    kept = []
    found = {each.name: each for each in measure("", 1, 500_000, kept.append)}
    assert set(kept) == set(found.values())
    assert len(found) == 42
    assert (found["empty calls"].calls, found["jumps"].calls) == (33, 1)
    assert found["empty calls, 256 permissions"].calls == 500_000 // (15_000 + 9 * (2_000 + 200 * 256))
    assert all(0 < each.median_ms == each.longest_ms for each in found.values())


@pytest.mark.quick_cases("-10000001-at most")
@pytest.mark.parametrize(("only", "gas", "text"), [("sha-1", 10**6, "no program"), ("", BUDGET_GAS + 1, "at most")])
def test_bad_options_are_refused(only: str, gas: int, text: str) -> None:
    with pytest.raises(InvalidInput, match=text):
        measure(only, 1, gas)
