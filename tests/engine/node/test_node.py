"""A node at its own door: what goes in by its public methods, and the effects that come out, in their order."""

from __future__ import annotations

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.consensus.engine import Broadcast, Offence, Proposal, ProposalArrived, Send
from p2pledger.engine.node import flow_control as room_module
from p2pledger.engine.node.effects import Compute, Halt, Persist, ReportAdmission, ReportFinal, StreamBatch, WantBatches
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BatchRecord, BlockRecord, VoteRecord
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.reasons import Reason
from tests.engine.network.small_network import NODE_KEYS
from tests.engine.node.node_harness import CLIENT, FOUR, SEATS, NodeHarness

LEADER = SEATS[1].public_key


def proposed() -> tuple[StreamBatch, Proposal]:
    """What the first leader makes of a first transaction."""
    leader = NodeHarness(SEATS[1], FOUR)
    leader.submit()
    leader.wait(500)
    [batch] = leader.of(StreamBatch)
    # It says it again for as long as it hears from nobody.
    [proposal] = {effect.message for effect in leader.of(Broadcast) if isinstance(effect.message, Proposal)}
    return batch, proposal


def test_a_transaction_is_admitted_batched_ordered_and_its_outcome_told_once() -> None:
    harness = NodeHarness()
    identifier = harness.submit()
    harness.wait()
    assert [effect.codes for effect in harness.of(ReportAdmission)] == [(0,)]
    [batch] = harness.of(StreamBatch)
    [told] = harness.of(ReportFinal)
    assert (told.client, told.ids, told.codes) == (CLIENT, identifier, b"\0\0\0\0")
    assert Block.decode(harness.disk.blocks[harness.disk.finals[told.height]]).digests == (batch.digest,)
    order = [harness.asked.index(effect) for effect in (harness.of(ReportAdmission)[0], batch, told)]
    assert order == sorted(order)
    assert harness.node.next_timer_ms is None, "then it rests"


def test_a_refused_transaction_is_answered_and_not_batched() -> None:
    harness = NodeHarness()
    harness.do(harness.node.submit(CLIENT, 7, (b"no transaction",), harness.now_ms))
    harness.wait()
    [answer] = harness.of(ReportAdmission)
    assert (answer.client, answer.request, answer.codes) == (CLIENT, 7, (int(Reason.MALFORMED),))
    assert harness.of(StreamBatch) == []


