"""The rules of one validator, one by one: engine 0 of four, told by hand what happens. Leader of view v is v mod 4."""

from __future__ import annotations

from itertools import pairwise

import pytest

from p2pledger.engine.consensus.engine import (
    BlockArrived,
    BlockBuilt,
    BlockChecked,
    BlockRef,
    BuildBlock,
    CertificateArrived,
    CertificateWanted,
    CheckBlock,
    Contradiction,
    Evidence,
    Finalised,
    Input,
    Notarised,
    Offence,
    Persist,
    Proposal,
    ProposalArrived,
    Send,
    SetTimer,
    TimerFired,
    VoteArrived,
    WantBlock,
    WantCertificates,
    WorkChanged,
)
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from p2pledger.primitives.chain.records import BlockRecord, CertificateRecord, VoteRecord
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair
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
    proposal_of,
)
from tests.engine.consensus.world import (
    CAP_MS,
    TIMEOUT_MS,
    make_block,
    make_certificate,
    make_vote,
)

FIRST_REF = BlockRef.of(FIRST.header)
SECOND = make_block(VALIDATORS, 2, FIRST_REF)
SECOND_REF = BlockRef.of(SECOND.header)
THIRD = make_block(VALIDATORS, 3, SECOND_REF)


# --- idle -----------------------------------------------------------------------------------------------------------


def test_an_idle_engine_sends_nothing_and_sets_no_timer() -> None:
    harness = SimplexHarness()
    assert harness.effects == ()
    assert not harness.engine.has_work
    assert harness.inject(WorkChanged(False)) == ()
    assert harness.inject(TimerFired()) == ()


def test_work_starts_the_timer_from_the_time_at_which_it_came() -> None:
    harness = SimplexHarness()
    harness.now_ms = 3_600_000
    harness.work()
    assert harness.timer_ms == 3_600_000 + TIMEOUT_MS // 2, "first a resend"
    assert harness.wait_until(3_600_000 + TIMEOUT_MS - 1) == []
    assert harness.wait_until(3_600_000 + TIMEOUT_MS) == [(3_600_000 + TIMEOUT_MS, NULLIFY, 1)]


def test_work_that_vanishes_stops_the_timer() -> None:
    harness = SimplexHarness()
    harness.work()
    assert harness.inject(WorkChanged(False)) == (SetTimer(None),)


def test_an_idle_engine_wakes_only_for_more_than_f_nullify_votes() -> None:
    harness = SimplexHarness()
    assert harness.vote(1, NULLIFY, 1) == ()
    harness.vote(2, NULLIFY, 1)
    assert harness.timer_ms is not None
    assert harness.wait_until(TIMEOUT_MS) == [(TIMEOUT_MS, NULLIFY, 1)]


# --- P1, leader proposal --------------------------------------------------------------------------------------------


def test_an_idle_leader_is_asked_to_build_as_soon_as_there_is_work() -> None:
    harness = SimplexHarness(signer=1)
    assert BuildBlock(1, ROOT) in harness.work()
    assert harness.all(BuildBlock) == [BuildBlock(1, ROOT)]
    assert harness.inject(WorkChanged(True)) == (), "asked once"


def test_only_the_leader_is_asked_to_build() -> None:
    harness = SimplexHarness(signer=0)
    harness.work()
    assert harness.all(BuildBlock) == []


def test_a_proposal_is_on_the_disk_with_its_vote_before_it_is_sent() -> None:
    harness = SimplexHarness(signer=1)
    harness.work()
    harness.inject(BlockBuilt(1, FIRST))
    persist = harness.effects[0]
    assert isinstance(persist, Persist)
    assert [type(record) for record in persist.records] == [BlockRecord, VoteRecord]
    assert harness.broadcasts() == [Proposal(FIRST, make_vote(KEYPAIRS, 1, NOTARISE, 1, FIRST.id))]


def test_a_leader_proposes_once() -> None:
    harness = SimplexHarness(signer=1)
    harness.work()
    harness.inject(BlockBuilt(1, FIRST))
    other = make_block(VALIDATORS, 1, ROOT, time_ms=9)
    assert harness.inject(BlockBuilt(1, other)) == ()
    assert harness.engine.counters["stale_build"] == 1


