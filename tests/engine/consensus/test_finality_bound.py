"""A validator never claims a height below a block that it has voted to finalise."""

from dataclasses import replace

import pytest

from p2pledger.engine.consensus.engine import BlockArrived, BlockRef
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from tests.engine.consensus.simplex_harness import FINALISE, FIRST, KEYPAIRS, NOTARISE, ROOT, VALIDATORS, SimplexHarness
from tests.engine.consensus.world import make_block, make_vote


def test_the_bound_is_unknown_until_a_notarised_block_arrives():
    harness = SimplexHarness()
    assert harness.engine.finality_bound == 0
    harness.certify(NOTARISE, 1, FIRST.id)
    assert (harness.voted(), harness.engine.finality_bound) == ([(FINALISE, 1)], None)
    harness.inject(BlockArrived(FIRST))
    assert harness.engine.finality_bound == 1


def test_a_closing_block_stands_for_the_boundary_even_after_a_shorter_branch():
    harness, bounds = SimplexHarness(), []
    harness.engine._last_height = 2
    boundary = make_block(VALIDATORS, 2, BlockRef.of(FIRST.header))
    closing = make_block(VALIDATORS, 4, BlockRef.of(boundary.header))
    for block in (FIRST, boundary, make_block(VALIDATORS, 3, ROOT), closing):
        harness.certify(NOTARISE, block.header.view, block.id)
        harness.inject(BlockArrived(block))
        bounds.append(harness.engine.finality_bound)
    assert bounds == [1, 2, 1, 2]


@pytest.mark.parametrize("epoch", [0, 1])
def test_a_validator_whose_chain_is_older_than_its_votes_claims_nothing(epoch):
    vote = replace(make_vote(KEYPAIRS, 0, FINALISE, 1, FIRST.id), epoch=epoch)
    assert SimplexHarness(recovered=RecoveredState(ROOT, (vote,))).engine.finality_bound is None


def test_a_validator_that_may_have_lost_votes_claims_nothing():
    assert SimplexHarness(may_vote=False).engine.finality_bound is None
    engine = SimplexHarness().engine
    engine.withhold_votes()
    assert engine.finality_bound is None
