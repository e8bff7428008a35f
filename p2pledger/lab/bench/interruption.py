"""Makes SIGTERM end a benchmark as Ctrl-C does, so that it keeps its results and stops its clusters."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NoReturn


@contextmanager
def interrupt_on_sigterm() -> Iterator[None]:
    """Turn the first SIGTERM into SIGINT, which Trio delivers safely. It has no effect outside the main thread.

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
            signal.raise_signal(signal.SIGINT)

    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # Shells start background jobs so.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    previous = signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        if not is_interrupted:
            signal.signal(signal.SIGTERM, previous)


def run_script(main: Callable[[], int | None]) -> NoReturn:
    """Run a benchmark script, and exit with its code, or with 130 after an interruption."""
    code: int | None = 130
    try:
        with interrupt_on_sigterm():
            code = main()
    except* KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
    sys.exit(code)
