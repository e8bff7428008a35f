"""Polls for a condition that has no event: ``wait_until`` in threads, ``await_until`` in Trio and asyncio.

Both call ``probe`` until ``predicate`` accepts its value, and return that value. By default any true value is accepted.
Exceptions propagate. A timeout fails with the last value, so put a comparison in the predicate:

    wait_until(node.height, lambda height: height >= 5)
"""

import inspect
import time

import anyio

TIMEOUT_S = 120
"""Ends a test that hangs. A test that asserts a time limit passes its own."""
_NO_VALUE = object()


def wait_until(probe, predicate=bool, *, timeout_s=TIMEOUT_S, interval_s=0.2):
    """Return the first accepted value. The default interval suits a probe that runs a command or sends a request."""
    deadline_s = time.monotonic() + timeout_s
    while not predicate(value := probe()):
        if time.monotonic() >= deadline_s:
            raise _timeout_error(timeout_s, value)
        time.sleep(interval_s)
    return value


async def await_until(probe, predicate=bool, *, timeout_s=TIMEOUT_S, interval_s=0.005):
    """Return the first accepted value. The probe may return an awaitable, which the timeout cancels.

    The default interval suits a cheap probe. Under a mock clock that stands still, pass ``interval_s=0``.
    The timeout expires on the event loop's clock or in real time, whichever comes first.
    """
    deadline_s = time.monotonic() + timeout_s
    value = _NO_VALUE
    with anyio.move_on_after(timeout_s):
        while True:
            result = probe()
            value = await result if inspect.isawaitable(result) else result
            if predicate(value):
                return value
            if time.monotonic() >= deadline_s:
                break
            await anyio.sleep(interval_s)
    raise _timeout_error(timeout_s, value)


def _timeout_error(timeout_s, value):
    detail = "the probe never returned" if value is _NO_VALUE else f"last value: {value!r}"
    return AssertionError(f"condition not met within {timeout_s} s; {detail}")