def test_a_block_built_too_late_is_not_proposed() -> None:
    harness = SimplexHarness(signer=1)
    harness.work()
    harness.certify(NULLIFY, 1)
    assert harness.inject(BlockBuilt(1, FIRST)) == ()


def test_a_leader_who_had_nothing_to_build_is_asked_again_when_work_comes() -> None:
    harness = SimplexHarness(signer=1)
    harness.work()
    assert harness.inject(BlockBuilt(1, None)) == ()
    harness.work()
    assert harness.all(BuildBlock) == [BuildBlock(1, ROOT)]
    harness.inject(BlockBuilt(1, None))
    harness.wait()
    assert harness.all(BuildBlock) == [BuildBlock(1, ROOT)], "or after a while"


def test_a_leader_takes_the_highest_notarised_parent_above_which_all_is_nullified() -> None:
    harness = SimplexHarness(signer=0)
    harness.propose(FIRST)
    harness.certify(NOTARISE, 1, FIRST.id)
    harness.certify(NULLIFY, 2)
    harness.work()
    harness.certify(NULLIFY, 3)
    assert harness.all(BuildBlock) == [BuildBlock(4, FIRST_REF, needed=True)]


def test_a_leader_with_a_hole_in_its_certificates_asks_for_them_before_it_builds() -> None:
    harness = SimplexHarness(signer=0)
    harness.work()
    harness.certify(NULLIFY, 3)
    assert harness.all(BuildBlock) == []
    assert harness.all(WantCertificates) == [WantCertificates(1, 2)]
    harness.certify(NULLIFY, 1)
    assert harness.all(BuildBlock) == []
    harness.certify(NULLIFY, 2)
    assert harness.all(BuildBlock) == [BuildBlock(4, ROOT)]


def test_without_work_a_block_is_built_for_finality_only_after_a_grace() -> None:
    harness = SimplexHarness(signer=2)
    harness.propose(FIRST)
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.engine.view == 2
    assert harness.all(BuildBlock) == [], "the finalise votes for view 1 may be on their way"
    harness.share()
    assert harness.timer_ms == TIMEOUT_MS // 4
    harness.wait()
    assert harness.all(BuildBlock) == [BuildBlock(2, FIRST_REF, needed=True)]


# --- P2, dummy blocks: nullify --------------------------------------------------------------------------------------


def test_after_a_nullify_vote_there_is_never_a_finalise_vote() -> None:
    harness = SimplexHarness()
    harness.work()
    assert harness.wait_until(TIMEOUT_MS) == [(TIMEOUT_MS, NULLIFY, 1)]
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.engine.view == 2, "the notarisation still leads on"
    assert harness.voted() == []


def test_after_a_finalise_vote_there_is_never_a_nullify_vote() -> None:
    finalise = make_vote(KEYPAIRS, 0, FINALISE, 1, FIRST.id)
    harness = SimplexHarness(recovered=RecoveredState(ROOT, votes=(finalise,)))
    assert harness.engine.view == 1
    harness.work()
    assert harness.wait_until(20 * TIMEOUT_MS) == []
    assert finalise in harness.broadcasts(), "it is said again instead"


def test_a_validator_may_nullify_after_notarising() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.inject(BlockChecked(1, FIRST.id, True))
    assert harness.voted() == [(NOTARISE, 1)]
    assert harness.wait_until(TIMEOUT_MS) == [(TIMEOUT_MS, NULLIFY, 1)]


def test_a_nullify_quorum_advances_the_view_without_a_payload() -> None:
    harness = SimplexHarness()
    for signer in (1, 2, 3):
        harness.vote(signer, NULLIFY, 1)
    assert harness.engine.view == 2
    assert harness.broadcasts() == [make_certificate(KEYPAIRS, (1, 2, 3), NULLIFY, 1)]
    (persist,) = harness.all(Persist)
    assert [type(record) for record in persist.records] == [CertificateRecord]


