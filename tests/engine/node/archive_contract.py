"""What a node relies on when it writes records down, said once for every disk that it may stand on.

The store keeps these promises with SQLite, the simulated disk with dictionaries. A simulated world proves as much about
a real node as the two are alike: so both pass ``check_archive``, and ``check_alike`` hands them the same records, drawn
by chance, and has them say the same.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import (
    SEAL_KIND,
    BatchRecord,
    DeletionRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    VoteRecord,
)
from tests.engine.storage.workload import (
    FINALISE,
    GENESIS,
    NODE,
    NOTARISE,
    NULLIFY,
    Chain,
    block_record,
    certificate,
    make_batch,
    make_block,
    vote,
)

__all__ = ["Keeper", "check_alike", "check_archive"]

NOBODY = bytes(32)


class Keeper(Protocol):
    """A disk, and the means to do to it what happens to disks."""

    archive: Archive

    def commit(self, records: Sequence[Record]) -> None:
        """Make a group durable. AssertionError where it breaks an invariant of the node."""
        ...

    def restart(self) -> Recovery:
        """End the process in good order, and begin another one on what is there."""
        ...

    def lose_votes(self) -> Recovery:
        """The same, after the record of the votes was lost."""
        ...

    def power_cuts(self, groups: int) -> Iterable[Recovery]:
        """What new disks remember that took so many groups of ``Chain``, when the power went during the last one."""
        ...


Make = Callable[[], Keeper]


def check_archive(make: Make) -> None:
    """AssertionError where a disk breaks a promise; ``make`` gives a new one that never held anything."""
    _check_a_new_one_is_empty(make())
    _check_what_is_committed_is_read(make())
    _check_recovery(make())
    _check_order(make())
    _check_the_newest_seal_is_kept(make())
    _check_again_changes_nothing(make())
    _check_forgetting(make())
    _check_receipts_may_be_computed_again(make())
    _check_votes_bind(make())
    _check_finals_are_one_chain(make)
    _check_without_votes_nobody_votes(make())
    _check_power_cuts(make)


def _check_a_new_one_is_empty(keeper: Keeper) -> None:
    archive = keeper.archive
    assert archive.batch(NOBODY) is archive.block(NOBODY) is None
    assert archive.final_block(1) is archive.finalisation(1) is archive.receipts(1) is None
    assert keeper.restart() == Recovery()


def _check_what_is_committed_is_read(keeper: Keeper) -> None:
    """Finalising a block finalises its ancestors, so not every height has a certificate of its own."""
    batch = make_batch(1, 500)
    first = make_block(1, 1, GENESIS, (batch.digest,))
    second = make_block(2, 3, first.id, ())
    waiting = make_block(3, 4, second.id, ())
    keeper.commit([batch, *map(block_record, (first, second, waiting)), certificate(FINALISE, 3, second.id)])
    keeper.commit([FinalRecord(1, first.id), ReceiptsRecord(1, first.id, b"\0\0\0\1"), FinalRecord(2, second.id)])
    for _ in range(2):
        archive = keeper.archive
        assert archive.batch(batch.digest) == batch.data
        assert [archive.block(block.id) for block in (first, waiting)] == [first.encode(), waiting.encode()]
        assert [archive.final_block(height) for height in (0, 1, 2, 3)] == [None, first.encode(), second.encode(), None]
        assert [archive.finalisation(height) for height in (1, 2, 3)] == [None, b"certificate 3 3 " + second.id, None]
        assert [archive.receipts(height) for height in (1, 2)] == [b"\0\0\0\1", None]
        keeper.restart()


def _check_recovery(keeper: Keeper) -> None:
    """Votes from the view of the newest final block on; open blocks and batches; the newest finalisation always."""
    ordered, waiting = make_batch(1, 10), make_batch(2, 10)
    first = make_block(1, 1, GENESIS, (ordered.digest,))
    second = make_block(2, 2, first.id, ())
    third = make_block(3, 3, second.id, ())
    keeper.commit(
        [
            ordered,
            waiting,
            *map(block_record, (first, second, third)),
            certificate(FINALISE, 1, first.id),
            certificate(NOTARISE, 1, first.id),
            certificate(NOTARISE, 3, third.id),
            *(vote(NOTARISE, number, block.id) for number, block in enumerate((first, second, third), 1)),
            FinalRecord(1, first.id),
            FinalRecord(2, second.id),
        ]
    )
    assert keeper.restart() == Recovery(
        votes=(vote(NOTARISE, 2, second.id).data, vote(NOTARISE, 3, third.id).data),
        certificates=(certificate(FINALISE, 1, first.id).data, certificate(NOTARISE, 3, third.id).data),
        blocks=(third.encode(),),
        batches=(waiting.data,),
        final_height=2,
        final_block=second.id,
    )


def _check_order(keeper: Keeper) -> None:
    """Batches as they came, blocks with parents first, votes and certificates by view: whatever order they came in."""
    batches = [make_batch(number, 10) for number in (5, 3, 4)]
    first = make_block(1, 2, GENESIS, ())
    second, rival = make_block(2, 5, first.id, ()), make_block(2, 3, first.id, ())
    keeper.commit([batches[0], block_record(second), vote(NULLIFY, 4, NOBODY), certificate(NOTARISE, 5, second.id)])
    keeper.commit([batches[1], block_record(rival), vote(NOTARISE, 4, NODE), certificate(NULLIFY, 4, NOBODY)])
    keeper.commit([batches[2], block_record(first), vote(NOTARISE, 2, first.id), certificate(NOTARISE, 2, first.id)])
    assert keeper.restart() == Recovery(
        votes=(vote(NOTARISE, 2, first.id).data, vote(NOTARISE, 4, NODE).data, vote(NULLIFY, 4, NOBODY).data),
        certificates=(
            certificate(NOTARISE, 2, first.id).data,
            certificate(NULLIFY, 4, NOBODY).data,
            certificate(NOTARISE, 5, second.id).data,
        ),
        blocks=(first.encode(), rival.encode(), second.encode()),
        batches=tuple(batch.data for batch in batches),
    )


def _check_the_newest_seal_is_kept(keeper: Keeper) -> None:
    """A producer's newest promise sums up all before it, and binds also where others have gone on since."""
    keeper.commit([vote(SEAL_KIND, 3, b"a" * 32), vote(SEAL_KIND, 5, b"b" * 32)])
    chain = Chain()
    for _ in range(4):
        keeper.commit(chain.group())
    newest = chain.blocks[-1]
    view = newest.header.view
    assert view > 5
    assert keeper.restart().votes == (
        vote(SEAL_KIND, 5, b"b" * 32).data,
        vote(NOTARISE, view, newest.id).data,
        vote(FINALISE, view, newest.id).data,
    )


