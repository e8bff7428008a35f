"""Plays seeded episodes."""

from tests.market.walk.episodes import draw_episode
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


def play(business, disturbances, seed):
    walker = Walker.on("pos", SeededDice.of(seed), Tally(), is_fast=True)
    for _ in walker.play(draw_episode(walker.room, business, disturbances), kinds=()):
        pass
    walker.finish()
    return walker
