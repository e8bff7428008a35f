"""Catching up: which peer to ask for the next piece of the chain of final blocks.

There is one outstanding request at a time. In the chain family, the next one waits for the execution of the answer. Any
peer that claims a greater final height may be asked. Claims are unverified, so:

* Under simplex a piece carries its proof. A peer that does not answer within two seconds, or sends a short piece, is
  passed over until all others have failed too.
* In the chain family nothing proves a height but the blocks themselves, each of which is validated as if it had been
  announced. If a peer does not advance the node within two seconds, its claim is ignored until it makes a new one. A
  peer that was only silent, as when the node has used up its allowance, renews its claim by announcing a block far
  ahead, or after half a minute, since an idle network announces none. A piece may overlap what is known: the next one
  then begins after it.

The node stays with a peer only while its pieces are long, and each is executed within two seconds. One that sends a
block now and then would otherwise keep the node behind for as long as it likes, and under pow and pos a minority's
chain could then stop the node. A piece's execution continues after the node has moved to another peer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.validators import Validators, max_faulty_weight
from p2pledger.primitives.errors import PeerFault

MAX_SYNC_BLOCKS: Final = 256
"""The maximum number of blocks in one answer to a sync request."""
PIECE_BYTES: Final = 768 * 1024
"""The maximum bytes of blocks in one answer to a sync request, so that it fits a message."""
FAR_BEHIND_BLOCKS: Final = 64
"""The lag in blocks beyond which the chain is synced upwards in pieces, rather than fetched from the tip down."""
_TIMEOUT_MS: Final = 2_000
"""The time within which an answer must arrive, or advance the node."""
_RETRY_MS: Final = 30_000
"""The longest time for which a silent peer's claimed height is ignored."""


def credible_height(validators: Validators, sessions: Mapping[bytes, PeerSession], *, is_relaying: bool) -> int:
    """Return the greatest final height that more than f of the validators, by weight, claim to have reached.

    Without sessions to all validators (``is_relaying``), only the neighbours count. Their claims must be proved anyway.
    """
    claims = sorted(((other.final_height, key) for key, other in sessions.items()), reverse=True)
    seats = [
        (height, validators.members[signer].weight)
        for height, key in claims
        if (signer := validators.signer_index(key)) is not None
    ]
    heard = sum(each for _, each in seats) if is_relaying else validators.total_weight
    weight = 0
    for height, each in seats:
        weight += each
        if weight > max_faulty_weight(heard):
            return height
    return 0


def require_linked(blocks: list[Block]) -> None:
    """Raise PeerFault ``bad_chain`` if the list is empty, or a block is not the parent of the next."""
    if not blocks or any(later.header.parent != earlier.id for earlier, later in pairwise(blocks)):
        raise PeerFault("the blocks of a chain segment do not form a chain", code="bad_chain")


