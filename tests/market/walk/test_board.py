"""A short walk that dwells on the over-the-counter board."""

import pytest

from p2pledger.primitives.market.board import BOARD_OPERATIONS
from p2pledger.primitives.schema.schemas import operation_name
from tests.market.market_world import DAY_MS
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_the_board():
    walker = Walker.on("pos", SeededDice.of(3), Tally())
    for step in range(80):
        walker.fill(BOARD_OPERATIONS if step % 5 else KINDS)
    walker.send([], walker.stage.now_ms + 4 * DAY_MS)
    walker.finish()
    wanted = {*map(operation_name, BOARD_OPERATIONS), "posting_expiry", "bad_posting", "not_addressed"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
    assert walker.tally.others["accepted quotes"]
    assert walker.tally.others["counter-offers"]
