"""Gives the load generator scheduling priority when it shares processors with the nodes.

A generator that waits for a processor is late, and the latencies then measure the scheduler instead of the ledger. A
client on its own machine has no such delay. So the generator runs at real-time priority during the window, if the
system permits it (Linux, as root or with CAP_SYS_NICE). Its processor time is still taken from the nodes.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from p2pledger.engine import system


@contextmanager
def ahead_of_others() -> Iterator[bool]:
    """Give the calling thread real-time priority, and report whether that worked. Its children do not inherit it."""
    with system.real_time_priority() as is_granted:
        yield is_granted


def may_run_ahead() -> bool:
    """Return whether this process may use real-time priority."""
    with ahead_of_others() as is_ahead:
        return is_ahead
