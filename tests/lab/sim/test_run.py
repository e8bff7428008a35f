"""Whole runs: some seeds of each engine without a violation, and the faults that must be found.

A seed that fails is lived through again, with a transcript, by

    p2pledger bench sim run --seed SEED --trace FILE
"""

from __future__ import annotations

import io
import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

import pytest

from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.sim.assumptions import ASSUMPTIONS
from p2pledger.lab.sim.byzantine import byzantine_kinds_of
from p2pledger.lab.sim.checkers import validate
from p2pledger.lab.sim.market import Market, Order
from p2pledger.lab.sim.run import Run, run_scenario, run_seed
from p2pledger.lab.sim.scenario import FAULTS, Fault, Scenario
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES, RULES_VERSIONS
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import InvalidInput
from tests.lab.sim.scenarios import blackouts, calm, split
from tests.sizes import sized

SEEDS = [
    ("simplex", sized((0, 4, 5, 6), full=range(8))),
    ("simplex", sized((8, 9, 10, 11, 13), full=range(8, 14))),
    *((name, range(sized(2, full=4))) for name in ("pow", "pos", "dpos", "poa")),
]
"""Simplex's short lists draw the same kinds of faults and Byzantine nodes as the full ones. Seeds 6 and 13 have market
business. `p2pledger bench sim campaign` runs more."""


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "seeds"), SEEDS)
def test_seeds_without_a_violation(engine: str, seeds: Sequence[int]) -> None:
    violations = [violation for seed in seeds for violation in run_seed(seed, engine=engine).violations]
    assert not violations, "\n".join(map(str, violations))


@pytest.mark.slow
def test_nobody_keeps_asking_for_the_batches_of_abandoned_proposals() -> None:
    assert not run_seed(1_531, rules=FIRST_RULES).violations


@pytest.mark.slow
def test_a_longer_life() -> None:
    assert not run_seed(1_001, seconds=20).violations


@pytest.mark.slow
@pytest.mark.parametrize("engine", sorted(ASSUMPTIONS))
def test_the_seeds_of_a_campaign_meet_every_fault_and_villain_inside_the_assumption(engine: str) -> None:
    scenarios = [Scenario.draw(seed, engine=engine) for seed in range(400)]
    assert {fault.kind for scenario in scenarios for fault in scenario.faults} == set(FAULTS)
    assert {kind for scenario in scenarios for _, kind in scenario.byzantine_nodes} == set(byzantine_kinds_of(engine))
    assert {scenario.profile for scenario in scenarios} == {"consortium", "public"}
    for scenario in scenarios:
        assumption = scenario.assumption
        numerator, denominator = assumption.share
        lost = len(scenario.byzantine_nodes) + sum(fault.kind in ("wipe", "leave") for fault in scenario.faults)
        assert lost * denominator < scenario.validators * numerator, "more than the protocol promises to survive"
        longest_ms = assumption.longest_partition_ms(scenario.interval_ms, scenario.depth)
        for fault in scenario.faults:
            assert fault.begin_us < fault.end_us <= scenario.healed_us
            if longest_ms is not None and fault.kind in ("partition", "one-way", "flapping"):
                assert fault.end_us - fault.begin_us <= 1_000 * longest_ms


@pytest.mark.slow
def test_a_public_network_may_shun_a_villain() -> None:
    """In the world of this seed an impersonator offends until nobody takes it in: no breach of admission."""
    scenario = Scenario.draw(24, engine="poa")
    assert (scenario.profile, scenario.byzantine_nodes) == ("public", (("node-3", "impersonator"),))
    assert not run_scenario(scenario).violations


@pytest.mark.parametrize(
    ("options", "version"),
    [({}, NEWEST_RULES), ({"rules": 5}, 5), ({"engine": "poa"}, FIRST_RULES), ({"engine": "dpos", "rules": 6}, 6)],
)
def test_simplex_runs_the_newest_rules_unless_others_are_asked_for(options: dict, version: int) -> None:
    assert Run(Scenario.draw(0, **options)).genesis.rules == version


