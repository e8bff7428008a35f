"""Late events of linked securities keep their order as the books expect, and the books notice if they do not."""

import pytest

from p2pledger.market.features.corporate_actions import record_dates
from tests.market.walk import stage
from tests.market.walk.episodes import draw_episode, late_events, repo
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows

pytestmark = pytest.mark.slow


def play(seeds):
    tally = Tally()
    for seed in range(seeds):
        walker = Walker.on("pos", SeededDice.of(seed), tally, is_fast=True)
        with cached_rows():
            for _ in walker.play(draw_episode(walker.room, repo, [late_events]), kinds=()):
                pass
            walker.finish()
    return tally


def test_record_dates_wait_for_late_reorganisations():
    assert play(8).others["record dates that waited in a block"]


def test_a_record_date_that_does_not_wait_is_found(monkeypatch):
    monkeypatch.setattr(stage, "check_invariants", lambda _: [])
    monkeypatch.setattr(record_dates, "is_held", lambda *_: False)
    with pytest.raises(AssertionError, match="has overtaken a reorganisation"):
        play(8)
