"""Blocks that cannot be validated yet, because an ancestor is missing or not executed: bounded by bytes, and per
sender.

Anybody can seal blocks that lead nowhere. So each sender has a share, and loses its highest block when it exceeds that.
The lowest blocks link up first, and a dropped block can be fetched again. When the total is exceeded, the sender with
the most bytes loses a block.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from p2pledger.primitives.chain.blocks import Block

_HEADER_BYTES: Final = 1_024
"""The approximate memory of a block, without its digests."""
_DIGEST_BYTES: Final = 80


@dataclass(frozen=True, slots=True)
class Orphan:
    block: Block
    sender: bytes

    @property
    def size_bytes(self) -> int:
        """An estimate of the memory that the orphan takes, in bytes."""
        return _HEADER_BYTES + len(self.block.header.proof) + _DIGEST_BYTES * len(self.block.digests)


class Orphans:
    """Blocks by id and by parent. At most ``total_bytes``, of which ``sender_bytes`` from one sender."""

    def __init__(self, total_bytes: int, sender_bytes: int) -> None:
        self._max_total_bytes = total_bytes
        self._max_sender_bytes = sender_bytes
        self._by_id: dict[bytes, Orphan] = {}
        self._by_parent: dict[bytes, dict[bytes, None]] = {}
        self._by_sender: dict[bytes, dict[bytes, None]] = {}
        self._bytes_by_sender: dict[bytes, int] = {}
        self.size_bytes = 0

    def __contains__(self, name: bytes) -> bool:
        return name in self._by_id

    def __len__(self) -> int:
        return len(self._by_id)

    def add(self, block: Block, sender: bytes) -> int:
        """Store a new orphan. Return the number of blocks evicted, which may include this one."""
        orphan = Orphan(block, sender)
        self._by_id[block.id] = orphan
        self._by_parent.setdefault(block.header.parent, {})[block.id] = None
        self._by_sender.setdefault(sender, {})[block.id] = None
        self._bytes_by_sender[sender] = self._bytes_by_sender.get(sender, 0) + orphan.size_bytes
        self.size_bytes += orphan.size_bytes
        dropped = 0
        while self._bytes_by_sender.get(sender, 0) > self._max_sender_bytes:
            self._drop_highest(sender)
            dropped += 1
        while self.size_bytes > self._max_total_bytes:
            self._drop_highest(max(self._bytes_by_sender, key=lambda other: (self._bytes_by_sender[other], other)))
            dropped += 1
        return dropped

    def get(self, name: bytes) -> Orphan | None:
        return self._by_id.get(name)

    def pop(self, name: bytes) -> Orphan:
        orphan = self._by_id.pop(name)
        for index, key in ((self._by_parent, orphan.block.header.parent), (self._by_sender, orphan.sender)):
            del index[key][name]
            if not index[key]:
                del index[key]
        self._bytes_by_sender[orphan.sender] -= orphan.size_bytes
        if not self._bytes_by_sender[orphan.sender]:
            del self._bytes_by_sender[orphan.sender]
        self.size_bytes -= orphan.size_bytes
        return orphan

    def children(self, parent: bytes) -> list[Orphan]:
        """Return the orphans whose parent is this block, in order of arrival."""
        return [self._by_id[name] for name in self._by_parent.get(parent, ())]

    def descendants(self, parent: bytes) -> Iterator[Orphan]:
        """Yield all orphans that wait for this block, directly or through others, the lowest first."""
        waiting = deque([parent])
        while waiting:
            for orphan in self.children(waiting.popleft()):
                yield orphan
                waiting.append(orphan.block.id)

    def parents(self) -> list[bytes]:
        """Return the ids of all orphans' parents. Some of these may be orphans too."""
        return list(self._by_parent)

    def drop_up_to(self, height: int) -> None:
        """Drop all blocks at or below a height."""
        for name in [name for name, orphan in self._by_id.items() if orphan.block.height <= height]:
            self.pop(name)

    def _drop_highest(self, sender: bytes) -> None:
        # Of equally high ones the newest: a dict keeps the order in which they came.
        self.pop(max(reversed(self._by_sender[sender]), key=lambda name: self._by_id[name].block.height))
