"""Chooses where a node sends its votes, and sends small batches through the leader (Simplex).

With collected votes a view takes O(n) messages. The price is two more message delays before a block is final. A node
therefore collects where processor time is scarcer than time on the wire:

    validators    it shares its core                 it has a core to itself
    up to 15      collected if all peers are near    all-to-all
    16 to 32      overlapping                        all-to-all if the nearest quorum is distant, else overlapping
    more          overlapping                        overlapping

Each node decides alone. A broadcast vote also reaches its collector, and every leader collects for the others, so a
mixture waits for no timer. Collected and overlapping views have different collectors of finalise votes, so only the
number of validators, which all nodes know, chooses between those two.

A small batch takes the same way as the votes. Its maker sends it to the next leader, who sends it to everybody just
before the proposal that names it. A batch that misses the proposal goes to the following leader. After eight leaders,
or half a view timeout in an idle network, the maker streams it to everybody. Large batches are always streamed, so that
they use the maker's uplink and not the leader's. Earlier small ones are then streamed first, to keep their order.

A peer's *distance* is its shortest round trip, which a slow disk or signer does not change. It excuses a leader's delay
(``simplex/leaders.py``), up to two fifths of the view timeout. It is no excuse where a quorum is much nearer, since a
skipped view costs only a round of that quorum's votes. A slow leader is pinged about once a second. If the answers take
equally long, its line has become longer; a busy node's answers vary.

Few validators that vote all-to-all over a distance propose early (``simplex/__init__.py``). They also report their
distances from a quorum to each other, so that one that is much worse placed than a quorum of others passes its turns.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import inf
from typing import Final

from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.consensus.simplex.leaders import quorum_time_ms
from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.effects import Log
from p2pledger.engine.node.voting import MANY_VALIDATORS
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import (
    MAX_SMALL_PAYLOAD_BYTES,
    BatchForLeader,
    BatchMessage,
    Ping,
    Pong,
    QuorumDistance,
)
from p2pledger.primitives.chain.votes import Certificate, Vote

NEAR_ROUND_TRIP_MS: Final = 5
"""The longest round trip to a peer that is near."""
MAX_ALL_TO_ALL_VALIDATORS: Final = 32
_DISTANT_MS_PER_VALIDATOR: Final = 1
"""The round trip to a quorum from which views are so long that all-to-all votes leave most of a core free."""
_OUTLIER_FACTOR: Final = 4
_MIN_OUTLIER_MS: Final = 50
"""A leader's distance is no excuse if it exceeds this, and ``_OUTLIER_FACTOR`` times that of the nearest quorum."""
_PASS_FACTOR: Final = 1.5
_MIN_PASS_GAIN_MS: Final = 20
"""A leader passes if its quorum distance exceeds that of a quorum of others by this, and by ``_PASS_FACTOR``."""
_LOG_PASSES_MS: Final = 10_000
"""The shortest time between two log lines about passing, since a peer's reports can change the choice at will."""
_MAX_PINGS: Final = 8
"""The most pings in one distance measurement. A busy peer answers late, so one quick answer proves it near."""
_PROBE_INTERVAL_VIEWS: Final = 64
"""The number of views after which the distance to a peer that seemed far is measured again."""
_RECHECKS: Final = 6
"""The number of round trips that must agree within an eighth to raise a distance."""
_RECHECK_MS: Final = 700
_MAX_LEADERS: Final = 8
_MAX_FORWARDED_BYTES: Final = 4 * 1_048_576
"""The bytes of batches that a leader forwards for one block, if every validator sends it the maximum allowed."""
_MIN_ALLOWANCE_BYTES: Final = 1_024
_MAX_TO_FORWARD: Final = 4_096
_MIN_UPLINK_BYTES_PER_MS: Final = 4_000
"""The rate at which a leader must supply the batches of its proposal, to all validators together."""


