"""Idle: a cluster with nothing to do sends nothing, and wakes up at most once in ten seconds a node.

A node may ask once a minute for data that a Byzantine node has announced and withheld.
"""

from __future__ import annotations

from typing import Final

from p2pledger.lab.sim.evidence import Evidence

_TIMERS_PER_NODE_HOUR: Final = 360
_FRAMES_PER_NODE_HOUR: Final = 60


def check_idle(evidence: Evidence) -> list[str]:
    faults = []
    node_seconds = len(evidence.heights) * evidence.idle_s
    frames = _FRAMES_PER_NODE_HOUR * node_seconds // 3_600 if evidence.has_byzantine_nodes else 0
    if evidence.idle_frames > frames:
        faults.append(
            f"{evidence.idle_frames} frames were sent in {evidence.idle_s} idle seconds; {frames} are allowed"
        )
    timers = _TIMERS_PER_NODE_HOUR * node_seconds // 3_600
    if evidence.idle_timers > timers:
        faults.append(f"{evidence.idle_timers} timers fired in {evidence.idle_s} idle seconds; {timers} are allowed")
    return faults
