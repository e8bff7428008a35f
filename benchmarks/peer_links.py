"""Delaying links between validators on loopback, outside the systems that ``peer_commonware.py`` compares.

Each validator dials every other one at a port of its own, behind which ``peers/links/relay.c`` delays both directions.
This needs Linux and a C compiler, but no privilege. With the privilege, the relay runs at real-time priority.

The links add only delay. They have no jitter, loss, bandwidth limit or slow start.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from itertools import permutations
from pathlib import Path
from typing import Any, Final, Self

from p2pledger.primitives.errors import P2PLedgerError

PACKAGE: Final = Path(__file__).resolve().parent / "peers" / "links"
RELAY: Final = PACKAGE / "build" / "relay"

Delays = Sequence[Sequence[float]]
"""The delay in milliseconds, each way, of the connections from the row's validator to the column's."""


def build_relay(program: Path = RELAY) -> Path:
    program.parent.mkdir(exist_ok=True)
    compiler = os.environ.get("CC", "cc").split()
    try:
        options = ["-std=c23", "-O2", "-Wall", "-Wextra"]
        subprocess.run([*compiler, *options, "-o", program, PACKAGE / "relay.c"], check=True)
    except FileNotFoundError:
        sys.exit(f"peer_links: the relay needs a C compiler, and {compiler[0]} is not installed")
    return program


class Links:
    """The links of one run, as a context manager. Without delays there is no relay, and validators dial each other.

    The relay's ports are bound on entry, so that no validator can choose one of them afterwards.
    """

    def __init__(self, delays_ms: Delays = (), program: Path = RELAY) -> None:
        self._delays_ms = delays_ms
        self._program = program
        self._stack = ExitStack()
        self._listeners: dict[tuple[int, int], socket.socket] = {}
        self._relay: subprocess.Popen[bytes] | None = None
        self._began_s = 0.0

    def __enter__(self) -> Self:
        for pair in permutations(range(len(self._delays_ms)), 2):
            self._listeners[pair] = self._stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        return self

    def __exit__(self, *error: object) -> None:
        self._stack.close()

    def start(self, ports: Sequence[int]) -> list[list[int]]:
        """Take the ports at which the validators listen. Return, for each validator, the ports that it must dial."""
        routes = [list(ports) for _ in ports]
        arguments = []
        for (caller, callee), listener in self._listeners.items():
            routes[caller][callee] = listener.getsockname()[1]
            arguments.append(f"{listener.fileno()}:{ports[callee]}:{round(1000 * self._delays_ms[caller][callee])}")
        if arguments:
            descriptors, pipe = [listener.fileno() for listener in self._listeners.values()], subprocess.PIPE
            # It ends when its input closes, even if this process is killed.
            relay = subprocess.Popen([self._program, *arguments], stdin=pipe, stdout=pipe, pass_fds=descriptors)
            self._relay, self._began_s = self._stack.enter_context(relay), time.monotonic()
            with suppress(OSError):  # Above the load generators, which have priority 1.
                os.sched_setscheduler(relay.pid, os.SCHED_FIFO, os.sched_param(2))
        return routes

    def stop(self) -> dict[str, Any] | None:
        """End the relay. Return its use of the processor and the lateness of its writes, or None without a relay.

        Raises P2PLedgerError if it failed, or if a pair of validators did not use its link.
        """
        if self._relay is None:
            return None
        output, _ = self._relay.communicate()
        if self._relay.returncode:
            raise P2PLedgerError(f"the relay ended with status {self._relay.returncode}")
        report = json.loads(output)
        carried = dict(zip(self._listeners, report["bytes"], strict=True))
        for caller, callee in carried:
            if not carried[caller, callee] and not carried[callee, caller]:
                raise P2PLedgerError(f"the link between validators {caller} and {callee} carried nothing")
        return report | {"wall_s": round(time.monotonic() - self._began_s, 3)}