def _check_again_changes_nothing(keeper: Keeper) -> None:
    batch = make_batch(1, 10)
    block = make_block(1, 1, GENESIS, (batch.digest,))
    group = [batch, block_record(block), vote(NOTARISE, 1, block.id), FinalRecord(1, block.id)]
    keeper.commit(group)
    once = keeper.restart()
    assert once.batches == once.blocks == ()
    keeper.commit(group)
    assert keeper.restart() == once


def _check_forgetting(keeper: Keeper) -> None:
    """Unordered batches go when they are named; blocks, notarisations and nullifications when they are too old."""
    ordered, waiting, dropped = make_batch(1, 10), make_batch(2, 10), make_batch(3, 10)
    final = make_block(1, 1, GENESIS, (ordered.digest,))
    old, young = make_block(2, 2, final.id, ()), make_block(2, 9, final.id, ())
    keeper.commit([ordered, waiting, dropped, *map(block_record, (final, old, young)), FinalRecord(1, final.id)])
    # The finalisation of view 3 is of a block that has not arrived; it is final nevertheless.
    kept = [certificate(FINALISE, 1, final.id), certificate(FINALISE, 3, NODE), certificate(NOTARISE, 9, young.id)]
    keeper.commit([*kept, certificate(NOTARISE, 1, final.id), certificate(NULLIFY, 2, NOBODY)])
    keeper.commit([DeletionRecord((dropped.digest, ordered.digest, NOBODY), 9)])
    recovery = keeper.restart()
    archive = keeper.archive
    assert [archive.batch(batch.digest) for batch in (ordered, waiting, dropped)] == [ordered.data, waiting.data, None]
    assert [archive.block(block.id) for block in (final, old, young)] == [final.encode(), None, young.encode()]
    assert (recovery.batches, recovery.blocks) == ((waiting.data,), (young.encode(),))
    assert recovery.certificates == tuple(record.data for record in kept)


