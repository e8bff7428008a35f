"""A short walk that dwells on netting."""

import pytest

from p2pledger.primitives.market.netting import NETTING_OPERATIONS, CloseCycle, JoinMarket
from p2pledger.primitives.schema.forms import operation_name
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_netting() -> None:
    """Any new operation changes what a seed draws, so further seeds make up for what the first one misses."""
    missing = {*map(operation_name, NETTING_OPERATIONS), "cycle", "default", "review_guarantee"}
    missing |= {"bad_netting", "cap_without_cover", "cycle_closed"}
    for seed in range(19, 29):
        walker = Walker.on("pos", SeededDice.of(seed), Tally())
        for step in range(120):
            walker.operate((*NETTING_OPERATIONS, CloseCycle, JoinMarket) if step % 4 else KINDS)
        walker.finish()
        missing &= {line.split()[-1] for line in walker.tally.missing()}
        if not missing:
            break
    assert not missing
