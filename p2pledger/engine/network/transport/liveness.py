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
import struct
from typing import Final

__all__ = ["LOOK_EVERY_S", "SILENCE_MS", "is_gone", "keep_alive", "silent_ms"]

LOOK_EVERY_S: Final = 5.0
"""The interval between liveness checks of a session."""
SILENCE_MS: Final = 25_000
"""The shortest silence after which a peer's machine counts as dead."""
_LONGEST_INTERVAL_MS: Final = 120_000
"""The kernel's longest retransmission interval (TCP_RTO_MAX)."""
_TCP_INFO: Final = struct.Struct("=8B13I")
"""The beginning of struct tcp_info in linux/tcp.h, up to ``tcpi_last_ack_recv``."""


def keep_alive(sock: socket.socket) -> None:
    """Enable TCP keep-alive probes. They cost nothing on loopback."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (("TCP_KEEPIDLE", 10), ("TCP_KEEPINTVL", 5), ("TCP_KEEPCNT", 3)):
        if hasattr(socket, name):  # Linux
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def silent_ms(sock: socket.socket) -> int:
    """Return how long a dead peer machine has been silent; 0 if it is alive, or its state is unknown."""
    option = getattr(socket, "TCP_INFO", None)
    if option is None:
        return 0
    try:
        data = sock.getsockopt(socket.IPPROTO_TCP, option, _TCP_INFO.size)
    except OSError:
        return 0  # Whoever reads or writes next is told.
    if len(data) < _TCP_INFO.size:
        return 0
    _, _, _, probes, backoff, _, _, _, rto_us, *more = _TCP_INFO.unpack(data)
    unanswered, last_heard_ms = more[3], more[11]
    return last_heard_ms if is_gone(unanswered, probes, backoff, rto_us // 1_000, last_heard_ms) else 0


def is_gone(unanswered: int, probes: int, backoff: int, rto_ms: int, last_heard_ms: int) -> bool:
    """Return whether the peer is dead, from the kernel's unanswered segments and probes, interval and silence."""
    if not (unanswered or probes) or last_heard_ms < SILENCE_MS:
        return False
    # The pause between repeated segments is told as it has grown; that between questions for room is not.
    interval_ms = rto_ms if unanswered else rto_ms << min(backoff, 16)
    return 2 * last_heard_ms > 3 * min(interval_ms, _LONGEST_INTERVAL_MS)