@dataclass(slots=True)
class Sync:
    """The state of the one outstanding sync request. ``is_proved``: pieces carry certificates (Simplex)."""

    is_proved: bool
    due_ms: int = 0
    _peer: bytes | None = None
    _tried: set[bytes] = field(default_factory=set)
    _from_height: int | None = None
    """The first height of the next piece; None to start above the node's final block. Chain family only."""
    _awaited: bytes | None = None
    """The id of the last block of a received piece, until that block is executed. Chain family only."""
    _own_height: int = 0
    _brought_news: bool = False
    """Whether the last piece was long enough to ask its sender again. Chain family only."""
    _connects: bool = True
    """Whether the last piece extends a known block.

    If not, it may belong to a rival chain, so its sender gets no credit when this node's chain grows.
    """
    _asked_height: int = 0
    _silent: dict[bytes, int] = field(default_factory=dict)
    """The heights that peers had claimed before they failed to send a piece or its batches. (Chain family.)"""
    retry_ms: int | None = None
    """When the silent peers are believed again. (Chain family.)"""

    @property
    def is_waiting(self) -> bool:
        return self._peer is not None

    def is_waiting_for(self, key: bytes) -> bool:
        return self._peer == key

    def on_disconnect(self, key: bytes) -> None:
        """Forget a peer whose session has ended, and expire any request to it."""
        self._silent.pop(key, None)
        if self._peer == key:
            self.due_ms = 0

    def restore_claimed_height(self, session: PeerSession) -> None:
        """Restore the claim of a peer that was silent."""
        session.final_height = max(session.final_height, self._silent.pop(session.key, 0))

    def is_long_enough(self, piece: Iterable[tuple[Block, bytes]]) -> bool:
        """Return whether a piece covers enough of the requested range. Its items are blocks with their encodings."""
        sizes = [len(data) for block, data in piece if block.height >= self._asked_height]
        return len(sizes) >= FAR_BEHIND_BLOCKS or 2 * sum(sizes) >= PIECE_BYTES

    def on_piece(
        self,
        key: bytes,
        last_block: bytes,
        last_height: int,
        now_ms: int,
        *,
        is_news: bool = True,
        connects: bool = True,
    ) -> bool:
        """Record a received piece of the chain, or return False if it was not requested.

        ``is_news`` means that the piece was long enough for its sender to be asked again.
        """
        if self._peer != key or self._awaited is not None:
            return False
        if self.is_proved:
            self._peer = None
            if is_news:
                self._tried.discard(key)
        else:
            self._awaited, self._from_height, self._brought_news = last_block, last_height + 1, is_news
            self.due_ms, self._connects = now_ms + _TIMEOUT_MS, connects
        return True

    @property
    def is_idle(self) -> bool:
        """Whether ``next_request`` has nothing to do unless a peer is ahead."""
        return (self._peer, self._awaited, self._from_height, self.retry_ms) == (None,) * 4 and not self._tried

    def next_request(
        self,
        sessions: Mapping[bytes, PeerSession],
        own_height: int,
        final_height: int,
        now_ms: int,
        is_executed: Callable[[bytes], bool],
    ) -> tuple[PeerSession, int] | None:
        """Return the peer to ask now and the first height, or None.

        In the chain family, ``own_height`` is that of the executed head.
        """
        if self.retry_ms is not None and now_ms >= self.retry_ms:
            self.retry_ms = None
            for session in sessions.values():
                self.restore_claimed_height(session)
        ahead = sorted(
            key for key, other in sessions.items() if other.first_height <= own_height + 1 <= other.final_height
        )
        if not ahead:
            self._stop()
            return None
        if self._peer is not None and not self._is_request_finished(sessions, own_height, now_ms, is_executed):
            return None
        candidates = [key for key in ahead if key not in self._tried and sessions[key].final_height > own_height]
        if not candidates:
            self._tried.clear()
            candidates = [key for key in ahead if sessions[key].final_height > own_height]
            if not candidates:
                self._stop()
                return None
        key = self._peer
        if key is None or key not in (ahead if self._brought_news else candidates):
            self._peer = key = candidates[0]
            self._from_height = None
        self._tried.add(key)
        self.due_ms, self._own_height = now_ms + _TIMEOUT_MS, own_height
        self._asked_height = self._from_height or final_height + 1
        return sessions[key], self._asked_height

    def _is_request_finished(
        self,
        sessions: Mapping[bytes, PeerSession],
        own_height: int,
        now_ms: int,
        is_executed: Callable[[bytes], bool],
    ) -> bool:
        """Return whether the outstanding request is complete or abandoned."""
        if self._awaited is not None and is_executed(self._awaited):
            self._awaited = None
            return True
        if now_ms < self.due_ms:
            return False
        has_helped = self._awaited is not None and self._connects and own_height > self._own_height
        if not self.is_proved and not has_helped and self._peer is not None and self._peer in sessions:
            if self._awaited is None or self._connects:
                self._silent[self._peer] = sessions[self._peer].final_height
                self.retry_ms = self.retry_ms or now_ms + _RETRY_MS
            sessions[self._peer].final_height = 0
        self._peer = self._awaited = self._from_height = None
        return True

    def _stop(self) -> None:
        self._peer = self._awaited = self._from_height = None
        self._tried.clear()
