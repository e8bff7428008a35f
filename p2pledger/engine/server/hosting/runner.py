"""Runs a service as a process: its signals, its log, its monitoring address and its reports to systemd.

SIGINT and SIGTERM stop it in good order. SIGHUP reloads a service that can, and is otherwise ignored.
"""

from __future__ import annotations

import logging
import os
import select
import signal
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from typing import Final

import trio

from p2pledger.engine import system
from p2pledger.engine.server.observability.monitoring import Probe
from p2pledger.primitives.errors import P2PLedgerError

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)
LOG_FORMAT: Final = "%(asctime)s %(levelname)s %(message)s"
_STATUS_INTERVAL_S: Final = 5.0
_OUTPUT_TIMEOUT_S: Final = 0.2

_log: Final = logging.getLogger("p2pledger.service")


async def receive_signals(
    numbers: Sequence[signal.Signals], handle: Callable[[signal.Signals], object], *, task_status: trio.TaskStatus[None]
) -> None:
    """Pass each of these signals to ``handle``, until cancelled. Start it with ``nursery.start``."""
    with trio.open_signal_receiver(*numbers) as signals:
        task_status.started()
        async for number in signals:
            handle(signal.Signals(number))


class Runner:
    """Runs the service ``name``. ``address`` is HOST:PORT for its probe, or empty."""

    def __init__(self, name: str, address: str = "") -> None:
        self.probe, self._address, self._scope = Probe(name), address, trio.CancelScope()
        self.on_stop: Callable[[], object] = self._scope.cancel
        """Called at each stop signal. A service that must not be cancelled puts its own function here."""
        self.stopped_by: signal.Signals | None = None
        self.on_reload: Callable[[], Awaitable[object]] | None = None
        """Reads the service's files again. If it raises P2PLedgerError, it has changed nothing."""
        self._reloading, self._started = trio.Lock(), trio.Event()
        self._reload_scope, self._dropped_lines = trio.CancelScope(), 0

    async def reload(self) -> str:
        """Reload, after the start and any earlier reload. Log the result, and return the fault if there is one."""
        await self._started.wait()
        async with self._reloading:
            assert self.on_reload is not None
            try:
                await self.on_reload()
            except P2PLedgerError as error:
                _log.error("the reload failed, and nothing has changed: %s", error)
                self.probe.reload_fault = "its last reload failed"
                return str(error)
            _log.info("reloaded")
            self.probe.reload_fault = ""
            return ""

    async def _reload_at_hangups(self) -> None:
        with self._reload_scope, trio.open_signal_receiver(signal.SIGHUP) as hangups:
            async for _ in hangups:
                await self.reload()

    def can_write(self) -> bool:
        """Return whether standard error takes a line. A reader that has stalled must not stop the service."""
        with suppress(OSError, ValueError, TypeError):  # It may have no descriptor.
            if not select.select([], [sys.stderr], [], 0 if self._dropped_lines else _OUTPUT_TIMEOUT_S)[1]:
                self._dropped_lines += 1
                return False
        if dropped := self._dropped_lines:
            self._dropped_lines = 0
            _log.warning("%d lines were dropped while nobody read this output", dropped)
        return True

    def notify_started(self) -> None:
        """Tell systemd that the start has succeeded. It does not wait for readiness, which may depend on others."""
        self._started.set()
        system.notify_service_manager("READY=1")

    def run(
        self, work: Callable[[], Awaitable[object]], log_level: int = logging.WARNING, log_format: str = LOG_FORMAT
    ) -> None:
        """Run ``work`` until it returns or is stopped, with a log on standard error. Its errors come in a group."""
        handler, own = logging.StreamHandler(), logging.getLogger("p2pledger")
        handler.setFormatter(logging.Formatter(log_format))
        handler.addFilter(self._count_log_record)
        logging.root.addHandler(handler)
        level, at_hangup = own.level, signal.signal(signal.SIGHUP, signal.SIG_IGN)  # Child processes inherit this.
        own.setLevel(log_level)
        try:
            trio.run(self._run, work)
        finally:
            signal.signal(signal.SIGHUP, at_hangup)
            own.setLevel(level)
            logging.root.removeHandler(handler)

    async def _run(self, work: Callable[[], Awaitable[object]]) -> None:
        async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
            await nursery.start(receive_signals, STOP_SIGNALS, self._on_stop_signal)
            if self._address:
                from p2pledger.engine.server.observability.endpoints import (
                    open_probe_server,  # Others start sooner without HTTP.
                )

                await stack.enter_async_context(open_probe_server(self._address, self.probe))
            if "NOTIFY_SOCKET" in os.environ:
                nursery.start_soon(self._report_status)
            if self.on_reload is not None:
                nursery.start_soon(self._reload_at_hangups)
            with self._scope:
                await work()
            nursery.cancel_scope.cancel()

    def _on_stop_signal(self, number: signal.Signals) -> None:
        self.stopped_by = self.stopped_by or number
        self.probe.stop()
        system.notify_service_manager("STOPPING=1")
        self._reload_scope.cancel()
        self.on_stop()

    def _count_log_record(self, record: logging.LogRecord) -> bool:
        self.probe.log_counts[logging.getLevelName(min(record.levelno, logging.ERROR)).lower()] += 1
        return self.can_write()

    async def _report_status(self) -> None:
        """Keep the line of ``systemctl status`` current, and feed the watchdog unless the service hangs."""
        while True:
            line = "unknown"
            with suppress(Exception):  # Monitoring must not end the service.
                status = await self.probe.status()
                line = " ".join(f"{status.state}: {status.sentence}".split())[:500]
            system.notify_service_manager(f"STATUS={line}" if self.probe.hang else f"WATCHDOG=1\nSTATUS={line}")
            await trio.sleep(_STATUS_INTERVAL_S)
