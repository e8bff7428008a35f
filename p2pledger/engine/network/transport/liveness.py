"""Detects a dead peer machine, without disconnecting a live peer that has only stopped reading.

The kernel asks a silent connection whether somebody is there (keep-alive), but not while something it has sent is
unanswered: then it repeats that for a quarter of an hour. Its limit for this, TCP_USER_TIMEOUT, also ends a connection
whose other end answers and has no room: a node that was paused, or has much to do. How much may wait for such a one is
for its queue to say (``session.py``), not for time.

So the kernel is asked when it last heard anything (TCP_INFO; Linux only). It repeats at growing intervals, and
each is answered where somebody lives: whoever has let one and a half of the present interval pass is gone.
"""

from __future__ import annotations

import socket
import struct
from typing import Final

__all__ = ["LOOK_EVERY_S", "SILENCE_MS", "is_gone", "keep_alive", "silent_ms"]

LOOK_EVERY_S: Final = 5.0
"""Time between two looks at a session."""
SILENCE_MS: Final = 25_000
"""Shortest silence after which a machine counts as gone."""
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
