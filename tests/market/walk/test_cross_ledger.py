"""A short walk that dwells on trades across ledgers."""

import pytest

from p2pledger.primitives.market.cross_ledger import CROSS_LEDGER_OPERATIONS, Earmark, RelayVotes
from p2pledger.primitives.schema.schemas import operation_name
from tests.market.market_world import DAY_MS
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker

OFTEN = (*CROSS_LEDGER_OPERATIONS, *(Earmark, RelayVotes) * 4)


@pytest.mark.slow
def test_the_walk_meets_all_of_trades_across_ledgers():
    walker = Walker.on("pos", SeededDice.of(3), Tally(), is_fast=True)
    for step in range(60):
        walker.fill(OFTEN if step % 4 else KINDS)
    walker.send([], walker.stage.now_ms + 11 * DAY_MS)
    walker.finish()
    wanted = {*map(operation_name, CROSS_LEDGER_OPERATIONS), "forget_refusal", "link_not_live"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
    assert walker.tally.others["trades across ledgers: settled"]
    assert walker.tally.others["trades across ledgers: returned"]
