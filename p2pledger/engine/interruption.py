"""Makes SIGTERM end a command as Ctrl-C does, and defers both during steps that must not be cut in two.

Only the main thread receives signals, so neither context manager has an effect in another thread.
"""

from __future__ import annotations

import os
import select
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

_STALL_S: Final = 1.0
"""How long an interrupted command waits for the reader of its output."""
_POLL_INTERVAL_S: Final = 0.1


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


def discard_stalled_output() -> None:
    """From now on, discard stdout or stderr once its reader has stalled. Give it as ``on_sigterm``.

    Otherwise the cleanup's messages, or the last flush, would keep the process alive for as long as that reader.
    """
    threading.Thread(target=_watch_output, name="output watch", daemon=True).start()


def _watch_output() -> None:
    main_thread = threading.main_thread().ident
    assert main_thread is not None
    while True:
        time.sleep(_POLL_INTERVAL_S)
        for descriptor in 1, 2:
            with suppress(OSError):
                if not select.select([], [descriptor], [], _STALL_S)[1]:
                    null = os.open(os.devnull, os.O_WRONLY)
                    os.dup2(null, descriptor)
                    os.close(null)
                    # The handler ignores this signal, but a blocked write starts again, with the new file.
                    signal.pthread_kill(main_thread, signal.SIGTERM)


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
