"""The rating of leaders, and the timers that follow from it."""

import random
from dataclasses import replace

import pytest

from p2pledger.engine.consensus.engine import BlockChecked, CertificateWanted, VoteArrived
from p2pledger.engine.consensus.simplex.leaders import LeaderRatings
from tests.engine.consensus.simplex_harness import (
    FINALISE,
    FIRST,
    KEYPAIRS,
    NOTARISE,
    NULLIFY,
    ROOT,
    VALIDATORS,
    SimplexHarness,
    proposal_of,
)
from tests.engine.consensus.world import TIMEOUT_MS, keypairs_of, make_block, make_vote, validators_of

LIMIT_MS = 70


def ratings_of(validators=VALIDATORS):
    ratings = LeaderRatings(validators, 0)
    ratings.pace_ms, ratings.timeout_ms = 25, TIMEOUT_MS
    return ratings


def turn(ratings, leader, delay_ms, *, is_nullified=False):
    ratings.on_turn_ended(leader, delay_ms, 0, ROOT.time_ms, is_nullified=is_nullified, was_idle=False)


def skipping(leader):
    node = SimplexHarness()
    node.engine.leaders = ratings_of()
    turn(node.engine.leaders, leader, TIMEOUT_MS, is_nullified=True)
    node.work()
    return node


@pytest.mark.parametrize(
    ("delays_ms", "is_skipped"),
    [((900,), False), ((70,) * 9, False), ((71, 71), True), ((900, 5, 900), True), ((900,) * 9 + (5, 5), False)],
)
def test_only_repeated_recent_lateness_counts(delays_ms, is_skipped):
    ratings = ratings_of()
    for delay_ms in delays_ms:
        turn(ratings, 1, delay_ms)
    assert (1 in ratings.skipped) == is_skipped


def test_less_than_a_third_of_the_weight_is_skipped():
    chance, equal, most = random.Random(1), validators_of(keypairs_of(10)), 0
    for _ in range(20):
        members = tuple(replace(each, weight=chance.choice((1, 1, 2, 9))) for each in equal.members)
        ratings = ratings_of(validators := replace(equal, members=members))
        for view in range(100):
            turn(ratings, view % 10, chance.choice((1, 900)), is_nullified=chance.random() < 0.7)
            assert 3 * validators.weight_of(ratings.skipped) < validators.total_weight
            most = max(most, len(ratings.skipped))
    assert most > 2


@pytest.mark.parametrize(
    ("kind", "after_ms", "usual_ms", "retry_ms"),
    [(NOTARISE, 5, LIMIT_MS, None), (NOTARISE, 500, 0, LIMIT_MS), (FINALISE, 5, 0, LIMIT_MS)],
)
def test_a_leader_that_votes_promptly_gets_a_full_timeout_however_often_it_is_framed(
    kind, after_ms, usual_ms, retry_ms
):
    ratings = ratings_of()
    for _ in range(100):
        turn(ratings, 1, 900, is_nullified=True)
    ratings.on_proposal(2, 0)
    ratings.on_vote(1, kind, 2, after_ms)
    assert ratings.proposal_timeout_ms(1, ROOT.time_ms) == usual_ms
    assert ratings.proposal_timeout_ms(1, ROOT.time_ms + 10_000) == retry_ms


def test_the_nullify_votes_of_a_minority_penalise_nobody():
    node = SimplexHarness()
    node.engine.leaders = ratings_of()
    node.work()
    for view in range(1, 13):
        node.vote(3, NULLIFY, view)
        node.certify(NOTARISE, view, make_block(VALIDATORS, view, ROOT).id)
    assert node.engine.view == 13
    assert not node.engine.leaders.penalised


def test_other_messages_do_not_restore_the_timeout():
    node = skipping(2)
    node.propose(FIRST)
    node.inject(CertificateWanted(KEYPAIRS[2].public_key, 1, 1))
    node.vote(2, FINALISE, 1, FIRST.id)
    node.inject(VoteArrived(KEYPAIRS[3].public_key, make_vote(KEYPAIRS, 2, NOTARISE, 1, FIRST.id)))
    node.certify(NOTARISE, 1, FIRST.id)
    assert node.wait_until(1) == [(0, NULLIFY, 2)]


def test_a_leader_behind_a_cut_link_is_not_presumed_dead_for_good():
    """Only its proposals arrive, through another validator."""
    node = SimplexHarness()
    node.work()
    node.certify(NULLIFY, 1)
    node.certify(NULLIFY, 2)
    node.certify(FINALISE, 5, make_block(VALIDATORS, 5, ROOT).id)
    detour = proposal_of(make_block(VALIDATORS, 6, ROOT))
    node.inject(replace(detour, sender=KEYPAIRS[3].public_key))
    assert node.wait_until(TIMEOUT_MS) == [(TIMEOUT_MS, NULLIFY, 6)]


def test_a_skipped_leaders_late_block_is_still_notarised_and_never_finalised():
    node = skipping(1)
    assert node.wait_until(10) == [(0, NULLIFY, 1)]
    node.propose(FIRST)
    node.inject(BlockChecked(1, FIRST.id, True))
    assert node.voted() == [(NOTARISE, 1)]
    node.certify(NOTARISE, 1, FIRST.id)
    assert node.voted() == []


def test_full_timeouts_return_while_finality_stalls():
    node = skipping(2)
    node.wait_until(2 * TIMEOUT_MS)
    node.certify(NOTARISE, 1, FIRST.id)
    assert node.engine.leaders.skipped == {2}
    assert node.wait_until(3 * TIMEOUT_MS - 1) == []
    node.certify(FINALISE, 5, make_block(VALIDATORS, 5, ROOT).id)
    assert node.wait_until(3 * TIMEOUT_MS) == [(3 * TIMEOUT_MS - 1, NULLIFY, 6)]
