"""Bounds: no queue, pool or lane exceeded its stated limit at any sampled moment."""

from __future__ import annotations

from p2pledger.lab.sim.evidence import Evidence


def check_bounds(evidence: Evidence) -> list[str]:
    return [
        f"{peak.place} held {peak.bytes} bytes; its limit is {peak.limit_bytes}"
        for _, peak in sorted(evidence.queues.items())
        if peak.bytes > peak.limit_bytes
    ]
