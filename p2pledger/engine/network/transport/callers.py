"""Limits on the incoming connections of one address, so that it cannot keep other callers from a node.

An address is an IPv4 address or an IPv6 /64 network. Callers on the node's own machine, whose source is the address
that they called, are exempt: a local cluster has all its nodes and clients there.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

import trio

MAX_SESSIONS_PER_ADDRESS: Final = 256
MAX_HANDSHAKES_PER_ADDRESS: Final = 16


def address_group(source: str, destination: str) -> str:
    """Return the name under which a caller's connections are counted; empty if they are exempt."""
    if source == destination:
        return ""
    address = ip_address(source.partition("%")[0])
    if isinstance(address, IPv6Address):
        return str(address.ipv4_mapped or ip_network((address, 64), strict=False))
    return source


@dataclass(slots=True)
class Caller:
    """The connections of one address. ``connections`` counts all, ``pending`` those whose handshake is not over, and
    ``sessions`` the admitted ones, including those of ``guests``."""

    group: str
    limit: float
    connections: int = 0
    pending: int = 0
    sessions: int = 0
    refused: int = 0
    guests: int = field(default=0, kw_only=True)
    handshakes: trio.Semaphore = field(default_factory=lambda: trio.Semaphore(MAX_HANDSHAKES_PER_ADDRESS))


class Callers:
    """Counts inbound connections by remote address. At most ``max_handshakes`` handshakes run at a time."""

    def __init__(self, max_per_address: int, max_handshakes: int) -> None:
        self._max_per_address = max_per_address
        self._handshakes = trio.Semaphore(max_handshakes)
        self._by_group: dict[str, Caller] = {}

    @contextmanager
    def track_connection(self, stream: trio.SocketStream) -> Iterator[Caller]:
        """Count a connection while it lasts."""
        try:
            group = address_group(stream.socket.getpeername()[0], stream.socket.getsockname()[0])
        except OSError:  # It was reset already, and its handshake will fail at once.
            group = ""
        if group not in self._by_group:
            self._by_group[group] = Caller(group, self._max_per_address if group else float("inf"))
        caller = self._by_group[group]
        caller.connections += 1
        try:
            yield caller
        finally:
            caller.connections -= 1
            if not caller.connections:
                del self._by_group[group]

    async def begin_handshake(self, caller: Caller, held: ExitStack) -> None:
        """Wait for a handshake slot of the caller's address, then for a global one. Closing ``held`` frees both."""

        def end_handshake() -> None:
            caller.pending -= 1

        caller.pending += 1
        held.callback(end_handshake)
        for turns in (caller.handshakes, self._handshakes) if caller.group else (self._handshakes,):
            await turns.acquire()
            held.callback(turns.release)
