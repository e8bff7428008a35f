"""A short walk that dwells on confidential pools."""

import pytest

from p2pledger.primitives.market.confidential import CONFIDENTIAL_OPERATIONS, EnterPool, PayPoolIncome, TransferNotes
from p2pledger.primitives.market.rscoin import RedeemRscoin
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.rscoin import held_redemption
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_keeps_the_books_of_pools():
    walker = Walker.on("pos", SeededDice.of(1), Tally())
    for step in range(45):
        walker.fill(((EnterPool, TransferNotes), KINDS, CONFIDENTIAL_OPERATIONS)[step % 3])
        if step % 15 == 14:
            walker.pause(3)
    walker.finish()
    assert walker.tally.others["confidential: pools that were added up"] > 10
    assert walker.tally.succeeded["transfer_notes"]


@pytest.mark.slow
def test_the_walk_keeps_the_books_of_held_money():
    walker = Walker.on("pos", SeededDice.of(2), Tally())
    walker.send([walker.room.transaction(held_redemption(walker.room))], walker.room.now_ms)
    for step in range(45):
        walker.fill(((EnterPool, RedeemRscoin), (PayPoolIncome, RedeemRscoin), KINDS)[step % 3])
        if step % 9 == 8:
            walker.pause(2)
    walker.finish()
    assert walker.tally.others["segregation: payments that were held"]
