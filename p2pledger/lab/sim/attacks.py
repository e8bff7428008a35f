"""Each Byzantine behaviour under each engine, once below and once above the engine's threshold.

All validators weigh the same. The two runs of a behaviour differ only in the number of Byzantine nodes. A partition, as
long as the engine's assumptions allow, separates the honest nodes and the twins, so that the attack has a chance to
succeed.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import Final

from p2pledger.lab.sim.assumptions import ASSUMPTIONS
from p2pledger.lab.sim.byzantine import FORGER, PRIVATE_CHAIN, TWINS, byzantine_kinds_of
from p2pledger.lab.sim.byzantine.base import ByzantineNode
from p2pledger.lab.sim.checkers import validate, validate_beyond
from p2pledger.lab.sim.checkers.agreement import check_agreement
from p2pledger.lab.sim.checkers.alarm import ALARM, has_alarm
from p2pledger.lab.sim.checkers.books import replay
from p2pledger.lab.sim.evidence import Evidence, Violation
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.run import Run
from p2pledger.lab.sim.scenario import Fault, Scenario, twin_of
from p2pledger.primitives.chain.blocks import Block

HELD: Final = "held"


@dataclass(frozen=True, slots=True)
class Attack:
    """The runs of one behaviour by ``byzantine`` of ``validators`` nodes.

    ``results`` counts the runs that *held*, *stalled* (some transactions never became final), *halted* (an honest node
    saw a conflicting final chain, and stopped) or *forked* (honest nodes finalised different blocks). A run is *broken*
    if another check failed, and *untested* if no Byzantine node had an occasion to misbehave. ``violations`` are faults
    of the product: anything below the threshold, and above it a silent fork or a broken run.
    """

    engine: str
    behaviour: str
    is_above: bool
    byzantine: int
    validators: int
    results: dict[str, int]
    violations: tuple[Violation, ...]
    blocks: int = 0
    """The final blocks of all runs. Byzantine nodes made ``byzantine_blocks`` of them."""
    byzantine_blocks: int = 0


def behaviours_of(engine: str) -> tuple[str, ...]:
    """Return the behaviours that apply to an engine."""
    return (*byzantine_kinds_of(engine), PRIVATE_CHAIN, *[FORGER] * (engine == "simplex"))


def attack(engine: str, behaviour: str, seeds: range, *, is_above: bool) -> Attack:
    """Run one behaviour with each seed."""
    # The threshold is a third of the seats, or half of the work or stake. Finality by depth may fail by chance just
    # below a half, so those engines are tested below a quarter.
    validators, above = (4, 2) if ASSUMPTIONS[engine].adversaries(4) else (5, 3)
    byzantine = above if is_above else 1
    results, violations = Counter[str](), list[Violation]()
    blocks = byzantine_blocks = 0
    for seed in seeds:
        run = Run(scenario_of(engine, behaviour, seed, validators, byzantine))
        result, found = _validate(run, evidence := run.live(), is_above=is_above)
        final = {claim.block for claim in evidence.finals if claim.height} & evidence.blocks.keys()
        keys = {run.world.machines[name].keypair.public_key for name, _ in run.scenario.byzantine_nodes}
        blocks += len(final)
        byzantine_blocks += sum(Block.decode(evidence.blocks[each]).header.proposer in keys for each in final)
        results[result] += 1
        violations += found
    return Attack(
        engine, behaviour, is_above, byzantine, validators, dict(results), tuple(violations), blocks, byzantine_blocks
    )


def _validate(run: Run, evidence: Evidence, *, is_above: bool) -> tuple[str, list[Violation]]:
    if check_agreement(evidence):
        return "forked", validate_beyond(evidence) if is_above else validate(evidence)
    found = validate(evidence) + _lost(evidence)
    faults = [each for each in found if each.checker != "progress" and f": {ALARM}: " not in each.detail]
    wrappers = [each for each in run.byzantine_nodes.values() if isinstance(each, ByzantineNode)]
    if faults:
        result = "broken"
    elif found:
        result = "halted" if has_alarm(evidence) else "stalled"
    else:
        result = "untested" if wrappers and not any(each.deviations for each in wrappers) else HELD
    return result, faults if is_above else found


def _lost(evidence: Evidence) -> list[Violation]:
    """Return the transactions that never became final on the honest chain.

    A Byzantine node may have told a client otherwise.
    """
    pages = replay(evidence).pages
    final = {name for page in pages.values() for name, _, _ in page.receipts}
    return [
        Violation(evidence.seed, "progress", f"transaction {name.hex()[:16]} is final only at a Byzantine node")
        for name, height in evidence.hearsay
        if height in pages and name not in final
    ]


def scenario_of(engine: str, behaviour: str, seed: int, validators: int, byzantine: int) -> Scenario:
    """Return the scenario of one run."""
    drawn = Scenario.draw(seed, engine=engine, business=False)
    # Two chains need the time to become final.
    duration_us = drawn.duration_us * (4 if behaviour in (PRIVATE_CHAIN, TWINS) else 1)
    names = stream(seed, "attack").sample([f"node-{index}" for index in range(validators)], validators)
    bad, honest = sorted(names[:byzantine]), names[byzantine:]
    # Twins part at the start, so that each has its own sessions from the first block on.
    begin_us, end_us = 1 if behaviour == TWINS else duration_us // 5, duration_us * 2 // 3
    if behaviour == PRIVATE_CHAIN:
        side, end_us = bad, duration_us * 3 // 4  # The run must not end before they have shown their chain.
    else:
        side = [honest[0], "client-1", *(twin_of(name) for name in bad if behaviour == TWINS)]
        if (longest_ms := drawn.assumption.longest_partition_ms(drawn.interval_ms, drawn.depth)) is not None:
            end_us = begin_us + 1_000 * longest_ms
    return Scenario(
        seed,
        duration_us,
        validators,
        latency_us=2_000,
        jitter_us=500,
        skew_ms=(0,),
        sync_us=800,
        byzantine_nodes=tuple((name, behaviour) for name in bad),
        faults=(Fault("partition", begin_us, end_us, tuple(sorted(side)), 1),),
        orders=24,
        clients=2,
        engine=engine,
        idle_s=0,
        bound_s=drawn.bound_s,
    )
