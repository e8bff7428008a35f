"""Storage: a restarting node finds everything that the store has acknowledged, and in the end no damage is left.

A node may lack votes only below its pruned views, or if it knows that it must not vote. It may lack final blocks only
below a whole snapshot, and only as far as its settings allow.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgpack

from p2pledger.lab.sim.evidence import Evidence, Restart, StoreAudit

VIEW = 2


def check_durability(evidence: Evidence) -> list[str]:
    return [f"{restart.node} has lost {what}" for restart in evidence.restarts for what in _lost(restart)]


def _lost(restart: Restart) -> Iterator[str]:
    found = restart.found
    first = min(found.finals, default=0)
    for height, block in restart.finals.items():
        if height >= first and found.finals.get(height) != block:
            yield f"its final block {height}"
    if restart.finals or not found.joined_height:  # State sync replaces the open blocks and batches.
        yield from (f"the open block {name.hex()[:16]}" for name in restart.blocks if name not in found.blocks)
        yield from (f"the open batch {name.hex()[:16]}" for name in restart.batches if name not in found.batches)
    if restart.may_vote:
        for vote in sorted(set(restart.votes) - set(found.votes)):
            if (view := msgpack.unpackb(vote)[VIEW]) >= found.floor_view:
                yield f"a vote of view {view}, and may still vote"


def check_stores(evidence: Evidence) -> list[str]:
    chain = {claim.height: claim.block for claim in evidence.finals}
    codes = {height: codes for _, height, codes in evidence.receipts}
    return [f"{audit.node}: {what}" for audit in evidence.audits for what in _wrong(audit, chain, codes, evidence)]


def _wrong(audit: StoreAudit, chain: dict[int, bytes], codes: dict[int, bytes], evidence: Evidence) -> Iterator[str]:
    found = audit.found
    first, last = min(found.finals, default=1), max(found.finals, default=0)
    if last < evidence.heights.get(audit.node, 0):
        yield f"its store ends at height {last}"
    for height in range(first, last + 1):
        block = chain.get(height, b"")
        if found.finals.get(height) != block or found.blocks.get(block, b"") != evidence.blocks.get(block):
            yield f"its block {height} is not the final block of that height"
            continue
        if found.receipts.get(height, b"") != codes.get(height, b""):
            yield f"its receipts of height {height} differ"
        if any(found.batches.get(name) != evidence.batches[name] for name in msgpack.unpackb(found.blocks[block])[1]):
            yield f"a batch of its block {height} differs"
    damaged = [height for height, is_whole in found.snapshots.items() if not is_whole]
    if [height for height in found.snapshots if height > found.anchor_height] == [last] and last not in damaged:
        # Only the next block can prove the snapshot that is to replace the anchor.
        damaged = [height for height in damaged if height != found.anchor_height]
    yield from (f"its snapshot {height} is damaged" for height in damaged)
    if first > 1 and not (first <= found.anchor_height < last and found.anchor_height in found.snapshots):
        yield f"it has no snapshot for the blocks below height {first}"
    if first > max(1, found.joined_height) and last - first + 1 < (audit.keep_blocks or last):
        yield f"it keeps only the blocks from {first} to {last}, with keep_blocks {audit.keep_blocks}"
    yield from (f"verify finds {finding}" for finding in audit.findings)
