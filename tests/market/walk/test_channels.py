"""A short walk that dwells on channels."""

import pytest

from p2pledger import core
from p2pledger.primitives.market.channels import CHANNEL_OPERATIONS, AppendEntry
from p2pledger.primitives.schema.schemas import operation_name
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_the_channels():
    walker = Walker.on("pos", SeededDice.of(3), Tally())
    for step in range(40):
        walker.fill((*CHANNEL_OPERATIONS, *[AppendEntry] * 4) if step % 5 else KINDS)
    walker.finish()
    wanted = {*map(operation_name, CHANNEL_OPERATIONS), "bad_channel", "unknown_channel"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
    assert walker.tally.others["entries with payments"]
    assert walker.tally.others["repeated payments"]
    assert walker.tally.others["entries in Python"]
    assert walker.tally.others["entries in the core"] or not core.compiled
