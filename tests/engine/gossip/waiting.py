"""Waits for the counters of nodes in other threads and processes, which have no event."""

import time


def until(condition):
    deadline = time.monotonic() + 50
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)
    assert condition()
