"""Makes SIGTERM end a command as Ctrl-C does, and defers both during steps that must not be cut in two.

Only the main thread receives signals, so neither function has an effect in another thread.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def interrupt_on_sigterm(on_sigterm: Callable[[], object] = lambda: None) -> Iterator[None]:
    """Turn the first SIGTERM into SIGINT, which Trio delivers safely. ``on_sigterm`` is called first.

    Later ones are ignored: ``timeout`` sends two, and the second would break off the cleanup.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    own_pid = os.getpid()
    is_interrupted = False

    def interrupt(number: int, frame: object) -> None:
        nonlocal is_interrupted
        if os.getpid() != own_pid:  # A forked worker ends as its parent expects.
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
        elif not is_interrupted:
            is_interrupted = True
            on_sigterm()
            signal.raise_signal(signal.SIGINT)

    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # Shells start background jobs so.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    previous = signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        if not is_interrupted:
            signal.signal(signal.SIGTERM, previous)


@contextmanager
def defer_interruption() -> Iterator[None]:
    """Deliver an interruption only after the ``with`` block, which must be short and must not prompt."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    received: list[int] = []
    previous = signal.signal(signal.SIGINT, lambda number, frame: received.append(number))
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, previous)
        if received:
            signal.raise_signal(signal.SIGINT)