@pytest.mark.parametrize("options", [{"rules": 2}, {"rules": 5, "engine": "pos"}, {"rules": 5, "business": True}])
def test_rules_that_the_checkers_do_not_know_are_refused(options: dict) -> None:
    with pytest.raises(InvalidInput, match="does not run"):
        Scenario.draw(0, **options)


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "rules"), [*(("simplex", each) for each in RULES_VERSIONS), ("dpos", NEWEST_RULES)])
def test_the_reference_ledger_has_the_roots_of_each_rules_version(engine: str, rules: int) -> None:
    assert not run_scenario(replace(calm(3, engine), rules=rules, offers=12)).violations


@pytest.mark.slow
def test_a_calm_network_settles_everything() -> None:
    outcome = run_scenario(calm(5))
    assert not outcome.violations
    assert dict(outcome.orders)["ok"] >= 4
    assert outcome.final_height >= 3


def first_caught(checker: str, scenario: Callable[[int], Scenario]) -> tuple[int, str]:
    """Return the first seed in which a checker finds a violation, and its finding."""
    for seed in range(10):
        for violation in run_scenario(replace(scenario(seed), idle_s=0)).violations:
            if violation.checker == checker:
                return seed, violation.detail
    pytest.fail(f"the checker {checker} found nothing")


@pytest.mark.slow
def test_a_quorum_one_too_small_breaks_agreement_and_the_checker_says_so() -> None:
    """Three of four are a quorum; with two, an equivocator makes two halves believe different things for good."""
    seed, detail = first_caught("agreement", lambda seed: split(seed, quorum=2))
    assert "has the final block" in detail
    assert not run_scenario(split(seed, quorum=None)).violations, "the same attack fails against the right quorum"


@pytest.mark.slow
def test_a_node_that_was_away_stores_the_blocks_that_it_is_sent() -> None:
    """Found by seeds 8 and 39: blocks that came by sync were called final on a disk that did not hold them."""
    times_us = range(300_000, 2_400_000, 400_000)
    away = tuple(Fault("crash", time_us, time_us + 300_000, ("node-3",)) for time_us in times_us)
    for seed in (8, 11):
        assert not run_scenario(replace(calm(seed), faults=away, orders=40)).violations


@pytest.mark.slow
def test_an_order_at_two_nodes_is_told_with_the_height_at_which_it_was_executed() -> None:
    """Found by seed 21: a client was told the height of the batch in which its order came the second time."""
    repeated = 0
    for seed in range(4):
        run = Run(replace(calm(seed), clients=3, orders=24))
        market, before = run.market, list[Order]()

        def twice(market: Market = market, before: list[Order] = before) -> Order:
            if before:
                return before.pop()
            order = Market.order(market)
            before.append(order)
            return order

        run.market.order = twice  # type: ignore[method-assign]
        evidence = run.live()
        assert not validate(evidence)
        repeated += len(evidence.notices) - len({notice.transaction for notice in evidence.notices})
    assert repeated


@pytest.mark.slow
def test_a_lone_validator_may_forget_what_nobody_was_told() -> None:
    for seed in range(4):
        times_us = range(100_000, 2_000_000, 150_000)
        deaths = tuple(Fault("crash", time_us, time_us + 50_000, ("node-0",), 1) for time_us in times_us)
        lone = replace(calm(seed), validators=1, skew_ms=(0,), faults=deaths, orders=24)
        assert not run_scenario(lone).violations


@pytest.mark.slow
def test_a_disk_that_forgets_votes_is_noticed() -> None:
    seed, _ = first_caught("votes", lambda seed: blackouts(seed, forgets_votes=True))
    assert not run_scenario(blackouts(seed, forgets_votes=False)).violations


@pytest.mark.slow
def test_the_same_seed_is_the_same_run() -> None:
    one, other = io.StringIO(), io.StringIO()
    outcome = run_seed(2, 1, one)
    assert outcome == run_seed(2, 1, other)
    assert one.getvalue() == other.getvalue()
    assert one.getvalue().count("\n") == outcome.events
    assert run_seed(1, 1).trace_hash != outcome.trace_hash


