"""The tree of blocks above the last final one. The final chain below it is in the archive.

An entry is first *known*: its bytes have arrived. It is *accepted* once a notarisation or finalisation names it, or, in
the chain family, once its producer, proof and content are validated. It then becomes *executed*, and at last *final*.
The root of the tree is the newest block that is final and executed. Losing branches are dropped with their state
versions.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.primitives.chain.blocks import Block

_MAX_KNOWN_BLOCKS: Final = 4_096
"""The most blocks in memory. Only a node that catches up reaches it, and it drops unaccepted blocks first."""


@dataclass(slots=True)
class Entry:
    """A block above the last final one, and what is known of it."""

    block: Block
    accepted: bool = False
    final: bool = False
    executing: bool = False
    outcome: Outcome | None = None
    due_height: int = -1
    """The height of the newest block that ran scheduled tasks, among this block and its ancestors.

    It is -1 if none has done so above the block from which the node started.
    """
    seen_ms: int = 0
    executed_ms: int = 0
    """When this node finished executing the block. ``seen_ms`` is when it first saw the block."""
    id: bytes = field(init=False)
    """The block's identifier, cached because tree walks read it at every step."""
    digests: frozenset[bytes] = field(init=False)

    def __post_init__(self) -> None:
        self.id = self.block.id
        self.digests = frozenset(self.block.digests)
        if self.outcome is not None and self.outcome.due.has_changed_state:
            self.due_height = self.block.height

    @property
    def changes_state(self) -> bool:
        """Whether the block changes the state, so that a further block is needed to carry its roots."""
        return bool(self.digests) or self.due_height == self.block.height


