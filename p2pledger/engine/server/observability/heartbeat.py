"""Finds peers that hang with their sessions open, which an idle network would not notice.

The node probes its peers every five seconds (``network/freshness.py``). A peer is *silent* if it has answered no probe
since the last heartbeat that is at least 15 s old. That age is measured by the monotonic clock, so a clock jump makes
no peer look silent.

It also notices that this process was paused. Until a quorum confirms the node again, its own height proves nothing.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from math import inf
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.primitives.deferred import dataclass

if TYPE_CHECKING:
    from p2pledger.engine.network.read_only import ReadOnlyPeer

HEARTBEAT_INTERVAL_S: Final = 5.0
SILENCE_TIMEOUT_S: Final = 15.0
_RETRY_S: Final = 1.0
_RECENT_CONFIRMATION_MS: Final = 2_500
"""When messages are relayed, a heartbeat skips its probes if a quorum has confirmed the node this recently.

A relayed probe is expensive, because it makes every other node probe too.
"""
_RELAYED_PROBES: Final = 4
"""The number of probes in a heartbeat when messages are relayed. Each probe moves confirmations one more hop."""
_HOP_DELAY_S: Final = 0.2
_TICK_S: Final = 0.5
_MIN_PAUSE_S: Final = 1.5
"""The gap between two ticks from which the process counts as paused."""


@dataclass(frozen=True, slots=True)
class SilentPeers:
    """The result of a heartbeat.

    ``keys`` are the witnesses that have answered no recent probe, or None until the node has run long enough. ``hung``
    are the ones whose sessions were open all that time. ``reason`` is from ``Freshness.stale_reason``.
    ``has_new_session`` means that a session opened after the deadline, so ``reason`` may be about to change.
    """

    keys: frozenset[bytes] | None = None
    hung: frozenset[bytes] = frozenset()
    reason: str = ""
    has_new_session: bool = False


@dataclass(frozen=True, slots=True)
class _ProbeRecord:
    at_s: float
    node_ms: int
    sessions: frozenset[int]


class Heartbeat:
    """Probes the neighbours of one peer periodically."""

    def __init__(self, peer: ReadOnlyPeer) -> None:
        self._peer = peer
        self._probes: deque[_ProbeRecord] = deque()
        self._ticked_s, self._resumed_ms = inf, -inf

    @property
    def is_unconfirmed_after_pause(self) -> bool:
        """Whether the process was paused since a quorum last confirmed it. A query may precede the overdue tick."""
        return self._is_tick_overdue or self._peer.freshness.confirmed_ms < self._resumed_ms

    @property
    def _is_tick_overdue(self) -> bool:
        return trio.current_time() - self._ticked_s > _MIN_PAUSE_S

    async def watch_for_pauses(self, probe: Callable[[], Awaitable[None]], now_ms: Callable[[], int]) -> None:
        """After each pause, probe until the node is confirmed or ``silent_peers`` can explain why it is not."""
        while True:
            if self._is_tick_overdue:
                self._resumed_ms = now_ms()
            elif now_ms() - self._resumed_ms > 1_000 * (SILENCE_TIMEOUT_S + HEARTBEAT_INTERVAL_S):
                self._resumed_ms = -inf
            self._ticked_s = trio.current_time()
            if self.is_unconfirmed_after_pause:
                await probe()
            await trio.sleep(_TICK_S)

    async def run(self, probe: Callable[[], Awaitable[None]], now_ms: Callable[[], int]) -> None:
        """Probe the peers until cancelled.

        ``probe`` steps the peer with ``ProbeWanted``, and ``now_ms`` is the peer's clock.
        """
        peer, marks, is_failing = self._peer, self._probes, False
        while True:
            await trio.sleep(_RETRY_S if is_failing else HEARTBEAT_INTERVAL_S)
            now_s, sessions = trio.current_time(), frozenset(session.number for session in peer.nodes.values())
            marks.append(_ProbeRecord(now_s, now_ms(), sessions))
            while len(marks) > 1 and marks[1].at_s <= now_s - SILENCE_TIMEOUT_S:
                marks.popleft()
            if not peer.is_relaying:
                await probe()
            elif peer.freshness.confirmed_ms < marks[-1].node_ms - _RECENT_CONFIRMATION_MS:
                for _ in range(_RELAYED_PROBES):
                    await probe()
                    await trio.sleep(_HOP_DELAY_S)
            is_failing = len(marks) > 1 and peer.freshness.confirmed_ms < marks[-2].node_ms - _RECENT_CONFIRMATION_MS

    def silent_peers(self) -> SilentPeers:
        peer, deadline_s = self._peer, trio.current_time() - SILENCE_TIMEOUT_S
        mark = next((mark for mark in reversed(self._probes) if mark.at_s <= deadline_s), None)
        if mark is None:
            return SilentPeers()
        keys = peer.freshness.silent_witnesses(mark.node_ms, 0)
        old = {key for key, session in peer.nodes.items() if session.number in mark.sessions}
        return SilentPeers(keys, keys & old, peer.freshness.stale_reason(mark.node_ms, 0), len(old) < len(peer.nodes))
