"""The movements of a block in one list, from the lists that the index keeps by account."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import NamedTuple

from p2pledger.primitives.codec import Value
from p2pledger.primitives.responses.history import ENTRY_KINDS, MovementEntry


class Moved(NamedTuple):
    """A stored ``MovementEntry``, preceded by its transaction's number (from 1) and its kind."""

    number: int
    kind: int
    asset: bytes
    amount: int
    source: bytes
    source_bucket: int
    source_reference: bytes
    target: bytes
    target_bucket: int
    target_reference: bytes
    cause: str
    operation: int


def merged(entries: Iterable[tuple[bytes, Sequence[Value]]]) -> list[Moved]:
    """Return each movement once, by transaction. Each account keeps its order, so no running balance is negative.

    A movement is in the lists of both accounts. It is taken when it reaches the front of both.
    """
    kind = ENTRY_KINDS.index(MovementEntry)
    queues = {account: deque([Moved(*each) for each in found if each[1] == kind]) for account, found in entries}
    waiting, done = deque(queues), []
    while waiting:
        account = waiting.popleft()
        queue = queues[account]
        while queue:
            moved = queue[0]
            other = moved.target if moved.source == account else moved.source
            if other != account and other in queues:
                if not queues[other] or queues[other][0] != moved:
                    break
                queues[other].popleft()
                waiting.append(other)
            done.append(queue.popleft())
    assert not any(queues.values()), "the index is broken: the two sides of a movement differ"
    return sorted(done, key=itemgetter(0))
