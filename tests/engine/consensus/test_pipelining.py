"""Early proposals and passed turns: when a validator votes ahead of its view, and what happens if that goes wrong."""

from dataclasses import replace

import pytest

from p2pledger.engine.consensus.engine import (
    BlockBuilt,
    BlockChecked,
    BlockRef,
    BuildBlock,
    CertificateArrived,
    CheckBlock,
    Offence,
    Persist,
    VoteArrived,
)
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.votes import Certificate
from tests.engine.consensus.recovery import recover_simplex
from tests.engine.consensus.simplex_harness import (
    FINALISE,
    FIRST,
    KEYPAIRS,
    NOTARISE,
    NULLIFY,
    ROOT,
    VALIDATORS,
    SimplexHarness,
)
from tests.engine.consensus.world import TIMEOUT_MS, make_block, make_vote

PARENT = BlockRef.of(FIRST.header)
SECOND = make_block(VALIDATORS, 2, PARENT, (b"d" * 32,))


def start(signer, **options):
    node = SimplexHarness(signer, **options)
    node.engine.proposes_early = True
    node.engine.leaders.pace_ms = 25
    node.work()
    return node


def vote_for(node, block=FIRST):
    node.propose(block)
    node.inject(BlockChecked(block.header.view, block.id, True))
    assert node.voted() == [(NOTARISE, block.header.view)]


def records(node):
    return [record for persist in node.all(Persist) for record in persist.records]


def early_leader():
    """Return the leader of view 2 after its proposal, while it is still in view 1, and its disk."""
    node = start(2)
    vote_for(node)
    disk = records(node)
    assert node.all(BuildBlock) == [BuildBlock(2, PARENT, is_early=True)]
    node.inject(BlockBuilt(2, SECOND))
    assert (node.voted(), node.engine.view) == ([(NOTARISE, 2)], 1)
    return node, disk + records(node)


def penalised(node):
    return node.engine.leaders.penalised


# --- early proposals ------------------------------------------------------------------------------------------------


def test_an_early_leader_finalises_the_parent_and_does_not_propose_again():
    node, _ = early_leader()
    node.certify(NOTARISE, 1, FIRST.id)
    assert (node.voted(), node.all(BuildBlock)) == ([(FINALISE, 1)], [])
    node.vote(0, NOTARISE, 2, SECOND.id)
    node.vote(3, NOTARISE, 2, SECOND.id)
    assert node.voted() == [(FINALISE, 2)]


def test_a_voter_waits_for_the_parents_notarisation():
    node = start(0)
    vote_for(node)
    node.propose(SECOND)
    assert not node.all(CheckBlock)
    node.certify(NOTARISE, 1, FIRST.id)
    assert node.all(CheckBlock) == [CheckBlock(SECOND)]


@pytest.mark.parametrize("reason", ["off", "nullify vote", "penalised parent", "penalised self", "last of epoch"])
def test_no_early_proposal_on_a_parent_that_is_in_doubt_or_ends_the_epoch(reason):
    node = start(2, last_height=1 if reason == "last of epoch" else 2)
    node.engine.proposes_early = reason != "off"
    if reason == "nullify vote":
        node.vote(0, NULLIFY, 1)
    if reason.startswith("penalised"):
        node.engine.leaders.on_turn_ended(1 if "parent" in reason else 2, 0, 0, 0, is_nullified=True, was_idle=False)
    vote_for(node)
    assert not node.all(BuildBlock)


@pytest.mark.parametrize(("weights", "is_early"), [((1, 1, 2, 1), True), ((2, 1, 3, 1), False)])
def test_no_early_proposal_by_a_leader_that_forms_a_quorum_with_the_faulty(weights, is_early):
    seats = [Validator(keypair.public_key, weight) for keypair, weight in zip(KEYPAIRS, weights, strict=True)]
    validators = Validators.of(0, seats)
    node = start(2, validators=validators)
    vote_for(node, make_block(validators, 1, ROOT))
    assert bool(node.all(BuildBlock)) == is_early