def test_timeouts_double_with_nullified_views_up_to_the_cap_and_return_to_base_after_a_final_one() -> None:
    harness = SimplexHarness()
    harness.work()
    waits = []
    for view in range(1, 9):
        for key in KEYPAIRS[1:]:
            # Any message shows that its sender lives.
            harness.inject(CertificateWanted(key.public_key, 0, 0))
        began_ms = harness.now_ms
        votes = harness.wait_until(began_ms + CAP_MS)
        assert [(kind, seen) for _, kind, seen in votes] == [(NULLIFY, view)]
        waits.append(votes[0][0] - began_ms)
        harness.certify(NULLIFY, view)
    assert waits == [1_000, 2_000, 4_000, 8_000, 16_000, 16_000, 16_000, 16_000]
    block = make_block(VALIDATORS, 9, ROOT)
    harness.propose(block)
    harness.certify(FINALISE, 9, block.id)
    began_ms = harness.now_ms
    harness.inject(CertificateWanted(KEYPAIRS[2].public_key, 0, 0))
    assert harness.wait_until(began_ms + CAP_MS)[0] == (began_ms + TIMEOUT_MS, NULLIFY, 10)


@pytest.mark.parametrize(("heard", "wait_ms"), [(False, TIMEOUT_MS // 10), (True, TIMEOUT_MS)])
def test_a_silent_leader_gets_a_short_timeout_until_it_sends_a_message(heard: bool, wait_ms: int) -> None:
    harness = SimplexHarness(signer=1)
    harness.work()
    parent = ROOT
    for view in range(1, 4):
        block = make_block(VALIDATORS, view, parent)
        parent = BlockRef.of(block.header)
        if view == 3:
            # Seat 3, dead, leads view 3. All certificates here are brought by others.
            deliver_certificate(harness, make_certificate(KEYPAIRS, (0, 1, 2), NULLIFY, 3))
        else:
            harness.propose(block)
            deliver_certificate(harness, make_certificate(KEYPAIRS, (0, 1, 2), FINALISE, view, block.id))
    for view in range(4, 7):
        deliver_certificate(harness, make_certificate(KEYPAIRS, (0, 1, 2), NULLIFY, view))
    assert harness.engine.view == 7
    if heard:
        harness.vote(3, NULLIFY, 7)
    began_ms = harness.now_ms
    streak = 1 << 4
    assert harness.wait_until(began_ms + CAP_MS)[0][0] == began_ms + wait_ms * streak


def test_the_sender_of_a_nullification_counts_as_responsive() -> None:
    harness = SimplexHarness(signer=1)
    harness.work()
    harness.inject(CertificateArrived(KEYPAIRS[2].public_key, make_certificate(KEYPAIRS, (0, 2, 3), NULLIFY, 1)))
    assert harness.wait_until(CAP_MS)[0] == (2 * TIMEOUT_MS, NULLIFY, 2)


def test_a_distant_leader_gets_longer_to_answer_as_the_timeout_grows() -> None:
    harness = SimplexHarness()
    harness.work()
    for view in range(1, 5):
        harness.inject(CertificateWanted(KEYPAIRS[1].public_key, 0, 0))
        deliver_certificate(harness, make_certificate(KEYPAIRS, (0, 2, 3), NULLIFY, view))
    assert harness.wait_until(2 * TIMEOUT_MS - 1) == []  # The last view's timeout was eight times the base.


def deliver_certificate(harness: SimplexHarness, certificate: Certificate) -> None:
    harness.inject(CertificateArrived(KEYPAIRS[0].public_key, certificate))


# --- P3, notarising -------------------------------------------------------------------------------------------------


def test_a_proposal_is_voted_for_once_its_content_is_checked_and_durable() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    assert harness.all(CheckBlock) == [CheckBlock(FIRST)]
    assert harness.voted() == []
    harness.inject(BlockChecked(1, FIRST.id, True))
    assert harness.voted() == [(NOTARISE, 1)]
    (persist,) = harness.all(Persist)
    assert [type(record) for record in persist.records] == [BlockRecord, VoteRecord]
    assert harness.inject(BlockChecked(1, FIRST.id, True)) == (), "one vote"


def test_invalid_content_gets_no_vote_and_shortens_the_view() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.inject(BlockChecked(1, FIRST.id, False))
    assert harness.voted() == []
    assert harness.wait_until(TIMEOUT_MS // 10) == [(TIMEOUT_MS // 10, NULLIFY, 1)]


def test_a_verdict_after_the_view_has_ended_causes_no_vote() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.certify(NULLIFY, 1)
    harness.inject(BlockChecked(1, FIRST.id, True))
    assert harness.voted() == []


def test_a_second_block_of_a_leader_is_evidence_and_gets_no_vote() -> None:
    harness = SimplexHarness()
    other = make_block(VALIDATORS, 1, ROOT, time_ms=9)
    harness.propose(FIRST)
    harness.propose(other)
    assert len(harness.all(Evidence)) == 1
    assert harness.all(CheckBlock) == []
    harness.inject(BlockChecked(1, other.id, True))
    assert harness.voted() == []
    harness.inject(BlockChecked(1, FIRST.id, True))
    assert harness.voted() == [(NOTARISE, 1)]
    assert harness.propose(make_block(VALIDATORS, 1, ROOT, time_ms=10)) == (), "it costs nothing any more"


@pytest.mark.parametrize(
    "changes",
    [
        {"network_id": b"elsewhere"[:8]},
        {"validators_hash": bytes(32)},
        {"proposer": KEYPAIRS[2].public_key},
        {"protocol_version": 2},
        {"height": 2},
        {"height": 0},
        {"time_ms": ROOT.time_ms},
    ],
)
def test_an_invalid_header_gets_no_vote_and_its_leader_is_blamed(changes: dict[str, object]) -> None:
    harness = SimplexHarness()
    harness.propose(make_block(VALIDATORS, 1, ROOT, **changes))
    assert harness.all(CheckBlock) == []
    assert harness.all(Offence) == [Offence(KEYPAIRS[1].public_key, "bad_header")]


def test_a_block_on_an_old_parent_needs_the_nullifications_of_the_gap() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.certify(NOTARISE, 1, FIRST.id)
    harness.certify(NULLIFY, 2)
    overtaking = make_block(VALIDATORS, 3, ROOT)
    harness.propose(overtaking)
    assert harness.all(CheckBlock) == []
    assert harness.all(WantCertificates) == [WantCertificates(1, 1)], "view 1 would have to be nullified"
    harness.certify(NULLIFY, 1)
    assert harness.all(CheckBlock) == [CheckBlock(overtaking)]


def test_a_block_whose_parent_is_not_notarised_gets_no_vote() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.certify(NULLIFY, 1)
    harness.propose(SECOND)
    assert harness.all(CheckBlock) == []
    assert harness.all(WantCertificates) == [WantCertificates(1, 1)], "perhaps view 1 is notarised as well"
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.all(CheckBlock) == [CheckBlock(SECOND)]


def test_missing_data_is_requested_once_per_resend() -> None:
    harness = SimplexHarness()
    harness.certify(NULLIFY, 2)
    harness.propose(make_block(VALIDATORS, 3, ROOT))
    assert harness.all(WantCertificates) == [WantCertificates(1, 1)]
    harness.vote(2, NULLIFY, 3)
    assert harness.all(WantCertificates) == []
    harness.wait()
    assert harness.all(WantCertificates) == [WantCertificates(1, 1)]


def test_a_proposal_for_a_later_view_waits_for_its_view() -> None:
    harness = SimplexHarness()
    assert harness.propose(SECOND) == ()
    harness.propose(FIRST)
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.all(CheckBlock) == [CheckBlock(SECOND)]


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (proposal_of(FIRST, signer=2), "not_leader"),
        (ProposalArrived(b"p" * 32, Proposal(FIRST, make_vote(KEYPAIRS, 1, NOTARISE, 1, SECOND.id))), "bad_proposal"),
        (ProposalArrived(b"p" * 32, Proposal(FIRST, make_vote(KEYPAIRS, 1, FINALISE, 1, FIRST.id))), "bad_proposal"),
        (ProposalArrived(b"p" * 32, Proposal(SECOND, make_vote(KEYPAIRS, 1, NOTARISE, 1, SECOND.id))), "bad_proposal"),
        (ProposalArrived(b"p" * 32, Proposal(FIRST, Vote(0, 1, NOTARISE, FIRST.id, 1, bytes(64)))), "bad_signature"),
        (VoteArrived(b"p" * 32, Vote(0, 1, NULLIFY, ZERO_HASH, 4, bytes(64))), "unknown_signer"),
        (
            CertificateArrived(b"p" * 32, make_certificate(KEYPAIRS, (0, 1), NULLIFY, 1)),
            "too_few_signers",
        ),
        (
            CertificateArrived(
                b"p" * 32, Certificate(0, 1, NULLIFY, ZERO_HASH, tuple((i, bytes(64)) for i in range(3)))
            ),
            "bad_signature",
        ),
    ],
)
def test_protocol_violations_are_refused_with_a_reason(event: Input, reason: str) -> None:
    harness = SimplexHarness()
    harness.inject(event)
    assert [offence.reason for offence in harness.all(Offence)] == [reason]
    assert harness.engine.view == 1
    assert harness.voted() == []


def test_another_epoch_is_ignored_with_a_reason() -> None:
    harness = SimplexHarness()
    vote = make_vote(KEYPAIRS, 1, NULLIFY, 1)
    foreign = Vote(1, 1, NULLIFY, ZERO_HASH, 1, vote.signature)
    certificate = make_certificate(KEYPAIRS, (1, 2, 3), NULLIFY, 1)
    block = make_block(VALIDATORS, 1, ROOT, epoch=1)
    assert harness.inject(VoteArrived(b"p" * 32, foreign)) == ()
    assert (
        harness.inject(CertificateArrived(b"p" * 32, Certificate(1, 1, NULLIFY, ZERO_HASH, certificate.signatures)))
        == ()
    )
    assert harness.propose(block) == ()
    assert harness.engine.counters["other_epoch"] == 3


# --- P4, next view and finalise votes -------------------------------------------------------------------------------


def test_a_notarisation_is_stored_relayed_advances_the_view_and_gets_a_finalise_vote() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.inject(BlockChecked(1, FIRST.id, True))
    harness.vote(2, NOTARISE, 1, FIRST.id)
    certificate = make_certificate(KEYPAIRS, (0, 1, 2), NOTARISE, 1, FIRST.id)
    assert harness.engine.view == 2
    assert harness.broadcasts() == [make_vote(KEYPAIRS, 0, FINALISE, 1, FIRST.id)]
    assert harness.all(Notarised) == [Notarised(FIRST_REF, certificate)]
    assert harness.voted() == [(FINALISE, 1)]
    harness.share()
    assert harness.broadcasts() == [certificate]


def test_a_superseded_certificate_is_not_relayed() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.inject(BlockChecked(1, FIRST.id, True))
    harness.certify(NOTARISE, 1, FIRST.id)
    harness.certify(NOTARISE, 2, SECOND.id)
    newest = harness.certify(NOTARISE, 3, THIRD.id)
    harness.share()
    assert harness.broadcasts() == [newest]


def test_no_timer_runs_for_a_superseded_certificate() -> None:
    harness = SimplexHarness()
    harness.work()
    harness.propose(FIRST)
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.timer_ms == TIMEOUT_MS // 20
    harness.now_ms = 30
    newer = harness.certify(NOTARISE, 2, SECOND.id)
    assert harness.timer_ms == 30 + TIMEOUT_MS // 20
    harness.now_ms = 60
    harness.certify(NULLIFY, 2)
    assert harness.timer_ms == 30 + TIMEOUT_MS // 20, (
        "a nullification does not make the notarisation of its view needless"
    )
    harness.wait()
    assert harness.broadcasts() == [newer]


def test_no_timer_runs_to_pass_on_a_late_certificate_of_a_view_that_is_over() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.certify(NULLIFY, 1)
    harness.certify(NULLIFY, 2)
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.engine.view == 3
    assert harness.timer_ms == TIMEOUT_MS // 2, "that of the resend: a notarised block is not final yet"


def test_neither_the_next_view_nor_the_finalise_vote_waits_for_the_block() -> None:
    harness = SimplexHarness()
    certificate = harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.engine.view == 2
    assert harness.voted() == [(FINALISE, 1)]
    assert harness.all(Notarised) == []
    keys = tuple(KEYPAIRS[signer].public_key for signer in (1, 2, 3))
    assert harness.all(WantBlock) == [WantBlock(FIRST.id, keys)]
    harness.inject(BlockArrived(FIRST))
    assert harness.all(Notarised) == [Notarised(FIRST_REF, certificate)]


def test_a_view_that_is_nullified_anyway_gets_no_finalise_vote() -> None:
    harness = SimplexHarness()
    harness.certify(NULLIFY, 1)
    harness.certify(NOTARISE, 1, FIRST.id)
    assert harness.voted() == []


def test_a_certificate_far_ahead_advances_the_view_at_once() -> None:
    harness = SimplexHarness()
    harness.certify(NOTARISE, 1_000, FIRST.id)
    assert harness.engine.view == 1_001
    harness.certify(NULLIFY, 1_001)
    assert harness.engine.view == 1_002


# --- P5, final ------------------------------------------------------------------------------------------------------


def test_a_quorum_of_finalise_votes_makes_a_block_final() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.inject(BlockChecked(1, FIRST.id, True))
    harness.certify(NOTARISE, 1, FIRST.id)
    harness.vote(1, FINALISE, 1, FIRST.id)
    harness.vote(2, FINALISE, 1, FIRST.id)
    certificate = make_certificate(KEYPAIRS, (0, 1, 2), FINALISE, 1, FIRST.id)
    assert harness.all(Finalised) == [Finalised(FIRST_REF, certificate)]
    assert harness.engine.final == FIRST_REF
    harness.share()
    assert harness.broadcasts() == [certificate]
    assert harness.timer_ms is None, "and then rests"
    assert harness.engine.newest_certificates() == (certificate,)


def test_a_final_block_with_unknown_ancestors_is_handed_over_when_the_chain_is_complete() -> None:
    harness = SimplexHarness()
    certificate = harness.certify(FINALISE, 3, THIRD.id)
    assert harness.engine.view == 4
    for block, below in ((THIRD, SECOND), (SECOND, FIRST)):
        assert [want.block for want in harness.all(WantBlock)] == [block.id]
        harness.inject(BlockArrived(block))
        assert harness.all(Finalised) == []
        assert [want.block for want in harness.all(WantBlock)] == [below.id]
    harness.inject(BlockArrived(FIRST))
    assert [effect.block for effect in harness.all(Notarised)] == [FIRST_REF, SECOND_REF, BlockRef.of(THIRD.header)]
    assert harness.all(Finalised) == [Finalised(BlockRef.of(THIRD.header), certificate)]
    harness.share()
    assert harness.timer_ms is None


def test_a_missing_block_is_asked_for_again() -> None:
    harness = SimplexHarness()
    harness.certify(FINALISE, 1, FIRST.id)
    harness.share()
    harness.wait()
    assert [want.block for want in harness.all(WantBlock)] == [FIRST.id]
    assert harness.voted() == [], "an incomplete chain is no reason to leave the view"


def test_an_unsolicited_block_is_dropped() -> None:
    harness = SimplexHarness()
    assert harness.inject(BlockArrived(FIRST)) == ()
    assert harness.engine.counters["unasked_block"] == 1


def test_a_finalisation_supersedes_everything_before_it() -> None:
    harness = SimplexHarness()
    harness.certify(NULLIFY, 1)
    block = make_block(VALIDATORS, 2, ROOT)
    harness.propose(block)
    final = harness.certify(FINALISE, 2, block.id)
    harness.inject(CertificateWanted(KEYPAIRS[3].public_key, 1, 5))
    assert harness.effects == (Send(KEYPAIRS[3].public_key, final),)
    harness.certify(NULLIFY, 1)
    assert harness.effects == ()
    assert harness.engine.counters["superseded_certificate"] == 1


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ((NOTARISE, FIRST.id), (NOTARISE, SECOND.id)),
        ((FINALISE, FIRST.id), (FINALISE, SECOND.id)),
        ((FINALISE, FIRST.id), (NOTARISE, SECOND.id)),
        ((FINALISE, FIRST.id), (NULLIFY, ZERO_HASH)),
        ((NULLIFY, ZERO_HASH), (FINALISE, FIRST.id)),
        ((NOTARISE, SECOND.id), (FINALISE, FIRST.id)),
    ],
)
def test_conflicting_certificates_are_reported(first: tuple[VoteKind, bytes], second: tuple[VoteKind, bytes]) -> None:
    harness = SimplexHarness()
    held = harness.certify(first[0], 1, first[1])
    other = harness.certify(second[0], 1, second[1])
    assert harness.all(Contradiction) == [Contradiction(held, other)]
    assert harness.all(Finalised) == []


