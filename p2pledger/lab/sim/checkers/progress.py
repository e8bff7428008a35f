"""Progress: once the network is healed and all honest nodes run, every order gets an outcome and
every node catches up.
"""

from __future__ import annotations

from p2pledger.lab.sim.evidence import Evidence


def check_progress(evidence: Evidence) -> list[str]:
    faults = [
        f"transaction {transaction.hex()[:16]} of {client} never completed: {where}"
        for client, transaction, where in evidence.unsettled
    ]
    if len(set(evidence.heights.values())) > 1:
        standing = ", ".join(f"{node} {height}" for node, height in sorted(evidence.heights.items()))
        faults.append(f"honest nodes are at different heights: {standing}")
    return faults
