"""Capacity x 4 by vote under load, on four validators that are processes and keep running."""

import pytest
import trio

from p2pledger.lab.bench.surge import measure


@pytest.mark.slow
def test_a_vote_under_load_makes_blocks_four_times_as_large() -> None:
    # The vote waits until the queue can fill a larger block.
    surge = trio.run(measure, 16_384, 16.0, print, 0.3)
    print(surge)
    before, catching_up, *_ = surge.phases
    assert surge.committed == surge.submitted
    assert 28 <= before.fullest_block <= 16_384 // 440, "blocks were full"
    assert before.trades_per_s < 0.8 * surge.offered_per_s
    assert before.queue > 4 * before.fullest_block
    assert 3.5 * before.fullest_block < catching_up.fullest_block <= 4 * 16_384 // 440
    assert catching_up.trades_per_s > 1.5 * before.trades_per_s
    assert surge.phases[-1].queue < before.queue
