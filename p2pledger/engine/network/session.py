"""A peer's record of one session."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import Final

from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.engine.network.rate_limits import RequestPacer, TokenBucket
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.votes import Vote, VoteKind
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.responses.releases import NodeRelease

_MAX_KNOWN_BLOCKS: Final = 512


class RecentVotes:
    """The newest votes that a peer has sent of its own, unverified (``last_vote.py``).

    It keeps the last and the highest of each kind, because some votes are cast in advance and others are resent.
    """

    __slots__ = ("_highest", "_last")

    def __init__(self) -> None:
        self._last: dict[VoteKind, Vote] = {}
        self._highest: dict[VoteKind, Vote] = {}

    def add(self, vote: Vote) -> None:
        self._last[vote.kind] = vote
        if (highest := self._highest.get(vote.kind)) is None or vote.view > highest.view:
            self._highest[vote.kind] = vote

    def __iter__(self) -> Iterator[Vote]:
        return chain(self._last.values(), self._highest.values())


@dataclass(slots=True)
class PeerSession:
    """A session with a node or client.

    ``final_height``, ``head_height`` and ``head`` are a node's unverified claims.
    """

    number: int
    identity: Identity
    final_height: int = 0
    head_height: int = 0
    head: bytes = ZERO_HASH
    has_spoken: bool = False
    """Whether the other end has reported its position yet."""
    allowance: TokenBucket = field(default_factory=TokenBucket)
    _known: BoundedMap[bytes, None] = field(default_factory=lambda: BoundedMap(limit=_MAX_KNOWN_BLOCKS))
    first_height: int = 1
    """The height of the oldest block that the other end reports keeping."""
    questions: set[int] = field(default_factory=set)
    """The request numbers of queries that the other end has not answered yet."""
    is_near: bool = False
    """Whether the other end has answered a ping quickly (``routes.py``)."""
    pings_left: int = 0
    probe_due_ms: int = 0
    """When to repeat an unanswered probe (``freshness.py``)."""
    last_vote: Vote | None = None
    """The last of ``recent_votes``."""
    release: NodeRelease | None = None
    """The release that the other end runs (``peer_reports.py``)."""
    release_asked_ms: int = 0
    clock_offsets_ms: tuple[int, int] | None = None
    """The lower and upper bounds of the other end's Unix time minus this node's steady clock."""
    is_dialled: bool = False
    """Whether this node opened the connection."""
    sender: bytes = b""
    """The member that the session submits for, from its first submission on (``node/fairness.py``)."""
    pacer: RequestPacer = field(default_factory=RequestPacer)
    release_asked_height: int = 0
    lagging_until_ms: int = 0
    """Until then the peer counts as catching up, since it needs some turns to regain its rating."""
    last_report: tuple[int, int] | None = None
    """The round trip in milliseconds and the lag in blocks, at the last answer to ``release``."""
    distance_ms: int | None = None
    """The round trip of the line itself, without the other end's delays (``routes.py``)."""
    recheck_sent_ms: int | None = None
    rechecks_ms: tuple[int, ...] = ()
    """The last round trips that were measured because the other end is a slow leader."""
    guest: bytes = b""
    """The party of a guest (``admission.py``); empty for members and nodes."""
    quorum_distance_ms: int = 0
    """The other end's round trip to its nearest quorum, as it reports it; 0 if that is near or unknown."""
    sent_quorum_distance_ms: int = 0
    key: bytes = field(init=False)
    is_client: bool = field(init=False)
    recent_votes: RecentVotes = field(default_factory=RecentVotes)

    def note_vote(self, vote: Vote) -> None:
        """Remember a vote that the other end has sent of its own."""
        self.last_vote = vote
        self.recent_votes.add(vote)

    def __post_init__(self) -> None:
        self.key, self.is_client = self.identity.node_key, self.identity.role == CLIENT

    def mark_known(self, block_id: bytes) -> bool:
        """Record that the other end has this block. Return False if that was already known."""
        if block_id in self._known:
            return False
        self._known.put(block_id, None)
        return True
