"""Keeps an application's output from changing a result, or from commanding an operator's terminal.

A write can fail on one node alone: its pipe is closed, its disk is full, or its locale lacks a letter. If the method
saw that error, the validators would disagree. So such output is dropped.
"""

from __future__ import annotations

import functools
import io
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TextIO

from p2pledger.primitives.text.display import escape_invisible

_PREFIX: Final = "application: "
"""It begins each line, so that a caller's text cannot pass for the node's."""


class _LossyStream:
    """A standard stream that drops the text which it cannot write."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        with suppress(OSError, ValueError):  # A closed file and a missing letter raise ValueError.
            self._stream.write(text)
        return len(text)

    def flush(self) -> None:
        with suppress(OSError, ValueError):
            self._stream.flush()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def drop_failed_output() -> None:
    """Let no write to this process's stdout or stderr fail. That also covers ``pprint`` and libraries."""
    for name in "stdout", "stderr":
        setattr(sys, name, _LossyStream(getattr(sys, name) or Path(os.devnull).open("w")))  # noqa: SIM115


@functools.wraps(print, ("__module__", "__name__", "__qualname__"))  # The meter prices it by these.
def print_safely(*values: object, file: Any = None, **options: Any) -> None:
    """An application's ``print``. It writes escaped lines to stderr, since stdout has the data of commands."""
    target = sys.stdout if file is None else file
    if isinstance(target, io.StringIO) or target not in (sys.stdout, sys.stderr):  # The application may read it back.
        print(*values, file=target, **options)
        return
    print(*values, file=(buffer := io.StringIO()), **options)
    lines = buffer.getvalue().removesuffix("\n").split("\n")
    with suppress(Exception):
        sys.stderr.write("".join([f"{_PREFIX}{escape_invisible(line)}\n" for line in lines]))
