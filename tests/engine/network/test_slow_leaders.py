"""Whole nodes in the timed simulator skip a half-working validator, serve its clients and take it back."""

from dataclasses import replace
from functools import partial

import pytest

from p2pledger.engine.network import routes
from p2pledger.engine.network.events import SpareCoresSet
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.predict.placement import in_regions, names_of
from p2pledger.lab.bench.predict.trial import Setup, Silent, Trial
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.chain.messages import BatchMessage, VoteMessage, decode_message
from p2pledger.primitives.chain.votes import Vote, VoteKind
from tests.sizes import sized

RATE = sized(3, full=50)
LAN = "[network]\nlatency_ms = 0.5\n"


def start(links=LAN, *, spare_cores=0, **parameters):
    """Processors are free, so ``spare_cores`` only selects the routes."""
    setup = Setup(4, Topology.parse(links), {"block_interval_ms": 20, **parameters})
    trial = Trial(setup, Costs(sync_waits_us=(1_000,)), Silent(), meter_ns=lambda: 0)
    for each in trial.network.validators:
        each.peer.configure(SpareCoresSet(spare_cores))
    trial.network.run_until(trial.network.now_us + 3_000_000)
    return trial, trial.network.validators


def trade(trial, seconds, rate=RATE, origins=3):
    """Return the longest latency."""
    return trial.offer(rate, seconds, 0, origins=origins, limit_s=30).latencies_ms[-1]


def reports(validators, subject):
    return [each.peer.node.leader_reports[subject.identity.node_key] for each in validators if each is not subject]


def keeps_turns(trial, subject, seconds=2):
    counts = trial.network.validators[0].peer.node.proposal_counts.by_key
    before = counts.get(subject.identity.node_key, {}).copy()
    trade(trial, seconds)
    changed = {name for name, count in counts[subject.identity.node_key].items() if count != before.get(name, 0)}
    return changed == {"proposed"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "delay_ms", "reason"),
    [
        ("dead", 0, "not_voting"),
        ("hung", 0, "not_voting"),
        ("observing", 0, "not_voting"),
        ("no-signer", 0, "not_voting"),
        ("disk", 100, "slow"),
        ("line", 150, "slow"),
        ("line", 400, "slow"),
        ("signer", 100, "slow"),
        ("lagging", 1_500, "lagging"),
    ],
)
@pytest.mark.parametrize("spare_cores", [0, 1])
def test_a_faulty_validator_is_skipped_until_it_recovers(kind, delay_ms, reason, spare_cores):
    trial, validators = start(spare_cores=spare_cores)
    faulty = validators[3]
    faulty.set_fault(kind, delay_ms)
    trade(trial, 8)
    assert trade(trial, 2) < 120
    assert [(each.is_skipped, each.reason) for each in reports(validators, faulty)] == [(True, reason)] * 3
    assert all(each.missed_turns for each in reports(validators, faulty))
    faulty.set_fault(kind, is_active=False)
    trade(trial, 30, rate=0.25)
    assert not any(each.is_skipped for each in reports(validators, faulty))
    assert keeps_turns(trial, faulty)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("delay_ms", "seconds", "epoch_blocks"),
    [(100, 15, 1_000), (400, 30, 10), *sized([], full=[(40, 30, 1_000), (100, 30, 1_000), (400, 30, 1_000)])],
)
def test_a_validator_whose_signer_cannot_keep_up_is_ready_when_the_quorum_needs_it(delay_ms, seconds, epoch_blocks):
    """If it signed for every view in its backlog, the others would wait for about a minute."""
    trial, validators = start(epoch_blocks=epoch_blocks)
    healthy, _, other, faulty = validators
    faulty.set_fault("signer", delay_ms)
    trade(trial, seconds, rate=50)
    if delay_ms == 100:
        assert trade(trial, 1, rate=50) < 120
        assert all(each.is_skipped for each in reports(validators, faulty))
    assert healthy.peer.node.final_height - faulty.peer.node.final_height < 50
    other.set_fault("dead")
    assert trade(trial, 1, rate=1, origins=1) < 2_000 + 8 * delay_ms  # Two view timeouts, and a few views.


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "delay_ms"), [("line", 400), ("disk", 100), ("observing", 0)])
def test_a_skipped_validators_clients_are_served_in_later_epochs_too(kind, delay_ms):
    """At either rate, an epoch lasts longer than the two round trips that a node needs to follow it."""
    epoch_blocks = sized(10, full=200)
    trial, validators = start(epoch_blocks=epoch_blocks)
    validators[3].set_fault(kind, delay_ms)
    trade(trial, sized(8, full=16))
    assert validators[0].peer.node.final_height > 3 * epoch_blocks
    trial.network.clients.reverse()
    assert trade(trial, 2, origins=1) < 4 * delay_ms + 120
    assert all(each.is_skipped for each in reports(validators, validators[3]))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "delay_ms", "epoch_blocks"), [("line", 400, 1_000), ("observing", 0, 10)])
