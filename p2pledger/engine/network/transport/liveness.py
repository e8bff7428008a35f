"""Detects a dead peer machine, without disconnecting a live peer that has only stopped reading.

TCP keep-alive probes an idle connection, but not one with unacknowledged data, which the kernel retransmits for a
quarter of an hour. TCP_USER_TIMEOUT would shorten that, but it also ends a connection to a live peer whose receive
window is full, such as a paused or busy node. Such a peer is limited by its queue's size (``session.py``), not by time.

So this module reads from TCP_INFO (Linux only) when the peer last responded. The kernel retransmits at growing
intervals, and a live peer answers each time. A peer that is silent for one and a half times the current interval is
dead.
"""

from __future__ import annotations

import socket
from typing import Final

from p2pledger.engine import system

POLL_INTERVAL_S: Final = 5.0
"""The interval between liveness checks of a session."""
SILENCE_MS: Final = 25_000
"""The shortest silence after which a peer's machine counts as dead."""
_MAX_RETRANSMIT_INTERVAL_MS: Final = 120_000
"""The kernel's longest retransmission interval (TCP_RTO_MAX)."""


def enable_keep_alive(sock: socket.socket) -> None:
    """Enable TCP keep-alive probes. They cost nothing on loopback."""
    system.enable_keep_alive(sock, idle_s=10, interval_s=5, probes=3)


def silent_ms(sock: socket.socket) -> int:
    """Return how long a dead peer machine has been silent; 0 if it is alive, or its state is unknown."""
    state = system.retransmission_state(sock)
    return state.silent_ms if state is not None and is_peer_dead(*state) else 0


def is_peer_dead(unanswered: int, probes: int, backoff: int, rto_ms: int, last_heard_ms: int) -> bool:
    """Return whether the peer is dead, from the kernel's unanswered segments and probes, interval and silence."""
    if not (unanswered or probes) or last_heard_ms < SILENCE_MS:
        return False
    # The pause between repeated segments is told as it has grown; that between questions for room is not.
    interval_ms = rto_ms if unanswered else rto_ms << min(backoff, 16)
    return 2 * last_heard_ms > 3 * min(interval_ms, _MAX_RETRANSMIT_INTERVAL_MS)
