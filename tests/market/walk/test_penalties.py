"""The walk reaches the queue, watches and charged penalties."""

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.fails import AuthorisePenalties, SetPriority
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
    assert {"watch_cut_off", "assess_penalties"} <= set(walker.tally.worked)
    assert PenaltyStatus.CHARGED in {row.status for _, row in walker.stage.books.rows(Penalty)}


@pytest.mark.slow
def test_queued_trades_and_gridlocks_pass_the_books():
    walker = Walker.on("pos", SeededDice.of(3), Tally())
    for _ in range(12):
        walker.operate([SetPriority])
        for _ in range(3):
            walker.operate([Transfer])
    walker.finish()
    assert {"serve_queue", "requeue_all"} <= set(walker.tally.worked)