def _check_receipts_may_be_computed_again(keeper: Keeper) -> None:
    keeper.commit([ReceiptsRecord(1, NODE, b"\0\0\0\0"), ReceiptsRecord(1, NODE, b"\0\1\0\0")])
    assert keeper.archive.receipts(1) == b"\0\1\0\0"
    keeper.commit([ReceiptsRecord(1, NODE, b"\0\2\0\0")])
    assert keeper.archive.receipts(1) == b"\0\2\0\0"


def _objects(keeper: Keeper, records: Sequence[Record]) -> bool:
    try:
        keeper.commit(records)
    except AssertionError:
        return True
    return False


def _check_votes_bind(keeper: Keeper) -> None:
    """A vote is never contradicted, not after a restart either."""
    keeper.commit([vote(NOTARISE, 5, NODE)])
    keeper.restart()
    assert not _objects(keeper, [vote(NOTARISE, 5, NODE), vote(NULLIFY, 5, NOBODY)])
    assert _objects(keeper, [vote(NOTARISE, 5, GENESIS)])
    assert _objects(keeper, [vote(NOTARISE, 6, NODE), vote(NOTARISE, 6, GENESIS)])


def _check_finals_are_one_chain(make: Make) -> None:
    first = make_block(1, 1, GENESIS, ())
    for what, height, block in (
        ("of a batch that is not there", 2, make_block(2, 2, first.id, (NODE,))),
        ("after a gap", 3, make_block(3, 3, first.id, ())),
        ("on another parent", 2, make_block(2, 2, GENESIS, ())),
        ("a second one at its height", 1, make_block(1, 2, GENESIS, ())),
        ("at another height than its own", 2, make_block(3, 3, first.id, ())),
        ("that is not there", 2, None),
    ):
        keeper = make()
        keeper.commit([block_record(first), FinalRecord(1, first.id)])
        records = [FinalRecord(height, NODE)] if block is None else [block_record(block), FinalRecord(height, block.id)]
        assert _objects(keeper, records), f"a final block {what}"


def _check_without_votes_nobody_votes(keeper: Keeper) -> None:
    keeper.commit([vote(NOTARISE, 1, NODE)])
    assert keeper.restart().may_vote
    lost = keeper.lose_votes()
    assert (lost.may_vote, lost.votes) == (False, ())
    assert not keeper.restart().may_vote


def _check_power_cuts(make: Make) -> None:
    """What was acknowledged is there. Of the running group nothing is, or the chain without the votes, or all."""
    groups = 4
    chain = Chain()
    keeper = make()
    for _ in range(groups - 1):
        keeper.commit(chain.group())
    lost = keeper.restart()
    last = chain.group()
    keeper.commit([record for record in last if not isinstance(record, VoteRecord)])
    without_votes = keeper.restart()
    keeper.commit(last)
    whole = keeper.restart()
    expected = [lost, without_votes, whole]
    found = [expected.index(recovery) for recovery in make().power_cuts(groups)]
    assert set(found) == {0, 1, 2}, "each of them is met"