class Chain:
    """A tree of entries by id.

    ``root`` is final and executed. Every other entry descends from it or waits for its parent.
    """

    def __init__(self, root: Block, outcome: Outcome) -> None:
        self.root = Entry(root, accepted=True, final=True, outcome=outcome)
        self._entries: dict[bytes, Entry] = {root.id: self.root}
        self._children: dict[bytes, list[Entry]] = {}
        self._by_digest: dict[bytes, dict[bytes, Entry]] = {}
        """The entries above the root that order each batch, by id."""
        self._highest_final = self.root
        self._change_count = 0
        self._ordered_cache: tuple[bytes, int, set[bytes]] | None = None
        """The cached result of ``ordered_digests``, with its entry and the tree's change count."""

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, block_id: bytes) -> Entry | None:
        return self._entries.get(block_id)

    def add(self, block: Block) -> Entry | None:
        """Add a block if it is new, and return its entry.

        Return None for an unknown block at or below the root's height.
        """
        entry = self._entries.get(block.id)
        if entry is None and block.height > self.root.block.height:
            if len(self._entries) >= _MAX_KNOWN_BLOCKS:
                self._evict_unaccepted_block()
            self._change_count += 1
            entry = self._entries[block.id] = Entry(block)
            self._children.setdefault(block.header.parent, []).append(entry)
            for digest in entry.digests:
                self._by_digest.setdefault(digest, {})[entry.id] = entry
        return entry

    def parent(self, entry: Entry) -> Entry | None:
        return self._entries.get(entry.block.header.parent)

    def children(self, entry: Entry) -> Sequence[Entry]:
        return self._children.get(entry.id, ())

    def ancestry(self, entry: Entry) -> Iterator[Entry]:
        """Yield the entry and its ancestors above the root, stopping early at an unknown ancestor."""
        current: Entry | None = entry
        while current is not None and current is not self.root:
            yield current
            current = self._entries.get(current.block.header.parent)

    def finals_above(self, entry: Entry) -> Iterator[Entry]:
        """Yield an entry's final descendants, executed or not, oldest first."""
        while child := next((each for each in self.children(entry) if each.final), None):
            yield (entry := child)

    def highest_final(self) -> Entry:
        """Return the newest final entry that is linked to the root. It may still wait for its execution."""
        while True:
            for child in self._children.get(self._highest_final.id, ()):
                if child.final:
                    self._highest_final = child
                    break
            else:
                return self._highest_final

    def has_ordered_batch(self, entry: Entry, digest: bytes) -> bool:
        """Return whether the entry's block, or an ancestor above the root, includes this batch."""
        return any(digest in ancestor.digests for ancestor in self.ancestry(entry))

    def ordered_digests(self, entry: Entry) -> set[bytes]:
        """Return the digests of the batches in the entry and its ancestors above the root. Do not modify the set."""
        if (
            self._ordered_cache is None
            or self._ordered_cache[0] != entry.id
            or self._ordered_cache[1] != self._change_count
        ):
            digests: set[bytes] = set()
            for ancestor in self.ancestry(entry):
                digests |= ancestor.digests
            self._ordered_cache = (entry.id, self._change_count, digests)
        return self._ordered_cache[2]

    def reorganisation_path(self, old: Entry, new: Entry) -> tuple[list[Entry], list[Entry]]:
        """Return the blocks that a move between two entries leaves, newest first, and joins, oldest first."""
        if new.block.header.parent == old.id and new is not self.root:
            return [], [new]
        joined = list(self.ancestry(new))
        on_new = {entry.id for entry in joined}
        left = []
        for entry in self.ancestry(old):
            if entry.id in on_new:
                break
            left.append(entry)
        common = left[-1].block.header.parent if left else old.id
        kept = next((at for at, entry in enumerate(joined) if entry.id == common), len(joined))
        return left, joined[:kept][::-1]

    def references_batch(self, digest: bytes) -> bool:
        """Return whether any block above the root, on any branch, orders this batch."""
        return digest in self._by_digest

    def needs_batch(self, digest: bytes) -> bool:
        """Return whether an accepted block above the root includes this batch."""
        return digest in self._by_digest and any(entry.accepted for entry in self._entries_with(digest))

    def executed_digests(self, digests: frozenset[bytes]) -> set[bytes]:
        """Return the given digests that a block above the root has executed, or is executing."""
        return {
            digest
            for digest in self._by_digest.keys() & digests
            for entry in self._entries_with(digest)
            if entry.executing or entry.outcome is not None
        }

    def _entries_with(self, digest: bytes) -> Iterable[Entry]:
        return self._by_digest.get(digest, {}).values()

    def _unindex(self, entry: Entry) -> None:
        for digest in entry.digests:
            del self._by_digest[digest][entry.id]
            if not self._by_digest[digest]:
                del self._by_digest[digest]

    def record_outcome(self, entry: Entry, outcome: Outcome) -> None:
        """Record the outcome of an entry whose parent is executed."""
        parent = self.parent(entry)
        entry.executing = False
        entry.outcome = outcome
        entry.due_height = (
            entry.block.height if outcome.due.has_changed_state else -1 if parent is None else parent.due_height
        )

    def executable_entries(self) -> list[Entry]:
        """Return the accepted entries that can be executed now, because their parents are executed."""
        waiting = []
        executed = [self.root]
        children = self._children
        while executed:
            for child in children.get(executed.pop().id, ()):
                if child.outcome is not None:
                    executed.append(child)
                elif child.accepted and not child.executing:
                    waiting.append(child)
        return waiting

    def next_final(self) -> Entry | None:
        """Return the root's child that is final and executed, or None."""
        for child in self._children.get(self.root.id, ()):
            if child.final and child.outcome is not None:
                return child
        return None

    def advance_root(self, entry: Entry) -> None:
        """Make a final, executed child of the root the new root; drop the branches that lost."""
        assert entry.final
        assert entry.outcome is not None
        assert entry.block.header.parent == self.root.id
        self._change_count += 1
        losers = [other for other in self._children.pop(self.root.id) if other is not entry]
        del self._entries[self.root.id]
        self.root = entry
        self._unindex(entry)
        while losers:
            loser = losers.pop()
            losers += self._children.pop(loser.id, [])
            del self._entries[loser.id]
            self._unindex(loser)
        height = entry.block.height
        if self._highest_final.block.height <= height:
            self._highest_final = entry
        for stranger in [other for other in self._entries.values() if other.block.header.height <= height]:
            if stranger is not entry:  # its parent never came
                self._drop(stranger)

    def discard_block(self, block_id: bytes) -> None:
        """Drop a block that the engine no longer holds. The caller must drop its descendants too."""
        entry = self._entries.get(block_id)
        if entry is not None and not entry.final:
            self._drop(entry)

    def _evict_unaccepted_block(self) -> None:
        for entry in self._entries.values():
            if not entry.accepted:
                self._drop(entry)
                return

    def _drop(self, entry: Entry) -> None:
        self._change_count += 1
        del self._entries[entry.id]
        self._unindex(entry)
        siblings = self._children[entry.block.header.parent]
        siblings.remove(entry)
        if not siblings:
            del self._children[entry.block.header.parent]