def test_a_skipped_validators_lost_batch_is_ordered_while_the_others_trade(kind, delay_ms, epoch_blocks):
    """It has no turn in which to propose the batch. After two epochs, its peers would not even keep a second copy."""
    trial, validators = start(epoch_blocks=epoch_blocks)
    network, faulty = trial.network, validators[3]
    faulty.set_fault(kind, delay_ms)
    trade(trial, 6)
    faulty.tamper = lambda payload: None if isinstance(decode_message(payload), BatchMessage) else payload
    network.clients.reverse()
    trial.offer(1, 1, 0, origins=1, limit_s=0)
    network.clients.reverse()
    held = [each for each in faulty.peer.node.pool.open.values() if each.segments]
    trade(trial, 4)
    faulty.tamper = None
    trial.offer(RATE, 6, 0, origins=3, limit_s=0)
    assert [each.columns.ids in network.settled_us for each in held] == [True]
    assert all(each.is_skipped for each in reports(validators, faulty))


def delay_batches(trial, sender, delay_ms):
    """Return the list of the validators that get them late."""
    network, receivers = trial.network, trial.network.validators[:3]

    def deliver(route, payloads):
        late = [each for each in payloads if route.peer in receivers and isinstance(decode_message(each), BatchMessage)]
        if late:
            network.after(1_000 * delay_ms, partial(route.deliver, late))
        route.deliver([each for each in payloads if each not in late])

    sender._routes = {at: replace(route, deliver=partial(deliver, route)) for at, route in sender._routes.items()}
    return receivers


@pytest.mark.slow
def test_a_leader_that_delays_its_batches_is_skipped_until_it_recovers():
    """The only maker never waits for a batch, and has to learn of the delay from the other two."""
    trial, validators = start()
    receivers = delay_batches(trial, validators[3], 300)
    trade(trial, 3, rate=50, origins=1)
    assert trade(trial, 0.5, rate=50, origins=1) < 120
    assert [(each.is_skipped, each.reason) for each in reports(validators, validators[3])] == [(True, "slow")] * 3
    receivers.clear()
    trade(trial, 30, rate=0.25)
    assert not any(each.is_skipped for subject in validators for each in reports(validators, subject))


@pytest.mark.slow
def test_a_leader_that_delays_its_batches_is_skipped_though_some_of_its_blocks_need_no_fetch():
    trial, validators = start()
    receivers = delay_batches(trial, validators[3], 300)
    trade(trial, 2, rate=50)
    assert all(each.missed_turns for each in reports(validators, validators[3]))
    assert trade(trial, 0.5, rate=50) < 120
    receivers.clear()
    trade(trial, 20, rate=1)
    assert not any(each.is_skipped for each in reports(validators, validators[3]))


@pytest.mark.slow
def test_the_transfer_time_of_fetched_batches_is_excused(monkeypatch):
    monkeypatch.setattr(routes, "_MIN_UPLINK_BYTES_PER_MS", 4)  # As if they were a thousand times as large.
    trial, validators = start()
    delay_batches(trial, validators[3], 300)
    assert trade(trial, 3, rate=50, origins=1) > 300
    assert {(each.missed_turns, each.is_skipped) for each in reports(validators, validators[3])} == {(0, False)}


@pytest.mark.slow
def test_a_slow_collector_is_skipped_when_views_overlap(monkeypatch):
    """Its proposal then arrives together with the certificate that opens its view."""
    monkeypatch.setattr(routes, "MANY_VALIDATORS", 4)
    trial, validators = start()
    validators[3].set_fault("line", 220)
    trade(trial, 3, rate=30)
    assert trade(trial, 0.5, rate=30) < 120


@pytest.mark.slow
def test_a_cut_link_costs_no_timeout_and_no_turn():
    trial, validators = start(epoch_blocks=10)
    validators[3].set_fault("cut")
    trade(trial, 0.5, rate=50)
    assert trade(trial, 3, origins=4) < 120
    assert keeps_turns(trial, validators[3])