@pytest.mark.slow
@pytest.mark.full_size
def test_the_interpreter_s_hash_seed_changes_nothing() -> None:
    script = "from p2pledger.lab.sim.run import run_seed\nprint(run_seed(21), run_seed(22), run_seed(0, business=True))"
    told = set()
    for hash_seed in ("1", "4242"):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(
            [sys.executable, "-c", script], env=environment, capture_output=True, text=True, check=True, timeout=120
        )
        told.add(done.stdout)
    assert len(told) == 1


FAR_APART = """
[regions.frankfurt]
nodes = ["CCDC", "CSDC"]
[regions.tokyo]
nodes = ["VENUE-A"]
[regions.sao-paulo]
nodes = ["VENUE-B"]
[network]
bandwidth_mbit = 4
jitter_ms = 3
loss = 0.005
congestion_window = true
"""


def answer_peers_that_are_level(patch: pytest.MonkeyPatch, *, is_same_epoch: bool) -> None:
    """Where an answer takes longer than the pause between two, nodes then help each other for ever."""
    is_newest = Simplex._is_newest

    def faulty(engine: Simplex, certificate: Certificate) -> bool:
        return is_newest(engine, certificate) and (certificate.epoch == engine._epoch) != is_same_epoch

    patch.setattr(Simplex, "_is_newest", faulty)
    if not is_same_epoch:  # A second rule omits the previous epoch's certificate.
        send = Simplex._send_catch_up
        patch.setattr(Simplex, "_send_catch_up", lambda engine, *arguments, omitted=None: send(engine, *arguments))


def echo_the_end_of_an_epoch(patch: pytest.MonkeyPatch) -> None:
    """Two nodes then answer the certificate that ended the previous epoch with that same certificate."""
    is_of_this_epoch = Simplex._is_of_this_epoch

    def faulty(engine: Simplex, event, epoch: int) -> bool:
        ended_it, certificate = engine._previous_epoch_certificate, getattr(event, "certificate", None)
        if ended_it and certificate and epoch == engine._epoch - 1 and not engine._is_newest(certificate):
            engine._send_catch_up(event.sender, ended_it)
        return is_of_this_epoch(engine, event, epoch)

    patch.setattr(Simplex, "_is_of_this_epoch", faulty)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "undo_fix"),
    [
        pytest.param(5, partial(answer_peers_that_are_level, is_same_epoch=True), id="help within an epoch"),
        pytest.param(11, partial(answer_peers_that_are_level, is_same_epoch=False), id="help at an epoch's start"),
        pytest.param(109, echo_the_end_of_an_epoch, id="help after an epoch's first block"),
    ],
)
def test_a_network_around_the_world_settles_and_comes_to_rest(
    seed: int, undo_fix: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without its fix, each run never rests. That proves that the seed still reaches its situation."""
    monkeypatch.setattr("p2pledger.lab.sim.run._MAX_EVENTS", 12_000)
    if seed == 11:  # Its schedule needs leaders that wait for their parent's notarisation.
        monkeypatch.setattr("p2pledger.engine.network.routes.Routes._adapt_to_distance", lambda routes: None)
    outcome = run_seed(seed, topology=Topology.parse(FAR_APART))
    assert not outcome.violations
    assert outcome.final_height > 3
    assert seed != 5 or outcome == run_seed(seed, topology=Topology.parse(FAR_APART)), "the same, to the last frame"
    undo_fix(monkeypatch)
    checkers = {each.checker for each in run_seed(seed, topology=Topology.parse(FAR_APART)).violations}
    assert "livelock" in checkers, "the seed no longer reaches its situation: choose another"


def test_a_manifest_beyond_what_the_engine_assumes_is_refused() -> None:
    topology = Topology.parse("[network]\nlatency_ms = 251")
    with pytest.raises(InvalidInput, match="pow assumes a delay of at most 250 ms"):
        run_seed(1, engine="pow", topology=topology)
    assert Run(calm(4), topology=topology).world.weather.latency("node-0", "node-1") == 251_000
