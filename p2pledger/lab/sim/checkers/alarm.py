"""Alarm: an adversary above the engine's threshold may cause a fork, but never a silent one.

Suppose that two honest nodes, or one node twice, finalised different blocks at a height. Then some honest node must
have stopped with *finality violated* by the end of the run, since the healed network spreads the proof.
"""

from __future__ import annotations

from p2pledger.lab.sim.checkers.agreement import check_agreement
from p2pledger.lab.sim.evidence import Evidence

ALARM = "finality_violated"


def has_alarm(evidence: Evidence) -> bool:
    """Return whether an honest node stopped with the alarm."""
    return any(checker == "halt" and sentence.startswith(ALARM) for checker, _, sentence in evidence.breaches)


def check_alarm(evidence: Evidence) -> list[str]:
    broken = check_agreement(evidence)
    if broken and not has_alarm(evidence):
        return [f"nobody says so: {broken[0]}"]
    return []
