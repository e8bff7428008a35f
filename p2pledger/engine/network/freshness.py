"""Decides whether a node's final state is current: a quorum has recently confirmed its height.

An idle network makes no blocks, so silence proves nothing. A node that wants to know sends a ``Probe`` with its own
time. Each peer returns that time in a ``Confirmation``, with the greatest height that it may have helped to finalise:
under Simplex its ``finality_bound``, in the chain family its final block. Once the node's final height has reached
that claim, the peer *confirms* it as of the probe's time. The node counts itself in the same way. It is *current* while
a quorum has confirmed it as of at most ``MAX_AGE_MS`` ago. This is the read index of Raft (Ongaro 2014, section 6.4),
with a result that serves many reads. ``read_index.py`` has the strict form, for linearizable reads.

Under Simplex a quorum voted for each final block, and any two quorums share an honest validator. So a current node has
every block that was final anywhere ``MAX_AGE_MS`` ago. A peer that claims too much is merely not counted. Only the
node's own clock is used, so a confirmation that waited in a socket while the process was paused is as old as its probe.

    engine           witnesses                            quorum
    simplex, poa     the validators of the epoch          more than two thirds, by weight
    pow, pos, dpos   the producers of the last 64 blocks  more than half, by blocks

A validator with sessions to all others believes each witness about itself only. Any other node may have no session with
most witnesses. It also believes what its neighbours have heard, and makes them probe in turn.

Nodes probe only on demand: for ``KEEP_ACTIVE_MS`` after a read, or once for each ``ProbeWanted``.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping
from math import inf
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.archive import read_if_intact
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import MAX_WITNESSES, Confirmation, Probe
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import PeerFault

MAX_AGE_MS: Final = 5_000
"""The greatest age of a quorum's confirmation with which a node is current."""
KEEP_ACTIVE_MS: Final = 30_000
"""How long after a read the node keeps confirming that it is up to date, so that the next read need not wait."""
_RENEW_MS: Final = 2_000
"""The age at which a confirmation is renewed."""
_MIN_RETRY_MS: Final = 100
_MAX_RETRY_MS: Final = 1_000
_MAX_HOPS: Final = 16
_RECENT_BLOCKS: Final = 64

_Claim = tuple[int, dict[bytes, int]]
"""A peer's report: a height, and for each witness key a time at which that witness knew of no greater height."""