@pytest.mark.slow
def test_a_distant_validator_keeps_its_turns_if_the_quorum_is_spread_out_too():
    trial, validators = start(in_regions(["frankfurt", "london", "virginia", "tokyo"]).to_manifest())
    assert trade(trial, 4, rate=10) > 150
    assert {(each.missed_turns, each.is_skipped) for each in reports(validators, validators[3])} == {(0, False)}


@pytest.mark.slow
@pytest.mark.parametrize("spare_cores", [0, 1])
def test_a_validator_far_from_a_near_quorum_loses_its_turns_but_serves_its_clients(spare_cores):
    *near, far = names_of(4)
    links = f"[regions.frankfurt]\nnodes = {near}\n[regions.tokyo]\nnodes = {[far]}\n"
    trial, validators = start(links, spare_cores=spare_cores)
    trade(trial, 3, rate=10)
    assert trade(trial, 2, rate=10) < 120
    assert all(each.is_skipped for each in reports(validators, validators[3]))
    trial.network.clients.reverse()
    assert trade(trial, 2, origins=1) < 227 + 120, "one round trip more"


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["dead", "hung"])
def test_a_validator_whose_route_became_longer_regains_its_turns_when_no_quorum_is_near(kind):
    trial, validators = start()
    validators[3].set_fault("line", 80)
    trade(trial, 2, rate=10)
    trade(trial, 20, rate=1)
    assert all(each.is_skipped for each in reports(validators, validators[3]))
    validators[2].set_fault(kind)
    trade(trial, 10, rate=2, origins=2)
    before = [each.missed_turns for each in reports(validators[:2], validators[3])]
    assert trade(trial, 4, rate=2, origins=2) < 1_000
    assert [each.missed_turns for each in reports(validators[:2], validators[3])] == before


@pytest.mark.slow
def test_healthy_validators_on_overloaded_cores_keep_their_turns():
    costs = Costs(socket_us=1_000, commit_us=10_000, sync_waits_us=(1_000, 5_000))
    trial = Trial(Setup(7, Topology.parse(LAN)), costs, Silent(), shared_cores=2, meter_ns=lambda: 0)
    assert trade(trial, 6, rate=100, origins=7) > 300
    validators = trial.network.validators
    assert not any(each.missed_turns for subject in validators for each in reports(validators, subject))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "delay_ms"), [("line", 150), ("disk", 200)])
@pytest.mark.parametrize("spare_cores", [0, 1])
def test_a_network_that_is_slow_everywhere_skips_nobody_for_good(kind, delay_ms, spare_cores):
    trial, validators = start(spare_cores=spare_cores)
    for each in validators:
        each.set_fault(kind, delay_ms)
    trade(trial, 20, rate=2)
    node = validators[0].peer.node
    lost_views = node.final_block.header.view - node.final_height
    trade(trial, 8, rate=2)
    assert node.final_block.header.view - node.final_height == lost_views
    assert not any(each.is_skipped for subject in validators for each in reports(validators, subject))


@pytest.mark.slow
@pytest.mark.parametrize("has_byzantine", [False, True])
@pytest.mark.parametrize("suspects", [(1, 2, 0), (2, 2, 0)])
def test_validators_that_disagree_settle_and_come_to_agree(suspects, has_byzantine):
    """A Byzantine fourth casts only nullify votes, so that one honest suspicion keeps a block from finality."""

    def only_nullify(payload):
        message = decode_message(payload)
        is_dropped = isinstance(message, VoteMessage) and Vote.decode(message.vote).kind is not VoteKind.NULLIFY
        return None if is_dropped else payload

    trial, validators = start()
    honest = validators[:3]
    for each, suspect in zip(honest, suspects, strict=True):
        engine = each.peer.node.simplex
        signer = engine.validators.signer_index(validators[suspect].identity.node_key)
        engine.leaders.on_turn_ended(signer, 1_000, 0, engine.final.time_ms, is_nullified=True, was_idle=False)
        assert engine.leaders.skipped == {signer}
    validators[3].tamper = only_nullify if has_byzantine else None
    assert trade(trial, 3) < 1_000
    assert not any(each.is_skipped for subject in honest for each in reports(honest, subject))


@pytest.mark.slow
def test_a_skipped_validator_gets_its_turns_back_when_the_quorum_needs_it():
    trial, validators = start()
    validators[3].set_fault("line", 300)
    trade(trial, 6)
    assert all(each.is_skipped for each in reports(validators, validators[3]))
    validators[2].set_fault("dead")
    assert trade(trial, 30, rate=1, origins=2) < 10_000
    assert all(each.is_skipped for each in reports(validators[:2], validators[2]))
    assert not any(each.is_skipped for each in reports(validators[:2], validators[3]))
