"""A sample of the seeded comparison in ``selections.py``."""

import pytest

from tests.oversight.reports.selections import compare


@pytest.mark.parametrize("seed", [5, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(6, 12))])
def test_selected_answers_equal_those_from_all_history(seed, tmp_path):
    counts = compare(seed, 80, tmp_path / "node")
    assert counts["steps of trails"] or counts["trades"]
