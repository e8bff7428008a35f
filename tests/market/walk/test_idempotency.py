"""A short walk over all operations, with idempotency keys."""

import pytest

from tests.market.walk.idempotency import KeyedWalker
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally


@pytest.mark.slow
def test_each_call_takes_effect_once_within_its_period():
    walker = KeyedWalker.on("pos", SeededDice.of(3), Tally())
    for step in range(40):
        walker.fill()
        if step % 8 == 7:
            walker.pause(3)
    walker.finish()
    assert walker.renewals
    assert walker.tally.refused["already_done"]
    assert walker.tally.refused["key_reused"]