def test_a_block_that_is_built_after_doubt_arose_is_not_signed():
    node = start(2)
    vote_for(node)
    node.vote(0, NULLIFY, 1)
    node.inject(BlockBuilt(2, SECOND))
    assert not node.voted()
    node.certify(NULLIFY, 1)
    assert [(build.view, build.parent, build.is_early) for build in node.all(BuildBlock)] == [(2, ROOT, False)]


@pytest.mark.parametrize("ending", ["nullified", "rival notarised"])
def test_a_leader_withdraws_its_proposal_if_the_parent_fails_and_becomes_cautious(ending):
    node, _ = early_leader()
    if ending == "nullified":
        node.certify(NULLIFY, 1)
    else:
        node.certify(NOTARISE, 1, make_block(VALIDATORS, 1, ROOT, time_ms=9).id)
    assert (NULLIFY, 2) in node.voted()
    assert not node.all(BuildBlock)
    node.certify(NULLIFY, 2)
    assert 2 not in penalised(node)


def test_a_leader_that_has_lost_a_turn_does_not_propose_early_in_the_next():
    node, _ = early_leader()
    node.engine.leaders.pace_ms = None  # No ratings, which would prevent it too.
    for view in range(1, 5):
        node.certify(NULLIFY, view)
    vote_for(node, make_block(VALIDATORS, 5, ROOT))
    assert not node.all(BuildBlock)


def test_a_withdrawal_is_followed_at_once_and_costs_neither_points_nor_a_longer_timeout():
    node = start(0)
    node.propose(SECOND)
    node.certify(NULLIFY, 1)
    node.vote(2, NULLIFY, 2)
    assert node.voted() == [(NULLIFY, 2)]
    node.vote(3, NULLIFY, 2)
    assert (node.engine.view, penalised(node)) == (3, {1})
    assert node.wait_until(3 * TIMEOUT_MS) == [(2 * TIMEOUT_MS, NULLIFY, 3)]


def test_a_late_withdrawal_is_a_late_turn():
    node = start(0)
    node.propose(SECOND)
    node.certify(NULLIFY, 1)
    node.now_ms += 400
    node.vote(2, NULLIFY, 2)
    node.vote(3, NULLIFY, 2)
    assert 2 in penalised(node)


def test_a_withdrawal_is_ignored_by_a_validator_that_can_vote_for_the_block():
    node = start(0)
    vote_for(node)
    node.propose(SECOND)
    node.vote(2, NULLIFY, 2)
    node.certify(NOTARISE, 1, FIRST.id)
    assert node.voted() == [(FINALISE, 1)]


def test_a_validator_that_has_finalised_never_follows_the_leaders_nullify_vote():
    node = start(0, allows_passing=True)
    node.propose(SECOND)
    node.certify(NOTARISE, 2, SECOND.id)
    assert node.voted() == [(FINALISE, 2)]
    disk = records(node)
    node.vote(2, NULLIFY, 2)
    assert not node.voted()
    own_vote = recover_simplex(ROOT, disk).votes
    node = start(0, allows_passing=True, recovered=RecoveredState(ROOT, own_vote))  # The certificate is lost.
    node.propose(SECOND)
    node.vote(2, NULLIFY, 2)
    assert not node.voted()
    node.certify(NULLIFY, 1)
    assert not node.voted()


@pytest.mark.parametrize("is_pass", [False, True])
def test_a_forged_nullify_vote_of_the_leader_is_not_followed(is_pass):
    node = start(0, allows_passing=is_pass)
    if not is_pass:
        node.propose(SECOND)
        node.certify(NULLIFY, 1)
    node.inject(VoteArrived(KEYPAIRS[3].public_key, replace(make_vote(KEYPAIRS, 3, NULLIFY, 2), signer=2)))
    assert (node.voted(), node.all(Offence)) == ([], [Offence(KEYPAIRS[3].public_key, "bad_signature")])