def test_a_certified_chain_that_leaves_out_the_final_block_is_reported_once() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    held = harness.certify(FINALISE, 1, FIRST.id)
    fork = make_block(VALIDATORS, 2, ROOT)
    other = harness.certify(NOTARISE, 2, fork.id)
    harness.inject(BlockArrived(fork))
    assert harness.all(Contradiction) == [Contradiction(held, other)]
    harness.vote(3, NULLIFY, 3)
    assert harness.all(Contradiction) == []


# --- resending, helping, bounds -------------------------------------------------------------------------------------


def test_votes_are_resent_with_backoff() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.inject(BlockChecked(1, FIRST.id, True))
    times = []
    while harness.now_ms < 40_000:
        harness.wait()
        if make_vote(KEYPAIRS, 0, NOTARISE, 1, FIRST.id) in harness.broadcasts():
            times.append(harness.now_ms)
            assert any(isinstance(message, Proposal) for message in harness.broadcasts()), "the proposal goes with it"
    gaps = [later - earlier for earlier, later in pairwise(times)]
    assert times[0] == TIMEOUT_MS // 2
    assert gaps[:3] == [1_000, 2_000, 4_000]
    assert set(gaps[3:]) == {CAP_MS // 4}


def test_a_proposal_without_a_vote_is_resent_with_the_nullify_vote() -> None:
    """If its leader is gone and the others never saw it, they have no work, and would never end the view."""
    harness, resent = SimplexHarness(), 0
    harness.propose(FIRST)
    while harness.now_ms < 40_000:
        harness.wait()
        resent += any(isinstance(message, Proposal) for message in harness.broadcasts())
        assert make_vote(KEYPAIRS, 0, NOTARISE, 1, FIRST.id) not in harness.broadcasts()
    assert resent > 1


def test_a_peer_that_is_stuck_in_a_past_view_is_helped_at_a_bounded_rate() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    certificate = harness.certify(FINALISE, 1, FIRST.id)
    harness.vote(3, NOTARISE, 1, FIRST.id)
    assert harness.all(Send) == [], "this vote has just crossed the certificate"
    harness.now_ms += TIMEOUT_MS
    harness.vote(3, NOTARISE, 1, FIRST.id)
    assert harness.all(Send) == [Send(KEYPAIRS[3].public_key, certificate)]
    harness.vote(3, NOTARISE, 1, FIRST.id)
    assert harness.all(Send) == []
    harness.now_ms += TIMEOUT_MS
    harness.inject(
        CertificateArrived(KEYPAIRS[3].public_key, make_certificate(KEYPAIRS, (0, 1, 2), NOTARISE, 1, FIRST.id))
    )
    assert harness.all(Send) == [Send(KEYPAIRS[3].public_key, certificate)]


def test_an_answer_is_bounded_and_ends_with_the_newest() -> None:
    harness = SimplexHarness()
    for view in range(1, 101):
        harness.certify(NULLIFY, view)
    harness.inject(CertificateWanted(KEYPAIRS[2].public_key, 1, 2**64 - 1))
    views = [send.message.view for send in harness.all(Send) if isinstance(send.message, Certificate)]
    assert views == [*range(1, 65), 100]


def test_votes_far_ahead_and_far_behind_are_dropped_and_counted() -> None:
    harness = SimplexHarness()
    assert harness.vote(1, NULLIFY, 1 + 2 * 4 + 64 + 1) == ()
    assert harness.propose(make_block(VALIDATORS, 401, ROOT)) == ()
    assert harness.engine.counters["far_view"] == 2
    harness.certify(NULLIFY, 500)
    assert harness.vote(1, NULLIFY, 400) == ()
    assert harness.engine.counters["past_view"] == 1


def test_late_votes_can_still_make_a_certificate() -> None:
    harness = SimplexHarness()
    harness.propose(FIRST)
    harness.certify(NULLIFY, 1)
    for signer in (2, 3):
        harness.vote(signer, NOTARISE, 1, FIRST.id)
    assert [effect.block for effect in harness.all(Notarised)] == [FIRST_REF]


# --- observers and restart ------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "desk_options", [{"observer": True}, {"may_vote": False}, {"keypair": Keypair.from_seed(b"s" * 32)}]
)
def test_an_observer_follows_without_voting(desk_options: dict[str, object]) -> None:
    harness = SimplexHarness(**desk_options)  # type: ignore[arg-type]
    assert not harness.engine.is_voting
    harness.work()
    harness.propose(FIRST)
    harness.certify(NOTARISE, 1, FIRST.id)
    assert [effect.block for effect in harness.all(Notarised)] == [FIRST_REF]
    assert harness.voted() == []
    harness.certify(FINALISE, 1, FIRST.id)
    assert [effect.block for effect in harness.all(Finalised)] == [FIRST_REF]
    harness.share()
    harness.wait()
    assert harness.all(WantCertificates) == [WantCertificates(2, 2)], "it cannot vote, but it can ask"


