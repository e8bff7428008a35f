"""A short walk that dwells on limits and committed positions."""

import pytest

from p2pledger.primitives.market.credit import CREDIT_OPERATIONS
from p2pledger.primitives.schema.schemas import operation_name
from tests.market.market_world import DAY_MS
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_credit() -> None:
    walker = Walker.on("pos", SeededDice.of(17), Tally())
    for step in range(120):
        walker.operate(CREDIT_OPERATIONS if step % 4 else KINDS)
    walker.send([], walker.stage.now_ms + DAY_MS)
    walker.finish()
    wanted = {*map(operation_name, CREDIT_OPERATIONS), "return_committed", "over_limit", "unknown_limit"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
