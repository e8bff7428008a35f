"""Governance overtakes queued trades, within bounds."""

from dataclasses import replace

from p2pledger import core
from p2pledger.engine.ledger.capacity import BlockLimits, block_limits
from p2pledger.engine.node.batches import HeldBatch
from p2pledger.engine.node.effects import ReportAdmission, ReportFinal, StreamBatch
from p2pledger.engine.node.priority import FastLane, choose_batches
from p2pledger.market.application import MARKET
from p2pledger.primitives.chain.blocks import sign_batch
from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.chain.work import MIN_BLOCK_WORK
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from tests.engine.network.small_network import ACCOUNTS, CLIENT_KEY, NODE_KEYS, SHARE
from tests.engine.node.node_harness import ALONE, CLIENT, FOUR, SEATS, NodeHarness

CSDC = ACCOUNTS["CSDC"]
TRADE, VOTE = Transfer(CSDC, bytes(32), SHARE, 1), CastVote(CSDC, bytes(32), (1,))
PROPOSAL = Propose(CSDC, bytes(16), "Pace", (Option("yes", (SetParameter("batch_delay_ms", 9).encode(),)),))
LIMITS = limits_of(FOUR.parameters)


def signed(*operations, salt=0, genesis=FOUR):
    return Transaction(genesis.network_id, 100, salt.to_bytes(16, "big"), CSDC, operations).sign([CLIENT_KEY])


def batches(*operations, makers=None):
    """One batch for each operation; those of trades have about 10,000 bytes."""
    made = []
    for number, operation in enumerate(operations):
        maker = NODE_KEYS[makers[number] if makers else 0]
        transactions = [signed(*[operation] * (110 if operation is TRADE else 1))]
        data = sign_batch(core.encode_batch(FOUR.network_id, maker.public_key, 0, number, transactions), maker)
        made.append(HeldBatch(data, core.scan_batch(data, FOUR.network_id, LIMITS), 0, 0))
    return made


def chosen(waiting, size_bytes, work=0):
    digests = choose_batches(
        waiting, BlockLimits(1_024, size_bytes, work, work, False), size_bytes, NEWEST_RULES, MARKET.urgent_operations
    )
    return [[held.digest for held in waiting].index(digest) for digest in digests]


def test_a_leader_reorders_only_if_not_all_batches_fit():
    waiting = batches(TRADE, TRADE, TRADE, VOTE)
    assert chosen(waiting, 40_000) == [0, 1, 2, 3]
    assert chosen(waiting, 25_000) == [0, 3, 1]
    assert chosen(waiting, waiting[0].size_bytes) == [0]


def test_a_flood_of_votes_gets_a_quarter_of_a_block():
    waiting = batches(*[TRADE] * 5, *[VOTE] * 60)
    ahead = 44_000 // 4 // waiting[-1].size_bytes
    assert chosen(waiting, 44_000) == [0, *range(5, 5 + ahead), 1, 2]


def test_a_vote_does_not_overtake_a_proposal_from_its_node():
    waiting = batches(TRADE, TRADE, PROPOSAL, VOTE, VOTE, makers=(0, 0, 0, 0, 1))
    assert chosen(waiting, 10**6, work=150_000) == [0, 2, 3, 4]
    assert chosen(waiting, 10**6, work=100_000) == [0, 4]


def test_the_fast_lane_takes_only_governance_and_only_so_much():
    lane, vote = FastLane(FOUR.network_id, FOUR.parameters, MARKET.urgent_operations), signed(VOTE)
    for other in ([], [vote] * 5, [vote, signed(TRADE)], [signed(VOTE, TRADE)], [vote, b"junk"]):
        assert not lane.try_admit(1, other, 0)
    assert [sum(lane.try_admit(client, [vote], 0) for _ in range(40)) for client in (1, 2, 3)] == [32, 32, 0]
    assert lane.try_admit(3, [vote], 1_000)


def test_a_busy_node_makes_a_batch_of_a_vote_at_once():
    genesis = replace(FOUR, rules=NEWEST_RULES)
    harness = NodeHarness(SEATS[0], genesis)  # It hears from nobody, so nothing becomes final.

    def submit(*transactions):
        harness.do(harness.node.submit(CLIENT, 7, transactions, harness.now_ms))
        harness.wait(100)
        return harness.of(ReportAdmission)[-1].codes

    submit(*(signed(*[TRADE] * 256, salt=salt, genesis=genesis) for salt in range(60)))
    harness.now_ms += 1_000
    assert submit(signed(TRADE, genesis=genesis)) == (Reason.BUSY,)
    vote = signed(VOTE, genesis=genesis)
    assert submit(vote, vote, vote[:-1] + bytes([vote[-1] ^ 1])) == (0, Reason.ALREADY_PENDING, Reason.BAD_SIGNATURE)
    made = [core.scan_batch(each.data, genesis.network_id, LIMITS) for each in harness.of(StreamBatch)]
    assert {(each.count, each.transaction(0)) for each in made if vote in each.data} == {(1, vote)}


def test_the_client_of_a_vote_is_told_its_outcome():
    genesis = replace(ALONE, rules=NEWEST_RULES)
    harness = NodeHarness(NODE_KEYS[0], genesis)
    harness.do(harness.node.submit(CLIENT, 7, (signed(VOTE, genesis=genesis),), harness.now_ms))
    harness.wait()
    [told] = harness.of(ReportFinal)
    assert (told.client, Reason(int.from_bytes(told.codes[:2], "big"))) == (CLIENT, Reason.UNKNOWN_PROPOSAL)


def test_a_submission_of_more_work_than_a_block_is_cut_into_batches():
    voter = Member("v0", Policy.of(CLIENT_KEY.public_key))
    genesis = replace(ALONE, members=(*ALONE.members, voter), rules=NEWEST_RULES)
    harness = NodeHarness(NODE_KEYS[0], genesis)

    def reasons(*transactions):
        harness.asked.clear()
        harness.do(harness.node.submit(CLIENT, 7, transactions, harness.now_ms))
        harness.wait()
        return [Reason(code) for told in harness.of(ReportFinal) for code in told.codes[1::4]]

    option = Option("yes", (SetParameter("block_work", MIN_BLOCK_WORK).encode(),))
    limit = Propose(voter.account, bytes(16), "Work", (option,))
    assert reasons(signed(limit, CastVote(voter.account, limit.id, (1,)), genesis=genesis)) == [Reason.OK]
    assert block_limits(harness.node.final_version).batch_work == MIN_BLOCK_WORK
    ballots = [signed(*[VOTE] * 20, salt=salt, genesis=genesis) for salt in range(4)]
    assert reasons(*ballots) == [Reason.UNKNOWN_PROPOSAL] * 4