def check_alike(one: Keeper, other: Keeper, seed: int, groups: int) -> None:
    """Hand both the same groups, drawn by chance, and have them say the same after each."""
    world = _World(random.Random(seed))
    for _ in range(groups):
        group = world.group()
        one.commit(group)
        other.commit(group)
        assert world.answers(one.archive) == world.answers(other.archive)
        if world.chance.randrange(4) == 0:
            assert one.restart() == other.restart()
    assert one.restart() == other.restart()
    assert len(world.finals) > groups // 4, "the chain has grown meanwhile"


class _World:
    """Groups in an order that no network would bring forth, but none that breaks an invariant."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.batches: dict[bytes, BatchRecord] = {}
        self.blocks: list[Block] = []
        self.finals: list[Block] = []
        self.votes: dict[tuple[int, int], VoteRecord] = {}

    def group(self) -> list[Record]:
        draw = (self._batch, self._block, self._certificate, self._vote, self._final, self._forget)
        drawn = self.chance.choices(draw, (4, 3, 4, 4, 2, 1), k=self.chance.randrange(1, 12))
        return [record for one in drawn for record in one()]

    def _batch(self) -> list[Record]:
        """A new one or, again, one that was there before."""
        batch = make_batch(self.chance.randrange(len(self.batches) + 2), 10)
        self.batches[batch.digest] = batch
        return [batch]

    def _new_block(self, parent: Block | None) -> Block:
        height, view, name = (0, 0, GENESIS) if parent is None else (parent.height, parent.header.view, parent.id)
        digests = self.chance.sample(sorted(self.batches), min(len(self.batches), self.chance.randrange(3)))
        self.blocks.append(make_block(height + 1, view + self.chance.randrange(1, 4), name, tuple(digests)))
        return self.blocks[-1]

    def _block(self) -> list[Record]:
        return [block_record(self._new_block(self.chance.choice([None, *self.blocks[-5:]])))]

    def _certificate(self) -> list[Record]:
        if not self.blocks or self.chance.randrange(3) == 0:
            return [certificate(NULLIFY, self.chance.randrange(1, 50), NOBODY)]
        block = self.chance.choice(self.blocks[-8:])
        return [certificate(self.chance.choice((NOTARISE, FINALISE)), block.header.view, block.id)]

    def _vote(self) -> list[Record]:
        """What was said once is said again, never anything else."""
        kind = self.chance.choice((NOTARISE, NULLIFY, FINALISE, SEAL_KIND))
        view = self.chance.randrange(1, 5) + (self.finals[-1].header.view if self.finals else 0)
        block = self.chance.choice(self.blocks).id if self.blocks and kind != NULLIFY else NOBODY
        return [self.votes.setdefault((view, kind), vote(kind, view, block))]

    def _final(self) -> list[Record]:
        """With all that it rests on, which may have been forgotten."""
        block = self._new_block(self.finals[-1] if self.finals else None)
        self.finals.append(block)
        batches = [self.batches[digest] for digest in block.digests]
        receipts = ReceiptsRecord(block.height, block.id, b"\0\0\0\0" * len(batches))
        return [*batches, block_record(block), FinalRecord(block.height, block.id), receipts]

    def _forget(self) -> list[Record]:
        digests = self.chance.sample(sorted(self.batches), len(self.batches) // 3)
        return [DeletionRecord(tuple(digests), self.finals[-1].header.view if self.finals else 0)]

    def answers(self, archive: Archive) -> list[bytes | None]:
        """Everything that can be asked."""
        heights = range(len(self.finals) + 2)
        return [
            *map(archive.batch, self.batches),
            *(archive.block(block.id) for block in self.blocks),
            *map(archive.final_block, heights),
            *map(archive.finalisation, heights),
            *map(archive.receipts, heights),
        ]
