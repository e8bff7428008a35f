"""A sample of the seeded comparison in ``selections.py``."""

import pytest

from tests.oversight.reports.selections import compare

pytestmark = pytest.mark.slow

RARE_CASES = {
    1044: "an ISIN in the text of a refused transaction",
    1098: "a refused transaction that names a changed instruction",
    1102: "a row that a task and a transaction write in one block",
    2050: "a customer that asks for its broker's exposure",
    2082: "a failing trade whose second half stands alone at its end",
    3037: "a task that settles a party's instruction without moving its own units",
    3129: "a transaction without effect that names a changed instruction",
}


@pytest.mark.parametrize(
    "seed", [5, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (*range(6, 12), *RARE_CASES))]
)
def test_selected_answers_equal_those_from_all_history(seed, tmp_path):
    counts = compare(seed, 80, tmp_path / "node")
    assert counts["steps of trails"] or counts["trades"]
