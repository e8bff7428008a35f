"""A short walk that dwells on cap tables."""

import pytest

from p2pledger.primitives.market.cap_table import CAP_TABLE_OPERATIONS, ExerciseOptions
from tests.ledger.market.market_world import DAY_MS
from tests.ledger.market.walk.room import KINDS, SeededDice
from tests.ledger.market.walk.tally import Tally
from tests.ledger.market.walk.walker import Walker


@pytest.mark.slow
def test_certificates_and_options_agree_with_the_books():
    walker = Walker.on("pos", SeededDice.of(1), Tally())
    for step in range(1, 81):
        walker.fill((KINDS, CAP_TABLE_OPERATIONS, KINDS, (*CAP_TABLE_OPERATIONS[:3], *[ExerciseOptions] * 4))[step % 4])
        if step % 20 == 0:
            walker.send([], walker.stage.now_ms + DAY_MS)
    walker.finish()
    assert walker.tally.others["exercises that were checked"]
    assert walker.tally.others["certificates: transfer"]
