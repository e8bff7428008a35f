"""Decides from a rival chain's headers whether a node must stop, under proof of stake.

Coin-age cannot decide it: one large or long-idle stake can outweigh a majority. So stakes are counted instead. An
honest producer builds only on its own head, so its seal on a header far enough above the fork says that a conflicting
block is final for it. Such a stake *supports* the rival, unless it has built that far on our chain in a later slot.

The node stops if the supporters hold a third of all stake, and more than our own side. Ties go to the chain whose first
block has the smaller identifier. Each side counts at most the other's producers as supporters, so only one side stops.
That needs each identifier to keep its amount, which the ledger enforces from rules version 5 on.

A stake that has built on neither chain may be offline, or may be ours and not have won yet. It counts as ours, until
our side has had no new producer for so long that it cannot have a majority. Blocks that lost the fork choice show
producers too: a large stake can displace those of all small ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.consensus.eligibility import PosEligibility, Stake
from p2pledger.engine.consensus.rule import PastBlock
from p2pledger.primitives.chain.blocks import Header

_FALSE_STOP_CHANCE: Final = 2.0**-30


@dataclass(frozen=True, slots=True)
class PosBlockSummary:
    """Data kept for a final block: the parameters of later draws, and the producer's stake row before the block."""

    base_target: int
    modifier: bytes
    coin_age_cap: int
    stake_id: bytes
    stake: Stake | None


def has_more_stake(
    tree: Sequence[Header],
    past: Sequence[PastBlock],
    standing: PosEligibility,
    finality_depth: int,
    stale: Iterable[PastBlock] = (),
) -> bool:
    """Return whether a rival tree has provably more stake than our side.

    ``past`` is our chain from the fork on. ``stale`` has the valid blocks beside it, and may repeat its own.
    """
    fork, own_chain = past[0].ref, past[1:]
    undecided_height = fork.height + 1 + finality_depth
    last_slots = {block.ref.proof: block.ref.view for block in own_chain if block.ref.height > undecided_height}
    signed = {
        (header.proof, header.proposer)
        for header in tree
        if header.height > undecided_height and header.view > last_slots.get(header.proof, -1)
    }
    supporters = {
        name: row.amount
        for name, key in signed
        if (row := standing.stake(name)) and row.key == key
        if row.since_height <= undecided_height or name in last_slots
    }
    total = standing.total_stake() if supporters else None
    support = sum(supporters.values())
    if total is None or 3 * support < total or not own_chain:
        return False

    producers: dict[bytes, int] = {}
    first_slots: dict[bytes, int] = {}
    for block in (*own_chain, *(each for each in stale if each.ref.height > fork.height)):
        if (name := block.ref.proof) not in supporters:
            noted = block.note.stake if isinstance(block.note, PosBlockSummary) else None
            producers[name] = max(producers.get(name, 0), noted.amount if noted else 0)
            first_slots[name] = min(first_slots.get(name, block.ref.view), block.ref.view)
    for name, noted_amount in producers.items():
        amount = row.amount if (row := standing.stake(name)) else 0
        if not amount and not noted_amount:
            return False  # Withdrawn, and its amount forgotten in a restart. The other side may still count it for us.
        producers[name] = max(amount, noted_amount)
        total += producers[name] - amount
    newest_slot = max(first_slots.values(), default=0)
    quiet_blocks = sum(block.ref.view > newest_slot and block.ref.proof in producers for block in own_chain)

    # If our side had a majority, the known producers would win each block with a chance of at most this share.
    known = sum(producers.values())
    is_complete = 2 * known < total and (2 * known / total) ** quiet_blocks < _FALSE_STOP_CHANCE
    own = known if is_complete else total - support
    return (support, own_chain[0].ref.id) > (own, tree[0].id)
