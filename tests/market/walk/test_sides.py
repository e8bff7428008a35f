"""The books of sides meet every state of a side among other business, and notice faults in the rules."""

import pytest

from p2pledger.market.features.settlement.lifecycle import agreement, rejections
from p2pledger.market.features.settlement.matching import decision, placing, venue_reports
from p2pledger.market.rule import Refused
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.reasons import Reason
from tests.market.walk.episodes import draw_episode, own_sides
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows
from tests.sizes import sized

pytestmark = pytest.mark.slow
OUTCOMES = (
    "matched by firm", "matched after a reorganisation", "linked", "conflicting", "rejected", "sent again",
    "expired after a rejection", "waiting for their venue", "linked by their venue and terms", "matched as OTC",
    "in doubt", "a report in doubt", "a report linked to a pair", "a report declared separate",
    "a report in a pair's place",
)  # fmt: skip
FAULTS = {
    "does not deliver": (agreement, "with_missed_transformations", lambda books, place, identifier, row: row),
    "waits although|makes a second trade": (placing, "decide_side", lambda *_: decision.Decision(decision.Answer.NEW)),
    "paired beside|waits beside": (decision, "doubted_trade", lambda *_: b""),
    "a second trade beside": (venue_reports, "decide_report", lambda *_: decision.Decision(decision.Answer.NEW)),
    "lost before its deadline": (rejections, "MAX_UNMATCHED_DAYS", 0),
}


@cached_rows()
def play(seed, tally, *, is_mixed=False, earlier_rules=0):
    """Play one episode, alone or with disturbances and other business. An upgrade comes while sides are open."""
    walker = Walker.on("pos", SeededDice.of(seed), tally, earlier_rules, is_fast=True)
    episode = draw_episode(walker.room, own_sides, None if is_mixed else ())
    for number, _ in enumerate(walker.play(episode, KINDS if is_mixed else ())):
        if number == 20:
            walker.upgrade()
    stage = walker.stage
    while not is_mixed and any(stage.books.rows(rejections.Rejection)):  # A pause would extend their deadlines.
        assert stage.now_ms < episode.at(30, 0), "a rejection outlasts its deadline"
        walker.send([], max(stage.now_ms + 1, next_work_ms(stage.version)))
    walker.finish()


def missing_outcomes(tally):
    return [outcome for outcome in OUTCOMES if not tally.others[f"sides: {outcome}"]]


def play_alone():
    """Play the least number of episodes, and then more while an outcome is missing."""
    tally = Tally()
    for seed in range(60):
        if seed < sized(8, full=60) or missing_outcomes(tally):
            play(seed, tally)
    return tally


def test_sides_reach_every_outcome():
    assert missing_outcomes(play_alone()) == []


@pytest.mark.parametrize("earlier_rules", [0, 7, 8])
def test_sides_among_disturbances_and_other_business(earlier_rules):
    tally = Tally()
    for seed in range(sized(3, full=30)):
        play(seed, tally, is_mixed=True, earlier_rules=earlier_rules)
    assert tally.others["sides: linked"]
    assert tally.worked["rekey_instructions"] or not earlier_rules


@pytest.mark.parametrize("earlier_rules", [7, 8])
def test_a_trust_limit_stops_a_link_beside_other_rows_of_credit(earlier_rules):
    tally = Tally()
    play(46, tally, is_mixed=True, earlier_rules=earlier_rules)
    assert tally.others["sides: link stopped by a limit"]


def test_a_frozen_trade_stays_listed_when_its_retry_falls_on_a_closed_day():
    play(1056, Tally(), is_mixed=True)


def test_the_books_notice_a_link_that_is_refused_within_the_limits(monkeypatch):
    def refuse(*_):
        raise Refused(Reason.OVER_LIMIT, "no limit is exceeded")

    monkeypatch.setattr(placing, "link_side", refuse)
    with pytest.raises(AssertionError, match="conflicts with its own terms"):
        play(46, Tally(), is_mixed=True, earlier_rules=8)


@pytest.mark.parametrize("finding", FAULTS)
def test_the_books_notice_a_fault(finding, monkeypatch):
    monkeypatch.setattr(*FAULTS[finding])
    with pytest.raises(AssertionError, match=finding):
        play_alone()
