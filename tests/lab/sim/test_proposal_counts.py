"""Honest nodes count the faults of a Byzantine node against it, and against nobody else."""

from collections import Counter
from dataclasses import replace

import pytest

from p2pledger.lab.sim.run import Run
from tests.engine.network.small_network import SmallNetwork, chain_genesis, genesis_of
from tests.lab.sim.scenarios import calm


@pytest.mark.slow
@pytest.mark.parametrize(
    ("engine", "kind", "seed", "fault"),
    [
        ("simplex", "silent", 1, "missed"),
        ("simplex", "withholder", 1, "withheld"),
        ("simplex", "nuller", 1, "excused"),  # It looks like a leader from which the parent was kept.
        ("simplex", "equivocator", 5, "proposed"),  # It keeps its notarised block from a later leader.
        ("poa", "silent", 1, "missed"),
        ("poa", "withholder", 1, "withheld"),
        ("dpos", "silent", 1, "missed"),
        ("dpos", "withholder", 1, "withheld"),
        ("dpos", "selfish", 1, "missed"),  # It orphans honest blocks.
        pytest.param("pos", "withholder", 0, "withheld", marks=pytest.mark.slow),
        pytest.param("pow", "withholder", 0, "withheld", marks=pytest.mark.slow),
    ],
)
def test_only_the_byzantine_node_is_blamed(engine: str, kind: str, seed: int, fault: str) -> None:
    run = Run(replace(calm(seed, engine), idle_s=0, byzantine_nodes=(("node-0", kind),)))
    run.live()
    byzantine = run.world.machines["node-0"].keypair.public_key
    for machine in run.honest:
        counts = dict(machine.peer.node.proposal_counts.by_key)
        assert counts.pop(byzantine)[fault] > 0
        of_honest = sum(counts.values(), Counter())
        assert of_honest["proposed"] > 0
        assert (of_honest["missed"], of_honest["withheld"]) == (0, 0)
        if kind == "equivocator":
            assert of_honest["excused"] > 0


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["simplex", "poa"])
def test_an_idle_network_blames_nobody(engine: str) -> None:
    network = SmallNetwork(genesis_of() if engine == "simplex" else chain_genesis(engine))
    network.run(1_000)
    network.found()
    for pause_ms in (170, 260, 3_600_075):  # Work arrives late in a slot, when others may already step in.
        network.run(pause_ms)
        network.submit(1, network.transfer())
        network.run(3_000)
    assert len(network.settled()) == 3
    for peer in network.peers:
        total = sum(peer.node.proposal_counts.by_key.values(), Counter())
        assert (total["proposed"], total["missed"], total["withheld"]) == (peer.final_height, 0, 0)


@pytest.mark.slow
def test_a_node_that_catches_up_counts_nothing_from_before_its_start() -> None:
    network = SmallNetwork()
    network.crash(3)
    for _ in range(4):
        network.submit(0, network.transfer())
        network.run(3_000)
    network.restart(3)
    network.run(3_000)
    assert network.heights()[3] == network.heights()[0] > 0
    assert network.peers[3].node.proposal_counts.by_key == {}
    assert network.peers[0].node.proposal_counts.by_key[network.peers[3].node.keypair.public_key]["missed"] > 0
