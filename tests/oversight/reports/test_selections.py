"""A sample of the seeded comparison in ``selections.py``."""

import pytest

from tests.oversight.reports.selections import compare

RARE_TRAILS = 1044, 1080, 1098, 1102
"""Their walks have an ISIN in a refused transaction's text, a refused transaction that names a changed instruction, and
a row that a task and a transaction write in one block."""


@pytest.mark.parametrize(
    "seed", [5, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (*range(6, 12), *RARE_TRAILS))]
)
def test_selected_answers_equal_those_from_all_history(seed, tmp_path):
    counts = compare(seed, 80, tmp_path / "node")
    assert counts["steps of trails"] or counts["trades"]
