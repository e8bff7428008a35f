"""The walk disturbs real-time markets, and its books notice a trade that is left waiting."""

import os

import pytest

from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from tests.market.walk import episodes
from tests.market.walk.episode_runs import play
from tests.market.walk.episodes import chain, income, quarantine, real_time

pytestmark = pytest.mark.slow
SEEDS = range(6 if os.environ.get("P2PLEDGER_FULL_SIZE") else 1)


@pytest.mark.parametrize("disturbance", dict.fromkeys(episodes.DISTURBANCES))
def test_real_time_trades_under_each_disturbance(disturbance):
    for seed in SEEDS:
        walker = play(real_time(income if seed % 2 else chain), [disturbance], seed)
        assert walker.tally.worked["settle"]


def _quarantined_sale(episode):
    seller, buyer, _ = episode.parties
    episode.send(0, episodes.Issue(episode.asset, seller, 10), *episode.trade(seller, buyer, 10, episode.day))
    episode.period = lambda: (episode.at(0, 7), episode.at(0, 9))
    episode.send(episode.at(0, 13))


def test_the_books_notice_a_missing_review(monkeypatch):
    assert play(real_time(_quarantined_sale), [quarantine], 0).tally.worked["review_fails"]
    monkeypatch.setattr("p2pledger.market.features.settlement.settling.note_blocked", lambda *_: None)
    with pytest.raises(AssertionError, match="waits in a real-time market"):
        play(real_time(_quarantined_sale), [quarantine], 0)


def test_the_books_notice_cover_that_brings_no_retry(monkeypatch):
    monkeypatch.setattr(Gate.RETRY_WHEN_FUNDED, "since", NEWEST_RULES + 1)
    with pytest.raises(AssertionError, match="waits in a real-time market"):
        play(real_time(chain), [], 2)
