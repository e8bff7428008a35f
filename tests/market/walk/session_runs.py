"""Plays seeded trading sessions."""

from tests.market.walk import sessions
from tests.market.walk.room import SeededDice
from tests.market.walk.walker import Walker, cached_rows


def play(seed, tally, kind=None, *, in_python=False):
    walker = Walker.on("pos", SeededDice.of(seed), tally, is_fast=in_python)
    if in_python:
        walker.stage.version = walker.stage.reference
    with cached_rows():
        for _ in walker.trade(sessions.draw_session(walker.room, kind)):
            pass
        walker.finish()
