"""The limit on a node's open files. Each session uses one."""

from __future__ import annotations

import resource
from typing import Final

from p2pledger.engine.network.transport.sessions import MAX_HANDSHAKES, MAX_SESSIONS

_RESERVED_FILES: Final = 128
"""The descriptors reserved for stores, logs, snapshots, pipes, listeners and the interpreter."""
NEEDED_FILES: Final = MAX_SESSIONS + MAX_HANDSHAKES + _RESERVED_FILES
"""The file descriptors that a node needs at its maximum number of sessions."""


def open_file_limits() -> tuple[float, float]:
    """Return the soft and hard limits on open files; infinity for no limit."""
    soft, hard = (
        float("inf") if limit == resource.RLIM_INFINITY else limit
        for limit in resource.getrlimit(resource.RLIMIT_NOFILE)
    )
    return soft, hard


def raise_open_file_limit() -> None:
    """Raise the soft limit to ``NEEDED_FILES``, or to the hard limit if that is lower."""
    soft, hard = open_file_limits()
    if soft < NEEDED_FILES:
        _, kept = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (int(min(hard, NEEDED_FILES)), kept))