@pytest.mark.parametrize("is_notarised", [False, True])
def test_a_restarted_early_leader_still_ends_the_parents_view_and_proposes_once(is_notarised):
    node = start(2, recovered=recover_simplex(ROOT, early_leader()[1]))
    assert node.engine.view == 1
    vote_for_parent = make_vote(KEYPAIRS, 2, NOTARISE, 1, FIRST.id)
    node.wait()
    assert vote_for_parent in node.broadcasts()
    if is_notarised:
        node.certify(NOTARISE, 1, FIRST.id)
        assert (node.voted(), node.all(BuildBlock)) == ([(FINALISE, 1)], [])
        node.wait_until(node.now_ms + TIMEOUT_MS // 2)
        assert SECOND in [getattr(message, "block", None) for message in node.broadcasts()]
    else:
        assert node.wait_until(TIMEOUT_MS) == [(TIMEOUT_MS, NULLIFY, 1)]
        node.certify(NULLIFY, 1)
        assert (node.voted(), node.all(BuildBlock)) == ([(NULLIFY, 2)], [])


def test_a_leader_that_is_not_waited_for_cannot_take_its_turn_by_proposing_early():
    node = start(0)
    for _ in range(2):
        node.engine.leaders.on_turn_ended(2, 900, 0, 0, is_nullified=True, was_idle=False)
    node.propose(SECOND)
    node.certify(NOTARISE, 1, FIRST.id)
    assert node.wait_until(0) == [(0, NULLIFY, 2)]


# --- passed turns ---------------------------------------------------------------------------------------------------


def test_a_leader_passes_one_turn_for_each_rotation():
    node = SimplexHarness(3, allows_passing=True)
    node.engine.passes_turns = True
    node.work()
    passed = node.voted()
    for view in range(1, 9):
        node.certify(NULLIFY, view)
        passed += node.voted()
    assert passed == [(NULLIFY, 31), (NULLIFY, 35), (NULLIFY, 39)]


@pytest.mark.parametrize("reason", ["earlier rules", "idle", "penalised"])
def test_a_leader_does_not_pass(reason):
    node = SimplexHarness(3, allows_passing=reason != "earlier rules")
    node.engine.passes_turns, node.engine.leaders.pace_ms = True, 25
    if reason == "penalised":
        node.engine.leaders.on_turn_ended(3, 0, 0, 0, is_nullified=True, was_idle=False)
    node.vote(0, NULLIFY, 1) if reason == "idle" else node.work()
    assert not node.voted()


@pytest.mark.parametrize(
    ("signer", "view", "allows_passing", "is_followed"),
    [
        (2, 2, True, True),
        (1, 65, True, True),
        (2, 66, True, False),
        (3, 2, True, False),
        (1, 1, True, False),
        (2, 2, False, False),
    ],
)
def test_only_a_leaders_vote_for_its_own_coming_view_is_followed(signer, view, allows_passing, is_followed):
    node = start(0, allows_passing=allows_passing)
    node.vote(signer, NULLIFY, view)
    assert node.voted() == [(NULLIFY, view)] * is_followed


def test_a_passed_view_is_stepped_over_and_does_not_end_the_view_before_it():
    node = start(3, allows_passing=True)
    node.vote(2, NULLIFY, 2)
    disk = records(node)
    node.vote(0, NULLIFY, 2)
    disk += records(node)
    node = start(3, allows_passing=True, recovered=recover_simplex(ROOT, disk))
    assert node.engine.view == 1
    vote_for(node)
    assert node.all(BuildBlock) == [BuildBlock(3, PARENT, is_early=True)]
    node.certify(NOTARISE, 1, FIRST.id)
    assert (node.voted(), node.engine.view, penalised(node)) == ([(FINALISE, 1)], 3, set())


@pytest.mark.parametrize("views", [1, 5, 64, 65, 200])
def test_the_newest_certificates_bring_a_peer_to_the_same_view(views):
    ahead, behind = start(0, allows_passing=True), start(0, allows_passing=True)
    for view in (*range(1, views + 1), views + 3):
        ahead.certify(NULLIFY, view)
    newest = ahead.engine.newest_certificates()
    assert len(newest) <= 66
    for certificate in newest:
        behind.inject(CertificateArrived(KEYPAIRS[1].public_key, certificate))
    assert behind.engine.view == ahead.engine.view == views + 1
    behind.now_ms += TIMEOUT_MS
    for certificate in newest:
        effects = behind.inject(CertificateArrived(KEYPAIRS[1].public_key, certificate))
        assert not [each for each in effects if isinstance(getattr(each, "message", None), Certificate)], "no reply"