class Freshness(PeerProtocol):
    """The confirmations of one node. Times are those of the node's steady clock, in milliseconds."""

    due_ms: int | None = None

    def __init__(self, host: Host) -> None:
        self._host, self._node = host, host.node
        self._own_key = host.node.keypair.public_key
        self._has_seats = host.genesis.engine in ("simplex", "poa")
        self.confirmed_ms: float = -inf
        """The latest time as of which a quorum has confirmed that this node's final height is up to date."""
        self._confirmation_times: dict[bytes, int] = {}
        """For each witness key, the latest time as of which that witness has confirmed this node's final height."""
        self._claims: dict[bytes, list[_Claim]] = {}
        """For each sender, the oldest and the newest of its claims whose heights this node has not reached yet."""
        self._active_until_ms: float = -inf
        self._probed_ms: float = -inf
        self._probing_since_ms = 0
        self._resumed_ms: float = -inf
        founders = [seat.key for seat in host.genesis.validators]
        self._producers = deque((founders[at % len(founders)] for at in range(_RECENT_BLOCKS)), _RECENT_BLOCKS)
        self._producers_height = 0

    # --- results ------------------------------------------------------------------------------------------------------

    def is_current(self, now_ms: int) -> bool:
        return now_ms - self.confirmed_ms <= MAX_AGE_MS

    def age_ms(self, now_ms: int) -> int | None:
        """Return the age of the newest confirmation by a quorum; None if there was none since the start."""
        return None if self.confirmed_ms == -inf else max(0, now_ms - int(self.confirmed_ms))

    def stale_reason(self, now_ms: int, max_age_ms: int = MAX_AGE_MS) -> str:
        """Return why the node is not current: ``behind``, ``unseated`` or ``cut_off``. Empty if it is current."""
        if now_ms - self.confirmed_ms <= max_age_ms:
            return ""
        weights, quorum = self._witness_weights()
        if _quorum_time_ms(self._last_response_times(), weights, quorum) >= max(now_ms - max_age_ms, self._resumed_ms):
            return "behind"
        is_unseated = self._has_seats and not self._node.is_read_only and self._own_key not in weights
        return "unseated" if is_unseated else "cut_off"

    def silent_witnesses(self, now_ms: int, max_age_ms: int = MAX_AGE_MS) -> frozenset[bytes]:
        """Return the other witnesses that have answered no probe of the last ``max_age_ms``."""
        heard = self._last_response_times()
        others = self._witness_weights()[0].keys() - {self._own_key}
        return frozenset(key for key in others if now_ms - heard.get(key, -inf) > max_age_ms)

    def unconfirmed_for_ms(self, now_ms: int) -> int:
        """Return for how long the node has been probing without a new confirmation."""
        return now_ms - self._probing_since_ms if self._is_probing(now_ms) else 0

    def _is_probing(self, now_ms: int) -> bool:
        """Return whether the node has been probing lately. A pause without probes does not count as a failure."""
        return self.confirmed_ms < self._probing_since_ms and now_ms - self._probed_ms <= 2 * _MAX_RETRY_MS

    def _last_response_times(self) -> dict[bytes, int]:
        heard = dict(self._confirmation_times)
        for claims in self._claims.values():
            for _, times in claims:
                _merge_newest_times(heard, times)
        return heard

    def _witness_weights(self) -> tuple[Mapping[bytes, int], int]:
        """Return the weight of each witness, and the weight of a quorum."""
        node = self._node
        if self._has_seats:
            return {seat.key: seat.weight for seat in node.validators.members}, node.validators.quorum
        for height in range(max(self._producers_height, node.final_height - _RECENT_BLOCKS), node.final_height):
            if (data := read_if_intact(node.archive.final_block, height + 1)) is not None:
                self._producers.append(Block.decode(data).header.proposer)
        self._producers_height = node.final_height
        return Counter(self._producers), _RECENT_BLOCKS // 2 + 1

    # --- probing ------------------------------------------------------------------------------------------------------

    def keep_active(self) -> None:
        """Keep the node confirmed for ``KEEP_ACTIVE_MS`` from now."""
        self._active_until_ms = self._host.now_ms + KEEP_ACTIVE_MS
        if self.due_ms is None:
            self._host.is_dirty = True

    def invalidate(self) -> None:
        """Require a new confirmation: the machine may have slept, and the steady clock does not count that time."""
        self._resumed_ms = now_ms = self._host.now_ms
        self.confirmed_ms = min(self.confirmed_ms, now_ms - MAX_AGE_MS - 1)

    def poll(self) -> None:
        """Count the claims that the final height has reached, and probe if that is due."""
        now_ms = self._host.now_ms
        if self._claims:
            self._count_reached_claims()
        self.due_ms = None
        if now_ms >= self._active_until_ms:
            return
        if now_ms >= (probe_ms := self._next_probe_ms()):
            self.probe()
            probe_ms = self._next_probe_ms()
        self.due_ms = int(probe_ms)

    def _next_probe_ms(self) -> float:
        # The retries are quick at first, because news travels one hop with each of them.
        is_new = self._probed_ms - self._probing_since_ms < _RENEW_MS
        return max(self.confirmed_ms + _RENEW_MS, self._probed_ms + (_MIN_RETRY_MS if is_new else _MAX_RETRY_MS))

    def probe(self, hops: int = _MAX_HOPS) -> None:
        """Ask the peers once. A peer that owes an answer is asked again after a second."""
        host, now_ms = self._host, self._host.now_ms
        if not self._is_probing(now_ms):
            self._probing_since_ms = now_ms
        self._probed_ms = now_ms
        weights, is_direct = self._witness_weights()[0], self._expects_full_mesh
        self._confirmation_times = {key: time_ms for key, time_ms in self._confirmation_times.items() if key in weights}
        for key, session in host.nodes.items():
            if (is_direct and key not in weights) or now_ms < session.probe_due_ms:
                continue
            session.probe_due_ms = now_ms + _MAX_RETRY_MS
            host.send(session, Probe(now_ms, 0 if is_direct else hops))
        self._record_claim(self._own_key, self._own_claimed_height(), {self._own_key: now_ms})

    @property
    def _expects_full_mesh(self) -> bool:
        """Whether this node should have a session with every witness."""
        is_seated = self._has_seats and self._node.validators.signer_index(self._own_key) is not None
        return is_seated and not self._host.is_relaying

    def _own_claimed_height(self) -> int:
        node = self._node
        if node.genesis.engine != "simplex":
            return node.final_height
        if node.pending_restart is not None:
            return node.genesis.restarts[-1].header.height
        if node.validators.signer_index(self._own_key) is not None:
            bound = node.simplex.finality_bound
            return U64_MAX if bound is None else max(bound, node.final_height)
        # An observer has no votes to lose, and its claim carries the confirmations that it relays.
        return U64_MAX if node.simplex.has_missing_blocks else max(node.tip.block.height, node.final_height)

    # --- messages -----------------------------------------------------------------------------------------------------

    def on_probe(self, session: PeerSession, probe: Probe) -> None:
        host, now_ms = self._host, self._host.now_ms
        if not host.allow_request(session, 1 + len(self._confirmation_times) // 16 if probe.hops else 1):
            return
        others: list[tuple[bytes, int]] = []
        if probe.hops:
            others = [
                (key, now_ms - time_ms) for key, time_ms in self._confirmation_times.items() if key != self._own_key
            ]
        claim = self._own_claimed_height()
        host.send(session, Confirmation(probe.sent_ms, self._node.final_height, claim, tuple(others[:MAX_WITNESSES])))
        if probe.hops and now_ms >= self._probed_ms + _MIN_RETRY_MS // 2:
            self.probe(min(probe.hops, _MAX_HOPS) - 1)

    def on_confirmation(self, session: PeerSession, message: Confirmation) -> None:
        if message.sent_ms > self._probed_ms:
            raise PeerFault("the peer confirmed a freshness probe that this node never sent", code="unasked")
        session.probe_due_ms = 0
        session.final_height = max(session.final_height, message.final_height)
        times = {} if self._expects_full_mesh else {key: message.sent_ms - age_ms for key, age_ms in message.others}
        self._record_claim(session.key, message.height, times | {session.key: message.sent_ms})

    def on_disconnect(self, session: PeerSession) -> None:
        self._claims.pop(session.key, None)

    def _record_claim(self, sender: bytes, height: int, times: dict[bytes, int]) -> None:
        """Record a sender's claim.

        Keep its oldest claim too, since under load a node may never reach the newest in time.
        """
        earlier = [claim for claim in self._claims.get(sender, ())[:1] if claim[0] < height]
        self._claims[sender] = [*earlier, (height, times)]
        self._count_reached_claims()

    def _count_reached_claims(self) -> None:
        final_height = self._node.final_height
        reached = [claims for claims in self._claims.values() if claims[0][0] <= final_height]
        if not reached or final_height < self._node.trusted_height:
            return
        weights, quorum = self._witness_weights()
        for claims in reached:
            while claims and claims[0][0] <= final_height:
                _merge_newest_times(
                    self._confirmation_times,
                    {key: time_ms for key, time_ms in claims.pop(0)[1].items() if key in weights},
                )
        self._claims = {sender: claims for sender, claims in self._claims.items() if claims}
        levels = {key: time_ms for key, time_ms in self._confirmation_times.items() if time_ms >= self._resumed_ms}
        self.confirmed_ms = max(self.confirmed_ms, _quorum_time_ms(levels, weights, quorum))


def _merge_newest_times(newest: dict[bytes, int], times: Mapping[bytes, int]) -> None:
    for key, time_ms in times.items():
        newest[key] = max(time_ms, newest.get(key, time_ms))


def _quorum_time_ms(times: Mapping[bytes, int], weights: Mapping[bytes, int], needed: int) -> float:
    """Return the latest time such that the witnesses with that time or a later one have the ``needed`` weight."""
    for key in sorted(times, key=times.__getitem__, reverse=True):
        needed -= weights.get(key, 0)
        if needed <= 0:
            return times[key]
    return -inf
