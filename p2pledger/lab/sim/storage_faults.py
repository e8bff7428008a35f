"""The further faults of a scenario on real storage, and the names under which a run counts what it has reached.

    power cut          at one of the next syncs of ``CUT_PATHS[amount]``
    restart            a clean stop
    full disk          no file can grow, or only no snapshot or checkpoint if ``amount`` is 1
    damaged row        a bit flips in up to three final blocks, or in their batches, receipts or certificates
    damaged snapshot   a bit flips in a snapshot; before a restart, also in the checkpoint
    damaged state      bits flip in the pages or the checkpoint of the state
    damaged page       bits flip anywhere in ``chain.db``, also in its structure
    damaged vote       a bit flips in ``votes.db``
    new chain          the operator moves ``chain.db`` away and keeps the votes
    lying disk         syncs are ignored until the power fails. The node counts as Byzantine
    clock jump         the clock is wrong by ``amount`` ms. Several machines have it one after another

A crash follows the damage of a vote, and other damage if ``amount`` is 1.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from typing import Final

CUT_PATHS: Final = ("", "votes.db-records", "chain.db", "votes.db-wal", "snapshots", "snapshots", "state")
LOSES_CHAIN: Final = ("new chain", "damaged page")
LOSES_VOTES: Final = ("damaged vote", "lying disk")
STORAGE_FAULTS: Final = (
    "power cut",
    "restart",
    "full disk",
    "damaged row",
    "damaged snapshot",
    "damaged state",
    *LOSES_CHAIN,
    *LOSES_VOTES,
    "clock jump",
)
_KINDS: Final = (*STORAGE_FAULTS, "power cut", "power cut", "damaged row", "damaged row")
_LENGTHS_US: Final = (100_000, 500_000, 2_000_000)
_JUMPS_MS: Final = (5_000, 3_600_000, 86_400_000, -5_000, -86_400_000)

USUAL: Final = (
    "recovery: scrubbed",
    "recovery: record log replayed",
    "recovery: start from checkpoint",
    "recovery: snapshot",
    "recovery: pruned",
)
"""The recovery paths and other cases that a campaign of ten seeds on real storage is expected to cover."""
EXPECTED: Final = (
    *USUAL,
    *(f"fault: {kind}" for kind in STORAGE_FAULTS),
    *(f"fault: {fate}" for fate in ("killed process", "lost write", "torn write")),
    *(f"fault: power cut in {path}" for path in ("votes.db-records", "chain.db-wal", "votes.db-wal", "snapshots")),
    "fault: power cut in chain.db-batches",
    "fault: power cut in state",
    "fault: power cut at start",
    "recovery: start from snapshot",
    "recovery: stop on damaged state",
    "recovery: checkpoint_failed",
    "recovery: interrupted write rolled back",
    "recovery: stop on full disk",
    "recovery: snapshot_failed",
    "recovery: snapshot_damaged",
    "recovery: state_synced",
    *(f"recovery: repaired {kind}" for kind in ("block", "snapshot", "start")),
    "recovery: chain.db rebuilt",
    "recovery: observer without votes",
)
"""The cases that a campaign of a few hundred seeds is expected to cover.

A recovery that is named after a log event is counted when a node logs that event.
"""


def draw_storage_faults(
    honest: Sequence[str], spare: int, healed_us: int, chance: random.Random
) -> Iterator[tuple[str, int, int, tuple[str, ...], int]]:
    """Draw storage faults, and yield the fields of each ``Fault``.

    At most ``spare`` of them destroy a validator's votes.
    """
    once: set[str] = set()
    for _ in range(3 + chance.randrange(8)):
        kind, places, amount = chance.choice(_KINDS), (chance.choice(honest),), chance.randrange(2)
        begin_us = chance.randrange(healed_us // 8, healed_us * 9 // 10)
        end_us = chance.randrange(begin_us + 1, min(healed_us, begin_us + chance.choice(_LENGTHS_US)))
        if kind in LOSES_VOTES:
            if not spare:
                continue
            spare -= 1
        elif kind in (*LOSES_CHAIN, "clock jump"):
            # A block that is not final may have only two honest copies. One clock alone must not be a quorum.
            if kind in once or len(honest) < 3:
                continue
            once.update(LOSES_CHAIN if kind in LOSES_CHAIN else [kind])
        if kind == "power cut":
            amount = chance.randrange(len(CUT_PATHS))
        if kind == "clock jump":
            count, amount = 1 + chance.randrange(len(honest)), chance.choice(_JUMPS_MS)
            turn_us = (healed_us - begin_us) // count
            for index, name in enumerate(chance.sample(honest, count)):
                from_us = begin_us + index * turn_us
                yield kind, from_us, from_us + 1 + chance.randrange(turn_us // 2), (name,), amount
        else:
            yield kind, begin_us, end_us, places, amount
