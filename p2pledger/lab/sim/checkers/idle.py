"""Idle: a cluster with nothing to do sends nothing, and wakes up at most once in ten seconds a node.

A node may ask each peer once in five minutes for data that a Byzantine node has announced and withheld, and is
answered. One frame a minute is always allowed for that.
"""

from __future__ import annotations

from typing import Final

from p2pledger.lab.sim.evidence import Evidence

__all__ = ["check_idle"]

_TIMERS_PER_NODE_HOUR: Final = 360
_FRAMES_PER_NODE_HOUR: Final = 60
_FRAMES_PER_PEER_HOUR: Final = 2 * 12


def check_idle(evidence: Evidence) -> list[str]:
    faults = []
    node_seconds = len(evidence.heights) * evidence.idle_s
    per_node_hour = max(_FRAMES_PER_NODE_HOUR, _FRAMES_PER_PEER_HOUR * (len(evidence.heights) - 1))
    frames = per_node_hour * node_seconds // 3_600 if evidence.has_villains else 0
    if evidence.idle_frames > frames:
        faults.append(
            f"{evidence.idle_frames} frames were sent in {evidence.idle_s} idle seconds; {frames} are allowed"
        )
    timers = _TIMERS_PER_NODE_HOUR * node_seconds // 3_600
    if evidence.idle_timers > timers:
        faults.append(f"{evidence.idle_timers} timers fired in {evidence.idle_s} idle seconds; {timers} are allowed")
    return faults
