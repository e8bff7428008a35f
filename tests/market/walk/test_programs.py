"""A short walk that dwells on programs."""

import pytest

from p2pledger.primitives.market.programs import PROGRAM_OPERATIONS, CallProgram
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_keeps_the_books_of_vaults():
    walker = Walker.on("pos", SeededDice.of(1), Tally())
    for step in range(90):
        walker.fill((KINDS, PROGRAM_OPERATIONS, (CallProgram,))[step % 3])
    walker.pause(3)
    walker.finish()
    for what in ("movements that the books foresaw", "wake-ups that paid", "failed wake-ups that stayed"):
        assert walker.tally.others[f"programs: {what}"], what
