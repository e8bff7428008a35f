"""Runs a service as a process: its signals, its log, its monitoring address and its reports to systemd.

SIGINT and SIGTERM stop it in good order. SIGHUP is ignored: it means a closed terminal, or log rotation.
"""

from __future__ import annotations

import logging
import os
import signal
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from typing import Final

import trio

from p2pledger.engine import system
from p2pledger.engine.server.monitoring import Probe

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)
LOG_FORMAT: Final = "%(asctime)s %(levelname)s %(message)s"
_STATUS_INTERVAL_S: Final = 5.0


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

    def notify_started(self) -> None:
        """Tell systemd that the start has succeeded. It does not wait for readiness, which may depend on others."""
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
                from p2pledger.engine.server.endpoints import open_probe_server  # Others start sooner without HTTP.

                await stack.enter_async_context(open_probe_server(self._address, self.probe))
            if "NOTIFY_SOCKET" in os.environ:
                nursery.start_soon(self._report_status)
            with self._scope:
                await work()
            nursery.cancel_scope.cancel()

    def _on_stop_signal(self, number: signal.Signals) -> None:
        self.stopped_by = self.stopped_by or number
        self.probe.stop()
        system.notify_service_manager("STOPPING=1")
        self.on_stop()

    def _count_log_record(self, record: logging.LogRecord) -> bool:
        self.probe.log_counts[logging.getLevelName(min(record.levelno, logging.ERROR)).lower()] += 1
        return True

    async def _report_status(self) -> None:
        """Keep the line of ``systemctl status`` current, and show the watchdog that the event loop runs."""
        while True:
            line = "unknown"
            with suppress(Exception):  # Monitoring must not end the service.
                status = await self.probe.status()
                line = " ".join(f"{status.state}: {status.sentence}".split())[:500]
            system.notify_service_manager(f"WATCHDOG=1\nSTATUS={line}")
            await trio.sleep(_STATUS_INTERVAL_S)
