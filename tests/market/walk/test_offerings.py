"""A short walk that dwells on offerings and campaigns."""

import pytest

from p2pledger.primitives.market.offerings import OFFERING_OPERATIONS
from p2pledger.primitives.schema.schemas import operation_name
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_offerings():
    walker = Walker.on("pos", SeededDice.of(3), Tally())
    for step in range(60):
        walker.fill(OFFERING_OPERATIONS if step % 10 != 9 else KINDS)
    walker.pause(30)
    walker.finish()
    wanted = {*map(operation_name, OFFERING_OPERATIONS), "offering", "campaign"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
    assert walker.tally.others["payouts of campaigns"]
    assert walker.tally.others["campaigns that were stopped"]
