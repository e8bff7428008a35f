"""Whole nodes in the timed simulator, far apart: they propose early, batch often, and lead from the best places."""

from dataclasses import replace
from functools import partial

import pytest

from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import Received, SpareCoresSet, TimerFired
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.node.effects import Log
from p2pledger.lab.bench.predict.placement import in_regions
from p2pledger.lab.bench.predict.trial import Setup, Silent, Trial
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.chain.messages import (
    CertificateMessage,
    ProposalMessage,
    QuorumDistance,
    VoteMessage,
    decode_message,
)
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.votes import Vote, VoteKind
from tests.engine.network.small_network import NODE_KEYS, SmallNetwork, finalised_view, genesis_of

pytestmark = pytest.mark.slow

COUNTRY = Topology.parse("[network]\nlatency_ms = 15\n")
CONTINENTS = in_regions(("frankfurt", "virginia", "singapore"))
SINGAPORE = 2


def start(links, **parameters):
    setup = Setup(4, links, {"block_interval_ms": 20, **parameters})
    trial = Trial(setup, Costs(sync_waits_us=(1_000,)), Silent(), meter_ns=lambda: 0)
    trial.network.run_until(trial.network.now_us + 2_000_000)
    return trial, trial.network.validators


def engines(validators):
    return [each.peer.node.simplex for each in validators]


def outcomes(validators, subject):
    """Return the outcomes of a validator's turns, as counted by the first."""
    return validators[0].peer.node.proposal_counts.by_key[subject.identity.node_key]


def test_blocks_follow_at_the_interval():
    trial, validators = start(COUNTRY)
    sample = trial.offer(97, 1, 0.2)
    assert 45 <= sample.blocks / sample.elapsed_s <= 50
    assert all(each.counters["early_proposal"] for each in engines(validators))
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
    send = faulty._apply_effects

    def is_hidden(effect):
        message = decode_message(effect.payload) if hasattr(effect, "payload") else None
        return isinstance(message, ProposalMessage) and effect.session != victims_session

    faulty._apply_effects = lambda effects: send([effect for effect in effects if not is_hidden(effect)])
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
    for each in validators:  # The alert on turns without a block counts the excused ones.
        counts = each.peer.node.proposal_counts.by_key[remote.identity.node_key]
        assert counts["passed"] > 10 * counts["excused"], counts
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


def rest(trial, seconds):
    trial.network.run_until(trial.network.now_us + 1_000_000 * seconds)


def pass_always(validator):
    """Make a Byzantine validator pass every turn."""
    engine, always = validator.peer.node.simplex, property(lambda self: True, lambda self, value: None)
    engine.__class__ = type("AlwaysPassing", (type(engine),), {"passes_turns": always})


def test_the_network_becomes_idle_although_every_second_leader_passes():
    trial, validators = start(CONTINENTS)
    seats = validators[0].peer.node.validators
    by_signer = {seats.signer_index(each.identity.node_key): each for each in validators}
    pass_always(by_signer[(seats.signer_index(validators[SINGAPORE].identity.node_key) + 2) % 4])
    trial.offer(19, 4, 0, origins=1)
    rest(trial, 2)
    height = validators[0].peer.final_height
    rest(trial, 3)
    assert validators[0].peer.final_height == height
    assert all(each.counters["passed_view"] for each in engines(validators))


@pytest.mark.parametrize("kind", ["hung", "observing"])
def test_the_remote_validator_stops_passing_while_it_skips_another(kind):
    trial, validators = start(CONTINENTS)
    validators[1].set_fault(kind)
    trial.offer(9, 5, 0, origins=1)
    assert not validators[SINGAPORE].peer.node.simplex.passes_turns


def test_a_remote_validator_that_recovers_loses_its_points_although_it_passes():
    trial, validators = start(CONTINENTS)
    remote = validators[SINGAPORE]
    remote.set_fault("hung")
    trial.offer(9, 6, 0, origins=2)
    assert validators[0].peer.node.simplex.leaders.skipped
    remote.set_fault("hung", is_active=False)
    trial.offer(9, 8, 0, origins=2)
    assert not any(each.leaders.skipped for each in engines(validators))


def test_a_peer_that_keeps_changing_its_report_does_not_fill_the_log():
    remote = start(CONTINENTS)[1][SINGAPORE]
    peer, session = remote.peer, next(number for number, route in remote._routes.items() if route.peer)
    began_ms, logs = peer.now_ms, []
    for number in range(300):
        effects = peer.step(Received(session, QuorumDistance(number % 2).encode()), began_ms + 100 * number)
        logs += [effect for effect in effects if isinstance(effect, Log) and effect.event == "leader_turns"]
    assert 1 <= len(logs) <= 3


@pytest.mark.parametrize("passes_late", [False, True])
def test_a_slow_collector_that_passes_delays_nobody_for_long_and_shifts_no_blame(passes_late):
    trial, validators = start(Topology.parse("[network]\nlatency_ms = 0.5\n"))
    for each in validators:
        each.peer.configure(SpareCoresSet(0))  # So votes are collected.
    trial.offer(19, 0.5, 0)
    *honest, faulty = validators
    engine, send, passes = faulty.peer.node.simplex, faulty._apply_effects, {}
    pass_always(faulty)

    def deliver(effect, after_us):
        trial.network.after(after_us, partial(faulty._routes[effect.session].deliver, [effect.payload]))

    def send_late(effects):
        for effect in effects:
            message = decode_message(effect.payload) if isinstance(effect, Send) else None
            if not isinstance(message, VoteMessage | CertificateMessage | ProposalMessage):
                send([effect])
            elif (
                not isinstance(message, VoteMessage) or (vote := Vote.decode(message.vote)).kind is not VoteKind.NULLIFY
            ):
                deliver(effect, 300_000)
            else:
                passes[vote.view, effect.session] = effect
        for key in [key for key in passes if not passes_late or key[0] <= engine.view]:
            deliver(passes.pop(key), 0)  # If it is late, the votes for the view before have reached their collector.

    faulty._apply_effects = send_late
    trial.offer(19, 4, 0, origins=3)
    assert trial.offer(19, 2, 0, origins=3).percentile_ms(0.5) < 50
    assert not any(
        one.peer.node.leader_reports[other.identity.node_key].is_skipped for one in honest for other in honest
    )


@pytest.mark.parametrize("delay_ms", [1, 300])
def test_validators_that_ended_an_epoch_by_different_certificates_come_to_rest(delay_ms):
    """One gets the finalise votes for the epoch's last block. The others finalise it through a closing block."""
    network = SmallNetwork(replace(genesis_of(4, Parameters(epoch_blocks=6)), rules=9))
    network.found()
    network.submit(0, network.transfer())  # Block 5. The empty block 6 leaves no work for the next epoch.
    while network.peers[0].node.view < 6:
        network.run(1)
    view = network.peers[0].node.view
    signers = [network.peers[0].node.validators.signer_index(key.public_key) for key in NODE_KEYS[:4]]
    alone = signers.index((view + 3) % 4)
    network.is_dropped = lambda _, to, payload: finalised_view(payload) == view and to != alone
    while not all(peer.node.validators.epoch for peer in network.peers):
        network.run(1)
        assert network.now_ms < network.genesis.time_ms + 10_000
    assert len({peer.node.newest_certificates()[0].view for peer in network.peers}) == 2
    network.is_dropped, network.delay_ms = lambda *_: False, delay_ms
    network.run(30_000)
    sent = network.sent
    network.run(30_000)
    assert network.sent == sent
