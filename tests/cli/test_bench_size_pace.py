"""``p2pledger bench size``: the choice of the block interval and the batch delay while the goal is missed."""

from collections import Counter

import pytest

from tests.cli.test_bench_size import latencies_by_delay, network, size

__all__ = ["network", "size"]

pytestmark = pytest.mark.slow


def test_a_pair_that_saves_too_little_for_a_distant_goal_is_not_tried(size, network):
    """The pair (5, 10) saves 16 ms. The median is 201 ms, and the goal for the p99 is 100 ms."""
    assert size("--objective 100 --json").values["objective"] == "missed"
    assert 10 not in {plan.parameters["batch_delay_ms"] for plan in network.plans}


def test_a_missed_goal_leaves_as_much_time_to_confirm_a_clear_winner(size, network):
    """The budget has time for four runs of the settings. The pair (80, 100) cuts the median by two fifths."""
    network.overhead_s, network.change = 8, latencies_by_delay({100: (120, 130)})
    found = [size(f"--objective {objective_ms} --json").values for objective_ms in (1_000, 100)]
    assert [each["recommended"]["batch_delay_ms"] for each in found] == [100, 100]


def test_a_clear_winner_is_taken_if_a_narrow_one_fails_its_second_run(size, network):
    runs = Counter()

    def change(plan):
        runs[plan.parameters["batch_delay_ms"]] += 1
        return latencies_by_delay({10: (190, 195 if runs[10] == 1 else 205), 100: (100, 205)})(plan)

    network.change = change
    found = size("--objective 200 --json").values
    assert found["recommended"]["batch_delay_ms"] == 100, found["findings"]["Settings"]
