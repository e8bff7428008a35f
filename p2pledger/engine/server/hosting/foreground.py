"""Runs a node in a terminal or under a service manager. It stops on signals, and prints the main events."""

from __future__ import annotations

import gc
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.network.transport.log_limit import LogLimit
from p2pledger.engine.server.hosting.process import prepare_process
from p2pledger.engine.server.hosting.runner import Runner
from p2pledger.engine.server.serve import serve

_PRINTED_EVENT_PREFIXES: Final = (
    "starting",
    "listening",
    "ended",
    "store_note",
    "clock_behind",
    "snapshot_",
    "state_sync",
    "state_damaged",
    "repair",
    "rules",
)
"""The prefixes of the events that are printed, besides health, warnings and errors. The log has all events."""
_EVENTS_WITH_STACKS: Final = {"application_failed": "traceback", "slow_application": "stack"}
"""The field of each event that is printed below it, as indented lines."""


def run_in_foreground(config: ServerConfig, echo: Callable[[str], None], *, keeps_session_key: bool = False) -> None:
    """Run a node until SIGTERM or SIGINT. Raises the errors of ``serve``, in a group."""
    compared: set[object] = set()

    def print_line(line: str) -> None:
        with suppress(OSError):  # A node goes on when nobody reads its output.
            if runner.can_write():
                echo(line if line.isprintable() else repr(line))

    warnings = LogLimit(lambda event, count: print_line(f"warning: {count} more of {event} are in node.log"), limit=10)

    def print_event(level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
        reported, stack = dict(fields), ""
        if event == "health":
            line = f"{reported['state']}: {reported['sentence']}"
        elif event == "root_agrees" and reported["name"] not in compared:
            compared.add(reported["name"])
            line = f"{reported['name']} has the same state root at height {reported['height']}"
        else:
            is_main = level in ("error", "critical") or event.startswith(_PRINTED_EVENT_PREFIXES)
            if not (is_main or (level == "warning" and warnings.take(event))):
                return
            if event in _EVENTS_WITH_STACKS:
                stack = str(reported.pop(_EVENTS_WITH_STACKS[event], ""))
            parts = [str(value) if name == "sentence" else f"{name} {value}" for name, value in reported.items()]
            line = ("" if is_main else "warning: ") + (f"{event}: {', '.join(parts)}" if parts else event)
        print_line(line)
        for each in stack.splitlines():
            print_line(f"    {each}")

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(warnings.run)
            await run_node(nursery)
            nursery.cancel_scope.cancel()

    async def run_node(background: trio.Nursery) -> None:
        async with trio.open_nursery() as nursery:
            server = await nursery.start(partial(serve, config, echo=print_event, probe=runner.probe))
            runner.on_stop = server.stop
            if keeps_session_key:
                from p2pledger.engine.server.reading_key import renew_reading_key  # Other starts do not need it.

                await background.start(renew_reading_key, config.directory, print_line)
            runner.notify_started()

    runner = Runner("node")  # `serve` opens the monitoring address, also for nodes that have no runner.
    prepare_process()
    gc.freeze()  # Nothing that is imported is garbage.
    runner.run(run)
