"""Answers the query ``read_index`` once this node has every block that was final anywhere when the query arrived.

This is the read index of Raft (Ongaro 2014, section 6.4), without a leader. Like ``freshness.py``, it probes the
validators for their *claims*: the greatest height that each may have helped to finalise. But it uses no earlier
confirmation, no clock and no neighbour's report.

A *round* has a sequence number, and serves the reads that arrived before it began. Later reads share the next round.
Its probe is the query ``height_claim``, whose request number carries the sequence number. The round succeeds when a
quorum of the validators of block F + 1 has claimed at most F, this node's final height. Timers only repeat probes and
end the wait.

**Why no block above F was final when a read arrived.** Suppose that block F + 1 was.

1. A quorum of its epoch had then voted to finalise it, or a descendant in that epoch.
2. That quorum and the round's share over a third of the weight. So they share an honest validator, whatever the
   Byzantine ones claim. A claim that is too high is merely not counted.
3. That validator answered a probe sent after the read arrived, and therefore after its vote. So it claimed at least
   F + 1, or nothing (``Simplex.finality_bound``). But the round counted a claim of at most F.

Clients see only final blocks, and a final block's ancestors are final. So no client can have seen a block above F.

**Epochs.** The argument needs only the validators of block F + 1, which the state at F fixes. A node that is epochs
behind gets no quorum from former validators, since the honest ones claim more than F. If F reaches the end of an epoch
during a round, the claims are weighed again by the next set, whose new members are probed.

The probe is not the message ``Probe``, since a ``Confirmation`` has no sequence number.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.reads import WAIT_MS
from p2pledger.engine.network.request_numbers import REQUEST_NUMBERS
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.freshness import NOT_LINEARIZABLE

CLAIM_QUERY: Final = "height_claim"
MAX_WAITING: Final = 8_192
_REQUESTS: Final = REQUEST_NUMBERS[CLAIM_QUERY]
_RESEND_MS: Final = 500
"""How long a peer that owes an answer gets no further probe."""
_REFRESH_MS: Final = 50
"""When a claim above the final height is requested again. It may fall, since a notarised block can be abandoned."""


@dataclass(frozen=True, slots=True)
class _Read:
    session: PeerSession
    request: int
    sequence: int
    """The round that serves it: the first to begin after its arrival."""
    until_ms: int


class ReadIndex(PeerProtocol):
    """The waiting linearizable reads of one node. ``reply`` sends an answer."""

    due_ms: int | None = None

    def __init__(self, host: Host, reply: Callable[[PeerSession, Answer | MarkedAnswer], None]) -> None:
        self._host, self._node, self._reply = host, host.node, reply
        self._own_key = host.node.keypair.public_key
        self._reads: deque[_Read] = deque()
        self._sequence = 0
        self._claims: dict[bytes, int] = {}
        """Each node's lowest claim in this round."""
        self._probe_due_ms: dict[bytes, int] = {}

    def on_query(self, session: PeerSession, query: Query) -> None:
        if query.arguments:
            self._reply(session, Answer(query.request, "bad_arguments", ("this query has no arguments",)))
        elif len(self._reads) >= MAX_WAITING:
            self._reply(session, Answer(query.request, "busy", ("too many linearizable reads are waiting",)))
        else:
            self._reads.append(_Read(session, query.request, self._sequence + 1, self._host.now_ms + WAIT_MS))
            self.is_idle = False
            self._host.is_dirty = True

    def answer_probe(self, query: Query) -> Answer:
        return Answer(query.request, "", (self._node.final_height, self._own_claim()))

    def try_handle_answer(self, session: PeerSession, answer: Answer) -> bool:
        """Record a peer's claim, or return False for any other answer. Raises PeerFault if it is invalid."""
        if answer.request not in _REQUESTS:
            return False
        key, sequence = session.key, _REQUESTS.index(answer.request)
        if sequence > self._sequence:
            raise PeerFault("the peer answered a probe that this node never sent", code="unasked")
        match answer.code, answer.result:
            case "", (int(final_height), int(claim)):
                session.final_height = max(session.final_height, final_height)
                self._probe_due_ms.pop(key, None)
                if sequence == self._sequence:
                    self._record_claim(key, claim)
                    self._probe_due_ms[key] = self._host.now_ms + _REFRESH_MS
            case "", _:
                raise PeerFault("the peer's claim is not a pair of heights", code="malformed")
        return True

    def on_connect(self, session: PeerSession) -> None:
        self.on_disconnect(session)  # The session may replace another.

    def on_disconnect(self, session: PeerSession) -> None:
        self._probe_due_ms.pop(session.key, None)

    def poll(self) -> None:
        """Answer the reads that are confirmed, impossible or expired, and probe for the others."""
        self.due_ms, reads = None, self._reads
        self.is_idle = not reads
        if reads and (refusal := self._refusal()):
            while reads:
                read = reads.popleft()
                self._reply(read.session, Answer(read.request, NOT_LINEARIZABLE, (refusal,)))
        while reads:
            if reads[0].sequence > self._sequence:
                self._begin_round()
            self._record_claim(self._own_key, self._own_claim())
            height, stale = self._node.final_height, self._stale_reason()
            while reads and reads[0].sequence == self._sequence:
                if stale and self._host.now_ms < reads[0].until_ms:
                    self.due_ms = min([reads[0].until_ms, *self._probe()])
                    return
                read = reads.popleft()
                result = height, self._node.accepts_submissions
                self._reply(read.session, MarkedAnswer(read.request, "", result, height, stale, 0))

    def _begin_round(self) -> None:
        self._sequence += 1
        for key in self._claims:
            self._probe_due_ms.pop(key, None)
        self._claims = {}

    def _probe(self) -> list[int]:
        """Probe the validators that have not confirmed this round, if due. Return the times of their next probes."""
        host, times_ms = self._host, []
        for seat in self._node.validators.members:
            key = seat.key
            if key in host.nodes and self._claims.get(key, U64_MAX) > self._node.final_height:
                if host.now_ms >= self._probe_due_ms.get(key, 0):
                    self._probe_due_ms[key] = host.now_ms + _RESEND_MS
                    host.send(host.nodes[key], Query(_REQUESTS[self._sequence], CLAIM_QUERY, ()))
                times_ms.append(self._probe_due_ms[key])
        return times_ms

    def _own_claim(self) -> int:
        bound = self._node.simplex.finality_bound if self._host.genesis.engine == "simplex" else None
        return U64_MAX if bound is None else max(bound, self._node.final_height)

    def _record_claim(self, key: bytes, claim: int) -> None:
        self._claims[key] = min(claim, self._claims.get(key, claim))

    def _is_quorum(self, keys: Container[bytes]) -> bool:
        validators = self._node.validators
        return sum(seat.weight for seat in validators.members if seat.key in keys) >= validators.quorum

    def _stale_reason(self) -> str:
        """Return why this round has not succeeded; empty if it has."""
        node = self._node
        if node.pending_restart is not None or node.validators.epoch != node.epochs.epoch_after(node.final_height):
            return "behind"  # These are not the validators of the next block.
        if node.final_height < node.trusted_height:
            return "behind"
        if self._is_quorum({key for key, claim in self._claims.items() if claim <= node.final_height}):
            return ""
        return "behind" if self._is_quorum(self._claims) else "cut_off"

    def _refusal(self) -> str:
        """Return why no round can succeed at this node; empty if one can."""
        host = self._host
        if host.genesis.engine != "simplex":
            return f"the engine is {host.genesis.engine}, and only simplex finalises blocks by a quorum's votes"
        if host.is_relaying and not self._is_quorum({self._own_key, *host.nodes}):
            return "the network relays messages, and this node's neighbours are not a quorum"
        return ""
