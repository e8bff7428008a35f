"""``python -m p2pledger.server DIRECTORY [--ready-fd N] [--control-fd M [--closed]] [--index]``: one node.

``control_pipe.py`` describes the reports on the ready descriptor and the commands on the control descriptor.

The node stops when the control descriptor closes, so it never outlives its parent. SIGTERM and SIGINT stop it as well.
The exit code is 0 after a clean stop, and otherwise the error's ``exit_code`` (``primitives/errors.py``).
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine import system
from p2pledger.engine.directory.config import ServerConfig, load_config, write_config
from p2pledger.engine.server.hosting.control_pipe import Reporter, run_controlled_node
from p2pledger.engine.server.hosting.open_files import raise_open_file_limit
from p2pledger.engine.server.hosting.runner import STOP_SIGNALS, receive_signals
from p2pledger.primitives.applications.printing import drop_failed_output
from p2pledger.primitives.errors import P2PLedgerError, leaf_exceptions

GIL_SWITCH_INTERVAL_S: Final = 0.001
"""The GIL switch interval. It bounds how long the disk thread, for which votes wait, is kept from running."""
_WARM_UP_S: Final = 1.0
"""The time after the start by which a node has created most of its long-lived objects."""


def prepare_process() -> None:
    """Tune a process that runs only one node: its signals, output, limits, allocator and GIL switch interval."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # A closed terminal, or log rotation, which the log notices.
    drop_failed_output()
    system.forbid_core_files()
    raise_open_file_limit()
    # Long rows come from malloc. With a heap for each thread, the thread that executes could not reuse the memory of
    # rows that another had imported or written.
    system.use_one_heap()
    sys.setswitchinterval(GIL_SWITCH_INTERVAL_S)
    timer = threading.Timer(_WARM_UP_S, system.collapse_heap)
    timer.daemon = True
    timer.start()


async def _run(config: ServerConfig, reporter: Reporter, control: int | None, is_closed: bool) -> None:
    orders = None if control is None else trio.lowlevel.FdStream(control)
    stop, parent = trio.Event(), os.getppid()

    def on_signal(number: signal.Signals) -> None:
        # SIGUSR1 comes when the *thread* that started us ends; only a new parent means that the process is gone.
        if number != signal.SIGUSR1 or os.getppid() != parent:
            stop.set()

    async with trio.open_nursery() as nursery:
        # Before the node starts, so that a signal at any time ends it in good order.
        await nursery.start(receive_signals, (*STOP_SIGNALS, signal.SIGUSR1), on_signal)
        if control is not None:
            system.signal_on_parent_death(signal.SIGUSR1)  # In case a sibling holds the control pipe open.
        await run_controlled_node(config, reporter, orders, stop, is_closed=is_closed)
        nursery.cancel_scope.cancel()


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a node, and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m p2pledger.server", description="Run one node.")
    parser.add_argument("directory", type=Path, help="the node's directory")
    parser.add_argument("--ready-fd", type=int, help="a descriptor to report to, one JSON object a line")
    parser.add_argument("--control-fd", type=int, help="a descriptor to read commands from; closing it stops the node")
    parser.add_argument("--index", action="store_true", help="keep a history index beside the node, from now on")
    parser.add_argument("--closed", action="store_true", help="wait for the command 'open' before starting")
    options = parser.parse_args(arguments)
    if options.closed and options.control_fd is None:
        parser.error("--closed needs --control-fd")
    reporter = Reporter(options.ready_fd)
    try:
        prepare_process()
        config = load_config(options.directory)
        if options.index and not config.index:
            config = replace(config, index=True)
            write_config(config)
        trio.run(partial(_run, config, reporter, options.control_fd, options.closed))
    except P2PLedgerError as error:
        return _report_error(error, reporter)
    except BaseExceptionGroup as group:
        reasons, others = group.split(P2PLedgerError)
        if reasons is None or others is not None:
            raise
        return _report_error(
            next(each for each in leaf_exceptions(group) if isinstance(each, P2PLedgerError)), reporter
        )
    return 0


def _report_error(error: P2PLedgerError, reporter: Reporter) -> int:
    reporter.report(error=str(error), code=error.code)
    print(f"p2pledger.server: {error}", file=sys.stderr)
    return error.exit_code
