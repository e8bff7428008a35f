"""A short walk that dwells on approval requests."""

from collections import Counter

import pytest

from p2pledger import core
from p2pledger.primitives.market.approvals import ExecuteApproved, RequestApproval
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_executes_approved_steps_on_both_paths():
    walker, executed = Walker.on("pos", SeededDice.of(3), Tally()), Counter()
    for _ in range(20):
        walker.fill()
        walker.operate([RequestApproval])
        drawn = [walker.draw([ExecuteApproved]) for _ in range(4)]
        outcome = walker.stage.block([*map(walker.room.transaction, drawn)], walker.room.now_ms)
        for index, operations in enumerate(drawn):
            if type(operations[0]) is ExecuteApproved and outcome.receipt(index).succeeded:
                executed["python" if index in outcome.told else "core"] += 1
    walker.finish()
    assert executed["python"]
    assert executed["core"] or not core.compiled
