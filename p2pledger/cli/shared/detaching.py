"""Runs a development network in the background. The child reports through a pipe whether it has started."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import trio

from p2pledger.cli.output import echo, root_cause
from p2pledger.engine.server.hosting.children import module_command, start_child
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json


def start_detached(arguments: Sequence[str], log: Path) -> None:
    """Run a command with ``--ready-fd`` in its own session and wait for its report. Raise any error that it reports."""
    ready_read, ready_write = os.pipe()
    command = module_command("p2pledger", *arguments, "--ready-fd", str(ready_write))
    process = start_child(command, log, stdin=subprocess.DEVNULL, pass_fds=(ready_write,))
    os.close(ready_write)
    try:
        with os.fdopen(ready_read, "rb") as pipe:
            line = pipe.readline()
    except KeyboardInterrupt:
        process.terminate()
        raise
    answer = parse_json(line) if line else {}
    if not answer.get("ok"):
        process.wait()
    if "error" in answer:
        reported = answer["error"]
        error = P2PLedgerError(
            reported["what"], where=reported["where"], why=reported["why"], hint=reported["hint"], code=reported["code"]
        )
        error.exit_code = int(answer["exit_code"])
        raise error
    if not line:
        raise P2PLedgerError(
            "the cluster did not start", where=str(log), hint="The log gives the cause", code="node_failed"
        )
    # It runs on by itself: nobody waits for it, and that is no fault.
    process.returncode = 0


def report_ready(ready_fd: int) -> None:
    """Tell the starting process that the network runs; without one (-1), tell the user."""
    if ready_fd < 0:
        echo("Running. Ctrl-C ends it.")
    _report(ready_fd, {"ok": True})


def run_reporting(run: Callable[[], Awaitable[str]], ready_fd: int) -> None:
    """Run a network, and pass its error on to the starting process. ``run`` returns the cause of its end."""
    try:
        ended = trio.run(run)
    except BaseException as error:
        cause = root_cause(error)
        if isinstance(cause, P2PLedgerError):
            values = {
                "code": cause.code,
                "what": cause.what,
                "where": cause.where,
                "why": cause.why,
                "hint": cause.hint,
            }
            _report(ready_fd, {"error": values, "exit_code": cause.exit_code})
        raise
    echo("ended")
    if ended == "SIGINT":
        raise SystemExit(130)


def _report(ready_fd: int, values: dict[str, Any]) -> None:
    if ready_fd >= 0:
        with suppress(OSError):  # The terminal may be gone.
            os.write(ready_fd, json.dumps(values).encode() + b"\n")
            os.close(ready_fd)
