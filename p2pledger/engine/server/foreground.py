"""Runs a node in a terminal or under a service manager. It stops on signals, and prints the main events."""

from __future__ import annotations

import gc
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.server.process import prepare_process
from p2pledger.engine.server.runner import Runner
from p2pledger.engine.server.serve import serve

__all__ = ["run_in_foreground"]

_PRINTED_EVENT_PREFIXES: Final = (
    "starting",
    "listening",
    "ended",
    "store_note",
    "clock_behind",
    "snapshot_",
    "state_sync",
    "repair",
    "rules",
)
"""The prefixes of the events that are printed, besides health and errors. The log has all events."""


def run_in_foreground(config: ServerConfig, say: Callable[[str], None]) -> None:
    """Run a node until SIGTERM or SIGINT. Raises the errors of ``serve``, in a group."""
    compared: set[object] = set()

    def echo(level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
        told = dict(fields)
        if event == "health":
            line = f"{told['state']}: {told['sentence']}"
        elif event == "root_agrees" and told["name"] not in compared:
            compared.add(told["name"])
            line = f"{told['name']} has the same state root at height {told['height']}"
        elif level == "error" or event.startswith(_PRINTED_EVENT_PREFIXES):
            parts = [str(value) if name == "sentence" else f"{name} {value}" for name, value in fields]
            line = f"{event}: {', '.join(parts)}" if parts else event
        else:
            return
        with suppress(OSError):  # A node goes on when nobody reads its output.
            say(line if line.isprintable() else repr(line))

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            server = await nursery.start(partial(serve, config, echo=echo, probe=runner.probe))
            runner.on_stop = server.stop
            runner.notify_started()

    runner = Runner("node")  # `serve` opens the monitoring address, also for nodes that have no runner.
    prepare_process()
    gc.freeze()  # Nothing that is imported is garbage.
    runner.run(run)
