"""Starts and ends the child processes of this package.

By default a child has a session of its own, so Ctrl-C reaches only its parent, which ends it in good order. Its input
is a pipe that closes with the parent, so that it can avoid becoming an orphan (``end_with_parent``).
"""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

from p2pledger.engine.forking import release_after_fork

if TYPE_CHECKING:
    import trio


def python_options() -> list[str]:
    """Keep the working folder off a child's import path: a user's file must not replace a standard module.

    The exception is the folder that holds this package, which may not be installed.
    """
    with suppress(OSError):
        if Path(__file__).parents[3].samefile("."):
            return []
    return ["-P"]


def module_command(module: str, *arguments: str) -> list[str]:
    return [sys.executable, *python_options(), "-m", module, *arguments]


@contextmanager
def _popen_options(log: Path | None, given: dict[str, Any]) -> Iterator[dict[str, Any]]:
    with log.open("ab") if log else nullcontext() as output:
        streams = {"stdin": subprocess.PIPE, "stdout": output or subprocess.PIPE, "stderr": output}
        yield {**streams, "start_new_session": True, **given}


def start_child(command: Sequence[str], log: Path | None = None, **options: Any) -> subprocess.Popen[bytes]:
    """Start a child. Its output and errors are appended to ``log``; without one, its output is a pipe.

    ``options`` are those of ``Popen``, and replace the defaults.
    """
    with _popen_options(log, options) as chosen:
        process = subprocess.Popen(list(command), **chosen)
    release_after_fork(process.stdin)
    return process


async def open_child(command: Sequence[str], log: Path | None = None, **options: Any) -> trio.Process:
    """Like ``start_child``, for Trio."""
    import trio

    with _popen_options(log, options) as chosen:
        process: trio.Process = await trio.lowlevel.open_process(command, **chosen)
    if isinstance(process.stdin, trio.lowlevel.FdStream):
        release_after_fork(process.stdin)
    return process


async def end_child(process: trio.Process, grace_s: float = 0) -> None:
    """Close a child's input, kill it unless it ends within ``grace_s``, and reap it. Cancellation waits for that."""
    import trio

    with trio.CancelScope(shield=True):
        if not grace_s:
            process.kill()
        if process.stdin is not None:
            await process.stdin.aclose()
        with trio.move_on_after(grace_s):
            await process.wait()
        process.kill()
        await process.wait()
        if process.stdout is not None:
            await process.stdout.aclose()


@cache
def claim_stdout() -> BinaryIO:
    """In a child: return the pipe to its parent. Whatever else the process writes to stdout is then discarded."""
    pipe = os.fdopen(os.dup(1), "wb")
    with Path(os.devnull).open("wb") as nowhere:
        os.dup2(nowhere.fileno(), 1)
    return pipe


def end_with_parent() -> None:
    """In a child: exit at once when standard input closes."""

    def wait() -> None:
        os.read(sys.stdin.fileno(), 1)
        os._exit(0)

    threading.Thread(target=wait, daemon=True).start()
