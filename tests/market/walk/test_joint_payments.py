"""The books follow loans that fund each other, among the episodes' disturbances."""

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.market_world import CASH
from tests.market.walk.episode_runs import play
from tests.market.walk.episodes import PUBLISHER, circle
from tests.sizes import sized


def _refinanced_repo(episode):
    """A seller without money repays one repo out of the next, which needs the same collateral."""
    room, day, (seller, *buyers) = episode.room, episode.day, episode.parties
    episode.publish(0, -1, "2")
    episode.send(0, Issue(episode.asset, seller, 1_000))
    for buyer, start, end in zip(buyers, (0, day + 1), (day + 1, day + 3), strict=True):
        kind = room.pick((RepoKind.PLEDGED_REPO, RepoKind.TITLE_TRANSFER))
        episode.send(0, AgreeRepoTerms(seller, buyer, CASH, (Eligible(episode.asset, NO_RATE),), (PUBLISHER,), 9))
        episode.send(0, OpenRepo(seller, buyer, room.salt(), kind, episode.asset, 1_000, CASH, 0, NO_RATE, start, end))
    episode.run_short(seller, episode.at(0, 20), episode.at(2, 20))
    episode.critical_ms += [episode.at(1, 0), episode.at(1, 1)]
    for hour in range(4):
        episode.send(episode.at(1, hour))


@pytest.mark.slow
def test_joint_payments_agree_with_the_books():
    walkers = (play(circle, None, seed) for seed in range(sized(4, full=40)))
    assert sum(walker.stage.auditor.counts["contracts: joint payments"] for walker in walkers)


@pytest.mark.slow
def test_joint_repo_steps_agree_with_the_books():
    walkers = (play(_refinanced_repo, None, seed) for seed in range(sized(4, full=40)))
    assert sum(walker.stage.auditor.counts["repos: joint steps"] for walker in walkers)