class Routing(StrEnum):
    """Where a node sends its votes."""

    ALL_TO_ALL = "all-to-all"
    """Every vote goes to every validator. This suits validators with processor time to spare."""
    COLLECTED = "collected"
    """Votes go to a leader, and each block is final before the next is proposed.

    This suits a few validators that are near each other and share cores, where CPU time sets the latency.
    """
    OVERLAPPING = "overlapping"
    """Votes go to a leader, and a block is proposed while its parent is being finalised.

    The two blocks share their messages, which suits many validators.
    """


@dataclass(slots=True)
class _OwnBatch:
    """A batch of this node that was sent only to leaders.

    ``view`` is the view of the last leader that got it. At ``due_ms`` it is sent to all nodes.
    """

    size_bytes: int
    view: int = -1
    leaders: int = 0
    due_ms: int = 0


class Routes:
    """The routing decisions of one node.

    ``routing`` overrides the automatic choice. Among many validators, ``COLLECTED`` means ``OVERLAPPING``.
    """

    def __init__(self, host: Host, *, routing: Routing | None = None) -> None:
        self._host = host
        self._node = host.node
        self._routing = routing
        self._spare_cores = 0
        self._is_quorum_distant = False
        self._logged_collects: bool | None = None
        self._logged_passes = False
        self._logged_passes_ms, self._log_passes_ms = -inf, inf
        """When that choice was last logged, and when a change that came too soon after it is to be logged."""
        self._skipped: set[int] = set()
        """The leaders that were skipped when the distances were last compared."""
        self._leaders_ahead = 1
        self._engine: Simplex | None = None
        """The engine that was given the current collectors; None after the sessions have changed."""
        self._probe_view = 0
        self._recheck_ms = 0
        self._allowance_bytes = 0
        """The most bytes of this node's batches that may be in transit through leaders at one time."""
        self._own_batches: dict[bytes, _OwnBatch] = {}
        self._to_forward: BoundedMap[bytes, None] = BoundedMap(limit=_MAX_TO_FORWARD)
        self._fetched_view = self._fetched_bytes = 0
        self.due_ms: int | None = None

    def poll(self) -> None:
        """Bring the collectors up to date, and send own batches to the next leader."""
        if self._engine is not self._node.simplex:
            self._choose_collectors()
        elif self._node.simplex.leaders.skipped != self._skipped or self._host.now_ms >= self._log_passes_ms:
            self._adapt_to_distance()
        if self._node.view >= self._probe_view:
            self._probe_view = self._node.view + _PROBE_INTERVAL_VIEWS
            sessions = list(self._host.nodes.values())
            if sessions and len(self._node.validators) >= MANY_VALIDATORS:
                sessions = [sessions[self._probe_view // _PROBE_INTERVAL_VIEWS % len(sessions)]]
            for session in sessions:
                self._probe_latency(session)
        if self._node.simplex.leaders.skipped and self._host.now_ms >= self._recheck_ms:
            self._recheck_distances()
        self.due_ms = None
        if self._own_batches:
            self._send_own_batches()

    # --- collectors -------------------------------------------------------------------------------------------------

    def set_spare_cores(self, count: int) -> None:
        self._spare_cores, self._engine = count, None

    def on_connect(self, session: PeerSession) -> None:
        self._engine = None
        self._probe_latency(session)

    def on_disconnect(self) -> None:
        self._engine = None

    def _choose_collectors(self) -> None:
        validators = self._node.validators
        self._engine = self._node.simplex
        self._engine.leaders.distance_ms = self._excused_distance_ms
        able = [] if self._host.is_relaying else list(self._host.nodes.values())
        seated = [session for session in able if validators.signer_index(session.key) is not None]
        routing = self._choose_routing(seated)
        collects = bool(seated) and routing is not Routing.ALL_TO_ALL
        if seated and collects != self._logged_collects:
            self._logged_collects = collects
            route = Routing.COLLECTED if collects else Routing.ALL_TO_ALL
            self._host.emit(Log("info", "vote_routing", (("route", route.value), ("spare_cores", self._spare_cores))))
        # Without collectors, this only stretches the timers while views are slow, which many validators need.
        overlaps = routing is Routing.OVERLAPPING or len(validators) >= MANY_VALIDATORS
        keys = {self._node.keypair.public_key, *(session.key for session in seated)} if collects else ()
        self._node.simplex.set_collectors(frozenset(keys), announces=bool(able), overlaps=overlaps)
        self._engine.prefers_broadcast = bool(seated) and not collects
        self._adapt_to_distance()
        # A leader waits for a quorum only, so the most distant of many validators would miss every proposal.
        self._leaders_ahead = 2 if overlaps else 1
        allowance_bytes = max(_MIN_ALLOWANCE_BYTES, _MAX_FORWARDED_BYTES // len(validators) ** 2)
        self._allowance_bytes = min(allowance_bytes, MAX_SMALL_PAYLOAD_BYTES) if keys else 0

    def _adapt_to_distance(self) -> None:
        """Choose whether to propose early and to pass turns, and report this node's distance to the validators."""
        engine = self._node.simplex
        self._skipped = engine.leaders.skipped
        is_few_all_to_all = engine.prefers_broadcast and len(engine.validators) < MANY_VALIDATORS
        own_ms = (self._quorum_distance_ms() or 0) if is_few_all_to_all else 0
        engine.round_trip_ms = own_ms = own_ms if own_ms > NEAR_ROUND_TRIP_MS else 0
        engine.proposes_early, reported = bool(own_ms), []
        for signer, member in enumerate(engine.validators.members):
            if (session := self._host.nodes.get(member.key)) is None:
                continue
            if engine.allows_passing and session.sent_quorum_distance_ms != own_ms:
                session.sent_quorum_distance_ms = own_ms
                self._host.send(session, QuorumDistance(own_ms))
            if session.quorum_distance_ms and signer not in self._skipped:
                reported.append((session.quorum_distance_ms, member.weight))
        others_ms, parameters = quorum_time_ms(reported, engine.validators.quorum), self._node.parameters
        engine.passes_turns = (
            others_ms is not None
            and own_ms > max(_PASS_FACTOR * others_ms, others_ms + _MIN_PASS_GAIN_MS)
            and not (parameters.block_reward or parameters.least_fee)  # A leader would give up its income.
        )
        self._log_passes_ms = inf
        if engine.passes_turns != self._logged_passes:
            if self._host.now_ms < self._logged_passes_ms + _LOG_PASSES_MS:
                self._log_passes_ms = self._logged_passes_ms + _LOG_PASSES_MS
                return
            self._logged_passes, self._logged_passes_ms = engine.passes_turns, self._host.now_ms
            fields = (("round_trip_ms", own_ms), ("others_ms", others_ms or 0))
            self._host.emit(
                Log("info", "leader_turns", (("turns", "passed" if engine.passes_turns else "taken"), *fields))
            )

    def on_quorum_distance(self, session: PeerSession, round_trip_ms: int) -> None:
        """Record a peer's report. A lie can make this node pass only if honest validators are better placed too."""
        session.quorum_distance_ms, self._engine = round_trip_ms, None

    def _choose_routing(self, seated: Sequence[PeerSession]) -> Routing:
        count = len(self._node.validators)
        if count < MANY_VALIDATORS:
            collects = not self._spare_cores and all(session.is_near for session in seated)
            return self._routing or (Routing.COLLECTED if collects else Routing.ALL_TO_ALL)
        if self._routing is not None:
            return Routing.OVERLAPPING if self._routing is Routing.COLLECTED else self._routing
        if not self._can_afford_all_to_all:
            return Routing.OVERLAPPING
        if (distance_ms := self._quorum_distance_ms()) is not None:
            threshold_ms = _DISTANT_MS_PER_VALIDATOR * count
            if self._is_quorum_distant:
                threshold_ms //= 2  # A distance near the threshold must not make the choice flap.
            self._is_quorum_distant = distance_ms >= threshold_ms
        return Routing.ALL_TO_ALL if self._is_quorum_distant else Routing.OVERLAPPING

    @property
    def _can_afford_all_to_all(self) -> bool:
        return self._spare_cores > 0 and len(self._node.validators) <= MAX_ALL_TO_ALL_VALIDATORS

    def _quorum_distance_ms(self) -> int | None:
        """Return the distance within which the validators that are not skipped form a quorum; None if they do not."""
        engine, measured = self._node.simplex, []
        for signer, member in enumerate(engine.validators.members):
            session = self._host.nodes.get(member.key)
            if member.key == self._node.keypair.public_key:
                measured.append((0, member.weight))
            elif session is not None and session.distance_ms is not None and signer not in engine.leaders.skipped:
                measured.append((session.distance_ms, member.weight))
        return quorum_time_ms(measured, engine.validators.quorum)

    def _probe_latency(self, session: PeerSession) -> None:
        validators = self._node.validators
        if (
            not self._host.is_relaying
            and not session.is_near
            and not session.pings_left
            and validators.signer_index(session.key) is not None
        ):
            decides_routing = len(validators) < MANY_VALIDATORS or self._can_afford_all_to_all
            session.pings_left = _MAX_PINGS if decides_routing else 1
            self._host.send(session, Ping(self._host.now_ms))

    def _recheck_distances(self) -> None:
        host, engine = self._host, self._node.simplex
        if not engine.has_work:
            return
        self._recheck_ms = host.now_ms + _RECHECK_MS + host.now_ms % _RECHECK_MS  # Not in step with a slow disk.
        for signer in sorted(engine.leaders.skipped):
            session = host.nodes.get(engine.validators.members[signer].key)
            if session is not None and not self._host.is_relaying:
                session.recheck_sent_ms = host.now_ms
                host.send(session, Ping(host.now_ms))

    @property
    def _max_distance_ms(self) -> int:
        return 2 * self._node.parameters.view_timeout_ms // 5

    def _excused_distance_ms(self, key: bytes) -> int:
        """Return a validator's distance: the maximum if it is unmeasured, and 0 if its line is down or too long."""
        session = self._host.nodes.get(key)
        if session is None:
            return self._max_distance_ms if self._host.is_relaying else 0
        if session.distance_ms is None:
            return self._max_distance_ms
        if session.distance_ms > self._max_distance_ms or self._is_outlier(session.distance_ms):
            return 0
        return session.distance_ms

    def _is_outlier(self, distance_ms: int) -> bool:
        if distance_ms <= _MIN_OUTLIER_MS:
            return False
        quorum_ms = self._quorum_distance_ms()
        return quorum_ms is not None and distance_ms > _OUTLIER_FACTOR * quorum_ms

    def on_ping(self, session: PeerSession, ping: Ping) -> None:
        if self._host.allow_request(session, 1):
            self._host.send(session, Pong(ping.sent_ms))

    def on_pong(self, session: PeerSession, pong: Pong) -> None:
        """Measure a peer's distance from its pong. A lie only changes routes and timers, which is safe either way."""
        took_ms, before_ms = max(0, self._host.now_ms - pong.sent_ms), session.distance_ms
        if pong.sent_ms == session.recheck_sent_ms:
            recent_ms = (*session.rechecks_ms, took_ms)[-_RECHECKS:]
            session.recheck_sent_ms, session.rechecks_ms = None, recent_ms
            is_steady = len(recent_ms) == _RECHECKS and 8 * max(recent_ms) <= 9 * min(recent_ms)
            if is_steady and took_ms <= self._max_distance_ms:
                session.distance_ms = min(recent_ms)
        elif session.pings_left:
            session.pings_left = 0 if took_ms <= NEAR_ROUND_TRIP_MS else session.pings_left - 1
            if session.pings_left:
                self._host.send(session, Ping(self._host.now_ms))
        else:
            return
        session.distance_ms = took_ms if session.distance_ms is None else min(took_ms, session.distance_ms)
        if session.distance_ms != before_ms:
            session.is_near, self._engine = session.distance_ms <= NEAR_ROUND_TRIP_MS, None

    def on_batch_fetched(self, digest: bytes, size_bytes: int, requested: bytes, asked_ms: int) -> None:
        """Time the leader's answer to a request for a proposed batch.

        The transfer is excused, since a faulty maker can give large batches to an honest leader alone.
        """
        engine = self._node.simplex
        block = engine.proposed_block
        if block is not None and block.header.proposer == requested and digest in block.digests:
            if self._fetched_view != engine.view:
                self._fetched_view, self._fetched_bytes = engine.view, 0
            self._fetched_bytes += size_bytes
            transfer_ms = self._fetched_bytes * len(engine.validators) // _MIN_UPLINK_BYTES_PER_MS
            engine.record_batch_delay(self._host.now_ms - asked_ms - transfer_ms)

    # --- small batches ----------------------------------------------------------------------------------------------

    def try_route_via_leader(self, digest: bytes, size_bytes: int) -> bool:
        """Return whether a new batch of this node goes through a leader. ``poll`` then sends it."""
        if size_bytes + sum(batch.size_bytes for batch in self._own_batches.values()) > self._allowance_bytes:
            self._send_own_batches(to_all=True)  # The streamed batch would overtake them.
            return False
        self._own_batches[digest] = _OwnBatch(size_bytes)
        self.mark_for_forwarding(digest)  # This node may be the leader.
        return True

    def mark_for_forwarding(self, digest: bytes) -> None:
        """Note that a batch was sent to this node alone, which must forward it when it proposes the batch."""
        self._to_forward.put(digest, None)

    def first_receiver(self, message: Block | Vote | Certificate) -> bytes:
        """Return the key of the validator that should get a broadcast first; empty if the order does not matter.

        On shared cores the receivers run one after another. No votes count before their collector has seen the block,
        and a client's receipt waits for the maker of its batch.
        """
        if isinstance(message, Block):
            return self._node.simplex.collector(message.header.view + 1) or b""
        entry = self._node.chain.get(message.block) if isinstance(message, Certificate) else None
        held = self._node.pool.open.get(entry.block.digests[0]) if entry is not None and entry.digests else None
        return b"" if held is None else held.columns.maker

    def forward_batches(self, block: Block) -> None:
        """Broadcast the batches of a proposed block that their makers sent to this node alone."""
        host, first = self._host, self.first_receiver(block)
        for digest in block.digests:
            held = self._node.pool.open.get(digest)
            if digest in self._to_forward and held is not None:
                del self._to_forward[digest]
                host.send_all(BatchMessage(held.data), bulk=True, but=held.columns.maker, first=first)

    def _send_own_batches(self, *, to_all: bool = False) -> None:
        node = self._node
        proposed, notarised = node.simplex.proposed_block, node.chain.ordered_digests(node.tip)
        next_view = node.view + (proposed is not None)
        for digest, batch in list(self._own_batches.items()):
            held = node.pool.open.get(digest)
            if held is not None and digest not in notarised:
                if proposed is not None and digest in proposed.digests:
                    continue
                if not to_all and self._send_to_leaders(batch, held.data, next_view):
                    if batch.due_ms > self._host.now_ms:
                        self.due_ms = min(self.due_ms or batch.due_ms, batch.due_ms)
                    continue
                self._host.send_all(BatchMessage(held.data), bulk=True)
            del self._own_batches[digest]
            self._to_forward.pop(digest, None)

    def _send_to_leaders(self, batch: _OwnBatch, data: bytes, next_view: int) -> bool:
        """Send a batch to the coming leaders that do not have it. Return False if it must go to all nodes instead.

        An idle network times out a dead leader only if all validators hold the batch, and so have work. A network that
        is already ordering blocks does not need that.
        """
        host, engine = self._host, self._node.simplex
        for view in range(max(next_view, batch.view + 1), next_view + self._leaders_ahead):
            if (leader := engine.collector(view)) is not None and leader in host.nodes:
                host.send(host.nodes[leader], BatchForLeader(data), bulk=True)
            batch.view, batch.leaders = view, batch.leaders + 1
            batch.due_ms = host.now_ms + self._node.parameters.view_timeout_ms // 2
        if batch.leaders > _MAX_LEADERS:
            return False
        return engine.is_ordering or (engine.collector(next_view) is not None and host.now_ms < batch.due_ms)