def test_a_node_that_is_behind_is_busy_before_it_checks_anything(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(room_module, "_MIN_BACKLOG_BYTES", 100)
    harness = NodeHarness(SEATS[0], FOUR)  # the others say nothing, so nothing gets final
    harness.submit()
    harness.wait(100)
    harness.submit(salt=2)
    harness.wait(100)
    assert [effect.codes for effect in harness.of(ReportAdmission)] == [(0,), (0,)], "nothing has waited for long"
    harness.now_ms += 500
    harness.asked.clear()
    harness.submit(salt=3)
    assert [(effect.codes, effect.retry_after_ms) for effect in harness.of(ReportAdmission)] == [
        ((int(Reason.BUSY),), 500)
    ]
    assert harness.of(Compute) == []


def test_a_node_without_a_seat_admits_no_transaction() -> None:
    harness = NodeHarness(NODE_KEYS[4], FOUR)
    harness.submit()
    harness.wait()
    assert [effect.codes for effect in harness.of(ReportAdmission)] == [(int(Reason.NOT_READY),)]
    assert harness.of(StreamBatch) == []


def test_a_vote_is_sent_only_after_its_batches_are_stored() -> None:
    voter = NodeHarness(SEATS[2], FOUR)
    batch, proposal = proposed()
    voter.do(voter.node.on_engine_input(ProposalArrived(LEADER, proposal), voter.now_ms))
    [wanted] = voter.of(WantBatches)
    assert (wanted.digests, wanted.hints[0]) == ((batch.digest,), LEADER)
    assert not any(isinstance(record, VoteRecord) for record in voter.records())

    voter.do(voter.node.receive_batch(batch.data, LEADER, wanted=True, now_ms=voter.now_ms))
    records = voter.records()
    [vote] = [record for record in records if isinstance(record, VoteRecord)]
    assert (vote.kind, vote.block) == (VoteKind.NOTARISE, proposal.block.id)
    before = records[: records.index(vote)]
    assert {record.digest for record in before if isinstance(record, BatchRecord)} == {batch.digest}
    assert {record.id for record in before if isinstance(record, BlockRecord)} == {proposal.block.id}
    sent = [at for at, effect in enumerate(voter.asked) if isinstance(effect, Broadcast | Send)]
    stored = [at for at, effect in enumerate(voter.asked) if isinstance(effect, Persist) and vote in effect.records]
    assert stored[0] < sent[0]


def test_a_bad_batch_is_its_senders_offence_and_a_good_one_is_checked_and_stored_once() -> None:
    harness = NodeHarness(SEATS[2], FOUR)
    batch, _ = proposed()
    broken = batch.data[:-1] + bytes([batch.data[-1] ^ 1])
    for data in (b"no batch", broken):
        harness.do(harness.node.receive_batch(data, LEADER, wanted=False, now_ms=harness.now_ms))
    offences = [(offence.sender, offence.reason) for offence in harness.of(Offence)]
    assert offences == [(LEADER, "malformed_batch"), (LEADER, "bad_signature")]
    assert harness.records() == []

    harness.asked.clear()
    for _ in range(2):
        harness.do(harness.node.receive_batch(batch.data, LEADER, wanted=False, now_ms=harness.now_ms))
    assert len(harness.of(Compute)) == 1
    assert [record.digest for record in harness.records() if isinstance(record, BatchRecord)] == [batch.digest]
    assert harness.node.batch(batch.digest) == batch.data


def test_a_mismatched_certified_root_stops_the_node() -> None:
    """Three of four say that the state is another: this node has computed something wrong, or was damaged."""
    harness = NodeHarness(SEATS[0], FOUR)
    _, proposal = proposed()
    foreign = Block(replace(proposal.block.header, parent_state_root=b"?" * 32, batches_root=core.merkle_root([])), ())
    votes = {
        signer: Vote.make(FOUR.network_id, 0, 1, VoteKind.FINALISE, foreign.id, signer, SEATS[signer])
        for signer in (1, 2, 3)
    }
    harness.do(harness.node.receive_final_blocks([foreign], Certificate.of(votes), LEADER, harness.now_ms))
    [halt] = harness.of(Halt)
    assert halt.code == "foreign_state_root"
    assert harness.node.final_height == 0


def test_a_finalised_chain_that_leaves_out_the_final_block_stops_the_node() -> None:
    harness = NodeHarness(SEATS[0], FOUR)
    header = replace(proposed()[1].block.header, batches_root=core.merkle_root([]))

    def receive(block: Block) -> None:
        view = block.header.view
        votes = {n: Vote.make(FOUR.network_id, 0, view, VoteKind.FINALISE, block.id, n, SEATS[n]) for n in (1, 2, 3)}
        harness.do(harness.node.receive_final_blocks([block], Certificate.of(votes), LEADER, harness.now_ms))

    receive(Block(header, ()))
    assert (harness.node.final_height, harness.of(Halt)) == (1, [])
    receive(Block(replace(header, height=2, view=9, parent=b"?" * 32), ()))
    assert [halt.code for halt in harness.of(Halt)] == ["finality_violated"]


def test_a_node_resumes_from_its_disk() -> None:
    first = NodeHarness()
    first.submit()
    first.wait()
    height, root = first.node.final_height, first.node.final_outcome.roots
    again = NodeHarness(disk=first.disk)
    assert (again.node.final_height, again.node.final_outcome.roots) == (height, root)
    again.now_ms = first.now_ms
    again.submit(salt=2)
    again.wait()
    [told] = again.of(ReportFinal)
    assert told.height > height
    assert told.codes != b"\0\0\0\0", "what was defined before the restart is there"
