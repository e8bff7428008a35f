"""Waits for a condition in another thread or process, where there is no event."""

import time


def until(condition):
    deadline = time.monotonic() + 50
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)
    assert condition()
