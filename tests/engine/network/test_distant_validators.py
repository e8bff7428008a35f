"""Whole nodes in the timed simulator, far apart: they propose early, batch often, and lead from the best places."""

from dataclasses import replace

import pytest

from p2pledger.engine.network.events import SpareCoresSet, TimerFired
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.predict.placement import in_regions
from p2pledger.lab.bench.predict.trial import Setup, Silent, Trial
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.chain.messages import ProposalMessage, decode_message
from p2pledger.primitives.chain.votes import Vote

pytestmark = pytest.mark.slow

COUNTRY = Topology.parse("[network]\nlatency_ms = 15\n")
CONTINENTS = in_regions(("frankfurt", "virginia", "singapore"))
SINGAPORE = 2


def start(links, *, wire_version=5, **parameters):
    setup = Setup(4, links, {"block_interval_ms": 20, **parameters}, wire_version=wire_version)
    trial = Trial(setup, Costs(sync_waits_us=(1_000,)), Silent(), meter_ns=lambda: 0)
    trial.network.run_until(trial.network.now_us + 2_000_000)
    return trial, trial.network.validators


def engines(validators):
    return [each.peer.node.simplex for each in validators]


def outcomes(validators, subject):
    """Return the outcomes of a validator's turns, as counted by the first."""
    return validators[0].peer.node.proposal_counts.by_key[subject.identity.node_key]


@pytest.mark.parametrize(("wire_version", "blocks_per_s"), [(5, 45), (4, 28)])
def test_blocks_follow_at_the_interval_unless_a_peer_is_older(wire_version, blocks_per_s):
    trial, validators = start(COUNTRY, wire_version=wire_version)
    sample = trial.offer(97, 1, 0.2)
    assert blocks_per_s <= sample.blocks / sample.elapsed_s <= 50
    assert all(bool(each.counters["early_proposal"]) == (wire_version == 5) for each in engines(validators))
    assert not any(each.passes_turns for each in engines(validators))


def test_a_transaction_takes_under_five_message_delays_and_does_not_wait_for_its_batch():
    trial, _ = start(COUNTRY)
    assert trial.offer(487, 0.7, 0.2).percentile_ms(0.5) < 5 * 15


def test_early_blocks_stay_within_their_epoch():
    trial, validators = start(COUNTRY, epoch_blocks=5)
    assert trial.offer(97, 1, 0).latencies_ms[-1] < 200
    assert all(set(outcomes(validators, each)) == {"proposed"} for each in validators)


def test_a_leader_that_baits_its_successor_voids_one_turn_and_gets_all_the_blame():
    trial, validators = start(COUNTRY)
    faulty = validators[3]
    seats = faulty.peer.node.validators
    victim = next(
        each
        for each in validators
        if seats.signer_index(each.identity.node_key) == seats.leader(seats.signer_index(faulty.identity.node_key) + 1)
    )
    victims_session = next(number for number, route in faulty._routes.items() if route.peer is victim)
    send = faulty._obey

    def is_hidden(effect):
        message = decode_message(effect.payload) if hasattr(effect, "payload") else None
        return isinstance(message, ProposalMessage) and effect.session != victims_session

    faulty._obey = lambda effects: send([effect for effect in effects if not is_hidden(effect)])
    victim.tamper = lambda payload: (
        None if is_resent(payload, seats.signer_index(faulty.identity.node_key)) else payload
    )
    assert trial.offer(47, 5, 0, origins=3).latencies_ms[-1] < 2_500
    assert victim.peer.node.simplex.counters["withdrawn_proposal"] == 1
    assert not outcomes(validators, victim)["missed"]
    assert not any(each.peer.node.leader_reports[victim.identity.node_key].missed_turns for each in validators[:3])


def is_resent(payload, signer):
    message = decode_message(payload)
    return isinstance(message, ProposalMessage) and Vote.decode(message.vote).signer == signer


def test_the_remote_validator_passes_without_blame_and_leads_again_when_another_fails():
    trial, validators = start(CONTINENTS)
    remote = validators[SINGAPORE]
    assert [each.passes_turns for each in engines(validators)] == [each is remote for each in validators]
    trial.offer(29, 3, 0, origins=3)
    proposed = outcomes(validators, remote)["proposed"]
    assert trial.offer(29, 3, 0.5, origins=3).percentile_ms(0.5) < 4 * 46.35  # Virginia is 46 ms from Frankfurt.
    assert outcomes(validators, remote)["proposed"] == proposed
    assert not outcomes(validators, remote)["missed"]
    assert not any(each.leaders.penalised for each in engines(validators))
    validators[1].set_fault("dead")
    assert trial.offer(9, 8, 0, origins=1).latencies_ms[-1] < 2_500
    assert outcomes(validators, remote)["proposed"] > proposed


def test_a_leader_that_earns_rewards_does_not_pass():
    peer = start(CONTINENTS)[1][SINGAPORE].peer
    peer.node.parameters = replace(peer.node.parameters, block_reward=1)
    peer.configure(SpareCoresSet(1))  # It chooses its routes again.
    peer.step(TimerFired(), peer.now_ms)
    assert not peer.node.simplex.passes_turns
