"""A short walk that dwells on restricted shares."""

import pytest

from p2pledger.primitives.market.restrictions import (
    RESTRICTION_OPERATIONS,
    ConsentToDrag,
    RestrictTransfers,
    TagAlong,
)
from p2pledger.primitives.schema.forms import operation_name
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_restrictions():
    walker = Walker.on("pos", SeededDice.of(4), Tally())

    def play(kinds):
        for _ in range(3):
            walker.fill(kinds)
        walker.pause(1)

    for kind in (ConsentToDrag,) * 5 + (TagAlong,) * 5:
        play((kind, kind, kind, RestrictTransfers))
    for step in range(12):
        play(RESTRICTION_OPERATIONS if step % 4 < 3 else KINDS)
    walker.finish()
    wanted = {*map(operation_name, RESTRICTION_OPERATIONS), "sale", "transfer_restricted"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
    assert walker.tally.others["takeovers"]
    assert walker.tally.others["sales with a tag-along"]
