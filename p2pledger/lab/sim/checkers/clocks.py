"""Clocks: a node acts on the present reading of its clock, never on one that has been corrected.

It proposes or accepts a block only if the block's time is within ``max_drift_ms`` of that reading, or follows from the
parent's time. So ledger time can leap only while a quorum is wrong, or Byzantine, at the moment of its votes.
"""

from __future__ import annotations

import msgpack

from p2pledger.lab.sim.evidence import Evidence

PARENT, TIME = 5, 6
SKEW_MS = 1_000
"""An upper bound on the difference between two machines' steady clocks."""


def check_clocks(evidence: Evidence) -> list[str]:
    faults = []
    first_votes_ms: dict[bytes, int] = {}
    for reading in evidence.readings:
        first_votes_ms.setdefault(reading.block, reading.steady_ms)
        data = evidence.blocks.get(reading.block)
        header = None if data is None else msgpack.unpackb(data)[0]
        if header is None or header[TIME] <= reading.limit_ms or header[PARENT] not in evidence.blocks:
            continue
        parent_ms = msgpack.unpackb(evidence.blocks[header[PARENT]])[0][TIME]
        # The node may have seen the parent at any time of the run before the first vote for it.
        elapsed_ms = reading.steady_ms - first_votes_ms.get(header[PARENT], 0) + reading.time_us // 1_000
        if header[TIME] > parent_ms + elapsed_ms + SKEW_MS:
            faults.append(f"{reading.node} voted for a block {header[TIME] - reading.limit_ms} ms too far ahead")
    return faults