def test_a_restarted_leader_resends_its_proposal_and_makes_no_other() -> None:
    first = SimplexHarness(signer=1)
    first.work()
    first.inject(BlockBuilt(1, FIRST))
    records = [record for persist in first.all(Persist) for record in persist.records]
    harness = SimplexHarness(signer=1, recovered=recover_simplex(ROOT, records))
    assert harness.broadcasts() == first.broadcasts()
    harness.work()
    assert harness.all(BuildBlock) == []


def test_a_restarted_engine_redelivers_unfinalised_blocks() -> None:
    notarisation = make_certificate(KEYPAIRS, (1, 2, 3), NOTARISE, 1, FIRST.id)
    harness = SimplexHarness(recovered=RecoveredState(ROOT, certificates=(notarisation,), blocks=(FIRST,)))
    assert harness.engine.view == 2
    assert harness.all(Notarised) == [Notarised(FIRST_REF, notarisation)]
    assert harness.voted() == [(FINALISE, 1)], "the crash came before this vote"


def test_a_restarted_engine_completes_certified_finalisations() -> None:
    finalisation = make_certificate(KEYPAIRS, (1, 2, 3), FINALISE, 2, SECOND.id)
    harness = SimplexHarness(recovered=RecoveredState(ROOT, certificates=(finalisation,), blocks=(FIRST, SECOND)))
    assert harness.engine.view == 3
    assert [effect.block for effect in harness.all(Notarised)] == [FIRST_REF, SECOND_REF]
    assert harness.all(Finalised) == [Finalised(SECOND_REF, finalisation)]


def test_votes_of_another_key_are_not_taken_for_own_ones() -> None:
    foreign = make_vote(KEYPAIRS, 2, NULLIFY, 7)
    harness = SimplexHarness(recovered=RecoveredState(ROOT, votes=(foreign,)))
    assert harness.engine.view == 1
