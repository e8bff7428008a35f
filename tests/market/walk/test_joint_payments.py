"""The books follow loans that fund each other, among the episodes' disturbances."""

from itertools import pairwise

import pytest

from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.market.contracts import AgreeContract
from tests.market.walk import contract_terms
from tests.market.walk.episode_runs import play
from tests.market.walk.episodes import MARKET
from tests.sizes import sized


def _circle_of_loans(episode):
    room, parties = episode.room, episode.parties
    terms = Terms.read(contract_terms.loan(room, episode.day, episode.day + 3, MARKET)).encode()
    for sides in pairwise([*parties, parties[0]]):
        episode.send(0, AgreeContract(*sides, room.salt(), terms))
        episode.run_short(sides[0], episode.at(0, 13), episode.at(room.pick((1, 2, 3)), 14.5))
    for days in range(4):
        episode.critical_ms.append(episode.at(days, 14))
        for hour in (14, 15, 17):
            episode.send(episode.at(days, hour))


@pytest.mark.slow
def test_joint_payments_agree_with_the_books():
    walkers = (play(_circle_of_loans, None, seed) for seed in range(sized(4, full=40)))
    assert sum(walker.stage.auditor.counts["contracts: joint payments"] for walker in walkers)
