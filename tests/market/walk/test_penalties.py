"""The walk reaches retries, watches and charged penalties."""

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.fails import AuthorisePenalties
from tests.market.walk import fails
from tests.market.walk.walker import SeededDice, Tally, Walker


@pytest.mark.slow
def test_late_trades_are_watched_and_charged():
    walker = Walker.on("pos", SeededDice.of(3), Tally())
    for _ in range(8):
        drawn = fails.draw(walker.room, AuthorisePenalties)
        walker.send([walker.room.transaction(drawn)], walker.room.now_ms)
        for _ in range(9):
            walker.operate([Transfer])
    walker.finish()
    assert {"retry_funded", "watch_cut_off", "assess_penalties"} <= set(walker.tally.worked)
    assert PenaltyStatus.CHARGED in {row.status for _, row in walker.stage.books.rows(Penalty)}
