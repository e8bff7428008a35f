"""Runs a ``Discovery`` over the sessions of a peer."""

from __future__ import annotations

from collections.abc import Callable

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.discovery import Discovery
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession


class DiscoveryProtocol(PeerProtocol):
    """Dials peers, requests addresses, and disconnects from seeds."""

    def __init__(self, host: Host, discovery: Discovery, disconnect: Callable[[PeerSession, str, str], None]) -> None:
        self._host, self._discovery, self._disconnect = host, discovery, disconnect

    @property
    def due_ms(self) -> int:
        return self._discovery.due_ms

    def poll(self) -> None:
        host = self._host
        if host.now_ms < self._discovery.due_ms:
            return
        dials, requests, introduced = self._discovery.poll(host.now_ms)
        host.emit(*dials)
        for key, message in requests:
            host.send(host.nodes[key], message)
        for key in introduced:
            self._disconnect(host.nodes[key], "introduced", "this node has enough peers")

    def on_disconnect(self, session: PeerSession) -> None:
        self._discovery.on_disconnect(session.key, self._host.now_ms)
