"""Finality: a block that a node has finalised stays final there, even across crashes and restarts.

All blocks that an honest node ever finalised form one chain: one block per height, each the parent of the next.
"""

from __future__ import annotations

import msgpack

from p2pledger.lab.sim.evidence import Evidence

PARENT = 5


def check_finality(evidence: Evidence) -> list[str]:
    faults: list[str] = []
    chains: dict[str, dict[int, bytes]] = {}
    for claim in evidence.finals:
        chain = chains.setdefault(claim.node, {})
        first = chain.setdefault(claim.height, claim.block)
        if first != claim.block:
            faults.append(
                f"{claim.node} called {first.hex()[:16]} final at height {claim.height}, and later "
                f"{claim.block.hex()[:16]}"
            )
    for node, chain in sorted(chains.items()):
        for height in sorted(chain):
            data = evidence.blocks.get(chain[height])
            if data is None or height - 1 not in chain:
                continue
            if msgpack.unpackb(data, use_list=False)[0][PARENT] != chain[height - 1]:
                faults.append(f"{node}: the final block of height {height} does not extend the final block below it")
    return faults
